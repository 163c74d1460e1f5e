"""How many runs arrive per second?

The gate and the Python runtime count their arrivals. For other pods, the rate is estimated: each arriving run has
either completed or is still part of the load, so the arrivals are the completions plus the growth of the load.

Either way, there are two rates. That of the last minute is precise, but lags. That of the last seconds is current, but
varies by chance. The second one counts only after a *jump*, a rise that chance does not explain.

Example: 0.4 runs per second have arrived in the last minute. In 10 s, that makes 4 runs, give or take 2. If 16 arrive
instead, that is a jump, and the rate is 1.6.

The operator reads counted arrivals every 5 s, and decides that often during a burst, unless the user has set the
interval. With estimated arrivals, runs that hang can look like a burst.
"""

from __future__ import annotations

from itertools import takewhile
from math import sqrt
from statistics import fmean
from typing import NamedTuple

from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.load import Work
from agentscaler.core.model.observation import RATE_SECONDS, SignalName
from agentscaler.core.model.policy import Policy
from agentscaler.core.model.sample import Sample
from agentscaler.core.model.state import ControllerState

RECENT_WINDOW_SECONDS = 15
"""The window of `SignalName.ARRIVAL_RATE`."""
ARRIVAL_SPAN_SECONDS = 10.0
"""The least time that the recent rate covers. A window of 15 s contains three scrapes that are 5 s apart."""
COUNTED_JUMP_SIGMAS = 4.0
"""A jump of counted arrivals is a rise by this many standard deviations. The test runs every 5 s, so a lower number
would add pods for chance several times per hour."""
ESTIMATED_JUMP_SIGMAS = 3.0
"""The same for estimated arrivals, which are tested less often."""
URGENT_SIGMAS = 3.0
"""A rise by this many causes a decision, which then also sees the load."""


class Arrivals(NamedTuple):
    """The arriving runs per second."""

    recent_rate: float
    minute_rate: float
    has_jumped: bool
    expected_rate: float
    """The mean since the jump, or without one, that of the last minute."""


def measure_arrivals(ctx: DecisionContext, load: Sample, earlier: list[Work]) -> Arrivals:
    """Return the arrivals at a scrape with this load. `earlier` has the scrapes of the last minute, oldest first."""
    recent_rate, minute_rate, least_jump = _counted_rates(ctx) or _estimated_rates(ctx, load, earlier)
    # A scrape that lacked some pods is no reference, because their return would look like a jump.
    if not earlier or not earlier[-1].certain:
        return Arrivals(recent_rate, minute_rate, False, minute_rate)

    jump = list(takewhile(lambda work: work.jumped, reversed(earlier)))
    # A jump lasts until the rate of the last minute has caught up with it.
    required_rise = 0.0 if jump else least_jump
    if recent_rate <= earlier[-1].minute_arrival_rate + required_rise:
        return Arrivals(recent_rate, minute_rate, False, minute_rate)
    # The first rate of a jump also covers some time before it, so the later ones replace it.
    rates = [recent_rate, *(work.recent_arrival_rate for work in jump[:-1])]
    return Arrivals(recent_rate, minute_rate, True, max(fmean(rates), minute_rate))


def is_decision_urgent(policy: Policy, state: ControllerState, recent_rate: float) -> bool:
    """Return whether a burst may have begun since the last decision, or continues, so that the next one cannot wait."""
    return policy.decides_early and any(
        work.jumped or recent_rate > work.minute_arrival_rate + URGENT_SIGMAS * _chance(work.minute_arrival_rate)
        for work in state.work[-1:]
    )


def _counted_rates(ctx: DecisionContext) -> tuple[float, float, float] | None:
    """Return the recent rate, that of the last minute, and the least difference that is a jump."""
    recent_rate = ctx.value(SignalName.ARRIVAL_RATE)
    if recent_rate is None:
        return None
    minute_rate = ctx.amount(SignalName.ARRIVAL_RATE_60)
    return recent_rate, minute_rate, COUNTED_JUMP_SIGMAS * _chance(minute_rate)


def _chance(rate: float) -> float:
    """Return the standard deviation of a recent rate. The added 1 keeps a few runs from being a jump in idleness."""
    return sqrt(rate * ARRIVAL_SPAN_SECONDS + 1.0) / ARRIVAL_SPAN_SECONDS


def _estimated_rates(ctx: DecisionContext, load: Sample, earlier: list[Work]) -> tuple[float, float, float]:
    """Return the same three numbers from the completions and the growth of the load."""
    completion_rate = ctx.amount(SignalName.REQUEST_RATE_60)
    loads = [Sample(work.at, work.load) for work in earlier] or [Sample(load.at - RATE_SECONDS, load.value)]

    def closest(age_seconds: float) -> Sample:
        return min(loads, key=lambda sample: abs(load.at - sample.at - age_seconds))

    def rate_since(start: Sample) -> float:
        return max(completion_rate + (load.value - start.value) / (load.at - start.at), 0.0)

    previous = closest(RECENT_WINDOW_SECONDS)
    seconds = load.at - previous.at
    # Each run that ends or arrives moves the load by one. During a hang, runs arrive although none ends. Runs that both
    # start and end between the two scrapes do not move the load, so each number is at most the previous load.
    earlier_arrival_rate = max([completion_rate, *(work.minute_arrival_rate for work in earlier[:1])])
    moves = sum(min(rate * seconds, previous.value) for rate in (completion_rate, earlier_arrival_rate))
    least_jump = ESTIMATED_JUMP_SIGMAS * sqrt(moves + 1.0) / seconds
    return rate_since(previous), rate_since(closest(RATE_SECONDS)), least_jump
