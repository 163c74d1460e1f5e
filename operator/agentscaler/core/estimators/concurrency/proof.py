"""The proof that a concurrency is harmless: runs that met it were as fast as recent runs that met less.

Within one cohort, a flat curve proves nothing, because runs that share a CPU slow down together. The proof therefore
compares across the last few cohorts. A slow provider then looks like a ceiling, but it only delays the proof. Ceilings
come from `curve`, which the provider's speed does not affect.
"""

from __future__ import annotations

from itertools import takewhile
from math import exp, inf, log, sqrt

from agentscaler.core.estimators.concurrency.curve import ONE_COHORT, PLAUSIBLE, TIED, errors
from agentscaler.core.model.cohort import LEVELS, Cohort, Level
from agentscaler.core.model.observation import NOISE_SIGMAS
from agentscaler.core.model.state import Curve

KEEP = 0.8
"""The weight that earlier runs keep with each new cohort."""
ONE_RUN = 0.3
"""The most that one run adds to a score, so that a few lucky runs prove nothing."""
CHANGE, MIN_LOG_SPEED = 0.15, 0.3
"""A cohort proves nothing if its mean log speed has fallen by the first value plus noise. The same holds below the
second value, where many runs outlast the horizon."""


def update(
    scores: tuple[float, ...], recent: tuple[Level, ...], cohort: Cohort, variance: float, *, has_quick: bool = False
) -> tuple[float, ...]:
    """Add a cohort to the scores: for each of `LEVELS`, how much more likely a flat curve is than a ceiling there.

    With quick calls, nothing is proven while fuller pods seem faster. Delayed quick calls look like fast long runs.
    """
    if not cohort.levels or not cohort.squares:
        return scores
    scores = scores if len(scores) == len(LEVELS) else (0.0,) * len(LEVELS)
    joined = _joined(recent, cohort)
    added = [both - old for both, old in zip(errors(joined), errors(recent), strict=True)]
    speed, runs = _mean_log_speed(cohort.levels), _runs(cohort.levels)
    fall = _mean_log_speed(recent) - speed if recent else 0.0
    has_changed = fall > CHANGE + sqrt(variance / runs) or (has_quick and _speeds_up(joined, variance))
    most = 0.0 if has_changed or speed < MIN_LOG_SPEED else min(ONE_RUN * runs, ONE_COHORT)
    gains = (min(max((each - added[-1]) / (2 * variance), -ONE_COHORT), most) for each in added)
    return tuple(min(max(old + gain, -PLAUSIBLE), 2 * ONE_COHORT) for old, gain in zip(scores, gains, strict=True))


def proven(scores: tuple[float, ...], before: float) -> float:
    """Return the concurrency that is harmless: the lowest level from `before` on that may still be a ceiling."""
    candidates = [(level, score) for level, score in zip(LEVELS, scores, strict=False) if level >= before]
    cleared = len(list(takewhile(lambda each: each[1] >= PLAUSIBLE, candidates[:-1])))
    return float(candidates[cleared][0]) if cleared else before


def contradicted(scores: tuple[float, ...], curve: Curve) -> float:
    """Return the lowest level at which both comparisons favor a ceiling. A proof from a few runs can be mere luck."""
    both = zip(LEVELS, scores, curve.scores, strict=False)
    return next(
        (level for level, here, there in both if here < -PLAUSIBLE / 2 and there > curve.scores[-1] + TIED), inf
    )


def chance(scores: tuple[float, ...], proven: float) -> float:
    """Return how likely runs above the proven concurrency are no slower. It is 1 before any run has been counted."""
    lowest = next((score for level, score in zip(LEVELS, scores, strict=False) if level >= proven), inf)
    return 1.0 / (1.0 + exp(-max(lowest, -PLAUSIBLE)))


def is_doubtful(scores: tuple[float, ...], proven: float) -> bool:
    """Return whether runs above the proven concurrency have been slower, for whatever reason."""
    return any(level >= proven and score < -PLAUSIBLE / 2 for level, score in zip(LEVELS, scores, strict=False))


def slower_above(scores: tuple[float, ...], proven: float) -> float:
    """Return the lowest unproven level above which runs have clearly been slower, or infinity."""
    return next((x for x, score in zip(LEVELS, scores, strict=False) if x >= proven and score <= -PLAUSIBLE), inf)


def remembered(recent: tuple[Level, ...], cohort: Cohort) -> tuple[Level, ...]:
    """Return the recent runs after one more cohort."""
    if not cohort.squares:
        return recent
    faded = (Level(each.concurrency, KEEP * each.runs, KEEP * each.log_speed) for each in _joined(recent, cohort))
    return tuple(level for level in faded if level.runs > 0.05)


def stretched(recent: tuple[Level, ...], factor: float) -> tuple[Level, ...]:
    """Return the recent runs with their speeds for a horizon that is longer by a factor."""
    return tuple(Level(each.concurrency, each.runs, each.log_speed + each.runs * log(factor)) for each in recent)


def _joined(recent: tuple[Level, ...], cohort: Cohort) -> tuple[Level, ...]:
    return Cohort(0.0, 0.0, recent).joined(cohort).levels


def _speeds_up(levels: tuple[Level, ...], variance: float) -> bool:
    """Return whether the runs above some level are faster than the others by more than chance explains."""
    splits = ((levels[:index], levels[index:]) for index in range(1, len(levels)))
    return any(
        _mean_log_speed(high) - _mean_log_speed(low)
        > CHANGE + NOISE_SIGMAS * sqrt(variance / _runs(low) + variance / _runs(high))
        for low, high in splits
    )


def _runs(levels: tuple[Level, ...]) -> float:
    return sum(level.runs for level in levels)


def _mean_log_speed(levels: tuple[Level, ...]) -> float:
    return sum(level.log_speed for level in levels) / _runs(levels)
