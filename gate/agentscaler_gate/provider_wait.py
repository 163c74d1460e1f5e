"""Keeps new runs in the queue while a provider could not serve them, for a bounded time.

The gate cannot see which run makes a call. A route counts as concerned until one of its runs has succeeded without the
failing provider.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections import deque
from collections.abc import Callable
from typing import Final, Protocol

from cachetools import LRUCache, TTLCache
from prometheus_client import Counter

from agentscaler_runtime import CircuitOpenError, RejectReason, Runtime

RUN_WAIT_SECONDS: Final = 60.0
"""The longest wait for a provider, unless the user sets it or the longest hold of a call."""
RATE_LIMIT_SECONDS: Final = 20.0
"""The longest wait for a rate limit while the queue holds more runs than have started in this time. In a lasting
overload, a longer queue would only make every run slower. A shorter queue is draining, and its runs are kept."""
START_EVERY_SECONDS, CROWDED_START_EVERY_SECONDS = 5.0, 20.0
"""One run of a held route starts this often, because it may show a recovery or need no provider. In an outage, each
keeps its worker, so the longer interval applies once half of the workers are busy. The last worker is left to
other routes."""
FREE_SECONDS: Final = 10.0
"""For this long after one of its runs has succeeded without the failing provider, a route is not held."""
MIXED_SECONDS: Final = 60.0
"""For this long after one of its runs has needed no provider, an outage holds a route only if workers are scarce."""
RAMP_SECONDS, RAMP_RUNS_PER_SECOND = 5.0, 1.0
"""For this long after a rate limit, the runs in flight grow at this rate. Otherwise the whole queue would start at
once, and every run would be slow."""
_TICK_SECONDS: Final = 0.25
_RETRY_SECONDS: Final = 5.0
_MAX_ROUTES: Final = 256


class Providers(Protocol):
    """What the egress proxy knows about the providers whose calls it holds."""

    def is_down(self) -> bool:
        """Return whether an open breaker would hold a call."""

    def is_throttled(self) -> bool:
        """Return whether new runs would only take quota from the started ones."""

    def served_at(self) -> float:
        """Return when a failing or throttled target was last sent a call that succeeded. Infinity if there is none."""

    def worked_at(self) -> float:
        """Return when any target whose calls are held was last sent a call that succeeded."""

    def useful_wait_seconds(self) -> float:
        """Return for how long a run can wait and still finish before its client leaves."""


class _Wait:
    """The recent moments at which one cause has held back the queue.

    Runs are rejected only if these cover half of the longest wait. A short hold spares runs that wait for a worker.
    """

    def __init__(self, max_seconds: float) -> None:
        self._max_seconds = max_seconds
        self._ticks: deque[float] = deque(maxlen=max(1, math.ceil(max_seconds / 2 / _TICK_SECONDS)))

    def tick(self, now: float) -> float:
        """Record a moment, and return the latest arrival time of the runs that have waited long enough."""
        self._ticks.append(now)
        is_over = len(self._ticks) == self._ticks.maxlen and now - self._ticks[0] <= self._max_seconds
        return now - self._max_seconds if is_over else -math.inf


class ProviderWait:
    """Decides whether a run may start, and rejects the runs that have waited for too long.

    Args:
        runtime: Holds the queue and the circuit breakers.
        max_seconds: The longest wait. With 0, no run waits for a rate limit, and none passes open breakers.
        clock: A monotonic clock, in seconds.
    """

    def __init__(self, runtime: Runtime, max_seconds: float, clock: Callable[[], float] = time.monotonic) -> None:
        self._runtime = runtime
        self._max_seconds = max_seconds
        self._clock = clock
        self._providers: Providers | None = None
        self._throttled_at, self._throttled_runs = -math.inf, 0
        self._free: TTLCache[str, None] = TTLCache(_MAX_ROUTES, FREE_SECONDS, clock)
        self._mixed: TTLCache[str, None] = TTLCache(_MAX_ROUTES, MIXED_SECONDS, clock)
        self._started_at: LRUCache[str, float] = LRUCache(_MAX_ROUTES)
        self._waits = {each: _Wait(max_seconds) for each in (RejectReason.BREAKER, RejectReason.RATE_LIMIT)}
        self._overload = _Wait(min(max_seconds, RATE_LIMIT_SECONDS))
        self._starts: deque[float] = deque()
        self._held = Counter(
            "agent_provider_wait_seconds",
            "Time during which queued runs were waiting for a rate limit or an open circuit breaker.",
            registry=None,
        )

    def follow(self, providers: Providers) -> None:
        """Begin to hold runs, and export the metrics."""
        self._providers, runtime = providers, self._runtime
        runtime.limiter.holds, runtime.limiter.on_start = self._holds, self._started
        runtime.metrics.rejected.labels(RejectReason.RATE_LIMIT.value)
        runtime.metrics.registry.register(self._held)

    def succeeded(self, route: str, started_at: float) -> None:
        """Record a successful run."""
        if self._providers is None:
            return
        served_at = self._providers.served_at()
        if self._providers.worked_at() < started_at:
            self._mixed[route] = None
        if served_at < started_at or served_at == math.inf:
            self._started_at.pop(route, None)
        if served_at < started_at and self._max_seconds:
            self._free[route] = None
            self._runtime.limiter.pump()
        else:
            self._free.pop(route, None)

    async def enforce(self) -> None:
        """Call `tick` until canceled."""
        while True:
            await asyncio.sleep(_TICK_SECONDS)
            self.tick()

    def tick(self) -> None:
        """Count the wait, and reject the runs whose time is up."""
        limiter, now = self._runtime.limiter, self._clock()
        while self._starts and self._starts[0] < now - RATE_LIMIT_SECONDS:
            self._starts.popleft()
        if self._providers is None or not limiter.waiting or (cause := self._cause()) is None:
            return
        if routes := {each for each in limiter.waiting_routes() if each not in self._free}:
            self._held.inc(_TICK_SECONDS)
            until = latest = self._waits[cause].tick(now)
            if cause is RejectReason.BREAKER:  # a later start would act, and so would the client's next attempt
                until = latest = max(until, now - self._providers.useful_wait_seconds())
            else:
                sooner = self._overload.tick(now)
                until = max(until, sooner) if limiter.waiting > len(self._starts) else until
            limiter.refuse_waiting(cause, _RETRY_SECONDS, arrived_until=until, routes=routes, light_until=latest)

    def _holds(self, route: str) -> bool:
        if (cause := self._cause()) is None or route in self._free:
            return False
        if not route or not self._max_seconds:  # a peer that asks for a worker starts runs of each route itself
            return True
        if route not in self._started_at:
            return False
        if cause is RejectReason.BREAKER and self._runtime.running >= max(1, self._runtime.limiter.limit - 1):
            return True
        is_crowded = cause is RejectReason.BREAKER and self._is_crowded()
        seconds = CROWDED_START_EVERY_SECONDS if is_crowded else START_EVERY_SECONDS
        if cause is RejectReason.BREAKER and not is_crowded and route in self._mixed:
            return False
        return self._clock() < self._started_at[route] + seconds

    def _started(self, route: str) -> None:
        if route not in self._free:
            self._starts.append(self._clock())
        if route not in self._free and (self._cause() or self._clock() - self._throttled_at < RAMP_SECONDS):
            self._started_at[route] = self._clock()

    def _is_crowded(self) -> bool:
        return 2 * self._runtime.running >= self._runtime.limiter.limit

    def _cause(self) -> RejectReason | None:
        # A drain ends when no run is in flight, and would leave the queue behind.
        if self._providers is None or not self._runtime.ready:
            return None
        if self._providers.is_down():
            try:
                self._runtime.check_providers()
            except CircuitOpenError:
                return RejectReason.BREAKER
            if self._max_seconds and self._is_crowded():  # another model works, and its runs need workers too
                return RejectReason.BREAKER
        now, running = self._clock(), self._runtime.running
        if self._max_seconds and self._providers.is_throttled():
            self._throttled_at, self._throttled_runs = now, running
        seconds = now - self._throttled_at
        is_full = seconds < RAMP_SECONDS and running >= self._throttled_runs + int(RAMP_RUNS_PER_SECOND * seconds)
        return RejectReason.RATE_LIMIT if is_full else None
