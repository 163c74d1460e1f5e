"""Do run times show a concurrency ceiling, and where is it?

The *curve* is the duration of a run as a function of the concurrency that the run met in its pod. It is flat up to the
ceiling. Above the ceiling, runs wait for each other, so their duration grows in proportion:

    log duration = baseline + log max(1, concurrency / ceiling) + noise

The *baseline* is what a run below the ceiling takes at that moment. Pods report the *speed* of a run, which is the
horizon divided by its duration, so the code works with the logarithm of the speed.

Each of `LEVELS` is a *candidate* for the ceiling, and the last one stands for no ceiling. The *score* of a candidate is
its log likelihood relative to the best candidate: 0 for the best one, and negative for the others. Every cohort lowers
the scores of the candidates that explain it badly. A ceiling is found once "no ceiling" has fallen far enough behind.

Invariant: runs are compared only within one cohort, which has its own baseline. A slow provider or a change in the mix
of work moves only that baseline, and therefore does not look like a ceiling.

Example: in each cohort, ten runs at concurrency 2 and ten at concurrency 4 take 10 s, and ten at concurrency 6 take
15 s. The candidate 4 predicts exactly that. "No ceiling" loses between 2 and 3 points with each cohort, and is ruled
out after the fourth. The ceiling is then 4.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import pairwise
from math import inf, log
from typing import NamedTuple

from agentscaler.core.model.cohort import LEVELS, Cohort, Level
from agentscaler.core.model.state import Curve, Point

TIED = 0.5
"""A candidate within this score of the best one counts as equally good. The odds against it are below 2 to 1."""
PLAUSIBLE = 3.0
"""A candidate within this score of the best one is still plausible. The odds against it are below about 20 to 1."""
CERTAIN = 9.0
"""A candidate that is this score behind the best one is ruled out. That is more than two cohorts can take from it."""
ONE_COHORT = 4.0
"""The most score by which one cohort can separate two candidates. The onset of a provider's slowdown looks like a
ceiling for one cohort, so this is well below `CERTAIN`."""
FLOOR = 14.0
"""The most score by which a candidate can fall behind. Agents change, so a few cohorts have to bring it back."""
HALF_LIFE_RUNS = 500.0
"""The estimate of the noise, and the points that `explain` shows, lose half of their weight in this many runs. More
runs would make them steadier, and slower to follow a change."""
MIN_VARIANCE = 0.05
"""The lowest variance that is assumed for the logarithm of a duration, a spread of about 25 %. The curve of a real
agent has no sharp bend, so very even runs must not turn a small deviation from the model into strong evidence."""

_NO_CEILING = -1
"""The index of the candidate that stands for no ceiling."""
_LOG_TYPICAL_CONCURRENCY = {level: log((below + 1 + level) / 2) for below, level in pairwise((0, *LEVELS))}
"""The logarithm of the middle of each level. For example, level 8 holds the concurrencies 7 and 8, so it has 7.5."""


class _Fit(NamedTuple):
    """How well one candidate explains a cohort."""

    error: float
    """The sum of the squared residuals."""
    baseline: float
    """The mean log speed of a run below the ceiling."""


def from_results(proven_concurrency: float, known_ceiling: int | None) -> Curve:
    """Return a curve that agrees with earlier results whose evidence is gone. A few cohorts can overturn it."""
    if known_ceiling is None:
        lowest_possible = max((level for level in LEVELS if level <= proven_concurrency), default=1)
        return Curve(tuple(0.0 if level >= lowest_possible else -ONE_COHORT for level in LEVELS))
    favored = _nearest_candidate(known_ceiling)
    return Curve(tuple(0.0 if index == favored else -ONE_COHORT for index in range(len(LEVELS))))


def reopened(curve: Curve) -> Curve:
    """Return the curve with every candidate at most one cohort behind "no ceiling". Evidence for a ceiling stays."""
    if not is_usable(curve):
        return curve
    lowest_score = curve.scores[_NO_CEILING] - ONE_COHORT
    return replace(curve, scores=tuple(max(score, lowest_score) for score in curve.scores))


def is_usable(curve: Curve) -> bool:
    """Return whether a curve has valid evidence. A new curve has none, and a stored one may have been edited."""
    if len(curve.scores) != len(LEVELS):
        return False
    has_valid_scores = all(-FLOOR <= score <= 0 for score in curve.scores) and max(curve.scores) == 0
    return has_valid_scores and curve.freedom > 0 and all(point.runs > 0 for point in curve.points)


def update(curve: Curve, cohort: Cohort) -> Curve:
    """Return the curve with the evidence of one more cohort."""
    runs = sum(level.runs for level in cohort.levels)
    # A comparison needs two runs. The squares are 0 if every run outlasted the horizon, so that no duration is known.
    if runs < 2 or not cohort.squares:
        return curve

    fits = _fit_all_candidates(cohort)
    smallest_error = min(fit.error for fit in fits)

    # The error that even the best candidate leaves is noise. The baseline uses up one degree of freedom.
    old_weight = 0.5 ** (runs / HALF_LIFE_RUNS)
    squares = old_weight * curve.squares + max(smallest_error, 0.0)
    freedom = old_weight * curve.freedom + runs - 1
    noise_variance = variance(Curve((), squares, freedom))

    lowered_scores = []
    for score, fit in zip(curve.scores, fits, strict=True):
        loss = (fit.error - smallest_error) / (2 * noise_variance)
        # A small loss counts almost in full, and a large one approaches `ONE_COHORT`.
        bounded_loss = ONE_COHORT * loss / (ONE_COHORT + loss)
        lowered_scores.append(score - bounded_loss)

    # Of equally good candidates, the highest one counts as the best.
    best = max(range(len(lowered_scores)), key=lambda index: (lowered_scores[index], index))
    scores = tuple(max(score - lowered_scores[best], -FLOOR) for score in lowered_scores)
    return Curve(scores, squares, freedom, _updated_points(curve.points, cohort, fits[best].baseline))


def variance(curve: Curve) -> float:
    """Return the variance of the logarithm of a run's duration."""
    return max(curve.squares / curve.freedom, MIN_VARIANCE)


