"""The model provider: what becomes of the calls to it, and whether its failures hide the demand."""

from __future__ import annotations

from agentscaler.core.observation import RATE_SECONDS, Health, Observation, SignalName
from agentscaler.core.scene import Scene

ILL_SHARE, DOWN_SHARE = 0.05, 0.5
"""Of the calls: from the first on failures hide the demand, from the second on breakers trip early."""
USUAL_SECONDS = 900.0
"""Where a part has been failing for so long, this is how it is, and the work counts again."""
LEAST_RATE = 0.045
"""Failures per second below which a share is noise (fewer than three in a minute)."""
THROTTLED_SHARE = 0.02
"""Of the calls that are answered 429: from there on more concurrency only buys more of them."""
HANGING_RUNS = 10
"""So many runs at a time that made calls before, and none that has ended within a minute: the provider hangs."""
REFUSED_SHARE = 0.25
"""Share of the runs that open breakers refuse from which it is the provider and not one pod."""
UNDECIDED = 0.1
"""So far the failing share has to be from one half to turn a breaker from early to late, or back."""
OPEN = 2
_FAILURES = (SignalName.UPSTREAM_5XX_RATE, SignalName.UPSTREAM_TIMEOUT_RATE)
_REFUSALS = (SignalName.UPSTREAM_429_RATE, SignalName.BREAKER_STATE, SignalName.REJECTED_BREAKER_RATE)
_SIGNS = (*_FAILURES, *_REFUSALS, SignalName.UPSTREAM_CALL_RATE, SignalName.ERROR_RATIO)


def shares(seen: Observation) -> tuple[float, float]:
    """(failing, throttled) shares of the upstream calls of the last minute; 0 where not known or below the rate."""
    failing = sum(seen.value(n) or 0.0 for n in _FAILURES)
    throttled = seen.value(SignalName.UPSTREAM_429_RATE) or 0.0
    # Without a counter of all calls, runs stand in: a run makes one call at least.
    ended = seen.value(SignalName.REQUEST_RATE_60) or 0.0
    calls = max(seen.value(SignalName.UPSTREAM_CALL_RATE) or 0.0, ended, failing + throttled)
    return (
        failing / calls if failing >= LEAST_RATE else 0.0,
        throttled / calls if throttled >= LEAST_RATE else 0.0,
    )


def hides_demand(s: Scene) -> bool:
    """Whether so many calls fail that neither the work nor the queue tells the demand.

    Few 429s do not: they come with much work, and go when the provider allows more.
    """
    seen, since = s.observation, s.memory.upstream_bad_since
    (failing, throttled), calls = shares(seen), seen.value(SignalName.UPSTREAM_CALL_RATE)
    refused, ended = seen.value(SignalName.REJECTED_BREAKER_RATE) or 0.0, seen.value(SignalName.REQUEST_RATE_60) or 0.0
    if throttled >= DOWN_SHARE or ((seen.value(SignalName.BREAKER_STATE) or 0) >= OPEN and refused > ended):
        return True
    stopped = calls == 0 and s.now - s.last_minutes.called_at < USUAL_SECONDS
    if stopped and (seen.value(SignalName.IN_FLIGHT) or 0.0) >= HANGING_RUNS:
        return True  # calls that hang have no outcome yet
    if calls is None and not failing:
        # An agent that says nothing of its calls: where few of its runs fail, the errors may be its own.
        return (seen.value(SignalName.ERROR_RATIO) or 0.0) >= DOWN_SHARE
    is_usual = since is not None and s.now - since > USUAL_SECONDS and failing < DOWN_SHARE
    return failing >= ILL_SHARE and not is_usual


def is_unseen(s: Scene) -> bool:
    """Whether a signal that would tell of an outage has failed. One without series has not: nothing was counted."""
    return s.is_blind or any(s.value(n) is None and s.observation.signal(n).health is not Health.EMPTY for n in _SIGNS)


def is_failing(seen: Observation) -> bool:
    """Calls fail, or open breakers refuse a good part of the runs. Needs fresh signals: unknown is not failing.

    The state of a breaker alone proves little: it is the worst of all pods, and half-open lasts until somebody calls.
    With runs refused it does: a trial call that hangs is too little for a rate, and nothing is well meanwhile.
    """
    if shares(seen)[0] >= ILL_SHARE:
        return True
    state = seen.value(SignalName.BREAKER_STATE) or 0
    if seen.value(SignalName.REJECTED_BREAKER_RATE) is None or state == 0:
        return state >= OPEN
    return many_are_refused(seen, RATE_SECONDS)


def many_are_refused(seen: Observation, seconds: float) -> bool:
    """Whether breakers have refused a good part of the runs for so long; where nobody counts that, they may have."""
    refused, ended = seen.value(SignalName.REJECTED_BREAKER_RATE), seen.value(SignalName.REQUEST_RATE_60) or 0.0
    return refused is None or refused > REFUSED_SHARE * min(seconds / RATE_SECONDS, 1.0) * (refused + ended)


def is_throttled(seen: Observation) -> bool:
    """The provider refuses for rate."""
    return shares(seen)[1] >= THROTTLED_SHARE


def most_calls_succeed(s: Scene) -> bool:
    """Whether the provider fails in part only: then what it still does is worth having.

    Rates look back a minute: before that is over, they hold the good time before, too, which is taken out of them. This
    cannot be done once a breaker has tripped: the few calls that it lets through are lost among those of before.
    """
    since, least = s.memory.upstream_bad_since, RATE_SECONDS if s.memory.breaker_tripped else RATE_SECONDS / 2
    if since is None or s.now - since < least or is_throttled(s.observation):
        return False
    threshold, now = s.policy.breaker.failure_rate_threshold_percent, s.current.breaker.failure_rate_threshold_percent
    mild = threshold is not None and now == threshold.max
    share = shares(s.observation)[0] * max(RATE_SECONDS / (s.now - since), 1.0)
    return share < DOWN_SHARE + (UNDECIDED if mild else -UNDECIDED)
