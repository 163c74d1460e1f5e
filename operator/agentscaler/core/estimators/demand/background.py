"""Runs that no request shows: the jobs of a queue worker, and work that continues after a response.

Gates estimate them from provider calls. Time in tools is invisible to a gate, and so is work that waits inside the
agent, so the estimate is a lower bound. It can add replicas and keep them, but never removes any.
"""

from __future__ import annotations

from math import ceil

from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import Health, SignalName

HEADROOM = 0.25
"""Share of spare capacity if no queue reports a backlog. Full pods then show no excess, so only this adds a pod."""


def runs(ctx: DecisionContext) -> float:
    """Return a lower bound of the background runs."""
    return ctx.observation.at_least(SignalName.BACKGROUND_RUNS) or 0.0


def has_failed(ctx: DecisionContext) -> bool:
    """Return whether the estimate exists but cannot be trusted."""
    name = SignalName.BACKGROUND_RUNS
    return ctx.value(name) is None and ctx.observation.signal(name).health is not Health.EMPTY


def busy_workers(ctx: DecisionContext, reported_jobs: float | None) -> int | None:
    """Return the most pods of a queue worker that can be busy, or None if the gates do not show which pods those are.

    Args:
        ctx: The context.
        reported_jobs: The running jobs according to the broker, if known. A job that makes no calls could be anywhere.
    """
    seen = ctx.value(SignalName.BACKGROUND_RUNS)
    if not ctx.target.worker_gate or seen is None or seen < (reported_jobs or 0.0):
        return None
    is_complete = ctx.amount(SignalName.PODS_REPORTING) >= min(ctx.target.ready_replicas, ctx.target.replicas)
    return ceil(seen) if is_complete else None
