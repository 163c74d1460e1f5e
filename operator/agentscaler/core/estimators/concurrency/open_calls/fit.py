"""How well does each possible capacity explain the provider calls that pods keep open?

A run that makes progress keeps calls to its model provider open, and a run that waits inside the agent keeps none:

    open calls = calls per run * min(runs in the pod, capacity)

The evidence has the calls per run for each *level*, a range of runs in a pod (1, 2, 3, 4, 5, 6, 8, 10 and so on). This
module tries each level as the capacity in that formula. The result is the level's *misfit*: the chi-square of the
evidence against the formula, so lower is better. `knee` compares the misfits.

Invariant: a level that was observed only briefly, or has few runs, has little effect on a misfit.

Example: pods with 3, 6 and 12 runs have 2.9, 5.8 and 5.8 open calls. With the capacity 6, each run that makes progress
has 0.97 calls at all three levels. The capacity 12 gives 0.97, 0.97 and about 0.5, so its misfit is larger.
"""

from __future__ import annotations

from math import log
from typing import NamedTuple

from agentscaler.core.estimators.concurrency.open_calls.evidence import TYPICAL_RUNS
from agentscaler.core.model.cohort import LEVELS
from agentscaler.core.model.open_calls import Knee

USUAL_CALLS_PER_RUN = 0.5
"""The median of the open calls per run that is assumed for an unknown agent. This prior matters if a burst skips the
low levels, so that no bend can be seen. Far fewer calls per run then suggest that runs wait."""
USUAL_CALLS_SPREAD = 0.8
"""The standard deviation of the logarithm of that prior, about a factor of 2. It is wide, because agents differ."""
CORRELATED_READINGS = 3.0
"""A long wait for a tool spans about this many readings of the counters. Those are not independent, so the noise of one
reading is multiplied by it."""
RUN_SPREAD = 0.15
"""The relative difference between the open calls of two runs. More runs average it out, but more time does not."""
DRIFT = 0.05
"""The relative change of the calls per run that a change in the mix of work causes. Nothing averages it out."""
PROVIDER_DRIFT = 0.15
"""The relative change of the calls per run that a change of the provider's speed causes. If runs spend a part of their
time in tools, a slower provider raises the share that they spend in calls. This value is therefore multiplied by the
share of time without a call, and added to `DRIFT`."""
MIN_SHARE_WITHOUT_CALL = 0.2
"""The lowest share of time without a call that is assumed. Runs that make calls in parallel have more than one call
per run, which hides the time that they spend in tools."""
MAX_PRIOR_MISFIT = 5.0
"""The most that an unusual number of calls per run adds to a misfit. That is between `knee.PLAUSIBLE` and
`knee.CERTAIN`, so it can raise the suspicion of a ceiling, but can never make it certain."""


class _Point(NamedTuple):
    """The evidence of one level, on logarithmic scales."""

    weight: float
    """The inverse of the variance of `log_calls`."""
    log_runs: float
    log_calls: float


def misfits_by_capacity(knee: Knee) -> dict[int, float]:
    """Return the misfit of each level up to the highest one that pods have reached."""
    highest_level = knee.levels[-1].concurrency
    points = _weighted_points(knee)
    return {capacity: _misfit(points, capacity) for capacity in LEVELS if capacity <= highest_level}


def _weighted_points(knee: Knee) -> list[_Point]:
    """Return the evidence of each level with a weight, so that an imprecise level affects the misfit less.

    The weight is the inverse of the variance, which has three parts: the level was observed for a limited time, it has
    a limited number of runs, and the calls per run drift. The weights are the same for all candidates.
    """
    # The noise is the variance of a call time divided by its mean. The added second keeps it above zero.
    noise_seconds = CORRELATED_READINGS * max(knee.noise_seconds, 0.0) + 1.0

    # A level without calls counts with a tenth of the mean, so that it has a logarithm.
    total_call_seconds = sum(level.call_seconds for level in knee.levels)
    total_run_seconds = sum(level.run_seconds for level in knee.levels)
    min_calls_per_run = total_call_seconds / total_run_seconds / 10

    # The level with the most calls per run shows how much of its time a run spends in calls when it does not wait.
    # Adding the noise to the divisor keeps a briefly observed level from giving that maximum by chance.
    max_calls_per_run = max(level.call_seconds / (level.run_seconds + noise_seconds) for level in knee.levels)
    share_without_call = max(1.0 - max_calls_per_run, MIN_SHARE_WITHOUT_CALL)
    drift = DRIFT + PROVIDER_DRIFT * share_without_call

    points = []
    for level in knee.levels:
        runs = TYPICAL_RUNS[level.concurrency]
        sampling_variance = noise_seconds / (level.call_seconds + min_calls_per_run * level.run_seconds)
        variance = sampling_variance + RUN_SPREAD**2 / runs + drift**2
        calls = runs * max(level.calls_per_run, min_calls_per_run)
        points.append(_Point(1 / variance, log(runs), log(calls)))
    return points


def _misfit(points: list[_Point], capacity: int) -> float:
    """Return the chi-square of the evidence if this is the capacity.

    In a pod, min(runs, capacity) runs make progress. With the right capacity, the open calls divided by that number are
    the same at every level. The misfit is how far the levels disagree on this ratio, plus how far the ratio is from
    `USUAL_CALLS_PER_RUN`.
    """
    log_capacity = log(capacity)
    # For each level: its weight, and the logarithm of its calls per run that makes progress.
    log_ratios = [(point.weight, point.log_calls - min(point.log_runs, log_capacity)) for point in points]
    total_weight = sum(point.weight for point in points)
    mean_log_ratio = sum(weight * log_ratio for weight, log_ratio in log_ratios) / total_weight

    disagreement = sum(weight * (log_ratio - mean_log_ratio) ** 2 for weight, log_ratio in log_ratios)
    # The ratio can differ from the usual one because agents differ, and because its measurement is imprecise.
    expected_variance = USUAL_CALLS_SPREAD**2 + 1 / total_weight
    distance_from_prior = (mean_log_ratio - log(USUAL_CALLS_PER_RUN)) ** 2 / expected_variance
    return disagreement + min(distance_from_prior, MAX_PRIOR_MISFIT)
