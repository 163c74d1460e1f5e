"""The gate bounds what a client can make it hold, and no limit affects a healthy client."""

# ruff: noqa: F811 - test parameters have the names of the imported fixtures
from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import ExitStack, suppress
from dataclasses import replace
from pathlib import Path

import pytest
from aiohttp import ClientSession, web
from yarl import URL

from agentscaler_gate import serve
from agentscaler_gate.listener_limits import INBOUND
from agentscaler_gate.transport.address import Address
from agentscaler_runtime import Runs
from harness.process import WAIT_TIMEOUT_SECONDS, free_port
from tests.support.gate.egress import EgressGate, Provider, provider  # noqa: F401
from tests.support.gate.stage import (  # noqa: F401
    ONE_WORKER,
    Gate,
    Server,
    eventually,
    gate,
    http_client,
    metric,
    metrics,
    raw,
    server,
    until,
)

pytestmark = [pytest.mark.clock("virtual"), pytest.mark.sends_requests]

TIMEOUT_SECONDS = 2.0


def limited(name: str) -> str:
    return f'agent_gate_limited_total{{limit="{name}"}}'


def post(path: str, length: int) -> bytes:
    return f"POST {path} HTTP/1.1\r\nHost: x\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n".encode()


@pytest.fixture
def send() -> Iterator[Callable[[int, bytes], socket.socket]]:
    """Open a connection, and send as much as the kernel accepts without waiting."""
    with ExitStack() as stack:

        def connect(port: int, data: bytes) -> socket.socket:
            sock = stack.enter_context(socket.create_connection(("127.0.0.1", port)))
            sock.setblocking(False)
            with suppress(BlockingIOError):
                while data:
                    data = data[sock.send(data) :]
            return sock

        yield connect


async def received(sock: socket.socket) -> bytes:
    data = b""
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        while piece := await asyncio.get_running_loop().sock_recv(sock, 65_536):
            data += piece
    return data


@pytest.fixture
async def impatient(tmp_path: Path, server: Server, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Gate]:
    """A gate in this process with one worker and short timeouts."""
    short = dict.fromkeys(("head_seconds", "upload_seconds", "reader_seconds"), TIMEOUT_SECONDS)
    monkeypatch.setattr(serve, "INBOUND", replace(INBOUND, **short))  # type: ignore[arg-type]
    one = Gate(tmp_path)
    await server.start(one.agent_port)
    addresses = Address("127.0.0.1", one.listen_port), Address("127.0.0.1", one.admin)
    runs = Runs(paths=("/*", "/plain", "/upload"))
    options = serve.Options(URL(f"http://127.0.0.1:{one.agent_port}"), *addresses, tmp_path, workers=1, runs=runs)
    task = asyncio.create_task(serve.serve(options))
    async with ClientSession() as session:
        await until(session, f"{one.admin_url}/readyz", 200)
    yield one
    task.cancel()
    await asyncio.wait([task])


@pytest.mark.clock("real")
async def test_oversized_headers_get_431_on_every_listener(tmp_path: Path, server: Server) -> None:
    egress = free_port()
    gate = Gate(tmp_path, f"--egress-listen=127.0.0.1:{egress}")
    await server.start(gate.agent_port)
    gate.process.start()
    start = b"GET /livez HTTP/1.1\r\nHost: x\r\nConnection: close\r\n"
    line = b"X-Big: " + b"a" * 60_000 + b"\r\n"
    heads = (line * 200, line * 2 + line[:12_000] + b"\r\n", b"X: " + b"a" * 70_000 + b"\r\n", b"X: 1\r\n" * 2_001)
    try:
        async with ClientSession() as session:
            await until(session, f"{gate.admin_url}/readyz", 200)
            for port in (gate.listen_port, gate.admin, egress):
                for headers in heads:
                    assert (await raw(port, start + headers + b"\r\n")).startswith(b"HTTP/1.1 431 ")
            assert (await raw(gate.admin, start + line[:20_000] + b"\r\n\r\n")).startswith(b"HTTP/1.1 431 ")
            chunked = b"POST /upload HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n"
            for endless in (b"0\r\n" + line * 200, b"1;" + b"a" * 2**20):  # trailers, and a chunk extension
                assert (await raw(gate.listen_port, chunked + endless)).startswith(b"HTTP/1.1 431 ")
            assert (await metrics(session, gate))[limited("header_size")] == 15
            large = b"X-Large: " + b"a" * 8_000 + b"\r\n"
            assert (await raw(gate.listen_port, start + large * 16 + b"\r\n")).startswith(b"HTTP/1.1 200 ")
    finally:
        gate.process.kill()


