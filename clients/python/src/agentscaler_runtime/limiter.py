"""The limit on concurrent runs, and its queue."""

import asyncio
import math
import sys
import time
from bisect import insort
from collections.abc import Awaitable, Callable, Container
from dataclasses import replace

from agentscaler_runtime.errors import RejectedError, RejectReason
from agentscaler_runtime.kinds import QUICK_SECONDS
from agentscaler_runtime.metrics import Metrics
from agentscaler_runtime.pod import Pod
from agentscaler_runtime.quick_lane import Phase, QuickLane, Timed
from agentscaler_runtime.run_queue import ORDINARY, Admission, RunQueue, Waiter

_RETRY_QUEUE_FULL_SECONDS = 1.0
_QUICK_QUEUE = 100
"""The room for quick requests in a queue that is full of runs."""
_CONNECTIONS_PER_RUN = 10
"""How many times larger the queue is for connections that may fall idle. All tabs reconnect after a restart."""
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
        lane: Decides which requests pass the runs.
        largest_queue: Up to this size, the queue also takes as many runs as have started in about `QUEUE_SECONDS`.
        pod: Set if several processes share the workers. The limit then applies to the whole pod.
        on_movable: Called when a movable run joins the queue.
        must_wait: Returns whether the runs of a route must wait. Those of other routes pass them.
        on_start: Called with the route of each run that `must_wait` has let start.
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
        self.must_wait: Callable[[str], bool] = lambda _: False
        self.on_start: Callable[[str], None] = lambda _: None
        self._clock = clock
        self._running = 0
        self._early: list[Waiter] = []
        """The runs in flight that have no worker yet, oldest first."""
        self._aside: dict[Timed, Waiter] = {}
        """The requests that are in the agent, but are no runs: those that are passing, and uploads."""
        self._returning: dict[Timed, Waiter] = {}
        """The completed uploads that wait for a worker, oldest first."""
        self.queue = RunQueue()
        self.lane = QuickLane(
            lambda: self._limit, lambda: self.pod is not None and self.pod.has_run_elsewhere(QUICK_SECONDS), clock
        )
        self._idle = asyncio.Event()
        self._idle.set()
        metrics.follow(metrics.worker_limit, lambda: self._limit)
        metrics.follow(metrics.inflight, lambda: self._running)
        metrics.follow(metrics.queue_depth, lambda: len(self.queue) + len(self._returning) - self.lane.waiting)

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
        """Wait for a worker, or for a place in the lane. Afterwards, call `finish` with the admission.

        Returns:
            The wait in seconds. It is exactly 0 if a worker was free and the run had not waited before.

        Raises:
            RejectedError: The queue is full, or the run was rejected while it waited.
            HandedOverError: The run is movable and was handed over.
        """
        arrived_at, timed = self._clock(), admission.timed
        waiting_since = arrived_at - admission.waited_seconds
        # A quick request prefers a place, and a guess is only made if no worker is free.
        may_pass = timed is not None and not admission.reserved and self.lane.admits(timed.kind)
        is_quick = may_pass and timed is not None and timed.kind.is_quick
        if admission.reserved or (not is_quick and self.reserve(admission.route, admission.client)):
            self._count_arrival(admission)
            self._becomes_run(admission, admission.waited_seconds)
            return admission.waited_seconds
        turn = asyncio.get_running_loop().create_future()
        waiter = Waiter(waiting_since if admission.returning else arrived_at, turn, admission)
        if may_pass and timed is not None and self._pass(timed, waiter):
            return admission.waited_seconds
        self._enqueue(waiter)
        try:
            await waiter.turn
        except (asyncio.CancelledError, RejectedError, HandedOverError) as error:
            self._give_up(waiter, counts=not isinstance(error, HandedOverError))
            raise
        return self._clock() - waiting_since

    def reserve(self, route: str = "", client: str = "") -> bool:
        """Take a worker if one is free and no waiting run can use it. Then `release` it, or pass it to `acquire`."""
        # Queued runs go first. They can be waiting for memory while a worker is free.
        if not self.queue.asks(client, is_last=self._free() <= 1) or self._next() is not None:
            return False
        if self.must_wait(route) or not self._takes_worker(self._clock(), waits=False):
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

    def take(self, client: str = "", *, starts_run: bool = True) -> None:
        """Take a worker now, even above the limit, for work that cannot wait. Then `release` it with the client.

        Without `starts_run`, the worker is for a run whose queue wait has already been recorded.
        """
        self._start_above_limit()
        self.queue.count(client, 1)
        if starts_run:
            self._metrics.arrivals.inc()
            self._metrics.queue_wait.observe(0.0)

    def start_early(self, waiter: Waiter, *, in_turn: bool = True) -> None:
        """Start a waiting run now, above the limit. Use it only without `pod`.

        With `in_turn`, it takes a worker only in its turn, so it delays no other run. Otherwise it takes the next one.
        """
        if in_turn:
            self._add_early(waiter)
        self._admit(waiter)
        self.pump()

    def step_aside(self, admission: Admission) -> None:
        """Take the worker or the place from a timed request, because the agent is only waiting for its body."""
        assert admission.timed is not None
        turn = asyncio.get_running_loop().create_future()
        self._aside[admission.timed] = Waiter(self._clock(), turn, admission)
        self._leave(admission)

    def come_back(self, timed: Timed) -> Awaitable[None]:
        """Give a request that has stepped aside a place, or the next worker. The result waits for that."""
        waiter = self._returning[timed] = replace(self._aside[timed], arrived_at=self._clock())
        self.pump()
        return asyncio.shield(waiter.turn)

    def finish(self, admission: Admission) -> None:
        """End a request that `acquire` has admitted."""
        if (timed := admission.timed) is not None:
            if timed.phase is not Phase.ABSENT:
                self.lane.learn(timed, is_full=self._running_in_pod() >= self._limit)
            self._aside.pop(timed, None)
            self._returning.pop(timed, None)
        self._leave(admission)

    def release(self, client: str | None = None) -> None:
        """Release the worker of a client's run, or a reserved one that no run has used."""
        if client is not None:
            self.queue.count(client, -1)
        self._running -= 1
        self._note_idle()
        self._metrics.refresh()  # before another process takes the worker, or a scrape could count it twice
        if self.pod is not None:
            self.pod.give_worker()
        self.pump()

    def resize(self, limit: int) -> None:
        """Change the limit. A higher limit starts waiting runs at once, and a lower one lets runs in flight finish."""
        self._limit = limit
        self.pump()

    def tick(self) -> None:
        """Turn the overdue requests of the lane into runs, and `pump`. Call this several times per second."""
        for timed in self.lane.expire():
            waiter = self._aside.pop(timed)
            self._add_early(waiter)
            self._start_above_limit()
            self._count_run(waiter.admission, timed.started_at - waiter.waiting_since)
        self.pump()
        if self.has_movable:  # a request that no longer expects a place has become movable
            self.on_movable()

    def pump(self) -> None:
        """Start as many waiting requests as the limit, the lane and `may_start` allow."""
        if self._returning:
            self._serve_returning()
        self._fill_workers()
        while self.queue and (kinds := self.lane.admitted_kinds()):
            timed = {x.admission.timed: x for x in self.queue if x.admission.timed and not x.turn.done()}
            ranked = sorted((each for each in timed if each.kind in kinds), key=self.lane.share)
            if not any(self._pass(each, timed[each]) for each in ranked):
                return
            for each in ranked:  # connections need no place, so hundreds of them need not be ranked again and again
                if each.phase is Phase.WAITING and each.kind.signature.can_idle and self.lane.admits(each.kind):
                    self._pass(each, timed[each])

    def _fill_workers(self) -> None:
        while (waiter := self._next()) is not None or self._early:
            if self._early and self._is_turn_of(self._early[0], waiter):
                if (timed := self._early.pop(0).admission.timed) is not None:  # it now has the free worker
                    self.lane.got_worker(timed)
            elif waiter is None:
                return
            elif waiter.turn.done():  # canceled, but its task has not handled that yet
                self.queue.remove(waiter)
            elif self._takes_worker(waiter.arrived_at, waits=True):
                self._admit(waiter)
            else:
                return

    def _serve_returning(self) -> None:
        for timed, waiter in list(self._returning.items()):
            waited_seconds = self._clock() - waiter.arrived_at
            if self._takes_worker(waiter.arrived_at, waits=True):
                self._start()
                self._becomes_run(self._aside.pop(timed).admission, waited_seconds)
                waiter.turn.set_result(None)
            elif self.lane.admits_upload(timed.kind):
                self._pass(timed, waiter)
            if waiter.turn.done():
                del self._returning[timed]

    def _is_turn_of(self, early: Waiter, head: Waiter | None) -> bool:
        if self.pod is not None:  # the pod's table has counted it from the start
            return self._running_in_pod() <= self._limit
        return self._free() > 0 and (head is None or self.queue.precedes(early, head))

    def _enqueue(self, waiter: Waiter) -> None:
        admission = waiter.admission
        if not admission.returning and self._is_queue_full(waiter):
            if not waiter.is_run or (displaced := self.queue.displaced_by(admission.client)) is None:
                raise RejectedError(RejectReason.QUEUE_FULL, _RETRY_QUEUE_FULL_SECONDS)
            self.refuse(displaced, RejectReason.QUEUE_FULL, _RETRY_QUEUE_FULL_SECONDS)
        self.queue.add(waiter)
        if waiter.is_run:
            self._count_arrival(admission)
        if admission.timed is not None:
            self.lane.move(admission.timed, Phase.WAITING)
        self._metrics.refresh()
        if admission.movable:
            self.on_movable()

    def _pass(self, timed: Timed, waiter: Waiter) -> bool:
        """Start a request in the lane, and return True. A guess may be a run, so `may_start` can prevent it."""
        if not timed.kind.is_quick and not self._may_start(self._running_in_pod()):
            return False
        self.queue.remove(waiter)
        self._aside[timed] = waiter
        self._idle.clear()
        self.lane.move(timed, Phase.PASSING)
        waiter.turn.set_result(None)
        return True

    def _admit(self, waiter: Waiter) -> None:
        self.queue.remove(waiter)
        self._start()
        self._becomes_run(waiter.admission, self._clock() - waiter.waiting_since)
        self.on_start(waiter.admission.route)
        waiter.turn.set_result(None)

    def _becomes_run(self, admission: Admission, waited_seconds: float) -> None:
        if admission.timed is not None:
            self.lane.move(admission.timed, Phase.RUNNING)
        self._count_run(admission, waited_seconds)

    def _count_run(self, admission: Admission, waited_seconds: float) -> None:
        self.queue.count(admission.client, 1)
        if admission.timed is None or not admission.timed.was_run:  # an upload becomes a run twice
            self._metrics.queue_wait.observe(waited_seconds)
        if admission.timed is not None:
            self._count_arrival(admission)  # it has been no run until now, unless it has waited as one
            admission.timed.was_run = True

    def _count_arrival(self, admission: Admission) -> None:
        timed = admission.timed
        if not admission.is_counted and (timed is None or not timed.is_counted):
            self._metrics.arrivals.inc()
        if timed is not None:
            timed.is_counted = True

    def _leave(self, admission: Admission) -> None:
        is_run = admission.timed is None or admission.timed.phase is Phase.RUNNING
        if admission.timed is not None:
            self.lane.move(admission.timed, Phase.ABSENT)
        if self._early:
            self._early = [each for each in self._early if each.admission is not admission]
        if is_run:
            self.release(admission.client)
        else:
            self._note_idle()
            self.pump()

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
        """Wait until no admitted request is in flight."""
        while self._running or self._aside:  # a waiting run may have started just as the last one ended
            await self._idle.wait()

    def _next(self) -> Waiter | None:
        return self.queue.next(self.must_wait, is_last=self._free() <= 1)

    def _free(self) -> int:
        return self._limit - self._running + len(self._early)

    def _takes_worker(self, arrived_at: float, *, waits: bool) -> bool:
        if self.pod is not None:
            return self.pod.take_worker(arrived_at, self._limit, self._may_start, waits=waits)
        return self._free() > 0 and self._may_start(self._running)

    def _is_queue_full(self, waiter: Waiter) -> bool:
        """Return whether there is no room. Quick requests take none from runs."""
        size = max(self._queue_size, min(self._recent_starts(self._clock()), self.largest_queue))
        if len(self.queue) < size:
            return False
        if (timed := waiter.admission.timed) is not None and timed.kind.may_fall_idle:
            size += (_CONNECTIONS_PER_RUN - 1) * self._queue_size
            return len(self.queue) - (0 if waiter.is_run else _QUICK_QUEUE) >= size
        return len(self.queue) - (self.lane.waiting_beside_runs if waiter.is_run else _QUICK_QUEUE) >= size

    def _running_in_pod(self) -> int:
        return self._running if self.pod is None else self._running + self.pod.running_elsewhere

    def _add_early(self, waiter: Waiter) -> None:
        insort(self._early, waiter, key=lambda each: each.arrived_at)

    def _note_idle(self) -> None:
        if not self._running and not self._aside:
            self._idle.set()

    def _recent_starts(self, now: float) -> float:
        return self._starts * math.exp((self._started_at - now) / QUEUE_SECONDS)

    def _start(self) -> None:
        now = self._clock()
        self._starts, self._started_at = self._recent_starts(now) + 1, now
        self._running += 1
        self._idle.clear()
        self._metrics.refresh()

    def _start_above_limit(self) -> None:
        if self.pod is not None:
            self.pod.take_worker(-math.inf, sys.maxsize, lambda *_: True, waits=False)
        self._start()

    def _give_up(self, waiter: Waiter, *, counts: bool) -> None:
        turn, timed = waiter.turn, waiter.admission.timed
        if turn.done() and not turn.cancelled() and turn.exception() is None:
            self.finish(waiter.admission)  # it was admitted just as it was canceled
            return
        self.queue.remove(waiter)
        if counts and (timed is None or not timed.expects_place):
            self._metrics.queue_wait.observe(self._clock() - waiter.waiting_since)
        if timed is not None:
            self.lane.move(timed, Phase.ABSENT)
