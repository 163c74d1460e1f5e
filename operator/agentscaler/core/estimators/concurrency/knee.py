"""A pod's capacity, from the provider calls that it keeps open.

A run that makes progress keeps a steady number of calls open on average. A run that waits inside the agent, for a
thread, a lock or the CPU, keeps none:

    open calls = calls per run * min(runs in the pod, capacity)

No run has to end for this evidence, and a slow provider raises the open calls instead of imitating a ceiling. Each
level that pods have reached is a candidate for the capacity. The highest one stands for no ceiling.
"""

from __future__ import annotations

from itertools import pairwise
from math import exp, log
from typing import NamedTuple

from agentscaler.core.model.cohort import LEVELS
from agentscaler.core.model.open_calls import CallLevel, Knee
from agentscaler.core.model.values import replace

LIKELY, PLAUSIBLE, CERTAIN = 1.0, 4.0, 10.0
"""How far the chi-square of a candidate is behind the best one. Beyond the last value, the candidate is ruled out."""
LEAD = 1.25
"""A pod is planned for this multiple of the runs that it has shown, because a mistake shows within a minute."""
MIN_CALLS = 0.5
"""With fewer open calls in every pod, the agent's real work goes elsewhere. The gate may see only its embeddings."""
MAX_CALLS_PER_RUN = 0.8
"""Above a ceiling, runs have fewer open calls. Otherwise the cause may be less fan-out, or background work."""
USUAL_CALLS_PER_RUN, USUAL_SPREAD = 0.5, 0.8
"""A prior for a burst that skips the low levels: the median and the spread of the logarithm. It is never certain."""
LEVEL_SECONDS = 240.0
"""New evidence for a level replaces the old over this many pod-seconds."""
EVIDENCE_SECONDS, WAITING_SECONDS, MIXED_SECONDS = 900.0, 60.0, 20.0
"""Evidence fades over the first time. Above a ceiling, it fades over the second once pods are emptier: runs may only
have been in a slow tool, and no new evidence would replace it. The third applies while it may come from old pods."""
NOISE_WINDOWS, CORRELATED_WINDOWS = 100.0, 3.0
"""The noise is a mean over the first number of passes. A long tool wait spans about the second number."""
RUN_SPREAD, DRIFT, UNSTEADY_DRIFT = 0.15, 0.05, 0.15
"""Errors that time does not average out: the difference between runs, and changes in the mix of work. The last adds to
the second as far as runs have no open call, because the provider's speed then matters."""

_RUNS = {high: (low + 1 + high) / 2 for low, high in pairwise((0, *LEVELS))}
"""The typical number of runs at each level."""


class _Point(NamedTuple):
    weight: float
    log_runs: float
    log_calls: float


def update(old: Knee, new: tuple[CallLevel, ...], seconds: float, *, is_mixed: bool = False) -> Knee:
    """Return the estimate after the counters have grown by `new` in this time."""
    levels = _added(old, new, seconds, MIXED_SECONDS if is_mixed else EVIDENCE_SECONDS)
    knee = replace(_with_noise(old, new), levels=levels, is_suspected=False, is_certain=False)
    return _judged(knee) if has_calls(knee) else knee


def has_calls(knee: Knee) -> bool:
    """Return whether the evidence has enough calls for a conclusion."""
    return any(open_calls(each) >= MIN_CALLS for each in knee.levels)


def open_calls(level: CallLevel) -> float:
    """Return the mean open calls of a pod at a level."""
    return level.calls_per_run * _RUNS.get(level.concurrency, 0.0)


