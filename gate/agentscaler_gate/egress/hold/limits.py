"""Derives from the headers of a provider call how long the gate's egress proxy may hold it.

To *hold* a call means that the proxy keeps the agent waiting and retries the call, instead of returning the provider's
error. If the agent's SDK gets the error in the end, it usually sends the call again, as a new *request*.

There are two limits, and the earlier one applies. They differ in what happens to that new request:

- The *call limit* is the longest useful hold. If a hold has lasted until then, the new request is not held.
- The *request limit* only gives the agent an early chance to react to the error. The new request is held again.

Invariant: the proxy holds a request for at most half of its timeout, which leaves the other half for the response.

Example: an SDK states a timeout of 600 s. The proxy holds its first request for at most 30 s (the request limit), and
the next one for at most 300 s (the call limit). A call that states no timeout has a call limit of 60 s.
"""

from __future__ import annotations

import math
import re
import time
from collections.abc import Mapping
from typing import Final

from agentscaler_gate.egress.call_timeout import CallTimeout
from agentscaler_gate.egress.hold_end import HoldEnd
from agentscaler_gate.protocols.upgrade import is_websocket
from agentscaler_runtime.deadline import Deadline, earliest

HOLD_SECONDS: Final = 60.0
"""The default call limit if the timeout is unknown. More would outlast longer outages, but risk the SDK's timeout."""
FIRST_REQUEST_SECONDS: Final = 30.0
"""The request limit of an SDK's first request for a call.

SDKs do not state whether they will retry. One with retries left sends the call again after the error, and that request
gets the full hold. One without passes the error to the agent, which can then fall back to another model.
"""
HANDSHAKE_SECONDS: Final = 2.0
"""The call limit of a WebSocket handshake. Clients wait about 10 s for it, and may fall back to HTTP."""
MAX_HOLD_HEADER: Final = "X-Agentscaler-Max-Hold"
"""The header with which the agent sets the request limit itself, in seconds."""


class HoldLimits:
    """The limits on the hold of one request, and what its headers show about the SDK.

    Args:
        headers: The headers of the request.
        timeout: The SDK's timeout for the request.
        max_hold_seconds: The value of `spec.gate.maxHoldSeconds`, or None if the user has not set it.

    Attributes:
        call_limit: See the module.
        request_limit: See the module. It is infinite for most requests other than an SDK's first.
        has_max_hold_header: Whether the request has `MAX_HOLD_HEADER`. The agent has then said how long it wants to
            wait, so the proxy does not guess that from the SDK.
        is_limited_by_spec: Whether `spec.gate.maxHoldSeconds` is set, and the request has no `MAX_HOLD_HEADER`.
        sdk_may_retry: Whether the SDK marks this as its first request for the call, and it has no `MAX_HOLD_HEADER`.
        sdk_never_retries: Whether the request is from one of Google's SDKs, which by default do not retry.

    Raises:
        ValueError: The value of `MAX_HOLD_HEADER` is invalid.
    """

    def __init__(self, headers: Mapping[str, str], timeout: CallTimeout, max_hold_seconds: float | None = None) -> None:
        self.has_max_hold_header = MAX_HOLD_HEADER in headers
        self.is_limited_by_spec = max_hold_seconds is not None and not self.has_max_hold_header
        self.sdk_may_retry = not self.has_max_hold_header and headers.get("x-stainless-retry-count") == "0"
        self.sdk_never_retries = "x-goog-api-client" in headers
        self.call_limit = _call_limit(headers, timeout, max_hold_seconds)
        if self.sdk_may_retry:
            self.request_limit = Deadline(timeout.arrived_at + FIRST_REQUEST_SECONDS, HoldEnd.FIRST_ATTEMPT)
        else:
            self.request_limit = Deadline(timeout.arrived_at + _seconds_in_header(headers), HoldEnd.MAX_HOLD_HEADER)

    @property
    def seconds_to_call_limit(self) -> float:
        """The time that is left until the call limit, or 0 if it has passed."""
        return max(0.0, self.call_limit.at - time.monotonic())

    @property
    def has_time_left(self) -> bool:
        """Whether neither limit has passed."""
        return time.monotonic() < min(self.call_limit.at, self.request_limit.at)


def _call_limit(headers: Mapping[str, str], timeout: CallTimeout, max_hold_seconds: float | None) -> Deadline:
    if max_hold_seconds is None:
        # A stated timeout limits the hold by itself. Only a call without one needs the default.
        max_hold_seconds = math.inf if timeout.seconds else HOLD_SECONDS
    half_of_timeout_seconds = (timeout.seconds or math.inf) / 2
    deadlines = [
        Deadline(timeout.arrived_at + half_of_timeout_seconds, HoldEnd.HALF_OF_TIMEOUT),
        Deadline(timeout.arrived_at + max_hold_seconds, HoldEnd.MAX_HOLD),
    ]
    if is_websocket(headers):
        deadlines.append(Deadline(timeout.arrived_at + HANDSHAKE_SECONDS, HoldEnd.HANDSHAKE))
    return earliest(deadlines)


def _seconds_in_header(headers: Mapping[str, str]) -> float:
    """Return the value of `MAX_HOLD_HEADER`, or infinity if the request does not have it."""
    text = headers.get(MAX_HOLD_HEADER)
    if text is None:
        return math.inf
    if not re.fullmatch(r"[0-9]{1,6}(\.[0-9]{1,6})?", text):
        raise ValueError(f"The header {MAX_HOLD_HEADER} must be a number of seconds, such as 0 or 2.5.")
    return float(text)
