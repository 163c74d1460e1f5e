"""The egress proxy sends calls where the agent would have sent them, and holds them within its limits."""

from __future__ import annotations

import asyncio
import json
import os
import socket
from io import BytesIO
from pathlib import Path

import psutil
import pytest
from aiohttp import ClientResponse, web
from yarl import URL

from agentscaler_gate.egress.body import ALL_BODIES_BYTES, MAX_BODY_BYTES
from agentscaler_gate.egress.hold.retry_rules import QUICK_ERROR_SECONDS
from agentscaler_gate.egress.upstream import forward_proxy
from tests.support.gate.egress import status, until_metrics
from tests.support.gate.egress_stage import BREAKER, EgressCalls, stage
from tests.support.gate.memory import peak_resident_bytes
from tests.support.gate.stage import eventually, metric

pytestmark = [pytest.mark.clock("virtual"), pytest.mark.sends_requests]

__all__ = ["stage"]

HELD = 'agent_provider_held_calls{provider="openai"}'
MIB = 2**20
KEEP_ALIVE_TIMER = "02"
TICKS_PER_SECOND = 100


def keep_alive_seconds(remote_port: int) -> list[float]:
    """Return the time until the next keep-alive probe of each connection to a local port that has such a timer."""
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    timers = [row[5].split(":") for row in rows if row[2].endswith(f":{remote_port:04X}")]
    return [int(ticks, 16) / TICKS_PER_SECOND for kind, ticks in timers if kind == KEEP_ALIVE_TIMER]


async def test_connections_to_providers_have_tcp_keep_alive(stage: EgressCalls) -> None:
    stage.provider.answers = [stage.provider.waits]
    call = asyncio.create_task(stage.call("a"))
    await eventually(lambda: bool(keep_alive_seconds(stage.provider.port)), "a keep-alive timer")
    assert max(keep_alive_seconds(stage.provider.port)) <= 60
    stage.provider.go_on.set()
    assert await call == 200


async def test_redirects_and_upload_urls_lead_to_the_same_provider(stage: EgressCalls) -> None:
    provider, proxy = f"http://127.0.0.1:{stage.provider.port}", stage.gate.egress_url
    for header, sent, received in (
        ("Location", "/api/v1/b?c=%2F", f"{proxy}/own/b?c=%2F"),
        ("Location", "/elsewhere", f"{provider}/elsewhere"),
        ("Location", "http://[", "http://["),
        ("X-Goog-Upload-URL", f"{provider}/api/v1/upload?id=1", f"{proxy}/own/upload?id=1"),
        ("X-Goog-Upload-URL", "https://other.example/upload?id=2", "https://other.example/upload?id=2"),
    ):
        stage.provider.answers = [status(201, **{header: sent})]
        async with stage.session.post(f"{proxy}/own/a") as response:
            assert response.headers[header] == received
    for path, code in (("/upload?id=2", 200), ("/upload?id=3", 404)):
        async with stage.session.post(proxy + path, data=b"file") as response:
            assert response.status == code
    assert (stage.provider.seen[-1][0].raw_path, stage.provider.seen[-1][1]) == ("/upload?id=2", b"file")


@pytest.mark.parametrize(
    ("variables", "url", "proxy"),
    [
        ({"ALL_PROXY": "proxy:1"}, "https://a.example", "http://proxy:1"),
        ({"ALL_PROXY": "socks5://socks:1", "HTTPS_PROXY": "http://proxy:1"}, "https://a.example", "http://proxy:1"),
        ({"ALL_PROXY": "socks5://socks:1", "NO_PROXY": ".example"}, "https://a.example", None),
        ({"HTTP_PROXY": "proxy:1", "NO_PROXY": "other *.Cluster.local"}, "http://llm.svc.cluster.local:4000", None),
        ({"HTTP_PROXY": "proxy:1", "NO_PROXY": "*.example,llm:1"}, "http://llm.noexample", "http://proxy:1"),
        ({"HTTP_PROXY": "proxy:1", "NO_PROXY": "*"}, "http://llm", None),
        ({"HTTP_PROXY": "proxy:1", "NO_PROXY": "llm:4000"}, "http://llm:4000", None),
        ({"HTTP_PROXY": "proxy:1", "NO_PROXY": "llm, 10.0.0.0/8"}, "http://10.1.2.3", None),
        ({"HTTP_PROXY": "proxy:1", "NO_PROXY": "10.0.0.0/8"}, "http://11.1.2.3", "http://proxy:1"),
    ],
)
def test_forward_proxy_selection(
    monkeypatch: pytest.MonkeyPatch, variables: dict[str, str], url: str, proxy: str | None
) -> None:
    monkeypatch.setattr(os, "environ", variables)
    assert forward_proxy("own", URL(url)) == proxy


