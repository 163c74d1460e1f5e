"""What do the metrics of the last minute show about the calls to the model provider, and about the circuit breakers?

Each function here reads one sign of trouble. `provider` combines the signs, and draws the conclusions.

A *call* is one request from the agent to its model provider, which signal names call *upstream*. One run can make many
calls. A call has *failed* if it got a 5xx response or timed out. It was *throttled* if it got HTTP 429.

Each pod can have a circuit *breaker*. It *opens* after many failed calls, and then lets no calls through. After a wait
it is *half-open*, and tests the provider with a trial call. An open breaker *stops* runs in one of two ways. The
agent's own breaker rejects them. A gate's breaker makes them wait.

For example, a service makes 600 calls in a minute, of which 60 fail and 2 are throttled. The share of failed calls is
10 %. The share of throttled calls counts as 0, because fewer than 3 calls in a minute are no evidence.
"""

from __future__ import annotations

from typing import NamedTuple

from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import RATE_SECONDS, Health, SignalName
from agentscaler.core.model.state import RECENT_SECONDS

MIN_UNSERVED_CALLS_PER_MINUTE = 3
"""Fewer failed or throttled calls are no evidence, although they can be a large share of a quiet service's calls."""

EXTRAPOLATION_TOLERANCE = 0.9
"""The share of `MIN_UNSERVED_CALLS_PER_MINUTE` that a measured rate has to reach.

Prometheus extrapolates rates, so it can report 3 failures in a minute as slightly fewer than 3.
"""

MIN_HANGING_RUNS = 10
"""The fewest runs in flight at which a minute without any completed call is evidence. A few runs may just be slow."""

MANY_REJECTED_SHARE = 0.25
"""Breakers stop *many* runs if they reject more than this share of the arriving runs.

With a lower share, the open breaker of a single pod would count as an outage, and change the settings of all pods.
"""

WAITING_SHARE = 0.1
"""From this share of the time in which gates make runs wait for the provider, their queues no longer count as load."""

BREAKER_OPEN = 2
"""The value of the metric `agent_breaker_state` for an open breaker. It is 0 if closed, and 1 if half-open."""

_FAILURE_SIGNALS = (SignalName.UPSTREAM_5XX_RATE, SignalName.UPSTREAM_TIMEOUT_RATE)
"""The rates that add up to the failed calls."""

_OUTAGE_SIGNALS = (
    *_FAILURE_SIGNALS,
    SignalName.UPSTREAM_429_RATE,
    SignalName.BREAKER_STATE,
    SignalName.REJECTED_BREAKER_RATE,
    SignalName.UPSTREAM_CALL_RATE,
    SignalName.ERROR_RATIO,
)
"""The signals in which an outage of the provider can show."""


class CallShares(NamedTuple):
    """The shares of the last minute's calls that the provider did not serve."""

    failed: float
    """The calls that got a 5xx response or timed out."""
    throttled: float
    """The calls that got HTTP 429."""


def has_failed_query(ctx: DecisionContext) -> bool:
    """Return whether one of the signals in which an outage can show has no trusted value, although it should.

    A signal whose query returned no series (health Empty) is no problem. The service then has nothing of that kind to
    count, for example because it has no breaker.
    """
    return any(
        ctx.value(name) is None and ctx.observation.signal(name).health is not Health.EMPTY for name in _OUTAGE_SIGNALS
    )


# The calls


def call_shares(ctx: DecisionContext) -> CallShares:
    """Return the shares of the last minute's calls that failed or were throttled. Very few such calls count as 0."""
    failed_rate = sum(map(ctx.amount, _FAILURE_SIGNALS))
    throttled_rate = ctx.amount(SignalName.UPSTREAM_429_RATE)

    # Some agents count only their bad calls, and not all calls. Two other numbers are then lower bounds of all calls:
    # the completed runs, because each run makes at least one call, and the bad calls themselves.
    counted_call_rate = ctx.amount(SignalName.UPSTREAM_CALL_RATE)
    completed_run_rate = ctx.amount(SignalName.REQUEST_RATE_60)
    call_rate = max(counted_call_rate, completed_run_rate, failed_rate + throttled_rate)

    min_rate = EXTRAPOLATION_TOLERANCE * MIN_UNSERVED_CALLS_PER_MINUTE / RATE_SECONDS
    return CallShares(
        failed=failed_rate / call_rate if failed_rate >= min_rate else 0.0,
        throttled=throttled_rate / call_rate if throttled_rate >= min_rate else 0.0,
    )


