"""Finds how many runs a pod of the service can serve at once, and what its history means for a pod of that size.

A manifest or the history proposes each capacity. A proposal is only trusted if a simulation with the recorded pods
reproduces the recorded latency and failures, so the rules here need not be right for every service.

A worker limit that the pods report is used as it is, and `--with` changes it only for the row of that file. Otherwise
the proposals are tried in this order:

- `spec.tuning.workers.initial` in the file of `--with`, and then in the AgentDeployment.
- The runs that the pods completed while they were overloaded, or missed the latency objective.
- The most runs that a pod has had without slower runs or more failures, unless the latency objective was missed.

The last two need a p95 within the histogram's buckets. If none fits, the command uses the stated one, and says how the
simulation differs. Without an in-flight gauge, a pool that is always full can look like a pod with room to spare.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace
from math import ceil, isfinite, sqrt
from typing import Final

import numpy as np

from agentscaler.core.model.policy import NO_LIMIT, QuantileObjective
from agentscaler_cli.access.outcomes import Outcomes
from agentscaler_cli.simulate.backtest import Bools, History
from agentscaler_cli.simulate.engine.model import ServiceModel
from agentscaler_cli.simulate.engine.state import Floats

SMOOTHING_STEPS: Final = 10
"""The mean duration of runs covers ten minutes, which is usually ten steps."""
ROOMY_SHARE: Final = 0.6
"""Below this share of its capacity, a pod hardly makes a run wait."""
FULL_SHARE: Final = 0.85
"""From this share of its capacity, many runs of a pod wait."""
OVERLOAD_FACTOR: Final = 1.5
"""Runs that take this many times as long as usual, or are this many times as many as fit, show an overload."""
FAILING_SHARE: Final = 0.05
"""If more runs than this fail, the load may be the cause."""
PEAK_DEVIATIONS: Final = 3.0
"""Random arrivals make the runs of a pod exceed their mean by up to this many square roots of it."""
WORK_TOLERANCE: Final = 0.05
"""A full pod can seem to complete this much more work than it has workers for."""
CEILING_TOLERANCE: Final = 0.015
CEILING_TIME_SHARE: Final = 0.2
"""Runs per pod that stay within the tolerance of their maximum for this share of the time may have hit a ceiling."""
WAITING_SCRAPES_SHARE: Final = 0.02
"""Scrapes wait or time out now and then for other reasons than an overload."""


@dataclass(frozen=True, slots=True)
class Capacity:
    """A number of runs that a pod serves at once."""

    runs: int
    source: str
    """Where the number comes from, as the end of a sentence that begins with the number."""
    is_enforced: bool = False
    """Whether the pods have reported it as their limit. Such a number needs no proof."""
    is_observed: bool = False
    """Whether only the history suggests it."""


def reported_limit(history: History) -> Capacity | None:
    """Return the usual worker limit of the pods, if they report one."""
    limits = history.workers[(history.workers >= 1) & (history.workers < NO_LIMIT)]
    return Capacity(int(np.median(limits)), "the limit that the pods report", is_enforced=True) if len(limits) else None


def missed_latency(outcomes: Outcomes, objective: QuantileObjective | None) -> Bools:
    """Return the steps in which the latency missed its objective."""
    if objective is None:
        return np.zeros(outcomes.when.steps, bool)
    latencies = (outcomes.latency_seconds(objective.quantile, [step]) for step in range(outcomes.when.steps))
    return np.array([each or 0.0 for each in latencies]) > objective.target_seconds


def observed_capacities(history: History, missed: Bools) -> Iterator[Capacity]:
    """Yield what the history of pods without a limit suggests, the most likely capacity first.

    Args:
        history: The metrics of the service.
        missed: The steps with a missed latency objective. They show an overload that is too short for the means.
    """
    runs = _runs_per_pod(history)
    seconds = history.service_seconds
    busy = np.isfinite(runs) & np.isfinite(seconds)
    if not busy.any() or runs[busy].max() < 1:
        return
    calm = busy & (runs <= np.quantile(runs[busy], 0.25))
    usual_seconds = _weighted_mean(seconds, history.completed, calm)
    if not isfinite(usual_seconds) or _error_ratio(history, calm) > FAILING_SHARE:
        return
    is_slow = busy & ((seconds > OVERLOAD_FACTOR * usual_seconds) | (missed & ~calm))
    is_failing = busy & (_smoothed(history.error_ratios) > FAILING_SHARE)
    if (overloaded := is_slow & is_failing if (is_slow & is_failing).any() else is_slow).any():
        served = usual_seconds * _successes_per_pod(history, overloaded)
        # In a mild overload, the pods still have idle workers now and then.
        for workers in sorted({max(1, round(served)), max(1, ceil(served / FULL_SHARE))}):
            yield Capacity(workers, "what overloaded pods completed", is_observed=True)
    if (missed & is_slow).any():
        return  # The load has done harm, so a capacity that is estimated from the peak would be too high.
    healthy = busy & ~is_slow & ~is_failing
    peaks = history.busiest_pod[healthy & np.isfinite(history.busiest_pod)]
    if len(peaks):
        yield Capacity(max(1, ceil(peaks.max())), "the most that one has had without harm", is_observed=True)
    elif healthy.any() and not _has_waiting_scrapes(history) and not _has_ceiling(history, busy):
        mean = float(runs[healthy].max())
        peak = ceil(mean + PEAK_DEVIATIONS * sqrt(mean))
        yield Capacity(peak, "the estimated peak that one has had without harm", is_observed=True)


def hidden_wait(history: History, capacity: Capacity) -> Bools:
    """Return the steps in which runs seem to have waited before the service's timer started.

    A server with a pool of threads starts its timer when a thread takes the request. Its pods then never seem to have
    more runs than they have threads, and its metrics show neither the wait nor the clients that gave up.
    """
    # Hidden waits would excuse any simulated latency, so they cannot support a capacity that only the history suggests.
    if capacity.is_enforced or capacity.is_observed or history.waits:
        return np.zeros(len(history), bool)
    runs = _runs_per_pod(history)
    # A scale-in briefly attributes the work of the removed pods to the others.
    has_done_more = np.mean(_completed_work(history) > (1 + WORK_TOLERANCE) * capacity.runs) > CEILING_TIME_SHARE
    has_had_more = has_done_more or (history.busiest_pod > capacity.runs).any()
    has_had_more = has_had_more or (runs > capacity.runs / FULL_SHARE).any()
    was_full = (runs >= FULL_SHARE * capacity.runs) & ~has_had_more
    return was_full | (history.scrapes_wait & _has_waiting_scrapes(history))


def calibrated(
    history: History, outcomes: Outcomes, capacity: Capacity, base: ServiceModel
) -> tuple[History, ServiceModel]:
    """Separate what the runs need from what a lack of pods added, which the simulation adds again by itself.

    Return the history without the waits in its durations, and a model with the capacity, the share of runs that fail
    at any load, and the time after which a waiting run fails.
    """
    runs = _runs_per_pod(history)
    roomy = runs < ROOMY_SHARE * capacity.runs
    not_full = runs < FULL_SHARE * capacity.runs
    model = replace(base, workers=capacity.runs, error_share=_error_ratio(history, roomy if roomy.any() else not_full))
    overloaded = runs > OVERLOAD_FACTOR * capacity.runs
    if not history.waits and (runs > capacity.runs).any():
        history = _without_waits(history, outcomes, capacity, roomy=roomy, overloaded=overloaded)
    seconds = history.mean_service_seconds
    failing = overloaded & (history.error_ratios > model.error_share + FAILING_SHARE)
    # In a queue that is too long, a successful run has waited almost as long as one that fails.
    if (latency := outcomes.latency_seconds(0.5, np.flatnonzero(failing).tolist())) is not None:
        model = replace(model, give_up_after_seconds=max(latency - seconds, 1.0))
    if isfinite(seconds):  # The mean duration includes the runs that fail.
        model = replace(model, error_after_seconds=seconds, hang_after_seconds=seconds)
    return history, model


def _without_waits(
    history: History, outcomes: Outcomes, capacity: Capacity, *, roomy: Bools, overloaded: Bools
) -> History:
    """Limit the durations in crowded pods to those in roomy pods, and to what the throughput of a full pod allows."""
    throughput = _successes_per_pod(history, overloaded)
    estimates = (
        _weighted_mean(history.service_seconds, history.completed, roomy),
        capacity.runs / throughput if throughput > 0 else np.nan,
    )
    if not (known := [each for each in estimates if isfinite(each)]):
        return history
    seconds = np.where(roomy, history.service_seconds, np.minimum(history.service_seconds, min(known)))
    counts = outcomes.histogram(np.flatnonzero(roomy).tolist())
    shares = tuple((bound, count / counts[-1][1]) for bound, count in counts[:-1])
    return replace(history, service_seconds=seconds, durations=shares or history.durations)


def _runs_per_pod(history: History) -> Floats:
    """Return the mean of the running and queued runs of a pod, over as long a time as the mean duration covers."""
    return _smoothed(history.load / np.where(history.pods >= 1, history.pods, np.nan))


def _completed_work(history: History) -> Floats:
    """Return the seconds of runs that a pod completed per second, which is a precise measure of its mean runs."""
    work: Floats = history.completed_600 * history.service_seconds / np.fmax(history.pods, 1)
    return work


def _smoothed(values: Floats) -> Floats:
    """Return the mean of each value and those before it. It is unknown if most of them are."""
    window = np.ones(SMOOTHING_STEPS)
    total = np.convolve(np.nan_to_num(values), window)[: len(values)]
    count = np.convolve(np.isfinite(values), window)[: len(values)]
    return total / np.where(np.isfinite(values) & (2 * count > SMOOTHING_STEPS), count, np.nan)


def _has_ceiling(history: History, steps: Bools) -> bool:
    """Return whether the runs per pod vary, but often stop at the same value, as in a full pool of threads.

    A full pool completes an almost constant amount of work. Under a steady load, that amount varies by a few percent.
    """
    runs = _completed_work(history)[steps]
    most = float(np.quantile(runs, 0.98))
    is_often_at_most = np.mean(runs >= (1 - CEILING_TOLERANCE) * most) >= CEILING_TIME_SHARE
    return bool(is_often_at_most and np.quantile(runs, 0.1) < FULL_SHARE * most)


def _has_waiting_scrapes(history: History) -> bool:
    return bool(history.scrapes_wait.mean() > WAITING_SCRAPES_SHARE)


def _error_ratio(history: History, steps: Bools) -> float:
    return float(np.nan_to_num(_weighted_mean(history.error_ratios, history.completed, steps)))


def _successes_per_pod(history: History, steps: Bools) -> float:
    successes = history.completed * (1 - np.nan_to_num(history.error_ratios))
    return _weighted_mean(successes / np.maximum(history.pods, 1), history.pods, steps)


def _weighted_mean(values: Floats, weights: Floats, steps: Bools) -> float:
    """Return the mean over those of the steps in which it is known, or NaN."""
    known = steps & np.isfinite(values) & (weights > 0)
    return float(np.average(values[known], weights=weights[known])) if known.any() else float("nan")
