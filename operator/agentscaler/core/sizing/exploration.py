"""How does a service find out that its pods can serve more runs, without risking all of its runs?

The *trusted runs* are the concurrency that a pod is known or assumed to serve at full speed. Evidence for a higher
concurrency needs a pod that runs at it:

- With a shared queue, the service keeps the pods for the trusted runs. One pod, the *scout*, takes new runs first,
  until it has the concurrency to be tried.
- Without one, the load balancer fills all pods alike, so the service runs with one pod fewer instead. If the pods'
  provider calls are visible, a mistake shows soon, so it may omit more than one.

Example: pods are trusted with 8 runs, and the load is 40 runs. A scout tries 1.5 * 8 + 2 = 14 runs. Without a scout,
the service has 4 pods instead of 5, so that each holds 10 runs.
"""

from __future__ import annotations

from math import ceil, sqrt

from agentscaler.core.estimators.concurrency.capacity import (
    EXPLORATION_STEP,
    EXTRA_RUNS,
    Source,
    ceiling,
    ceilings,
    is_paused,
    trusted_runs,
    trusted_runs_with_source,
)
from agentscaler.core.estimators.concurrency.cohorts import applied_horizon
from agentscaler.core.estimators.concurrency.proof import is_doubtful
from agentscaler.core.estimators.memory.fit import fit_with_outlier
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.state import Capacity, Work
from agentscaler.core.sizing.proposal import replicas_for

LONG_HORIZON_SECONDS = 160
"""The cohort horizon, in seconds, from which runs count as long. The evidence for one step then takes many minutes."""
LONG_STEP = 2.5
"""The multiple of a proven concurrency that the scout tries if runs are long.

Larger steps remove the extra pods sooner, but slow the scout's runs more if it passes a ceiling.
"""
STEP_WITHOUT_SCOUT = 1.3
"""The most that the pods may hold without a scout, as a multiple of the trusted runs.

It is less than the scout's step, because a mistake slows the runs of all pods.
"""
MAX_GROWTH_FACTOR = 2
"""The factor by which the ready pods may grow in one step if only a lack of proof requires more.

Proof may arrive while they start. As in the HPA's default policy, a step doubles the pods or adds four.
"""
MIN_ADDED_PODS = 4
"""The pods that such a step may always add, so that a small service does not need many steps."""


def scout_runs(ctx: DecisionContext, workers: int | None) -> int | None:
    """Return the concurrency that the scout should try, or None if there is nothing to gain."""
    capacity = ctx.state.capacity
    if not capacity.has_cohort_counters or is_paused(capacity, ctx.now):
        return None
    minimum_replicas = ctx.policy.replicas.min
    if minimum_replicas > 1 and ctx.current.replicas <= minimum_replicas:  # A higher concurrency would save no pod.
        return None

    trusted = trusted_runs(ctx)
    were_runs_slower = is_doubtful(capacity.proof, capacity.proven_concurrency)
    runs = min(
        _concurrency_to_try(ctx, trusted, were_runs_slower=were_runs_slower),
        workers or 0,
        ctx.policy.workers.usual_max,
        *_firm_ceilings(capacity, were_runs_slower=were_runs_slower),
    )
    runs_beside_large_run = fit_with_outlier(ctx)
    if runs_beside_large_run is not None:  # The scout needs memory for a large run, like any other pod.
        runs = min(runs, runs_beside_large_run)
    return runs if runs > trusted else None


def _concurrency_to_try(ctx: DecisionContext, trusted: int, *, were_runs_slower: bool) -> int:
    """Return the scout's next step: a small one above a known ceiling, and a large one if evidence is slow to get."""
    capacity = ctx.state.capacity
    if capacity.ceiling:
        return ceil(EXPLORATION_STEP * trusted)
    is_proven = capacity.proven_concurrency >= trusted and not were_runs_slower
    if is_proven and applied_horizon(ctx) >= LONG_HORIZON_SECONDS:
        return ceil(LONG_STEP * trusted)
    return _next_step(trusted)


def _firm_ceilings(capacity: Capacity, *, were_runs_slower: bool) -> list[int]:
    """Return the ceilings that the scout must not exceed. It tests the others by exceeding them."""
    sources_to_test = {Source.CURVE}
    if not were_runs_slower:  # Slow probes can have other causes, so they stop the scout only if run times agree.
        sources_to_test.add(Source.PROBES)
    if not capacity.knee.is_certain:
        sources_to_test.add(Source.CALLS)
    return [found.runs for found in ceilings(capacity) if found.source not in sources_to_test]


