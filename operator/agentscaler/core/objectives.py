"""How far the objectives are kept: how many runs wait for too long, and how fast failed ones use up the error budget.

The budget has two windows, as a burn-rate alert: the long one tells that it matters, the short one that it goes on. One
failed run of a quiet minute is no reason to keep pods, and neither is an outage that is over.
"""

from __future__ import annotations

from math import exp

from agentscaler.core.memory import Ended, Lateness
from agentscaler.core.observation import Observation, SignalName
from agentscaler.core.policy import Objectives
from agentscaler.core.scene import Scene

LATENESS_SECONDS = 24 * 3600.0
"""Half-life of late runs: the bursts of a day are remembered through its night."""
AIM, PRIOR_SECONDS = 0.7, 3600.0
"""Share of the promised lateness that is aimed at; the begin counts as an hour in which it was so."""
LEAST_CAUTION = 0.5
"""Where no run was late."""
BUDGET_SECONDS = 3600.0
"""The long window of the budget."""


def caution(objectives: Objectives, lateness: Lateness) -> float:
    """Late runs over those that are aimed at. It is 1 at the begin, and where no wait is promised or told."""
    wait = objectives.queue_wait
    if wait is None or not lateness.seconds:
        return 1.0
    aim, prior = AIM * (1.0 - wait.quantile), PRIOR_SECONDS * lateness.runs / lateness.seconds
    aimed_at = aim * (lateness.runs + prior)
    return max(LEAST_CAUTION, (lateness.late + aim * prior) / aimed_at) if aimed_at > 0 else 1.0


def budget_burns(s: Scene) -> bool:
    """Whether runs fail faster than the objective allows, in the window of the signals and over about an hour."""
    promised, short, ended = s.policy.objectives.error_ratio, s.value(SignalName.ERROR_RATIO), s.memory.ended
    if promised is None or short is None or short <= promised:
        return False
    return ended.failed > promised * ended.runs or ended.runs == 0


def count_ended(ended: Ended, seen: Observation, elapsed: float) -> Ended:
    """Take in the runs that have ended since the last decision."""
    keep, runs = exp(-elapsed / BUDGET_SECONDS), (seen.value(SignalName.REQUEST_RATE_60) or 0.0) * elapsed
    failed = runs * min(seen.value(SignalName.ERROR_RATIO) or 0.0, 1.0)
    return Ended(keep * ended.runs + runs, keep * ended.failed + failed)


def count_late(lateness: Lateness, objectives: Objectives, seen: Observation, elapsed: float) -> Lateness:
    """Take in the runs that began since the last decision."""
    rate, share = seen.value(SignalName.REQUEST_RATE_60), late_share(objectives, seen)
    if rate is None or share is None:
        return lateness
    fade, late = 0.5 ** (elapsed / LATENESS_SECONDS), share * rate * elapsed
    runs, seconds = lateness.runs * fade + rate * elapsed, lateness.seconds * fade + elapsed
    return Lateness(runs, lateness.late * fade + late, seconds)


def late_share(objectives: Objectives, seen: Observation) -> float | None:
    """Share of the runs of the window that waited longer than the objective allows.

    Where no bucket ends at the objective it is estimated from the quantile: below the objective next to none did; above
    it, the tail beyond the quantile is taken for a power law. That is too little where a backlog made many late.
    """
    wait, late = seen.value(SignalName.QUEUE_WAIT), seen.value(SignalName.LATE_RATIO)
    if objectives.queue_wait is None or wait is None:
        return None
    if late is not None:
        return late
    tail = 1.0 - objectives.queue_wait.quantile
    ratio = wait / objectives.queue_wait.target_seconds
    return min(tail * ratio * ratio, 0.5) if ratio > 1.0 else 0.0
