"""How many provider calls has a pod recently had open, for each number of runs?

`knee` finds a pod's capacity from that evidence. Pods count it by *level*: a range of runs in a pod, named after its
upper bound (1, 2, 3, 4, 5, 6, 8, 10 and so on). Each level has two sums: the seconds that runs spent in pods at that
level, and the seconds for which calls were open there. Their ratio is the calls per run.

This module adds the new counts of each decision, every 15 s by default. It also measures how noisy those counts are,
so that `fit` knows how far to trust them.

Invariant: all evidence fades, so that the sums follow an agent that changes.

Example: a pod has 4 runs for 10 s, and has 3 calls open throughout. That adds 40 run-seconds and 30 call-seconds to
level 4, which is 0.75 calls per run. If no pod returns to that level, both sums fade, and their ratio stays.
"""

from __future__ import annotations

from itertools import pairwise
from math import exp

from agentscaler.core.model.cohort import LEVELS
from agentscaler.core.model.open_calls import CallLevel, Knee
from agentscaler.core.model.values import replace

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
Evidence then lasts only a decision or two."""
NOISE_DECISIONS = 100.0
"""The noise of the open calls is a moving average over this many decisions, 25 minutes by default."""
TYPICAL_RUNS = {level: (below + 1 + level) / 2 for below, level in pairwise((0, *LEVELS))}
"""The middle of each level. For example, level 12 covers the pods with 11 or 12 runs, so it has 11.5."""


def updated_levels(
    old: Knee, counted: tuple[CallLevel, ...], seconds: float, *, is_mixed: bool
) -> tuple[CallLevel, ...]:
    """Fade the sums of each level for the `seconds` since the last decision, and add the new counts to them.

    `is_mixed` says that pods of an earlier version may have contributed to the sums.
    """
    evidence_seconds = MIXED_EVIDENCE_SECONDS if is_mixed else EVIDENCE_SECONDS
    old_sums = {level.concurrency: level for level in old.levels}
    new_counts = {level.concurrency: level for level in counted}
    planned_runs = old.runs
    highest_in_use = max([planned_runs, *new_counts])

    levels = []
    for concurrency in sorted(TYPICAL_RUNS.keys() & (old_sums | new_counts)):
        nothing = CallLevel(concurrency, 0.0, 0.0)
        old_sum = old_sums.get(concurrency, nothing)
        new_count = new_counts.get(concurrency, nothing)

        is_unreached = concurrency > highest_in_use
        fading_seconds = min(evidence_seconds, UNREACHED_EVIDENCE_SECONDS) if is_unreached else evidence_seconds
        new_pod_seconds = new_count.run_seconds / TYPICAL_RUNS[concurrency]
        # Old evidence fades with time, and also as pods spend new time at this level.
        old_weight = exp(-seconds / fading_seconds - new_pod_seconds / LEVEL_SECONDS)

        run_seconds = old_weight * old_sum.run_seconds + new_count.run_seconds
        call_seconds = old_weight * old_sum.call_seconds + new_count.call_seconds
        if run_seconds >= concurrency / 2:  # A level is dropped once it amounts to less than half a second of one pod.
            levels.append(CallLevel(concurrency, run_seconds, max(call_seconds, 0.0)))
    return tuple(levels)


def with_updated_noise(old: Knee, counted: tuple[CallLevel, ...]) -> Knee:
    """Update the noise with how far the new call time is from what the earlier evidence predicts for each level.

    The noise is the variance of the call time between two decisions, divided by its mean. That ratio does not grow with
    the number of pods, because independent pods add to the variance and to the mean alike.
    """
    calls_per_run = {level.concurrency: level.calls_per_run for level in old.levels}
    seen_and_expected = [
        (level.call_seconds, calls_per_run[level.concurrency] * level.run_seconds)
        for level in counted
        if level.concurrency in calls_per_run
    ]
    call_seconds = sum(seen + expected for seen, expected in seen_and_expected) / 2  # the mean of both
    if call_seconds < 1:  # There were hardly any calls, and the division below would be unreliable.
        return old

    noise_of_decision = sum((seen - expected) ** 2 for seen, expected in seen_and_expected) / call_seconds
    # The first decisions give a plain mean. From `NOISE_DECISIONS` on, it becomes a moving average.
    earlier_decisions = max(old.noise_windows, 0.0)
    decisions = min(earlier_decisions + 1, NOISE_DECISIONS)
    mean_noise = old.noise_seconds + (noise_of_decision - old.noise_seconds) / decisions
    return replace(old, noise_seconds=mean_noise, noise_windows=decisions)
