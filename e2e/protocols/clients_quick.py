"""Clients that send quick requests during long runs. SDKs keep their default timeouts for the quick requests.

Usage: clients_quick.py URL ADMIN_URL SCENARIO [ARGUMENT...]
"""
# ruff: noqa: ASYNC110, ASYNC240, PLC0415 (they poll, and import only the SDK in use)

import asyncio
import base64
import hashlib
import json
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any

import httpx
from workers import LONG_SECONDS, NAMES, QUEUED, WORKERS, busy, count, expect, fill, metric, release, until

URL, ADMIN, SCENARIO, *ARGUMENTS = sys.argv[1:]
http = httpx.AsyncClient(base_url=URL, timeout=60, limits=httpx.Limits(keepalive_expiry=1))


async def post(path: str, body: object = None, **options: Any) -> Any:
    response = await http.post(path, json=body, **options)
    assert response.is_success, (path, response.status_code, response.text)
    return response.json() if response.headers.get("Content-Type") == "application/json" else response.text


async def mcp_methods(mode: str) -> None:
    from mcp import Client

    async with Client(f"{URL}/mcp", mode=mode) as client, busy(ADMIN, lambda n: client.call_tool("job", {"name": n})):
        tool, resource, prompt = await asyncio.gather(
            client.call_tool("lookup", {}), client.read_resource("ui://lookup"), client.get_prompt("lookup")
        )
        assert tool.content[0].text == resource.contents[0].text == prompt.messages[0].content.text == "sunny"


async def mcp_answer_and_skills() -> None:
    from mcp import Client
    from mcp.extensions.skills.client import SkillsClientExtension
    from mcp.types import ElicitResult

    asked, full = asyncio.Event(), asyncio.Event()

    async def reply(*_: object) -> ElicitResult:
        asked.set()
        await full.wait()
        return ElicitResult(action="accept", content={})

    async with Client(f"{URL}/mcp", elicitation_callback=reply, extensions=[SkillsClientExtension()]) as client:
        booking = asyncio.create_task(client.call_tool("book", {}))
        await asked.wait()
        async with busy(ADMIN, lambda name: client.call_tool("job", {"name": name})):
            full.set()
            assert (await booking).content[0].text == "booked"
            assert "refund" in str(await client.extension(SkillsClientExtension).list_skills())


async def agents_sdk_calls() -> None:
    """Send more quick calls than the queue has places, without waiting for their results."""
    from agents.mcp import MCPServerStreamableHttp
    from mcp import Client

    async with (
        Client(f"{URL}/mcp") as client,
        MCPServerStreamableHttp({"url": f"{URL}/mcp"}) as tools,
        busy(ADMIN, lambda name: client.call_tool("job", {"name": name})),
    ):
        assert (await tools.call_tool("lookup", {})).content[0].text == "sunny"
        calls = []
        for _ in range(28):
            calls += [asyncio.create_task(tools.call_tool("lookup", {})) for _ in range(5)]
            await asyncio.sleep(0.25)
            assert metric(ADMIN, QUEUED) == 1
        assert {each.content[0].text for each in await asyncio.gather(*calls)} == {"sunny"}
        await until(lambda: metric(ADMIN, 'agent_quick_requests_total{status="success"}') >= len(calls))
        assert metric(ADMIN, 'agent_requests_total{status="success"}') == 0


async def own_tool() -> None:
    chats = await fill(ADMIN, lambda name: post("/chat", {"prompt": name, "tools": f"{URL}/mcp"}))
    release()
    answers = await asyncio.gather(*chats)
    assert all("sunny" in each for each in answers), answers


async def oauth() -> None:
    from fastmcp import Client

    async def sign_in() -> dict[str, str]:
        back, verifier = f"{URL}/back", "v" * 50
        registered = await post("/register", {"redirect_uris": [back], "token_endpoint_auth_method": "none"})
        own = {"client_id": registered["client_id"], "redirect_uri": back}
        challenge = base64.urlsafe_b64encode(hashlib.sha256(verifier.encode()).digest()).decode().rstrip("=")
        redirect = await http.get("/authorize", params={**own, "response_type": "code", "code_challenge": challenge})
        code = httpx.URL(redirect.headers["Location"]).params["code"]
        grant = {"grant_type": "authorization_code", "code": code, "code_verifier": verifier}
        return await post("/token", data=own | grant)

    client = Client(f"{URL}/mcp", auth=(await sign_in())["access_token"])
    async with client, busy(ADMIN, lambda name: client.call_tool("job", {"name": name})):
        assert (await sign_in())["access_token"]


