"""Up to which concurrency do run times prove that a pod does not slow down?

The answer is the *proven concurrency*. The operator may plan a pod for that many runs, so a higher one saves pods. This
module is the counterpart of `curve`, which looks for a *ceiling*: a concurrency above which runs get slower. That
`curve` has found no ceiling does not yet prove that there is none.

A concurrency is harmless if runs at that concurrency are as fast as runs at a lower one. Runs that started together
cannot show that. If they share a CPU, they all slow down alike, and none stands out although the pod is overloaded.
This module therefore compares new runs with earlier ones.

Terms:

- A *cohort* is the runs of all pods that started at about the same time. The *recent runs* are those of the last few
  cohorts.
- A *level* is a range of concurrencies, named after its upper bound: 1, 2, 3, 4, 5, 6, 8, 10 and so on. A run belongs
  to the level that its pod was at when the run started.
- The *horizon* is the time after its start at which a pod reports a run, 60 s by default.
- The *speed* of a run is the horizon divided by its duration, and 1 if the run fails or outlasts the horizon. Pods
  report its logarithm, the *log speed*.
- A *quick run* takes at most a fiftieth of the horizon, such as a cache hit. The proof uses only the other runs, the
  *long runs*.
- The *score* of a level is the log likelihood of "no ceiling" relative to a ceiling at that level. It is positive if
  runs above the level were no slower, and negative if they were slower.
- A level is *cleared* once its score reaches 3 (`PLAUSIBLE`), which is odds of 20 to 1 that it is not the ceiling.

Invariant: this module never sets a ceiling. If the provider slows down, new runs are slower than earlier ones, just as
with a ceiling. Slower runs may therefore only delay the proof.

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
"""The share of their weight that the recent runs keep with each new cohort, so they cover about five cohorts. More
cohorts would give more runs to compare with, but the provider's speed would have more time to change."""
MIN_RECENT_RUNS = 0.05
"""A level is dropped from the recent runs once its weight has faded to this many runs, which hardly affect a score."""
MAX_GAIN_PER_RUN = 0.3
"""The most score that one run adds. It takes ten runs to clear a level, so a few lucky runs prove nothing."""
LOG_SPEED_CHANGE = 0.15
"""Two groups of runs differ in speed if their mean log speeds differ by this much, about 16 %, in addition to noise."""
MIN_LOG_SPEED = 0.3
"""A cohort with a lower mean log speed proves nothing. Its runs take three quarters of the horizon or more, so many of
them outlast the horizon, and their real duration is unknown."""


def update(
    scores: tuple[float, ...], recent: tuple[Level, ...], cohort: Cohort, variance: float, *, has_quick: bool = False
) -> tuple[float, ...]:
    """Return the scores with the evidence of one more cohort.

    For each level, the function asks which explains the new runs better: a ceiling at that level, or no ceiling. For
    example, 30 recent runs at concurrency 4 took 10 s, and the variance is 0.25. If 10 new runs at concurrency 6 also
    take 10 s, the score of level 4 rises by 2.5. If they take 15 s, it falls by 2.5.

    Args:
        scores: The score of each of `LEVELS`; empty before the first cohort.
        recent: The long runs of the last few cohorts.
        cohort: The long runs of the new cohort.
        variance: The variance of the logarithm of a run's duration.
        has_quick: Whether the agent also gets quick runs.
    """
    # `squares` is the sum of the squared log speeds. It is 0 if no run's duration is known.
    if not cohort.levels or not cohort.squares:
        return scores
    if len(scores) != len(LEVELS):
        scores = (0.0,) * len(LEVELS)

    # Compute each level's prediction error twice: for the recent runs with the cohort, and without it. The recent runs
    # have been scored before, so only the difference is new evidence. The last level stands for "no ceiling".
    all_runs = _joined(recent, cohort)
    errors = zip(candidate_errors(all_runs), candidate_errors(recent), strict=True)
    added_errors = [with_cohort - without_cohort for with_cohort, without_cohort in errors]
    added_error_without_ceiling = added_errors[-1]
    max_gain = _max_gain(recent, cohort, all_runs, variance, has_quick=has_quick)

    new_scores = []
    for score, added_error in zip(scores, added_errors, strict=True):
        # The gain is a log likelihood ratio. It is positive if a ceiling at this level predicts worse than no ceiling.
        gain = (added_error - added_error_without_ceiling) / (2 * variance)
        bounded_gain = min(max(gain, -ONE_COHORT), max_gain)
        # The score is bounded too, so that a few cohorts can reverse it.
        new_scores.append(min(max(score + bounded_gain, -PLAUSIBLE), 2 * ONE_COHORT))
    return tuple(new_scores)


def _max_gain(
    recent: tuple[Level, ...], cohort: Cohort, all_runs: tuple[Level, ...], variance: float, *, has_quick: bool
) -> float:
    """Return the most that a cohort may add to a score.

    The result is 0 for a cohort that could give a false proof. Such a cohort can still lower scores.
    """
    log_speed = _mean_log_speed(cohort.levels)
    runs = _total_runs(cohort.levels)

    # Runs that have become slower prove nothing, whether the pods or the provider slowed them.
    speed_lost = _mean_log_speed(recent) - log_speed if recent else 0.0
    is_slower_than_recent_runs = speed_lost > LOG_SPEED_CHANGE + sqrt(variance / runs)
    if is_slower_than_recent_runs or log_speed < MIN_LOG_SPEED:
        return 0.0
    # Pods tell quick runs from long ones only by their duration. In a full pod, a cache hit may wait 3 s for a thread,
    # and is then reported as a long run. Beside real long runs of 30 s, it raises the mean speed in full pods, and
    # would make an overloaded pod look healthy. So nothing is proven while fuller pods seem faster than emptier ones.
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
    """Return the proven concurrency: the first level from the `previous` one on that is not cleared.

    For example, levels 4 and 5 are cleared and level 6 is not. The ceiling is then 6 or higher. Runs get slower only
    above a ceiling, so 6 is harmless in either case.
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
    """Return the lowest level at which the scores of both this module and `curve` favor a ceiling, or infinity.

    A level may have been cleared by a few lucky runs. `learning` therefore lowers the proven concurrency to the result.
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
    """Convert the recent runs to a horizon that is longer by a factor.

    A speed is the horizon divided by a duration, so every speed grows by the same factor.
    """
    return tuple(Level(level.concurrency, level.runs, level.log_speed + level.runs * log(factor)) for level in recent)


def _joined(recent: tuple[Level, ...], cohort: Cohort) -> tuple[Level, ...]:
    """Return the recent runs and those of a cohort together."""
    return Cohort(0.0, 0.0, recent).joined(cohort).levels


def _total_runs(levels: tuple[Level, ...]) -> float:
    return sum(level.runs for level in levels)


def _mean_log_speed(levels: tuple[Level, ...]) -> float:
    return sum(level.log_speed for level in levels) / _total_runs(levels)
