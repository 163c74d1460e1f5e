"""The mean load and run time of a service, with less noise than a single scrape has."""

from __future__ import annotations

from math import sqrt
from statistics import fmean

from agentscaler.core.estimators.slo import misses
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import NOISE_SIGMAS, SignalName
from agentscaler.core.model.values import last_result

SLOWDOWN = 1.15
"""A smaller factor in the mean run time is the usual drift of a model provider."""
RUN_TIME_NOISE = 1.0
"""The mean of n run times is rarely off by more than this share, divided by the square root of n."""


def run_seconds(ctx: DecisionContext) -> float:
    """Return the mean run time, or 0 if it is unknown. The pods that can be scraped stand for the others."""
    return ctx.observation.at_least(SignalName.SERVICE_TIME) or 0.0


def is_slower_than(ctx: DecisionContext, usual_seconds: float) -> bool:
    """Return whether the latest runs take clearly longer than a usual mean."""
    recent_seconds = ctx.value(SignalName.SERVICE_TIME_120)
    if not recent_seconds:
        return run_seconds(ctx) > SLOWDOWN * usual_seconds
    runs = max(120.0 * ctx.amount(SignalName.REQUEST_RATE_120), 1.0)
    return recent_seconds > (SLOWDOWN + RUN_TIME_NOISE / sqrt(runs)) * usual_seconds


@last_result
def mean_load(ctx: DecisionContext) -> float:
    """Return the mean number of runs in flight.

    The rate of runs times their duration has little noise, but it lags. It counts as far as the last scrapes agree.
    A scrape that needs a thread of its own never finds all threads busy, so a gauge can be short of one run per pod.
    """
    scraped = max(fmean([work.running for work in ctx.state.work] or [0.0]), 0.0)
    noise = NOISE_SIGMAS * sqrt(scraped / max(len(ctx.state.work), 1))
    from_rate = misses.run_rate(ctx) * run_seconds(ctx)
    unseen = 0 if ctx.observation.signal(SignalName.IN_FLIGHT).derived else ctx.serving_pods
    return min(max(from_rate or scraped, scraped - noise), scraped + noise + unseen)