@pytest.mark.parametrize(
    ("data", "limit"),
    [
        (b"POST /plain HTTP/1.1\r\nHo", "header_timeout"),
        (post("/plain", 100) + b"half", "upload_timeout"),
        (post("/flood", 0), "reader_timeout"),
    ],
    ids=["head", "upload", "reader"],
)
async def test_a_stalled_client_is_disconnected_and_frees_its_worker(
    impatient: Gate, server: Server, send: Callable[[int, bytes], socket.socket], data: bytes, limit: str
) -> None:
    stalled = send(impatient.listen_port, data)
    async with ClientSession() as session:
        await metric(session, impatient, limited(limit), 1)
        async with session.post(f"{impatient.url}/plain") as response:
            assert response.status == 200
        await eventually(lambda: not server.running, "the agent has no request")
        assert (await metrics(session, impatient))["agent_background_work"] == 0
    if limit != "reader_timeout":
        assert (await received(stalled)).startswith(b"HTTP/1.1 408 ")


async def test_no_timeout_applies_to_a_healthy_client(impatient: Gate, server: Server) -> None:
    """A long run, queued uploads, an idle stream, an idle WebSocket and an idle connection outlast all timeouts."""
    url = impatient.url
    async with ClientSession() as session, session.ws_connect(f"{url}/chat") as websocket:
        await metric(session, impatient, "agent_inflight_requests", 0)
        stream = await session.get(f"{url}/events")
        reader, writer = await asyncio.open_connection("127.0.0.1", impatient.listen_port)
        writer.write(b"POST /plain HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n1")
        await reader.readuntil(b"POST 1")
        writer.write(b"\r\n")
        runs = [asyncio.create_task(session.post(f"{url}/waits"))]
        await eventually(lambda: server.running == 3, "the agent has the run")
        runs.append(asyncio.create_task(session.post(f"{url}/upload", data=bytes(1_000_000))))
        runs.append(asyncio.create_task(session.post(f"{url}/plain", data=b"x", expect100=True)))
        await metric(session, impatient, "agent_queue_depth", 2)
        await asyncio.sleep(2 * TIMEOUT_SECONDS)
        server.go_on.set()
        assert [await (await each).text() for each in runs] == ["done", "1000000", "POST x"]
        await stream.content.readuntil(b"data: 1\n\n")
        stream.close()
        await websocket.send_str("ab")
        assert await websocket.receive_str(timeout=WAIT_TIMEOUT_SECONDS) == "ba"
        writer.write(post("/plain", 1) + b"2")
        assert (await reader.read()).endswith(b"POST 2")
        writer.close()
        assert not any(value for name, value in (await metrics(session, impatient)).items() if "limited_total" in name)


@pytest.mark.parametrize("gate", [ONE_WORKER], indirect=True, ids=["one_worker"])
@pytest.mark.clock("real")
async def test_queued_clients_that_disconnect_leave_the_queue_whatever_their_body_size(
    gate: Gate, server: Server, http_client: ClientSession, send: Callable[[int, bytes], socket.socket]
) -> None:
    first = asyncio.create_task(http_client.post(f"{gate.url}/waits"))
    await eventually(lambda: server.running == 1, "the agent has the first run")
    sizes = (60_000, 70_000, 150_000, 1_000_000, 20_000_000)
    clients = [send(gate.listen_port, post("/upload", size) + bytes(size)) for size in sizes]
    await metric(http_client, gate, "agent_queue_depth", len(sizes))
    for each in clients:
        each.close()
    await metric(http_client, gate, "agent_queue_depth", 0)
    server.go_on.set()
    assert await (await first).text() == "done"
    assert len(server.seen) == 1


@pytest.mark.parametrize("gate", [ONE_WORKER], indirect=True, ids=["one_worker"])
@pytest.mark.clock("real")
async def test_a_run_does_not_start_if_its_client_has_just_left(
    gate: Gate, server: Server, http_client: ClientSession, send: Callable[[int, bytes], socket.socket]
) -> None:
    first = asyncio.create_task(http_client.post(f"{gate.url}/waits"))
    await eventually(lambda: server.running == 1, "the agent has the first run")
    client = send(gate.listen_port, post("/upload", 20_000_000) + bytes(20_000_000))
    assert b"HTTP/1.1 ".startswith(await asyncio.get_running_loop().sock_recv(client, 100))
    client.close()  # it has read the probe, so its host sends no reset
    server.go_on.set()
    assert await (await first).text() == "done"
    await metric(http_client, gate, "agent_inflight_requests", 0)
    assert len(server.seen) == 1


async def test_a_burst_of_provider_calls_waits_for_memory(
    tmp_path: Path, provider: Provider, send: Callable[[int, bytes], socket.socket]
) -> None:
    """The budget of 16 MiB has room for about 110 calls."""
    calls = 160
    gate = EgressGate(tmp_path, provider.port, "--memory-limit=64")
    provider.answers = [provider.waits] * calls
    gate.process.start()
    try:
        async with ClientSession() as session:
            await until(session, f"{gate.admin_url}/livez", 200)
            await until(session, f"{gate.egress_url}/", 404)
            clients = [send(gate.port, post("/openai/v1/embeddings", 2) + b"{}") for _ in range(calls)]
            await until(session, f"{gate.admin_url}/livez", 200)
            await eventually(lambda: provider.running >= 60, "the first calls reach the provider")
            provider.go_on.set()
            assert [(await received(each))[:12] for each in clients] == [b"HTTP/1.1 200"] * calls
            assert (await metrics(session, gate))[limited("memory")] == 0
    finally:
        gate.process.kill()


