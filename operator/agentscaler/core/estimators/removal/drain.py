"""How many pods may a scale-in remove without interrupting too many runs?

A removed pod has its termination grace period to finish its runs. A run that takes longer is interrupted, or *cut*. The
operator limits the cut runs with a token bucket, the *cut budget*, in which one token pays for one cut run. Every
completed run adds a small share of a token. Removing a pod *costs* the runs that this is expected to cut, and has to
wait until the budget has that many tokens. Idle pods cost nothing.

Invariant: as far as the estimates hold, scale-in cuts at most `CUT_SHARE` of all runs, or one run in 12 hours if that
is more. If no run ever ends, it removes one pod in that time.

Example: 5 pods have 45 runs, and a fifth of them would outlast the grace period. The least loaded pod has about
9 - sqrt(9) = 6 runs, so its removal cuts 1.2 runs. At 2 completed runs per second, the budget earns that in 25 minutes.

Terms:

- The *outlasting share* is the share of the runs in flight that would still be running after the grace period.
  `outlasting` estimates it.
- Pods have *only a gauge* if they export their runs in flight, but nothing about completed runs.
- A *session* is the state of a client that lives in one pod between requests. It is lost with the pod.
- *Background work* continues after a response, or has no request at all.
"""

from __future__ import annotations

from math import ceil, sqrt

from agentscaler.core.estimators.removal.outlasting import (
    has_background_work,
    outlasting_share,
    reports_no_completed_runs,
)
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.state import LONG_TERM_SECONDS
from agentscaler.core.model.target import PodLoad, Removal
from agentscaler.core.model.values import last_result

CUT_SHARE = 0.0004
"""The share of all runs that scale-in may cut: a 25th of the error budget of a 99 % SLO."""

MAX_DRAIN_SECONDS = 12 * 3600.0
"""The time in which the budget earns at least one run, or the cost of a whole pod if no run ever ends.

Without this minimum, a service with few completed runs would earn too little ever to remove a pod.
"""

MAX_SAVED_REMOVALS = 1.5
"""The budget can save up the cost of this many pods, or what it earns in an hour if that is more.

The cost of a pod fluctuates with the load. A limit of exactly one pod would shrink the savings whenever the cost falls,
and they would be too small when it rises again.
"""


# What the removal of a pod costs


@last_result
def cut_runs(ctx: DecisionContext) -> float:
    """Return the number of runs that removing the least loaded pod is expected to cut."""
    work = ctx.work
    if work is None or not work.running:
        return 0.0
    mean_runs = work.running * _pods_per_run(ctx) / ctx.serving_pods
    # Runs reach pods at random, so the least loaded pod is about one standard deviation, sqrt(mean), below the mean.
    # For a small mean, that formula gives nearly 0 or less, so half of the mean is the minimum.
    runs_of_least_loaded_pod = max(mean_runs - sqrt(mean_runs), mean_runs / 2)
    return outlasting_share(ctx) * runs_of_least_loaded_pod


def _pods_per_run(ctx: DecisionContext) -> float:
    """Return on how many pods a run depends on average, from 1 to 2.

    With a shared queue, the gate of a full pod passes a run to another pod, and relays the response. The removal of
    either pod then cuts the run.
    """
    completion_rate = ctx.amount(SignalName.REQUEST_RATE_300)
    if not completion_rate:
        return 1.0
    passed_share = min(ctx.amount(SignalName.SHARED_RUN_RATE) / completion_rate, 1.0)
    return 1.0 + passed_share


# Pods that cost nothing


def idle_pods(ctx: DecisionContext) -> int:
    """Return the number of replicas that certainly have no runs, because there are fewer runs than pods.

    For example, 5 pods have 3 runs, so at least 2 pods are idle.
    """
    work = ctx.work
    if work is None:
        return 0
    # At worst, each run occupies a pod of its own. If the busiest pod has all 3 runs of the example, however, 4 pods
    # are idle. This better bound is used for pods that have only a gauge. Their budget earns nothing, so idle pods may
    # be the only ones that can ever be removed.
    runs_that_share_a_pod = max(work.busiest - 1.0, 0.0) if ctx.has_only_gauge else 0.0
    max_busy_pods = ceil(work.load * _pods_per_run(ctx) - runs_that_share_a_pod)
    return unstarted_replicas(ctx) + max(ctx.serving_pods - max_busy_pods, 0)


