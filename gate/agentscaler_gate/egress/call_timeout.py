"""Derives from a provider call's headers how long the gate may hold it.

To *hold* a call means that the gate's egress proxy keeps the agent waiting and retries the call, instead of returning
the provider's error. A hold is useless once the agent's SDK has timed out.

Question: how long will the agent's SDK wait for this call? The answer also shows whether a disconnect was a timeout.

Invariant: the gate holds a call for at most half of its stated timeout, which leaves the other half for the response.

Example: an SDK states a timeout of 600 s. The gate holds its first attempt for at most 30 s, and a retry for at most
300 s. A call that states no timeout is held for at most 60 s.
"""

from __future__ import annotations

import math
import re
import time
from collections.abc import Mapping
from typing import Final

from agentscaler_gate.egress.hold_end import HoldEnd
from agentscaler_gate.protocols.upgrade import is_websocket
from agentscaler_runtime.deadline import Deadline, earliest

HOLD_SECONDS: Final = 60.0
"""Maximum hold time for calls that do not state their timeout."""
FIRST_ATTEMPT_SECONDS: Final = 30.0
"""The longest hold of an SDK's first request for a call.

SDKs do not state whether they will retry. One with retries left sends the call again after the error, and that request
gets the full hold. One without passes the error to the agent, which can then fall back to another model.
"""
HANDSHAKE_SECONDS: Final = 2.0
"""Maximum hold time of a WebSocket handshake. Clients wait about 10 s for it, and may fall back to HTTP."""
MAX_HOLD_HEADER: Final = "X-Agentscaler-Max-Hold"
"""The request header with which a client limits the hold time, in seconds."""
_TIMEOUT_HEADERS: Final = ("x-stainless-read-timeout", "x-stainless-timeout", "x-server-timeout")
"""Headers in which SDKs state their timeout: OpenAI's and Anthropic's for Python, their other SDKs, and Google's."""
CONNECT_SECONDS: Final = 10.0
"""The gate's own timeout for opening a connection to a provider."""
SDK_CONNECT_SECONDS: Final = 5.0
"""The default connect timeout of OpenAI's and Anthropic's SDKs for Python. No SDK states it in a header."""
SDK_READ_SECONDS: Final = 600.0
"""The default read timeout of those SDKs."""
_TIMED_OUT_SHARE: Final = 0.95
"""A disconnect after this share of the timeout counts as a timeout. The SDK's timer starts before the gate's does."""


class CallTimeout:
    """The SDK's timeout for one call, measured from the call's arrival, and the limits on the hold that follow from it.

    Args:
        headers: The headers of the call.
        max_hold_seconds: The value of `spec.gate.maxHoldSeconds`, or None for the default.

    Attributes:
        seconds: The timeout, if the SDK has stated it.
        limit: The end of the longest hold. If a hold lasts until then, the SDK's retries are not held again.
        release: The end of a shorter hold, for an SDK's first request or one with `MAX_HOLD_HEADER`. The SDK then gets
            the provider's own response, even if the circuit breaker is open. Its retry is held again.
        asks_for_hold: Whether the call has `MAX_HOLD_HEADER`.
        is_capped: Whether the user has set `max_hold_seconds`, and the call has no `MAX_HOLD_HEADER`.
        connect_seconds: How long the SDK would wait for a connection by default.
        sdk_may_retry: Whether this is an SDK's first request for the call, and it has no `MAX_HOLD_HEADER`.
        is_only_attempt: Whether the call is from one of Google's SDKs, which by default do not retry.

    Raises:
        ValueError: The value of `MAX_HOLD_HEADER` is invalid.
    """

    def __init__(self, headers: Mapping[str, str], max_hold_seconds: float | None = None) -> None:
        self._timer_started_at = time.monotonic()
        self.seconds = next(
            (seconds for name in _TIMEOUT_HEADERS if (seconds := _parse_timeout(headers.get(name)))), None
        )
        self.connect_seconds = SDK_CONNECT_SECONDS if _TIMEOUT_HEADERS[0] in headers else CONNECT_SECONDS
        self.asks_for_hold = MAX_HOLD_HEADER in headers
        self.is_capped = max_hold_seconds is not None and not self.asks_for_hold
        self.sdk_may_retry = not self.asks_for_hold and headers.get("x-stainless-retry-count") == "0"
        self.is_only_attempt = "x-goog-api-client" in headers
        now = self._timer_started_at
        if max_hold_seconds is None:
            max_hold_seconds = math.inf if self.seconds else HOLD_SECONDS
        limits = [
            Deadline(now + (self.seconds or math.inf) / 2, HoldEnd.HALF_OF_TIMEOUT),
            Deadline(now + max_hold_seconds, HoldEnd.MAX_HOLD),
        ]
        if is_websocket(headers):
            limits.append(Deadline(now + HANDSHAKE_SECONDS, HoldEnd.HANDSHAKE))
        self.limit = earliest(limits)
        if self.sdk_may_retry:
            self.release = Deadline(now + FIRST_ATTEMPT_SECONDS, HoldEnd.FIRST_ATTEMPT)
        else:
            self.release = Deadline(now + _requested_hold_seconds(headers), HoldEnd.MAX_HOLD_HEADER)

    @property
    def left_seconds(self) -> float:
        """How much longer the call may be held before it is sent."""
        return max(0.0, self.limit.at - time.monotonic())

    @property
    def exhausted(self) -> bool:
        """Whether a disconnect at this moment is due to the SDK's timeout."""
        return self.seconds is not None and time.monotonic() - self._timer_started_at >= _TIMED_OUT_SHARE * self.seconds

    def needs_restart(self, answer_seconds: float) -> bool:
        """Return whether a response that takes `answer_seconds` fits into the timeout, but not into what is left of it.

        The SDK should then send the call again, which restarts its timer. For example, with a timeout of 60 s and
        responses that take 40 s, that is so once the call has been held for more than 20 s.
        """
        if self.seconds is None:
            return False
        slack_seconds = self.seconds - answer_seconds
        elapsed_seconds = time.monotonic() - self._timer_started_at
        return 0 < slack_seconds < elapsed_seconds

    def restart(self) -> None:
        """Restart the timeout because a part of the response has arrived."""
        self._timer_started_at = time.monotonic()


def _requested_hold_seconds(headers: Mapping[str, str]) -> float:
    text = headers.get(MAX_HOLD_HEADER)
    if text is None:
        return math.inf
    if not re.fullmatch(r"[0-9]{1,6}(\.[0-9]{1,6})?", text):
        raise ValueError(f"The header {MAX_HOLD_HEADER} must be a number of seconds, such as 0 or 2.5.")
    return float(text)


def _parse_timeout(text: str | None) -> float | None:
    try:
        seconds = float(text or 0)
    except ValueError:
        return None
    return seconds if 0 < seconds < math.inf else None
