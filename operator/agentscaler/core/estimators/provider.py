"""The health of the model provider, and whether its failures distort the measured load."""

from __future__ import annotations

from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import RATE_SECONDS, Health, SignalName
from agentscaler.core.model.state import RECENT_SECONDS, ControllerState
from agentscaler.core.model.values import replace

DEGRADED_SHARE, DOWN_SHARE = 0.05, 0.5
"""Shares of failed calls. From the first, the measured load is unreliable. From the second, it stays so however long
the failures last."""
MIN_CALLS, MIN_FAILURES = 10, 3
"""Fewer calls, or fewer failures per minute, are no evidence of an outage. The first is also the breaker's minimum
number of calls, which is low enough for its window to fill at an agent's call rate."""
REJECTED_SHARE = 0.25
"""Share of runs that open breakers must reject to indicate a provider outage, so that the breaker of one pod does not
change those of all others."""
WAITING_SHARE = 0.1
"""Share of the time in which gates must hold runs back for a provider, so that their queue does not count as load."""
PARTIAL_SHARE, LENIENT_PARTIAL_SHARE = 0.4, 0.6
"""Shares of failed calls below which an outage is partial. The second applies to a breaker at its highest threshold,
which stays closed when half of the calls fail, so that the runs still need pods."""
OPEN = 2
"""The value of `agent_breaker_state` for an open breaker."""
_FAILURES = (SignalName.UPSTREAM_5XX_RATE, SignalName.UPSTREAM_TIMEOUT_RATE)
_REJECTIONS = (SignalName.UPSTREAM_429_RATE, SignalName.BREAKER_STATE, SignalName.REJECTED_BREAKER_RATE)
_OUTAGE_SIGNALS = (*_FAILURES, *_REJECTIONS, SignalName.UPSTREAM_CALL_RATE, SignalName.ERROR_RATIO)


def failure_shares(ctx: DecisionContext) -> tuple[float, float]:
    """Return the shares of the last minute's calls that failed and that got HTTP 429. Very few calls count as 0."""
    failing, throttled = sum(map(ctx.amount, _FAILURES)), ctx.amount(SignalName.UPSTREAM_429_RATE)
    # Without a call counter, the run rate is a lower bound, because each run makes at least one call.
    calls = max(ctx.amount(SignalName.UPSTREAM_CALL_RATE), ctx.amount(SignalName.REQUEST_RATE_60), failing + throttled)
    min_rate = 0.9 * MIN_FAILURES / RATE_SECONDS  # rates are extrapolated, and can fall just short of a whole count
    return failing / calls if failing >= min_rate else 0.0, throttled / calls if throttled >= min_rate else 0.0


def watch_provider(ctx: DecisionContext) -> ControllerState:
    """Track since when calls have failed or breakers have rejected many runs. Missing metrics are not a recovery.

    The breaker state alone is weak evidence: it is the worst state of all pods, and half-open lasts until the next
    call. Together with rejected runs it does show an outage, even while a hanging trial call yields no failure rate.
    """
    since, healthy_since = ctx.state.upstream_bad_since, None
    if ctx.value(SignalName.UPSTREAM_5XX_RATE) is not None or ctx.value(SignalName.BREAKER_STATE) is not None:
        failing = failure_shares(ctx)[0] >= DEGRADED_SHARE or (
            ctx.value(SignalName.BREAKER_STATE) and breakers_reject(ctx, RATE_SECONDS)
        )
        since, healthy_since = (since or ctx.now, None) if failing else (None, ctx.state.upstream_calm_since or ctx.now)
    called_at = ctx.now if ctx.value(SignalName.UPSTREAM_CALL_RATE) else ctx.state.called_at
    return replace(ctx.state, upstream_bad_since=since, upstream_calm_since=healthy_since, called_at=called_at)


