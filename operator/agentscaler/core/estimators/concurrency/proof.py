"""Up to which concurrency do run times prove that a pod does not slow down?

A concurrency is harmless if the runs that met it were as fast as recent runs that met a lower one. One cohort cannot
show that: runs that share a CPU slow down together, so each cohort looks flat although the pod is overloaded. The proof
therefore compares every cohort with the runs of the last few cohorts, the *recent runs*.

Each of `LEVELS` has a *score*: the log likelihood of "no ceiling" relative to a ceiling at that level. A positive score
means that runs above the level were no slower, and a negative score that they were slower. Unlike the scores of
`curve`, these can have either sign. A level is *cleared* once its score reaches `PLAUSIBLE`.

Invariant: this module never sets a ceiling. Across cohorts, a provider that slows down looks like one, and may only
delay the proof. Ceilings come from `curve`, which the provider's speed does not affect.

Example: a concurrency of 4 is proven, and recent runs at that concurrency took 10 s. Now the runs at concurrency 6 take
10 s too. A ceiling at 4 predicts 15 s, and one at 5 predicts 12 s, so the scores of both levels rise. Once both are
cleared, the proven concurrency is 6. It rises no further, because no run has been above 6.
"""

from __future__ import annotations

from itertools import pairwise
from math import exp, inf, log, sqrt

from agentscaler.core.estimators.concurrency.curve import ONE_COHORT, PLAUSIBLE, TIED, candidate_errors
from agentscaler.core.model.cohort import LEVELS, Cohort, Level
from agentscaler.core.model.observation import NOISE_SIGMAS
from agentscaler.core.model.state import Curve

RECENT_WEIGHT = 0.8
"""The share of their weight that the recent runs keep with each new cohort, so they cover about five cohorts. A longer
memory has more runs to compare with, but the provider's speed changes more within it."""
MIN_RECENT_RUNS = 0.05
"""A level is dropped from the recent runs once its weight has faded to this many runs, which hardly affect a score."""
MAX_GAIN_PER_RUN = 0.3
"""The most score that one run adds. It takes ten runs to clear a level, so a few lucky runs prove nothing."""
LOG_SPEED_CHANGE = 0.15
"""Two groups of runs differ in speed if their mean log speeds differ by this much, about 16 %, in addition to noise."""
MIN_LOG_SPEED = 0.3
"""A cohort with a lower mean log speed proves nothing. Its runs take three quarters of the horizon or more, so many of
them outlast it and hide how slow they are."""


def update(
    scores: tuple[float, ...], recent: tuple[Level, ...], cohort: Cohort, variance: float, *, has_quick: bool = False
) -> tuple[float, ...]:
    """Return the scores with the evidence of one more cohort.

    Args:
        scores: The score of each of `LEVELS`; empty before the first cohort.
        recent: The runs of the last few cohorts.
        cohort: The new cohort, without its quick runs.
        variance: The variance of the logarithm of a run's duration.
        has_quick: Whether the agent also gets quick runs, such as cache hits.
    """
    if not cohort.levels or not cohort.squares:
        return scores
    if len(scores) != len(LEVELS):
        scores = (0.0,) * len(LEVELS)

    # The new evidence against a candidate is the error that the cohort adds to that of the recent runs.
    all_runs = _joined(recent, cohort)
    errors = zip(candidate_errors(all_runs), candidate_errors(recent), strict=True)
    added_errors = [with_cohort - without_cohort for with_cohort, without_cohort in errors]
    added_error_without_ceiling = added_errors[-1]
    max_gain = _max_gain(recent, cohort, all_runs, variance, has_quick=has_quick)

    new_scores = []
    for score, added_error in zip(scores, added_errors, strict=True):
        gain = (added_error - added_error_without_ceiling) / (2 * variance)
        bounded_gain = min(max(gain, -ONE_COHORT), max_gain)
        # The score is bounded too, so that a few cohorts can reverse it.
        new_scores.append(min(max(score + bounded_gain, -PLAUSIBLE), 2 * ONE_COHORT))
    return tuple(new_scores)


