"""Do run times show a concurrency ceiling, and where is it?

A pod's *ceiling* is the number of concurrent runs above which runs wait for each other, for example for one of 4
threads. The operator plans a pod for no more runs than that. `run_time_learning` passes new run times to `update`, and
reads the result with `ceiling`.

The *curve* is the duration of a run as a function of the concurrency in its pod. It is flat up to the ceiling, and then
grows in proportion:

    duration = duration below the ceiling * max(1, concurrency / ceiling)

This module keeps a score of how well each possible ceiling has predicted the run times with that formula. A ceiling is
found once the score of "no ceiling" has fallen far enough behind. `curve_fit` computes the errors of the predictions.

Terms:

- A *cohort* is the runs of all pods that started at about the same time.
- A *candidate* is one of the concurrencies in `LEVELS` (1, 2, 3, 4, 5, 6, 8, 10 and so on), tried as the ceiling. The
  highest one stands for "no ceiling".
- The *score* of a candidate is its log likelihood relative to the best candidate: 0 for the best one, and negative for
  the others. Every cohort lowers the scores of the candidates that predict it badly.

Invariant: runs are compared only within one cohort. A slow provider or a change in the mix of work affects all runs of
a cohort alike, and therefore does not look like a ceiling.

Example: in each cohort, ten runs at concurrency 2 and ten at concurrency 4 take 10 s, and ten at concurrency 6 take
15 s. The candidate 4 predicts exactly that. The score of "no ceiling" falls by between 2 and 3 with each cohort, and is
below -9 (`CERTAIN`) after the fourth. The ceiling is then 4.
"""

from __future__ import annotations

from dataclasses import replace

from agentscaler.core.estimators.concurrency.run_times.curve_fit import fit_all_candidates
from agentscaler.core.model.cohort import LEVELS, Cohort
from agentscaler.core.model.curve import Curve, Point

TIED = 0.5
"""A candidate within this score of the best one counts as equally good. The odds against it are below 2 to 1."""
PLAUSIBLE = 3.0
"""A candidate within this score of the best one is still plausible. The odds against it are below about 20 to 1."""
CERTAIN = 9.0
"""A candidate that is this score behind the best one is ruled out. A cohort lowers a score by at most `ONE_COHORT`, so
it takes at least three cohorts to get from 0 to here."""
ONE_COHORT = 4.0
"""The most that one cohort can lower a score. A provider that begins to slow down looks like a ceiling for one cohort,
so this is well below `CERTAIN`."""
FLOOR = 14.0
"""The most by which a score can fall behind the best one. An agent can change, and without this bound the candidate
that is now right would need many cohorts to catch up."""
HALF_LIFE_RUNS = 500.0
"""The estimate of the noise, and the curve that `agentscaler explain` shows, lose half of their weight in this many
runs. More runs would make them steadier, and slower to follow a change."""
MIN_VARIANCE = 0.05
"""The lowest variance that is assumed for the logarithm of a duration, a spread of about 25 %. The curve of a real
agent has no sharp bend, so very even runs must not turn a small deviation from the model into strong evidence."""


def score_of_no_ceiling(curve: Curve) -> float:
    """Return the score of the candidate that stands for "no ceiling", which is the last one."""
    return curve.scores[-1]


def from_results(proven_concurrency: float, known_ceiling: int | None) -> Curve:
    """Return the scores to start from if there are none, for example after a release.

    The scores favor the ceiling that was known before. Without one, they count against ceilings below
    `proven_concurrency`, at which runs were seen not to slow down. The lead is only `ONE_COHORT`, so new run times can
    soon overturn it.
    """
    if known_ceiling is None:
        lowest_possible = max((level for level in LEVELS if level <= proven_concurrency), default=1)
        return Curve(tuple(0.0 if level >= lowest_possible else -ONE_COHORT for level in LEVELS))
    favored = _nearest_candidate(known_ceiling)
    return Curve(tuple(0.0 if index == favored else -ONE_COHORT for index in range(len(LEVELS))))


def reopened(curve: Curve) -> Curve:
    """Return the curve with weaker evidence against a ceiling, so that a new ceiling is found sooner.

    A candidate that is far behind "no ceiling" moves up to `ONE_COHORT` behind it. No score is lowered, so the evidence
    for a ceiling stays.
    """
    if not is_usable(curve):
        return curve
    lowest_score = score_of_no_ceiling(curve) - ONE_COHORT
    return replace(curve, scores=tuple(max(score, lowest_score) for score in curve.scores))


