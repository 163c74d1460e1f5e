"""Clients that use the official SDKs. Usage: clients.py SCENARIO URL DIRECTORY JOBS. A lost result is an error."""

import asyncio
import sys
from pathlib import Path
from typing import Any

SCENARIO, URL, DIRECTORY = sys.argv[1], sys.argv[2], Path(sys.argv[3])
NAMES = [str(number) for number in range(int(sys.argv[4]))]


async def all_started() -> None:
    while len(list(DIRECTORY.glob("started-*"))) < len(NAMES):
        await asyncio.sleep(0.05)


async def mcp_elicitation() -> None:
    from mcp import Client
    from mcp.types import ElicitResult

    async def reply(_context: object, question: Any) -> ElicitResult:
        return ElicitResult(action="accept", content={"text": f"yes {question.message}"})

    async def ask(name: str) -> None:
        async with Client(f"{URL}/mcp", mode="legacy", elicitation_callback=reply) as client:
            assert (await client.call_tool("ask", {"name": name})).content[0].text == f"yes {name}"

    calls = asyncio.gather(*map(ask, NAMES))
    await all_started()
    for mode in ("legacy", "auto"):  # a new session while all workers are busy
        async with Client(f"{URL}/mcp", mode=mode) as client:
            assert len((await client.list_tools()).tools) == 2
    (DIRECTORY / "release").touch()
    await calls


async def mcp_calls() -> None:
    from mcp import Client
    from mcp.client.sse import sse_client

    async with Client(sse_client(f"{URL}/sse") if SCENARIO == "mcp-sse" else f"{URL}/mcp", mode="legacy") as client:
        await client.list_tools()  # otherwise the SDK requests the output schema after the first result
        results = await asyncio.gather(*(client.call_tool("work", {"name": name}) for name in NAMES))
        assert [each.content[0].text for each in results] == [f"done {name}" for name in NAMES]
        (DIRECTORY / "received").touch()
        await asyncio.Event().wait()  # the idle session stays open


async def mcp_session() -> None:
    """Keep one session while pods are added. `URL` is a balancer that picks a pod for each request."""
    from mcp import Client
    from mcp.client.sse import sse_client
    from mcp.types import ElicitResult

    async def reply(_context: object, question: Any) -> ElicitResult:
        return ElicitResult(action="accept", content={"text": f"yes {question.message}"})

    server = sse_client(f"{URL}/sse") if SCENARIO == "mcp-sse-session" else f"{URL}/mcp"
    async with Client(server, mode="legacy", elicitation_callback=reply) as client:
        assert (await client.call_tool("work", {"name": "first"})).content[0].text == "done first"
        (DIRECTORY / "connected").touch()
        while not (DIRECTORY / "scaled").exists():
            await asyncio.sleep(0.05)
        results = await asyncio.gather(*(client.call_tool("ask", {"name": name}) for name in NAMES))
        assert [each.content[0].text for each in results] == [f"yes {name}" for name in NAMES]


async def stateless_mcp_questions() -> None:
    from mcp import Client
    from mcp.types import ElicitResult

    async def reply(_context: object, _question: object) -> ElicitResult:
        return ElicitResult(action="accept", content={"text": "yes"})

    async with Client(f"{URL}/mcp", elicitation_callback=reply) as client:
        for name in NAMES:
            assert (await client.call_tool("ask", {"name": name})).content[0].text == f"yes {name}"


