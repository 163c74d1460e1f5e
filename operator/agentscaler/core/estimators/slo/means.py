"""What are the rate of runs, the run time and the runs in flight of a service, with less noise than one scrape has?

The rules that compare a service before and after a change of its pods need steadier numbers than one scrape gives. A
long average has little noise, but it lags behind a change. A short one is current, but noisy. The rate and the runs
in flight therefore start from a long average, which is then moved just far enough to be within the noise of a shorter
one.

The runs in flight are those of the whole service. Unlike the load, they exclude queued runs. *Drift* is a real but
small change of the run time, such as a model provider that gets a little slower.

Invariant: the lag of a long average never puts either value further from the latest data than chance explains.

For example, 2 runs per second that take 10 s each are 20 runs in flight (Little's law). If the last five scrapes show
18 runs on average, chance explains the difference, and the result is 20. If they show 45, it is at least 45 - 6 = 39.
"""

from __future__ import annotations

from math import sqrt
from statistics import fmean
from typing import NamedTuple

from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import NOISE_SIGMAS, SignalName
from agentscaler.core.model.values import last_result

SLOWDOWN_FACTOR = 1.15
"""Runs are slower only if their mean time has grown by more than this factor. Less is the usual drift of a provider."""

RUN_TIME_NOISE = 1.0
"""The mean of n run times is rarely off by more than this share, divided by sqrt(n)."""

RECENT_WINDOW_SECONDS = 120.0
"""The window of the signals `serviceTime120` and `requestRate120`."""


class _ShorterRate(NamedTuple):
    """A rate of runs that corrects the five-minute rate after a change of the load."""

    signal: SignalName
    window_seconds: float
    allowed_sigmas: float
    """The standard deviations by which the result may differ from this rate."""


_SHORTER_RATES = (
    _ShorterRate(SignalName.REQUEST_RATE_120, window_seconds=RECENT_WINDOW_SECONDS, allowed_sigmas=1.0),
    _ShorterRate(SignalName.REQUEST_RATE_60, window_seconds=60.0, allowed_sigmas=3.0),
)
"""The corrections, in the order in which they apply. The noisiest rate corrects only a large difference."""


@last_result
def run_rate(ctx: DecisionContext) -> float:
    """Return the completed runs per second of the whole service, or 0 if that is unknown.

    The five-minute rate is clamped to within one standard deviation of the two-minute rate, and then to within three of
    the one-minute rate.

    For example, the load has just risen. The five-minute rate is 2, and both shorter rates are 3. The two-minute rate
    has a standard deviation of sqrt(3 / 120) = 0.16, so the result is 3 - 0.16 = 2.84.
    """
    rate = ctx.observation.at_least(SignalName.REQUEST_RATE_300)
    for shorter in _SHORTER_RATES:
        recent_rate = ctx.observation.at_least(shorter.signal)
        if recent_rate is None:
            continue
        # Runs arrive at random, so a count of n runs has a standard deviation of sqrt(n). A rate is such a count
        # divided by the window, so its standard deviation is sqrt(rate / window). The higher of the two rates is used,
        # because a quiet minute with a rate of 0 would otherwise seem to have no noise.
        standard_deviation = sqrt(max(recent_rate, rate or 0.0, 0.0) / shorter.window_seconds)
        noise = shorter.allowed_sigmas * standard_deviation
        rate = min(max(rate or recent_rate, recent_rate - noise), recent_rate + noise)
    return max(rate or 0.0, 0.0)


def run_seconds(ctx: DecisionContext) -> float:
    """Return the mean run time, or 0 if it is unknown. If some scrapes fail, it is the mean of the other pods."""
    return ctx.observation.at_least(SignalName.SERVICE_TIME) or 0.0


def is_slower_than(ctx: DecisionContext, usual_seconds: float) -> bool:
    """Return whether the latest runs take longer than a usual mean by more than drift and chance explain.

    For example, if 100 runs have ended in the last two minutes, their mean may be up to 1.15 + 1 / sqrt(100) = 1.25
    times the usual one. Without a two-minute mean, the ten-minute mean is compared, and only drift is allowed for.
    """
    recent_seconds = ctx.value(SignalName.SERVICE_TIME_120)
    if not recent_seconds:
        return run_seconds(ctx) > SLOWDOWN_FACTOR * usual_seconds
    recent_runs = max(RECENT_WINDOW_SECONDS * ctx.amount(SignalName.REQUEST_RATE_120), 1.0)
    explainable_factor = SLOWDOWN_FACTOR + RUN_TIME_NOISE / sqrt(recent_runs)
    return recent_seconds > explainable_factor * usual_seconds


@last_result
def mean_in_flight(ctx: DecisionContext) -> float:
    """Return the mean number of runs in flight in the whole service.

    The steadiest estimate is the rate of runs times their duration (Little's law), but it lags by minutes. It is
    therefore clamped to within two standard deviations of the mean of the last few scrapes.
    """
    scrapes = ctx.state.work  # the load at each scrape of about the last minute
    scraped_runs = max(fmean([work.running for work in scrapes] or [0.0]), 0.0)
    noise = NOISE_SIGMAS * sqrt(scraped_runs / max(len(scrapes), 1))
    # An agent may need one of its threads to answer a scrape. The scrape then never sees all threads busy with runs, so
    # the agent's gauge of its runs in flight can be too low by one run per pod.
    has_gauge = not ctx.observation.signal(SignalName.IN_FLIGHT).derived
    unseen_runs = ctx.serving_pods if has_gauge else 0
    lowest = scraped_runs - noise
    highest = scraped_runs + noise + unseen_runs

    runs_from_rate = run_rate(ctx) * run_seconds(ctx)
    return min(max(runs_from_rate or scraped_runs, lowest), highest)
