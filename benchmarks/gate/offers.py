"""The rate of offers in a large group whose workers are all busy, which is the worst case."""

from __future__ import annotations

import asyncio
import time
from dataclasses import dataclass
from pathlib import Path

import psutil

from benchmarks.gate.pods import Pods, client, send

_DEPTH = 30
_SETTLE_SECONDS = 3.0
_FOREVER_SECONDS = 3_600.0


@dataclass(frozen=True, slots=True)
class OfferRate:
    """The offers of all gates for one state of the queues."""

    gates: int
    queued_pods: int
    queued_runs: int
    offers_a_second: float
    cpu_percent_a_gate: float


async def rates(directory: Path, gates: int, seconds: float) -> list[OfferRate]:
    """Vary the number of pods that have a queue, and then the length of their queues."""
    pods = Pods(directory, gates, workers=1, shared=True)
    pods.forbid_extra_runs()  # they would empty the queues
    async with pods.running(), client() as session:
        runs: list[asyncio.Task[bool]] = []
        depths = [-1] * gates  # the first run of each pod takes its worker

        async def measure(queued_pods: int, depth: int) -> OfferRate:
            for pod in range(gates):
                while depths[pod] < (depth if pod < queued_pods else 0):
                    runs.append(asyncio.create_task(send(session, pods.ports[pod], len(runs), _FOREVER_SECONDS)))
                    depths[pod] += 1
                    await asyncio.sleep(0.002)
            await asyncio.sleep(_SETTLE_SECONDS)
            before = [await _sample(pods, pod) for pod in range(gates)]
            await asyncio.sleep(seconds)
            after = [await _sample(pods, pod) for pod in range(gates)]
            offers, cpu = (
                sum((new[at] - old[at]) / (new[0] - old[0]) for old, new in zip(before, after, strict=True))
                for at in (1, 2)
            )
            queues = [await pods.metric(pod, "agent_queue_depth") for pod in range(gates)]
            return OfferRate(gates, sum(each > 0 for each in queues), int(sum(queues)), offers, 100 * cpu / gates)

        try:
            few, many = max(1, gates // 10), gates // 2
            return [await measure(*each) for each in ((0, 0), (few, 1), (many, 1), (many, _DEPTH))]
        finally:
            for run in runs:
                run.cancel()


async def _sample(pods: Pods, pod: int) -> tuple[float, float, float]:
    """Return the time, and a gate's offers and CPU seconds so far."""
    offers = await pods.metric(pod, "agent_peer_offers_total")
    return time.monotonic(), offers, sum(psutil.Process(pods.gates[pod].pid).cpu_times()[:2])
