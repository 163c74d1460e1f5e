"""How does a service find out that its pods can serve more runs, without risking all of its runs?

The *trusted runs* are the number of concurrent runs that one pod is known or assumed to serve at full speed. If no pod
ever held more, the operator could never learn that fewer pods would do. So some pod has to try:

- If the gates share their queue, they can choose the pod for each run. The service then keeps enough pods for the
  trusted runs, and the gates send new runs to one pod, the *scout*, until it holds the number to be tried.
- Otherwise, the load balancer fills all pods alike. The service then runs with one pod fewer than the trusted runs
  require, so that every pod holds slightly more.

`scout_runs` returns the number that the scout tries. `trusted_replicas` returns the fewest pods for both cases.

Example: one pod is trusted with 8 runs, and all pods together have 40 runs. A scout tries 1.5 * 8 + 2 = 14 runs.
Without a scout, the service has 4 pods instead of 5, so that each holds 10 runs.

Terms:

- A *concurrency ceiling* is the number of concurrent runs above which a pod only gets slower.
- The *cohort counters* are metrics of the gate and the client libraries. They record how long runs took at each
  concurrency, from which the operator measures how many runs a pod can serve.
- The *horizon* is the fixed time after the start of a run at which the pod adds that run to its cohort counters. The
  operator lengthens it for a service with long runs.
- A concurrency is *proven* once those counters have shown that runs are no slower at it.
- The operator has several sources of evidence for a ceiling. The *curve* is the duration of runs at each concurrency.
  The *knee* is the concurrency above which a pod opens no more calls to its model provider. Slow readiness probes, CPU
  use and refused runs are the others.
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
"""The horizon, in seconds, from which runs count as long. Testing one concurrency then takes many minutes."""
LONG_STEP = 2.5
"""The multiple of a proven concurrency that the scout tries if runs are long.

With larger steps, the service finds its capacity in fewer tests, and can remove needless pods sooner. The price is that
the scout's runs are slower if a step exceeds a ceiling.
"""
STEP_WITHOUT_SCOUT = 1.3
"""The most that the pods may hold without a scout, as a multiple of the trusted runs.

It is less than the scout's step, because a mistake slows the runs of all pods.
"""
MAX_GROWTH_FACTOR = 2
"""The factor by which `trusted_replicas` may multiply the ready pods in one decision.

These pods are added only because a higher concurrency is not proven yet, and the proof may arrive while they start.
They are therefore added in steps. As in the HPA's default policy, a step doubles the pods or adds four.
"""
MIN_ADDED_PODS = 4
"""The pods that such a step may always add, so that a small service does not need many steps."""


def scout_runs(ctx: DecisionContext, workers: int | None) -> int | None:
    """Return the concurrency that the scout should try, or None if there is nothing to gain."""
    capacity = ctx.state.capacity
    # Without the counters, a test would have no result. Exploration pauses after it has confirmed a ceiling, and after
    # runs have failed.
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
    """Return how many concurrent runs the scout should try next.

    For 8 trusted runs, the usual step is to 14. If the curve has shown a ceiling, a step will probably slow runs down,
    so it goes only to 12. If runs are long and all 8 are proven, it goes to 20, because each test takes many minutes.
    """
    capacity = ctx.state.capacity
    if capacity.ceiling:
        return ceil(EXPLORATION_STEP * trusted)
    is_proven = capacity.proven_concurrency >= trusted and not were_runs_slower
    if is_proven and applied_horizon(ctx) >= LONG_HORIZON_SECONDS:
        return ceil(LONG_STEP * trusted)
    return _next_step(trusted)


def _firm_ceilings(capacity: Capacity, *, were_runs_slower: bool) -> list[int]:
    """Return the ceilings that the scout must not exceed, in runs per pod.

    The other ceilings may be wrong or outdated. Only a pod that exceeds such a ceiling can show that.
    """
    sources_to_test = {Source.CURVE}
    if not were_runs_slower:
        # Probes can be slow for other reasons than a full pod. They stop the scout only if runs were slower too.
        sources_to_test.add(Source.PROBES)
    if not capacity.knee.is_certain:
        sources_to_test.add(Source.CALLS)
    return [found.runs for found in ceilings(capacity) if found.source not in sources_to_test]


def trusted_replicas(ctx: DecisionContext, turnover: float) -> int:
    """Return the fewest replicas with which the highest load of the last minute stays near the trusted runs per pod.

    The result is 1, which is no constraint, if the pods have no cohort counters or have reached a known ceiling. In
    those cases, `runs_per_pod.planned_runs` already limits the runs per pod.

    The stabilization window does not remember this count. Pods that a burst has added only because a higher concurrency
    was not proven are therefore removed when the burst ends.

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
    # After a sudden rise in arrivals, the sustained load includes runs that are expected but have not arrived yet. That
    # forecast may be wrong, so it adds pods only if it would fill them beyond the next concurrency to be tried.
    for_forecast = replicas_for(ctx.state.work[-1].sustained_load, _next_step(trusted))

    ready_pods = ctx.serving_pods
    largest_step = max(MAX_GROWTH_FACTOR * ready_pods, ready_pods + MIN_ADDED_PODS, ctx.current.replicas)
    return min(max(for_load, for_forecast), largest_step)


