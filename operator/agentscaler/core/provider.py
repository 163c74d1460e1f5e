"""The model provider: what becomes of the calls to it, and whether its failures hide the demand."""

from __future__ import annotations

from agentscaler.core.context import DecisionContext
from agentscaler.core.memory import RECENT_SECONDS, ControllerState
from agentscaler.core.observation import RATE_SECONDS, Health, SignalName
from agentscaler.core.values import replace

DEGRADED_SHARE, DOWN_SHARE = 0.05, 0.5
"""Of the calls: from the first on failures hide the demand, from the second on breakers trip early."""
MIN_CALLS, MIN_FAILURES = 10, 3
"""Fewer calls, or fewer failures in a minute, tell nothing of the provider."""
REJECTED_SHARE = 0.25
"""Share of the runs that open breakers refuse from which it is the provider and not one pod."""
HYSTERESIS = 0.1
"""So far the failing share has to be from one half to turn a breaker from early to late, or back."""
OPEN = 2
"""The state of a breaker, as the contract counts it."""
_FAILURES = (SignalName.UPSTREAM_5XX_RATE, SignalName.UPSTREAM_TIMEOUT_RATE)
_REJECTIONS = (SignalName.UPSTREAM_429_RATE, SignalName.BREAKER_STATE, SignalName.REJECTED_BREAKER_RATE)
_OUTAGE_SIGNALS = (*_FAILURES, *_REJECTIONS, SignalName.UPSTREAM_CALL_RATE, SignalName.ERROR_RATIO)


def failure_shares(ctx: DecisionContext) -> tuple[float, float]:
    """Of the calls of the last minute, those that failed and those that were answered 429; 0 where they are few."""
    failing, throttled = sum(map(ctx.amount, _FAILURES)), ctx.amount(SignalName.UPSTREAM_429_RATE)
    # Without a counter of all calls, runs stand in: a run makes one call at least.
    calls = max(ctx.amount(SignalName.UPSTREAM_CALL_RATE), ctx.amount(SignalName.REQUEST_RATE_60), failing + throttled)
    min_rate = 0.9 * MIN_FAILURES / RATE_SECONDS  # rates are extrapolated, and may miss a whole number by a little
    return failing / calls if failing >= min_rate else 0.0, throttled / calls if throttled >= min_rate else 0.0


def watch_provider(ctx: DecisionContext) -> ControllerState:
    """Note since when calls fail, or breakers refuse a good part of the runs. What is not told is no calm.

    The state of a breaker alone proves little: it is the worst of all pods, and half-open lasts until somebody calls.
    With runs refused it does: a trial call that hangs is too little for a rate, and nothing is well meanwhile.
    """
    since, healthy_since = ctx.memory.upstream_bad_since, None
    if ctx.value(SignalName.UPSTREAM_5XX_RATE) is not None or ctx.value(SignalName.BREAKER_STATE) is not None:
        failing = failure_shares(ctx)[0] >= DEGRADED_SHARE or (
            ctx.value(SignalName.BREAKER_STATE) and breakers_reject(ctx, RATE_SECONDS)
        )
        since, healthy_since = (
            (since or ctx.now, None) if failing else (None, ctx.memory.upstream_calm_since or ctx.now)
        )
    called_at = ctx.now if ctx.value(SignalName.UPSTREAM_CALL_RATE) else ctx.memory.called_at
    return replace(ctx.memory, upstream_bad_since=since, upstream_calm_since=healthy_since, called_at=called_at)


def is_unobservable(ctx: DecisionContext) -> bool:
    """Whether a signal that would tell of an outage has failed. One without series has not: nothing was counted."""
    return ctx.is_load_unknown or any(
        ctx.value(name) is None and ctx.observation.signal(name).health is not Health.EMPTY for name in _OUTAGE_SIGNALS
    )


def is_throttled(ctx: DecisionContext) -> bool:
    """Whether the provider refuses for rate: more runs at a time only buy more 429s."""
    return failure_shares(ctx)[1] >= DEGRADED_SHARE


def is_failing(ctx: DecisionContext) -> bool:
    """Return whether failing calls distort the load. Failed runs alone do not show that: they may be timeouts."""
    return (ctx.memory.upstream_bad_since is not None or is_throttled(ctx)) and hides_demand(ctx)


def breakers_reject(ctx: DecisionContext, seconds: float) -> bool:
    """Whether breakers have refused a good part of the runs for so long; where nobody counts, whether one is open."""
    rejected, ended = ctx.value(SignalName.REJECTED_BREAKER_RATE), ctx.amount(SignalName.REQUEST_RATE_60)
    if rejected is None:
        return ctx.amount(SignalName.BREAKER_STATE) >= OPEN
    return rejected > REJECTED_SHARE * min(seconds / RATE_SECONDS, 1.0) * (rejected + ended)


def hides_demand(ctx: DecisionContext) -> bool:
    """Whether so many calls fail that neither the work nor the queue tells the demand.

    Few 429s do not: they come with much work. Nor does a part that has been failing for long: that is how it is.
    """
    (failing, throttled), calls, since = (
        failure_shares(ctx),
        ctx.value(SignalName.UPSTREAM_CALL_RATE),
        ctx.memory.upstream_bad_since,
    )
    most_refused = ctx.amount(SignalName.REJECTED_BREAKER_RATE) > ctx.amount(SignalName.REQUEST_RATE_60)
    if throttled >= DOWN_SHARE or (most_refused and ctx.amount(SignalName.BREAKER_STATE) >= OPEN):
        return True
    if calls == 0 and ctx.now - ctx.memory.called_at < RECENT_SECONDS and ctx.amount(SignalName.IN_FLIGHT) >= MIN_CALLS:
        return True  # calls that hang have no outcome yet
    if calls is None and not failing:
        # An agent that says nothing of its calls: where few of its runs fail, the errors may be its own.
        return ctx.amount(SignalName.ERROR_RATIO) >= DOWN_SHARE
    return failing >= (DOWN_SHARE if since is not None and ctx.now - since > RECENT_SECONDS else DEGRADED_SHARE)


def most_calls_succeed(ctx: DecisionContext) -> bool:
    """Whether the provider fails in part only: then what it still does is worth having.

    Rates look back a minute: before that is over, they hold the good time before, too, which is taken out of them. This
    cannot be done once a breaker has tripped: the few calls that it lets through are lost among those of before.
    """
    since, min_seconds = ctx.memory.upstream_bad_since, RATE_SECONDS if breakers_reject(ctx, 0.0) else RATE_SECONDS / 2
    if since is None or ctx.now - since < min_seconds or is_throttled(ctx):
        return False
    threshold = ctx.policy.breaker.failure_rate_threshold_percent
    mild = threshold is not None and ctx.current.breaker.failure_rate_threshold_percent == threshold.max
    return failure_shares(ctx)[0] * max(RATE_SECONDS / (ctx.now - since), 1.0) < DOWN_SHARE + (
        HYSTERESIS if mild else -HYSTERESIS
    )