def _max_gain(
    recent: tuple[Level, ...], cohort: Cohort, all_runs: tuple[Level, ...], variance: float, *, has_quick: bool
) -> float:
    """Return the most that a cohort may add to a score. With 0, it can raise doubts but cannot prove anything."""
    log_speed = _mean_log_speed(cohort.levels)
    runs = _total_runs(cohort.levels)

    speed_lost = _mean_log_speed(recent) - log_speed if recent else 0.0
    is_slower_than_recent_runs = speed_lost > LOG_SPEED_CHANGE + sqrt(variance / runs)
    if is_slower_than_recent_runs or log_speed < MIN_LOG_SPEED:
        return 0.0
    # A quick run that a full pod delays no longer counts as quick. It then looks like an unusually fast long run.
    if has_quick and _fuller_pods_seem_faster(all_runs, variance):
        return 0.0
    return min(MAX_GAIN_PER_RUN * runs, ONE_COHORT)


def _fuller_pods_seem_faster(levels: tuple[Level, ...], variance: float) -> bool:
    """Return whether the runs above some level are faster than the others by more than chance explains."""
    for split in range(1, len(levels)):
        emptier = levels[:split]
        fuller = levels[split:]
        speed_gained = _mean_log_speed(fuller) - _mean_log_speed(emptier)
        standard_error = sqrt(variance / _total_runs(emptier) + variance / _total_runs(fuller))
        if speed_gained > LOG_SPEED_CHANGE + NOISE_SIGMAS * standard_error:
            return True
    return False


def proven_concurrency(scores: tuple[float, ...], previous: float) -> float:
    """Return the highest harmless concurrency: the first level from `previous` on that is not cleared.

    That level may still be the ceiling, but a pod is not slower at its ceiling.
    """
    candidates = [(level, score) for level, score in zip(LEVELS, scores, strict=False) if level >= previous]
    proven = previous
    for (_, score), (next_level, _) in pairwise(candidates):
        is_cleared = score >= PLAUSIBLE
        if not is_cleared:
            break
        proven = float(next_level)
    return proven


def lowest_contradicted_level(scores: tuple[float, ...], curve: Curve) -> float:
    """Return the lowest level at which both this proof and the curve favor a ceiling, or infinity.

    A proof from a few runs can be mere luck, so the proven concurrency returns to this level.
    """
    for level, proof_score, curve_score in zip(LEVELS, scores, curve.scores, strict=False):
        curve_favors_ceiling = curve_score > curve.scores[-1] + TIED
        if proof_score < -PLAUSIBLE / 2 and curve_favors_ceiling:
            return level
    return inf


def chance_of_no_slowdown(scores: tuple[float, ...], proven: float) -> float:
    """Return the probability that runs above the proven concurrency are no slower. It is 1 before the first cohort."""
    log_odds = next((score for level, score in zip(LEVELS, scores, strict=False) if level >= proven), inf)
    return 1.0 / (1.0 + exp(-max(log_odds, -PLAUSIBLE)))


def is_doubtful(scores: tuple[float, ...], proven: float) -> bool:
    """Return whether runs above the proven concurrency have been slower, whether the pod or the provider caused it."""
    return any(level >= proven and score < -PLAUSIBLE / 2 for level, score in zip(LEVELS, scores, strict=False))


def first_level_with_slowdown(scores: tuple[float, ...], proven: float) -> float:
    """Return the lowest level from the proven concurrency on above which runs have clearly been slower, or infinity."""
    for level, score in zip(LEVELS, scores, strict=False):
        if level >= proven and score <= -PLAUSIBLE:
            return level
    return inf


def recent_runs_after(recent: tuple[Level, ...], cohort: Cohort) -> tuple[Level, ...]:
    """Return the recent runs after one more cohort. A cohort without any known duration is left out."""
    if not cohort.squares:
        return recent
    faded = (
        Level(level.concurrency, RECENT_WEIGHT * level.runs, RECENT_WEIGHT * level.log_speed)
        for level in _joined(recent, cohort)
    )
    return tuple(level for level in faded if level.runs > MIN_RECENT_RUNS)


def for_longer_horizon(recent: tuple[Level, ...], factor: float) -> tuple[Level, ...]:
    """Convert the recent runs to a horizon that is longer by a factor. Every speed grows by the same factor."""
    return tuple(Level(level.concurrency, level.runs, level.log_speed + level.runs * log(factor)) for level in recent)


def _joined(recent: tuple[Level, ...], cohort: Cohort) -> tuple[Level, ...]:
    """Return the recent runs and those of a cohort together."""
    return Cohort(0.0, 0.0, recent).joined(cohort).levels


def _total_runs(levels: tuple[Level, ...]) -> float:
    return sum(level.runs for level in levels)


def _mean_log_speed(levels: tuple[Level, ...]) -> float:
    return sum(level.log_speed for level in levels) / _total_runs(levels)
