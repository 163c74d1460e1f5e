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


SCENARIOS = {
    "mcp-elicitation": mcp_elicitation,
    "mcp": mcp_calls,
    "mcp-sse": mcp_calls,
    "mcp-session": mcp_session,
    "mcp-sse-session": mcp_session,
    "a2a": a2a_tasks,
    "a2a-cancel": a2a_tasks,
    "gradio": gradio_jobs,
}
asyncio.run(SCENARIOS[SCENARIO]())
