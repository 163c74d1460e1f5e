"""Runs reads that a reconcile pass waits for only briefly, so that a slow one delays only the objects that need it."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Hashable, KeysView, Mapping
from contextvars import Context
from math import inf
from typing import Generic, TypeVar

K = TypeVar("K", bound=Hashable)
Read = Callable[[], Awaitable[None]]
"""Stores its own result or failure, and has its own time limit."""

_logger = logging.getLogger(__name__)


class BackgroundReads(Generic[K]):
    """The reads in progress, at most one for each key."""

    def __init__(self) -> None:
        self._tasks: dict[K, asyncio.Task[None]] = {}

    @property
    def running(self) -> KeysView[K]:
        """The keys of the reads that have not ended."""
        return self._tasks.keys()

    def start(self, reads: Mapping[K, Read]) -> None:
        """Start reads that no pass waits for, such as retries after a timeout. They inherit no deadline of a pass."""
        Context().run(self._start, reads)

    async def run(self, reads: Mapping[K, Read], until: float) -> None:
        """Start reads, and wait for them up to a time in monotonic seconds. Earlier reads are not awaited again."""
        if tasks := self._start(reads):
            await asyncio.wait(tasks, timeout=None if until == inf else until - time.monotonic())

    def close(self) -> None:
        """Abandon the reads in progress."""
        for task in self._tasks.values():
            task.cancel()

    def _start(self, reads: Mapping[K, Read]) -> list[asyncio.Task[None]]:
        """Start the reads whose keys have none in progress, and return their tasks."""
        new = {key: asyncio.create_task(self._read(key, read)) for key, read in reads.items() if key not in self._tasks}
        self._tasks |= new
        return list(new.values())

    async def _read(self, key: K, read: Read) -> None:
        try:
            await read()
        except Exception:  # Nobody may be waiting for it any more.
            _logger.exception("read crashed")
        finally:
            del self._tasks[key]
