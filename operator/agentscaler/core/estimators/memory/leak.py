"""How long may a leaking pod stay, and how many runs still fit into it?

The operator can replace a pod that leaks memory before it is OOMKilled. `leak_detection` finds the leak, and
`sizing.replacement` replaces the pods. This module gives the deadlines. Time is counted in *rounds*. One round is one
replacement: a new pod starts, reports its first metrics, and the old pod drains.

A cache that fills up looks like a leak until it is full. If every pod were replaced early, none would ever show the
difference. So one old pod, the *kept pod* or *witness*, may stay beside its successor and come closer to its limit. If
it still grows at its deadline, the leak is *proven*.

Terms:

- A pod's *floor* is its lowest memory within a short window, and its *peak* is the highest. The *swing* is how far the
  peaks are above the floor, for example because of garbage.
- A *step* is a recorded floor. `climb` records one whenever the floor has risen by `STEP_SHARE` of the limit.
- The *usable memory* is the container's limit, less the part of the agent's cache that cannot be freed.
- The *ceiling* is a heap limit of the runtime, at which an earlier pod stopped growing and its runs failed.
- The *memory line* is the operator's usual model of a pod's memory: a base plus an amount per run.
- The *workers* are the runs that a pod admits at a time. All pods get the same number.

Invariant: a pod has to be gone before the first of three events: its floor gets too high, its peaks get too close to
the limit, or it nears a known ceiling.

Example: a pod with 1,000 MiB of usable memory is at 650 MiB, and leaks 10 MiB per minute. It should be gone at 750 MiB.
A round takes 30 s to start a pod, 60 s for its metrics and 30 s to drain, in which the leak adds 20 MiB. The pod has
5 rounds left.
"""

from __future__ import annotations

from math import ceil, inf

from agentscaler.core.estimators.concurrency.capacity import DEFAULT_WORKERS
from agentscaler.core.estimators.memory.ceiling import max_bytes_below_ceiling
from agentscaler.core.estimators.memory.climb import STEP_SHARE, usable_bytes
from agentscaler.core.estimators.memory.fit import fit
from agentscaler.core.estimators.memory.footprint import GROWN_FACTOR, cache_bytes
from agentscaler.core.estimators.memory.response import moved_bytes_per_run
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.leak import Leak
from agentscaler.core.model.observation import RATE_SECONDS, SignalName
from agentscaler.core.model.policy import Mode

REPLACE_SHARE = 0.75
"""A leaking pod should be gone when its floor reaches this share of the usable memory, or the memory objective if that
is lower. Above it, the leak would take the memory that workers are sized for."""
PEAK_SHARE = 0.9
"""It should also be gone when its peaks reach this share. If the garbage grows with the heap, the peaks reach the limit
long before the floor does."""
WITNESS_SHARE = 0.95
"""The peaks of the kept pod may reach this share of the usable memory. A higher share would recognize harmless growth
that ends closer to the limit, but raise the risk of an OOM kill."""


def lookback_seconds(leak: Leak) -> float:
    """Return how far back a pod's memory is compared, to check that this very pod is growing before it is replaced.

    That is half of the time over which the leak was measured.
    """
    return leak.seconds / 2


def rounds_left(ctx: DecisionContext, leak: Leak, pod_bytes: float) -> float:
    """Return how many replacements in a row can end before a pod with this floor, including its cache, must be gone."""
    usable = usable_bytes(ctx)
    floor_share = min(ctx.policy.objectives.memory_ratio or REPLACE_SHARE, REPLACE_SHARE)
    max_floor = min(floor_share * usable, PEAK_SHARE * usable - leak.swing_bytes, max_bytes_below_ceiling(leak))
    growth_per_round = leak.bytes_per_second * _round_seconds(ctx)
    if usable > 0 and growth_per_round > 0:
        return _bytes_until(ctx, max_floor, pod_bytes) / growth_per_round
    return inf


def is_near_ceiling(ctx: DecisionContext, leak: Leak, pod_bytes: float) -> bool:
    """Return whether a pod with this floor, including its cache, is so near a heap limit that it has to be replaced."""
    return pod_bytes - (cache_bytes(ctx) or 0.0) >= max_bytes_below_ceiling(leak)


def should_keep_pod(ctx: DecisionContext, leak: Leak) -> bool:
    """Return whether the growth may still end, and is slow and even enough to let one pod come close to its limit."""
    usable = usable_bytes(ctx)
    growth_in_two_rounds = 2 * leak.bytes_per_second * _round_seconds(ctx)
    is_slow = growth_in_two_rounds <= (1 - WITNESS_SHARE) * usable
    is_even = leak.swing_bytes <= (1 - PEAK_SHARE) * usable
    has_done_harm = leak.ceiling_bytes or ctx.state.usage.killed_bytes
    return is_slow and is_even and not leak.is_proven and not has_done_harm