def unstarted_replicas(ctx: DecisionContext) -> int:
    """Count the replicas that have never been ready: Pending, starting, or not even created.

    A pod that has lost readiness may still have runs. Without the list of pods, the two cannot be told apart.
    """
    if not ctx.target.pods:
        return 0
    lost_readiness = sum(pod.was_ready for pod in ctx.target.pods)
    return max(ctx.target.replicas - ctx.serving_pods - lost_readiness, 0)


# Workloads whose controller chooses the pods to remove, such as a StatefulSet. A `Removal` lists the candidates.


def leaving_pods(removal: Removal) -> tuple[PodLoad, ...]:
    """Return the pods in the order of their removal.

    If that is unknown, assume the worst: pods with sessions are removed first, and then the busiest.
    """
    if removal.ordered:
        return removal.pods
    return tuple(sorted(removal.pods, key=lambda pod: (not pod.has_sessions, -pod.runs, pod.name)))


def drainable_pods(ctx: DecisionContext, removal: Removal) -> int:
    """Return how many pods a scale-in may remove, if the workload's controller removes them in its own order.

    The count stops at the first pod that has sessions or background work, or that the budget cannot pay for. No later
    pod can be removed without that one.

    For example, the next three pods have 0, 2 and 10 runs, and the outlasting share is 0.1. A budget of 0.5 runs pays
    for the first two pods, which cost 0.2 together, but not for the third.
    """
    share = outlasting_share(ctx)
    may_run_in_background = has_background_work(ctx, removal.pods)

    expected_cut_runs = 0.0
    for pods_before, pod in enumerate(leaving_pods(removal)):
        expected_cut_runs += share * pod.runs
        has_work_of_unknown_length = pod.has_sessions or (pod.runs and may_run_in_background)
        if has_work_of_unknown_length or expected_cut_runs > ctx.state.cut_budget_runs:
            return pods_before
    return len(removal.pods)


# The budget


def cut_budget_after(ctx: DecisionContext, removed_pods: int) -> float:
    """Return the budget after a decision that removes this many pods. The number is negative for a scale-out."""
    cost_per_pod = cut_runs(ctx)
    earned_per_second = CUT_SHARE * ctx.amount(SignalName.REQUEST_RATE_60)
    income_per_second = max(earned_per_second, _min_income_per_second(ctx, cost_per_pod))

    spent_tokens = _cost_of_removal(ctx, removed_pods, cost_per_pod)
    tokens = ctx.state.cut_budget_runs + income_per_second * ctx.elapsed - spent_tokens
    max_tokens = max(MAX_SAVED_REMOVALS * cost_per_pod, earned_per_second * LONG_TERM_SECONDS)
    return max(min(tokens, max_tokens), 0.0)


def _min_income_per_second(ctx: DecisionContext, cost_per_pod: float) -> float:
    """Return the tokens that the budget gains per second even if few runs complete."""
    if reports_no_completed_runs(ctx):
        # A gauge does not show whether runs end. The runs may all be healthy, so none may be cut.
        return 0.0
    # If some runs end, the agent works, and its long runs are probably wanted. Only one of them may then be cut in
    # `MAX_DRAIN_SECONDS`. If no run ends, the runs probably hang, and all runs of one pod may be cut in that time.
    some_runs_end = bool(ctx.amount(SignalName.REQUEST_RATE_600))
    runs = min(cost_per_pod, 1.0) if some_runs_end else cost_per_pod
    return runs / MAX_DRAIN_SECONDS


def _cost_of_removal(ctx: DecisionContext, removed_pods: int, cost_per_pod: float) -> float:
    """Return the number of runs that removing this many pods is expected to cut."""
    removal = ctx.target.removal
    if removal is None:  # The operator chooses the pods, and removes idle ones first.
        return cost_per_pod * max(removed_pods - idle_pods(ctx), 0)
    leaving = leaving_pods(removal)[: max(removed_pods, 0)]
    return outlasting_share(ctx) * sum(pod.runs for pod in leaving)