async def a2a_client(url: str, binding: str, mode: str) -> Any:
    from a2a.client import ClientConfig, create_client
    from a2a.types import AgentCapabilities, AgentCard, AgentInterface

    interface = AgentInterface(url=url, protocol_binding=binding, protocol_version="1.0")
    card = AgentCard(name="jobs", capabilities=AgentCapabilities(streaming=True), supported_interfaces=[interface])
    config = ClientConfig(
        supported_protocol_bindings=[binding],
        streaming=mode == "streaming",
        polling=mode == "polling",
        httpx_client=None if mode == "polling" else http,
    )
    return await create_client(card, config)


async def a2a_send(client: Any, name: str) -> str:
    """Send a message, read the whole response, and return the ID of the task."""
    from a2a.helpers.proto_helpers import new_text_message
    from a2a.types import Role, SendMessageRequest

    request = SendMessageRequest(message=new_text_message(name, role=Role.ROLE_USER))
    events = [each async for each in client.send_message(request)]
    return events[0].task.id


async def a2a_return_immediately(binding: str, mode_of_runs: str) -> None:
    from a2a.types import CancelTaskRequest, TaskState

    waiting, polling = await a2a_client(URL, binding, mode_of_runs), await a2a_client(URL, binding, "polling")
    async with busy(ADMIN, lambda name: a2a_send(waiting, name)):
        task = await polling.cancel_task(CancelTaskRequest(id=await a2a_send(polling, "background")))
        assert task.status.state == TaskState.TASK_STATE_CANCELED


async def thread_list() -> None:
    async def chat(name: str) -> None:
        message = {"content": [{"type": "input_text", "text": name}], "attachments": [], "inference_options": {}}
        assert f"done {name}" in await post("/chatkit", {"type": "threads.create", "params": {"input": message}})

    async with busy(ADMIN, chat):
        assert len((await post("/chatkit", {"type": "threads.list", "params": {}}))["data"]) == WORKERS


async def graphql_ask(name: str) -> None:
    query = "mutation Ask($name: String!) { ask(name: $name) }"
    await post("/graphql", {"query": query, "operationName": "Ask", "variables": {"name": name}})


async def query() -> None:
    async with busy(ADMIN, graphql_ask):
        assert await post("/graphql", {"query": "query Me { me }", "operationName": "Me"}) == {"data": {"me": "Ann"}}


async def idle_subscriptions() -> None:
    accept = {"Accept": 'multipart/mixed;boundary="graphql";subscriptionSpec=1.0,application/json'}
    body = {"query": "subscription Inbox { inbox }", "operationName": "Inbox"}
    request = http.build_request("POST", "/graphql", json=body, headers=accept)
    subscriptions = [await http.send(request, stream=True) for _ in NAMES]
    assert await post("/graphql", {"query": "{ me }"}) == {"data": {"me": "Ann"}}
    await expect(ADMIN, running=0, queued=0)
    async with busy(ADMIN, graphql_ask):
        pass  # the runs have got all workers
    for each in subscriptions:
        assert b"done inbox" in await each.aread()


async def event_login_record_and_upload() -> None:
    from slack_sdk.signature import SignatureVerifier

    event = json.dumps({"type": "event_callback", "team_id": "T", "event": {"type": "app_mention", "user": "U"}})
    now = str(int(time.time()))
    signature = SignatureVerifier("secret").generate_signature(timestamp=now, body=event)
    headers = {"X-Slack-Request-Timestamp": now, "X-Slack-Signature": signature, "Content-Type": "application/json"}
    async with busy(ADMIN, lambda name: post(f"/chat/{name}")):
        assert await asyncio.gather(
            post("/slack/events", content=event, headers=headers, timeout=3),  # Slack's deadline
            post("/login", data={"username": "ann"}),
            post("/notes", {"text": "tea"}),
            post("/files", files={"file": b"hello"}),
        ) == ["", "ann", {"text": "tea"}, 5]


async def stop_button(place: str) -> None:
    if place == "path":
        chats = await fill(ADMIN, lambda name: post(f"/chat/{name}"))
        await post(f"/chat/{NAMES[0]}/stop")
    else:
        chats = await fill(ADMIN, lambda name: post("/invocations", {"chat": name}))
        await post("/invocations", {"chat": NAMES[0], "action": "stop"})
    release()
    assert await asyncio.gather(*chats) == ["stopped"] + ["finished"] * (WORKERS - 1)


async def sessions_and_memories() -> None:
    async with busy(ADMIN, lambda name: post("/agents/jobs/runs", data={"message": name, "stream": "true"})):
        session = (await post("/sessions?type=agent", {"agent_id": "jobs", "user_id": "ann"}))["session_id"]
        renamed = await post(f"/sessions/{session}/rename?type=agent", {"session_name": "Trip"})
        assert renamed["session_name"] == "Trip"
        assert (await post("/memories", {"memory": "Likes tea", "user_id": "ann"}))["memory"] == "Likes tea"


