"""Failures inside a response with status 200 count, and a pod that has them does not attract the shared queue."""

# ruff: noqa: F811 - test parameters have the names of the imported fixtures
from __future__ import annotations

import asyncio

import pytest
from aiohttp import web

from agentscaler_gate.peers.health import MAX_FAILURES
from tests.support.gate.peers_stage import PeerGates, stage  # noqa: F401 - fixture

pytestmark = [pytest.mark.clock("virtual"), pytest.mark.sends_requests]

ERROR = b'data: {"type": "error", "errorText": "wrong key"}\n\n'


@pytest.mark.parametrize("client_closes", [False, True])
async def test_a_failed_stream_counts_once_and_ejects_its_pod(stage: PeerGates, client_closes: bool) -> None:
    async def chat(request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
        await response.prepare(request)
        await response.write(ERROR)
        if client_closes:
            await b.agent.release.wait()
        return response

    a, b = await stage.group("ab")
    b.agent.chat = chat
    await a.occupy()
    for _ in range(MAX_FAILURES):
        async with stage.client.post(f"{a.url}/chat") as response:
            assert await (response.content.readexactly(len(ERROR)) if client_closes else response.read()) == ERROR
    await b.reaches('agent_requests_total{status="error"}', MAX_FAILURES)
    await a.reaches("agent_peer_ejections_total", 1)
    assert await a.value('agent_requests_total{status="error"}') == 0


@pytest.mark.parametrize("status", [200, 401])
async def test_a_pod_whose_failures_have_no_marker_fails_at_most_a_fifth_more_runs(
    stage: PeerGates, status: int
) -> None:
    a, b, broken = await stage.group("abc", "--workers=8")
    a.agent.chat, b.agent.chat = a.agent.busy, b.agent.busy
    broken.agent.chat = lambda _: asyncio.sleep(0, web.Response(status=status, text="Sorry."))
    for _ in range(30):
        a.later("/chat")
        b.later("/chat")
        await broken.request("/chat")
    declined = 'agent_peer_offers_total{outcome="declined"}'
    await a.exceeds(declined, await a.value(declined) + 20)
    assert 30 < broken.agent.count("/chat") <= 36