def test_socks_proxy_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "environ", {"ALL_PROXY": "socks5://user:secret@socks:1"})
    with pytest.raises(ValueError, match=r"^ALL_PROXY .* Set HTTPS_PROXY") as raised:
        forward_proxy("own", URL("https://a.example"))
    assert "secret" not in str(raised.value)


@pytest.mark.clock("real")
async def test_large_calls_survive_an_outage_within_the_buffer_limit(stage: EgressCalls) -> None:
    """The bodies are five times as large as the buffer."""
    size, available = 6 * MIB, False

    async def respond(_: web.Request) -> web.StreamResponse:
        stage.provider.seen.clear()
        return web.Response(status=200 if available else 529)  # a 503 is not retried if a busy machine delays it

    async def call() -> int:
        async with stage.session.post(
            f"{stage.gate.egress_url}/openai/v1/chat/completions", data=BytesIO(content)
        ) as response:
            return response.status

    (stage.gate.directory / "tuning.json").write_text(
        '{"generation": 2, "circuitBreaker": {"waitDurationInOpenStateSeconds": 1}}'
    )
    await metric(stage.session, stage.gate, "agent_tuning_applied_generation", 2)
    stage.provider.answers, content = [respond] * 1000, bytes(size)
    gate = psutil.Process(stage.gate.process.pid)
    at_rest = gate.memory_info().rss
    calls = [asyncio.create_task(call()) for _ in range(ALL_BODIES_BYTES // size)]
    await metric(stage.session, stage.gate, BREAKER, 2)
    calls += [asyncio.create_task(call()) for _ in range(4 * len(calls))]
    await until_metrics(stage.session, stage.gate, lambda found: found[HELD] == len(calls))
    available = True
    assert await asyncio.gather(*calls) == [200] * len(calls)
    assert peak_resident_bytes(gate.pid) - at_rest < ALL_BODIES_BYTES + 16 * MIB


async def test_a_large_call_waits_for_space_while_all_buffered_calls_are_between_attempts(stage: EgressCalls) -> None:
    def call(model: str) -> asyncio.Task[ClientResponse]:
        content = BytesIO(json.dumps({"model": model}).ljust(MAX_BODY_BYTES).encode())
        return asyncio.create_task(
            stage.session.post(f"{stage.gate.egress_url}/openai/v1/chat/completions", data=content)
        )

    stage.provider.answers = [status(503, Retry_After="25")] * 10
    calls = [call(f"model-{number}") for number in range(ALL_BODIES_BYTES // MAX_BODY_BYTES)]
    await metric(stage.session, stage.gate, HELD, len(calls))
    calls.append(last := call("last"))
    await until_metrics(stage.session, stage.gate, lambda found: found[HELD] == len(calls) or last.done())
    assert "last" not in stage.sent(), "without a buffer, the call could not be retried"
    for each in calls:
        each.cancel()
    await asyncio.wait(calls)


async def test_a_slow_upload_does_not_make_a_refusal_look_like_finished_work(stage: EgressCalls) -> None:
    statuses = [503, 200]

    async def respond(request: web.BaseRequest) -> web.Response:
        await asyncio.sleep(QUICK_ERROR_SECONDS * (statuses[0] == 503))
        while await request.content.readany():
            pass
        return web.Response(status=statuses.pop(0))

    await stage.provider.stop()
    runner = web.ServerRunner(web.Server(respond))
    await runner.setup()
    listener = socket.create_server(("127.0.0.1", stage.provider.port))
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65_536)
    await web.SockSite(runner, listener).start()
    url = f"{stage.gate.egress_url}/openai/v1/chat/completions"
    try:
        async with stage.session.post(url, data=BytesIO(bytes(MAX_BODY_BYTES))) as response:
            assert response.status == 200
    finally:
        await runner.cleanup()
        await stage.provider.start()


async def test_a_body_too_large_to_buffer_is_retried_if_no_connection_was_opened(stage: EgressCalls) -> None:
    await stage.provider.stop()
    url = f"{stage.gate.egress_url}/openai/v1/files"
    call = asyncio.create_task(stage.session.post(url, data=BytesIO(bytes(9 * MIB))))
    await metric(stage.session, stage.gate, HELD, 1)
    await stage.provider.start()
    async with await call as response:
        assert (response.status, len(stage.provider.seen[-1][1])) == (200, 9 * MIB)


@pytest.mark.full
@pytest.mark.clock("real")
async def test_a_client_can_turn_off_the_hold(stage: EgressCalls) -> None:
    stage.respond(a=status(503))
    client = "client.with_options(max_retries=0, default_headers={'X-Agentscaler-Max-Hold': '%s'})"
    calls = f"set([await chat('a', {client % 0}) for _ in range(12)]), await chat('a', {client % 'soon'})"
    assert await stage.sdk(calls) == "{503} 400"
    assert stage.sent() == {"a": 12}, "each call is sent once, even after the breaker has opened"
    assert "X-Agentscaler-Max-Hold" not in stage.provider.seen[-1][0].headers
