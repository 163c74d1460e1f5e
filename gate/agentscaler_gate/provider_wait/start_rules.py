"""Decides whether a run (an agent request) may start while a model provider is failing.

The agent sends its calls to model providers through the gate's egress proxy. If a provider fails, that proxy delays and
retries the calls. A run that starts then only occupies a worker, or takes quota from the runs that have already
started. It is better off in the queue, where it *waits* even if a worker is free.

Question: may a run start now, or would it only occupy a worker while its provider calls fail?

There are two causes for this wait. One is an outage, in which so many calls have failed that the proxy's circuit
breaker has opened. The other is a rate limit. The gate cannot see which run makes which call. It therefore decides by
*route*, which is a run's path without the IDs in it:

- By default, a route is assumed to need the failing provider. It starts only an occasional run, as a test.
- A route is *exempt* for 10 s after one of its runs has succeeded without the failing provider. Its runs do not wait.
- A route is *mixed* for 60 s after one of its runs has succeeded without any provider. In an outage, its runs wait only
  while the pod is *crowded*, which means that at least half of the workers are busy.

Invariant: in a draining gate, no run waits for a provider. A cause that persists ends in a rejection, not in an endless
wait.

Example: a pod has 8 idle workers and a long queue of one route when a breaker opens. Runs start at 0, 5, 10 and 15 s,
and their calls wait in the egress proxy. The pod is now crowded, so the next runs start at 35 and 55 s. At 60 s, the
gate rejects the runs that are still queued.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Callable
from typing import Final, Protocol

from cachetools import LRUCache, TTLCache
from prometheus_client import Counter

from agentscaler_gate.provider_wait.cutoffs import TICK_SECONDS, Cutoffs
from agentscaler_gate.provider_wait.ramp import Ramp
from agentscaler_runtime import CircuitOpenError, RejectReason, Runtime

RUN_WAIT_SECONDS: Final = 60.0
"""The default for a run's longest wait for a provider. The egress proxy delays a call for as long by default."""
START_EVERY_SECONDS: Final = 5.0
"""One run of a waiting route starts this often, because it may show a recovery, or turn out to need no provider."""
CROWDED_START_EVERY_SECONDS: Final = 20.0
"""The same interval during an outage, if the pod is crowded.

It is longer, because each run that starts keeps its worker while its calls wait for the provider.
"""
EXEMPT_SECONDS: Final = 10.0
"""How long a route stays exempt. It is short, because other runs of the route may need the failing provider."""
MIXED_SECONDS: Final = 60.0
"""How long a route stays mixed. It can be longer, because its runs still wait once the pod is crowded."""
_RETRY_SECONDS: Final = 5.0
"""The `Retry-After` of a rejected run."""
_MAX_ROUTES: Final = 256
"""The most routes that each table remembers. Clients choose the paths, so the tables need a bound."""


class Providers(Protocol):
    """What the egress proxy knows about the providers whose calls it delays and retries."""

    def is_down(self) -> bool:
        """Return whether an open breaker would delay a call."""

    def is_throttled(self) -> bool:
        """Return whether a rate limit delays the calls of started runs, with which new runs would only compete."""

    def served_at(self) -> float:
        """Return when a model that is failing or throttled last served a call. Infinity if no model is failing."""

    def worked_at(self) -> float:
        """Return when any model last served a call. Like `served_at`, this is the time at which the call was sent."""

    def useful_wait_seconds(self) -> float:
        """Return for how long a run can wait and still finish before its client leaves."""


