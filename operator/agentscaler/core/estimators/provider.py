"""Is the model provider failing, and do its failures distort the measured load?

The *provider* is the model API that the agent calls. Signal names call it *upstream*. During an outage of the provider,
the runs in flight no longer show the demand. Runs that fail at once make the load look too low. Runs that hang, retry
or wait for the provider make it look too high. This module detects such times, so that the operator keeps the pods that
the load needed before the outage.

Terms:

- A *call* is one request from the agent to the provider. One run can make many calls.
- A call has *failed* if it got a 5xx response or timed out. It was *throttled* if it got HTTP 429.
- Each pod can have a circuit *breaker*, which *opens* after many failed calls and then lets no calls through. After a
  wait it is *half-open*, and tests the provider with a trial call.
- A gate *holds runs* if it keeps them in its queue because of a rate limit or an open breaker.

Invariant: only the provider's calls and the circuit breakers show an outage. Failed runs alone do not, because they may
be timeouts of an overloaded agent. Missing metrics do not show a recovery.

For example, 2 of 10 calls per second begin to fail. That is above 5 %, so the load counts as distorted. If it goes on
for 15 minutes, it has become the normal state, and the load counts again. If 6 of the 10 calls fail, the load stays
distorted however long that lasts.
"""

from __future__ import annotations

from typing import NamedTuple

from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import RATE_SECONDS, Health, SignalName
from agentscaler.core.model.state import RECENT_SECONDS, ControllerState
from agentscaler.core.model.values import replace

DEGRADED_SHARE = 0.05
"""From this share of failed or throttled calls, the provider counts as degraded. A healthy one fails a few, too."""

DOWN_SHARE = 0.5
"""From this share of failed or throttled calls, the provider counts as down, however long that lasts."""

MIN_CALLS = 10
"""The fewest runs in flight at which a lack of completed calls is evidence of an outage.

The operator also gives this number to the circuit breakers, as the calls that they must see before they can open. It is
low, because an agent makes few calls per minute.
"""

MIN_FAILURES_PER_MINUTE = 3
"""Fewer failed calls are no evidence of an outage, although they can be a large share of a quiet service's calls."""

EXTRAPOLATION_TOLERANCE = 0.9
"""The share of `MIN_FAILURES_PER_MINUTE` that a measured rate has to reach.

Prometheus extrapolates rates, so it can report 3 failures in a minute as slightly fewer than 3.
"""

REJECTED_SHARE = 0.25
"""The share of all runs that breakers have to reject to show an outage.

With a lower share, the open breaker of a single pod would change the settings of all other pods.
"""

WAITING_SHARE = 0.1
"""If gates hold runs back for the provider for this share of the time, their queues no longer count as load."""

PARTIAL_OUTAGE_SHARE = 0.4
"""An outage is *partial* while less than this share of the calls fail.

Breakers usually open at 50 %, so they stay closed in a partial outage, and the runs still need pods.
"""

LENIENT_PARTIAL_OUTAGE_SHARE = 0.6
"""Replaces `PARTIAL_OUTAGE_SHARE` if the breakers have the highest failure threshold that the user allows.

Such a breaker stays closed even when half of the calls fail, so the runs still need pods.
"""

BREAKER_OPEN = 2
"""The value of the metric `agent_breaker_state` for an open breaker. It is 0 if closed, and 1 if half-open."""

_FAILURE_SIGNALS = (SignalName.UPSTREAM_5XX_RATE, SignalName.UPSTREAM_TIMEOUT_RATE)
"""The rates that add up to the failed calls. Responses with HTTP 429 are counted separately."""

_OUTAGE_SIGNALS = (
    *_FAILURE_SIGNALS,
    SignalName.UPSTREAM_429_RATE,
    SignalName.BREAKER_STATE,
    SignalName.REJECTED_BREAKER_RATE,
    SignalName.UPSTREAM_CALL_RATE,
    SignalName.ERROR_RATIO,
)
"""The signals in which an outage can show."""


class _CallShares(NamedTuple):
    """The shares of the last minute's calls that the provider did not serve."""

    failed: float
    """The calls that got a 5xx response or timed out."""
    throttled: float
    """The calls that got HTTP 429."""


