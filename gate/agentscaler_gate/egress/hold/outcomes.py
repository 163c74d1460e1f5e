"""Records the start and the result of each attempt that the gate's egress proxy makes to call a model provider.

The agent's SDK sends a *request*. If it fails, the proxy may *hold* it: it keeps the agent waiting and sends the
request again. Each sending is an *attempt*. A *target* is the model that it goes to, with the credential and the
operation. Each target has a circuit breaker, which repeated failures open.

One result informs several decisions, so this module writes it to several records: those of the request, of the target,
of the rate limit and of the prompt. `retry_rules`, `deadline` and `hangs` read them.
"""

from __future__ import annotations

import math
import time

from agentscaler_gate.egress.failing_prompts import AMBIGUOUS_STATUSES
from agentscaler_gate.egress.hold.holds import Holds
from agentscaler_gate.egress.hold.state import RequestState
from agentscaler_runtime import BreakerState


def record_start(request: RequestState, holds: Holds) -> None:
    """Record that an attempt begins."""
    request.sent_at = time.monotonic()
    request.sent_in_outage = request.health.route.circuit.state is not BreakerState.CLOSED
    _limit_counted_failures(request, holds)


def _limit_counted_failures(request: RequestState, holds: Holds) -> None:
    """Let the breaker count no more failed calls than there were runs (agent requests) since the failures began.

    Otherwise the parallel calls of a single run could open the breaker for all runs. For example, if the only run in
    flight makes 20 calls at once and all fail, the breaker counts one.
    """
    health = request.health
    ended_runs = holds.work.ended_runs
    if not health.route.failed_calls:  # no failures have begun yet, so they can begin with this attempt at the earliest
        health.runs_ended_before_failures = ended_runs
    runs_in_flight = holds.runtime.running
    if runs_in_flight:
        request.breaker_history.runs = runs_in_flight + ended_runs - health.runs_ended_before_failures
    else:  # the gate cannot see where the calls come from, so each one counts
        request.breaker_history.runs = math.inf


def record_success(request: RequestState, holds: Holds) -> None:
    """Record that the provider has begun a successful response."""
    now = time.monotonic()
    request.health.succeeded(now - request.sent_at, ends_outage=_tests_recovery(request))
    # There is usually no failing prompt. Checking that first saves `identity` its pass over the body.
    prompts = holds.failing_prompts
    prompt_had_failed = bool(prompts) and prompts.succeeded(request.identity())
    request.health.cures.succeeded(now, had_failed=prompt_had_failed)
    # A success can show that a rate limit concerns only some calls, which ends their holds. The calls that
    # `spec.gate.neverHold` names are left out of that judgment.
    if request.may_be_held:
        request.kind.succeeded(now, request.throttled_attempts)


def record_long_attempt(request: RequestState) -> None:
    """End an outage if an attempt has now lasted longer than the outage's errors take to arrive.

    The provider is then evidently working on the attempt. Its response may take minutes, and the other held calls need
    not wait for it.
    """
    health = request.health
    route = health.route
    target_was_failing = _tests_recovery(request) and route.failed_calls > 0
    nothing_failed_since = route.failed_at <= request.sent_at
    # If the target's attempts fail only after a long wait, a long attempt proves nothing.
    if target_was_failing and nothing_failed_since and not health.hang_seconds:
        route.circuit.close()
        health.budget.succeeded(ends_outage=True)


def _tests_recovery(request: RequestState) -> bool:
    """Return whether the attempt follows a sign of an outage: an open breaker, or an error other than 429."""
    return request.sent_in_outage or (request.turn.failures > 0 and request.last_status != 429)


def record_timeout(request: RequestState, *, by_sdk: bool) -> None:
    """Record that an attempt got no response before the SDK's timeout (`by_sdk`) or the gate's own."""
    attempt_seconds = time.monotonic() - request.sent_at
    if by_sdk:
        request.health.timed_out_in_sdk(attempt_seconds, request.timeout.seconds or 0.0)
    else:
        request.health.timed_out_in_gate(attempt_seconds)


def record_failure(request: RequestState, holds: Holds, status: int | None, now: float) -> None:
    """Record that an attempt has failed with a status, or with None if it has not reached the provider."""
    route = request.health.route
    request.health.failed(now, now - request.sent_at, is_throttled=status == 429)
    if status == 429:
        request.kind.throttled(now, request.throttled_attempts)
        request.throttled_attempts += 1

    # Collect the evidence on whether the provider or this request is at fault.
    other_call_worked_since_last_failure = route.worked_at > request.failed_at
    if other_call_worked_since_last_failure:
        request.times_overtaken += 1
    several_calls_have_failed = route.failed_calls > 1
    other_call_is_in_progress = route.calls > 1
    if several_calls_have_failed and other_call_is_in_progress:
        request.call.has_failed_with_others = True
    if status in AMBIGUOUS_STATUSES and request.is_repeatable:
        holds.failing_prompts.failed(request.identity(), request.sent_at, now, is_probe=request.sent_in_outage)

    request.last_status = status
    request.failed_at = now
    request.turn.failures += 1
