"""Does the model provider have an outage, and do the runs in flight still show the demand?

The *provider* is the model API that the agent calls. If its calls fail, runs end at once, and the load looks too low.
If they hang or are retried, runs pile up, and the load looks too high. The provider then *hides the demand*. The
operator stops following the load in such times, and keeps the pods that the load needed before.

This module answers three questions, from the signs that `provider_signs` reads:

1. Since when has there been an *outage*: a time in which calls fail with a 5xx response or a timeout, or in which the
   pods' circuit breakers stop many runs? `watch_provider` stores that. A rate limit (HTTP 429) is no outage.
2. Does an outage or a rate limit hide the demand? See `hides_demand`.
3. Is the outage only *partial*, so that more pods would still be useful? See `most_calls_succeed`.

Invariant: only the provider's calls and the circuit breakers show an outage. Failed runs alone do not, because they may
be timeouts of an overloaded agent. Missing metrics do not show a recovery.

For example, 2 of 10 calls per second begin to fail. That is above 5 %, so an outage begins, and hides the demand. It is
partial, because 8 calls succeed. After 15 minutes, these failures have become the normal state, and the operator
follows the load again. If 6 of the 10 calls fail, the demand stays hidden however long that lasts.
"""

from __future__ import annotations

from agentscaler.core.estimators import provider_signs
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import RATE_SECONDS, SignalName
from agentscaler.core.model.state import RECENT_SECONDS, ControllerState
from agentscaler.core.model.values import replace

DEGRADED_SHARE = 0.05
"""From this share of calls, failures are an outage and 429 responses a rate limit. A healthy provider fails a few."""

DOWN_SHARE = 0.5
"""From this share of calls, failures or 429 responses hide the demand, however long they last."""

PARTIAL_OUTAGE_SHARE = 0.4
"""An outage is partial while less than this share of the calls fail.

Breakers usually open at 50 %, so they stay closed in a partial outage, and the runs still need pods.
"""

LENIENT_PARTIAL_OUTAGE_SHARE = 0.6
"""Replaces `PARTIAL_OUTAGE_SHARE` for *lenient* breakers, which stay closed even when half of the calls fail."""


# Since when has there been an outage?


def watch_provider(ctx: DecisionContext) -> ControllerState:
    """Store when the current outage or the current healthy time began, and when calls were last seen."""
    state = ctx.state
    outage_since = state.upstream_bad_since
    healthy_since = state.upstream_calm_since

    if not _is_health_known(ctx):
        # Missing metrics prove nothing. A known outage therefore continues, and a healthy time has to start again.
        healthy_since = None
    elif _shows_outage(ctx):
        outage_since = outage_since or ctx.now
        healthy_since = None
    else:
        outage_since = None
        healthy_since = healthy_since or ctx.now

    # `provider_signs.calls_hang` needs this time.
    called_at = ctx.now if ctx.value(SignalName.UPSTREAM_CALL_RATE) else state.called_at
    # `_outage_is_beginning` needs this one.
    proxy_healthy_at = ctx.scraped_at if provider_signs.all_proxied_calls_succeed(ctx) else state.proxy_healthy_at
    return replace(
        state,
        upstream_bad_since=outage_since,
        upstream_calm_since=healthy_since,
        called_at=called_at,
        proxy_healthy_at=proxy_healthy_at,
    )


def _is_health_known(ctx: DecisionContext) -> bool:
    """Return whether the pods report their failed calls, or the state of their breakers."""
    return ctx.value(SignalName.UPSTREAM_5XX_RATE) is not None or ctx.value(SignalName.BREAKER_STATE) is not None


def _shows_outage(ctx: DecisionContext) -> bool:
    """Return whether the metrics of the last minute show an outage."""
    if provider_signs.call_shares(ctx).failed >= DEGRADED_SHARE:
        return True
    # An open breaker lets only trial calls through. If those hang, no call is counted as failed, so the breakers have
    # to show the outage. Their state alone is weak evidence: it may be that of a single pod, and it stays half-open
    # until that pod makes its next call. Stopped runs must therefore confirm it.
    return provider_signs.is_breaker_open_or_half_open(ctx) and provider_signs.breakers_stop_many_runs(ctx)


def _outage_seconds(ctx: DecisionContext) -> float | None:
    """Return how long the current outage has lasted, or None if there is none."""
    outage_since = ctx.state.upstream_bad_since
    return None if outage_since is None else ctx.now - outage_since


def is_unobservable(ctx: DecisionContext) -> bool:
    """Return whether an outage could go unnoticed, because metrics are missing."""
    return ctx.is_load_unknown or provider_signs.has_failed_query(ctx)


# Is the demand hidden?


