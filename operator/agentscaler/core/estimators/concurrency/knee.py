"""How many runs make progress in a pod at once, judging by the provider calls that it keeps open?

The answer is one of the measurements from which `capacity` decides how many runs a pod is planned for.

A run that makes progress keeps a steady number of calls to its model provider open on average. A run that waits inside
the agent, for a thread, a lock or the CPU, keeps none. The open calls therefore rise with the runs up to the pod's
capacity, and are flat above it. That bend is the *knee*, and the number of runs at the bend is the pod's *ceiling*:

    open calls = calls per run * min(runs in the pod, capacity)

This module tries each possible capacity in that formula, and picks the one that fits the measurements best.

No run has to end for this evidence, so it arrives within minutes. A slow provider raises the open calls instead of
imitating a ceiling.

Terms:

- A *level* is a range of runs in a pod, named after its upper bound: 1, 2, 3, 4, 5, 6, 8, 10 and so on.
- The *evidence* is two sums for each level: the seconds that runs spent in pods at that level, and the seconds for
  which calls were open there. Their ratio is the calls per run.
- A *candidate* is a level that is tried as the capacity. The highest level that pods have reached stands for "no
  ceiling".
- The *misfit* of a candidate is the chi-square of the evidence against the formula, so lower is better.
- A *pass* is one decision of the operator, every 15 s by default.

Invariant: a conclusion stays until new evidence contradicts it. It therefore outlasts a quiet night, in which the
evidence itself fades.

Example: a pod has 2.9 open calls with 3 runs, 5.8 with 6 runs, and still 5.8 with 12 runs. Its ceiling is 6. If it had
been seen only with 3 and 6 runs, it would have no ceiling. The lowest capacity that is still likely would be 5, and the
pod would be planned for 1.25 * 5 runs, rounded down to 6.
"""

from __future__ import annotations

from itertools import pairwise
from math import exp, log
from typing import NamedTuple

from agentscaler.core.model.cohort import LEVELS
from agentscaler.core.model.open_calls import CallLevel, Knee
from agentscaler.core.model.values import replace

LIKELY = 1.0
"""A candidate whose misfit is within this much of the best one is about as likely: one standard deviation."""
PLAUSIBLE = 4.0
"""A candidate whose misfit is within this much of the best one is still plausible: two standard deviations."""
CERTAIN = 10.0
"""A candidate whose misfit exceeds the best one by this much is ruled out: over three standard deviations."""
PLANNING_FACTOR = 1.25
"""While no ceiling shows, a pod is planned for this multiple of the runs that it has served. That fills pods enough to
test the next level, and a mistake shows within a minute."""
MIN_OPEN_CALLS = 0.5
"""The open calls that a pod must have at some level before anything is concluded. With fewer, the agent's real work
goes elsewhere. For example, the gate may see only its embeddings."""
MAX_CALLS_PER_RUN = 0.8
"""A bend is a ceiling only if the runs above it have fewer open calls each than this, which shows that some of them
wait. Otherwise the cause may be runs that make fewer calls in parallel, or calls that belong to no run."""
USUAL_CALLS_PER_RUN = 0.5
"""The median of the open calls per run that is assumed for an unknown agent. This prior matters if a burst skips the
low levels, so that no bend can be seen. Far fewer calls per run then suggest that runs wait."""
USUAL_CALLS_SPREAD = 0.8
"""The standard deviation of the logarithm of that prior, about a factor of 2. It is wide, because agents differ."""
LEVEL_SECONDS = 240.0
"""New evidence for a level replaces the old over this many seconds that pods spend at the level. A longer time would
average out more noise, and follow a changed agent more slowly."""
EVIDENCE_SECONDS = 900.0
"""The time constant with which all evidence fades. Levels that pods reached some minutes apart remain comparable."""
UNREACHED_EVIDENCE_SECONDS = 60.0
"""The time constant for a level above the planned runs that no pod reaches any longer. The runs at that level may only
have been in a slow tool, and so have shown a false ceiling. No pod returns to the level to correct that, so its
evidence has to fade quickly."""
MIXED_EVIDENCE_SECONDS = 20.0
"""The time constant during and after a rollout, while the evidence may come from the pods of an earlier version.
Evidence then lasts only a pass or two."""
NOISE_PASSES = 100.0
"""The noise of the open calls is a moving average over this many passes, 25 minutes by default."""
CORRELATED_PASSES = 3.0
"""A long wait for a tool spans about this many passes. They are not independent, so the noise is multiplied by it."""
RUN_SPREAD = 0.15
"""The relative difference between the open calls of two runs. More runs average it out, but more time does not."""
DRIFT = 0.05
"""The relative change of the calls per run that a change in the mix of work causes. Nothing averages it out."""
PROVIDER_DRIFT = 0.15
"""The relative change of the calls per run that a change of the provider's speed causes. If runs spend a part of their
time in tools, a slower provider raises the share that they spend in calls. This value is therefore multiplied by the
share of time without a call, and added to `DRIFT`."""

