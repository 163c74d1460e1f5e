"""By how much will a rising load have grown when a slow pod is ready?

A gradual rise is no jump in arrivals, so the operator follows it with the measured load. That is soon enough if pods
start quickly. Slow pods would always arrive for the load of some minutes ago, and runs would queue until the rise ends.
For such pods, the operator expects the rise to continue.

The load is rising if more runs per second have ended in the last minute than in the last five minutes. A count of n
random runs varies by sqrt(n), which is a share of 1 / sqrt(n). Twice that share is put down to chance.

Example: the rate is 12 runs per second, after 10 in the last five minutes, which is a rise of 20 %. A usual minute has
600 runs, so chance explains 2 / sqrt(600) = 8 %. The expected rise is 12 %.
"""

from __future__ import annotations

from math import sqrt

from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import NOISE_SIGMAS, RATE_SECONDS, SignalName

SLOW_STARTUP_SECONDS = 60.0
"""A pod is slow if it takes longer than this to start. For quicker pods, an expected rise only costs pods."""
MAX_RISE = 0.25
"""The largest expected rise. A larger one adds pods earlier on a ramp, but overshoots further after a single step."""
_LONG_RATE_SECONDS = 300
"""The window of `SignalName.REQUEST_RATE_300`, in seconds."""


def expected_rise(ctx: DecisionContext) -> float:
    """Return the share by which the rate of runs is expected to rise until a new pod is ready."""
    recent_rate = ctx.value(SignalName.REQUEST_RATE_60)
    usual_rate = ctx.value(SignalName.REQUEST_RATE_300)
    if ctx.state.startup.seconds <= SLOW_STARTUP_SECONDS or not recent_rate or not usual_rate:
        return 0.0
    # Prometheus underestimates the five-minute rate of a younger series, which would look like a rising load.
    measured_since = ctx.state.recalled_since or ctx.state.known_since or ctx.now
    if ctx.now - measured_since < _LONG_RATE_SECONDS:
        return 0.0
    rise_by_chance = NOISE_SIGMAS / sqrt(RATE_SECONDS * usual_rate)
    rise = max(0.0, recent_rate / usual_rate - 1.0 - rise_by_chance)
    return min(rise, MAX_RISE)
