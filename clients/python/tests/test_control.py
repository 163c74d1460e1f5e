"""Control traffic is recognized, and work is not mistaken for it."""

import asyncio
import json
import random
import time
from pathlib import Path
from typing import Any

import pytest

from agentscaler_runtime import Runs, Runtime, Settings, WorkerSettings, signature
from agentscaler_runtime.asgi import Message, Middleware, Receive, Send
from agentscaler_runtime.json_rpc import PREFIX_BYTES, needs_more, only_control, read_messages
from agentscaler_runtime.kinds import QUICK_SECONDS

pytestmark = pytest.mark.clock("virtual")

LARGE = {"data": "ä" * PREFIX_BYTES}


def call(method: str, **more: Any) -> dict[str, Any]:
    return {"jsonrpc": "2.0", "id": 1, "method": method, **more}


def is_control(body: object, *, mcp: bool = False) -> bool:
    return only_control(read_messages(json.dumps(body, ensure_ascii=False).encode(), mcp=mcp))


@pytest.mark.parametrize(
    "body",
    [
        *map(call, ["initialize", "ping", "tools/list", "tasks/get", "tasks/cancel", "GetTask", "CancelTask"]),
        {"method": "notifications/cancelled", "params": {"requestId": 1}, "jsonrpc": "2.0"},
        {"jsonrpc": "2.0", "id": 1, "result": LARGE},
        {"error": {"code": -1}, "id": "a", "jsonrpc": "2.0"},
        [call("ping"), {"jsonrpc": "2.0", "id": 1, "result": {}}],
    ],
)
def test_control_messages(body: object) -> None:
    assert is_control(body)


@pytest.mark.parametrize(
    "body",
    [
        *map(call, ["tools/call", "resources/read", "message/send", "SendStreamingMessage", "tasks/send", "custom"]),
        call("tools/call", params={"method": "ping", "result": 1}),
        call("tools/call", params=LARGE),
        {"jsonrpc": "2.0", "params": LARGE, "method": "tools/call"},
        {"jsonrpc": "2.0", "method": "tools/call"},
        {"method": "ping"},
        {"result": "to be summarized"},
        call("ping", prompt="not JSON-RPC"),
        {**call("ping"), "other-key": 1},
        [call("ping"), call("tools/call")],
        [call("ping"), 1],
        [],
        "ping",
    ],
)
def test_runs(body: object) -> None:
    assert not is_control(body)
    assert not is_control(body, mcp=True)


def test_a_large_result_before_the_version_needs_an_mcp_header() -> None:
    body = {"result": LARGE, "jsonrpc": "2.0", "id": 1}
    assert is_control(body, mcp=True)
    assert not is_control(body)


def test_reading_stops_at_an_ordinary_key_or_the_limit() -> None:
    body = json.dumps(call("ping"), indent=1).encode()
    assert all(needs_more(body[:end]) for end in range(len(body)))
    assert not any(map(needs_more, [b'{"messages', b'{"input"', b"hello", b" " * PREFIX_BYTES]))


def test_damaged_bodies_raise_nothing() -> None:
    chance = random.Random(0)
    for start in (b'{"params":', b'[{"params":'):
        assert not read_messages(start + b"[" * PREFIX_BYTES)
    for _ in range(3000):
        body = bytearray(json.dumps(chance.choice([call("tools/call"), [call("tools/call", params=[1])]])).encode())
        for _ in range(chance.randrange(4)):
            body[chance.randrange(len(body))] = chance.choice(b'{}[]",:\\ 1\xff')
        assert not only_control(read_messages(bytes(body[: chance.randrange(100)]), mcp=True))


@pytest.mark.parametrize(
    "path",
    [
        "/threads/t/runs/r/cancel",
        "/runs/cancel",
        "/api/store/items/search",
        "/api/threads/search",
        "/assistants/count",
        "/assistants/a/versions",
        "/runs/crons/search",
        "/store/namespaces",
        "/threads/t/state/checkpoint",
        "/gradio_api/cancel",
        "/gradio_api/reset",
        "/threads/t/history",
        "/apps/a/users/u/sessions",
        "/v1/tasks/t:cancel",
        "/gradio_api/stream/e",
        "/socket.io/",
    ],
)
def test_control_routes_are_runs_only_if_named(path: str) -> None:
    assert not Runs().include("POST", path)
    assert Runs(paths=("/*", path)).include("POST", path)


