"""May a leaking pod stay to show whether its growth ends, for how long, and with how many runs?

A cache that fills up looks like a leak until it is full. If the operator replaced every pod early, none would ever show
the difference. So one old pod, the *kept pod*, may stay beside its successor and come closer to its memory limit than
other pods do. `sizing.kept_pod` keeps and removes it. This module checks that the pod has the memory for that.

Terms:

- A pod's *floor* is its lowest memory within a few minutes, and its *peak* is the highest. The *swing* is how far the
  peaks are above the floor, for example because of garbage.
- A *mark* is a recorded floor. `climb` records one whenever the floor has risen by 2.5 % of the limit
  (`MARK_SPACING_SHARE`).
- The *usable memory* is the container's limit, less the part of the agent's cache that cannot be freed.
- A *round* is the replacement of one pod: a new pod starts, reports its first metrics, and the old pod drains.

Invariant: the kept pod has to be gone while it still has room for its peaks, and for the runs of a burst.

Example: a kept pod with 1,000 MiB of usable memory is at 750 MiB, and grows by 1 MiB per minute. A burst would give it
6 runs of 20 MiB, so its floor may reach 975 - 120 = 855 MiB. That takes 105 minutes, and its removal begins one round
earlier.
"""

from __future__ import annotations

from math import ceil

from agentscaler.core.estimators.memory.leak.climb import MARK_SPACING_SHARE, usable_bytes
from agentscaler.core.estimators.memory.leak.deadline import (
    PEAK_SHARE,
    REPLACE_SHARE,
    bytes_until,
    max_bytes_below_ceiling,
    round_seconds,
)
from agentscaler.core.estimators.memory.leak.recovery import initial_workers
from agentscaler.core.estimators.memory.response import run_bytes_despite_leak
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.leak import Leak
from agentscaler.core.model.policy import Mode

KEPT_PEAK_SHARE = 0.95
"""The peaks of the kept pod may reach this share of the usable memory. A higher share would recognize harmless growth
that ends closer to the limit, but raise the risk of an OOM kill."""
MARGIN_FACTOR = 1.25
"""The workers are chosen for runs and for a load that are this much larger than measured. Both are only estimates."""


def should_keep_pod(ctx: DecisionContext, leak: Leak) -> bool:
    """Return whether the growth may still end, and is slow and even enough to let one pod come close to its limit."""
    usable = usable_bytes(ctx)
    # The kept pod gets within 5 % of the usable memory. That rest has to last even if its removal takes two rounds.
    growth_in_two_rounds = 2 * leak.bytes_per_second * round_seconds(ctx)
    is_slow = growth_in_two_rounds <= (1 - KEPT_PEAK_SHARE) * usable
    # So close to the limit, memory that swings by more than a tenth would risk an OOM kill.
    is_even = leak.swing_bytes <= (1 - PEAK_SHARE) * usable

    # Nothing is left to find out if an earlier pod grew until its deadline, failed at a heap limit, or was OOMKilled.
    has_failed_at_heap_limit = bool(leak.ceiling_bytes)
    was_oom_killed = bool(ctx.state.usage.killed_bytes)
    is_outcome_known = leak.is_proven or has_failed_at_heap_limit or was_oom_killed
    return is_slow and is_even and not is_outcome_known


def seconds_to_keep(ctx: DecisionContext, leak: Leak, pod_bytes: float) -> float:
    """Return how long a kept pod with this floor, including its cache, may stay before its removal has to begin."""
    # A burst fills all workers of the pod.
    if ctx.policy.workers.mode is Mode.AUTO:
        burst_runs = _min_workers_with_kept_pod(ctx)  # `fit_of_kept_pod` can lower the workers this far.
    else:
        burst_runs = ctx.live.workers or initial_workers(ctx)

    usable = usable_bytes(ctx)
    max_floor_for_peaks = KEPT_PEAK_SHARE * usable - leak.swing_bytes
    max_floor_for_burst = _fillable_bytes(usable) - burst_runs * run_bytes_despite_leak(ctx)
    max_floor = min(max_floor_for_peaks, max_floor_for_burst, max_bytes_below_ceiling(leak))
    seconds_until_max_floor = bytes_until(ctx, max_floor, pod_bytes) / leak.bytes_per_second
    return seconds_until_max_floor - round_seconds(ctx)


def fit_of_kept_pod(ctx: DecisionContext) -> int | None:
    """Return the most runs that fit into a kept pod that is fuller than other pods get; None without one or if unknown.

    The result limits the workers of all pods, because all get the same number. The usual `fit` describes the average
    pod of the past, which has far more room. The size of a run is only a rough estimate here. The result therefore
    limits only bursts, and always leaves enough workers for the usual load.

    For example, 1,000 MiB are usable, and a run needs 20 MiB. At its last mark, the pod had 4 runs and a peak of
    875 MiB. That leaves 975 - 875 = 100 MiB. With a margin of 25 % per run, 4 more runs fit, so the result is at least
    8.
    """
    has_kept_pod = ctx.state.leak is not None and bool(ctx.state.leak.kept_pod)
    # These describe the largest pod, which is taken to be the kept one.
    marks = ctx.state.climb.marks
    latest_minutes = ctx.state.climb.window
    work = ctx.work
    if not has_kept_pod or not marks or latest_minutes is None or work is None:
        return None

    usable = usable_bytes(ctx)
    last_mark = marks[-1]
    run_bytes = run_bytes_despite_leak(ctx)
    # The latest minutes show a fall of memory sooner than the marks do.
    floor_bytes = min(last_mark.held_bytes, latest_minutes.held_bytes)
    is_fuller_than_other_pods_get = floor_bytes > REPLACE_SHARE * usable
    if not run_bytes or not is_fuller_than_other_pods_get:
        return None

    free_bytes = _fillable_bytes(usable) - last_mark.peak_bytes
    runs_that_fit = int(last_mark.runs + free_bytes / (MARGIN_FACTOR * run_bytes))

    # The load has to fit into the maximum replicas, less the one that a replacement needs.
    workers_for_load = MARGIN_FACTOR * work.sustained_load / max(ctx.policy.replicas.max - 1, 1)
    # The workers also keep the service's initial capacity, and cover the runs that the pod is known to have had.
    min_workers = max(_min_workers_with_kept_pod(ctx), last_mark.runs, workers_for_load)
    return max(ceil(min_workers), runs_that_fit)


def _fillable_bytes(usable: float) -> float:
    """Return the usable memory less one spacing, by which the pod can grow before the next mark shows it."""
    return (1.0 - MARK_SPACING_SHARE) * usable


def _min_workers_with_kept_pod(ctx: DecisionContext) -> int:
    """Return the fewest workers per pod that cost the service no capacity while it has a kept pod.

    The kept pod is an extra pod, so each pod can have fewer workers. For example, 3 pods with 8 initial workers admit
    24 runs. With the kept pod as a fourth, 6 workers each admit as many.
    """
    other_pods = max(ctx.target.replicas - 1, 1)
    return ceil(initial_workers(ctx) * other_pods / (other_pods + 1))