@pytest.mark.usefixtures("http_client")
async def test_a_probe_that_half_closes_gets_its_response(
    gate: Gate, send: Callable[[int, bytes], socket.socket]
) -> None:
    for port in (gate.listen_port, gate.admin):
        probe = send(port, b"GET /livez HTTP/1.1\r\nHost: x\r\n\r\n")
        probe.shutdown(socket.SHUT_WR)
        assert (await received(probe)).startswith(b"HTTP/1.1 200 ")


async def test_only_a_post_that_no_browser_or_proxy_sent_starts_a_drain(gate: Gate, http_client: ClientSession) -> None:
    for path in ("drain", "resume"):
        for method in ("GET", "HEAD", "OPTIONS", "PUT"):
            async with http_client.request(method, f"{gate.admin_url}/{path}") as response:
                assert (response.status, response.headers["Allow"]) == (405, "POST")
        for header in ("Origin", "X-Forwarded-For"):
            async with http_client.post(f"{gate.admin_url}/{path}", headers={header: "x"}) as response:
                assert response.status == 403
    async with http_client.get(f"{gate.admin_url}/readyz") as response:
        assert response.status == 200
    released_hook = b"POST /drain HTTP/1.1\r\nHost: gate\r\nConnection: close\r\n\r\n"
    assert (await raw(gate.admin, released_hook)).endswith(b"draining\n")


@pytest.mark.usefixtures("http_client")
async def test_a_header_that_http_allows_only_once_is_named_in_the_400(gate: Gate) -> None:
    for name in (b"Content-Type", b"User-Agent"):
        response = await raw(gate.listen_port, b"GET / HTTP/1.1\r\nHost: x\r\n" + (name + b": a\r\n") * 2 + b"\r\n")
        assert response.split()[1] == b"400"
        assert name in response.partition(b"\r\n\r\n")[2]


async def test_repeated_headers_and_interim_responses_pass(gate: Gate) -> None:
    heads: list[bytes] = []
    hints = b"HTTP/1.1 102 Processing\r\n\r\nHTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\n\r\n"

    async def agent(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(asyncio.IncompleteReadError):  # the gate checks whether the agent is listening
            heads.append(await reader.readuntil(b"\r\n\r\n"))
            writer.write(hints + b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
        writer.close()

    async with await asyncio.start_server(agent, "127.0.0.1", gate.agent_port), ClientSession() as session:
        await until(session, f"{gate.admin_url}/readyz", 200)
        response = await raw(
            gate.listen_port, b"GET / HTTP/1.1\r\nHost: x\r\nX-A: 1\r\nx-a: 2\r\nConnection: close\r\n\r\n"
        )
        assert response.startswith(hints + b"HTTP/1.1 200 ")
        assert b"X-A: 1\r\nX-A: 2\r\n" in heads[0]
        assert (await raw(gate.listen_port, b"GET / HTTP/1.0\r\n\r\n")).startswith(b"HTTP/1.0 200 ")


@pytest.mark.parametrize("gate", [(*ONE_WORKER, "--queue-size=0")], indirect=True, ids=["no_queue"])
async def test_a_rejection_is_readable_for_the_origins_that_the_agent_allows(
    gate: Gate, server: Server, http_client: ClientSession
) -> None:
    async def preflight(_: web.Request) -> web.Response:
        allowed = {"Access-Control-Allow-Origin": "https://app.test", "Access-Control-Allow-Credentials": "true"}
        return web.Response(headers=allowed)

    server.preflight = preflight  # type: ignore[attr-defined]
    first = asyncio.create_task(http_client.post(f"{gate.url}/waits"))
    await eventually(lambda: server.running == 1, "the agent has the first run")
    for origin, allowed in (("https://app.test", True), ("https://other.test", False)):
        (await http_client.options(f"{gate.url}/preflight", headers={"Origin": origin})).release()
        async with http_client.post(f"{gate.url}/plain", headers={"Origin": origin}) as response:
            assert response.status == 503
            assert response.headers.get("Access-Control-Allow-Origin") == (origin if allowed else None)
            assert ("Access-Control-Allow-Credentials" in response.headers) == allowed
    server.go_on.set()
    (await first).release()


@pytest.mark.clock("real")
async def test_an_early_413_is_passed_on_although_the_agent_resets_the_connection(gate: Gate) -> None:
    async def agent(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(asyncio.IncompleteReadError):
            await reader.readuntil(b"\r\n\r\n")
            await reader.readexactly(500_000)
            writer.write(b"HTTP/1.1 413 Too Large\r\nContent-Length: 7\r\nConnection: close\r\n\r\ntoo big")
        writer.transport.abort()

    async with await asyncio.start_server(agent, "127.0.0.1", gate.agent_port), ClientSession() as session:
        await until(session, f"{gate.admin_url}/readyz", 200)
        for _ in range(20):
            response = await raw(gate.listen_port, post("/", 4_000_000) + bytes(4_000_000))
            assert response.startswith(b"HTTP/1.1 413 ")
            assert response.endswith(b"too big")
