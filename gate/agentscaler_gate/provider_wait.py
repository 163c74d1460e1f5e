"""Keeps new runs in the queue while a model provider could not serve them, for a bounded time.

The agent sends its *calls* to model providers through the gate's *egress proxy*. If a provider fails, that proxy delays
and retries the calls. A run that starts then only occupies a worker, or takes quota from the runs that have already
started. It is better off in the queue, where this module *holds* it even if a worker is free.

Question: may a run start now, or would it only occupy a worker while its provider calls fail?

There are two *causes* for holding runs. One is an outage, in which so many calls have failed that the proxy's circuit
breaker has opened. The other is a rate limit. The gate cannot see which run makes which call. It therefore decides by
*route*, which is a run's path without the IDs in it:

- By default, a route is assumed to need the failing provider. It starts only an occasional run, as a test.
- A route is *free* for 10 s after one of its runs has succeeded without the failing provider. Its runs are not held.
- A route is *mixed* for 60 s after one of its runs has succeeded without any provider. An outage holds its runs only
  while the pod is *crowded*, which means that at least half of the workers are busy.

Invariant: a draining gate holds no run, and a cause that persists ends in a rejection, not in an endless wait.

Example: a pod has 8 idle workers and a long queue of one route when a breaker opens. Runs start at 0, 5, 10 and 15 s,
and their calls wait in the egress proxy. The pod is now crowded, so the next runs start at 35 and 55 s. At 60 s, the
gate rejects the runs that are still queued.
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
"""The default for a run's longest wait for a provider. It equals the default for the longest hold of a call."""
RATE_LIMIT_SECONDS: Final = 20.0
"""The longest wait for a rate limit during an overload, in which more runs are queued than have started in this time.

A longer wait would not let more runs through the rate limit, and would only make every run slower. With fewer queued
runs, the queue is about to clear, so its runs may wait for the full time.
"""
START_EVERY_SECONDS: Final = 5.0
"""One run of a held route starts this often, because it may show a recovery, or turn out to need no provider."""
CROWDED_START_EVERY_SECONDS: Final = 20.0
"""The same interval during an outage, if the pod is crowded.

It is longer, because each run that starts keeps its worker while its calls wait for the provider.
"""
FREE_SECONDS: Final = 10.0
"""For this long after one of its runs has succeeded without the failing provider, a route is not held at all.

It is short, because other runs of the route may need that provider.
"""
MIXED_SECONDS: Final = 60.0
"""For this long after one of its runs has needed no provider, an outage holds a route only if workers are scarce."""
RAMP_SECONDS: Final = 5.0
"""The duration of the *ramp*: for this long after a rate limit, the number of runs in flight may grow only slowly.

Otherwise the whole queue would start at once, and every run would be slow.
"""
RAMP_RUNS_PER_SECOND: Final = 1.0
"""The rate at which the runs in flight may grow during `RAMP_SECONDS`."""
_TICK_SECONDS: Final = 0.25
"""The time between two checks of the queue, and so the precision of the longest wait."""
_RETRY_SECONDS: Final = 5.0
"""The `Retry-After` of a rejected run."""
_MAX_ROUTES: Final = 256
"""The most routes that each table remembers. Clients choose the paths, so the tables need a bound."""


class Providers(Protocol):
    """What the egress proxy knows about the providers whose calls it holds."""

    def is_down(self) -> bool:
        """Return whether an open breaker would hold a call."""

    def is_throttled(self) -> bool:
        """Return whether a rate limit delays the calls of started runs, with which new runs would only compete."""

    def served_at(self) -> float:
        """Return when a model that is failing or throttled last served a call. Infinity if no model is failing."""

    def worked_at(self) -> float:
        """Return when any model last served a call. Like `served_at`, this is the time at which the call was sent."""

    def useful_wait_seconds(self) -> float:
        """Return for how long a run can wait and still finish before its client leaves."""


