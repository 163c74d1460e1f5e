"""The reads that several objects of a pass share."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass

from agentscaler.controller.tracked_object import WorkItem
from agentscaler.core.model.observation import Observation
from agentscaler.kube.read.live_state import LiveState
from agentscaler.signals.collector import Collector
from agentscaler.signals.history import History


@dataclass(frozen=True, slots=True)
class Reading:
    """What one pass read about one object."""

    live: LiveState
    observation: Observation


class Batch:
    """Objects that wait for the same queries. One task runs `read`, and the task of each object awaits its part.

    Attributes:
        items: The objects.
        now: The time of their pass, in Unix seconds.
    """

    def __init__(
        self,
        items: Sequence[WorkItem],
        now: float,
        readings: Callable[[], Awaitable[Mapping[str, Reading]]],
        collector: Collector,
    ) -> None:
        self.items, self.now = items, now
        self._read, self._collector = readings, collector
        self._readings: Mapping[str, Reading] = {}
        self._has_readings = asyncio.Event()
        self._histories: dict[str, asyncio.Future[History]] = {}

    async def reading(self, uid: str) -> Reading | None:
        """Wait for the live state and the signals of an object. Return None if this pass does not get them."""
        await self._has_readings.wait()
        return self._readings.get(uid)

    async def history(self, uid: str) -> History:
        """Wait for past observations, if the object's state must be restored. Call it after `reading`."""
        return await self._histories[uid] if uid in self._histories else {}

    async def read(self) -> None:
        """Finish the queries, and then read the histories."""
        self._readings = await self._read()
        requests = [item.tracked.request for item in self.items if item.tracked.request and self._needs_history(item)]
        self._histories = {each.uid: asyncio.Future() for each in requests}
        self._has_readings.set()
        if requests:
            self._deliver(self._histories, await self._collector.history(requests, self.now, on_read=self._deliver))

    def close(self) -> None:
        """Release the objects that still wait, because `read` has failed or was canceled. They stay due."""
        self._has_readings.set()
        for each in self._histories.values():
            each.cancel()

    def _needs_history(self, item: WorkItem) -> bool:
        # An object without a status is new. No state is restored while the live state is unknown, which can last.
        if item.tracked.state is not None or not item.tracked.record.status:
            return False
        return item.uid in self._readings and self._readings[item.uid].live.known

    def _deliver(self, uids: Collection[str], history: History) -> None:
        for uid in uids:
            if not self._histories[uid].done():
                self._histories[uid].set_result(history)
