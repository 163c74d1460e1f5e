"""The provider calls that runs keep open, by the number of runs in the pod.

A run that waits inside the agent has no open call, so these counters show a pod's capacity before any run has ended.
"""

import time
from bisect import bisect_left
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from typing import Final

from prometheus_client import CollectorRegistry, Counter

from agentscaler_runtime.cohorts import LEVELS

WARM_UP_SECONDS: Final = 60.0
"""Nothing is counted for this long after the agent has started. A cold agent would look full."""
BLOCKED_SECONDS, RECOVERY_SECONDS = 0.5, 15.0
"""After a longer gap between samples than the first time, nothing is counted for the second. While the event loop is
blocked, a call that has long been answered still seems open."""

is_in_run: ContextVar[bool] = ContextVar("is_in_run", default=False)
"""Whether a run has started the current task. The handler of a WebSocket keeps this for its later messages."""


class OpenCalls:
    """Samples the runs and the calls of one process. A level has series only once it has been reached.

    Args:
        registry: Receives the counters.
        clock: A monotonic clock, in seconds.

    Attributes:
        count: Returns the open calls of the runs. A proxy replaces it.
        is_up: Returns whether the agent is running. A proxy replaces it.
        is_proxy: Whether the runs execute in another process.
    """

    def __init__(self, registry: CollectorRegistry, clock: Callable[[], float] = time.monotonic) -> None:
        self._calls = 0
        self.count: Callable[[], int] = lambda: self._calls
        self.is_up: Callable[[], bool] = lambda: True
        self.is_proxy = False
        self._clock = clock
        self._sampled_at = 0.0
        self._warm_at: float | None = None
        self._has_called = False
        self._run_seconds, self._call_seconds = (
            Counter(name, f"{meaning}, by the number of runs in the pod.", ["concurrency"], registry=registry)
            for name, meaning in (
                ("agent_open_run_seconds", "Time that runs have spent in the agent"),
                ("agent_open_call_seconds", "Time for which the provider calls of runs have been open"),
            )
        )

    def call(self) -> AbstractContextManager[None]:
        """Track a call of the current task for the duration of the context."""
        return self._adding(int(is_in_run.get()))

    def unsent(self) -> AbstractContextManager[None]:
        """Leave that call out while it waits inside the agent, as for a pooled connection."""
        return self._adding(-is_in_run.get())

    @contextmanager
    def _adding(self, calls: int) -> Iterator[None]:
        self._calls += calls
        try:
            yield
        finally:
            self._calls -= calls

    def sample(self, runs: int, running_elsewhere: int = 0) -> None:
        """Count the time since the last sample. `running_elsewhere` counts the runs of the pod's other processes."""
        now, calls = self._clock(), self.count()
        seconds, self._sampled_at = now - self._sampled_at, now
        if self._warm_at is None or not self.is_up():
            self._warm_at = now + WARM_UP_SECONDS
        elif seconds > BLOCKED_SECONDS and not self.is_proxy:
            self._warm_at = max(self._warm_at, now + RECOVERY_SECONDS)
        self._has_called |= calls > 0
        if runs and self._has_called and now > self._warm_at:
            level = LEVELS[bisect_left(LEVELS, min(runs + running_elsewhere, LEVELS[-1]))]
            self._run_seconds.labels(level).inc(runs * seconds)
            self._call_seconds.labels(level).inc(calls * seconds)