_TYPICAL_RUNS = {level: (below + 1 + level) / 2 for below, level in pairwise((0, *LEVELS))}
"""The middle of each level. For example, level 12 holds the pods with 11 or 12 runs, so it has 11.5."""


class _Point(NamedTuple):
    """The evidence of one level, on logarithmic scales."""

    weight: float
    """The inverse of the variance of `log_calls`."""
    log_runs: float
    log_calls: float


def update(old: Knee, counted: tuple[CallLevel, ...], seconds: float, *, is_mixed: bool = False) -> Knee:
    """Return the estimate after one more pass.

    Args:
        old: The estimate of the last pass.
        counted: The increase of the pods' counters since then.
        seconds: The time since then.
        is_mixed: Whether pods of an earlier version may have contributed to the evidence.
    """
    levels = _updated_levels(old, counted, seconds, MIXED_EVIDENCE_SECONDS if is_mixed else EVIDENCE_SECONDS)
    knee = replace(_with_updated_noise(old, counted), levels=levels, is_suspected=False, is_certain=False)
    return _with_conclusions(knee) if has_calls(knee) else knee


def has_calls(knee: Knee) -> bool:
    """Return whether the evidence has enough open calls for a conclusion."""
    return any(open_calls(level) >= MIN_OPEN_CALLS for level in knee.levels)


def open_calls(level: CallLevel) -> float:
    """Return the mean number of open calls in a pod at this level."""
    return level.calls_per_run * _TYPICAL_RUNS.get(level.concurrency, 0.0)


def _updated_levels(
    old: Knee, counted: tuple[CallLevel, ...], seconds: float, evidence_seconds: float
) -> tuple[CallLevel, ...]:
    """Fade the sums of each level, and add the new counts to them."""
    old_sums = {level.concurrency: level for level in old.levels}
    new_counts = {level.concurrency: level for level in counted}
    highest_in_use = max([old.runs, *new_counts])

    levels = []
    for concurrency in sorted(_TYPICAL_RUNS.keys() & (old_sums | new_counts)):
        nothing = CallLevel(concurrency, 0.0, 0.0)
        old_sum = old_sums.get(concurrency, nothing)
        new_count = new_counts.get(concurrency, nothing)

        is_unreached = concurrency > highest_in_use
        fading_seconds = min(evidence_seconds, UNREACHED_EVIDENCE_SECONDS) if is_unreached else evidence_seconds
        new_pod_seconds = new_count.run_seconds / _TYPICAL_RUNS[concurrency]
        # Old evidence fades with time, and also as pods spend new time at this level.
        old_weight = exp(-seconds / fading_seconds - new_pod_seconds / LEVEL_SECONDS)

        run_seconds = old_weight * old_sum.run_seconds + new_count.run_seconds
        call_seconds = old_weight * old_sum.call_seconds + new_count.call_seconds
        if run_seconds >= concurrency / 2:  # A level is dropped once it amounts to less than half a second of one pod.
            levels.append(CallLevel(concurrency, run_seconds, max(call_seconds, 0.0)))
    return tuple(levels)


def _with_updated_noise(old: Knee, counted: tuple[CallLevel, ...]) -> Knee:
    """Update the noise with how far the new call time is from what the earlier evidence predicts for each level."""
    calls_per_run = {level.concurrency: level.calls_per_run for level in old.levels}
    seen_and_expected = [
        (level.call_seconds, calls_per_run[level.concurrency] * level.run_seconds)
        for level in counted
        if level.concurrency in calls_per_run
    ]
    call_seconds = sum(seen + expected for seen, expected in seen_and_expected) / 2
    if call_seconds < 1:
        return old

    noise_of_pass = sum((seen - expected) ** 2 for seen, expected in seen_and_expected) / call_seconds
    passes = min(max(old.noise_windows, 0.0) + 1, NOISE_PASSES)
    mean_noise = old.noise_seconds + (noise_of_pass - old.noise_seconds) / passes
    return replace(old, noise_seconds=mean_noise, noise_windows=passes)