async def a2a_tasks() -> None:
    import httpx
    from a2a.client import ClientConfig, create_client
    from a2a.helpers.proto_helpers import new_text_message
    from a2a.types import (
        AgentCapabilities,
        AgentCard,
        AgentInterface,
        CancelTaskRequest,
        GetTaskRequest,
        Role,
        SendMessageRequest,
        TaskState,
    )

    card = AgentCard(
        name="jobs",
        capabilities=AgentCapabilities(streaming=True),
        supported_interfaces=[AgentInterface(url=f"{URL}/", protocol_binding="JSONRPC", protocol_version="1.0")],
    )
    streaming = SCENARIO == "a2a-cancel"
    config = ClientConfig(streaming=streaming, polling=not streaming, httpx_client=httpx.AsyncClient(timeout=None))
    client = await create_client(card, config)
    streams = [
        client.send_message(SendMessageRequest(message=new_text_message(name, role=Role.ROLE_USER))) for name in NAMES
    ]
    ids = [(await anext(each)).task.id for each in streams]
    await all_started()
    if streaming:  # each stream holds a worker
        for each in ids:
            assert (await client.get_task(GetTaskRequest(id=each))).status.state == TaskState.TASK_STATE_WORKING
        for each in ids:
            assert (await client.cancel_task(CancelTaskRequest(id=each))).status.state == TaskState.TASK_STATE_CANCELED
        return
    for each in ids:
        while (await client.get_task(GetTaskRequest(id=each))).status.state != TaskState.TASK_STATE_COMPLETED:
            await asyncio.sleep(0.2)
    (DIRECTORY / "received").touch()


async def gradio_jobs() -> None:
    from gradio_client import Client

    client = Client(URL)
    jobs = [client.submit(name, api_name="/job") for name in NAMES]
    assert [each.result() for each in jobs] == [f"done {name}" for name in NAMES]
    (DIRECTORY / "received").touch()
    await asyncio.Event().wait()  # like an open browser tab, with its heartbeat stream


async def adk_runs() -> None:
    """Use the REST API, because ADK has no client for its server. Half of the runs are streams."""
    import httpx

    async with httpx.AsyncClient(base_url=URL, timeout=None) as http:

        async def send(method: str, path: str, **body: object) -> httpx.Response:
            return (await http.request(method, path, json=body or None)).raise_for_status()

        async def run(name: str) -> None:
            await send("POST", f"{sessions}/{name}")
            message = {"role": "user", "parts": [{"text": name}]}
            path = "/run_sse" if int(name) % 2 else "/run"
            response = await send("POST", path, appName="jobs", userId="u", sessionId=name, newMessage=message)
            assert f'"done {name}"' in response.text, response.text

        sessions = "/apps/jobs/users/u/sessions"
        runs = asyncio.gather(*map(run, NAMES))
        if SCENARIO == "adk-control":
            await all_started()
            session = f"{sessions}/{(await send('POST', sessions)).json()['id']}"
            await send("POST", f"{sessions}/named")
            await send("PATCH", session, stateDelta={"city": "Lisbon"})
            await send("POST", f"{session}/artifacts", filename="note", artifact={"text": "sunny"})
            assert (await send("GET", session)).json()["state"] == {"city": "Lisbon"}
            assert (await send("GET", f"{session}/artifacts")).json() == ["note"]
            await send("DELETE", session)
            (DIRECTORY / "release").touch()
        await runs
    (DIRECTORY / "received").touch()


async def langgraph_control() -> None:
    from langgraph_sdk import get_client

    client = get_client(url=URL)
    threads = [(await client.threads.create())["thread_id"] for _ in NAMES]
    streams = [
        client.runs.stream(thread, "jobs", input={"text": name}) for thread, name in zip(threads, NAMES, strict=True)
    ]
    runs = [(await anext(each)).data["run_id"] for each in streams]
    await all_started()  # each stream holds a worker
    assert len(await client.threads.search(status="busy")) == await client.threads.count() == len(NAMES)
    [assistant] = await client.assistants.search(graph_id="jobs")
    assert await client.assistants.count(graph_id="jobs") == 1
    assert len(await client.assistants.get_versions(assistant["assistant_id"])) == 1
    assert (await client.threads.get_history(threads[0]))[0]["values"] == {"text": "0"}
    assert (await client.store.search_items(["notes"]))["items"] == []
    assert (await client.store.list_namespaces())["namespaces"] == []
    await client.runs.cancel(threads[0], runs[0], wait=True)
    assert (await client.runs.get(threads[0], runs[0]))["status"] == "interrupted"


