"""The egress proxy of a real gate between a client and a provider: forwarding, holding and metrics."""

from __future__ import annotations

import asyncio
import json
import ssl
import subprocess
import sys
import time
from base64 import b64encode
from collections.abc import AsyncIterator
from contextlib import suppress
from io import BytesIO
from pathlib import Path

import pytest
from aiohttp import ClientError, ClientSession, ClientTimeout, TCPConnector, WSMsgType, web
from yarl import URL

from agentscaler.sidecar.container import _WAIT_FOR_GATE
from agentscaler_gate.agent_proxy import REFUSAL
from agentscaler_gate.defaults import TERMINATION_LOG
from agentscaler_gate.egress.proxy import parse_providers
from harness.environments import ensure
from harness.process import WAIT_TIMEOUT_SECONDS, Process, free_port, wait_until
from tests.support import ROOT
from tests.support.forked import ForkedProcess
from tests.support.gate.egress import CHAT, EgressGate, Provider, provider, status, until_metrics, well
from tests.support.gate.stage import Server, eventually, metric, metrics, until

__all__ = ["provider"]  # fixtures

pytestmark = [pytest.mark.clock("virtual"), pytest.mark.sends_requests]

KEY = "sk-never-to-be-seen"
DEBUG_LOGGING = """
import logging, sys
logging.basicConfig(level=logging.DEBUG, stream=sys.stderr)
from agentscaler.__main__ import main
main()
"""


@pytest.fixture
async def gate(tmp_path: Path, provider: Provider) -> AsyncIterator[EgressGate]:
    breaker = {"minimumNumberOfCalls": 4, "waitDurationInOpenStateSeconds": 1, "permittedCallsInHalfOpenState": 1}
    (tmp_path / "tuning.json").write_text(json.dumps({"generation": 1, "circuitBreaker": breaker}))
    one = EgressGate(tmp_path, provider.port)
    one.process.start()
    try:
        yield one
    finally:
        one.process.stop()


@pytest.fixture
async def http_client(gate: EgressGate) -> AsyncIterator[ClientSession]:
    async with ClientSession(connector=TCPConnector(limit=0), auto_decompress=False) as session:
        await until(session, f"{gate.admin_url}/livez", 200)
        yield session


async def test_calls_pass_unchanged_and_are_counted(
    gate: EgressGate, provider: Provider, http_client: ClientSession
) -> None:
    headers = {"Authorization": "Bearer key", "x-own": "1", "Accept-Encoding": "gzip, br", "User-Agent": "own"}
    async with http_client.post(
        URL(f"{gate.egress_url}/openai/v1/chat?a=%2F", encoded=True), data=b'{"a":1}', headers=headers
    ) as response:
        assert json.loads(await response.read()) == CHAT
    seen, body = provider.seen[-1]
    assert (seen.method, seen.raw_path, body) == ("POST", "/v1/chat?a=%2F", b'{"a":1}')
    assert dict(seen.headers) == {
        "Authorization": "Bearer key", "x-own": "1", "User-Agent": "own", "Accept": "*/*", "Content-Length": "7",
        "Content-Type": "application/octet-stream", "Accept-Encoding": "identity", "Host": f"127.0.0.1:{provider.port}",
    }  # fmt: skip
    for asked, came in {
        "anthropic/v1/messages": "/v1/messages",
        "anthropic/messages?b": "/v1/messages?b",
        "anthropic/v1/v1/messages": "/v1/messages",
        "openai/models": "/models",
        "openai/v1/models": "/v1/models",
        "openai/v1beta//m%2Fa:b?c=%20": "/v1beta//m%2Fa:b?c=%20",
        "own/v1/models": "/api/v1/models",
        "own/models": "/api/v1/models",
    }.items():
        async with http_client.get(URL(f"{gate.egress_url}/{asked}", encoded=True)) as response:
            assert response.status == 200
        assert (provider.seen[-1][0].raw_path, provider.seen[-1][1]) == (came, b"")
    async with http_client.get(f"{gate.egress_url}/other/v1") as response:
        assert (response.status, "/openai, /anthropic, /own" in await response.text()) == (404, True)
    provider.answers += [status(429, Retry_After="7"), status(400), status(500)]
    for code in (429, 400, 500):
        async with http_client.post(f"{gate.egress_url}/openai/v1/chat") as response:
            assert (response.status, await response.text()) == (code, f"says {code}")
            assert response.headers.get("Retry-After") == ("7" if code == 429 else None)
    scraped = await metrics(http_client, gate)
    assert scraped['agent_provider_calls_total{outcome="success",provider="openai"}'] == 4
    assert scraped['agent_provider_calls_total{outcome="429",provider="openai"}'] == 1
    assert scraped['agent_provider_calls_total{outcome="5xx",provider="openai"}'] == 1
    assert scraped['agent_provider_calls_total{outcome="timeout",provider="openai"}'] == 0
    assert scraped['agent_provider_tokens_total{direction="in",provider="openai"}'] == 5  # GETs create no tokens
    assert scraped['agent_provider_tokens_total{direction="out",provider="own"}'] == 0
    assert scraped["agent_calls_outside_runs_total"] == 12
    assert scraped['agent_upstream_calls_total{outcome="success"}'] == 9


