"""Counts the readiness probes that the agent answers slowly. The operator uses them as a sign that a pod is full.

Question: for what share of the time is the agent too busy to begin a new request?

The kubelet's probe passes through the gate. It arrives at a random moment and needs almost no work. It is therefore
slow only if it has to wait, because the agent's event loop or all of its threads are busy. If 3 of 10 probes are slow,
the agent is that busy for about 30% of the time.

Invariant: the gate counts no probe before one has succeeded, because it needs a fast probe for comparison.

Example: the fastest recent probe took 10 ms. A probe is then slow if it takes more than 2 * 10 + 50 = 70 ms.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from prometheus_client import CollectorRegistry, Counter

SLOW_FACTOR: Final = 2.0
"""A slow probe takes more than this multiple of the fastest recent one. It allows for a check whose duration varies."""
SLOW_MARGIN_SECONDS: Final = 0.05
"""The time that a slow probe takes in addition to that multiple. Without it, jitter would make a fast probe slow."""
RECENT_PROBES: Final = 200
"""The number of successful probes to compare with. A pod that is busy 98% of the time still has a fast one in them."""
_MIN_TIMEOUT_SECONDS: Final = 0.9
"""A probe without a response has timed out if it lasted this long. The kubelet's shortest timeout is 1 second."""


class Probes:
    """Measures the readiness probes of one agent.

    Args:
        registry: The registry of the gate's metrics.
        is_serving: Returns False while the agent is unavailable or the pod drains. Probes then say nothing about load.
        clock: A monotonic clock, in seconds.
    """

    def __init__(
        self, registry: CollectorRegistry, is_serving: Callable[[], bool], clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._is_serving = is_serving
        self._clock = clock
        self._success_seconds: deque[float] = deque(maxlen=RECENT_PROBES)
        """The durations of recent successful probes. A failed probe can be fast because it skips the checks."""
        self._probes_total = Counter("agent_probes", "Readiness probes that the agent received.", registry=registry)
        self._slow_probes_total = Counter(
            "agent_slow_probes", "Readiness probes that timed out or were much slower than usual.", registry=registry
        )

    @contextmanager
    def probe(self, status: Callable[[], int | None]) -> Iterator[None]:
        """Measure one probe. At its end, `status` returns the agent's status code, or None if it did not respond."""
        started_at = self._clock()
        try:
            yield
        finally:
            self._record(status(), self._clock() - started_at)

    def _record(self, status: int | None, seconds: float) -> None:
        if status in range(200, 400):
            self._success_seconds.append(seconds)
        if not self._success_seconds or not self._is_serving():
            return
        self._probes_total.inc()
        # A probe without a response has either timed out or found the port closed. Only a timeout shows a busy agent.
        timed_out = status is None and seconds >= _MIN_TIMEOUT_SECONDS
        slow_above_seconds = SLOW_FACTOR * min(self._success_seconds) + SLOW_MARGIN_SECONDS
        if timed_out or seconds > slow_above_seconds:
            self._slow_probes_total.inc()
