"""The concurrency per pod that the latency objective allows.

More pods remove only waiting: in a pod's queue, or inside the agent above its concurrency ceiling. The limit therefore
falls while the objective is missed and waiting can explain that, and it rises again otherwise.
"""

from __future__ import annotations

from math import sqrt
from statistics import fmean

from agentscaler.core.estimators import provider
from agentscaler.core.estimators.capacity import ceiling
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import NOISE_SIGMAS, SignalName
from agentscaler.core.model.state import LatencyLimit

TIGHTEN, RELAX, MARGIN = 0.8, 1.05, 0.9
"""Factors by which the limit falls and rises in one step. It does not rise while latency is between the third value, as
a share of the target, and the target. Steps are one metrics window plus one pod startup apart."""
MIN_CONCURRENCY = 0.25
"""The lowest limit. Below it, pods are mostly idle, and more of them remove hardly any waiting."""


def is_missed(ctx: DecisionContext) -> bool:
    """Return whether the latency objective is missed."""
    objective = ctx.policy.objectives.latency
    return objective is not None and ctx.amount(SignalName.LATENCY) > objective.target_seconds


def is_out_of_reach(ctx: DecisionContext) -> bool:
    """Return whether the objective would clearly be missed even without waiting.

    After a scale-out, the latency still covers runs that waited in fuller pods, which the concurrency no longer shows.
    """
    objective, settling = ctx.policy.objectives.latency, _settling_seconds(ctx)
    if objective is None or any(each.amount > 0 and ctx.now - each.at < settling for each in ctx.state.changes):
        return False
    return MARGIN * _unloaded_seconds(ctx) > objective.target_seconds


def learn_latency_limit(ctx: DecisionContext) -> LatencyLimit | None:
    """Move the limit by one step, once the signals show the effect of the last one."""
    objective, limit, work = ctx.policy.objectives.latency, ctx.state.latency_limit, ctx.work
    if objective is None or (limit is not None and not limit.concurrency > 0):
        return None
    latency, pause = ctx.value(SignalName.LATENCY), _settling_seconds(ctx)
    if work is None or not work.certain or latency is None or (limit and 0 <= ctx.now - limit.at < pause):
        return limit
    concurrency = _concurrency(ctx)
    if _unloaded_seconds(ctx) <= objective.target_seconds < latency:
        # Pods are already added for a surge, and they do not help against a failing or saturated dependency.
        is_new = ctx.known_for_seconds < ctx.policy.window_seconds
        if work.surge or is_new or provider.is_failing(ctx) or ctx.state.backlog is not None:
            return limit
        return LatencyLimit(max(TIGHTEN * (limit.concurrency if limit else concurrency), MIN_CONCURRENCY), ctx.now)
    if limit is None or MARGIN * objective.target_seconds < latency <= objective.target_seconds:
        return limit
    relaxed = limit.concurrency / TIGHTEN if is_missed(ctx) else RELAX * limit.concurrency
    return LatencyLimit(relaxed, ctx.now) if relaxed < (ctx.applied_workers or 2 * concurrency) else None


def _settling_seconds(ctx: DecisionContext) -> float:
    """Return the time after which the latency shows the effect of added pods."""
    return ctx.policy.window_seconds + ctx.state.startup.seconds


def _unloaded_seconds(ctx: DecisionContext) -> float:
    """Return the latency without the waiting that is measured or still plausible."""
    capacity, mean = ctx.state.capacity, _concurrency(ctx)
    busy = mean + NOISE_SIGMAS * sqrt(mean)  # what the slowest few percent of the runs meet
    harmless = ceiling(ctx) or (max(capacity.proven_concurrency, capacity.knee.runs, 1.0) if capacity.counted else busy)
    slowdown = busy / harmless if busy > harmless else 1.0
    return (ctx.amount(SignalName.LATENCY) - ctx.amount(SignalName.QUEUE_WAIT)) / slowdown


def _concurrency(ctx: DecisionContext) -> float:
    """Return the mean runs per pod in the last minute."""
    return max(fmean([each.running / max(each.pods, 1.0) for each in ctx.state.work] or [0.0]), 0.0)