class ProviderWait:
    """Decides whether a run may start, and rejects the runs that have waited for too long.

    Args:
        runtime: Has the queue and the circuit breakers.
        max_seconds: The longest wait. With 0, the user wants no waiting: no run waits for a rate limit, and if the
            breakers of all models are open, runs are rejected without any test run.
        clock: A monotonic clock, in seconds.
    """

    def __init__(self, runtime: Runtime, max_seconds: float, clock: Callable[[], float] = time.monotonic) -> None:
        self._runtime = runtime
        self._runs_may_wait = bool(max_seconds)
        self._clock = clock
        self._providers: Providers | None = None
        """None if the gate has no egress proxy, in which case no run waits for a provider."""
        self._ramp = Ramp()
        self._cutoffs = Cutoffs(max_seconds)
        self._exempt_routes: TTLCache[str, None] = TTLCache(_MAX_ROUTES, EXEMPT_SECONDS, clock)
        """The routes of which a run has just succeeded without the failing provider."""
        self._mixed_routes: TTLCache[str, None] = TTLCache(_MAX_ROUTES, MIXED_SECONDS, clock)
        """The routes of which a run has recently succeeded without any provider."""
        self._last_start_by_route: LRUCache[str, float] = LRUCache(_MAX_ROUTES)
        """When each waiting route last started a run. A route without an entry may start one now."""
        self._waited_seconds_total = Counter(
            "agent_provider_wait_seconds",
            "Time during which queued runs were waiting for a rate limit or an open circuit breaker.",
            registry=None,
        )

    def follow(self, providers: Providers) -> None:
        """Begin to make runs wait for providers, and export the metrics."""
        self._providers = providers
        runtime = self._runtime
        runtime.limiter.must_wait = self._must_wait
        runtime.limiter.on_start = self._run_started
        runtime.metrics.rejected.labels(RejectReason.RATE_LIMIT.value)  # exports the series with the value 0
        runtime.metrics.registry.register(self._waited_seconds_total)

    def succeeded(self, route: str, started_at: float) -> None:
        """Learn from a successful run which providers its route can do without."""
        if self._providers is None:
            return
        failing_model_served_at = self._providers.served_at()
        # A model that has served no call since the run started cannot have contributed to it.
        needed_no_provider = self._providers.worked_at() < started_at
        avoided_failing_provider = failing_model_served_at < started_at
        no_provider_fails = failing_model_served_at == math.inf
        if needed_no_provider:
            self._mixed_routes[route] = None
        # The route works, so its next test run need not wait for the interval.
        if avoided_failing_provider or no_provider_fails:
            self._last_start_by_route.pop(route, None)
        if avoided_failing_provider and self._runs_may_wait:
            self._exempt_routes[route] = None
            self._runtime.limiter.pump()  # starts the queued runs of the route
        else:
            # This run may have used a failing provider, which outweighs an earlier run that did not.
            self._exempt_routes.pop(route, None)

    async def enforce(self) -> None:
        """Call `tick` until canceled."""
        while True:
            await asyncio.sleep(TICK_SECONDS)
            self.tick()

    def tick(self) -> None:
        """Count the wait, and reject the runs whose time is up."""
        limiter = self._runtime.limiter
        now = self._clock()
        self._cutoffs.forget_old_starts(now)
        if self._providers is None or not limiter.waiting or (cause := self._cause()) is None:
            return
        waiting_routes = {route for route in limiter.waiting_routes() if route not in self._exempt_routes}
        if not waiting_routes:
            return
        self._waited_seconds_total.inc(TICK_SECONDS)
        if cause is RejectReason.BREAKER:
            cutoff = self._cutoffs.during_outage(now, self._providers.useful_wait_seconds())
        else:
            cutoff = self._cutoffs.during_rate_limit(now, limiter.waiting)
        limiter.refuse_waiting(
            cause,
            _RETRY_SECONDS,
            arrived_until=cutoff.general,
            routes=waiting_routes,
            light_until=cutoff.for_light_clients,
        )

    def _must_wait(self, route: str) -> bool:
        """Return whether the next run of a route must stay in the queue, even if a worker is free.

        Example: no model works, and a pod has 8 workers. With up to 3 busy, a route starts one run every 5 s, or any
        number if it is mixed. With 4 to 6 busy, it starts one every 20 s. With 7 busy, it starts none.
        """
        if (cause := self._cause()) is None or route in self._exempt_routes:
            return False
        # An empty route means that the gate of another pod asks for a worker for one of its runs. That gate starts its
        # own test runs, so this one need not.
        if not route:
            return True
        if not self._runs_may_wait:  # the run stays queued only until the next `tick` rejects it
            return True
        if route not in self._last_start_by_route:  # its first test run starts at once
            return False
        interval_seconds = START_EVERY_SECONDS
        if cause is RejectReason.BREAKER:
            # A test run keeps its worker throughout the outage, so the last worker stays free for other routes. A pod
            # with a single worker must use it, or it could never test.
            only_last_worker_is_left = self._runtime.running >= max(1, self._runtime.limiter.limit - 1)
            if only_last_worker_is_left:
                return True
            if self._is_crowded():
                interval_seconds = CROWDED_START_EVERY_SECONDS
            elif route in self._mixed_routes:
                return False
        return self._clock() < self._last_start_by_route[route] + interval_seconds

    def _run_started(self, route: str) -> None:
        if route in self._exempt_routes:
            return
        self._cutoffs.run_started(self._clock())
        # While runs wait or have just waited for a provider, this run is the route's test, and the next one must wait.
        if self._cause() or self._ramp.is_in_progress(self._clock()):
            self._last_start_by_route[route] = self._clock()

    def _is_crowded(self) -> bool:
        """Return whether at least half of the workers are busy."""
        return 2 * self._runtime.running >= self._runtime.limiter.limit

    def _cause(self) -> RejectReason | None:
        """Return why new runs should wait now, or None if they need not."""
        # A drain ends when no run is in flight, and would leave the waiting runs behind.
        if self._providers is None or not self._runtime.ready:
            return None
        if self._providers.is_down() and self._must_wait_for_outage():
            return RejectReason.BREAKER
        if self._must_wait_for_rate_limit(self._providers):
            return RejectReason.RATE_LIMIT
        return None

    def _must_wait_for_outage(self) -> bool:
        """Return whether an open breaker is a reason for runs to wait.

        It is if no model works. If another model works, runs may need only that one, so they start until the pod is
        crowded.
        """
        try:
            self._runtime.check_providers()
        except CircuitOpenError:  # the breakers of all recently used models are open
            return True
        return self._runs_may_wait and self._is_crowded()

    def _must_wait_for_rate_limit(self, providers: Providers) -> bool:
        """Return whether a rate limit, or the slow growth that `Ramp` allows after one, forbids another run."""
        now = self._clock()
        running = self._runtime.running
        if self._runs_may_wait and providers.is_throttled():
            self._ramp.begin(now, running)
        return self._ramp.forbids_another_run(now, running)