async def gradio_cancel() -> None:
    """Send what the page's stop button sends. The runs are direct API calls, because queued jobs hold no worker."""
    tab = {"session_hash": "tab", "fn_index": 0}
    event = await post("/gradio_api/queue/join", {**tab, "data": ["unwanted"]})
    await until(lambda: count("started-unwanted"))
    async with busy(ADMIN, lambda name: post("/gradio_api/run/job", {"data": [name]})):
        assert await post("/gradio_api/cancel", tab | event) == {"success": True}
    assert not count("finished-unwanted")


async def slow_uploads() -> None:
    from gradio_client import Client

    client, predicted = Client(URL), asyncio.Event()

    async def upload() -> None:
        sent = 0

        async def body() -> AsyncIterator[bytes]:
            nonlocal sent
            yield b'--b\r\nContent-Disposition: form-data; name="files"; filename="a.pdf"\r\n\r\n'
            while not predicted.is_set():
                yield b"x" * 50_000
                sent += 50_000
                await asyncio.sleep(0.25)
            yield b"\r\n--b--\r\n"

        headers = {"Content-Type": "multipart/form-data; boundary=b"}
        [path] = await post("/gradio_api/upload", content=body(), headers=headers)
        assert Path(path).stat().st_size == sent

    uploads = asyncio.gather(*(upload() for _ in NAMES))
    await asyncio.sleep(LONG_SECONDS)
    await expect(ADMIN, running=0, queued=0)
    async with busy(ADMIN, lambda name: post("/gradio_api/run/job", {"data": [name]})):
        pass  # the runs have got all workers
    assert await asyncio.to_thread(client.predict, "prediction", api_name="/job") == "done prediction"
    predicted.set()
    await uploads


async def opencode_permissions() -> None:
    async def ask() -> tuple[list[asyncio.Task], list[dict[str, str]]]:
        body = {"parts": [{"type": "text", "text": "What is the weather?"}]}
        prompts = [asyncio.create_task(post(f"/session/{each}/message", body, timeout=120)) for each in sessions]
        while len(permissions := (await http.get("/permission")).json()) < WORKERS:
            assert not (ended := [each.result() for each in prompts if each.done()]), ended
            await asyncio.sleep(0.5)
        await asyncio.sleep(LONG_SECONDS)
        await expect(ADMIN, running=WORKERS, queued=0)
        return prompts, permissions

    sessions = [(await post("/session", {"title": name}))["id"] for name in NAMES]
    prompts, permissions = await ask()
    await asyncio.gather(*(post(f"/permission/{each['id']}/reply", {"reply": "once"}) for each in permissions))
    answers = await asyncio.gather(*prompts)
    assert all("sunny" in str(each["parts"]) for each in answers), answers
    prompts, _ = await ask()
    await asyncio.gather(*(post(f"/session/{each}/abort") for each in sessions), *prompts)


async def use_each_pod(urls: tuple[str, ...], use: Callable[[str, str], Awaitable[None]]) -> None:
    """Run three clients per pod, three times, because a gate keeps the first five runs of a kind in any case."""
    for turn in range(3):
        Path("release").unlink(missing_ok=True)
        async with asyncio.TaskGroup() as clients:
            for number, url in enumerate(urls * 3):  # a burst could delay the scout's reply, which pauses the trial
                clients.create_task(use(url, f"{turn}-{number}"))
                await until(Path(f"started-{turn}-{number}").exists)
            await asyncio.sleep(LONG_SECONDS)
            release()


async def a2a_polls(binding: str, mode: str, *urls: str) -> None:
    from a2a.types import GetTaskRequest, TaskState

    clients = {url: await a2a_client(url, binding, mode) for url in urls}

    async def use(url: str, name: str) -> None:
        poll = GetTaskRequest(id=await a2a_send(clients[url], name))
        while (await clients[url].get_task(poll)).status.state != TaskState.TASK_STATE_COMPLETED:
            await asyncio.sleep(0.5)

    await use_each_pod(urls, use)


async def adk_sessions(*urls: str) -> None:
    async def use(url: str, name: str) -> None:
        sessions = f"{url}/apps/jobs/users/u/sessions"
        session = (await post(f"{sessions}/{name}" if int(name[-1]) % 2 else sessions))["id"]  # either side names it
        message = {"role": "user", "parts": [{"text": name}]}
        await post(f"{url}/run", {"appName": "jobs", "userId": "u", "sessionId": session, "newMessage": message})
        assert f"done {name}" in (await http.get(f"{sessions}/{session}")).text

    await use_each_pod(urls, use)


asyncio.run(globals()[SCENARIO](*ARGUMENTS))
