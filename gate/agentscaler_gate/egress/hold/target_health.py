"""What the gate's egress proxy has learned about one model from the recent attempts to call it.

A *target* is one model at one provider, with one credential and one operation, such as generation. All calls to a
target share its `TargetHealth`, so that one call's failure informs the decisions about the others. The proxy *holds* a
failing call: it keeps the agent waiting and retries the call.

A target can fail quickly, with an error status. Or it *hangs*: an attempt fails only after a long wait.

Example: a call with a timeout of 60 s gets no response, and its SDK gives up. `hang_seconds` is now 60, so calls with a
timeout of up to 60 s are expected to wait in vain. When a later attempt gets a 503 within 0.1 s, it returns to 0.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import Final

from agentscaler_gate.egress.failing_prompts import Cures
from agentscaler_gate.egress.retry_budget import RetryBudget
from agentscaler_runtime.routes import Route

HANG_SECONDS: Final = 4.5
"""A target hangs if its latest failed attempt took at least this long.

It is just below `SDK_CONNECT_SECONDS`, so an attempt that runs into that connect timeout counts.
"""
_RESPONSE_DECAY: Final = 0.9
"""The factor by which each success shrinks `response_seconds`, so that one slow response is soon forgotten."""


@dataclass(slots=True)
class TargetHealth:
    """The state of one target. Times are on the monotonic clock.

    Attributes:
        route: The runtime's record of the target, which has its circuit breaker.
        allows_holds: Whether its calls may be held. They may not if `spec.gate.neverHold` names them.
        budget: Decides which held call is retried next.
        cures: Which recent successes followed a 500 or 502 for the same prompt.
        runs_ended_before_failures: How many runs of this pod had ended when the target's current failures began.
        failed_at: When an attempt last got an error. Timeouts do not set it.
        failure_seconds: How long the latest failed attempt took.
        hang_seconds: A call with a timeout up to this long is expected to wait in vain. It is 0 if the target does not
            hang.
        is_silent: Whether the latest failed attempt ended without an HTTP status.
        response_seconds: The longest time that a recent success took to begin its response.
    """

    route: Route
    allows_holds: bool
    budget: RetryBudget = field(default_factory=RetryBudget)
    cures: Cures = field(default_factory=Cures)
    runs_ended_before_failures: int = 0
    failed_at: float = -math.inf
    failure_seconds: float = 0.0
    hang_seconds: float = 0.0
    is_silent: bool = False
    response_seconds: float = 0.0

    def succeeded(self, attempt_seconds: float, *, ends_outage: bool) -> None:
        """Record an attempt whose successful response began after `attempt_seconds`."""
        self.budget.succeeded(ends_outage=ends_outage)
        self.response_seconds = max(attempt_seconds, _RESPONSE_DECAY * self.response_seconds)

    def failed(self, now: float, attempt_seconds: float, *, is_throttled: bool) -> None:
        """Record an attempt that got an error status or lost its connection. `is_throttled` means status 429."""
        self.budget.failed(now, is_throttled=is_throttled)
        self.failed_at = now
        self.failure_seconds = attempt_seconds
        self.is_silent = not self.route.last_status
        # The attempt failed before its SDK gave up, so no longer timeout would have helped. A 429 reports a rate limit
        # and not an outage, even if it is slow.
        hangs = not is_throttled and attempt_seconds >= HANG_SECONDS
        self.hang_seconds = math.inf if hangs else 0.0

    def timed_out_in_sdk(self, attempt_seconds: float, timeout_seconds: float) -> None:
        """Record an attempt that the SDK gave up. A call with a longer timeout might still get a response."""
        self.failure_seconds = attempt_seconds
        self.is_silent = True
        self.hang_seconds = timeout_seconds if attempt_seconds >= HANG_SECONDS else 0.0

    def timed_out_in_gate(self, attempt_seconds: float) -> None:
        """Record an attempt that ran into `spec.gate.callTimeoutSeconds`, which no SDK's timeout can extend."""
        self.failure_seconds = attempt_seconds
        self.is_silent = False  # the gate responds with status 504
        self.hang_seconds = math.inf if attempt_seconds >= HANG_SECONDS else 0.0
