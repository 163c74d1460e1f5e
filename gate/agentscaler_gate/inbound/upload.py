"""Lends the worker of a slow upload to other runs.

A run gets its worker before its body has arrived. A few clients that upload files over slow links could therefore
occupy all workers, while the agent has nothing to do.

Question: is the agent working on this request, or only waiting for the client to send the body?

If the client is slow, the request gives up its worker, and its body keeps flowing to the agent. The gate withholds
only the last chunk, until the request has a worker again. If similar requests are known to end quickly, the request may
instead continue without a worker, as a *quick request*.

Invariant: the agent gets the complete body only after that second admission, so its work stays within the worker limit.
The one exception is an agent that responds before the body is complete, because it is then already working.

Example: a client takes 60 s to upload a file. After 0.5 s of waiting for the client, the request releases its worker.
At 60 s it waits for the next free worker, and the agent then gets the last chunk.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable

from agentscaler_runtime.limiter import WorkerLimiter
from agentscaler_runtime.quick_lane import Phase, Timed
from agentscaler_runtime.run_queue import Admission


class Upload:
    """One admitted request whose body has not arrived completely. `RequestBody` calls `slowed` and `completed`."""

    def __init__(self, limiter: WorkerLimiter, admission: Admission, timed: Timed) -> None:
        self._limiter = limiter
        self._admission = admission
        self._timed = timed
        self._may_release_worker = True
        """False once the body is complete, the agent has responded, or the request has ended."""
        self._has_ended = False
        self.timeout: asyncio.Timeout | None = None
        """The run's timeout, which pauses during a wait for a worker."""

    def slowed(self) -> None:
        """Give up the worker, because the client is slow."""
        if self._may_release_worker:
            self._limiter.step_aside(self._admission)

    async def completed(self) -> None:
        """Wait for a worker before the last chunk goes to the agent, if the request has given up its own."""
        turn = self._reclaim_worker()
        if turn is None:
            return
        timeout = self.timeout
        deadline = None if timeout is None or timeout.expired() else timeout.when()
        if timeout is None or deadline is None:
            await turn
            return
        # The run's timeout limits the time that the agent takes. A wait for a worker is not the agent's time, so the
        # timeout pauses. For example, a run with 20 s left still has 20 s after it has waited for a minute.
        loop = asyncio.get_running_loop()
        remaining_seconds = deadline - loop.time()
        timeout.reschedule(None)
        await turn
        if not self._has_ended:
            timeout.reschedule(loop.time() + remaining_seconds)

    def responded(self) -> None:
        """Ask for a worker without waiting for it, because the agent has responded and so is already working."""
        self._reclaim_worker()

    def ended(self) -> None:
        """Record that the request has ended. The task that sends its body can outlive it, and still call this class."""
        self._may_release_worker = False
        self._has_ended = True

    def _reclaim_worker(self) -> Awaitable[None] | None:
        """Ask for a worker if the request has given up its own, and return the wait for it. Ask at most once."""
        has_released_worker = self._may_release_worker and self._timed.phase is Phase.ABSENT
        self._may_release_worker = False
        return self._limiter.come_back(self._timed) if has_released_worker else None