def watch_provider(ctx: DecisionContext) -> ControllerState:
    """Track since when the provider has been failing or healthy, and when a call to it last completed."""
    state = ctx.state
    is_health_known = (
        ctx.value(SignalName.UPSTREAM_5XX_RATE) is not None or ctx.value(SignalName.BREAKER_STATE) is not None
    )
    # Missing metrics prove nothing. A known outage therefore continues, and a healthy time has to start again.
    if not is_health_known:
        failing_since = state.upstream_bad_since
        healthy_since = None
    elif _shows_outage(ctx):
        failing_since = state.upstream_bad_since or ctx.now
        healthy_since = None
    else:
        failing_since = None
        healthy_since = state.upstream_calm_since or ctx.now
    called_at = ctx.now if ctx.value(SignalName.UPSTREAM_CALL_RATE) else state.called_at
    return replace(state, upstream_bad_since=failing_since, upstream_calm_since=healthy_since, called_at=called_at)


def _shows_outage(ctx: DecisionContext) -> bool:
    """Return whether many calls fail, or breakers that are not closed reject many runs.

    The breaker state alone is weak evidence. The signal is the worst state of any one pod, and a breaker stays
    half-open until its pod makes the next call. Rejected runs must therefore confirm the state. This second test finds
    an outage in which the trial calls hang, so that no call is counted as failed.
    """
    if _call_shares(ctx).failed >= DEGRADED_SHARE:
        return True
    is_open_or_half_open = bool(ctx.value(SignalName.BREAKER_STATE))
    return is_open_or_half_open and _breakers_reject(ctx, REJECTED_SHARE)


def is_unobservable(ctx: DecisionContext) -> bool:
    """Return whether an outage could go unnoticed, because the load or one of `_OUTAGE_SIGNALS` is unknown.

    A signal whose query returned no series (health Empty) is no problem. The service then has nothing of that kind to
    count, for example because it has no breaker.
    """
    return ctx.is_load_unknown or any(
        ctx.value(name) is None and ctx.observation.signal(name).health is not Health.EMPTY for name in _OUTAGE_SIGNALS
    )


def is_throttled(ctx: DecisionContext) -> bool:
    """Return whether the provider is rate limiting, so that more concurrency only causes more 429 responses."""
    return _call_shares(ctx).throttled >= DEGRADED_SHARE


def is_failing(ctx: DecisionContext) -> bool:
    """Return whether the provider is known to fail or to throttle calls, and that distorts the load."""
    has_known_problem = ctx.state.upstream_bad_since is not None or is_throttled(ctx)
    return has_known_problem and hides_demand(ctx)


def gates_hold_runs(ctx: DecisionContext) -> bool:
    """Return whether gates keep new runs in their queues because of a rate limit or an outage that still lasts."""
    problem_still_lasts = is_throttled(ctx) or _is_breaker_open(ctx)
    return problem_still_lasts and ctx.amount(SignalName.PROVIDER_WAIT_RATIO) >= WAITING_SHARE


def hides_demand(ctx: DecisionContext) -> bool:
    """Return whether the provider's problems are so large that running and queued runs no longer show the demand.

    A few 429 responses do not count, because they accompany high load. Failures of 5 to 50 % of the calls count only
    for the first 15 minutes (`RECENT_SECONDS`). After that, they are the normal state of this service, and the operator
    has to follow its load again.
    """
    shares = _call_shares(ctx)
    if shares.throttled >= DOWN_SHARE or gates_hold_runs(ctx) or _breakers_reject_most_runs(ctx) or _calls_hang(ctx):
        return True
    failing_since = ctx.state.upstream_bad_since
    has_lasted_long = failing_since is not None and ctx.now - failing_since > RECENT_SECONDS
    return shares.failed >= (DOWN_SHARE if has_lasted_long else DEGRADED_SHARE)


