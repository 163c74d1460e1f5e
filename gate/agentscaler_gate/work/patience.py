"""How long the clients of runs wait for a response. Pure: the caller supplies the time."""

from __future__ import annotations

import math
from collections import deque
from typing import Final

_CLIENTS, _TOLERANCE_SECONDS = 3, 0.5
"""If this many clients in a row leave after the same time, that time is their timeout."""
_KNOWN_SECONDS: Final = 60.0


class Patience:
    """Recognizes a timeout that all clients share."""

    def __init__(self) -> None:
        self._waits: deque[float] = deque(maxlen=_CLIENTS)
        self._left_at = -math.inf

    def client_left(self, now: float, waited_seconds: float) -> None:
        """Record a client that left without a response."""
        self._waits.append(waited_seconds)
        self._left_at = now

    def client_waits(self, seconds: float) -> None:
        """Record a client that is still waiting. It may disprove the timeout."""
        if seconds > max(self._waits, default=math.inf) + _TOLERANCE_SECONDS:
            self._waits.clear()

    def seconds(self, now: float) -> float:
        """Return the timeout, or infinity if it is unknown."""
        waits, is_recent = self._waits, now - self._left_at < _KNOWN_SECONDS
        is_known = is_recent and len(waits) == _CLIENTS and max(waits) - min(waits) < _TOLERANCE_SECONDS
        return min(waits) if is_known else math.inf
