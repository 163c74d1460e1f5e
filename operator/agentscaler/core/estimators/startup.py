"""How long pods take to start, and whether requested pods become ready."""

from __future__ import annotations

from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.state import RECENT_SECONDS, Startup
from agentscaler.core.model.target import Pod
from agentscaler.core.model.values import replace

OVERDUE_START_UPS, MIN_OVERDUE_SECONDS = 3.0, 120.0
"""A pod is overdue after this many times the usual startup time, but not before this many seconds."""


def starting_pods(ctx: DecisionContext) -> list[Pod]:
    """Return the pods that have never been ready."""
    return [pod for pod in ctx.target.pods if pod.ready_at is None and not pod.was_ready]


def learn_startup(ctx: DecisionContext) -> Startup:
    """Update the startup time, erring high: it moves halfway toward a slower start and a fifth toward a faster one."""
    estimate, seen = ctx.state.startup.seconds, ctx.state.startup.seen_at
    for ready_at, created_at in _first_ready_times(ctx):
        took = max(1.0, ready_at - created_at)
        incident = took > RECENT_SECONDS or _is_straggler(ctx, created_at, took)
        if ready_at > seen and not incident:
            estimate += (took - estimate) * (0.5 if took > estimate else 0.2)
        seen = max(seen, ready_at)
    return Startup(estimate, seen)


def _is_straggler(ctx: DecisionContext, created_at: float, took: float) -> bool:
    """Return whether a pod was overdue although at least half of its batch and of the newer pods started in time.

    Such a pod waited for something else, usually for room on a node. If most pods wait, that is the startup time.
    """
    allowed = overdue_after_seconds(ctx.state.startup)
    batch = [pod for pod in ctx.target.pods if pod.created_at >= created_at - ctx.policy.interval_seconds]
    in_time = sum(pod.ready_at is not None and pod.ready_at - pod.created_at <= allowed for pod in batch)
    return took > allowed and 2 * in_time >= len(batch)


def _first_ready_times(ctx: DecisionContext) -> list[tuple[float, float]]:
    """Return (ready time, creation time) of the pods that became ready for the first time since the last decision.

    Kubernetes keeps only the latest Ready transition, and every failed readiness probe or restart moves it.
    """
    starting, since = set(ctx.state.starting_pods), int(ctx.state.decided_at)  # creation times are whole seconds
    return sorted(
        (pod.ready_at, pod.created_at)
        for pod in ctx.target.pods
        if pod.ready_at is not None and not pod.restarted and (pod.name in starting or pod.created_at >= since)
    )


def overdue_after_seconds(startup: Startup) -> float:
    """Return the age at which a pod that has never been ready is overdue."""
    return max(MIN_OVERDUE_SECONDS, OVERDUE_START_UPS * startup.seconds)


def is_rollout_stalled(ctx: DecisionContext) -> bool:
    """Return whether old pods serve because the new ones do not start, and more old pods could be created.

    A StatefulSet creates only pods of its new revision, so a working pod that it removes does not come back.
    """
    has_old_pods = ctx.target.old_ready_replicas > 0 and not ctx.target.ignores_readiness
    return has_old_pods and (ctx.target.cannot_create_pods or late_pod(ctx) is not None)


def late_pod(ctx: DecisionContext) -> Pod | None:
    """Return a pod whose problem shows that more pods would not become ready either, or None.

    A pod is only broken in itself if a newer pod, or most of its batch, became ready. The exception is a pod that
    stays unschedulable: the scheduler keeps retrying it, so there is no room for another one like it.
    """
    if ctx.target.ready_replicas >= ctx.target.replicas:
        return None
    pods, starting, max_age = ctx.target.pods, starting_pods(ctx), overdue_after_seconds(ctx.state.startup)
    overdue = [pod for pod in starting if ctx.now - pod.created_at > max_age]
    if unschedulable := [pod for pod in overdue if pod.problem.startswith("Unschedulable")]:
        return unschedulable[0]
    newest_started = max((pod.created_at for pod in pods if pod.ready_at is not None or pod.was_ready), default=0.0)
    missing = [pod for pod in starting if pod.created_at >= newest_started]
    if 2 * len(missing) < sum(pod.created_at >= newest_started for pod in pods):
        return None
    late = (pod for pod in missing if pod.problem or ctx.now - pod.created_at > max_age)
    slow = "startup is taking much longer than usual"
    return next((pod if pod.problem else replace(pod, problem=slow, problem_kind=slow) for pod in late), None)