async def test_stream_is_not_buffered_and_its_tokens_are_counted(
    gate: EgressGate, provider: Provider, http_client: ClientSession
) -> None:
    async def streams(request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
        await response.prepare(request)
        await response.write(b'data: {"message":{"usage":{"input_tokens":25,"output_tokens":1}}}\n\n')
        for _ in range(200):
            await response.write(b'data: {"delta":{"text":"' + b"x" * 100 + b'"}}\n\n')
        await provider.go_on.wait()
        await response.write(b'data: {"usage":{"output_tokens":15}}\n\n')
        return response

    provider.answers.append(streams)
    async with http_client.post(f"{gate.egress_url}/anthropic/v1/messages") as response:
        for _ in range(201):
            await asyncio.wait_for(response.content.readuntil(b"\n\n"), WAIT_TIMEOUT_SECONDS)
        provider.go_on.set()
        assert b"15" in await response.read()
    await metric(http_client, gate, 'agent_provider_tokens_total{direction="in",provider="anthropic"}', 25)
    await metric(http_client, gate, 'agent_provider_tokens_total{direction="out",provider="anthropic"}', 15)


async def test_web_sockets(gate: EgressGate, provider: Provider, http_client: ClientSession) -> None:
    async def chat(request: web.Request) -> web.StreamResponse:
        socket = web.WebSocketResponse()
        await socket.prepare(request)
        async for message in socket:
            if message.type is WSMsgType.TEXT:
                await socket.send_str(message.data[::-1])
        return socket

    provider.answers.append(chat)
    async with http_client.ws_connect(f"{gate.egress_url}/openai/v1/realtime") as socket:
        await socket.send_str("hello")
        assert await socket.receive_str(timeout=WAIT_TIMEOUT_SECONDS) == "olleh"
    await metric(http_client, gate, 'agent_provider_calls_total{outcome="success",provider="openai"}', 1)


async def test_calls_wait_while_a_provider_is_unavailable(
    gate: EgressGate, provider: Provider, http_client: ClientSession
) -> None:
    """The client gets one successful response, whether the provider refuses calls or connections."""

    async def call() -> tuple[int, bytes]:
        async with http_client.post(f"{gate.egress_url}/openai/v1/chat/completions", data=b"question") as response:
            return response.status, await response.read()

    provider.answers += [status(503), status(529)]
    assert await call() == (200, json.dumps(CHAT).encode())
    assert [body for _, body in provider.seen] == [b"question"] * 3
    await provider.stop()
    calls = [asyncio.create_task(call()) for _ in range(6)]
    await metric(http_client, gate, 'agent_provider_breaker_state{provider="openai"}', 2)
    await metric(http_client, gate, 'agent_provider_held_calls{provider="openai"}', 6)
    assert (await metrics(http_client, gate))["agent_breaker_state"] == 2
    assert (await metrics(http_client, gate))['agent_provider_breaker_state{provider="own"}'] == 0
    # A failed trial call is retried too, although a 500 outside an outage would go to the client.
    provider.answers += [status(500)]
    await provider.start()
    assert await asyncio.gather(*calls) == [(200, json.dumps(CHAT).encode())] * 6
    assert (await metrics(http_client, gate))['agent_provider_held_calls{provider="openai"}'] == 0


@pytest.mark.usefixtures("http_client")  # it waits for the gate
@pytest.mark.full
@pytest.mark.clock("real")
async def test_runs_on_the_openai_sdk_survive_an_outage(gate: EgressGate, provider: Provider) -> None:
    """The SDK alone gives up after three attempts within three seconds."""
    provider.answers += [status(503)] * 8
    program = ROOT / "tests/support/gate/sdk_runs.py"
    client = await asyncio.create_subprocess_exec(
        await asyncio.to_thread(ensure, "openai", ROOT / "benchmarks/gate/openai.lock"),
        *(program, f"{gate.egress_url}/openai/v1", "2", "2", "1"),
        stdout=subprocess.PIPE,
    )
    output, _ = await client.communicate()
    assert None not in json.loads(output)
    assert len(provider.seen) == 8 + 2 * 2


async def test_call_is_held_for_half_of_its_timeout(
    gate: EgressGate, provider: Provider, http_client: ClientSession
) -> None:
    await provider.stop()
    for header in ("x-stainless-read-timeout", "x-stainless-timeout"):
        began = time.monotonic()
        async with http_client.post(f"{gate.egress_url}/openai/v1/chat", data=b"x", headers={header: "4"}) as response:
            assert response.status in (502, 503)  # from the last attempt, or from the breaker
            assert int(response.headers["Retry-After"]) >= 1
            assert "x-should-retry" not in response.headers
        assert time.monotonic() - began >= 0.9
    # An invalid timeout is treated as absent.
    waits = asyncio.create_task(
        http_client.post(f"{gate.egress_url}/openai/v1/chat", headers={"x-stainless-timeout": "nan"})
    )
    await metric(http_client, gate, 'agent_provider_held_calls{provider="openai"}', 1)
    await provider.start()
    async with await waits as response:
        assert response.status == 200


async def test_disconnect_at_the_client_timeout_counts_as_a_provider_timeout(
    gate: EgressGate, provider: Provider, http_client: ClientSession
) -> None:
    provider.answers += [provider.waits] * 3
    for headers, outcome in (
        ({"x-stainless-read-timeout": "60"}, 0),
        ({}, 0),
        ({"x-stainless-read-timeout": "0.5"}, 1),
    ):
        with pytest.raises(TimeoutError):
            await http_client.post(
                f"{gate.egress_url}/openai/v1/chat", headers=headers, timeout=ClientTimeout(total=0.6)
            )
        await eventually(lambda: provider.running == 0, "the cancellation in the provider")
        await metric(http_client, gate, 'agent_provider_calls_total{outcome="timeout",provider="openai"}', outcome)
    assert (await metrics(http_client, gate))['agent_upstream_errors_total{kind="timeout"}'] == 1


async def test_large_bodies_stream_through(gate: EgressGate, provider: Provider, http_client: ClientSession) -> None:
    async def body() -> AsyncIterator[bytes]:
        for _ in range(20):
            yield bytes(1 << 20)

    provider.answers.append(status(503))
    async with http_client.post(f"{gate.egress_url}/openai/v1/files", data=body()) as response:
        assert response.status == 503  # it cannot be sent again
    async with http_client.post(f"{gate.egress_url}/openai/v1/files", data=body()) as response:
        assert response.status == 200
    assert [len(body) for _, body in provider.seen] == [20 << 20] * 2


async def test_aborted_uploads_release_their_buffers(
    gate: EgressGate, provider: Provider, http_client: ClientSession
) -> None:
    for _ in range(8):
        reader, writer = await asyncio.open_connection("127.0.0.1", gate.port)
        writer.write(b"POST /openai/v1/chat HTTP/1.1\r\nHost: x\r\nContent-Length: 7000000\r\n\r\n" + bytes(6_000_000))
        await writer.drain()
        await asyncio.sleep(0.1)  # data that has not arrived by then is discarded
        writer.close()
        assert await reader.read() == b""
    provider.answers.append(status(503))
    url = f"{gate.egress_url}/openai/v1/chat/completions"
    async with http_client.post(url, data=BytesIO(bytes(7_000_000))) as response:
        assert response.status == 200  # the body fit into the buffer, so it was retried


async def test_truncated_provider_response_is_truncated_for_the_client(
    gate: EgressGate, provider: Provider, http_client: ClientSession
) -> None:
    async def cut(request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse()
        await response.prepare(request)
        await response.write(b"half of")
        await asyncio.sleep(0.1)
        assert request.transport is not None
        request.transport.abort()
        return response

    provider.answers.append(cut)
    async with http_client.post(f"{gate.egress_url}/openai/v1/chat") as response:
        with pytest.raises(ClientError):
            await response.read()
    await metric(http_client, gate, 'agent_provider_calls_total{outcome="5xx",provider="openai"}', 1)


async def test_call_limit_of_the_pod_is_enforced(
    gate: EgressGate, provider: Provider, http_client: ClientSession
) -> None:
    (gate.directory / "tuning.json").write_text('{"generation": 2, "providers": {"maxConcurrentCalls": 2}}')
    await metric(http_client, gate, "agent_tuning_applied_generation", 2)
    provider.answers += [provider.waits] * 6
    calls = [asyncio.create_task(http_client.post(f"{gate.egress_url}/{name}/v1/x")) for name in ("openai", "own") * 3]
    await eventually(lambda: provider.running == 2, "two are sent")
    held = [f'agent_provider_held_calls{{provider="{name}"}}' for name in ("openai", "own")]
    await until_metrics(http_client, gate, lambda scraped: sum(scraped[each] for each in held) == 4)
    provider.go_on.set()
    assert [(await (await each).read(), each.result().status)[1] for each in calls] == [200] * 6
    assert provider.most == 2


async def send(port: int, text: str) -> bytes:
    """Send a raw, possibly malformed request."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(text.encode("latin-1"))
    response = await reader.read()
    writer.close()
    return response


@pytest.mark.clock("real")
async def test_keys_and_bodies_are_never_logged_or_exported(tmp_path: Path, provider: Provider) -> None:
    """Keys and bodies appear neither in the debug log nor in the metrics, whether calls succeed or fail."""
    gate = EgressGate(tmp_path, provider.port)
    gate.process.argv[1:3] = ["-X", "dev", "-c", DEBUG_LOGGING]
    agent = await asyncio.start_server(odd, "127.0.0.1", gate.agent_port)
    gate.process.start()

    async def malformed(request: web.Request) -> web.StreamResponse:
        assert request.transport is not None
        request.transport.write(f"HTTP/1.1 200 OK\r\n{KEY}\r\n\r\n".encode())
        request.transport.close()
        return web.Response()

    async def cuts(request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse(headers={"x-request": KEY})
        await response.prepare(request)
        await response.write(KEY.encode())
        assert request.transport is not None
        request.transport.abort()
        return response

    headers = {"Authorization": f"Bearer {KEY}", "x-stainless-read-timeout": "1"}
    try:
        async with ClientSession() as http_client:
            await until(http_client, f"{gate.admin_url}/readyz", 200)
            for response in (well, status(401), status(503), status(429), malformed, cuts, provider.waits):
                provider.answers = [response]
                timeout = ClientTimeout(total=1 if response == provider.waits else WAIT_TIMEOUT_SECONDS)
                for url in (f"{gate.egress_url}/openai/v1/chat?key={KEY}", f"{gate.url}/{response.__name__}?key={KEY}"):
                    with suppress(ClientError, TimeoutError):
                        async with http_client.post(url, timeout=timeout, headers=headers, data=KEY) as responded:
                            await responded.read()
            await provider.stop()
            async with http_client.post(
                f"{gate.egress_url}/openai/v1/chat?key={KEY}", headers=headers, data=KEY
            ) as responded:
                assert responded.status in (502, 503)
            for port in (gate.port, gate.listen_port):
                assert b" 400 " in await send(port, f"POST / HTTP/1.1\r\nAuthorization: {KEY}\x01\r\n\r\n")
                assert b" 400 " in await send(port, f"{KEY}\r\n\r\n")
                assert b" 431 " in await send(port, f"POST / HTTP/1.1\r\nHost: a\r\nx: {KEY * 3500}\r\n\r\n")
            async with http_client.get(f"{gate.admin_url}/metrics") as responded:
                scraped = await responded.text()
    finally:
        gate.process.stop()
        agent.close()
    log = (tmp_path / "gate.log").read_text()
    assert "DEBUG" in log
    assert "Provider openai closed the connection in the middle" in log
    assert "The agent did not respond to a POST" in log
    assert 'agent_provider_calls_total{outcome="429",provider="openai"} 1.0' in scraped
    assert [line for line in (log + scraped).splitlines() if KEY in line] == []


async def odd(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Echo the request instead of sending an HTTP response."""
    writer.write(await reader.read(1000))
    writer.close()


def certificate(directory: Path) -> tuple[Path, Path]:
    """Create a self-signed certificate for provider.example, and its key."""
    cert, key = directory / "cert.pem", directory / "key.pem"
    subprocess.run(
        ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2",
         "-subj", "/CN=provider", "-addext", "subjectAltName=DNS:provider.example", "-out", cert, "-keyout", key],
        check=True, capture_output=True,
    )  # fmt: skip
    return cert, key


@pytest.mark.parametrize(
    ("proxy_variable", "ca_variable"),
    [("HTTPS_PROXY", "SSL_CERT_FILE"), ("AGENTSCALER_ALL_PROXY_0", "NODE_EXTRA_CA_CERTS")],
)
@pytest.mark.clock("real")
async def test_forward_proxy_and_ca_certificates(tmp_path: Path, proxy_variable: str, ca_variable: str) -> None:
    """Only the forward proxy can resolve the provider's name. It refuses the first tunnel, which is safe to retry."""
    cert, key = certificate(tmp_path)
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain(cert, key)
    asked: list[bytes] = []

    async def proxy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        asked.append(await reader.readuntil(b"\r\n\r\n"))
        if len(asked) == 1:
            writer.write(b"HTTP/1.1 502 Bad Gateway\r\n\r\n")
            writer.close()
            return
        writer.write(b"HTTP/1.1 200 Connected\r\n\r\n")
        await writer.start_tls(tls)
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi")
        await writer.drain()
        writer.close()

    server = await asyncio.start_server(proxy, "127.0.0.1", 0)
    address = f"user:secret@127.0.0.1:{server.sockets[0].getsockname()[1]}"
    gate = EgressGate(tmp_path, 1, "--provider=far=https://provider.example")
    proxies = {"HTTPS_PROXY": "", proxy_variable: f"http://{address}", "NO_PROXY": "127.0.0.1"}
    gate.process.env = {**proxies, **{name.lower(): value for name, value in proxies.items()}, ca_variable: str(cert)}
    gate.process.start()
    try:
        async with ClientSession() as http_client:
            await until(http_client, f"{gate.admin_url}/livez", 200)
            async with http_client.get(f"{gate.egress_url}/far/v1/models") as response:
                assert await response.text() == "hi"
    finally:
        gate.process.stop()
        server.close()
    assert asked[0].startswith(b"CONNECT provider.example:443")
    assert b"Proxy-Authorization: Basic " + b64encode(b"user:secret") in asked[0]


@pytest.mark.parametrize(
    ("texts", "expected"),
    [
        (["https://a"], "Use NAME=URL"),
        (["a/b=https://a"], "Use NAME=URL"),
        (["a=ftp://a"], "The URL of a is not valid"),
        (["a=https://[a"], "The URL of a is not valid"),
        (["a=$(UNSET)"], "The URL of a is not valid"),
        (["a=https://key@a"], "must not contain credentials"),
        (["a=https://a", "a=https://b"], "The name a is used twice"),
    ],
)
def test_invalid_provider_is_rejected_with_a_remedy(texts: list[str], expected: str) -> None:
    with pytest.raises(ValueError, match=expected):
        parse_providers(texts)


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        (["--line=:1", "--provider=openai"], "--provider: The URL of openai is not valid"),
        (["--provider=openai=https://a"], "requires the egress proxy"),
        (["--line=:1", "--never-hold=openai/chat"], "--never-hold: 'openai/chat' is not a provider"),
    ],
)
def test_invalid_provider_option_exits_2_with_a_remedy(tmp_path: Path, options: list[str], expected: str) -> None:
    process = ForkedProcess(
        [sys.executable, "-m", "agentscaler", "gate", *options], log=tmp_path / "gate.log", cwd=ROOT
    )
    process.start()
    wait_until(lambda: not process.alive, WAIT_TIMEOUT_SECONDS, "it ends")
    assert process.returncode == 2
    assert expected in (tmp_path / "gate.log").read_text()


