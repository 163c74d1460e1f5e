"""The limit on concurrent runs, and its queue."""

import asyncio
import math
import sys
import time
from collections.abc import Callable, Container

from agentscaler_runtime.errors import RejectedError, RejectReason
from agentscaler_runtime.metrics import Metrics
from agentscaler_runtime.pod import Pod
from agentscaler_runtime.run_queue import ORDINARY, Admission, RunQueue, Waiter

_RETRY_QUEUE_FULL_SECONDS = 1.0
QUEUE_SECONDS = 30.0


class HandedOverError(Exception):
    """A waiting run was taken out of the queue to be executed elsewhere. No metric has counted it.

    Attributes:
        destination: The value that was passed to `WorkerLimiter.hand_over`.
    """

    def __init__(self, destination: object) -> None:
        super().__init__("The run was handed over to another pod.")
        self.destination = destination


class WorkerLimiter:
    """A bounded queue in front of a concurrency limit that can change at any time.

    This class is not thread-safe. Use it from one event loop.

    Args:
        limit: Maximum number of concurrent runs.
        queue_size: Maximum number of waiting runs.
        metrics: Receives the queue waits.
        may_start: Called before each start with the number of runs in flight and, in a pod with several processes, the
            time of the last start. If it returns False, the run waits until the next `pump`.
        clock: A monotonic clock, in seconds.

    Attributes:
        queue: The waiting runs and their order. Replace it only before the first run.
        largest_queue: Up to this size, the queue also holds as many runs as have started in about `QUEUE_SECONDS`.
        pod: Set if several processes share the workers. The limit then applies to the whole pod.
        on_movable: Called when a movable run joins the queue.
        holds: Returns whether the runs of a route must wait. Those of other routes pass them.
        on_start: Called with the route of each run that `holds` has let start.
    """

    def __init__(
        self,
        limit: int,
        queue_size: int,
        metrics: Metrics,
        *,
        may_start: Callable[..., bool] = lambda *_: True,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._limit = limit
        self._queue_size = self.largest_queue = queue_size
        self._starts, self._started_at = 0.0, -math.inf
        self._metrics = metrics
        self._may_start = may_start
        self.pod: Pod | None = None
        self.on_movable: Callable[[], None] = lambda: None
        self.holds: Callable[[str], bool] = lambda _: False
        self.on_start: Callable[[str], None] = lambda _: None
        self._clock = clock
        self._running = 0
        self._early: list[Waiter] = []
        """The runs in flight that have no worker yet, oldest first."""
        self.queue = RunQueue()
        self._idle = asyncio.Event()
        self._idle.set()
        metrics.follow(metrics.worker_limit, lambda: self._limit)
        metrics.follow(metrics.inflight, lambda: self._running)
        metrics.follow(metrics.queue_depth, lambda: len(self.queue))

    @property
    def limit(self) -> int:
        """The current limit on concurrent runs."""
        return self._limit

    @property
    def running(self) -> int:
        """The number of runs in flight. It can exceed the limit after a reduction, `take` or `start_early`."""
        return self._running

    @property
    def waiting(self) -> int:
        """The number of runs waiting for a worker."""
        return len(self.queue)

    @property
    def has_movable(self) -> bool:
        """Whether `hand_over` would find a run."""
        return self.queue.next_movable() is not None

    async def acquire(self, admission: Admission = ORDINARY) -> float:
        """Wait for a worker. Afterwards, call `finish` with the admission.

        Returns:
            The wait in seconds. It is exactly 0 if a worker was free and the run had not waited before.

        Raises:
            RejectedError: The queue is full, or the run was rejected while it waited.
            HandedOverError: The run is movable and was handed over.
        """
        arrived_at = self._clock()
        if admission.reserved or self.reserve(admission.route, admission.client):
            self.queue.count(admission.client, 1)
            self._metrics.queue_wait.observe(admission.waited_seconds)
            return admission.waited_seconds
        if self._is_queue_full() and not admission.returning:
            if (displaced := self.queue.displaced_by(admission.client)) is None:
                raise RejectedError(RejectReason.QUEUE_FULL, _RETRY_QUEUE_FULL_SECONDS)
            self.refuse(displaced, RejectReason.QUEUE_FULL, _RETRY_QUEUE_FULL_SECONDS)
        waiting_since = arrived_at - admission.waited_seconds
        turn = asyncio.get_running_loop().create_future()
        waiter = Waiter(waiting_since if admission.returning else arrived_at, turn, admission)
        self.queue.add(waiter)
        self._metrics.refresh()
        if admission.movable:
            self.on_movable()
        try:
            await waiter.turn
        except asyncio.CancelledError:
            self._give_up(waiter)
            self._observe(waiting_since)
            raise
        except RejectedError:
            self._observe(waiting_since)
            raise
        return self._observe(waiting_since)

    def reserve(self, route: str = "", client: str = "") -> bool:
        """Take a worker if one is free and no waiting run can use it. Then `release` it, or pass it to `acquire`."""
        # Queued runs go first. They can be waiting for memory while a worker is free.
        if not self.queue.asks(client, is_last=self._free() <= 1) or self._next() is not None:
            return False
        if self.holds(route) or not self._takes_worker(self._clock(), waits=False):
            return False
        self._start()
        self.on_start(route)
        return True

    def hand_over(self, destination: object, client: str | None = None) -> bool:
        """Make `acquire` raise `HandedOverError` for the next movable run. Return whether there was one."""
        waiter = self.queue.next_movable(client)
        if waiter is None:
            return False
        self.queue.remove(waiter)
        waiter.turn.set_exception(HandedOverError(destination))
        if waiter.admission.on_hand_over is not None:
            waiter.admission.on_hand_over(destination)
        self._metrics.refresh()
        return True

    def take(self, client: str = "") -> None:
        """Take a worker now, even above the limit, for work that cannot wait. Then `release` it with the client."""
        if self.pod is not None:
            self.pod.take_worker(-math.inf, sys.maxsize, lambda *_: True, waits=False)
        self._start()
        self.queue.count(client, 1)
        self._metrics.queue_wait.observe(0.0)

    def start_early(self, waiter: Waiter) -> None:
        """Start a waiting run now, above the limit. It takes a worker only in its turn, so it delays no other run.

        Use it only without `pod`.
        """
        self._early = sorted([*self._early, waiter], key=lambda each: each.arrived_at)
        self._admit(waiter)
        self.pump()

    def finish(self, admission: Admission) -> None:
        """End a run that `acquire` has admitted."""
        if self._early:
            self._early = [each for each in self._early if each.admission is not admission]
        self.release(admission.client)

    def release(self, client: str | None = None) -> None:
        """Release the worker of a client's run, or a reserved one that no run has used."""
        if client is not None:
            self.queue.count(client, -1)
        self._running -= 1
        if self._running == 0:
            self._idle.set()
        self._metrics.refresh()  # before another process takes the worker, or a scrape could count it twice
        if self.pod is not None:
            self.pod.give_worker()
        self.pump()

    def resize(self, limit: int) -> None:
        """Change the limit. A higher limit starts waiting runs at once, and a lower one lets runs in flight finish."""
        self._limit = limit
        self.pump()

    def pump(self) -> None:
        """Start as many waiting runs as the limit and `may_start` allow."""
        while (waiter := self._next()) is not None or self._early:
            if self._early and self._free() > 0 and (waiter is None or self.queue.precedes(self._early[0], waiter)):
                del self._early[0]  # it now has the free worker
            elif waiter is None:
                return
            elif waiter.turn.done():  # canceled, but its task has not handled that yet
                self.queue.remove(waiter)
            elif self._takes_worker(waiter.arrived_at, waits=True):
                self._admit(waiter)
            else:
                return

    def _admit(self, waiter: Waiter) -> None:
        self.queue.remove(waiter)
        self._start()
        self.queue.count(waiter.admission.client, 1)
        self.on_start(waiter.admission.route)
        waiter.turn.set_result(None)

    def refuse(self, waiter: Waiter, reason: RejectReason, retry_after_seconds: float) -> None:
        """Reject a waiting run."""
        self.queue.remove(waiter)
        if not waiter.turn.done():
            waiter.turn.set_exception(RejectedError(reason, retry_after_seconds))

    def waiting_routes(self) -> set[str]:
        """Return the routes of the waiting runs."""
        return {each.admission.route for each in self.queue}

    def refuse_waiting(
        self,
        reason: RejectReason,
        retry_after_seconds: float,
        *,
        arrived_until: float,
        routes: Container[str] | None = None,
        light_until: float = math.inf,
    ) -> None:
        """Reject the waiting runs that arrived at or before `arrived_until`, on these routes or on all.

        While a heavier client is waiting, the runs of other clients must also have arrived by `light_until`.
        """
        for waiter in self.queue.arrived_until(arrived_until):
            if waiter.arrived_at > light_until and self.queue.displaced_by(waiter.admission.client) is not None:
                continue
            if routes is None or waiter.admission.route in routes:
                self.refuse(waiter, reason, retry_after_seconds)

    async def wait_idle(self) -> None:
        """Wait until no run is in flight."""
        while self._running:  # a waiting run may have started just as the last one ended
            await self._idle.wait()

    def _next(self) -> Waiter | None:
        return self.queue.next(self.holds, is_last=self._free() <= 1)

    def _free(self) -> int:
        return self._limit - self._running + len(self._early)

    def _takes_worker(self, arrived_at: float, *, waits: bool) -> bool:
        if self.pod is not None:
            return self.pod.take_worker(arrived_at, self._limit, self._may_start, waits=waits)
        return self._free() > 0 and self._may_start(self._running)

    def _is_queue_full(self) -> bool:
        return len(self.queue) >= max(self._queue_size, min(self._recent_starts(self._clock()), self.largest_queue))

    def _recent_starts(self, now: float) -> float:
        return self._starts * math.exp((self._started_at - now) / QUEUE_SECONDS)

    def _start(self) -> None:
        now = self._clock()
        self._starts, self._started_at = self._recent_starts(now) + 1, now
        self._running += 1
        self._idle.clear()
        self._metrics.refresh()

    def _observe(self, arrived_at: float) -> float:
        wait_seconds = self._clock() - arrived_at
        self._metrics.queue_wait.observe(wait_seconds)
        return wait_seconds

    def _give_up(self, waiter: Waiter) -> None:
        turn = waiter.turn
        if turn.done() and not turn.cancelled():
            # The run got a worker as it was canceled, so release the worker. A rejected run has none.
            if turn.exception() is None:
                self.finish(waiter.admission)
        else:
            self.queue.remove(waiter)