def is_usable(curve: Curve) -> bool:
    """Return whether a curve has valid evidence. A new curve has none, and a stored one may have been edited."""
    if len(curve.scores) != len(LEVELS):
        return False
    has_valid_scores = all(-FLOOR <= score <= 0 for score in curve.scores) and max(curve.scores) == 0
    return has_valid_scores and curve.freedom > 0 and all(point.runs > 0 for point in curve.points)


def update(curve: Curve, cohort: Cohort) -> Curve:
    """Return the curve with the evidence of one more cohort.

    Each candidate predicts the cohort's run times. Its score falls by how much worse it did than the cohort's best
    candidate. The scores are then shifted, so that the highest one is 0 again.
    """
    runs = sum(level.runs for level in cohort.levels)
    # Pods add nothing to `squares` for a run that failed, or that had not ended when they reported it.
    is_any_duration_known = bool(cohort.squares)
    if runs < 2 or not is_any_duration_known:  # A comparison needs two runs.
        return curve

    fits = fit_all_candidates(cohort)
    smallest_error = min(fit.error for fit in fits)

    # Runs differ in length by chance. The error of the best candidate measures that noise, and is added to a decaying
    # sum. The sum divided by its degrees of freedom is the variance. Each fit uses up one degree, for the duration
    # below the ceiling.
    old_weight = 0.5 ** (runs / HALF_LIFE_RUNS)
    squares = old_weight * curve.squares + max(smallest_error, 0.0)
    freedom = old_weight * curve.freedom + runs - 1
    noise_variance = variance(Curve(squares=squares, freedom=freedom))

    lowered_scores = []
    for score, fit in zip(curve.scores, fits, strict=True):
        # With normally distributed noise, this is the difference of the two candidates' log likelihoods.
        loss = (fit.error - smallest_error) / (2 * noise_variance)
        # A small loss counts almost in full, and a large one approaches `ONE_COHORT`.
        bounded_loss = ONE_COHORT * loss / (ONE_COHORT + loss)
        lowered_scores.append(score - bounded_loss)

    # Candidates that no run has exceeded can tie. The highest of them, which limits a pod least, counts as the best.
    best = max(range(len(lowered_scores)), key=lambda index: (lowered_scores[index], index))
    scores = tuple(max(score - lowered_scores[best], -FLOOR) for score in lowered_scores)
    return Curve(scores, squares, freedom, _updated_points(curve.points, cohort, fits[best].baseline))


def variance(curve: Curve) -> float:
    """Return the variance of the logarithm of a run's duration."""
    return max(curve.squares / curve.freedom, MIN_VARIANCE)


def suspected(curve: Curve) -> int | None:
    """Return the most likely ceiling, or None while "no ceiling" is plausible. Of tied candidates, the highest wins."""
    if not is_usable(curve) or score_of_no_ceiling(curve) > -PLAUSIBLE:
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
        return most_likely if score_of_no_ceiling(curve) <= -CERTAIN else None
    if most_likely and curve.scores[_nearest_candidate(previous)] > -PLAUSIBLE:
        return previous
    return most_likely


def _nearest_candidate(concurrency: int) -> int:
    """Return the index of the candidate that is closest to a concurrency, other than "no ceiling"."""
    return min(range(len(LEVELS) - 1), key=lambda index: abs(LEVELS[index] - concurrency))


def _updated_points(points: tuple[Point, ...], cohort: Cohort, baseline: float) -> tuple[Point, ...]:
    """Add a cohort to the curve that `agentscaler explain` shows. That curve does not affect scaling.

    It has one point for each concurrency in `LEVELS`: a moving average of how much slower its runs were than those
    below the ceiling. `baseline` is the log speed of those in this cohort (see `curve_fit`).
    """
    by_concurrency = {point.concurrency: point for point in points}
    for level in cohort.levels:
        old = by_concurrency.get(level.concurrency, Point(level.concurrency, 0.0, 0.0))
        runs = old.runs * 0.5 ** (level.runs / HALF_LIFE_RUNS) + level.runs
        # The sum of how much slower each new run was than the average so far.
        deviation = level.runs * (baseline - old.log_slowdown) - level.log_speed
        by_concurrency[level.concurrency] = Point(level.concurrency, runs, old.log_slowdown + deviation / runs)
    return tuple(by_concurrency[concurrency] for concurrency in sorted(by_concurrency))
