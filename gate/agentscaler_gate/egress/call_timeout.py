"""Follows the timer with which the agent's SDK times out a call to a model provider.

The gate's egress proxy forwards such calls, and can keep them waiting while it retries them. That is useless once the
SDK has timed out. Many SDKs state their timeout in a request header, so the proxy can run the same timer.

Question: how much longer will the SDK wait for this call? The answer also shows whether a disconnect was a timeout.

Example: an SDK states a timeout of 60 s, and receives nothing. If it disconnects after 57 s or more, it has timed out,
which counts as a failure of the provider. If it disconnects after 10 s, the agent has only canceled the call.
"""

from __future__ import annotations

import math
import time
from collections.abc import Mapping
from typing import Final

CONNECT_SECONDS: Final = 10.0
"""The gate's own timeout for opening a connection to a provider."""
SDK_CONNECT_SECONDS: Final = 5.0
"""The default connect timeout of OpenAI's and Anthropic's SDKs for Python. No SDK states it in a header."""
SDK_READ_SECONDS: Final = 600.0
"""The default read timeout of those SDKs."""
_PYTHON_SDK_HEADER: Final = "x-stainless-read-timeout"
"""The header in which those SDKs state their timeout. It therefore also identifies them."""
_TIMEOUT_HEADERS: Final = (_PYTHON_SDK_HEADER, "x-stainless-timeout", "x-server-timeout")
"""All headers that state a timeout. The second is from the other SDKs of OpenAI and Anthropic, the third Google's."""
_EXPIRED_SHARE: Final = 0.95
"""After this share of the timeout, it counts as expired. It is below 1, because the SDK starts its timer earlier."""


class CallTimeout:
    """The SDK's timeout for one request.

    Args:
        headers: The headers of the request, which has just arrived.

    Attributes:
        arrived_at: When the request arrived, on the monotonic clock.
        seconds: How long the SDK waits for the response or its next part, or None if the SDK has not stated that.
        connect_seconds: How long the SDK would wait for a connection by default. For an unknown SDK, it is the gate's
            own timeout.
    """

    def __init__(self, headers: Mapping[str, str]) -> None:
        self.arrived_at = time.monotonic()
        self.seconds = _stated_timeout_seconds(headers)
        self.connect_seconds = SDK_CONNECT_SECONDS if _PYTHON_SDK_HEADER in headers else CONNECT_SECONDS
        self._timer_started_at = self.arrived_at

    @property
    def has_expired(self) -> bool:
        """Whether the timeout is over, so that it explains a disconnect at this moment."""
        return self.seconds is not None and self._elapsed_seconds() >= _EXPIRED_SHARE * self.seconds

    def is_too_late_for(self, response_seconds: float) -> bool:
        """Return whether a response that takes this long fits into the timeout, but not into what is left of it.

        The SDK should then send a new request, which gets the whole timeout. For example, with a timeout of 60 s and
        responses that take 40 s, it is too late once the request has waited for more than 20 s.
        """
        if self.seconds is None:
            return False
        spare_seconds = self.seconds - response_seconds
        # Without any spare time, a new request would time out too, so asking for one gains nothing.
        return 0 < spare_seconds < self._elapsed_seconds()

    def reset_timer(self) -> None:
        """Start the timer again, as the SDK does whenever it receives a part of the response."""
        self._timer_started_at = time.monotonic()

    def _elapsed_seconds(self) -> float:
        return time.monotonic() - self._timer_started_at


def _stated_timeout_seconds(headers: Mapping[str, str]) -> float | None:
    """Return the first valid timeout in the headers, or None."""
    for name in _TIMEOUT_HEADERS:
        try:
            seconds = float(headers.get(name) or 0)
        except ValueError:
            continue
        if 0 < seconds < math.inf:
            return seconds
    return None
