"""The circuit breaker: tightened while the provider fails, back to its start when the provider has been well."""

from __future__ import annotations

from math import ceil

from agentscaler.api.conditions import Reason
from agentscaler.core import provider
from agentscaler.core.draft import Draft
from agentscaler.core.modes import inside
from agentscaler.core.observation import RATE_SECONDS, SignalName
from agentscaler.core.policy import Mode
from agentscaler.core.provider import DOWN_SHARE, ILL_SHARE, LEAST_CALLS, LEAST_FAILURES
from agentscaler.core.scene import Scene
from agentscaler.core.settings import Breaker, Knob
from agentscaler.core.values import replace

CALM_SECONDS = 120.0
"""For so long the provider has to be well: failures that come in waves move a breaker once."""
WAIT_SHARE_OF_OUTAGE = 0.05
"""The open state may cost at most a twentieth of the outage again: the wait grows with its age."""


def tune_breaker(s: Scene, d: Draft) -> Draft:
    """While most calls fail: trip early, wait longer the longer it lasts. Only calls that failed count, not refusals.

    It starts with a window of few calls: that of libraries, 100 calls, never fills at an agent's rates.
    """
    p, since = s.policy.breaker, s.memory.upstream_bad_since
    if p.mode is Mode.OFF or s.is_paused:
        return d
    threshold, wait = p.failure_rate_threshold_percent, p.wait_duration_in_open_state_seconds
    percent, seconds = threshold.start(50) if threshold else None, wait.start(30) if wait else None
    first = Breaker(percent, seconds, int(RATE_SECONDS), LEAST_CALLS, permitted_calls_in_half_open_state=1)
    now = replace(first, **{name: value for name, value in vars(d.settings.breaker).items() if value is not None})
    d = d.set("first", Knob.CIRCUIT_BREAKER, now, Reason.INITIAL, "initial values")
    start = replace(now, failure_rate_threshold_percent=percent, wait_duration_in_open_state_seconds=seconds)
    if since is None:
        if start == now or s.now - (s.memory.upstream_calm_since or s.now) < CALM_SECONDS:
            return d
        start = replace(start, permitted_calls_in_half_open_state=1)
        return _moved(d, start, Reason.UPSTREAM_RECOVERED, "the model provider has been healthy for two minutes")
    failing = provider.shares(s)[0]
    if failing >= ILL_SHARE and provider.most_calls_succeed(s):
        # A window of 30 calls passes the usual threshold by chance where a third of them fail.
        mild = replace(start, failure_rate_threshold_percent=threshold.max if threshold else None)
        return _moved(d, mild, Reason.UPSTREAM_FAILING, "most calls still succeed, so the threshold is raised")
    # Breakers that refuse tell that most calls fail before the rates of a minute do.
    if failing < (ILL_SHARE if provider.refuses(s, s.now - since + s.policy.interval_seconds) else DOWN_SHARE):
        return d
    return _moved(
        d,
        _tight(s, now, s.now - since),
        Reason.UPSTREAM_FAILING,
        "the provider is failing, so the breaker opens sooner",
    )


def _tight(s: Scene, now: Breaker, age: float) -> Breaker:
    """It still takes a few failures to trip. One trial hears of the end, but among 429s a lucky one would close it."""
    percent, seconds = now.failure_rate_threshold_percent, now.wait_duration_in_open_state_seconds
    percent = percent and min(percent, ceil(100 * LEAST_FAILURES / (now.minimum_number_of_calls or LEAST_CALLS)))
    # Rates look back a minute: a closed breaker says that it is over.
    if seconds and s.value(SignalName.BREAKER_STATE) != 0 and age * WAIT_SHARE_OF_OUTAGE >= 2 * seconds:
        seconds *= 2
    tight = replace(now, failure_rate_threshold_percent=percent, wait_duration_in_open_state_seconds=seconds)
    trials = LEAST_FAILURES if provider.is_throttled(s) else 1
    return inside(replace(tight, permitted_calls_in_half_open_state=trials), s.policy.breaker)


def _moved(d: Draft, breaker: Breaker, reason: Reason, why: str) -> Draft:
    return d.set("tune-breaker", Knob.CIRCUIT_BREAKER, breaker, reason, f"{why} ({breaker})")
