"""Repeats reads outside of the reconcile pass, so that an aggregated API that is down delays no other object."""

from __future__ import annotations

import asyncio
from collections.abc import Hashable, Mapping
from contextvars import Context

from agentscaler.background import Read


class Retries:
    """Sends one read at a time to each API, because a read that hangs holds a thread."""

    def __init__(self) -> None:
        self._tasks: dict[Hashable, asyncio.Task[None]] = {}

    def start(self, reads: Mapping[Hashable, list[Read]]) -> None:
        """Start the reads of each API, unless earlier ones are still in progress."""
        self._tasks = {api: task for api, task in self._tasks.items() if not task.done()}
        for api in reads.keys() - self._tasks.keys():
            # The empty context has no deadline of a pass.
            self._tasks[api] = asyncio.create_task(_in_turn(reads[api]), context=Context())

    def close(self) -> None:
        """Abandon the reads in progress."""
        for task in self._tasks.values():
            task.cancel()


async def _in_turn(reads: list[Read]) -> None:
    for read in reads:
        await read()