def _with_conclusions(knee: Knee) -> Knee:
    """Decide whether the evidence shows a ceiling, and how many runs a pod may be planned for.

    The *support* for a ceiling is by how much the best candidate's misfit is lower than that of "no ceiling". For
    example, no ceiling is known yet, and the best candidate is 6 with the misfit 1. If "no ceiling" has 12, the support
    of 11 makes 6 the ceiling. If it has 7, the ceiling is only suspected, and a pod is planned for 6 runs. If it has 3,
    there is no ceiling.
    """
    highest_level = knee.levels[-1].concurrency
    points = _weighted_points(knee)
    misfits = {candidate: _misfit(points, candidate) for candidate in LEVELS if candidate <= highest_level}
    best = min(misfits, key=misfits.__getitem__)
    misfit_without_ceiling = misfits[highest_level]

    support_for_ceiling = misfit_without_ceiling - misfits[best] if _runs_wait_above(knee, best) else 0.0
    knee = replace(knee, is_suspected=support_for_ceiling > PLAUSIBLE, is_certain=support_for_ceiling > CERTAIN)

    # A known ceiling stays while it fits almost as well as the best candidate, and no worse than "no ceiling".
    if knee.ceiling:
        tolerated_misfit = min(misfits[best] + 2 * LIKELY, misfit_without_ceiling)
        if misfits.get(knee.ceiling, misfit_without_ceiling) <= tolerated_misfit:
            return knee

    # A first ceiling needs more support than the move of a known one.
    required_support = PLAUSIBLE if knee.ceiling else CERTAIN
    if support_for_ceiling > required_support:
        return replace(knee, runs=best, ceiling=best)
    if knee.is_suspected:
        return replace(knee, runs=best, ceiling=None)

    # No ceiling shows. A pod has served at least the lowest capacity that is still likely, and is planned for a little
    # more. Without a sign of a ceiling, the planned runs never fall.
    lowest_likely = min(candidate for candidate, misfit in misfits.items() if misfit <= misfits[best] + LIKELY)
    served_runs = min(lowest_likely, _TYPICAL_RUNS[highest_level])
    return replace(knee, runs=max(knee.runs, int(PLANNING_FACTOR * served_runs)), ceiling=None)


def _runs_wait_above(knee: Knee, concurrency: int) -> bool:
    """Return whether the runs above a concurrency have, on average, fewer open calls than `MAX_CALLS_PER_RUN`."""
    missing_call_seconds = sum(
        MAX_CALLS_PER_RUN * level.run_seconds - level.call_seconds
        for level in knee.levels
        if level.concurrency > concurrency
    )
    return missing_call_seconds > 0


def _weighted_points(knee: Knee) -> list[_Point]:
    """Return the evidence of each level with a weight, so that an imprecise level affects the misfit less.

    The weight is the inverse of the variance, which has three parts: the level was observed for a limited time, it has
    a limited number of runs, and the calls per run drift. The weights are the same for all candidates.
    """
    noise_seconds = CORRELATED_PASSES * max(knee.noise_seconds, 0.0) + 1.0

    # A level without calls counts with a tenth of the mean, so that it has a logarithm.
    total_call_seconds = sum(level.call_seconds for level in knee.levels)
    total_run_seconds = sum(level.run_seconds for level in knee.levels)
    min_calls_per_run = total_call_seconds / total_run_seconds / 10

    # The level with the most calls per run shows how much of its time a run spends in calls when it does not wait.
    # Adding the noise to the divisor keeps a briefly observed level from giving that maximum by chance.
    max_calls_per_run = max(level.call_seconds / (level.run_seconds + noise_seconds) for level in knee.levels)
    share_without_call = max(1.0 - max_calls_per_run, 0.2)
    drift = DRIFT + PROVIDER_DRIFT * share_without_call

    points = []
    for level in knee.levels:
        runs = _TYPICAL_RUNS[level.concurrency]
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

    For example, pods with 3, 6 and 12 runs have 2.9, 5.8 and 5.8 open calls. The capacity 6 gives the ratio 0.97 at all
    three levels. The capacity 12 gives 0.97, 0.97 and about 0.5, so its misfit is larger.
    """
    log_capacity = log(capacity)
    # For each level: its weight, and the logarithm of its calls per run that makes progress.
    log_ratios = [(point.weight, point.log_calls - min(point.log_runs, log_capacity)) for point in points]
    total_weight = sum(point.weight for point in points)
    mean_log_ratio = sum(weight * log_ratio for weight, log_ratio in log_ratios) / total_weight

    disagreement = sum(weight * (log_ratio - mean_log_ratio) ** 2 for weight, log_ratio in log_ratios)
    distance_from_prior = (mean_log_ratio - log(USUAL_CALLS_PER_RUN)) ** 2 / (USUAL_CALLS_SPREAD**2 + 1 / total_weight)
    # The bound lies between `PLAUSIBLE` and `CERTAIN`. An unusual ratio alone can therefore raise the suspicion of a
    # ceiling, but can never make it certain.
    return disagreement + min(distance_from_prior, PLAUSIBLE + LIKELY)
