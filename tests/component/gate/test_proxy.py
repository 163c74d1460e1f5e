"""A real gate with real connections: what it limits, and what it must forward unchanged."""

# ruff: noqa: F811 - test parameters have the names of the imported fixtures
from __future__ import annotations

import asyncio
import gzip
import json
import signal
import socket
import struct
import sys
from collections.abc import AsyncIterator
from contextlib import closing, suppress
from io import BytesIO
from pathlib import Path

import psutil
import pytest
from aiohttp import (
    ClientConnectorError,
    ClientError,
    ClientSession,
    TCPConnector,
    WSServerHandshakeError,
)
from yarl import URL

from agentscaler_gate.flags import build_parser
from agentscaler_gate.serve import Options, serve
from agentscaler_gate.transport.address import Address
from agentscaler_gate.transport.agent import CONNECT_WAIT_SECONDS
from harness.process import WAIT_TIMEOUT_SECONDS, Process, free_port, wait_until
from tests.support.forked import ForkedProcess
from tests.support.gate.stage import (  # noqa: F401
    ONE_WORKER,
    ROOT,
    Gate,
    Server,
    always_runs,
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

PIECE = 1 << 20


def megabytes(gate: Gate) -> float:
    return psutil.Process(gate.process.pid).memory_info().rss / 1e6


@pytest.mark.parametrize("gate", [("--workers=2", "--queue-size=3")], indirect=True, ids=["two_workers"])
async def test_runs_are_limited_queued_and_rejected(gate: Gate, server: Server, http_client: ClientSession) -> None:
    async def run() -> tuple[int, dict[str, str]]:
        async with http_client.post(f"{gate.url}/waits") as response:
            return response.status, dict(response.headers)

    runs = [asyncio.create_task(run()) for _ in range(8)]
    await metric(http_client, gate, 'agent_rejected_total{reason="queue_full"}', 3)
    found = await metrics(http_client, gate)
    assert (found["agent_inflight_requests"], found["agent_queue_depth"], found["agent_worker_limit"]) == (2, 3, 2)
    async with http_client.get(f"{gate.url}/plain") as response:  # a request that is not a run never waits
        assert await response.text() == "GET "
    server.go_on.set()
    responses = await asyncio.gather(*runs)
    assert sorted(status for status, _ in responses) == [200] * 5 + [503] * 3
    assert all(int(headers["Retry-After"]) >= 1 for status, headers in responses if status == 503)
    assert all(float(headers["X-Queue-Wait-Seconds"]) >= 0 for status, headers in responses if status == 200)
    assert server.most <= 3  # two runs and the GET
    found = await metrics(http_client, gate)
    assert found['agent_requests_total{status="success"}'] == found["agent_queue_wait_seconds_count"] == 5
    assert not [name for name in found if name.startswith("process_")]  # they would be mistaken for the agent's


@pytest.mark.parametrize("gate", [ONE_WORKER], indirect=True, ids=["one_worker"])
@pytest.mark.usefixtures("http_client")  # it waits for the gate
async def test_the_default_queue_takes_a_burst_of_short_runs(gate: Gate, server: Server) -> None:
    async with ClientSession(connector=TCPConnector(limit=0)) as client:

        async def run(path: str) -> int:
            async with client.post(f"{gate.url}{path}") as response:
                return response.status

        for _ in range(8):
            assert set(await asyncio.gather(*(run("/plain") for _ in range(50)))) == {200}
        runs = [asyncio.create_task(run("/waits")) for _ in range(121)]
        await metric(client, gate, "agent_queue_depth", 120)
        server.go_on.set()
        assert set(await asyncio.gather(*runs)) == {200}


async def test_settings_apply_while_the_gate_serves(gate: Gate, http_client: ClientSession) -> None:
    settings = {"schemaVersion": 1, "generation": 7, "workers": {"maxConcurrent": 3}}
    (gate.directory / "tuning.json").write_text(json.dumps(settings))
    await metric(http_client, gate, "agent_tuning_applied_generation", 7)
    assert (await metrics(http_client, gate))["agent_worker_limit"] == 3


async def test_requests_and_responses_pass_unchanged(gate: Gate, server: Server, http_client: ClientSession) -> None:
    async with http_client.post(f"{gate.url}/headers", headers={"X-Own": "ä".encode().decode("latin-1")}) as response:
        assert (response.status, response.reason) == (201, "Made So")
        assert response.headers.getall("Set-Cookie") == ["a=1", "b=2"]
        assert response.headers["Content-Type"] == "text/x-odd"
        assert gzip.decompress(await response.read()) == b"packed"
        assert len(response.headers.getall("Server")) == len(response.headers.getall("Date")) == 1
    seen = server.seen[-1].headers
    assert (seen["Host"], seen["X-Own"]) == (f"127.0.0.1:{gate.listen_port}", "ä".encode().decode("latin-1"))
    assert (seen["X-Forwarded-For"], seen.get("X-Forwarded-Proto")) == ("127.0.0.1", None)
    for path in ("/a%2Fb//c?d=%20+e&d", "//host/x", "/%E4?%E4=%"):
        async with http_client.put(URL(f"{gate.url}{path}", encoded=True), data=b"x") as response:
            assert await response.text() == "PUT x"
        assert server.seen[-1].raw_path == path
    packed = gzip.compress(b"packed" * 1000)
    async with http_client.post(f"{gate.url}/back", data=packed, headers={"Content-Encoding": "gzip"}) as response:
        assert await response.read() == packed
    for target in (f"{gate.url}/whole?a=b", "*"):  # absolute form and asterisk form
        asked = f"OPTIONS {target} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"
        assert (await raw(gate.listen_port, asked.encode())).startswith(b"HTTP/1.1 200")
    assert server.seen[-2].raw_path == "/whole?a=b"
    async with http_client.head(f"{gate.url}/plain") as response:
        assert response.headers["Content-Length"] == "5"


@pytest.mark.parametrize("path", ["/back?a=%2f&b", "/headers", "/pieces", "/fails", "/drops", "/cut"])
async def test_a_small_json_body_that_is_sent_in_one_write_is_treated_like_a_streamed_one(
    gate: Gate, server: Server, http_client: ClientSession, path: str
) -> None:
    async def outcome(content_type: str) -> tuple[object, ...]:
        headers = {"Content-Type": content_type, "Cookie": "a=1"}
        async with http_client.post(URL(gate.url + path, encoded=True), data=b'{"a": 1}', headers=headers) as response:
            body = None
            with suppress(ClientError):
                body = await response.read()
        seen = server.seen[-1]
        sent = sorted(each for each in seen.headers.items() if each[0] != "Content-Type")
        return seen.raw_path, sent, response.status, response.reason, sorted(response.headers), body

    assert await outcome("application/json") == await outcome("text/plain")
    assert len(server.seen) == 2


async def test_non_utf8_and_numerous_headers_pass_unchanged(gate: Gate) -> None:
    """Node and WSGI write `ü` as one byte, which is not valid UTF-8."""
    seen = asyncio.get_running_loop().create_future()

    async def agent(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(asyncio.IncompleteReadError):  # the gate's own connection check sends nothing
            seen.set_result(await reader.readuntil(b"\r\n\r\n"))
            writer.write(b"HTTP/1.1 200 OK\r\nX-Name: J\xfcrgen\r\n" + many + b"Content-Length: 0\r\n\r\n")
        writer.close()

    many = b"".join(b"X-%d: 1\r\n" % number for number in range(300))
    async with await asyncio.start_server(agent, "127.0.0.1", gate.agent_port), ClientSession() as session:
        await until(session, f"{gate.admin_url}/readyz", 200)
        response = await raw(
            gate.listen_port,
            b"GET / HTTP/1.1\r\nHost: x\r\nX-Name: J\xfcrgen\r\n" + many + b"Connection: close\r\n\r\n",
        )
    for head in (await asyncio.wait_for(seen, WAIT_TIMEOUT_SECONDS), response):
        assert b"X-Name: J\xfcrgen\r\n" in head
        assert b"X-299: 1\r\n" in head


@pytest.mark.usefixtures("http_client")
async def test_stream_to_an_http_1_0_client_ends_with_the_connection(gate: Gate) -> None:
    response = await raw(
        gate.listen_port, b"POST /pieces HTTP/1.0\r\nConnection: keep-alive\r\nContent-Length: 0\r\n\r\n"
    )
    assert response.endswith(b"\r\n\r\none two")


async def test_stream_is_not_buffered_and_its_client_may_leave_after_the_last_event(
    gate: Gate, server: Server, http_client: ClientSession
) -> None:
    async with http_client.post(f"{gate.url}/events") as response:
        for number in range(3):
            piece = await asyncio.wait_for(response.content.readuntil(b"\n\n"), WAIT_TIMEOUT_SECONDS)
            assert piece == f"data: {number}\n\n".encode()
            if number < 2:
                server.go_on.set()
        response.close()
    await metric(http_client, gate, 'agent_requests_total{status="success"}', 1)
    await metric(http_client, gate, "agent_inflight_requests", 0)


@pytest.mark.clock("real")
async def test_an_upload_streams_through(gate: Gate, http_client: ClientSession) -> None:
    before = megabytes(gate)

    async def body() -> AsyncIterator[bytes]:
        for _ in range(100):
            yield bytes(PIECE)

    async with http_client.post(f"{gate.url}/upload", data=body(), expect100=True) as response:
        assert await response.text() == str(100 * PIECE)
    assert megabytes(gate) - before < 20


@pytest.mark.parametrize("gate", [("--workers=1", *always_runs("waits"))], indirect=True, ids=["one_worker"])
@pytest.mark.clock("real")
async def test_queued_uploads_use_little_memory(gate: Gate, server: Server, http_client: ClientSession) -> None:
    """The path is listed, because on a busy machine the first upload can seem slow, and would give up its worker."""
    before = megabytes(gate)
    runs = [
        asyncio.create_task(http_client.post(f"{gate.url}/waits", data=BytesIO(bytes(4 * PIECE)))) for _ in range(50)
    ]
    await metric(http_client, gate, "agent_queue_depth", 49)
    await asyncio.sleep(1)  # let the bodies arrive
    assert megabytes(gate) - before < 15
    server.go_on.set()
    for run in runs:
        async with await run as response:  # an unreleased response would fail a later test
            assert response.status == 200


@pytest.mark.parametrize("gate", [ONE_WORKER], indirect=True, ids=["one_worker"])
async def test_client_disconnect_frees_the_worker(gate: Gate, server: Server, http_client: ClientSession) -> None:
    runs = [asyncio.create_task(http_client.post(f"{gate.url}/waits")) for _ in range(2)]
    await metric(http_client, gate, "agent_queue_depth", 1)
    await eventually(lambda: server.running == 1, "the agent has the first run")
    for run in runs:
        run.cancel()
    await metric(http_client, gate, "agent_inflight_requests", 0)
    await metric(http_client, gate, "agent_queue_depth", 0)
    await eventually(lambda: server.gone >= 1 and not server.running, "the cancellation in the agent")
    # The queued run may have had the worker briefly, before the gate noticed that its client had left too.
    assert (await metrics(http_client, gate))['agent_requests_total{status="error"}'] in {1, 2}


async def test_disconnect_from_a_successful_stream_is_not_an_agent_failure(
    gate: Gate, http_client: ClientSession
) -> None:
    for _ in range(30):  # a write to a closing connection is a race
        reader, writer = await asyncio.open_connection("127.0.0.1", gate.listen_port)
        writer.write(b"POST /flood HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n")
        assert await reader.read(30_000)
        writer.transport.abort()
    await metric(http_client, gate, 'agent_requests_total{status="success"}', 30)
    assert "The agent closed the connection" not in (gate.directory / "gate.log").read_text()


async def test_truncated_and_failed_responses_are_forwarded_and_counted(gate: Gate, http_client: ClientSession) -> None:
    async with http_client.post(f"{gate.url}/cut") as response:
        with pytest.raises(ClientError):
            await response.read()
    async with http_client.post(f"{gate.url}/fails") as response:
        assert (response.status, await response.text()) == (500, "broken")
    await metric(http_client, gate, 'agent_requests_total{status="error"}', 2)
    log = (gate.directory / "gate.log").read_text()
    assert "The agent closed the connection in the middle of its response to a POST" in log
    assert "/cut" not in log  # paths can contain webhook tokens and user input


async def test_close_delimited_response_is_truncated_on_a_reset(gate: Gate) -> None:
    """Without a length, only the reset distinguishes a partial response from a complete one."""

    async def agent(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(asyncio.IncompleteReadError):  # the gate's own connection check sends nothing
            asked = await reader.readuntil(b"\r\n\r\n")
            writer.write(b"HTTP/1.1 200 OK\r\n\r\nhalf of")
            await asyncio.sleep(0.1)
            if b"/whole" not in asked:
                no_linger = struct.pack("ii", 1, 0)
                writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, no_linger)
        writer.close()

    async with await asyncio.start_server(agent, "127.0.0.1", gate.agent_port), ClientSession() as session:
        await until(session, f"{gate.admin_url}/readyz", 200)
        async with session.post(f"{gate.url}/whole") as response:
            assert await response.text() == "half of"
        async with session.post(f"{gate.url}/cut") as response:
            with pytest.raises(ClientError):
                await response.read()
        await metric(session, gate, 'agent_requests_total{status="error"}', 1)


async def test_web_sockets(gate: Gate, http_client: ClientSession) -> None:
    async with http_client.ws_connect(f"{gate.url}/chat", compress=15) as socket:
        for text in ("hello", "x" * 300_000):
            await socket.send_str(text)
            assert await socket.receive_str(timeout=WAIT_TIMEOUT_SECONDS) == text[::-1]
        assert (await metrics(http_client, gate))["agent_inflight_requests"] == 1
    await metric(http_client, gate, "agent_inflight_requests", 0)
    reader, writer = await asyncio.open_connection("127.0.0.1", gate.listen_port)
    writer.write(
        b"GET /chat HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
        b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
    )
    await reader.readuntil(b"\r\n\r\n")
    writer.transport.abort()  # as when a browser tab is closed
    await metric(http_client, gate, 'agent_requests_total{status="success"}', 2)
    with pytest.raises(WSServerHandshakeError) as refused:
        await http_client.ws_connect(f"{gate.url}/no_chat")
    assert refused.value.status == 403
    # `curl --http2` and Java offer this upgrade with every request, and accept an ordinary response.
    offer = {"Connection": "Upgrade, HTTP2-Settings", "Upgrade": "h2c", "HTTP2-Settings": "AAMAAABkAAQAoAAAAAIAAAAA"}
    async with http_client.post(f"{gate.url}/plain", data=b"x", headers=offer) as response:
        assert await response.text() == "POST x"


async def test_a_request_that_the_agent_dropped_is_not_sent_again(
    gate: Gate, server: Server, http_client: ClientSession
) -> None:
    for method in ("GET", "PUT", "DELETE"):
        async with http_client.request(method, f"{gate.url}/drops") as response:
            assert response.status == 502
    assert [each.method for each in server.seen] == ["GET", "PUT", "DELETE"]


@pytest.mark.parametrize("gate", [("--workers=1", "--run-path=/runs/*")], indirect=True, ids=["one_worker"])
async def test_web_sockets_outside_the_run_paths_take_no_worker(gate: Gate, http_client: ClientSession) -> None:
    async with http_client.ws_connect(f"{gate.url}/chat") as one, http_client.ws_connect(f"{gate.url}/chat") as other:
        for socket in (one, other):
            await socket.send_str("hello")
            assert await socket.receive_str(timeout=WAIT_TIMEOUT_SECONDS) == "olleh"
        assert (await metrics(http_client, gate))["agent_inflight_requests"] == 0


@pytest.mark.parametrize("gate", [ONE_WORKER], indirect=True, ids=["one_worker"])
async def test_terminating_pod_loses_no_run(gate: Gate, server: Server, http_client: ClientSession) -> None:
    # A failed liveness probe restarts only the agent, without a drain.
    async with http_client.get(f"{gate.admin_url}/drained") as response:
        assert await response.text() == "not draining\n"

    async def run() -> tuple[int, str | None]:
        async with http_client.post(f"{gate.url}/waits") as response:
            return response.status, response.headers.get("Connection")

    runs = [asyncio.create_task(run()) for _ in range(2)]
    await metric(http_client, gate, "agent_queue_depth", 1)
    (await http_client.post(f"{gate.admin_url}/drain")).release()
    await until(http_client, f"{gate.admin_url}/readyz", 503)
    drained = asyncio.create_task(until(http_client, f"{gate.admin_url}/drained", 200))
    await asyncio.sleep(1)  # After the minimum drain time, a new run can only arrive on an existing connection.
    runs.append(asyncio.create_task(run()))
    await metric(http_client, gate, "agent_queue_depth", 2)
    assert not drained.done()
    server.go_on.set()
    assert await asyncio.gather(*runs) == [(200, "close")] * 3
    assert await drained == "drained\n"
    assert gate.process.alive
    gate.process.signal(signal.SIGTERM)
    await eventually(lambda: not gate.process.alive, "the gate ends")
    assert gate.process.returncode == 0


@pytest.mark.clock("real")
async def test_the_hook_drains_a_gate_process_and_sigterm_ends_it(gate: Gate, http_client: ClientSession) -> None:
    hook = Process(
        [sys.executable, "-m", "agentscaler", "gate", "--drain", f"--admin=:{gate.admin}"],
        log=gate.directory / "hook.log",
        cwd=ROOT,
    )
    hook.start()
    wait_until(lambda: not hook.alive, WAIT_TIMEOUT_SECONDS, "the hook ends")
    assert hook.returncode == 0
    await until(http_client, f"{gate.admin_url}/readyz", 503)
    assert await until(http_client, f"{gate.admin_url}/drained", 200) == "drained\n"
    assert gate.process.alive
    gate.process.signal(signal.SIGTERM)
    await eventually(lambda: not gate.process.alive, "the gate ends")
    assert gate.process.returncode == 0


async def test_connections_are_refused_after_a_drain_until_it_is_cancelled(
    gate: Gate, http_client: ClientSession
) -> None:
    """A later run would find no agent, whereas a refused connection is retried at another pod."""
    kept, writer = await asyncio.open_connection("127.0.0.1", gate.listen_port)
    with closing(writer):
        writer.write(b"POST /plain HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n1")
        await kept.readuntil(b"POST 1")
        async with http_client.post(f"{gate.admin_url}/drain") as response:
            assert response.status == 200
        for _ in range(2):  # a hook may run more than once
            assert await until(http_client, f"{gate.admin_url}/drained", 200) == "drained\n"
        with pytest.raises(ClientConnectorError):
            await http_client.post(f"{gate.url}/plain")
        assert await asyncio.wait_for(kept.read(), WAIT_TIMEOUT_SECONDS) == b""
    async with http_client.post(f"{gate.admin_url}/resume") as response:
        assert response.status == 200
    async with http_client.post(f"{gate.url}/plain", data=b"2") as response:
        assert await response.text() == "POST 2"


@pytest.mark.parametrize("gate", [ONE_WORKER], indirect=True, ids=["one_worker"])
async def test_terminating_gate_rejects_queued_runs_if_the_agent_has_exited(
    gate: Gate, server: Server, http_client: ClientSession
) -> None:
    """Otherwise they would be cut after the grace period, and their clients would not know that nothing had started."""
    await server.stop()
    runs = [asyncio.create_task(http_client.post(f"{gate.url}/plain")) for _ in range(3)]
    await metric(http_client, gate, "agent_queue_depth", 2)
    gate.process.signal(signal.SIGTERM)
    async with asyncio.timeout(CONNECT_WAIT_SECONDS / 2):
        for run in runs:
            async with await run as response:
                assert (response.status, "Retry-After" in response.headers) == (503, True)


async def test_runs_wait_while_the_agent_is_restarted(gate: Gate, server: Server, http_client: ClientSession) -> None:
    async with http_client.post(f"{gate.url}/plain", data=b"1") as response:
        assert await response.text() == "POST 1"
    await server.stop()
    run = asyncio.create_task(http_client.post(f"{gate.url}/plain", data=b"2"))
    await until(http_client, f"{gate.admin_url}/readyz", 503)
    later = asyncio.create_task(http_client.post(f"{gate.url}/plain", data=b"3"))
    await metric(http_client, gate, "agent_queue_depth", 1)
    again = Server()
    await again.start(gate.agent_port)
    try:
        texts = [await (await each).text() for each in (run, later)]
        assert texts == ["POST 2", "POST 3"]
    finally:
        await again.stop()


async def test_runs_wait_only_a_limited_time_for_an_unavailable_agent(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("agentscaler_gate.transport.agent.CONNECT_WAIT_SECONDS", 1.0)
    unused_port, listen, admin = free_port(), Address("127.0.0.1", free_port()), Address("127.0.0.1", free_port())
    gate = asyncio.create_task(
        serve(Options(URL(f"http://127.0.0.1:{unused_port}"), listen, admin, tmp_path, workers=1))
    )
    try:
        async with ClientSession() as http_client, asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            await until(http_client, f"http://{admin}/livez", 200)
            for run in [asyncio.create_task(http_client.post(f"http://{listen}/")) for _ in range(3)]:
                async with await run as response:
                    assert (response.status, "not accepting connections" in await response.text()) == (503, True)
    finally:
        gate.cancel()
        await asyncio.wait([gate])


async def test_drain_and_resume_are_accepted_only_from_localhost(gate: Gate, http_client: ClientSession) -> None:
    """A mesh proxy connects from 127.0.0.6 on behalf of remote clients."""
    async with ClientSession(connector=TCPConnector(local_addr=("127.0.0.6", 0))) as other:
        for path in ("drain", "resume"):
            async with other.post(f"{gate.admin_url}/{path}") as response:
                assert response.status == 403
    async with http_client.get(f"{gate.admin_url}/readyz") as response:
        assert response.status == 200


def test_the_old_flag_names_are_aliases() -> None:
    parse = build_parser().parse_args
    assert parse(["--door=:1", "--line=:2"]) == parse(["--listen=:1", "--egress-listen=:2"]) != parse([])


@pytest.mark.parametrize(
    ("option", "expected"),
    [
        ("--agent=127.0.0.1:8080", "Use http://HOST:PORT"),
        ("--agent=https://agent", "Use http://HOST:PORT"),
        ("--listen=8080", "Use HOST:PORT"),
        ("--door=8080", "Use HOST:PORT"),
        ("--workers=0", "--workers must be at least 1"),
        ("--work=1", "unrecognized arguments: --work=1"),
    ],
)
def test_invalid_option_exits_2_with_a_remedy(tmp_path: Path, option: str, expected: str) -> None:
    process = ForkedProcess([sys.executable, "-m", "agentscaler", "gate", option], log=tmp_path / "gate.log", cwd=ROOT)
    process.start()
    wait_until(lambda: not process.alive, WAIT_TIMEOUT_SECONDS, "it ends")
    assert process.returncode == 2
    assert expected in (tmp_path / "gate.log").read_text()


@pytest.mark.usefixtures("http_client")
async def test_complete_response_is_sent_with_its_headers_in_one_write(gate: Gate) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", gate.listen_port)
    with closing(writer):
        writer.write(
            b'POST /back HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\nContent-Length: 7\r\n\r\n{"a":1}'
        )
        assert (await reader.read(1 << 16)).endswith(b'\r\n\r\n{"a":1}')
