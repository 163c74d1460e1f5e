"""How many runs make progress in a pod at once, judging by the provider calls that it keeps open?

The answer is one of the measurements from which `capacity` decides how many runs a pod is planned for.

A run that makes progress keeps a steady number of calls to its model provider open on average. A run that waits inside
the agent, for a thread, a lock or the CPU, keeps none. The open calls therefore rise with the runs up to the pod's
capacity, and are flat above it. That bend is the *knee*, and the number of runs at the bend is the pod's *ceiling*:

    open calls = calls per run * min(runs in the pod, capacity)

`evidence` collects the measurements, and `fit` tries each possible capacity in that formula. This module
decides whether the best fit is good enough to be a ceiling.

No run has to end for this evidence, so it arrives within minutes. A slow provider raises the open calls instead of
imitating a ceiling.

Terms:

- A *level* is a range of runs in a pod, named after its upper bound: 1, 2, 3, 4, 5, 6, 8, 10 and so on.
- A *candidate* is a level that is tried as the capacity. The highest level that pods have reached stands for "no
  ceiling".
- The *misfit* of a candidate is the chi-square of the measurements against the formula, so lower is better.

Invariant: a conclusion stays until new evidence contradicts it. It therefore outlasts a quiet night, in which the
evidence itself fades.

Example: a pod has 2.9 open calls with 3 runs, 5.8 with 6 runs, and still 5.8 with 12 runs. Its ceiling is 6. If it had
been seen only with 3 and 6 runs, it would have no ceiling. The lowest capacity that is still likely would be 5, and the
pod would be planned for 1.25 * 5 runs, rounded down to 6.
"""

from __future__ import annotations

from agentscaler.core.estimators.concurrency.open_calls.evidence import TYPICAL_RUNS, updated_levels, with_updated_noise
from agentscaler.core.estimators.concurrency.open_calls.fit import misfits_by_capacity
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


def update(old: Knee, counted: tuple[CallLevel, ...], seconds: float, *, is_mixed: bool = False) -> Knee:
    """Return the estimate with the newest counts.

    Args:
        old: The estimate of the last decision.
        counted: The increase of the pods' counters since then.
        seconds: The time since then.
        is_mixed: Whether pods of an earlier version may have contributed to the evidence.
    """
    levels = updated_levels(old, counted, seconds, is_mixed=is_mixed)
    knee = replace(with_updated_noise(old, counted), levels=levels, is_suspected=False, is_certain=False)
    return _with_conclusions(knee) if has_calls(knee) else knee


def has_calls(knee: Knee) -> bool:
    """Return whether the evidence has enough open calls for a conclusion."""
    return any(open_calls(level) >= MIN_OPEN_CALLS for level in knee.levels)


def open_calls(level: CallLevel) -> float:
    """Return the mean number of open calls in a pod at this level."""
    return level.calls_per_run * TYPICAL_RUNS.get(level.concurrency, 0.0)


def _with_conclusions(knee: Knee) -> Knee:
    """Decide whether the evidence shows a ceiling, and how many runs a pod may be planned for.

    The *support* for a ceiling is by how much the best candidate's misfit is lower than that of "no ceiling". For
    example, no ceiling is known yet, and the best candidate is 6 with the misfit 1. If "no ceiling" has 12, the support
    of 11 makes 6 the ceiling. If it has 7, the ceiling is only suspected, and a pod is planned for 6 runs. If it has 3,
    there is no ceiling.
    """
    highest_level = knee.levels[-1].concurrency
    misfits = misfits_by_capacity(knee)
    best = min(misfits, key=misfits.__getitem__)
    misfit_without_ceiling = misfits[highest_level]

    support_for_ceiling = misfit_without_ceiling - misfits[best] if _runs_wait_above(knee, best) else 0.0
    knee = replace(knee, is_suspected=support_for_ceiling > PLAUSIBLE, is_certain=support_for_ceiling > CERTAIN)

    # A known ceiling stays while it fits almost as well as the best candidate, and no worse than "no ceiling". If
    # pods have not reached it lately, it has no misfit of its own, and counts like "no ceiling".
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
    most_runs_seen = TYPICAL_RUNS[highest_level]  # Pods may not have reached the upper bound of that level.
    served_runs = min(lowest_likely, most_runs_seen)
    return replace(knee, runs=max(knee.runs, int(PLANNING_FACTOR * served_runs)), ceiling=None)


def _runs_wait_above(knee: Knee, concurrency: int) -> bool:
    """Return whether the runs above a concurrency have, on average, fewer open calls than `MAX_CALLS_PER_RUN`."""
    missing_call_seconds = sum(
        MAX_CALLS_PER_RUN * level.run_seconds - level.call_seconds
        for level in knee.levels
        if level.concurrency > concurrency
    )
    return missing_call_seconds > 0
