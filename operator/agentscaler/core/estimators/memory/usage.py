"""The peaks of memory and CPU that a recommended pod size has to cover."""

from __future__ import annotations

from dataclasses import replace
from itertools import pairwise

from agentscaler.core.estimators.memory.leak import plateau_bytes
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.usage import Usage

PEAK_HALF_LIFE_SECONDS = 14 * 86_400.0
"""Half-life of the peaks behind a recommended pod size. A quiet weekend lowers them by a tenth."""
CPU_SMOOTHING_SECONDS = 300.0
"""CPU use is averaged over about this time, so that a pod's startup does not set its request."""
GROWTH_STEP = 1.1
"""Memory counts as growing whenever its peak has risen by this factor."""
FLOOR_SECONDS, FLOORS, FLOOR_STEP = 1200.0, 3, 1.002
"""Memory trends upward if its floor has risen by the factor from each of this many periods to the next. That shows a
leak which is small beside the heap, and which takes hours to raise the peak by a step."""


def trends_upward(usage: Usage) -> bool:
    """Return whether the floor of memory has risen throughout the last complete periods."""
    floors = usage.floors_bytes[:-1]
    return len(floors) == FLOORS and all(after >= FLOOR_STEP * before for before, after in pairwise(floors))


def learn_usage(ctx: DecisionContext) -> Usage:
    """Add the current memory and CPU use. A new image starts without evidence."""
    old, target = ctx.state.usage, ctx.target
    if old.image != target.image:
        old = Usage(target.image)
    worst, cores = ctx.value(SignalName.MEMORY_MAX_BYTES), ctx.value(SignalName.CPU_CORES)
    # A kill counts without metrics too, because a pod that is killed at startup is never scraped.
    is_killed = any(pod.killed_at is not None and pod.killed_at > ctx.state.pod_limit.killed_at for pod in target.pods)
    killed = float(target.memory_limit_bytes or 0) if is_killed else old.killed_bytes
    if not worst or not target.ready_replicas or target.rolling_out:
        # Old pods say nothing about a new image. If the image has been measured before, they have it too.
        peak = max(old.peak_bytes, worst or 0.0) if old.seconds else old.peak_bytes
        is_same = (killed, peak) == (old.killed_bytes, old.peak_bytes)
        return old if is_same else replace(old, killed_bytes=killed, peak_bytes=peak)
    elapsed, decay = ctx.elapsed, 0.5 ** (ctx.elapsed / PEAK_HALF_LIFE_SECONDS)
    smoothed = old.cores
    if cores is not None:
        share = min(elapsed / ctx.passes / CPU_SMOOTHING_SECONDS, 1.0)
        weight = ctx.sample_weight((1.0 - share) ** ctx.passes)
        smoothed += (cores / target.ready_replicas - smoothed) * share * weight
    peak = max(old.peak_bytes * decay, worst)
    has_grown = peak >= GROWTH_STEP * old.grown_bytes
    floors = old.floors_bytes
    if floors and (old.seconds + elapsed) // FLOOR_SECONDS == old.seconds // FLOOR_SECONDS:
        floors = (*floors[:-1], min(floors[-1], worst))
    else:
        floors = (*floors[-FLOORS:], worst)
    return Usage(
        old.image,
        old.seconds + elapsed,
        old.runs + ctx.amount(SignalName.REQUEST_RATE_60) * elapsed,
        peak,
        smoothed,
        max(old.peak_cores * decay, smoothed),
        killed,
        peak if has_grown else min(old.grown_bytes, peak),
        old.seconds if has_grown else old.grown_seconds,
        floors,
        0.0 if ctx.state.leak and ctx.state.leak.is_proven else max(old.plateau_bytes, plateau_bytes(ctx)),
    )
