"""Keeps new runs in the queue while a provider could not serve them, for a bounded time."""

from __future__ import annotations

import asyncio
import math
import time
from collections import deque
from collections.abc import Callable
from typing import Final

from prometheus_client import Counter

from agentscaler_runtime import CircuitOpenError, RejectReason, Runtime

RUN_WAIT_SECONDS: Final = 60.0
"""The longest wait for an open circuit breaker, unless the user sets it or the longest hold of a call."""
RATE_LIMIT_SECONDS: Final = 20.0
"""The longest wait for a rate limit. Overload lasts, so a longer queue would only make every run slower."""
SCOUT_SECONDS: Final = 5.0
"""Under a rate limit, one run starts at least this often. Its calls may show that the limit does not concern all."""
RAMP_SECONDS, RAMP_RUNS_PER_SECOND = 5.0, 1.0
"""For this long after a rate limit, the runs in flight grow at this rate. Otherwise the whole queue would start at
once, and every run would be slow."""
_TICK_SECONDS: Final = 0.25
_RETRY_SECONDS: Final = 5.0


class _Wait:
    """The recent moments at which one cause has held back the queue.

    Runs are rejected only if these cover half of the longest wait. A short hold spares runs that wait for a worker.
    """

    def __init__(self, max_seconds: float) -> None:
        self._max_seconds = max_seconds
        self._ticks: deque[float] = deque(maxlen=math.ceil(max_seconds / 2 / _TICK_SECONDS))

    def tick(self, now: float) -> float:
        """Record a moment, and return the latest arrival time of the runs that have waited long enough."""
        self._ticks.append(now)
        is_over = len(self._ticks) == self._ticks.maxlen and now - self._ticks[0] <= self._max_seconds
        return now - self._max_seconds if is_over else -math.inf


class ProviderWait:
    """Decides whether a run may start, and rejects the runs that have waited for too long.

    Args:
        runtime: Holds the queue and the circuit breakers.
        is_throttled: Returns whether a rate limit holds calls of started runs.
        max_seconds: The longest wait.
        clock: A monotonic clock, in seconds.
    """

    def __init__(
        self,
        runtime: Runtime,
        is_throttled: Callable[[], bool],
        max_seconds: float,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._runtime = runtime
        self._is_throttled = is_throttled
        self._clock = clock
        self._started_at = self._throttled_at = -math.inf
        self._throttled_runs = 0
        self._waits = {
            RejectReason.BREAKER: _Wait(max_seconds),
            RejectReason.RATE_LIMIT: _Wait(min(max_seconds, RATE_LIMIT_SECONDS)),
        }
        runtime.metrics.rejected.labels(RejectReason.RATE_LIMIT.value)
        self._held = Counter(
            "agent_provider_wait_seconds",
            "Time during which queued runs were waiting for a rate limit or an open circuit breaker.",
            registry=runtime.metrics.registry,
        )

    def may_start(self) -> bool:
        """Return whether the next run may start. The caller must start it then."""
        cause, now = self._cause(), self._clock()
        if cause is RejectReason.BREAKER or (cause is not None and now < self._started_at + SCOUT_SECONDS):
            return False
        self._started_at = now
        return True

    async def enforce(self) -> None:
        """Call `tick` until canceled."""
        while True:
            await asyncio.sleep(_TICK_SECONDS)
            self.tick()

    def tick(self) -> None:
        """Count the wait, and reject the runs whose time is up."""
        limiter = self._runtime.limiter
        if limiter.waiting and (cause := self._cause()) is not None:
            self._held.inc(_TICK_SECONDS)
            limiter.refuse_waiting(cause, _RETRY_SECONDS, arrived_until=self._waits[cause].tick(self._clock()))

    def _cause(self) -> RejectReason | None:
        if not self._runtime.ready:  # a drain ends when no run is in flight, and would leave the queue behind
            return None
        try:
            self._runtime.check_providers()
        except CircuitOpenError:
            return RejectReason.BREAKER
        now, running = self._clock(), self._runtime.running
        if self._is_throttled():
            self._throttled_at, self._throttled_runs = now, running
        seconds = now - self._throttled_at
        is_full = seconds < RAMP_SECONDS and running >= self._throttled_runs + int(RAMP_RUNS_PER_SECOND * seconds)
        return RejectReason.RATE_LIMIT if is_full else None
