"""Whether waiting can explain a missed latency objective. If the pods measure it, that saves an experiment."""

from __future__ import annotations

from math import sqrt
from statistics import fmean

from agentscaler.core.estimators.concurrency.capacity import ceiling
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import NOISE_SIGMAS, SignalName

MARGIN = 0.9
"""The objective is out of reach if even this share of the latency without waiting exceeds it."""


def is_out_of_reach(ctx: DecisionContext) -> bool:
    """Return whether the objective would clearly be missed even without waiting, in a queue or inside the agent.

    After a scale-out, the latency still covers runs that waited in fuller pods, which the concurrency no longer shows.
    """
    objective, capacity = ctx.policy.objectives.latency, ctx.state.capacity
    if objective is None or not capacity.counted:
        return False
    settling = ctx.policy.window_seconds + ctx.state.startup.seconds
    if any(each.amount > 0 and ctx.now - each.at < settling for each in ctx.state.changes):
        return False
    mean = max(fmean([each.running / max(each.pods, 1.0) for each in ctx.state.work] or [0.0]), 0.0)
    busy = mean + NOISE_SIGMAS * sqrt(mean)  # what the slowest few percent of the runs meet
    harmless = ceiling(ctx) or max(capacity.proven_concurrency, capacity.knee.runs, 1.0)
    unqueued = ctx.amount(SignalName.LATENCY) - ctx.amount(SignalName.QUEUE_WAIT)
    return MARGIN * unqueued / max(busy / harmless, 1.0) > objective.target_seconds