def all_proxied_calls_succeed(ctx: DecisionContext) -> bool:
    """Return whether the gates' egress proxies have made calls in the last minute, and none of those has failed."""
    has_egress_proxy = ctx.value(SignalName.PROVIDER_WAIT_RATIO) is not None  # Nothing else exports this metric.
    has_calls = ctx.amount(SignalName.UPSTREAM_CALL_RATE) > 0
    return has_egress_proxy and has_calls and all(ctx.value(name) == 0 for name in _FAILURE_SIGNALS)


def calls_hang(ctx: DecisionContext) -> bool:
    """Return whether many runs are in flight, but their calls have stopped completing.

    A call is counted only when it ends. If all calls hang, none is counted as failed, so `call_shares` shows nothing.
    """
    no_call_completes = ctx.value(SignalName.UPSTREAM_CALL_RATE) == 0
    # The rate is also 0 for an agent whose calls never reach the counter. Calls must therefore have completed within
    # the last 15 minutes (`RECENT_SECONDS`), or such an agent would seem to hang forever.
    seconds_since_last_call = ctx.now - ctx.state.called_at
    calls_completed_recently = seconds_since_last_call < RECENT_SECONDS
    return no_call_completes and calls_completed_recently and ctx.amount(SignalName.IN_FLIGHT) >= MIN_HANGING_RUNS


def runs_waited_in_gates(ctx: DecisionContext) -> bool:
    """Return whether gates have recently kept new runs in their queues, because of a rate limit or an open breaker."""
    return ctx.amount(SignalName.PROVIDER_WAIT_RATIO) >= WAITING_SHARE


# The breakers. The signal `BREAKER_STATE` is the worst state of any one pod.


def is_breaker_open(ctx: DecisionContext) -> bool:
    """Return whether the breaker of at least one pod is open."""
    return ctx.amount(SignalName.BREAKER_STATE) >= BREAKER_OPEN


def is_breaker_open_or_half_open(ctx: DecisionContext) -> bool:
    """Return whether the breaker of at least one pod is not closed."""
    return bool(ctx.value(SignalName.BREAKER_STATE))


def breakers_stop_any_runs(ctx: DecisionContext) -> bool:
    """Return whether breakers make runs wait, or have rejected any run in the last minute."""
    return _breakers_stop_runs(ctx, tolerated_rejected_share=0.0)


def breakers_stop_many_runs(ctx: DecisionContext) -> bool:
    """Return whether breakers make runs wait, or have rejected over a quarter of the last minute's runs."""
    return _breakers_stop_runs(ctx, tolerated_rejected_share=MANY_REJECTED_SHARE)


def _breakers_stop_runs(ctx: DecisionContext, tolerated_rejected_share: float) -> bool:
    """Return whether breakers make runs wait, or reject more than the given share of the arriving runs."""
    # The counter of rejected runs would not show the runs that a gate's breaker makes wait.
    if is_breaker_open(ctx) and runs_waited_in_gates(ctx):
        return True

    rejected_rate = ctx.value(SignalName.REJECTED_BREAKER_RATE)
    if rejected_rate is None:  # The pods do not count their rejected runs, so the state is the only evidence.
        return is_breaker_open(ctx)
    arrival_rate = rejected_rate + ctx.amount(SignalName.REQUEST_RATE_60)
    return rejected_rate > tolerated_rejected_share * arrival_rate


def breakers_reject_most_runs(ctx: DecisionContext) -> bool:
    """Return whether a breaker is open, and more runs are rejected than completed."""
    most_are_rejected = ctx.amount(SignalName.REJECTED_BREAKER_RATE) > ctx.amount(SignalName.REQUEST_RATE_60)
    return most_are_rejected and is_breaker_open(ctx)