def trusted_replicas(ctx: DecisionContext, turnover: float) -> int:
    """Return the replicas that keep the load of the last minute within the trusted runs.

    The result is 1 if `runs_per_pod` already does that: without cohort counters, and at a known ceiling. This need has
    no stabilization window, so the pods that a burst added for lack of proof leave when the burst ends.

    Args:
        ctx: The context.
        turnover: The share of runs that end before a new pod is ready.
    """
    if not ctx.state.capacity.has_cohort_counters or ceiling(ctx):
        return 1
    trusted = trusted_runs(ctx)
    load = max(_observed_load(work) for work in ctx.state.work)
    if _has_scout(ctx):
        for_load = _replicas_with_scout(ctx, load, trusted, turnover)
    else:
        for_load = _replicas_without_scout(ctx, load, trusted)
    # A load that is only expected, after a jump in arrivals, may fill the pods up to the next step.
    for_forecast = replicas_for(ctx.state.work[-1].sustained_load, _next_step(trusted))

    ready_pods = ctx.serving_pods
    largest_step = max(MAX_GROWTH_FACTOR * ready_pods, ready_pods + MIN_ADDED_PODS, ctx.current.replicas)
    return min(max(for_load, for_forecast), largest_step)


def _observed_load(work: Work) -> float:
    """Return the sustained load, without the runs that a jump in arrivals has not brought yet."""
    return min(work.sustained_load, work.load) if work.jumped else work.sustained_load


def _replicas_with_scout(ctx: DecisionContext, load: float, trusted: int, turnover: float) -> int:
    """Return the replicas for the trusted runs, with headroom.

    As in `headroom`, a scale-in leaves twice the spare slots of a scale-out, so that random variation moves no pods.
    """
    spare_slots = min(turnover * sqrt(load), load / 4)
    scale_out_target = replicas_for(load + spare_slots, trusted)
    scale_in_target = replicas_for(load + 2 * spare_slots, trusted)
    return max(scale_out_target, min(scale_in_target, ctx.current.replicas))


def _replicas_without_scout(ctx: DecisionContext, load: float, trusted: int) -> int:
    """Return the replicas for the trusted runs, or slightly fewer so that all pods try a higher concurrency."""
    for_trusted_runs = replicas_for(load, trusted)
    if not _may_all_pods_explore(ctx):
        return for_trusted_runs
    for_next_step = replicas_for(load, STEP_WITHOUT_SCOUT * trusted)
    are_calls_visible = ctx.state.capacity.knee.runs != 0
    if are_calls_visible:
        return for_next_step
    return max(for_trusted_runs - 1, for_next_step)


def retests_ceiling(ctx: DecisionContext) -> bool:
    """Return whether pods should exceed a ceiling that no evidence has confirmed since the last release."""
    capacity = ctx.state.capacity
    has_ceiling = bool(capacity.ceiling or capacity.knee.ceiling)
    is_from_earlier_version = capacity.mixed_until > 0
    is_confirmed = capacity.pause is not None or capacity.knee.is_certain
    return has_ceiling and is_from_earlier_version and not is_confirmed


def _has_scout(ctx: DecisionContext) -> bool:
    """Return whether gates send runs to a scout. They send none in a service that may keep state in memory."""
    shares_queue = ctx.value(SignalName.PEER_LINKS) is not None
    # Gates have had a scout since the version in which they began to count probes.
    supports_scout = ctx.value(SignalName.PROBE_RATE) is not None
    if not shares_queue or not supports_scout:
        return False
    return ctx.serving_pods <= 1 or ctx.value(SignalName.SHARED_RUN_RATE) != 0


def _may_all_pods_explore(ctx: DecisionContext) -> bool:
    """Return whether at least half of the trusted runs are proven, and nothing speaks against more."""
    capacity = ctx.state.capacity
    trusted, source = trusted_runs_with_source(capacity, ctx.policy.workers, ctx.applied_workers)
    if capacity.knee.runs:
        proven_runs = float(capacity.knee.runs)
        is_ceiling_suspected = capacity.knee.is_suspected
    else:
        proven_runs = capacity.proven_concurrency
        is_ceiling_suspected = is_doubtful(capacity.proof, capacity.proven_concurrency)
    if is_ceiling_suspected or source is Source.CURVE or is_paused(capacity, ctx.now):
        return False
    return proven_runs >= trusted / 2


def _next_step(runs: int) -> int:
    """Return the usual concurrency to try after this one."""
    return ceil(EXPLORATION_STEP * runs) + min(EXTRA_RUNS, runs // 4)
