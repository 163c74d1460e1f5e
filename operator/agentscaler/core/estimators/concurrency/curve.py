"""The concurrency curve: how the duration of a run depends on the runs that it met in its pod.

Below the concurrency ceiling, it does not. Above the ceiling, duration grows in proportion:

    log duration = level of the moment + log max(1, concurrency / ceiling) + noise

Runs are compared only within a cohort, so a slow provider or a change in the mix of work moves only the level of the
moment. Each of `LEVELS` is a candidate for the ceiling, and the last one stands for no ceiling. The score of a
candidate is its log likelihood relative to the best candidate.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import pairwise
from math import inf, log
from typing import NamedTuple

from agentscaler.core.model.cohort import LEVELS, Cohort, Level
from agentscaler.core.model.state import Curve, Point

CERTAIN, PLAUSIBLE, TIED = 9.0, 3.0, 0.5
"""How far a candidate is behind the best one. Beyond the first value, it is ruled out. Within the second, it is
plausible. Within the third, it is as good as the best."""
ONE_COHORT, FLOOR = 4.0, 14.0
"""The most that one cohort can separate two candidates, because the onset of a slowdown looks like a ceiling for one
cohort. A candidate falls behind by at most the second value, because agents change."""
HALF_LIFE_RUNS, MIN_VARIANCE = 500.0, 0.05
"""The estimate of the noise and the points that `explain` shows lose half of their weight in this many runs. Durations
are assumed to vary at least this much, because the curve of a real agent has no sharp bend."""

_LOG_MIDDLE = {high: log((low + 1 + high) / 2) for low, high in pairwise((0, *LEVELS))}
"""The logarithm of the typical concurrency of each level."""


class _Fit(NamedTuple):
    """How well one candidate explains a cohort."""

    error: float
    """The sum of the squared residuals."""
    log_speed: float
    """The level of the moment: the mean log speed of a run below the ceiling."""


def assumed(proven: float, ceiling: int | None) -> Curve:
    """Return a curve that agrees with results whose evidence is gone. A few cohorts can overturn it."""
    if ceiling is None:
        lowest = max((level for level in LEVELS if level <= proven), default=1)
        return Curve(tuple(0.0 if level >= lowest else -ONE_COHORT for level in LEVELS))
    nearest = _nearest(ceiling)
    return Curve(tuple(0.0 if index == nearest else -ONE_COHORT for index in range(len(LEVELS))))


def opened(curve: Curve) -> Curve:
    """Return the curve with most of its evidence against ceilings dropped. Evidence for a ceiling stays."""
    if not is_usable(curve):
        return curve
    return replace(curve, scores=tuple(max(score, curve.scores[-1] - ONE_COHORT) for score in curve.scores))


def is_usable(curve: Curve) -> bool:
    """Return whether a curve has a score for each candidate. Stored state may have been edited."""
    scored = len(curve.scores) == len(LEVELS) and all(-FLOOR <= score <= 0 for score in curve.scores)
    return scored and max(curve.scores) == 0 and curve.freedom > 0 and all(each.runs > 0 for each in curve.points)


def update(curve: Curve, cohort: Cohort) -> Curve:
    """Return the curve with the evidence of one more cohort."""
    runs = sum(level.runs for level in cohort.levels)
    if runs < 2 or not cohort.squares:  # runs that all outlasted the horizon have no known duration
        return curve
    fits = _fits(cohort)
    least, keep = min(fit.error for fit in fits), 0.5 ** (runs / HALF_LIFE_RUNS)
    squares, freedom = keep * curve.squares + max(least, 0.0), keep * curve.freedom + runs - 1
    losses = [(fit.error - least) / (2 * variance(Curve((), squares, freedom))) for fit in fits]
    raw = [score - ONE_COHORT * loss / (ONE_COHORT + loss) for score, loss in zip(curve.scores, losses, strict=True)]
    best = max(range(len(raw)), key=lambda index: (raw[index], index))
    scores = tuple(max(score - raw[best], -FLOOR) for score in raw)
    return Curve(scores, squares, freedom, _points(curve.points, cohort, fits[best].log_speed))


def variance(curve: Curve) -> float:
    """Return the variance of the logarithm of a run's duration."""
    return max(curve.squares / curve.freedom, MIN_VARIANCE)