def is_unobservable(ctx: DecisionContext) -> bool:
    """Return whether a signal that would show an outage has failed. An Empty one just has nothing to count."""
    return ctx.is_load_unknown or any(
        ctx.value(name) is None and ctx.observation.signal(name).health is not Health.EMPTY for name in _OUTAGE_SIGNALS
    )


def is_throttled(ctx: DecisionContext) -> bool:
    """Return whether the provider is rate limiting, so that more concurrency only causes more 429 responses."""
    return failure_shares(ctx)[1] >= DEGRADED_SHARE


def is_failing(ctx: DecisionContext) -> bool:
    """Return whether failing calls distort the load. Failed runs alone do not show that: they may be timeouts."""
    return (ctx.state.upstream_bad_since is not None or is_throttled(ctx)) and hides_demand(ctx)


def breakers_reject(ctx: DecisionContext, seconds: float) -> bool:
    """Return whether breakers hold or reject many runs for this long, or, without a counter, whether one is open."""
    rejected, ended = ctx.value(SignalName.REJECTED_BREAKER_RATE), ctx.amount(SignalName.REQUEST_RATE_60)
    if ctx.amount(SignalName.BREAKER_STATE) >= OPEN and runs_wait(ctx):
        return True
    if rejected is None:
        return ctx.amount(SignalName.BREAKER_STATE) >= OPEN
    return rejected > REJECTED_SHARE * min(seconds / RATE_SECONDS, 1.0) * (rejected + ended)


def runs_wait(ctx: DecisionContext) -> bool:
    """Return whether gates keep new runs in their queues because of a rate limit or an outage that still lasts."""
    lasts = is_throttled(ctx) or ctx.amount(SignalName.BREAKER_STATE) >= OPEN
    return lasts and ctx.amount(SignalName.PROVIDER_WAIT_RATIO) >= WAITING_SHARE


def hides_demand(ctx: DecisionContext) -> bool:
    """Return whether so many calls fail that running and queued runs no longer reflect the real load.

    A few 429 responses do not count, because they accompany high load. A partial failure that has lasted long does not
    count either, because it has become the normal state.
    """
    (failing, throttled) = failure_shares(ctx)
    calls = ctx.value(SignalName.UPSTREAM_CALL_RATE)
    since = ctx.state.upstream_bad_since
    most_refused = ctx.amount(SignalName.REJECTED_BREAKER_RATE) > ctx.amount(SignalName.REQUEST_RATE_60)
    if throttled >= DOWN_SHARE or runs_wait(ctx) or (most_refused and ctx.amount(SignalName.BREAKER_STATE) >= OPEN):
        return True
    if calls == 0 and ctx.now - ctx.state.called_at < RECENT_SECONDS and ctx.amount(SignalName.IN_FLIGHT) >= MIN_CALLS:
        return True  # hanging calls have no outcome yet
    return failing >= (DOWN_SHARE if since is not None and ctx.now - since > RECENT_SECONDS else DEGRADED_SHARE)


def most_calls_succeed(ctx: DecisionContext) -> bool:
    """Return whether the provider fails only in part, so that the remaining calls are worth making.

    In the first minute of an outage, rates still include the healthy time before it, and are corrected for that. The
    correction does not work once a breaker has opened, because the earlier calls outnumber the few that it lets
    through.
    """
    since, min_seconds = ctx.state.upstream_bad_since, RATE_SECONDS if breakers_reject(ctx, 0.0) else RATE_SECONDS / 2
    if since is None or ctx.now - since < min_seconds or is_throttled(ctx):
        return False
    threshold = ctx.policy.breaker.failure_rate_threshold_percent
    is_lenient = threshold is not None and ctx.current.breaker.failure_rate_threshold_percent == threshold.max
    failing = failure_shares(ctx)[0] * max(RATE_SECONDS / (ctx.now - since), 1.0)
    return failing < (LENIENT_PARTIAL_SHARE if is_lenient and not breakers_reject(ctx, RATE_SECONDS) else PARTIAL_SHARE)