def test_gate_does_not_start_if_the_agent_would_call_it_through_a_forward_proxy(tmp_path: Path) -> None:
    gate = EgressGate(tmp_path, 1)
    gate.process.env = {"AGENTSCALER_CHECK_LISTS": "NO_PROXY,no_proxy", "NO_PROXY": ".svc", "no_proxy": ".svc"}
    gate.process.env["AGENTSCALER_HTTP_PROXY_0"] = "http://user:secret@proxy"
    gate.process.start()
    wait_until(lambda: not gate.process.alive, WAIT_TIMEOUT_SECONDS, "it ends")
    assert (tmp_path / "gate.log").read_text() == f"Error: {REFUSAL}\n"


def test_gate_that_refuses_in_a_pod_fails_its_hook_and_runs_until_it_is_stopped(tmp_path: Path) -> None:
    (log := tmp_path / "termination-log").touch()
    code = f"from agentscaler_gate import command as c; c.TERMINATION_LOG = '{log}'; c._keep_agent_from_starting('Why')"
    gate = Process([sys.executable, "-c", code], log=tmp_path / "gate.log", cwd=ROOT)
    gate.start()
    hook = [sys.executable, "-c", _WAIT_FOR_GATE.replace(TERMINATION_LOG, str(log)), f"127.0.0.1:{free_port()}"]
    ended = subprocess.run(hook, capture_output=True, text=True, check=False)
    assert (ended.returncode, ended.stderr, gate.alive) == (1, "Why\n", True)
    gate.stop()
    assert (gate.returncode, gate.tail()) == (2, "Error: Why")


