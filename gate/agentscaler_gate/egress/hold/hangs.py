"""Decides whether the gate's egress proxy fails a provider call early, because the call would only wait in vain.

A model *hangs* if attempts to call it fail only after a long wait. Repeated failures open its circuit breaker. The
proxy usually *holds* the calls then: it keeps the agent waiting and retries them. This module concerns the calls that
it cannot hold, because their hold has ended, or because `spec.gate.neverHold` leaves their errors to the agent.

Without an attempt, a `neverHold` call ends in a connection error instead of a timeout. That is an *early failure*. The
gate assumes that the agent handles it, until runs fail right after such failures (see `early_failure`).

Question: should such a call be sent anyway, or fail without an attempt?

Invariant: a call fails without an attempt only if the breaker is open and the model hangs. A model that fails quickly
gets the call, so that the agent sees the provider's own error.

Example: a breaker is open, and the latest call ran into its timeout of 60 s. With `neverHold`, a call with a timeout of
30 s fails at once. A call with 120 s might get a response, and one with 10 s would save little time, so both are sent.
"""

from __future__ import annotations

import math
import time
from typing import Final

from agentscaler_gate.egress.call_timeout import SDK_READ_SECONDS
from agentscaler_gate.egress.early_failure import EarlyFailures
from agentscaler_gate.egress.hold.state import DEFAULT_SDK_RETRIES, RequestState

SHORT_TIMEOUT_SECONDS: Final = 15.0
"""A call whose timeout is at most this long is sent even to a model that hangs, and runs into that timeout.

Failing it early would save little time, and no response of the gate can make an SDK raise its timeout error.
"""


def fails_without_attempt(request: RequestState, early_failures: EarlyFailures, *, is_breaker_open: bool) -> bool:
    """Return whether a request fails at once instead of being sent. Its hold has ended, or `neverHold` names it.

    If a `neverHold` request fails at once, this function also records that in `early_failures`.
    """
    if not (is_breaker_open and _would_hang(request)):
        return False
    if request.may_be_held:  # `neverHold` does not name the request, so it is here because its hold has ended.
        # If the user has set `spec.gate.maxHoldSeconds`, an attempt would keep the agent waiting beyond that limit.
        # Without the setting, the request is sent, because its timeout may outlast the outage.
        return request.limits.is_limited_by_spec
    # Failing at once lets the agent fall back. But if its SDK retries more often than by default, the agent seems to
    # want to outlast the outage, and instant errors would use up those retries. `sdk_retries` counts the SDK's retries
    # of this call so far, so this applies from the third retry on. The gate does not know the configured number.
    if request.sdk_retries > DEFAULT_SDK_RETRIES:
        return False
    return _try_to_fail_early(request, early_failures)


def keeps_connecting(request: RequestState, early_failures: EarlyFailures) -> bool:
    """Return whether the gate should try again to connect, after a connect timeout of a call with `neverHold`.

    Normally the gate closes the agent's connection at this point. An agent that catches only timeouts would then lose
    its run (the agent request). If `early_failure` has found such an agent, the gate keeps connecting until the SDK
    times out. If the agent does handle early failures, the result is False, and the function records this call as one.
    """
    if request.may_be_held:
        return False
    # A request states only its read timeout, and never its connect timeout. A read timeout below the default was set
    # with the SDK's option `timeout`, which also replaces its connect timeout. Without a gate, the SDK would therefore
    # keep connecting for that long. Any other request is taken to have the short default connect timeout.
    agent_has_set_timeout = (request.timeout.seconds or math.inf) < SDK_READ_SECONDS
    return agent_has_set_timeout and not _try_to_fail_early(request, early_failures)


def _would_hang(request: RequestState) -> bool:
    """Return whether the request is expected to wait in vain, and for long enough to make an early failure useful."""
    hang_seconds = request.health.hang_seconds
    # A request that states no timeout is assumed to wait as long as the one that hung.
    timeout_seconds = request.timeout.seconds or hang_seconds
    return SHORT_TIMEOUT_SECONDS < timeout_seconds <= hang_seconds


def _try_to_fail_early(request: RequestState, early_failures: EarlyFailures) -> bool:
    """Return whether the agent handles calls that fail before their timeout. If so, record this call as one."""
    now = time.monotonic()
    if not early_failures.are_allowed(now):
        return False
    early_failures.call_failed(now, is_retry=request.sdk_retries > 0)
    return True
