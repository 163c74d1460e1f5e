"""The budget for runs that scale-in interrupts ("cuts") because they outlast the pod's termination grace period."""

from __future__ import annotations

from collections.abc import Iterable
from math import ceil, exp, sqrt

from agentscaler.core.estimators.demand import queue
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.state import LASTING_SECONDS
from agentscaler.core.model.target import PodLoad, Removal
from agentscaler.core.model.values import last_result

CUT_SHARE = 0.0004
"""Share of runs that scale-in may interrupt: a 25th of the error budget of a 99 % SLO. It accrues for up to an hour."""
MAX_DRAIN_SECONDS = 12 * 3600.0
"""In this time the budget grows by at least one run, or by a whole pod's runs if no run ever ends."""


@last_result
def cut_runs(ctx: DecisionContext) -> float:
    """Return the number of runs that removing the least loaded pod is expected to interrupt."""
    if ctx.work is None or not ctx.work.running:
        return 0.0
    mean = ctx.work.running * _pods_per_run(ctx) / ctx.serving_pods
    return outlasting_share(ctx) * max(mean - sqrt(mean), mean / 2)


def outlasting_share(ctx: DecisionContext) -> float:
    """Return the share of in-flight runs that would outlast the grace period; 1 if nothing is known about them."""
    if ctx.has_only_gauge and not ctx.value(SignalName.SERVICE_TIME):
        return 0.0 if queue.finishes_jobs(ctx) else 1.0  # durations are unknown, so only the user can tell
    if ctx.work is None or not ctx.work.running:
        return max(_share_by_duration(ctx), 0.0) if ctx.value(SignalName.SERVICE_TIME) else 1.0
    return max(_share_by_duration(ctx), _share_by_throughput(ctx, ctx.work.running), 0.0)


def is_share_measured(ctx: DecisionContext) -> bool:
    """Return whether run durations give `outlasting_share`. Otherwise it is a precaution, which may be far too high."""
    return bool(ctx.value(SignalName.SERVICE_TIME)) and _share_by_duration(ctx) >= outlasting_share(ctx)


def has_background_work(ctx: DecisionContext, pods: Iterable[PodLoad]) -> bool:
    """Return whether the pods report work beyond the service's in-flight runs. Its duration is not measured."""
    return sum(pod.runs for pod in pods) >= ctx.amount(SignalName.IN_FLIGHT) + 1


def leaving_pods(removal: Removal) -> tuple[PodLoad, ...]:
    """Return the pods in the order of their removal. If that is unknown, assume the worst: the busiest go first."""
    if removal.ordered:
        return removal.pods
    return tuple(sorted(removal.pods, key=lambda pod: (not pod.has_sessions, -pod.runs, pod.name)))


def drainable_pods(ctx: DecisionContext, removal: Removal) -> int:
    """Count the first `leaving_pods` that are idle, or whose runs can drain within the budget."""
    share, cuts = outlasting_share(ctx), 0.0
    has_background = has_background_work(ctx, removal.pods)
    for count, pod in enumerate(leaving_pods(removal)):
        cuts += share * pod.runs
        if pod.has_sessions or (pod.runs and has_background) or cuts > ctx.state.cut_tokens:
            return count
    return len(removal.pods)


def idle_pods(ctx: DecisionContext) -> int:
    """Return the number of replicas that certainly have no runs. Scale-in removes them first."""
    if ctx.work is None:
        return 0
    # The runs of the busiest pod occupy only that pod. This matters most where no busy pod can be removed.
    together = max(ctx.work.busiest - 1.0, 0.0) if ctx.has_only_gauge else 0.0
    return unstarted_replicas(ctx) + max(ctx.serving_pods - ceil(ctx.work.load * _pods_per_run(ctx) - together), 0)


def _pods_per_run(ctx: DecisionContext) -> float:
    """Return how many pods a run depends on. One that a gate has passed to a peer also ends with the first pod."""
    ending = ctx.amount(SignalName.REQUEST_RATE_300)
    return 1.0 + (min(ctx.amount(SignalName.SHARED_RUN_RATE) / ending, 1.0) if ending else 0.0)


def tokens_after(ctx: DecisionContext, gone: int) -> float:
    """Return the budget after this decision: completed runs add to it, and the `gone` removed pods spend it."""
    earned, each = CUT_SHARE * ctx.amount(SignalName.REQUEST_RATE_60), cut_runs(ctx)
    # A small service earns too little ever to remove a pod. Runs that do end are healthy sessions, and are spared.
    floor = (min(each, 1.0) if ctx.amount(SignalName.REQUEST_RATE_600) else each) / MAX_DRAIN_SECONDS
    if ctx.has_only_gauge and not ctx.value(SignalName.SERVICE_TIME):
        floor = 0.0  # a gauge alone does not show that runs never end
    tokens = ctx.state.cut_tokens + max(earned, floor) * ctx.elapsed
    return max(min(tokens - _spent(ctx, gone, each), max(1.5 * each, earned * LASTING_SECONDS)), 0.0)


def _spent(ctx: DecisionContext, gone: int, each: float) -> float:
    """Return the number of runs that removing `gone` pods is expected to interrupt."""
    if ctx.target.removal is None:
        return each * max(gone - idle_pods(ctx), 0)
    return outlasting_share(ctx) * sum(pod.runs for pod in leaving_pods(ctx.target.removal)[: max(gone, 0)])


def unstarted_replicas(ctx: DecisionContext) -> int:
    """Count the replicas that have never been ready: Pending, starting, or not even created.

    A pod that lost readiness may still have runs. Without the list of pods, the two cannot be told apart.
    """
    if not ctx.target.pods:
        return 0
    return max(ctx.target.replicas - ctx.serving_pods - sum(pod.was_ready for pod in ctx.target.pods), 0)


def _share_by_duration(ctx: DecisionContext) -> float:
    """Estimate the share of in-flight runs that outlast the grace period g, from the durations D of completed runs.

    By renewal theory (residual life) it is 1 - E[min(D, g)] / E[D].
    """
    service = ctx.value(SignalName.SERVICE_TIME)
    return 1.0 - _work_within_grace(ctx, service) / service if service else 0.0


def _share_by_throughput(ctx: DecisionContext, running: float) -> float:
    """Estimate the same share from how many runs complete within one grace period. It is negative for short runs.

    Few long sessions end in ten minutes, and those may all be short ones. Their durations then say nothing about the
    sessions that are still open, but their number does.
    """
    rate = ctx.value(SignalName.REQUEST_RATE_600)
    return 0.0 if rate is None else 1.0 - rate * ctx.target.grace_seconds / running


def _work_within_grace(ctx: DecisionContext, service_seconds: float) -> float:
    """Return E[min(D, g)]: the area under the durations' survival curve, which is exponential without a histogram."""
    buckets, grace = ctx.observation.service_buckets, ctx.target.grace_seconds
    if len(buckets) < 2 or buckets[-1][1] <= 0:
        return service_seconds * (1.0 - exp(-grace / service_seconds))
    area, bound, below = 0.0, 0.0, 0.0
    for upper, share in buckets:
        if upper > grace:  # toward an infinite bound the share stays constant
            return area + (grace - bound) * (1.0 - below - (share - below) * (grace - bound) / (upper - bound) / 2)
        area, bound, below = area + (upper - bound) * (1.0 - (below + share) / 2), upper, share
    return area + (grace - bound) * (1.0 - below)
