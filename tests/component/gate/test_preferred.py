"""A gate at `workers.preferredConcurrent` sends new runs to peers that have fewer."""

# ruff: noqa: F811 - test parameters have the names of the imported fixtures
from __future__ import annotations

import asyncio
import signal

import pytest

from tests.support.gate.peers_stage import MCP, PeerGates, Pod, eventually, stage  # noqa: F401 - fixture

pytestmark = [pytest.mark.clock("virtual"), pytest.mark.sends_requests]

ACCEPTED = 'agent_peer_offers_total{outcome="accepted"}'
DECLINED = 'agent_peer_offers_total{outcome="declined"}'


async def pair(stage: PeerGates) -> list[Pod]:
    """Return two pods. The first has its preferred number of runs."""
    pods = await stage.group("ab", "--queue-size=0")
    for pod in pods:
        await pod.tune(workers={"maxConcurrent": 3, "preferredConcurrent": 1})
    await pods[0].occupy()
    return pods


async def test_new_runs_move_to_a_peer_only_while_it_is_below_the_preferred_number(stage: PeerGates) -> None:
    a, b = await pair(stage)
    session = (await a.request("/mcp", "GET")).headers[MCP]
    assert (await a.request("/who", headers={MCP: session})).text == "a"
    assert await a.value(ACCEPTED) + await a.value(DECLINED) == 0
    while (await a.request("/who")).text != "b":  # on a busy machine, a reply can come too late
        assert a.agent.count("/who") < 100
        await asyncio.sleep(0.2)
    await b.reaches('agent_requests_total{status="success"}', 1)
    await a.reaches("agent_inflight_requests", 1)
    await b.occupy()
    while not await a.value(DECLINED):
        assert (await a.request("/who")).text == "a"
        assert a.agent.count("/who") < 200
        await asyncio.sleep(0.2)
    runs = [a.later("/busy") for _ in range(2)]
    await eventually(lambda: a.agent.running == 3)
    assert (await a.request("/who")).status == 503  # the limit still applies
    a.agent.release.set()
    assert [each.text for each in await asyncio.gather(*runs)] == ["a", "a"]
    await a.reaches("agent_inflight_requests", 0)
    assert b.agent.most == 1
    # Each run has arrived once, wherever it was served. The one that was rejected at once has not.
    started = [await each.value("agent_queue_wait_seconds_count") for each in (a, b)]
    assert await a.value("agent_arrivals_total") + await b.value("agent_arrivals_total") == sum(started)


@pytest.mark.clock("real")
async def test_runs_start_locally_if_the_peer_is_frozen_or_gone(stage: PeerGates) -> None:
    a, b = await pair(stage)
    b.signal(signal.SIGSTOP)
    assert [each.text for each in await asyncio.gather(a.request("/who"), a.request("/who"))] == ["a", "a"]
    b.process.kill()
    assert (await a.request("/who")).text == "a"
    await a.reaches('agent_peer_offers_total{outcome="failed"}', 1)
    await a.reaches("agent_inflight_requests", 1)
