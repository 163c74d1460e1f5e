"""How many pods does a service need while the operator is still exploring how many runs one pod can serve?

A pod may have 64 workers, and yet serve only 10 runs at full speed. Its *capacity* is the number of concurrent
runs that it is known or assumed to serve at full speed. Until a concurrency ceiling is found, the service keeps
about enough pods that each has no more than that. `replicas_for_capacity` returns this lower bound on the replicas.

The capacity rises only after some pod has had more runs without slowing down. There are two ways to get there:

- If the gates share their queue, they fill one pod, the *scout*, beyond the capacity (see `scout`). The service
  then keeps all the pods that this capacity requires.
- Otherwise, the load balancer fills all pods alike. The service then gets slightly fewer pods, so that each has
  slightly more than the capacity. This is called *overfilling*.

Example: one pod has a capacity of 8 runs, and all pods together have 40 runs. With a scout, the service needs 5 pods
plus headroom. Without one, it gets 4 pods, so that each has 10 runs.

In this module, a *load* is always the number of running and queued runs in all pods together.
"""

from __future__ import annotations

from math import sqrt

from agentscaler.core.estimators.concurrency.capacity import (
    Source,
    ceiling,
    is_paused,
    pod_capacity,
    pod_capacity_with_source,
)
from agentscaler.core.estimators.concurrency.run_times.proof import is_doubtful
from agentscaler.core.model.capacity import Capacity
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.sizing.proposal import replicas_for
from agentscaler.core.sizing.scout import has_scout, usual_trial_runs

MAX_OVERFILL_FACTOR = 1.3
"""The most runs that overfilled pods may have, as a multiple of the capacity.

It is less than what a scout tries, because a mistake slows the runs of all pods.
"""
MAX_HEADROOM_SHARE = 0.25
"""The most headroom, as a share of the load. Otherwise a service with one or two runs would almost double."""
MAX_GROWTH_FACTOR = 2
"""The factor by which `replicas_for_capacity` may multiply the ready pods in one decision, as in a default HPA."""
MIN_ADDED_PODS = 4
"""The pods that one decision may always add, so that a small service grows quickly too. An HPA has the same default."""


def replicas_for_capacity(ctx: DecisionContext, turnover: float) -> int:
    """Return the fewest replicas with which the highest load of the last minute stays near the capacity of the pods.

    The stabilization window does not remember this count. Pods that a burst has added only because a pod was not
    known to serve more runs are therefore removed when the burst ends.

    Args:
        ctx: The context.
        turnover: The share of runs that end before a new pod is ready.
    """
    # There is nothing to explore if the pods do not report their run times, or have reached a known ceiling.
    # `runs_per_pod.planned_runs` limits the runs per pod in both cases, so no bound is needed here.
    if not ctx.pods_report_run_times or ceiling(ctx):
        return 1

    capacity_runs = pod_capacity(ctx)
    recent_scrapes = ctx.state.work
    load = max(scrape.measured_load for scrape in recent_scrapes)
    if has_scout(ctx):
        for_load = _replicas_with_scout(ctx, load, capacity_runs, turnover)
    else:
        for_load = _replicas_without_scout(ctx, load, capacity_runs)

    # After a sudden rise in arrivals, the sustained load includes runs that are expected but have not arrived yet. That
    # forecast may be wrong, so it adds pods only if it would fill them beyond what a scout would try.
    for_forecast = replicas_for(recent_scrapes[-1].sustained_load, usual_trial_runs(capacity_runs))
    return min(max(for_load, for_forecast), _most_replicas_now(ctx))


def _most_replicas_now(ctx: DecisionContext) -> int:
    """Return the most replicas that `replicas_for_capacity` may ask for in this decision.

    These pods are needed only because no pod has been seen to serve more runs, and that evidence may arrive while they
    start. A decision therefore at most doubles the ready pods or adds four. Replicas that exist already may stay.
    """
    ready_pods = ctx.serving_pods
    return max(MAX_GROWTH_FACTOR * ready_pods, ready_pods + MIN_ADDED_PODS, ctx.current.replicas)


def _replicas_with_scout(ctx: DecisionContext, load: float, capacity_runs: int, turnover: float) -> int:
    """Return the replicas that carry the load and some headroom, with each pod at its capacity.

    Example: 40 short runs (a turnover of 1) get headroom for sqrt(40) = 6.3 runs. At 8 runs per pod, a smaller service
    grows to 46.3 / 8, which rounds up to 6 pods. A larger one may shrink to 52.6 / 8, which rounds up to 7.
    """
    # Runs arrive at random, so their number varies with a standard deviation of sqrt(load). Headroom has to cover that
    # only until a new pod is ready, and in that time only the share `turnover` of the runs is replaced by new ones.
    headroom_runs = min(turnover * sqrt(load), MAX_HEADROOM_SHARE * load)
    scale_out_target = replicas_for(load + headroom_runs, capacity_runs)
    scale_in_target = replicas_for(load + 2 * headroom_runs, capacity_runs)
    # A count between the two targets stays as it is, so that random variation does not add and remove pods.
    return max(scale_out_target, min(scale_in_target, ctx.current.replicas))


def _replicas_without_scout(ctx: DecisionContext, load: float, capacity_runs: int) -> int:
    """Return the replicas for the capacity, or slightly fewer if the pods may be overfilled."""
    for_capacity = replicas_for(load, capacity_runs)
    if not _may_overfill(ctx):
        return for_capacity
    for_overfilled_pods = replicas_for(load, MAX_OVERFILL_FACTOR * capacity_runs)
    if _sees_provider_calls(ctx.state.capacity):
        # The open provider calls show a ceiling within minutes, so the service may omit several pods at once.
        return for_overfilled_pods
    # Run times take longer to show a mistake, so the service omits at most one pod.
    return max(for_capacity - 1, for_overfilled_pods)


def _may_overfill(ctx: DecisionContext) -> bool:
    """Return whether every pod may have more than the capacity. A mistake would slow all runs of the service."""
    capacity = ctx.state.capacity
    capacity_runs, source = pod_capacity_with_source(capacity, ctx.policy.workers, ctx.applied_workers)

    # If the operator sees the open provider calls, they are the evidence (`knee`). Otherwise run times are (`proof`).
    if _sees_provider_calls(capacity):
        measured_runs = float(capacity.knee.runs)
        is_ceiling_suspected = capacity.knee.is_suspected
    else:
        measured_runs = capacity.proven_concurrency
        is_ceiling_suspected = is_doubtful(capacity.proof, capacity.proven_concurrency)

    # Whichever the evidence is, run times that rise in fuller pods may already be what limits the capacity.
    is_limited_by_run_times = source is Source.CURVE
    # Exploration pauses for a while after it has confirmed a ceiling, and after runs have failed.
    if is_ceiling_suspected or is_limited_by_run_times or is_paused(capacity, ctx.now):
        return False
    # The capacity may be a mere assumption. The pods go beyond it only once at least half of it has been measured.
    return measured_runs >= capacity_runs / 2


def _sees_provider_calls(capacity: Capacity) -> bool:
    """Return whether the operator knows how many calls to the model provider the pods have open."""
    return capacity.knee.runs != 0