class _WaitLimit:
    """Decides which queued runs have waited for too long because of one cause. A *tick* is one check of the queue.

    A run may have spent most of its wait behind other runs, and a short outage should not reject it for that. Runs are
    therefore rejected only if the cause has held the queue for at least half of the last `max_seconds`.

    Example: `max_seconds` is 60, and a run has waited for a worker for 58 s when an outage begins. It is not rejected 2
    s later, but only if the outage lasts for 30 s.
    """

    def __init__(self, max_seconds: float) -> None:
        self._max_seconds = max_seconds
        ticks_in_half_of_wait = max(1, math.ceil(max_seconds / 2 / _TICK_SECONDS))
        self._ticks: deque[float] = deque(maxlen=ticks_in_half_of_wait)

    def tick(self, now: float) -> float:
        """Record that the queue is held. Return the arrival time up to which runs have waited for too long."""
        self._ticks.append(now)
        covers_half = len(self._ticks) == self._ticks.maxlen and now - self._ticks[0] <= self._max_seconds
        return now - self._max_seconds if covers_half else -math.inf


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
        self._throttled_at = -math.inf
        """When a rate limit was last seen to hold up the started runs."""
        self._runs_when_throttled = 0
        """The number of runs in flight at that time, from which the ramp begins."""
        self._free_routes: TTLCache[str, None] = TTLCache(_MAX_ROUTES, FREE_SECONDS, clock)
        """The routes of which a run has just succeeded without the failing provider."""
        self._mixed_routes: TTLCache[str, None] = TTLCache(_MAX_ROUTES, MIXED_SECONDS, clock)
        """The routes of which a run has recently succeeded without any provider."""
        self._last_start_by_route: LRUCache[str, float] = LRUCache(_MAX_ROUTES)
        """When each held route last started a run. A route without an entry may start one now."""
        self._wait_limits = {
            cause: _WaitLimit(max_seconds) for cause in (RejectReason.BREAKER, RejectReason.RATE_LIMIT)
        }
        self._overload_wait_limit = _WaitLimit(min(max_seconds, RATE_LIMIT_SECONDS))
        self._recent_starts: deque[float] = deque()
        """The start times of the runs in the last `RATE_LIMIT_SECONDS`, without those of free routes."""
        self._held_seconds_total = Counter(
            "agent_provider_wait_seconds",
            "Time during which queued runs were waiting for a rate limit or an open circuit breaker.",
            registry=None,
        )

    def follow(self, providers: Providers) -> None:
        """Begin to hold runs, and export the metrics."""
        self._providers = providers
        runtime = self._runtime
        runtime.limiter.holds = self._holds
        runtime.limiter.on_start = self._run_started
        runtime.metrics.rejected.labels(RejectReason.RATE_LIMIT.value)  # exports the series with the value 0
        runtime.metrics.registry.register(self._held_seconds_total)

    def succeeded(self, route: str, started_at: float) -> None:
        """Learn from a successful run which providers its route can do without."""
        if self._providers is None:
            return
        served_at = self._providers.served_at()
        # A model that has served no call since the run started cannot have contributed to it.
        needed_no_provider = self._providers.worked_at() < started_at
        avoided_failing_provider = served_at < started_at
        no_provider_fails = served_at == math.inf
        if needed_no_provider:
            self._mixed_routes[route] = None
        if avoided_failing_provider or no_provider_fails:
            self._last_start_by_route.pop(route, None)
        if avoided_failing_provider and self._max_seconds:
            self._free_routes[route] = None
            self._runtime.limiter.pump()  # starts the queued runs of the route
        else:
            self._free_routes.pop(route, None)

    async def enforce(self) -> None:
        """Call `tick` until canceled."""
        while True:
            await asyncio.sleep(_TICK_SECONDS)
            self.tick()

    def tick(self) -> None:
        """Count the wait, and reject the runs whose time is up."""
        limiter = self._runtime.limiter
        now = self._clock()
        while self._recent_starts and self._recent_starts[0] < now - RATE_LIMIT_SECONDS:
            self._recent_starts.popleft()
        if self._providers is None or not limiter.waiting or (cause := self._cause()) is None:
            return
        held_routes = {route for route in limiter.waiting_routes() if route not in self._free_routes}
        if not held_routes:
            return
        self._held_seconds_total.inc(_TICK_SECONDS)

        # The gate rejects the runs that arrived up to `cutoff`.
        cutoff = self._wait_limits[cause].tick(now)
        if cause is RejectReason.BREAKER:
            # Also reject a run that could no longer finish before its client gives up. The agent would execute it
            # anyway, and then the client's retry as well, so its side effects would happen twice.
            cutoff = max(cutoff, now - self._providers.useful_wait_seconds())
        # An overload shortens the wait below. If the queue is shared fairly among clients, a client keeps the full wait
        # as long as another client has more runs queued.
        light_client_cutoff = cutoff
        if cause is RejectReason.RATE_LIMIT:
            overload_cutoff = self._overload_wait_limit.tick(now)
            is_overloaded = limiter.waiting > len(self._recent_starts)
            if is_overloaded:
                cutoff = max(cutoff, overload_cutoff)
        limiter.refuse_waiting(
            cause, _RETRY_SECONDS, arrived_until=cutoff, routes=held_routes, light_until=light_client_cutoff
        )

    def _holds(self, route: str) -> bool:
        """Return whether the next run of a route must stay in the queue, even if a worker is free.

        Example: no model works, and a pod has 8 workers. With up to 3 busy, a route starts one run every 5 s, or any
        number if it is mixed. With 4 to 6 busy, it starts one every 20 s. With 7 busy, it starts none.
        """
        if (cause := self._cause()) is None or route in self._free_routes:
            return False
        # An empty route means that the gate of another pod asks for a worker for one of its runs. That gate starts its
        # own test runs, so this one need not.
        if not route or not self._max_seconds:
            return True
        if route not in self._last_start_by_route:  # its first test run starts at once
            return False
        interval_seconds = START_EVERY_SECONDS
        if cause is RejectReason.BREAKER:
            only_last_worker_is_left = self._runtime.running >= max(1, self._runtime.limiter.limit - 1)
            if only_last_worker_is_left:  # it stays free for other routes
                return True
            if self._is_crowded():
                interval_seconds = CROWDED_START_EVERY_SECONDS
            elif route in self._mixed_routes:
                return False
        return self._clock() < self._last_start_by_route[route] + interval_seconds

    def _run_started(self, route: str) -> None:
        if route in self._free_routes:
            return
        self._recent_starts.append(self._clock())
        if self._cause() or self._clock() - self._throttled_at < RAMP_SECONDS:
            self._last_start_by_route[route] = self._clock()

    def _is_crowded(self) -> bool:
        """Return whether at least half of the workers are busy."""
        return 2 * self._runtime.running >= self._runtime.limiter.limit

    def _cause(self) -> RejectReason | None:
        """Return why new runs should wait now, or None if they need not."""
        # A drain ends when no run is in flight, and would leave a held queue behind.
        if self._providers is None or not self._runtime.ready:
            return None
        if self._providers.is_down() and self._outage_holds_runs():
            return RejectReason.BREAKER
        if self._rate_limit_holds_runs(self._providers):
            return RejectReason.RATE_LIMIT
        return None

    def _outage_holds_runs(self) -> bool:
        """Return whether an open breaker is a reason to hold runs.

        It is if no model works. If another model works, runs may need only that one, so they start until the pod is
        crowded.
        """
        try:
            self._runtime.check_providers()
        except CircuitOpenError:
            return True
        return bool(self._max_seconds) and self._is_crowded()

    def _rate_limit_holds_runs(self, providers: Providers) -> bool:
        """Return whether a rate limit, or the ramp after one, allows no further run.

        Example: 6 runs are in flight when the gate last sees the rate limit. It allows 7 after 1 s, and 8 after 2 s.
        After 5 s, only the worker limit applies. If the rate limit returns, the ramp begins again.
        """
        now = self._clock()
        running = self._runtime.running
        if self._max_seconds and providers.is_throttled():
            self._throttled_at = now
            self._runs_when_throttled = running
        seconds_since_throttled = now - self._throttled_at
        if seconds_since_throttled >= RAMP_SECONDS:
            return False
        return running >= self._runs_when_throttled + int(RAMP_RUNS_PER_SECOND * seconds_since_throttled)
