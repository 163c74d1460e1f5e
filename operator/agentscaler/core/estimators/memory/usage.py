"""How much memory and CPU have the pods of the current image used?

The command line recommends resource requests and limits for the agent container (see `explanation.pod_size`). This
module collects the evidence for that in `Usage`. It runs in each decision, and records four things:

- The *peaks*: the highest memory of any pod, and the highest CPU use of an average pod. The recommended size has to
  cover them. They decay slowly, so that an old peak does not count forever.
- The memory limit at which a pod was last OOMKilled. The recommended limit has to be higher.
- Whether memory is still growing, because a size that covers today's peak would then be too small. Fast growth shows in
  the peak. Slow growth shows in the *floor*, the lowest memory of the largest pod within 20 minutes.
- The *plateau*: the memory at which growth that looked like a leak has stopped, as when a cache is full.
  `leak.detection` reads it, so that it does not report the same growth in the next pod.

Invariant: the evidence belongs to one image. A new image starts without any, and the pods of the old image add none.

Example: the largest pod uses 800 MiB on Friday, and never more than 500 MiB over the weekend. Two days later, the peak
has decayed to 725 MiB, so the recommendation still covers most of Friday's use.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import pairwise

from agentscaler.core.estimators.memory.leak.detection import plateau_bytes
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.usage import Usage

PEAK_HALF_LIFE_SECONDS = 14 * 86_400.0
"""The half-life of the peaks. A quiet weekend lowers them by only a tenth, so they cover a weekly cycle."""
CPU_SMOOTHING_SECONDS = 300.0
"""CPU use is averaged over about this time, so that a pod's startup does not set its request."""
PEAK_GROWTH_FACTOR = 1.1
"""Memory counts as growing whenever its peak has risen by this factor. Smaller new records also occur by chance."""
FLOOR_SECONDS = 1200.0
"""The length of a period whose lowest memory is recorded as its *floor*. The floor leaves out garbage and large runs,
which come and go within such a period."""
TREND_FLOORS = 3
"""The number of successive floors that are compared for a trend. Together they span an hour, which is also how long
pods have to be measured before there is a recommendation."""
FLOOR_GROWTH_FACTOR = 1.002
"""The factor by which each of these floors has to exceed the one before. It is tiny, so that a slow leak shows. For
example, a leak of 10 MiB per hour in a pod of 1,000 MiB needs ten hours to raise the peak by `PEAK_GROWTH_FACTOR`, but
it raises each floor by 0.3 %."""


def trends_upward(usage: Usage) -> bool:
    """Return whether each of the last complete floors is higher than the one before, as with a slow leak."""
    # The last entry belongs to the period in progress, and may still fall.
    complete_floors = usage.floors_bytes[:-1]
    if len(complete_floors) != TREND_FLOORS:
        return False
    return all(later >= FLOOR_GROWTH_FACTOR * earlier for earlier, later in pairwise(complete_floors))


def learn_usage(ctx: DecisionContext) -> Usage:
    """Return the usage with the current memory and CPU use added."""
    target = ctx.target
    old = ctx.state.usage if ctx.state.usage.image == target.image else Usage(target.image)
    largest_bytes = ctx.amount(SignalName.MEMORY_MAX_BYTES)
    if not largest_bytes or not target.ready_replicas or target.rolling_out:
        return _without_measurement(ctx, old, largest_bytes)

    decay = 0.5 ** (ctx.elapsed / PEAK_HALF_LIFE_SECONDS)
    peak_bytes = max(old.peak_bytes * decay, largest_bytes)
    # `grown_bytes` is the peak when it last rose by `PEAK_GROWTH_FACTOR`. `grown_seconds` is the value of `seconds`,
    # the total measured time, at that moment. The recommendation reads from it for how long memory has not grown.
    has_grown = peak_bytes >= PEAK_GROWTH_FACTOR * old.grown_bytes
    # `grown_bytes` follows a decaying peak down. Otherwise growth from that lower peak would go unnoticed.
    grown_bytes = peak_bytes if has_grown else min(old.grown_bytes, peak_bytes)
    cores = _smoothed_cores_per_pod(ctx, old)
    # A leak is proven once its growth is taken never to end. An earlier plateau is then forgotten.
    has_proven_leak = ctx.state.leak is not None and ctx.state.leak.is_proven
    return Usage(
        image=old.image,
        seconds=old.seconds + ctx.elapsed,
        runs=old.runs + ctx.amount(SignalName.REQUEST_RATE_60) * ctx.elapsed,
        peak_bytes=peak_bytes,
        cores=cores,
        peak_cores=max(old.peak_cores * decay, cores),
        killed_bytes=_limit_at_last_kill(ctx, old),
        grown_bytes=grown_bytes,
        grown_seconds=old.seconds if has_grown else old.grown_seconds,
        floors_bytes=_updated_floors(ctx, old, largest_bytes),
        plateau_bytes=0.0 if has_proven_leak else max(old.plateau_bytes, plateau_bytes(ctx)),
    )