def hides_demand(ctx: DecisionContext) -> bool:
    """Return whether the provider's problems are so large that running and queued runs no longer show the demand."""
    shares = provider_signs.call_shares(ctx)

    # A few 429 responses accompany any high load, so a rate limit counts only if it refuses half of the calls.
    if shares.throttled >= DOWN_SHARE:
        return True
    # Runs that wait for the provider make the load look too high. Runs that breakers reject make it look too low.
    if gates_keep_runs_queued(ctx) or provider_signs.calls_hang(ctx) or provider_signs.breakers_reject_most_runs(ctx):
        return True
    if _outage_is_beginning(ctx):
        return True

    # Some providers always fail a part of their calls, and the operator would never scale their services again. After
    # 15 minutes (`RECENT_SECONDS`), an outage therefore hides the demand only if half of the calls fail.
    outage_seconds = _outage_seconds(ctx)
    are_failures_normal = outage_seconds is not None and outage_seconds > RECENT_SECONDS
    return shares.failed >= (DOWN_SHARE if are_failures_normal else DEGRADED_SHARE)


def _outage_is_beginning(ctx: DecisionContext) -> bool:
    """Return whether the calls since the first failure show an outage, which the whole minute's calls may not show yet.

    An egress proxy holds a failed call, so runs pile up from the first second of an outage, as if arrivals had jumped.
    The share of failed calls lags behind, because it covers a minute. For example, 2 % of the minute's calls have
    failed, but a scrape 10 s ago showed no failure. Since then, about 2 % * 60 / 10 = 12 % have failed.
    """
    failing_seconds = ctx.scraped_at - ctx.state.proxy_healthy_at
    if not 0 < failing_seconds < RATE_SECONDS:
        return False
    return provider_signs.call_shares(ctx).failed * RATE_SECONDS / failing_seconds >= DEGRADED_SHARE


def is_failing(ctx: DecisionContext) -> bool:
    """Return whether the demand is hidden, and an outage or a rate limit is known to be the cause.

    Other estimators ask this before they blame slow or failed runs on the pods. It is stricter than `hides_demand`, for
    which it is enough that no call completes.
    """
    has_outage = ctx.state.upstream_bad_since is not None
    return (has_outage or is_throttled(ctx)) and hides_demand(ctx)


def is_throttled(ctx: DecisionContext) -> bool:
    """Return whether the provider applies a rate limit, so that more concurrency only causes more 429 responses."""
    return provider_signs.call_shares(ctx).throttled >= DEGRADED_SHARE


def gates_keep_runs_queued(ctx: DecisionContext) -> bool:
    """Return whether gates keep new runs in their queues until a rate limit ends, or until their breaker closes."""
    # The metric of the wait looks back in time, and still shows a wait after its cause has ended.
    cause_still_lasts = is_throttled(ctx) or provider_signs.is_breaker_open(ctx)
    return cause_still_lasts and provider_signs.runs_waited_in_gates(ctx)


# Is the outage only partial?


def most_calls_succeed(ctx: DecisionContext) -> bool:
    """Return whether the outage is known to be partial. More pods then let the unaffected runs proceed."""
    outage_seconds = _outage_seconds(ctx)
    if outage_seconds is None:
        return False
    if is_throttled(ctx):  # The calls of more pods would only get more 429 responses.
        return False

    failed_share = _failed_share_during_outage(ctx, outage_seconds)
    if failed_share is None:
        return False
    return failed_share < (LENIENT_PARTIAL_OUTAGE_SHARE if _are_breakers_lenient(ctx) else PARTIAL_OUTAGE_SHARE)


def _failed_share_during_outage(ctx: DecisionContext, outage_seconds: float) -> float | None:
    """Return the share of the calls that have failed during the outage, or None if it is too early to say.

    The measured share covers the last minute (`RATE_SECONDS`). Early in an outage, that minute includes healthy time,
    so a total outage would look partial. The function therefore scales the share up. For example, 30 s into an outage,
    25 % of the last minute's calls have failed. Since the outage began, 25 % * 60 / 30 = 50 % have failed.
    """
    # The scaling needs half a minute of data, and assumes a steady rate of calls. An open breaker lets few calls
    # through, so the healthy calls from before the outage would outnumber them. In that case, wait until the outage
    # covers the whole minute.
    required_seconds = RATE_SECONDS if provider_signs.breakers_stop_any_runs(ctx) else RATE_SECONDS / 2
    if outage_seconds < required_seconds:
        return None
    scale = max(RATE_SECONDS / outage_seconds, 1.0)  # After a minute, no healthy time is left to correct for.
    return provider_signs.call_shares(ctx).failed * scale


def _are_breakers_lenient(ctx: DecisionContext) -> bool:
    """Return whether the breakers have the highest failure threshold that the user allows, and let most runs through.

    The operator gives an agent's own breaker that threshold during an outage (see `sizing.breaker`).
    """
    allowed = ctx.policy.breaker.failure_rate_threshold_percent
    has_highest_threshold = allowed is not None and ctx.current.breaker.failure_rate_threshold_percent == allowed.max
    return has_highest_threshold and not provider_signs.breakers_stop_many_runs(ctx)
