"""How many runs has the busiest pod just had, if the pods export only their own metrics?

`peak` needs that number to learn how many runs a pod can take. It is easy if the pods have a *gauge*, a metric of their
runs in flight. But some agents export only the sum of their run durations. The growth of that sum per second is a pod's
mean number of runs, which the operator reads over a *window* of one minute and of five.

Such a mean misleads in two ways, and this module corrects for both. It hides most of the short peaks. And it can be too
high, because a run adds its whole duration to the window in which it ends, even if it began before that window.

Invariant: the result is a lower bound, so that no pod is credited with runs that it has never had.

Example: runs take 9 s, and the busiest pod shows a mean of 4 runs over 45 s. Up to 0.8 of those may come from runs that
began before the window, so the pod has had at least 3.2 runs.
"""

from __future__ import annotations

from math import sqrt

from agentscaler.core.estimators.slo.means import run_seconds
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import RATE_SECONDS, SignalName

PEAK_SIGMAS = 2.5
"""The highest of many random samples is about this many standard deviations above their mean."""
LONG_WINDOW_SECONDS = 300.0
"""The window of the signal `busiestPodLoad300`."""
SCRAPE_SECONDS = 15.0
"""The usual scrape interval. The samples of a rate span about that much less than its window."""
EDGE_NOISE = 0.8
"""The error that one thread causes in a window's sum of run durations, as a standard deviation in run times.

A run adds its whole duration to the window in which it ends. The sum thus includes time from before the window's start,
and omits the runs that are unfinished at its end.
"""
RUN_TIME_MEAN_SQUARE = 1.3
"""The mean square of typical run times, relative to the square of their mean. It is 1 if all runs take equally long."""


def has_gauge(ctx: DecisionContext) -> bool:
    """Return whether the pods export their runs in flight, so that these need not be derived from completed runs."""
    return not ctx.observation.signal(SignalName.IN_FLIGHT).derived


def busiest_pod_runs(ctx: DecisionContext) -> float | None:
    """Return a lower bound of the runs that the busiest pod has just had, or None if it is unknown.

    Without a gauge, the function subtracts the largest likely error at the window's edges from the mean. The errors of
    n threads are independent, so their sum grows with sqrt(n). For a mean of 4 runs of 9 s in a window of 45 s, that is
    2.5 * 0.8 * (9 / 45) * sqrt(4) = 0.8 runs. Each window gives a lower bound, so the higher of the two counts.
    """
    if has_gauge(ctx):
        return ctx.observation.at_least(SignalName.IN_FLIGHT_MAX)
    lower_bounds = []
    for signal, run_time_share in _run_time_share_of_windows(ctx).items():
        mean_runs = ctx.observation.at_least(signal)
        if mean_runs is not None:
            runs_from_edges = PEAK_SIGMAS * EDGE_NOISE * run_time_share * sqrt(max(mean_runs, 0.0))
            lower_bounds.append(mean_runs - runs_from_edges)
    return max(lower_bounds, default=None)


def visible_share_of_variation(ctx: DecisionContext) -> float:
    """Return the share of a pod's random variation that `busiest_pod_runs` shows. A gauge shows all of it.

    Let s be the run time divided by the length of a window. A mean over the window averages about 1 / s successive runs
    per thread, so it varies by only the share sqrt(`RUN_TIME_MEAN_SQUARE` * s). `busiest_pod_runs` also subtracts the
    error at the window's edges, which lowers that share by `EDGE_NOISE` * s. The window that shows more counts.

    For example, with runs of 9 s, the one-minute window covers 45 s, and s is 0.2. That window shows 35 % of the
    variation: sqrt(1.3 * 0.2) - 0.8 * 0.2.
    """
    if has_gauge(ctx):
        return 1.0
    visible_shares = (
        sqrt(RUN_TIME_MEAN_SQUARE * run_time_share) - EDGE_NOISE * run_time_share
        for run_time_share in _run_time_share_of_windows(ctx).values()
    )
    return max(0.0, *visible_shares)


def _run_time_share_of_windows(ctx: DecisionContext) -> dict[SignalName, float]:
    """Return the mean run time divided by the length of the window, for both signals of the busiest pod's load."""
    # When a provider slows down, the ten-minute mean lags. The errors at the edges would then pass as a higher peak.
    seconds = max(run_seconds(ctx), ctx.amount(SignalName.SERVICE_TIME_120), 0.0)
    return {
        SignalName.BUSIEST_POD_LOAD_60: seconds / (RATE_SECONDS - SCRAPE_SECONDS),
        SignalName.BUSIEST_POD_LOAD_300: seconds / (LONG_WINDOW_SECONDS - SCRAPE_SECONDS),
    }