def _without_measurement(ctx: DecisionContext, old: Usage, largest_bytes: float) -> Usage:
    """Record only an OOM kill and a new peak: without memory metrics, without ready pods, or in a rollout."""
    # A kill counts without metrics too, because a pod that is killed at startup is never scraped.
    killed_bytes = _limit_at_last_kill(ctx, old)
    # During a rollout, the largest pod may still run the old image, and must not set the peak of the new one. If the
    # image has already been measured, the rollout has not changed the image, so every pod counts.
    was_image_measured = bool(old.seconds)
    peak_bytes = max(old.peak_bytes, largest_bytes) if was_image_measured else old.peak_bytes
    if killed_bytes == old.killed_bytes and peak_bytes == old.peak_bytes:
        return old
    return replace(old, killed_bytes=killed_bytes, peak_bytes=peak_bytes)


def _limit_at_last_kill(ctx: DecisionContext, old: Usage) -> float:
    """Return the current memory limit if a pod has just been OOMKilled, else the limit at the last kill."""
    # `kills` stores the time of the newest kill that it has seen. It runs after this module, so a later kill is new.
    counted_until = ctx.state.pod_limit.killed_at
    has_new_kill = any(pod.killed_at is not None and pod.killed_at > counted_until for pod in ctx.target.pods)
    return float(ctx.target.memory_limit_bytes or 0) if has_new_kill else old.killed_bytes


def _smoothed_cores_per_pod(ctx: DecisionContext, old: Usage) -> float:
    """Return the moving average of the CPU use of an average pod.

    Each decision moves the average a part of the way to the current value. With a decision every 15 s, that part is
    15 / 300 = 5 %. If the average is 0.2 cores and pods now use 1.2, it becomes 0.25.
    """
    total_cores = ctx.value(SignalName.CPU_CORES)
    if total_cores is None:
        return old.cores
    # `ctx.decisions` is normally 1, and so is `effective_decisions`. For an unused service, the operator skips
    # decisions, and one call makes up for several. Each of them would have moved the average by 5 % of the remaining
    # distance, so two decisions count as 1 + 0.95 = 1.95.
    share_per_decision = min(ctx.elapsed / ctx.decisions / CPU_SMOOTHING_SECONDS, 1.0)
    effective_decisions = ctx.sample_weight((1.0 - share_per_decision) ** ctx.decisions)
    distance = total_cores / ctx.target.ready_replicas - old.cores
    return old.cores + distance * share_per_decision * effective_decisions


def _updated_floors(ctx: DecisionContext, old: Usage, largest_bytes: float) -> tuple[float, ...]:
    """Lower the floor of the period in progress, or start the next period."""
    floors = old.floors_bytes
    is_same_period = (old.seconds + ctx.elapsed) // FLOOR_SECONDS == old.seconds // FLOOR_SECONDS
    if floors and is_same_period:
        return (*floors[:-1], min(floors[-1], largest_bytes))
    return (*floors[-TREND_FLOORS:], largest_bytes)
