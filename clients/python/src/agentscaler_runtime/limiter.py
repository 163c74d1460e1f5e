"""The limit on concurrent runs, and its queue."""

import asyncio
import math
import sys
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass

from agentscaler_runtime.errors import RejectedError, RejectReason
from agentscaler_runtime.metrics import Metrics
from agentscaler_runtime.pod import Pod

_RETRY_QUEUE_FULL_SECONDS = 1.0


@dataclass(frozen=True, eq=False)
class _Waiter:
    arrived_at: float
    turn: asyncio.Future[None]


class WorkerLimiter:
    """A bounded FIFO queue in front of a concurrency limit that can change at any time.

    This class is not thread-safe. Use it from one event loop.

    Args:
        limit: Maximum number of concurrent runs.
        queue_size: Maximum number of waiting runs.
        metrics: Receives the queue waits.
        may_start: Called before each start with the number of runs in flight and, in a pod with several processes, the
            time of the last start. If it returns False, the run waits until the next `pump`.
        clock: A monotonic clock, in seconds.

    Attributes:
        pod: Set if several processes share the workers. The limit then applies to the whole pod.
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
        self._queue_size = queue_size
        self._metrics = metrics
        self._may_start = may_start
        self.pod: Pod | None = None
        self._clock = clock
        self._running = 0
        self._waiters: deque[_Waiter] = deque()
        self._idle = asyncio.Event()
        self._idle.set()
        metrics.follow(metrics.worker_limit, lambda: self._limit)
        metrics.follow(metrics.inflight, lambda: self._running)
        metrics.follow(metrics.queue_depth, lambda: len(self._waiters))

    @property
    def limit(self) -> int:
        """The current limit on concurrent runs."""
        return self._limit

    @property
    def running(self) -> int:
        """The number of runs in flight. It can exceed the limit after a reduction, or through `take`."""
        return self._running

    @property
    def waiting(self) -> int:
        """The number of runs waiting for a worker."""
        return len(self._waiters)

    async def acquire(self) -> float:
        """Wait for a worker. The caller must `release` it afterwards.

        Returns:
            The wait in seconds. It is exactly 0 if a worker was free.

        Raises:
            RejectedError: The queue is full, or the run was rejected while it waited.
        """
        arrived_at = self._clock()
        # Queued runs go first. They can be waiting for memory while a worker is free.
        if not self._waiters and self._takes_worker(arrived_at, waits=False):
            self._start()
            self._metrics.queue_wait.observe(0.0)
            return 0.0
        if len(self._waiters) >= self._queue_size:
            raise RejectedError(RejectReason.QUEUE_FULL, _RETRY_QUEUE_FULL_SECONDS)
        waiter = _Waiter(arrived_at, asyncio.get_running_loop().create_future())
        self._waiters.append(waiter)
        self._metrics.refresh()
        try:
            await waiter.turn
        except asyncio.CancelledError:
            self._give_up(waiter)
            raise
        finally:
            wait_seconds = self._observe(arrived_at)
        return wait_seconds

    def take(self) -> None:
        """Take a worker now, even above the limit, for work that cannot wait. The caller must `release` it."""
        if self.pod is not None:
            self.pod.take_worker(-math.inf, sys.maxsize, lambda *_: True, waits=False)
        self._start()
        self._metrics.queue_wait.observe(0.0)

    def release(self) -> None:
        """Release a worker."""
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
        while self._waiters:
            if self._waiters[0].turn.done():  # canceled, but its task has not handled that yet
                self._waiters.popleft()
            elif self._takes_worker(self._waiters[0].arrived_at, waits=True):
                waiter = self._waiters.popleft()
                self._start()
                waiter.turn.set_result(None)
            else:
                return

    def refuse_waiting(self, reason: RejectReason, retry_after_seconds: float, *, arrived_until: float) -> None:
        """Reject the waiting runs that arrived at or before `arrived_until`."""
        while self._waiters and self._waiters[0].arrived_at <= arrived_until:
            turn = self._waiters.popleft().turn
            if not turn.done():
                turn.set_exception(RejectedError(reason, retry_after_seconds))

    async def wait_idle(self) -> None:
        """Wait until no run is in flight."""
        while self._running:  # a waiting run may have started just as the last one ended
            await self._idle.wait()

    def _takes_worker(self, arrived_at: float, *, waits: bool) -> bool:
        if self.pod is not None:
            return self.pod.take_worker(arrived_at, self._limit, self._may_start, waits=waits)
        return self._running < self._limit and self._may_start(self._running)

    def _start(self) -> None:
        self._running += 1
        self._idle.clear()
        self._metrics.refresh()

    def _observe(self, arrived_at: float) -> float:
        wait_seconds = self._clock() - arrived_at
        self._metrics.queue_wait.observe(wait_seconds)
        return wait_seconds

    def _give_up(self, waiter: _Waiter) -> None:
        turn = waiter.turn
        if turn.done() and not turn.cancelled():
            # The run got a worker as it was canceled, so release the worker. A rejected run has none.
            if turn.exception() is None:
                self.release()
        elif waiter in self._waiters:
            self._waiters.remove(waiter)