def errors(levels: tuple[Level, ...]) -> list[float]:
    """Return how badly each candidate explains some runs. Only the differences between candidates have a meaning."""
    return [fit.error for fit in _fits(Cohort(0.0, 0.0, levels))]


def suspected(curve: Curve) -> int | None:
    """Return the most likely ceiling, unless it is plausible that there is none."""
    if not is_usable(curve) or curve.scores[-1] > -PLAUSIBLE:
        return None
    return max(level for level, score in zip(LEVELS, curve.scores, strict=True) if score > -TIED)


def is_likely_below(curve: Curve, concurrency: float) -> bool:
    """Return whether a ceiling below a concurrency explains the runs about as well as the best candidate."""
    scored = zip(LEVELS, curve.scores, strict=False)
    return any(level < concurrency and score > -PLAUSIBLE / 2 for level, score in scored)


def ceiling(curve: Curve, before: int | None) -> int | None:
    """Return the ceiling that the curve shows. The one from `before` stays while it is plausible."""
    found = suspected(curve)
    if before is None:
        return found if curve.scores[-1] <= -CERTAIN else None
    return before if found and curve.scores[_nearest(before)] > -PLAUSIBLE else found


def _nearest(concurrency: int) -> int:
    """Return the index of the candidate ceiling that is closest to a concurrency."""
    return min(range(len(LEVELS) - 1), key=lambda index: abs(LEVELS[index] - concurrency))


def _fits(cohort: Cohort) -> list[_Fit]:
    # All candidates from the highest concurrency on predict the same flat curve.
    highest, flat = max((level.concurrency for level in cohort.levels), default=0), _fit(cohort, LEVELS[-1])
    return [_fit(cohort, candidate) if candidate < highest else flat for candidate in LEVELS]


def _fit(cohort: Cohort, candidate: int) -> _Fit:
    """Fit the level of the moment by least squares.

    No run is slower than the horizon, so the predicted log speed stops at 0. Otherwise a pod that is so overloaded that
    every run outlasts the horizon would seem to have a flat curve.
    """
    best, runs, total, offset = _Fit(cohort.squares, 0.0), 0.0, 0.0, cohort.squares
    slowdowns = [max(_LOG_MIDDLE.get(level.concurrency, 0.0) - log(candidate), 0.0) for level in cohort.levels]
    # Try each level as the last that ends in time. The next one must then be predicted to outlast the horizon.
    for level, (slowdown, following) in zip(cohort.levels, pairwise([*slowdowns, inf]), strict=True):
        runs, total = runs + level.runs, total + level.log_speed + level.runs * slowdown
        offset += slowdown * (level.runs * slowdown + 2.0 * level.log_speed)
        moment = min(max(total / runs, slowdown), following)
        if (error := offset - moment * (2.0 * total - moment * runs)) < best.error:
            best = _Fit(error, moment)
    return best


def _points(points: tuple[Point, ...], cohort: Cohort, moment: float) -> tuple[Point, ...]:
    """Add the runs of a cohort to the mean duration of each level, relative to the level of the moment."""
    found = {point.concurrency: point for point in points}
    for level in cohort.levels:
        old = found.get(level.concurrency, Point(level.concurrency, 0.0, 0.0))
        runs = old.runs * 0.5 ** (level.runs / HALF_LIFE_RUNS) + level.runs
        added = level.runs * (moment - old.log_slowdown) - level.log_speed
        found[level.concurrency] = Point(level.concurrency, runs, old.log_slowdown + added / runs)
    return tuple(found[concurrency] for concurrency in sorted(found))