def most_calls_succeed(ctx: DecisionContext) -> bool:
    """Return whether the outage is known to be partial, so that more pods would let the unaffected runs proceed.

    The share of failed calls covers the last minute. Early in an outage, that minute includes healthy time, and the
    share is too low. The function therefore scales the share up to the time that the outage has lasted. For example, 30
    s into an outage, 25 % of the last minute's calls have failed. Since the outage began, 25 % * 60 / 30 = 50 % have
    failed, which is above `PARTIAL_OUTAGE_SHARE`.
    """
    failing_since = ctx.state.upstream_bad_since
    if failing_since is None or is_throttled(ctx):
        return False
    # The scaling needs half a minute of data, and assumes a steady rate of calls. An open breaker lets few calls
    # through, so the healthy calls from before the outage would outnumber them. In that case, wait until the outage
    # covers the whole minute.
    outage_seconds = ctx.now - failing_since
    has_breaker_opened = _breakers_reject(ctx, min_share=0.0)
    required_seconds = RATE_SECONDS if has_breaker_opened else RATE_SECONDS / 2
    if outage_seconds < required_seconds:
        return False
    failed_share = _call_shares(ctx).failed * max(RATE_SECONDS / outage_seconds, 1.0)

    lets_runs_continue = _has_highest_threshold(ctx) and not _breakers_reject(ctx, REJECTED_SHARE)
    return failed_share < (LENIENT_PARTIAL_OUTAGE_SHARE if lets_runs_continue else PARTIAL_OUTAGE_SHARE)


def _call_shares(ctx: DecisionContext) -> _CallShares:
    """Return the shares of the last minute's calls that failed or were throttled. Very few such calls count as 0."""
    failed_rate = sum(map(ctx.amount, _FAILURE_SIGNALS))
    throttled_rate = ctx.amount(SignalName.UPSTREAM_429_RATE)
    # Without a call counter, the rate of runs is a lower bound, because each run makes at least one call.
    call_rate = max(
        ctx.amount(SignalName.UPSTREAM_CALL_RATE),
        ctx.amount(SignalName.REQUEST_RATE_60),
        failed_rate + throttled_rate,
    )
    min_rate = EXTRAPOLATION_TOLERANCE * MIN_FAILURES_PER_MINUTE / RATE_SECONDS
    return _CallShares(
        failed=failed_rate / call_rate if failed_rate >= min_rate else 0.0,
        throttled=throttled_rate / call_rate if throttled_rate >= min_rate else 0.0,
    )


def _calls_hang(ctx: DecisionContext) -> bool:
    """Return whether many runs are in flight, but calls have recently stopped completing.

    A call is counted only when it ends. If all calls hang, the share of failed calls therefore shows no outage.
    """
    no_call_completes = ctx.value(SignalName.UPSTREAM_CALL_RATE) == 0
    calls_completed_recently = ctx.now - ctx.state.called_at < RECENT_SECONDS
    return no_call_completes and calls_completed_recently and ctx.amount(SignalName.IN_FLIGHT) >= MIN_CALLS


def _is_breaker_open(ctx: DecisionContext) -> bool:
    """Return whether the breaker of at least one pod is open."""
    return ctx.amount(SignalName.BREAKER_STATE) >= BREAKER_OPEN


def _breakers_reject(ctx: DecisionContext, min_share: float) -> bool:
    """Return whether open breakers make runs wait in the gates, or reject more than `min_share` of the arriving runs.

    If the pods export no counter of rejected runs, an open breaker is enough.
    """
    if _is_breaker_open(ctx) and gates_hold_runs(ctx):
        return True
    rejected_rate = ctx.value(SignalName.REJECTED_BREAKER_RATE)
    if rejected_rate is None:
        return _is_breaker_open(ctx)
    arrival_rate = rejected_rate + ctx.amount(SignalName.REQUEST_RATE_60)
    return rejected_rate > min_share * arrival_rate


def _breakers_reject_most_runs(ctx: DecisionContext) -> bool:
    """Return whether a breaker is open, and more runs are rejected than completed."""
    most_are_rejected = ctx.amount(SignalName.REJECTED_BREAKER_RATE) > ctx.amount(SignalName.REQUEST_RATE_60)
    return most_are_rejected and _is_breaker_open(ctx)


def _has_highest_threshold(ctx: DecisionContext) -> bool:
    """Return whether the breaker's failure threshold is at the top of the range that the user allows."""
    allowed = ctx.policy.breaker.failure_rate_threshold_percent
    return allowed is not None and ctx.current.breaker.failure_rate_threshold_percent == allowed.max
