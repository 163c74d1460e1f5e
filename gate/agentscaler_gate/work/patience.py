"""Infers the clients' timeout from the times at which they disconnect. Pure: the caller supplies the time.

Question: how long does a client wait for the response to a run (an agent request)? Clients do not state that. During a
model provider's outage, the gate keeps runs waiting until the provider is back. It uses the clients' timeout to give up
the runs whose clients would leave before the result.

Invariant: the timeout is unknown unless the last few clients that left have all waited for about the same time.

Example: three clients leave after 30.1, 30.0 and 30.2 s, so the timeout is 30.0 s. If another client is still waiting
after 31 s, the timeout is unknown again.
"""

from __future__ import annotations

import math
from collections import deque
from typing import Final

_CLIENTS: Final = 3
"""If this many clients in a row leave after the same time, that time is their timeout. Fewer could be a coincidence."""
_TOLERANCE_SECONDS: Final = 0.5
"""Waits that differ by less than this count as the same. It allows for the delays of timers and of the network."""
_KNOWN_SECONDS: Final = 60.0
"""How long a timeout stays known after the last client has left. Later clients may have another one."""


class Patience:
    """Recognizes a timeout that all clients share."""

    def __init__(self) -> None:
        self._wait_seconds: deque[float] = deque(maxlen=_CLIENTS)
        """How long each of the last clients that left had waited."""
        self._last_left_at = -math.inf

    def client_left(self, now: float, waited_seconds: float) -> None:
        """Record a client that left without a response."""
        self._wait_seconds.append(waited_seconds)
        self._last_left_at = now

    def client_waits(self, seconds: float) -> None:
        """Record a client that is still waiting. If it has outlasted the supposed timeout, that timeout is wrong."""
        if seconds > max(self._wait_seconds, default=math.inf) + _TOLERANCE_SECONDS:
            self._wait_seconds.clear()

    def seconds(self, now: float) -> float:
        """Return the timeout, or infinity if it is unknown."""
        waits = self._wait_seconds
        is_recent = now - self._last_left_at < _KNOWN_SECONDS
        clients_agree = len(waits) == _CLIENTS and max(waits) - min(waits) < _TOLERANCE_SECONDS
        return min(waits) if is_recent and clients_agree else math.inf
