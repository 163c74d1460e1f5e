"""Are the newest runs at a higher concurrency as fast as earlier runs at a lower one?

The answer moves the scores from which `proof` concludes that a concurrency is harmless. There is one *score* for each
concurrency in `LEVELS`. It rises if runs above that concurrency were no slower, and falls if they were as much slower
as a *ceiling* there predicts. A ceiling is a concurrency above which runs wait for each other.

Runs that started together cannot prove that. If they share a CPU, they all slow down alike, and none stands out
although the pod is overloaded. This module therefore compares each new *cohort*, a group of runs that started at about
the same time, with the *recent runs*, those of the last few cohorts.

Pods report the *log speed* of a run: log(horizon / duration), where the *horizon* is 60 s by default. A faster run has
a higher log speed, and a run that fails or outlasts the horizon has 0. `Level` contains the sums for one concurrency.

Invariant: a cohort raises no score if its runs have become slower, whether the pods or the provider slowed them.

Example: 30 recent runs at concurrency 4 took 10 s, and the variance of their log speed is 0.25. If 10 new runs at
concurrency 6 also take 10 s, the score of 4 rises by 2.5. If they take 15 s, it falls by 2.5.
"""

from __future__ import annotations

from math import log, sqrt

from agentscaler.core.estimators.concurrency.run_times.curve import ONE_COHORT, PLAUSIBLE
from agentscaler.core.estimators.concurrency.run_times.curve_fit import candidate_errors
from agentscaler.core.model.cohort import LEVELS, Cohort, Level
from agentscaler.core.model.observation import NOISE_SIGMAS

RECENT_WEIGHT = 0.8
"""The share of their weight that the recent runs keep with each new cohort, so they cover about five cohorts. More
cohorts would give more runs to compare with, but the provider's speed would have more time to change."""
MIN_RECENT_RUNS = 0.05
"""A level is dropped from the recent runs once its weight has faded to this many runs, which hardly affect a score."""
MAX_GAIN_PER_RUN = 0.3
"""The most score that one run adds. It takes ten runs to prove a level, so a few lucky runs prove nothing."""
LOG_SPEED_CHANGE = 0.15
"""Two groups of runs differ in speed if their mean log speeds differ by this much, about 16 %, in addition to noise."""
MIN_LOG_SPEED = 0.3
"""A cohort with a lower mean log speed proves nothing. Its runs take three quarters of the horizon or more, so many of
them outlast the horizon, and their real duration is unknown."""


def update(
    scores: tuple[float, ...], recent: tuple[Level, ...], cohort: Cohort, variance: float, *, has_quick: bool = False
) -> tuple[float, ...]:
    """Return the scores with the evidence of one more cohort.

    For each level, the function asks which explains the new runs better: a ceiling at that level, or no ceiling.

    Args:
        scores: The score of each of `LEVELS`; empty before the first cohort.
        recent: The recent runs.
        cohort: The new runs.
        variance: The variance of the logarithm of a run's duration.
        has_quick: Whether the agent also gets *quick* runs of about a second or less, such as cache hits. `recent` and
            `cohort` have only the other runs, the *long* ones.
    """
    if not cohort.levels or not _is_any_duration_known(cohort):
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
        # One odd cohort must not decide alone, so it moves a score by at most `ONE_COHORT`.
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


def recent_runs_after(recent: tuple[Level, ...], cohort: Cohort) -> tuple[Level, ...]:
    """Return the recent runs after one more cohort. A cohort without any known duration is left out."""
    if not _is_any_duration_known(cohort):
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


def _is_any_duration_known(cohort: Cohort) -> bool:
    """Return whether any run has succeeded within the horizon. `squares` is the sum of the squared log speeds."""
    return bool(cohort.squares)


def _joined(recent: tuple[Level, ...], cohort: Cohort) -> tuple[Level, ...]:
    """Return the recent runs and those of a cohort together."""
    return Cohort(start=0.0, end=0.0, levels=recent).joined(cohort).levels


def _total_runs(levels: tuple[Level, ...]) -> float:
    return sum(level.runs for level in levels)


def _mean_log_speed(levels: tuple[Level, ...]) -> float:
    return sum(level.log_speed for level in levels) / _total_runs(levels)
