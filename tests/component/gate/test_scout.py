"""Real gates fill one pod, the scout, to `workers.trialConcurrent`."""

# ruff: noqa: F811 - test parameters have the names of the imported fixtures
from __future__ import annotations

import asyncio
import signal
import time
from itertools import cycle, islice

import pytest

from agentscaler_gate.peers.scout import PAUSE_SECONDS
from harness.process import WAIT_TIMEOUT_SECONDS
from tests.support.gate.peers_stage import MCP, PeerGates, Pod, eventually, stage  # noqa: F401 - fixture

pytestmark = [pytest.mark.clock("virtual"), pytest.mark.sends_requests]

PREFERRED, SCOUT_RUNS, DAY = 3, 6, 86_400


async def start_with_scout(stage: PeerGates, names: str) -> tuple[Pod, list[Pod]]:
    """Start pods with a scout. Return the one to which they all send their runs, and the others."""
    # The scout changes at each multiple of the horizon on the wall clock. Choose one for which that is far away.
    horizon = max(range(DAY - 10, DAY), key=lambda seconds: -time.time() % seconds)
    pods = await stage.group(names)
    workers = {"maxConcurrent": 10, "preferredConcurrent": PREFERRED, "trialConcurrent": SCOUT_RUNS}
    await asyncio.gather(*(pod.tune(workers=workers, measurement={"horizonSeconds": horizon}) for pod in pods))
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        # On a busy machine, a reply can come too late.
        while len(served := {(await pod.request("/who")).text for pod in pods}) > 1:  # noqa: ASYNC110
            await asyncio.sleep(0.2)
    [scout] = (pod for pod in pods if pod.agent.name in served)
    return scout, [pod for pod in pods if pod is not scout]


async def through(pod: Pod, scout: Pod, path: str = "/who") -> str | None:
    """Send runs until one reaches the scout. Return the `Connection` header of its response."""
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        while True:
            before = len(scout.agent.seen)
            result = await pod.request(path)
            if len(scout.agent.seen) > before:
                return result.headers.get("Connection")
            await asyncio.sleep(0.2)


async def test_one_pod_fills_to_the_scouts_number_and_the_others_take_the_rest(stage: PeerGates) -> None:
    scout, others = await start_with_scout(stage, "abc")
    pods, runs = [*others, scout], []
    for pod in islice(cycle(pods), SCOUT_RUNS + 2 * PREFERRED):
        # A late reply leaves a run where it arrived. Its client then leaves, and tries again.
        for _ in range(5):
            before = [each.agent.running for each in pods]
            run = pod.later("/busy")
            await eventually(lambda: sum(each.agent.running for each in pods) > len(runs))
            is_filling = before[-1] < SCOUT_RUNS
            if scout.agent.running == min(before[-1] + 1, SCOUT_RUNS) and all(
                each.agent.running <= PREFERRED for each in others
            ):
                break
            run.cancel()
            await eventually(lambda: sum(each.agent.running for each in pods) == len(runs))
            await asyncio.sleep(PAUSE_SECONDS if is_filling else 1)
        runs.append(run)
    assert [each.agent.running for each in pods] == [PREFERRED, PREFERRED, SCOUT_RUNS]
    assert [(await pod.request("/who")).text for pod in others] == [pod.agent.name for pod in others]
    for pod in pods:
        pod.agent.release.set()
    assert {each.status for each in await asyncio.gather(*runs)} == {200}


async def test_connections_and_sessions_stay_and_a_refusing_scout_is_left_alone_for_a_while(stage: PeerGates) -> None:
    scout, [other] = await start_with_scout(stage, "ab")
    assert await through(other, scout) != "close"
    session = (await other.request("/mcp", "GET")).headers[MCP]
    assert (await other.request("/who", headers={MCP: session})).text == other.agent.name
    await through(other, scout, "/health?status=429")
    assert (await other.request("/who")).text == other.agent.name
    await through(other, scout)


@pytest.mark.clock("real")
async def test_a_frozen_scout_is_left_alone(stage: PeerGates) -> None:
    scout, [other] = await start_with_scout(stage, "ab")
    await through(other, scout)
    scout.signal(signal.SIGSTOP)
    assert [(await other.request("/who")).text for _ in range(3)] == [other.agent.name] * 3
    await other.reaches('agent_peer_offers_total{outcome="failed"}', 1)
