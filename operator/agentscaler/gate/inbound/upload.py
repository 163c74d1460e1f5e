"""An upload holds no worker while the agent only waits for its client.

The body keeps flowing to the agent, but its end needs a worker or a place, so the work itself keeps to the bound.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable

from agentscaler_runtime.limiter import WorkerLimiter
from agentscaler_runtime.quick_lane import Phase, Timed
from agentscaler_runtime.run_queue import Admission


class Upload:
    """One admitted request whose body has not arrived completely."""

    def __init__(self, limiter: WorkerLimiter, admission: Admission, timed: Timed) -> None:
        self._limiter = limiter
        self._admission = admission
        self._timed = timed
        self._is_settled = self._has_ended = False
        self.timeout: asyncio.Timeout | None = None
        """The run's timeout, which pauses during a wait for a worker."""

    def slowed(self) -> None:
        """Give up the worker."""
        if not self._is_settled:
            self._limiter.step_aside(self._admission)

    async def completed(self) -> None:
        """Wait for a worker again."""
        if (turn := self._come_back()) is None:
            return
        if self.timeout is None or self.timeout.expired() or (deadline := self.timeout.when()) is None:
            await turn
            return
        now = asyncio.get_running_loop().time
        remaining_seconds = deadline - now()
        self.timeout.reschedule(None)
        await turn
        if not self._has_ended:
            self.timeout.reschedule(now() + remaining_seconds)

    def responded(self) -> None:
        """Note that the agent works on the body as it arrives. The request needs a worker, but cannot wait for it."""
        self._come_back()

    def ended(self) -> None:
        """Note that the request has ended. The task that sends its body can outlive it."""
        self._is_settled = self._has_ended = True

    def _come_back(self) -> Awaitable[None] | None:
        is_aside, self._is_settled = not self._is_settled and self._timed.phase is Phase.ABSENT, True
        return self._limiter.come_back(self._timed) if is_aside else None