async def langgraph_runs() -> None:
    """Start background runs, and join or poll them."""
    from langgraph_sdk import get_client

    client = get_client(url=URL)

    async def run(name: str) -> None:
        thread = (await client.threads.create())["thread_id"]
        run_id = (await client.runs.create(thread, "jobs", input={"text": name}))["run_id"]
        if SCENARIO == "langgraph-join":
            assert await client.runs.join(thread, run_id) == {"text": f"done {name}"}
        else:
            while (await client.runs.get(thread, run_id))["status"] != "success":
                await asyncio.sleep(0.5)

    await asyncio.gather(*map(run, NAMES))
    (DIRECTORY / "received").touch()


async def langgraph_commands() -> None:
    """Start runs with commands, whose results arrive on the threads' event streams."""
    from langgraph_sdk import get_client

    client = get_client(url=URL)

    async def run(name: str) -> None:
        async with client.threads.stream(assistant_id="jobs") as thread:
            await thread.run.start(input={"text": name})
            assert await thread.output == {"text": f"done {name}"}

    await asyncio.gather(*map(run, NAMES))
    (DIRECTORY / "received").touch()


async def socketio_jobs() -> None:
    """Connect one client for each job, and start the jobs when the file `start` exists."""
    import socketio

    transport = SCENARIO.removeprefix("socketio-")
    transports = ["polling", "websocket"] if transport == "upgrade" else [transport]
    prompt = "A message of more than 64 bytes, which the gate cannot mistake for a heartbeat."
    clients = [socketio.AsyncClient(reconnection=False, request_timeout=90) for _ in NAMES]
    await asyncio.gather(*(each.connect(URL, transports=transports, wait_timeout=90) for each in clients))
    (DIRECTORY / "connected").touch()
    while not (DIRECTORY / "start").exists():
        await asyncio.sleep(0.05)
    calls = (each.call("work", (name, prompt), timeout=None) for each, name in zip(clients, NAMES, strict=True))
    assert await asyncio.gather(*calls) == [(f"done {name}", prompt) for name in NAMES]
    (DIRECTORY / "received").touch()
    await asyncio.Event().wait()  # the idle sockets stay open


async def event_source_runs() -> None:
    """Keep an idle stream open. Finish one run, and then start the others. Close each at `done`, as a page does."""
    import httpx

    async with httpx.AsyncClient(base_url=URL, timeout=None, headers={"Accept": "text/event-stream"}) as http:

        async def run(name: str) -> None:
            async with http.stream("GET", "/chat", params={"name": name}) as response:
                async for line in response.aiter_lines():
                    if line == f"data: {name}":
                        return
            raise AssertionError(f"The stream of {name} has ended without its result.")

        async with http.stream("GET", "/notifications"):
            await run("first")
            await asyncio.gather(*map(run, NAMES))
            (DIRECTORY / "received").touch()
            await asyncio.Event().wait()


SCENARIOS = {
    "event-source": event_source_runs,
    "mcp-elicitation": mcp_elicitation,
    "mcp": mcp_calls,
    "mcp-sse": mcp_calls,
    "mcp-session": mcp_session,
    "mcp-sse-session": mcp_session,
    "mcp-stateless": stateless_mcp_questions,
    "a2a": a2a_tasks,
    "a2a-cancel": a2a_tasks,
    "gradio": gradio_jobs,
    "adk": adk_runs,
    "adk-control": adk_runs,
    "langgraph-control": langgraph_control,
    "langgraph-commands": langgraph_commands,
    "langgraph-join": langgraph_runs,
    "langgraph-poll": langgraph_runs,
    "socketio-polling": socketio_jobs,
    "socketio-upgrade": socketio_jobs,
    "socketio-websocket": socketio_jobs,
}
asyncio.run(SCENARIOS[SCENARIO]())