def candidate_errors(levels: tuple[Level, ...]) -> list[float]:
    """Return how badly each candidate explains some runs. Only the differences between candidates have a meaning."""
    return [fit.error for fit in _fit_all_candidates(Cohort(0.0, 0.0, levels))]


def suspected(curve: Curve) -> int | None:
    """Return the most likely ceiling, or None while "no ceiling" is plausible. Of tied candidates, the highest wins."""
    if not is_usable(curve) or curve.scores[_NO_CEILING] > -PLAUSIBLE:
        return None
    return max(level for level, score in zip(LEVELS, curve.scores, strict=True) if score > -TIED)


def is_likely_below(curve: Curve, concurrency: float) -> bool:
    """Return whether some ceiling below a concurrency explains the runs about as well as the best candidate."""
    candidates = zip(LEVELS, curve.scores, strict=False)
    return any(level < concurrency and score > -PLAUSIBLE / 2 for level, score in candidates)


def ceiling(curve: Curve, previous: int | None) -> int | None:
    """Return the ceiling that the curve shows, or None.

    A first ceiling needs certainty. The `previous` ceiling stays while it is plausible, so that noise does not move it.
    """
    most_likely = suspected(curve)
    if previous is None:
        return most_likely if curve.scores[_NO_CEILING] <= -CERTAIN else None
    if most_likely and curve.scores[_nearest_candidate(previous)] > -PLAUSIBLE:
        return previous
    return most_likely


def _nearest_candidate(concurrency: int) -> int:
    """Return the index of the candidate that is closest to a concurrency, other than "no ceiling"."""
    return min(range(len(LEVELS) - 1), key=lambda index: abs(LEVELS[index] - concurrency))


def _fit_all_candidates(cohort: Cohort) -> list[_Fit]:
    """Return the fit of each of `LEVELS`. All candidates that no run has exceeded predict the same flat curve."""
    highest_concurrency = max((level.concurrency for level in cohort.levels), default=0)
    flat_fit = _fit(cohort, LEVELS[_NO_CEILING])
    return [_fit(cohort, candidate) if candidate < highest_concurrency else flat_fit for candidate in LEVELS]


def _fit(cohort: Cohort, candidate: int) -> _Fit:
    """Find the baseline with which one candidate explains a cohort best, by least squares.

        predicted log speed = max(baseline - log slowdown of the level, 0)

    The prediction stops at 0, because a run that outlasts the horizon is counted with the speed 1. Without that bound,
    a pod that is so overloaded that every run outlasts the horizon would seem to have a flat curve.

    The bound makes the error a different parabola for each number of levels that end within the horizon. The loop adds
    one level at a time, finds the minimum of that parabola, and keeps the best of these minimums.
    """
    log_slowdowns = [
        max(_LOG_TYPICAL_CONCURRENCY.get(level.concurrency, 0.0) - log(candidate), 0.0) for level in cohort.levels
    ]
    best = _Fit(cohort.squares, 0.0)  # With the baseline 0, every run is predicted to outlast the horizon.

    # For the levels so far: error = constant_term - 2 * baseline * corrected_speeds + baseline ** 2 * runs
    runs = 0.0
    corrected_speeds = 0.0  # the sum of the log speeds that the runs would have had without the slowdown
    constant_term = cohort.squares
    for level, (slowdown, next_slowdown) in zip(cohort.levels, pairwise([*log_slowdowns, inf]), strict=True):
        runs += level.runs
        corrected_speeds = corrected_speeds + level.log_speed + level.runs * slowdown
        constant_term += slowdown * (level.runs * slowdown + 2.0 * level.log_speed)

        # This parabola applies only if this level ends within the horizon, and the next level does not.
        baseline = min(max(corrected_speeds / runs, slowdown), next_slowdown)
        error = constant_term - baseline * (2.0 * corrected_speeds - baseline * runs)
        if error < best.error:
            best = _Fit(error, baseline)
    return best


def _updated_points(points: tuple[Point, ...], cohort: Cohort, baseline: float) -> tuple[Point, ...]:
    """Add a cohort to the curve that `explain` shows: a moving average of each level's slowdown from the baseline."""
    by_concurrency = {point.concurrency: point for point in points}
    for level in cohort.levels:
        old = by_concurrency.get(level.concurrency, Point(level.concurrency, 0.0, 0.0))
        runs = old.runs * 0.5 ** (level.runs / HALF_LIFE_RUNS) + level.runs
        # The sum of how much slower each new run was than the average so far.
        deviation = level.runs * (baseline - old.log_slowdown) - level.log_speed
        by_concurrency[level.concurrency] = Point(level.concurrency, runs, old.log_slowdown + deviation / runs)
    return tuple(by_concurrency[concurrency] for concurrency in sorted(by_concurrency))
