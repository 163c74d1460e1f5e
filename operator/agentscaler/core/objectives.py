"""How far the objectives are kept: how many runs wait for too long, and how fast failed ones use up the error budget.

The budget has two windows, as a burn-rate alert: the long one tells that it matters, the short one that it goes on. One
failed run of a quiet minute is no reason to keep pods, and neither is an outage that is over.
"""

from __future__ import annotations

from math import exp

from agentscaler.core.memory import LASTING_SECONDS, Ended, Lateness, Learned, Memory
from agentscaler.core.observation import SignalName
from agentscaler.core.scene import Scene
from agentscaler.core.values import replace

LATENESS_SECONDS = 24 * 3600.0
"""Half-life of late runs: the bursts of a day are remembered through its night."""
AIM, PRIOR_SECONDS = 0.7, 3600.0
"""Share of the promised lateness that is aimed at; the begin counts as an hour in which it was so."""
CAUTION = 2.0
"""By so many times at most the room for chance grows after late runs, or shrinks where none was."""


def caution(s: Scene) -> float:
    """Late runs over those that are aimed at. It is 1 at the begin, and where no wait is promised or told."""
    wait, lateness = s.policy.objectives.queue_wait, s.memory.learned.lateness
    if wait is None or not lateness.seconds:
        return 1.0
    aim, prior = AIM * (1.0 - wait.quantile), PRIOR_SECONDS * lateness.runs / lateness.seconds
    aimed_at = aim * (lateness.runs + prior)
    return max(1.0 / CAUTION, (lateness.late + aim * prior) / aimed_at) if aimed_at > 0 else 1.0


def count_late(s: Scene) -> Learned:
    """Take in the runs that began since the last decision; no reserve helps those that wait for a failing provider.

    Where no bucket ends at the objective their late share is estimated from the quantile: below the objective next to
    none were late; above it, the tail is taken for a power law. That is too little where a backlog made many late.
    """
    learned, promised, share = s.memory.learned, s.policy.objectives.queue_wait, s.value(SignalName.LATE_RATIO)
    rate, wait = s.value(SignalName.REQUEST_RATE_60), s.value(SignalName.QUEUE_WAIT)
    if promised is None or rate is None or wait is None or s.memory.replicas_before_outage:
        return learned
    if share is None:
        ratio = wait / promised.target_seconds
        share = min((1.0 - promised.quantile) * ratio * ratio, 0.5) if ratio > 1.0 else 0.0
    old, fade, runs = learned.lateness, 0.5 ** (s.elapsed / LATENESS_SECONDS), rate * s.elapsed
    lateness = Lateness(old.runs * fade + runs, old.late * fade + share * runs, old.seconds * fade + s.elapsed)
    return replace(learned, lateness=lateness)


def budget_burns(s: Scene) -> bool:
    """Whether runs fail faster than the objective allows, in the window of the signals and over about an hour."""
    promised, ended = s.policy.objectives.error_ratio, s.memory.ended
    if promised is None or s.amount(SignalName.ERROR_RATIO) <= promised:
        return False
    return ended.failed > promised * ended.runs or ended.runs == 0


def count_ended(s: Scene) -> Memory:
    """Take in the runs that have ended since the last decision."""
    old, elapsed = s.memory.ended, min(s.elapsed, 2.0 * s.policy.interval_seconds)
    fade, runs = exp(-elapsed / LASTING_SECONDS), s.amount(SignalName.REQUEST_RATE_60) * elapsed
    failed = runs * min(s.amount(SignalName.ERROR_RATIO), 1.0)
    return replace(s.memory, ended=Ended(fade * old.runs + runs, fade * old.failed + failed))