def seconds_to_keep(ctx: DecisionContext, leak: Leak, pod_bytes: float) -> float:
    """Return how long a kept pod with this floor, including its cache, may stay before its removal has to begin.

    Until it is gone, it must have room for the runs that a burst would give it.
    """
    if ctx.policy.workers.mode is Mode.AUTO:
        burst_runs = _min_workers_with_kept_pod(ctx)  # `fit_of_kept_pod` can lower the workers this far.
    else:
        burst_runs = ctx.live.workers or _initial_workers(ctx)

    usable = usable_bytes(ctx)
    max_floor_for_peaks = WITNESS_SHARE * usable - leak.swing_bytes
    max_floor_for_burst = (1.0 - STEP_SHARE) * usable - burst_runs * _run_bytes(ctx)
    max_floor = min(max_floor_for_peaks, max_floor_for_burst, max_bytes_below_ceiling(leak))
    return _bytes_until(ctx, max_floor, pod_bytes) / leak.bytes_per_second - _round_seconds(ctx)


def fit_of_kept_pod(ctx: DecisionContext) -> int | None:
    """Return the most runs that fit into a pod that is kept beyond `REPLACE_SHARE`; None without one, or if unknown.

    The usual `fit` does not apply, because the memory line describes the average pod of the past, which has far more
    room. The size of a run is only a rough estimate here. The result therefore limits only bursts, and always leaves
    enough workers for the usual load.

    For example, 1,000 MiB are usable, and a run needs 20 MiB. At its last step, the pod had 4 runs and a peak of
    875 MiB. That leaves 975 - 875 = 100 MiB. With a margin of 25 % per run, 4 more runs fit, so the result is at least
    8.
    """
    leak = ctx.state.leak
    climb = ctx.state.climb
    work = ctx.work
    if leak is None or not leak.kept_pod or not climb.steps or climb.window is None or work is None:
        return None

    usable = usable_bytes(ctx)
    last_step = climb.steps[-1]
    run_bytes = _run_bytes(ctx)
    if not run_bytes or min(last_step.held_bytes, climb.window.held_bytes) <= REPLACE_SHARE * usable:
        return None

    # Memory may have grown by almost a step since the last one, and runs may be larger than estimated.
    free_bytes = (1.0 - STEP_SHARE) * usable - last_step.peak_bytes
    runs_that_fit = int(last_step.runs + free_bytes / (GROWN_FACTOR * run_bytes))

    # The load has to fit into the maximum replicas, less the one that a replacement needs.
    workers_for_load = GROWN_FACTOR * work.sustained_load / max(ctx.policy.replicas.max - 1, 1)
    min_workers = max(_min_workers_with_kept_pod(ctx), last_step.runs, workers_for_load)
    return max(ceil(min_workers), runs_that_fit)


def restorable_workers(ctx: DecisionContext) -> int:
    """Return how many of the initial workers even the largest pod has room for, or 0 if that is unknown.

    A leak fills the pods, so the operator lowers their workers. Those workers should return once the leaking pods are
    replaced. The usual rules would not raise them, for two reasons. Pods of different ages have used very different
    memory for the same runs, so the memory line stays too uncertain for hours. And a pod that stays large keeps the
    largest memory above the objective.
    """
    has_kept_pod = ctx.state.leak is not None and ctx.state.leak.kept_pod
    if not ctx.policy.replaces_leaking_pods or has_kept_pod:
        return 0

    run_bytes = max(_run_bytes(ctx), ctx.state.footprint.run_bytes or 0.0)
    mean_bytes = ctx.value(SignalName.MEMORY_MEAN_BYTES)
    if not run_bytes or mean_bytes is None or mean_bytes > (ctx.memory_budget_bytes or 0.0):
        return 0

    free_bytes = WITNESS_SHARE * (ctx.target.memory_limit_bytes or 0) - ctx.amount(SignalName.MEMORY_MAX_BYTES)
    runs_that_fit = min(max(free_bytes, 0.0) / run_bytes, fit(ctx) or 0)
    return min(int(runs_that_fit / GROWN_FACTOR), _initial_workers(ctx))


def _bytes_until(ctx: DecisionContext, max_floor: float, pod_bytes: float) -> float:
    """Return how far a pod may still grow. `pod_bytes` includes the cache, and `max_floor` does not."""
    return max_floor - pod_bytes + (cache_bytes(ctx) or 0.0)


def _round_seconds(ctx: DecisionContext) -> float:
    """Return the time that one replacement takes: the new pod's startup, its first metrics, and the old pod's drain."""
    drain_seconds = min(ctx.amount(SignalName.SERVICE_TIME), ctx.target.grace_seconds)
    return ctx.state.startup.seconds + RATE_SECONDS + drain_seconds


def _min_workers_with_kept_pod(ctx: DecisionContext) -> int:
    """Return the fewest workers per pod that cost the service no capacity while it has a kept pod.

    The kept pod is an extra pod, so each pod can have fewer workers. For example, 3 pods with 8 initial workers admit
    24 runs. With the kept pod as a fourth, 6 workers each admit as many.
    """
    other_pods = max(ctx.target.replicas - 1, 1)
    return ceil(_initial_workers(ctx) * other_pods / (other_pods + 1))


def _initial_workers(ctx: DecisionContext) -> int:
    return ctx.policy.workers.initial or DEFAULT_WORKERS


def _run_bytes(ctx: DecisionContext) -> float:
    """Return the size of a run, or 0 if it is unknown.

    A leak distorts the memory line. The size that the changes from one scrape to the next show is therefore preferred.
    """
    footprint = ctx.state.footprint
    return moved_bytes_per_run(footprint.response) or footprint.run_bytes or 0.0
