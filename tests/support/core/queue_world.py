"""The real queues of several gates between modeled agents and clients, on a clock that skips idle time. No sockets."""

from __future__ import annotations

import asyncio
import math
import random
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, TypeVar

from agentscaler_gate.fair_queue import FairQueue
from agentscaler_gate.inbound.extra_runs import Tracked
from agentscaler_gate.inbound.nested import NestedRuns
from agentscaler_gate.transport.socket_diag import TcpSocket
from agentscaler_runtime import RejectedError, RejectReason, Runtime, Settings, WorkerSettings
from agentscaler_runtime.run_queue import Admission
from harness.virtual_time import VirtualLoop

T = TypeVar("T")
Work = Callable[["Pod"], Awaitable[bool]]
"""What the agent does in a run. It returns whether the run succeeds."""


def play(scenario: Coroutine[Any, Any, T]) -> T:
    """Run a scenario on the virtual clock."""
    with asyncio.Runner(loop_factory=lambda: VirtualLoop(has_sockets=False)) as runner:
        return runner.run(scenario)


def now() -> float:
    return asyncio.get_running_loop().time()


class Pod:
    """A gate and its agent.

    Attributes:
        most: The highest number of runs that the agent has had at once.
        rejected: The reason for each rejected run.
    """

    def __init__(
        self,
        workers: int,
        *,
        extra_runs: int = 4,
        queue_size: int = 1000,
        sees_calls: bool = True,
        calls_are_answered: bool = False,
        fair: bool = False,
        agent_limit: float = math.inf,
    ) -> None:
        settings = Settings(workers=WorkerSettings(max_concurrent=workers, max_extra_runs=extra_runs))
        self.runtime = Runtime(defaults=settings, queue_size=queue_size, runs_elsewhere=True)
        self.limiter = self.runtime.limiter
        self.limiter._clock = now
        self.queue = FairQueue(now)
        if fair:
            self.queue.install(self.limiter, self.runtime.metrics.registry)
        self.most = 0
        self.rejected: list[RejectReason] = []
        self._agent_limit = agent_limit
        self._sees_calls = sees_calls
        self._calls_are_answered = calls_are_answered
        self._sent_at: list[float] = []
        self.nested = NestedRuns(self.runtime, self._connections, now)
        self._watch = asyncio.create_task(self.nested.watch())

    def metric(self, name: str, **labels: str) -> float | None:
        return self.runtime.metrics.registry.get_sample_value(name, labels)

    async def serve(self, work: Work, admission: Admission | None = None) -> bool:
        """Execute a run, and return whether it was admitted and has succeeded."""
        tracked, succeeded = Tracked(), False
        admission = (admission or Admission())._replace(context=tracked)
        try:
            await self.limiter.acquire(admission)
        except RejectedError as error:
            self.rejected.append(error.reason)
        else:
            self.most = max(self.most, self.limiter.running)
            self.nested.started(tracked)
            refused = self.limiter.running > self._agent_limit
            try:
                succeeded = not refused and await work(self)
            finally:
                self.nested.ended(tracked, succeeded=succeeded, refused=refused)
                self.limiter.finish(admission)
        return succeeded

    async def call(self, response: Awaitable[T]) -> T:
        """Let the agent wait for another server, on a connection of its own."""
        self._sent_at.append(sent_at := now())
        try:
            await asyncio.sleep(0.005)
            return await response
        finally:
            self._sent_at.remove(sent_at)
            if asyncio.iscoroutine(response):
                response.close()  # a canceled call may not have awaited it

    async def _connections(self) -> list[TcpSocket] | None:
        ages = [now() - at for at in self._sent_at]
        found = [TcpSocket(0, 0, 0, False, age, age if self._calls_are_answered else None) for age in ages]
        return found if self._sees_calls else None


def thinks(seconds: float) -> Work:
    """Return a run that waits for a model, which it calls without the egress proxy."""
    return lambda pod: pod.call(asyncio.sleep(seconds, True))


def tree(chance: random.Random, depth: int, services: list[list[Pod]]) -> Work:
    """Return a run that calls children down to a depth. Each level goes to a random pod of the next service."""

    async def work(pod: Pod) -> bool:
        await thinks(chance.uniform(0.1, 3))(pod)
        following = [*services[1:], services[0]]
        children = (
            pod.call(chance.choice(following[0]).serve(tree(chance, depth - 1, following)))
            for _ in range(chance.choice((1, 1, 2)) if depth else 0)
        )
        return all(await asyncio.gather(*children)) and await thinks(chance.uniform(0.1, 1))(pod)

    return work


async def arrive(chance: random.Random, count: int, gap_seconds: float, send: Callable[[], Awaitable[T]]) -> list[T]:
    """Send runs at random intervals, and return their results. They must all end within two hours."""
    runs = []
    for _ in range(count):
        runs.append(asyncio.ensure_future(send()))
        await asyncio.sleep(chance.expovariate(1 / gap_seconds))
    async with asyncio.timeout(7200):
        return await asyncio.gather(*runs)