def _judged(knee: Knee) -> Knee:
    """Draw the conclusions. Earlier ones stay until the evidence contradicts them, so they outlast a quiet night."""
    top, points = knee.levels[-1].concurrency, _points(knee)
    misfits = {level: _misfit(points, level) for level in LEVELS if level <= top}
    best = min(misfits, key=misfits.__getitem__)
    likely = min(level for level, misfit in misfits.items() if misfit <= misfits[best] + LIKELY)
    waits = sum(MAX_CALLS_PER_RUN * x.run_seconds - x.call_seconds for x in knee.levels if x.concurrency > best) > 0
    support = misfits[top] - misfits[best] if waits else 0.0
    knee = replace(knee, is_suspected=support > PLAUSIBLE, is_certain=support > CERTAIN)
    if knee.ceiling and misfits.get(knee.ceiling, misfits[top]) <= min(misfits[best] + 2 * LIKELY, misfits[top]):
        return knee
    if support > (PLAUSIBLE if knee.ceiling else CERTAIN):
        return replace(knee, runs=best, ceiling=best)
    shown = max(knee.runs, int(LEAD * min(likely, _RUNS[top])))
    return replace(knee, runs=best if knee.is_suspected else shown, ceiling=None)


def _with_noise(old: Knee, new: tuple[CallLevel, ...]) -> Knee:
    """Add how far the new calls are from the earlier ones at the same levels."""
    rates = {each.concurrency: each.calls_per_run for each in old.levels}
    pairs = [(x.call_seconds, rates[x.concurrency] * x.run_seconds) for x in new if x.concurrency in rates]
    if (seconds := sum(seen + expected for seen, expected in pairs) / 2) < 1:
        return old
    noise = sum((seen - expected) ** 2 for seen, expected in pairs) / seconds
    windows = min(max(old.noise_windows, 0.0) + 1, NOISE_WINDOWS)
    return replace(old, noise_seconds=old.noise_seconds + (noise - old.noise_seconds) / windows, noise_windows=windows)


def _added(old: Knee, new: tuple[CallLevel, ...], seconds: float, memory: float) -> tuple[CallLevel, ...]:
    """Return the sums of each level, without those that amount to less than half a second."""
    before, added, levels = {x.concurrency: x for x in old.levels}, {x.concurrency: x for x in new}, []
    reached = max([old.runs, *added])
    for level in sorted(_RUNS.keys() & (before | added)):
        was, now = (each.get(level, CallLevel(level, 0.0, 0.0)) for each in (before, added))
        fading = min(memory, WAITING_SECONDS) if level > reached else memory
        weight = exp(-seconds / fading - now.run_seconds / _RUNS[level] / LEVEL_SECONDS)
        runs, calls = weight * was.run_seconds + now.run_seconds, weight * was.call_seconds + now.call_seconds
        if runs >= level / 2:
            levels.append(CallLevel(level, runs, max(calls, 0.0)))
    return tuple(levels)


def _points(knee: Knee) -> list[_Point]:
    """Weigh each level by the inverse of its variance. The weights are the same for all candidates."""
    noise = CORRELATED_WINDOWS * max(knee.noise_seconds, 0.0) + 1.0
    # A level without calls counts with a tenth of the mean, so that it has a logarithm.
    least = sum(each.call_seconds for each in knee.levels) / sum(each.run_seconds for each in knee.levels) / 10
    busiest = max(each.call_seconds / (each.run_seconds + noise) for each in knee.levels)
    drift = DRIFT + UNSTEADY_DRIFT * max(1.0 - busiest, 0.2)
    points = []
    for each in knee.levels:
        runs = _RUNS[each.concurrency]
        variance = noise / (each.call_seconds + least * each.run_seconds) + RUN_SPREAD**2 / runs + drift**2
        points.append(_Point(1 / variance, log(runs), log(runs * max(each.calls_per_run, least))))
    return points


def _misfit(points: list[_Point], capacity: int) -> float:
    """Return the chi-square of the evidence if this is the capacity, with the calls per run that fit best."""
    most, total = log(capacity), sum(each.weight for each in points)
    rates = [(weight, log_calls - min(log_runs, most)) for weight, log_runs, log_calls in points]
    mean = sum(weight * rate for weight, rate in rates) / total
    unusual = (mean - log(USUAL_CALLS_PER_RUN)) ** 2 / (USUAL_SPREAD**2 + 1 / total)
    return sum(weight * (rate - mean) ** 2 for weight, rate in rates) + min(unusual, PLAUSIBLE + LIKELY)