async def test_runs_survive_an_outage(gate: EgressGate, provider: Provider, http_client: ClientSession) -> None:
    agent = Server()
    await agent.start(gate.agent_port)
    try:
        await until(http_client, f"{gate.admin_url}/readyz", 200)
        runs = [asyncio.create_task(http_client.post(f"{gate.url}/waits")) for _ in range(3)]
        await metric(http_client, gate, "agent_inflight_requests", 3)
        provider.answers += [status(503)] * 50
        url = f"{gate.egress_url}/openai/v1/chat/completions"
        calls = [asyncio.create_task(http_client.post(url)) for _ in range(3)]
        await metric(http_client, gate, 'agent_provider_breaker_state{provider="openai"}', 2)
        later = asyncio.create_task(http_client.post(f"{gate.url}/plain"))
        provider.answers.clear()
        await asyncio.wait([later, *calls])
        agent.go_on.set()
        for each in (*runs, later, *calls):
            async with await each as response:
                assert response.status == 200
        assert (await metrics(http_client, gate))["agent_calls_outside_runs_total"] == 0
    finally:
        await agent.stop()


async def test_drain_can_be_cancelled(gate: EgressGate, http_client: ClientSession) -> None:
    server = Server()
    await server.start(gate.agent_port)
    try:
        for path, ready in (("drain", 503), ("resume", 200)):
            async with http_client.post(f"{gate.admin_url}/{path}") as response:
                assert response.status == 200
            await until(http_client, f"{gate.admin_url}/readyz", ready)
    finally:
        await server.stop()


async def test_a_revoked_key_is_counted(http_client: ClientSession, gate: EgressGate, provider: Provider) -> None:
    provider.answers = [status(401)]
    async with http_client.post(f"{gate.egress_url}/openai/v1/chat", json={}) as response:
        assert response.status == 401
    await metric(http_client, gate, 'agent_provider_calls_total{outcome="4xx",provider="openai"}', 1)
