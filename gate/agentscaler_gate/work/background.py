"""An estimate of the runs that an agent executes outside of any request, from their provider calls. No I/O."""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import count, takewhile
from typing import Final

from prometheus_client import CollectorRegistry, Gauge

PEAK_SECONDS: Final = 15.0
"""A run pauses between its calls, so the most calls within this time are closer to the runs than the current calls."""


class BackgroundRuns:
    """Counts the provider calls that no run request explains.

    A call may belong to any run that reached the agent before it. It counts only when all of those have responded, so
    an agent that works within its requests reports zero, however many calls a run makes in parallel.

    Args:
        running: Returns the number of runs in flight. An idle WebSocket is an open request, but not a run in flight.
        clock: A monotonic clock, in seconds.
    """

    def __init__(self, running: Callable[[], int], clock: Callable[[], float]) -> None:
        self._running = running
        self._clock = clock
        self._order = count()
        self._runs: dict[object, int] = {}
        self._calls: dict[int, None] = {}
        self._peaks: deque[tuple[float, int]] = deque()
        """Times and counts, with rising times and falling counts."""

    def export(self, registry: CollectorRegistry) -> None:
        """Export the estimate."""
        Gauge(
            "agent_background_runs",
            f"Most concurrent provider calls outside of run requests in the last {PEAK_SECONDS:g} seconds.",
            registry=registry,
        ).set_function(self.estimate)

    def run_started(self, run: object) -> None:
        """Record that a run request has reached the agent."""
        self._runs[run] = next(self._order)

    def run_ended(self, run: object) -> None:
        """Record the end of a request, which need not have started."""
        self._runs.pop(run, None)

    @contextmanager
    def call(self) -> Iterator[None]:
        """Track a provider call for the duration of the context."""
        number = next(self._order)
        self._calls[number] = None
        try:
            yield
        finally:
            self.estimate()  # the count falls only here, so no peak is missed
            del self._calls[number]

    def estimate(self) -> int:
        """Return the most unexplained calls that were in flight at once in the last `PEAK_SECONDS`."""
        now, current, peaks = self._clock(), self._unexplained_calls(), self._peaks
        while peaks and peaks[-1][1] <= current:
            peaks.pop()
        peaks.append((now, current))
        while peaks[0][0] <= now - PEAK_SECONDS:
            peaks.popleft()
        return peaks[0][1]

    def _unexplained_calls(self) -> int:
        if not self._running():
            return len(self._calls)
        oldest_run = next(iter(self._runs.values()), math.inf)
        return sum(1 for _ in takewhile(lambda number: number < oldest_run, self._calls))