def _observed_load(work: Work) -> float:
    """Return the recent mean of the running and queued runs in all pods, without runs that are only expected.

    After a sudden rise in arrivals (`jumped`), `sustained_load` is a forecast, which can exceed the present load.
    """
    return min(work.sustained_load, work.load) if work.jumped else work.sustained_load


def _replicas_with_scout(ctx: DecisionContext, load: float, trusted: int, turnover: float) -> int:
    """Return the replicas that hold `load`, the runs of all pods together, with headroom and `trusted` runs per pod.

    The formula is a simpler form of that in the module `headroom`. Runs arrive at random, so their number varies with a
    standard deviation of `sqrt(load)`. Headroom has to cover that variation only until a new pod is ready. In that
    time, only the share `turnover` of the runs is replaced by new ones, so the deviation is multiplied by that share.
    The headroom is at most a quarter of the load, because a service with one or two runs would otherwise almost double.

    A scale-in leaves twice the headroom of a scale-out. Between the two counts nothing changes, so that random
    variation does not add and remove pods.

    Example: 40 short runs (a turnover of 1) get headroom for min(6.3, 10) = 6.3 runs. At 8 runs per pod, a smaller
    service grows to 46.3 / 8, which rounds up to 6 pods. A larger one may shrink to 52.6 / 8, which rounds up to 7.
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
    # `knee.runs` is 0 if the operator does not see the provider calls of the pods.
    are_calls_visible = ctx.state.capacity.knee.runs != 0
    if are_calls_visible:
        # The open provider calls show a ceiling within minutes, so the service may omit several pods at once. Run times
        # take longer to show a mistake, so without the calls it omits at most one.
        return for_next_step
    return max(for_trusted_runs - 1, for_next_step)


def retests_ceiling(ctx: DecisionContext) -> bool:
    """Return whether pods should exceed a ceiling that was found before the last release, to test it again.

    The release may have removed the ceiling, for example with a larger thread pool.
    """
    capacity = ctx.state.capacity
    has_ceiling = bool(capacity.ceiling or capacity.knee.ceiling)
    # `mixed_until` is set when a release replaces pods whose capacity had been measured, and is 0 otherwise.
    is_from_earlier_version = capacity.mixed_until > 0
    # A release clears `pause`. Exploration pauses again when it confirms the ceiling or when runs fail.
    is_confirmed = capacity.pause is not None or capacity.knee.is_certain
    return has_ceiling and is_from_earlier_version and not is_confirmed


def _has_scout(ctx: DecisionContext) -> bool:
    """Return whether the gates send runs to a scout.

    They must share their queue, and be new enough to know about scouts. With several pods, they must also really pass
    runs to each other. They do not in a service that may keep state in memory.
    """
    shares_queue = ctx.value(SignalName.PEER_LINKS) is not None
    # No metric says that a gate supports a scout. The metric for probes was added in the same version, so it stands in.
    supports_scout = ctx.value(SignalName.PROBE_RATE) is not None
    if not shares_queue or not supports_scout:
        return False
    return ctx.serving_pods <= 1 or ctx.value(SignalName.SHARED_RUN_RATE) != 0


def _may_all_pods_explore(ctx: DecisionContext) -> bool:
    """Return whether every pod may hold more than the trusted runs, in a service without a scout.

    A mistake would slow all runs. At least half of the trusted runs must therefore be proven, no ceiling may be
    suspected, and exploration must not be paused.
    """
    capacity = ctx.state.capacity
    trusted, source = trusted_runs_with_source(capacity, ctx.policy.workers, ctx.applied_workers)
    # If the operator sees the open provider calls, they are the evidence. Otherwise the run times are.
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
