"""The attempts of one call under a rate limit."""

from __future__ import annotations

import random
import time
import zlib
from collections.abc import Hashable, Mapping
from contextlib import AbstractContextManager
from typing import Final

from agentscaler.gate.egress.call_timeout import CallTimeout
from agentscaler.gate.egress.throttle import Kind, Patience, Throttle
from agentscaler_runtime.upstream import retry_after_seconds

_JITTER: Final = 0.5


class ThrottledCall:
    """Tells `Throttle` about one call, and decides whether to hold it. `body` must be buffered until the response."""

    def __init__(self, throttle: Throttle, kind: Kind, body: bytes | bytearray, timeout: CallTimeout) -> None:
        self._throttle = throttle
        self._kind = kind
        self._body = body
        self._timeout = timeout
        self._arrived_at = time.monotonic()
        self._identity: Hashable = None
        self._attempts = 0
        self._patience = Patience.STATED if timeout.asks_for_hold else Patience.UNKNOWN

    def succeeded(self, sent_at: float) -> None:
        """Record a successful attempt."""
        self._throttle.succeeded(self._kind, self._identify, sent_at)

    def forget_body(self) -> None:
        """Drop the reference to the body, because the call will not be sent again."""
        self._body = b""

    def pause_seconds(self, headers: Mapping[str, str]) -> float | None:
        """Record a 429. Return the delay before the next attempt, or None if the client should get the response."""
        attempts = self._throttle.throttled(self._kind, self._identify())
        if attempts > 1 and not self._attempts and self._patience is Patience.UNKNOWN:
            self._patience = Patience.REPEATED
        self._attempts = attempts
        pause = max(retry_after_seconds(headers), self._throttle.pause_seconds(self._kind, attempts))
        pause *= random.uniform(1, 1 + _JITTER)  # noqa: S311 (calls that were throttled together must not return together)
        hold = self._throttle.hold_seconds(self._kind, attempts, self._patience)
        fits = time.monotonic() + pause <= min(self._arrived_at + hold, self._timeout.release_at)
        return pause if fits and headers.get("x-should-retry") != "false" else None

    def holding(self) -> AbstractContextManager[None]:
        """Track the pause before the next attempt."""
        return self._throttle.holding(self._kind, self._attempts)

    def _identify(self) -> Hashable:
        if self._identity is None:
            self._identity = self._kind, len(self._body), zlib.crc32(self._body)
        return self._identity
