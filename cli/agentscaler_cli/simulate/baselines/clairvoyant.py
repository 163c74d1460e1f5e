"""The cost of a schedule with perfect knowledge, which is the reference for all cost ratios."""

from __future__ import annotations

from math import inf

import numpy as np

from agentscaler_cli.simulate.engine.fluid import in_service, pool_late
from agentscaler_cli.simulate.engine.model import ServiceModel
from agentscaler_cli.simulate.engine.state import Floats, Ints
from agentscaler_cli.simulate.engine.workload import Workload

WINDOWS_SECONDS = (15, 30, 60, 120, 300)
LATE_SHARE = 0.01
START_UP_SECONDS = 30
STEPS = 14
"""Steps of the bisection, which finds the factor to within 0.0001."""
MIN_FACTOR, MAX_FACTOR, HIGHEST_FACTOR = 0.5, 3.0, 40.0


def clairvoyant_hours(workload: Workload, model: ServiceModel) -> float:
    """Return the replica-hours of the cheapest clairvoyant schedule found with at most 1 % late requests.

    The schedule takes the concurrency that unlimited capacity would see, averages it over 15 to 300 s, multiplies it by
    a factor and rounds it up to whole pods. Pods are requested one startup time (30 s) early and serve from one pool.
    Bisection finds the factor, and the best window wins. The schedule starts with the same pods as every policy.

    A pool can repack its runs when it shrinks and real pods cannot, so the true optimum costs more. Memory, CPU limits
    and failures are ignored.
    """
    seconds = int(np.ceil(workload.duration_seconds))
    arrival, service = workload.requests["arrival"], workload.busy_seconds(model)
    load = np.zeros(seconds)
    in_service(arrival, service, load)
    max_late = int(LATE_SHARE * len(arrival))
    limits = (model.late_after_seconds, model.queue_timeout_seconds)
    first = workload.first_replicas(model)
    best = inf
    for window in WINDOWS_SECONDS:
        smooth = _centred_mean(load, window)

        def billed(factor: float, smooth: Floats = smooth) -> float:
            need = np.maximum(np.ceil(smooth * factor / model.parallel_runs - 1e-9), 1).astype(np.int64)
            ordered = _highest_ahead(need)
            pods = (_ready(ordered, first), ordered, np.zeros(seconds + 2, np.int64), model.parallel_runs)
            return pool_late(arrival, service, pods, limits, max_late)[1] / 3600

        low, high = MIN_FACTOR, MAX_FACTOR
        while (cost := billed(high)) == inf and high < HIGHEST_FACTOR:
            low, high = high, 2 * high
        if cost == inf:
            continue
        for _ in range(STEPS):
            middle = (low + high) / 2
            now = billed(middle)
            if now < inf:
                high, cost = middle, now
            else:
                low = middle
        best = min(best, cost)
    return best


def static_replicas(workload: Workload, model: ServiceModel) -> int:
    """Return the smallest constant replica count with at most 1 % late requests."""
    seconds = int(np.ceil(workload.duration_seconds))
    arrival, service = workload.requests["arrival"], workload.busy_seconds(model)
    max_late = int(LATE_SHARE * len(arrival))
    limits = (model.late_after_seconds, model.queue_timeout_seconds)

    def enough(pods: int) -> bool:
        same = np.full(seconds, pods, np.int64)
        _, billed = pool_late(
            arrival, service, (same, same, np.zeros(seconds + 2, np.int64), model.parallel_runs), limits, max_late
        )
        return billed < inf

    low, high = 0, 1
    while not enough(high):
        low, high = high, 2 * high
    while high - low > 1:
        middle = (low + high) // 2
        low, high = (low, middle) if enough(middle) else (middle, high)
    return high


def _centred_mean(load: Floats, window: int) -> Floats:
    sums = np.concatenate([[0.0], np.cumsum(load)])
    at = np.arange(len(load))
    low, high = np.maximum(at - window // 2, 0), np.minimum(at + (window + 1) // 2, len(load))
    return np.asarray((sums[high] - sums[low]) / (high - low))


def _highest_ahead(need: Ints) -> Ints:
    """Return the billed pods: the maximum need over the next startup time."""
    padded = np.concatenate([need, np.full(START_UP_SECONDS, need[-1])])
    highest: Ints = np.lib.stride_tricks.sliding_window_view(padded, START_UP_SECONDS + 1).max(axis=1)
    return highest


def _ready(ordered: Ints, first: int) -> Ints:
    """Return the pods that have existed for a whole startup time."""
    padded = np.concatenate([np.full(START_UP_SECONDS, first), ordered])
    ready: Ints = np.lib.stride_tricks.sliding_window_view(padded, START_UP_SECONDS + 1).min(axis=1)
    return ready
