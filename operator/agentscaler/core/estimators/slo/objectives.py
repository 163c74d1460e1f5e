"""Tracking of the objectives: how many runs wait too long, and how fast failed runs use up the error budget.

The budget has two windows, like a burn-rate alert. The long one shows that the failures matter, and the short one that
they continue. Neither one failed run in a quiet minute nor an outage that has ended is a reason to keep pods.
"""

from __future__ import annotations

from math import exp

from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.state import LASTING_SECONDS, RECENT_SECONDS, Ended, Lateness, Sample

LATENESS_SECONDS = 24 * 3600.0
"""Half-life of the count of late runs, so that the bursts of a day are still remembered after the night."""
AIM, PRIOR_SECONDS = 0.7, 3600.0
"""Share of the allowed late runs that the operator aims for, which leaves the rest for unforeseen load. The count
starts as if that aim had been met for this long, so that one bad first minute does not dominate it."""
CAUTION = 2.0
"""The largest factor by which headroom grows after many late runs. It shrinks by the same factor if no run is late,
which makes a smooth load cheaper."""


def caution(ctx: DecisionContext) -> float:
    """Return the ratio of late runs to the aim. It is 1 at first, and without a queue-wait objective or metric."""
    wait, lateness = ctx.policy.objectives.queue_wait, ctx.state.lateness
    if wait is None or not lateness.seconds:
        return 1.0
    aim, prior = AIM * (1.0 - wait.quantile), PRIOR_SECONDS * lateness.runs / lateness.seconds
    aimed_at = aim * (lateness.runs + prior)
    return max(1.0 / CAUTION, (lateness.late + aim * prior) / aimed_at) if aimed_at > 0 else 1.0


def count_late(ctx: DecisionContext) -> Lateness:
    """Count the runs that started since the last decision, except in a provider outage, when headroom does not help.

    If no histogram bucket ends at the objective, the share of late runs is estimated from the quantile. It is zero
    below the objective, and follows a power-law tail above it. That underestimates it if a backlog made many runs late.
    """
    old, objective, share = ctx.state.lateness, ctx.policy.objectives.queue_wait, ctx.value(SignalName.LATE_RATIO)
    rate, wait = ctx.value(SignalName.REQUEST_RATE_60), ctx.value(SignalName.QUEUE_WAIT)
    if objective is None or rate is None or wait is None or ctx.state.replicas_before_outage:
        return old
    if share is None:
        ratio = wait / objective.target_seconds
        share = min((1.0 - objective.quantile) * ratio * ratio, 0.5) if ratio > 1.0 else 0.0
    fade, runs = 0.5 ** (ctx.elapsed / LATENESS_SECONDS), rate * ctx.elapsed
    missed = share > 1.0 - objective.quantile
    return Lateness(
        old.runs * fade + runs,
        old.late * fade + share * runs,
        old.seconds * fade + ctx.sample_weight(fade) * ctx.elapsed / ctx.passes,
        old.episodes * fade + (missed and not 0 <= ctx.now - old.late_at < ctx.policy.window_seconds),
        ctx.now if missed else old.late_at,
    )


def budget_burns(ctx: DecisionContext) -> bool:
    """Return whether more runs fail than the objective allows, both in the metrics window and over about an hour."""
    objective, ended = ctx.policy.objectives.error_ratio, ctx.state.ended
    if objective is None or ctx.amount(SignalName.ERROR_RATIO) <= objective:
        return False
    return ended.failed > objective * ended.runs or ended.runs == 0


def count_ended(ctx: DecisionContext) -> Ended:
    """Count the runs that have completed since the last decision."""
    old, elapsed = ctx.state.ended, min(ctx.elapsed, 2.0 * ctx.passes * ctx.policy.interval_seconds)
    fade, runs = exp(-elapsed / LASTING_SECONDS), ctx.amount(SignalName.REQUEST_RATE_60) * elapsed
    failed = runs * min(ctx.amount(SignalName.ERROR_RATIO), 1.0)
    return Ended(fade * old.runs + runs, fade * old.failed + failed, _usual_seconds(ctx))


def _usual_seconds(ctx: DecisionContext) -> Sample | None:
    backlog, held = ctx.state.backlog, ctx.state.ended.usual_seconds
    if backlog is not None and backlog.workers:  # concurrency is limited, or the limit has just ended
        return Sample(ctx.now, backlog.usual_seconds) if backlog.usual_seconds else None
    return held if held is not None and 0 <= ctx.now - held.at < RECENT_SECONDS else None
