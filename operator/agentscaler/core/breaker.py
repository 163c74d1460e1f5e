"""The circuit breaker: tightened while the provider fails, back to its start when the provider has been well."""

from __future__ import annotations

from math import ceil

from agentscaler.api.conditions import Reason
from agentscaler.core.draft import Draft
from agentscaler.core.memory import Memory
from agentscaler.core.observation import RATE_SECONDS, SignalName
from agentscaler.core.policy import BreakerPolicy, Mode, Range
from agentscaler.core.provider import (
    DOWN_SHARE,
    ILL_SHARE,
    OPEN,
    is_failing,
    is_throttled,
    many_are_refused,
    most_calls_succeed,
    shares,
)
from agentscaler.core.scene import Scene
from agentscaler.core.settings import Breaker, Knob
from agentscaler.core.values import replace

LEAST_CALLS, MOST_CALLS = 10, 15
"""The runtime's window holds the latest 30 calls: half of them tell enough."""
LEAST_FAILURES = 3
"""So many failed calls it takes at least to open a tightened breaker."""
TRIALS_OF_THROTTLED = 3
"""So many trial calls have to succeed before a breaker closes while there are 429s: a provider that answers a few calls
and refuses the rest would close it with each lucky one, and many calls are wasted until it opens again."""
CALM_SECONDS = 120.0
WAIT_SHARE_OF_OUTAGE = 0.05
"""The open state may cost at most a twentieth of the outage again: the wait grows with its age."""


def start_breaker(policy: BreakerPolicy, call_rate_per_pod: float | None, workers: int | None) -> Breaker:
    """Where the breaker starts.

    A window of calls must be filled before a breaker can trip: library defaults (100 calls) never fill at an agent's
    rates, so the least number of calls is half of what a pod makes in the window.
    """
    calls = int((call_rate_per_pod or 0.0) * RATE_SECONDS / 2)
    window = Breaker(
        sliding_window_seconds=int(RATE_SECONDS),
        minimum_number_of_calls=min(max(calls, LEAST_CALLS), MOST_CALLS),
        permitted_calls_in_half_open_state=_trials(workers),
    )
    return _with_start(policy, window)


def _with_start(policy: BreakerPolicy, breaker: Breaker) -> Breaker:
    threshold, wait = policy.failure_rate_threshold_percent, policy.wait_duration_in_open_state_seconds
    return replace(
        breaker,
        failure_rate_threshold_percent=threshold.start(50) if threshold else None,
        wait_duration_in_open_state_seconds=wait.start(30) if wait else None,
    )


def _trials(workers: int | None) -> int:
    """A tenth of what a pod does at a time, one at least."""
    return max(1, (workers or 1) // 10)


def tune_breaker(s: Scene, d: Draft) -> Draft:
    """While most calls fail: trip early, wait longer the longer it lasts. Well for two minutes: start values."""
    policy, breaker, since = s.policy.breaker, d.settings.breaker, s.memory.upstream_bad_since
    if policy.mode is Mode.OFF or s.is_paused or breaker == Breaker():
        return d
    if since is not None:
        return _in_outage(s, d, s.now - since)
    calm = s.memory.upstream_calm_since
    if calm is None or s.now - calm < CALM_SECONDS:
        return d
    trials = None if breaker.permitted_calls_in_half_open_state is None else _trials(d.settings.workers)
    well = replace(_with_start(policy, breaker), permitted_calls_in_half_open_state=trials)
    return _moved(d, well, Reason.UPSTREAM_RECOVERED, "the provider has been well for two minutes")


def _in_outage(s: Scene, d: Draft, age: float) -> Draft:
    """Only calls that failed count, or the breaker would feed on what it refuses; 429s are a matter of rate.

    Breakers that refuse tell that most calls fail before the rates of a minute do. One of many trips by chance.
    """
    policy, breaker, failing = s.policy.breaker, d.settings.breaker, shares(s.observation)[0]
    threshold, wait = policy.failure_rate_threshold_percent, policy.wait_duration_in_open_state_seconds
    if failing < ILL_SHARE:
        return d
    if most_calls_succeed(s):
        # A window of 30 calls passes the usual threshold by chance where a third of them fail.
        most = None if threshold is None else threshold.max
        mild = replace(_with_start(policy, breaker), failure_rate_threshold_percent=most)
        return _moved(d, mild, Reason.UPSTREAM_FAILING, "most calls succeed: they are not refused with the others")
    refusing = s.memory.breaker_tripped and many_are_refused(s.observation, age + s.policy.interval_seconds)
    if not refusing and failing < DOWN_SHARE:
        return d
    tight = breaker
    if breaker.permitted_calls_in_half_open_state is not None:
        # While nothing answers, one call a spell is enough to hear of it.
        trials = TRIALS_OF_THROTTLED if is_throttled(s.observation) else 1
        tight = replace(tight, permitted_calls_in_half_open_state=trials)
    if threshold is not None:
        tight = replace(tight, failure_rate_threshold_percent=_tight(threshold, breaker))
    state, waits = s.value(SignalName.BREAKER_STATE), breaker.wait_duration_in_open_state_seconds
    # Rates look back a minute: a closed breaker says that it is over.
    if wait is not None and waits is not None and state != 0 and age * WAIT_SHARE_OF_OUTAGE >= 2 * waits:
        tight = replace(tight, wait_duration_in_open_state_seconds=min(wait.max, 2 * waits))
    return _moved(d, tight, Reason.UPSTREAM_FAILING, "the provider fails: trip early and probe seldom")


def _tight(threshold: Range, breaker: Breaker) -> int:
    """The lowest threshold that still takes a few failures to trip: one stray error is no outage."""
    calls = breaker.minimum_number_of_calls or LEAST_CALLS
    now = breaker.failure_rate_threshold_percent or threshold.max
    return min(max(threshold.min, ceil(100 * LEAST_FAILURES / calls)), max(now, threshold.min))


def _moved(d: Draft, breaker: Breaker, reason: Reason, why: str) -> Draft:
    settings = replace(d.settings, breaker=breaker)
    return d.set("tune-breaker", Knob.CIRCUIT_BREAKER, settings, reason, f"{why} ({breaker})")


def watch_provider(s: Scene) -> Memory:
    """Note since when the provider fails or has been well, and whether breakers have tripped. Unknown is no calm."""
    memory, calm, state = s.memory, s.memory.upstream_calm_since, s.value(SignalName.BREAKER_STATE)
    if s.value(SignalName.UPSTREAM_5XX_RATE) is None and state is None:
        return memory if calm is None else replace(memory, upstream_calm_since=s.now)
    if is_failing(s.observation):
        since = s.now if memory.upstream_bad_since is None else memory.upstream_bad_since
        tripped = memory.breaker_tripped or (state or 0) >= OPEN
        return replace(memory, upstream_bad_since=since, upstream_calm_since=None, breaker_tripped=tripped)
    breaker, away = s.current.breaker, False
    if s.policy.breaker.mode is Mode.AUTO and breaker != Breaker():
        away = breaker != _with_start(s.policy.breaker, breaker)
    if memory.upstream_bad_since is not None or (calm is None and away):
        # It is over; or the breaker was found tight after a restart, or the user moved the start.
        calm = s.now
    elif calm is not None and not away and s.now - calm > 2 * CALM_SECONDS:
        calm = None
    return replace(memory, upstream_bad_since=None, upstream_calm_since=calm, breaker_tripped=False)