@pytest.mark.parametrize("path", ["/threads/t/runs/stream", "/runs/wait", "/run_sse", "/search", "/message:send"])
def test_work_routes_are_runs(path: str) -> None:
    assert Runs().include("POST", path)


@pytest.mark.parametrize(
    ("pattern", "path", "is_run"),
    [
        ("/a/*/run", "/a/b/c/run", True),
        ("/a/*/run", "/a/b/run/more", False),
        ("/*", "/line\nbreak", True),
        ("/run", "/run\n", False),
        ("/[ab]?", "/[ab]?", True),
        ("/[ab]", "/a", False),
        ("/a?", "/ab", False),
        ("/a.b", "/axb", False),
    ],
)
def test_only_the_star_is_special_in_a_path_pattern(pattern: str, path: str, is_run: bool) -> None:
    assert Runs(paths=("/other/*/*/x", pattern)).include("POST", path) is is_run


def test_a_long_path_does_not_stall_a_pattern_with_many_stars() -> None:
    """A pattern that backtracks over each star would need years."""
    assert not Runs(paths=("/*/*/*/*/*/run",)).include("POST", "/" * 65_000)


async def test_the_middleware_passes_control_messages_while_all_workers_are_busy(tmp_path: Path) -> None:
    bodies: list[bytes] = []

    async def app(_scope: Message, receive: Receive, _send: Send) -> None:
        bodies.append((await receive())["body"] + (await receive())["body"])

    def signature_of(message: object) -> signature.Signature:
        return signature.of_request("POST", "/mcp", "", {}.get, json.dumps(message).encode())

    async def post(message: object) -> None:
        body = json.dumps(message).encode()
        chunks: asyncio.Queue[Message] = asyncio.Queue()
        chunks.put_nowait({"type": "http.request", "body": body[:5], "more_body": True})
        chunks.put_nowait({"type": "http.request", "body": body[5:]})
        scope = {"type": "http", "method": "POST", "path": "/mcp", "headers": [(b"content-type", b"application/json")]}
        await Middleware(app, runtime)(scope, chunks.get, chunks.put)

    runtime = Runtime(settings_directory=tmp_path, defaults=Settings(workers=WorkerSettings(max_concurrent=1)))
    async with runtime, asyncio.timeout(30):
        async with runtime.run():
            runtime.limiter.lane.request(signature_of(call("tools/call"))).kind.seconds.append(60)
            work = asyncio.create_task(post(call("tools/call")))
            await asyncio.sleep(0)
            await post(call("ping"))
            assert not work.done()
        await work
    assert [json.loads(each)["method"] for each in bodies] == ["ping", "tools/call"]


@pytest.mark.slow
async def test_a_new_kind_passes_the_programs_own_run_only_when_that_is_long(tmp_path: Path) -> None:
    async def app(_scope: Message, _receive: Receive, send: Send) -> None:
        await send({"type": "http.response.start", "status": 200})

    runtime = Runtime(settings_directory=tmp_path, defaults=Settings(workers=WorkerSettings(max_concurrent=1)))

    async def seconds_waited(path: str) -> float:
        sent = asyncio.Queue[Message]()
        await Middleware(app, runtime)({"type": "http", "method": "POST", "path": path}, asyncio.Queue().get, sent.put)
        return float(dict(sent.get_nowait()["headers"])[b"x-queue-wait-seconds"])

    async with runtime, asyncio.timeout(30):
        for new_path in ("/stop", "/approve"):
            began_at = time.monotonic()
            async with runtime.run():
                await seconds_waited(new_path)
                assert time.monotonic() - began_at >= QUICK_SECONDS
        async with runtime.run():
            assert await seconds_waited("/stop") == 0, "a kind that is known to be quick passes at once"
