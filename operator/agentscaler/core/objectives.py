"""How far the objectives are kept: how many runs wait for too long, and how fast failed ones use up the error budget.

The budget has two windows, as a burn-rate alert: the long one tells that it matters, the short one that it goes on. One
failed run of a quiet minute is no reason to keep pods, and neither is an outage that is over.
"""

from __future__ import annotations

from math import exp

from agentscaler.core.context import DecisionContext
from agentscaler.core.memory import LASTING_SECONDS, ControllerState, Ended, Lateness, Learned
from agentscaler.core.observation import SignalName
from agentscaler.core.values import replace

LATENESS_SECONDS = 24 * 3600.0
"""Half-life of late runs: the bursts of a day are remembered through its night."""
AIM, PRIOR_SECONDS = 0.7, 3600.0
"""Share of the promised lateness that is aimed at; the begin counts as an hour in which it was so."""
CAUTION = 2.0
"""By so many times at most the room for chance grows after late runs, or shrinks where none was."""


def caution(ctx: DecisionContext) -> float:
    """Late runs over those that are aimed at. It is 1 at the begin, and where no wait is promised or told."""
    wait, lateness = ctx.policy.objectives.queue_wait, ctx.memory.learned.lateness
    if wait is None or not lateness.seconds:
        return 1.0
    aim, prior = AIM * (1.0 - wait.quantile), PRIOR_SECONDS * lateness.runs / lateness.seconds
    aimed_at = aim * (lateness.runs + prior)
    return max(1.0 / CAUTION, (lateness.late + aim * prior) / aimed_at) if aimed_at > 0 else 1.0


def count_late(ctx: DecisionContext) -> Learned:
    """Take in the runs that began since the last decision; no reserve helps those that wait for a failing provider.

    Where no bucket ends at the objective their late share is estimated from the quantile: below the objective next to
    none were late; above it, the tail is taken for a power law. That is too little where a backlog made many late.
    """
    learned, objective, share = ctx.memory.learned, ctx.policy.objectives.queue_wait, ctx.value(SignalName.LATE_RATIO)
    rate, wait = ctx.value(SignalName.REQUEST_RATE_60), ctx.value(SignalName.QUEUE_WAIT)
    if objective is None or rate is None or wait is None or ctx.memory.replicas_before_outage:
        return learned
    if share is None:
        ratio = wait / objective.target_seconds
        share = min((1.0 - objective.quantile) * ratio * ratio, 0.5) if ratio > 1.0 else 0.0
    old, fade, runs = learned.lateness, 0.5 ** (ctx.elapsed / LATENESS_SECONDS), rate * ctx.elapsed
    lateness = Lateness(old.runs * fade + runs, old.late * fade + share * runs, old.seconds * fade + ctx.elapsed)
    return replace(learned, lateness=lateness)


def budget_burns(ctx: DecisionContext) -> bool:
    """Whether runs fail faster than the objective allows, in the window of the signals and over about an hour."""
    objective, ended = ctx.policy.objectives.error_ratio, ctx.memory.ended
    if objective is None or ctx.amount(SignalName.ERROR_RATIO) <= objective:
        return False
    return ended.failed > objective * ended.runs or ended.runs == 0


def count_ended(ctx: DecisionContext) -> ControllerState:
    """Take in the runs that have ended since the last decision."""
    old, elapsed = ctx.memory.ended, min(ctx.elapsed, 2.0 * ctx.policy.interval_seconds)
    fade, runs = exp(-elapsed / LASTING_SECONDS), ctx.amount(SignalName.REQUEST_RATE_60) * elapsed
    failed = runs * min(ctx.amount(SignalName.ERROR_RATIO), 1.0)
    return replace(ctx.memory, ended=Ended(fade * old.runs + runs, fade * old.failed + failed))
