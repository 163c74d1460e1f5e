"""How long a provider call may be held, and whether a disconnect of the agent means that it timed out."""

from __future__ import annotations

import math
import time
from collections.abc import Mapping
from typing import Final

HOLD_SECONDS: Final = 60.0
"""Maximum hold time for calls that do not state their timeout."""
_TIMEOUT_HEADERS: Final = ("x-stainless-read-timeout", "x-stainless-timeout")
"""Headers in which the OpenAI and Anthropic SDKs state their timeout: the first for Python, the second for the rest."""
_NEARLY: Final = 0.95


class CallTimeout:
    """The SDK's timeout for one call, measured from the call's arrival."""

    def __init__(self, headers: Mapping[str, str]) -> None:
        self._heard_at = time.monotonic()
        self._timeout = next((seconds for name in _TIMEOUT_HEADERS if (seconds := _seconds(headers.get(name)))), None)
        # Leave the other half of the timeout for the provider's response.
        self._held_until = self._heard_at + (self._timeout / 2 if self._timeout else HOLD_SECONDS)

    @property
    def left_seconds(self) -> float:
        """How much longer the call may be held before it is sent."""
        return max(0.0, self._held_until - time.monotonic())

    @property
    def exhausted(self) -> bool:
        """Whether a disconnect at this moment is due to the SDK's timeout."""
        return self._timeout is not None and time.monotonic() - self._heard_at >= _NEARLY * self._timeout

    def restart(self) -> None:
        """Restart the timeout because a part of the response has arrived."""
        self._heard_at = time.monotonic()


def _seconds(text: str | None) -> float | None:
    try:
        seconds = float(text or 0)
    except ValueError:
        return None
    return seconds if 0 < seconds < math.inf else None
