"""The model provider: what becomes of the calls to it, and whether its failures hide the demand."""

from __future__ import annotations

from agentscaler.core.memory import RECENT_SECONDS, Memory
from agentscaler.core.observation import RATE_SECONDS, Health, SignalName
from agentscaler.core.scene import Scene
from agentscaler.core.values import replace

ILL_SHARE, DOWN_SHARE = 0.05, 0.5
"""Of the calls: from the first on failures hide the demand, from the second on breakers trip early."""
LEAST_CALLS, LEAST_FAILURES = 10, 3
"""Fewer calls, or fewer failures in a minute, tell nothing of the provider."""
REFUSED_SHARE = 0.25
"""Share of the runs that open breakers refuse from which it is the provider and not one pod."""
UNDECIDED = 0.1
"""So far the failing share has to be from one half to turn a breaker from early to late, or back."""
OPEN = 2
"""The state of a breaker, as the contract counts it."""
_FAILURES = (SignalName.UPSTREAM_5XX_RATE, SignalName.UPSTREAM_TIMEOUT_RATE)
_REFUSALS = (SignalName.UPSTREAM_429_RATE, SignalName.BREAKER_STATE, SignalName.REJECTED_BREAKER_RATE)
_SIGNS = (*_FAILURES, *_REFUSALS, SignalName.UPSTREAM_CALL_RATE, SignalName.ERROR_RATIO)


def shares(s: Scene) -> tuple[float, float]:
    """Of the calls of the last minute, those that failed and those that were answered 429; 0 where they are few."""
    failing, throttled = sum(map(s.amount, _FAILURES)), s.amount(SignalName.UPSTREAM_429_RATE)
    # Without a counter of all calls, runs stand in: a run makes one call at least.
    calls = max(s.amount(SignalName.UPSTREAM_CALL_RATE), s.amount(SignalName.REQUEST_RATE_60), failing + throttled)
    least = 0.9 * LEAST_FAILURES / RATE_SECONDS  # rates are extrapolated, and may miss a whole number by a little
    return failing / calls if failing >= least else 0.0, throttled / calls if throttled >= least else 0.0


def watch_provider(s: Scene) -> Memory:
    """Note since when calls fail, or breakers refuse a good part of the runs. What is not told is no calm.

    The state of a breaker alone proves little: it is the worst of all pods, and half-open lasts until somebody calls.
    With runs refused it does: a trial call that hangs is too little for a rate, and nothing is well meanwhile.
    """
    since, calm = s.memory.upstream_bad_since, None
    if s.value(SignalName.UPSTREAM_5XX_RATE) is not None or s.value(SignalName.BREAKER_STATE) is not None:
        failing = shares(s)[0] >= ILL_SHARE or (s.value(SignalName.BREAKER_STATE) and refuses(s, RATE_SECONDS))
        since, calm = (since or s.now, None) if failing else (None, s.memory.upstream_calm_since or s.now)
    called_at = s.now if s.value(SignalName.UPSTREAM_CALL_RATE) else s.memory.called_at
    return replace(s.memory, upstream_bad_since=since, upstream_calm_since=calm, called_at=called_at)


def is_unseen(s: Scene) -> bool:
    """Whether a signal that would tell of an outage has failed. One without series has not: nothing was counted."""
    return s.is_blind or any(s.value(n) is None and s.observation.signal(n).health is not Health.EMPTY for n in _SIGNS)


def is_throttled(s: Scene) -> bool:
    """Whether the provider refuses for rate: more runs at a time only buy more 429s."""
    return shares(s)[1] >= ILL_SHARE


def is_failing(s: Scene) -> bool:
    """Return whether failing calls distort the load. Failed runs alone do not show that: they may be timeouts."""
    return (s.memory.upstream_bad_since is not None or is_throttled(s)) and hides_demand(s)


def refuses(s: Scene, seconds: float) -> bool:
    """Whether breakers have refused a good part of the runs for so long; where nobody counts, whether one is open."""
    refused, ended = s.value(SignalName.REJECTED_BREAKER_RATE), s.amount(SignalName.REQUEST_RATE_60)
    if refused is None:
        return s.amount(SignalName.BREAKER_STATE) >= OPEN
    return refused > REFUSED_SHARE * min(seconds / RATE_SECONDS, 1.0) * (refused + ended)


def hides_demand(s: Scene) -> bool:
    """Whether so many calls fail that neither the work nor the queue tells the demand.

    Few 429s do not: they come with much work. Nor does a part that has been failing for long: that is how it is.
    """
    (failing, throttled), calls, since = shares(s), s.value(SignalName.UPSTREAM_CALL_RATE), s.memory.upstream_bad_since
    most_refused = s.amount(SignalName.REJECTED_BREAKER_RATE) > s.amount(SignalName.REQUEST_RATE_60)
    if throttled >= DOWN_SHARE or (most_refused and s.amount(SignalName.BREAKER_STATE) >= OPEN):
        return True
    if calls == 0 and s.now - s.memory.called_at < RECENT_SECONDS and s.amount(SignalName.IN_FLIGHT) >= LEAST_CALLS:
        return True  # calls that hang have no outcome yet
    if calls is None and not failing:
        # An agent that says nothing of its calls: where few of its runs fail, the errors may be its own.
        return s.amount(SignalName.ERROR_RATIO) >= DOWN_SHARE
    return failing >= (DOWN_SHARE if since is not None and s.now - since > RECENT_SECONDS else ILL_SHARE)


def most_calls_succeed(s: Scene) -> bool:
    """Whether the provider fails in part only: then what it still does is worth having.

    Rates look back a minute: before that is over, they hold the good time before, too, which is taken out of them. This
    cannot be done once a breaker has tripped: the few calls that it lets through are lost among those of before.
    """
    since, least = s.memory.upstream_bad_since, RATE_SECONDS if refuses(s, 0.0) else RATE_SECONDS / 2
    if since is None or s.now - since < least or is_throttled(s):
        return False
    threshold = s.policy.breaker.failure_rate_threshold_percent
    mild = threshold is not None and s.current.breaker.failure_rate_threshold_percent == threshold.max
    return shares(s)[0] * max(RATE_SECONDS / (s.now - since), 1.0) < DOWN_SHARE + (UNDECIDED if mild else -UNDECIDED)
