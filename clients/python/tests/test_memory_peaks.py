"""The memory admission check in virtual time, with runs that reach their peak some time after they start."""

import heapq
import random
from collections import deque
from collections.abc import Callable
from itertools import count

from agentscaler_runtime.memory import MemoryBudget, MemoryGate
from clients.python.tests.support import Clock

MB = 1_000_000
LIMIT, IDLE, WORKERS = 335 * MB, 75 * MB, 24
WARM_UP_SECONDS, TICK_SECONDS = 40.0, 0.25


class Pod:
    """A pod under random load. At time 0, its runs change from 6 MB to `run_bytes` and its idle memory may rise."""

    def __init__(self, seed: int, rate: float, run_bytes: float, loaded_bytes: int = 0) -> None:
        self.used = self.peak = IDLE
        self.waits: list[float] = []
        self._random, self._clock = random.Random(seed), Clock()
        self._rate, self._run_bytes, self._running = rate, run_bytes, 0
        self._gate = MemoryGate(MemoryBudget(LIMIT, lambda: self.used), 90, clock=self._clock)
        self._queue: deque[float] = deque()
        self._events: list[tuple[float, int, Callable[[], None]]] = []
        self._order, self._zero = count(), self._clock.now + WARM_UP_SECONDS
        self._after(0.0, self._arrive)
        self._after(0.0, self._tick)
        self._after(WARM_UP_SECONDS, lambda: self._allocate(loaded_bytes))

    def run(self, seconds: float) -> "Pod":
        while self._clock.now < self._zero + seconds:
            self._clock.now, _, event = heapq.heappop(self._events)
            event()
            while self._queue and self._running < WORKERS and self._gate.may_start(self._running):
                self._start()
        self.waits += [self._clock.now - arrived for arrived in self._queue]
        return self

    def _after(self, seconds: float, event: Callable[[], None]) -> None:
        heapq.heappush(self._events, (self._clock.now + seconds, next(self._order), event))

    def _arrive(self) -> None:
        self._queue.append(self._clock.now)
        self._after(self._random.expovariate(self._rate), self._arrive)

    def _tick(self) -> None:
        self._gate.measure(self._running)
        self._after(TICK_SECONDS, self._tick)

    def _allocate(self, size: int) -> None:
        self.used += size
        self.peak = max(self.peak, self.used)

    def _start(self) -> None:
        self.waits.append(self._clock.now - self._queue.popleft())
        self._running += 1
        held = int(self._run_bytes if self._clock.now >= self._zero else 6 * MB)
        extra, seconds = int(held * self._random.uniform(0, 1.1)), self._random.lognormvariate(-0.5, 0.85)
        self._after(0.0, lambda: self._allocate(held))
        self._after(0.3 * seconds, lambda: self._allocate(extra))
        self._after(0.6 * seconds, lambda: self._allocate(-extra))
        self._after(seconds, lambda: self._end(held))

    def _end(self, held: int) -> None:
        self._allocate(-held)
        self._running -= 1


def test_runs_that_suddenly_grow_rarely_exceed_the_limit_before_workers_are_reduced() -> None:
    pods = [Pod(seed, rate=5, run_bytes=24 * MB).run(25) for seed in range(100)]
    assert sum(pod.peak > LIMIT for pod in pods) <= 6
    assert late_share(pods) < 0.01


def test_a_one_time_allocation_does_not_stall_runs_that_fit() -> None:
    pods = [Pod(seed, rate=10, run_bytes=6 * MB, loaded_bytes=100 * MB).run(30) for seed in range(20)]
    assert max(pod.peak for pod in pods) <= LIMIT
    assert late_share(pods) < 0.02


def late_share(pods: list[Pod]) -> float:
    waits = [wait for pod in pods for wait in pod.waits]
    return sum(wait > 3 for wait in waits) / len(waits)
