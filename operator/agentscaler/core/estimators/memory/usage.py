"""How much memory and CPU have the pods of the current image used?

A recommended pod size has to cover these peaks. This module also records whether memory is still growing, because a
recommendation would then be too small, and the plateau at which a suspected leak has ended.

Invariant: the evidence belongs to one image. A new image starts without any, and the pods of the old image add none.

Example: the largest pod uses 800 MiB on Friday, and never more than 500 MiB over the weekend. Two days later, the peak
has decayed to 725 MiB, so the recommendation still covers most of Friday's use.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import pairwise

from agentscaler.core.estimators.memory.leak_detection import plateau_bytes
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.usage import Usage

PEAK_HALF_LIFE_SECONDS = 14 * 86_400.0
"""The half-life of the peaks. A quiet weekend lowers them by only a tenth, so they cover a weekly cycle."""
CPU_SMOOTHING_SECONDS = 300.0
"""CPU use is averaged over about this time, so that a pod's startup does not set its request."""
GROWTH_STEP = 1.1
"""Memory counts as growing whenever its peak has risen by this factor. Smaller new records also occur by chance."""
FLOOR_SECONDS = 1200.0
"""The length of a period whose lowest memory is recorded as its *floor*. The floor leaves out garbage and large runs,
which come and go within such a period."""
TREND_FLOORS = 3
"""The number of successive floors that have to rise for a trend. They span the hour that a recommendation needs."""
FLOOR_STEP = 1.002
"""The factor by which each of these floors has to exceed the one before. It is tiny, in order to show a leak that is
small beside the heap, and that takes hours to raise the peak by `GROWTH_STEP`."""


def trends_upward(usage: Usage) -> bool:
    """Return whether the floor of memory has risen throughout the last complete periods."""
    complete_floors = usage.floors_bytes[:-1]
    if len(complete_floors) != TREND_FLOORS:
        return False
    return all(later >= FLOOR_STEP * earlier for earlier, later in pairwise(complete_floors))


def learn_usage(ctx: DecisionContext) -> Usage:
    """Return the usage with the current memory and CPU use added."""
    target = ctx.target
    old = ctx.state.usage if ctx.state.usage.image == target.image else Usage(target.image)
    largest_bytes = ctx.amount(SignalName.MEMORY_MAX_BYTES)
    if not largest_bytes or not target.ready_replicas or target.rolling_out:
        return _without_measurement(ctx, old, largest_bytes)

    decay = 0.5 ** (ctx.elapsed / PEAK_HALF_LIFE_SECONDS)
    peak_bytes = max(old.peak_bytes * decay, largest_bytes)
    has_grown = peak_bytes >= GROWTH_STEP * old.grown_bytes
    cores = _smoothed_cores_per_pod(ctx, old)
    has_proven_leak = ctx.state.leak is not None and ctx.state.leak.is_proven
    return Usage(
        image=old.image,
        seconds=old.seconds + ctx.elapsed,
        runs=old.runs + ctx.amount(SignalName.REQUEST_RATE_60) * ctx.elapsed,
        peak_bytes=peak_bytes,
        cores=cores,
        peak_cores=max(old.peak_cores * decay, cores),
        killed_bytes=_limit_at_last_kill(ctx, old),
        grown_bytes=peak_bytes if has_grown else min(old.grown_bytes, peak_bytes),
        grown_seconds=old.seconds if has_grown else old.grown_seconds,
        floors_bytes=_updated_floors(ctx, old, largest_bytes),
        plateau_bytes=0.0 if has_proven_leak else max(old.plateau_bytes, plateau_bytes(ctx)),
    )


def _without_measurement(ctx: DecisionContext, old: Usage, largest_bytes: float) -> Usage:
    """Record only an OOM kill and a new peak, in a pass without memory metrics, without ready pods, or in a rollout."""
    # A kill counts without metrics too, because a pod that is killed at startup is never scraped.
    killed_bytes = _limit_at_last_kill(ctx, old)
    # Old pods say nothing about a new image. If this image has been measured before, the old pods run it too.
    peak_bytes = max(old.peak_bytes, largest_bytes) if old.seconds else old.peak_bytes
    if killed_bytes == old.killed_bytes and peak_bytes == old.peak_bytes:
        return old
    return replace(old, killed_bytes=killed_bytes, peak_bytes=peak_bytes)


def _limit_at_last_kill(ctx: DecisionContext, old: Usage) -> float:
    """Return the current memory limit if a pod has just been OOMKilled, else the limit at the last kill."""
    counted_until = ctx.state.pod_limit.killed_at
    has_new_kill = any(pod.killed_at is not None and pod.killed_at > counted_until for pod in ctx.target.pods)
    return float(ctx.target.memory_limit_bytes or 0) if has_new_kill else old.killed_bytes


def _smoothed_cores_per_pod(ctx: DecisionContext, old: Usage) -> float:
    """Return the moving average of the CPU use of an average pod."""
    total_cores = ctx.value(SignalName.CPU_CORES)
    if total_cores is None:
        return old.cores
    # Each pass closes the same share of the remaining distance. A later pass therefore counts less than the first.
    share_per_pass = min(ctx.elapsed / ctx.passes / CPU_SMOOTHING_SECONDS, 1.0)
    effective_passes = ctx.sample_weight((1.0 - share_per_pass) ** ctx.passes)
    distance = total_cores / ctx.target.ready_replicas - old.cores
    return old.cores + distance * share_per_pass * effective_passes


def _updated_floors(ctx: DecisionContext, old: Usage, largest_bytes: float) -> tuple[float, ...]:
    """Lower the floor of the period in progress, or start the next period."""
    floors = old.floors_bytes
    is_same_period = (old.seconds + ctx.elapsed) // FLOOR_SECONDS == old.seconds // FLOOR_SECONDS
    if floors and is_same_period:
        return (*floors[:-1], min(floors[-1], largest_bytes))
    return (*floors[-TREND_FLOORS:], largest_bytes)
