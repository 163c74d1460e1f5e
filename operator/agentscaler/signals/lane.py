"""Runs the queries whose cost a tenant has chosen, so that no number of slow tenants can occupy every thread."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Hashable
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from math import inf
from typing import Final, TypeVar

from cachetools import TTLCache

from agentscaler.tasks.slots import Slots

THREADS: Final = 8
"""More would fill the query queue of Prometheus, in which the shared queries then wait too."""
THREADS_OF_SLOW: Final = 6
"""How many of them all slow owners together can occupy."""
SLOW_SECONDS: Final = 1.0
"""An owner is slow after a query that took this long."""
REMEMBERED_SECONDS: Final = 600.0
"""How long it then counts as slow. This exceeds the longest reconcile interval."""

T = TypeVar("T")


class Lane:
    """A thread pool in which owners take turns.

    Args:
        name: The prefix of the threads' names.
        slots: The turns.
        clock: Monotonic seconds.
    """

    def __init__(self, name: str, slots: Slots, clock: Callable[[], float]) -> None:
        self._threads = ThreadPoolExecutor(THREADS, thread_name_prefix=name)
        self._slots = slots
        self._clock = clock
        self._slow: TTLCache[Hashable, bool] = TTLCache(inf, REMEMBERED_SECONDS, clock)
        self._of_slow = asyncio.Semaphore(THREADS_OF_SLOW)

    async def run(self, owner: Hashable, send: Callable[[], T]) -> T:
        """Call `send` in a thread when it is the owner's turn."""
        seconds = 0.0

        def timed() -> T:
            nonlocal seconds
            began = self._clock()
            try:
                return send()
            finally:
                seconds = self._clock() - began

        async with self._slots.of(owner), self._of_slow if owner in self._slow else nullcontext():
            try:
                return await asyncio.get_running_loop().run_in_executor(self._threads, timed)
            finally:
                if seconds >= SLOW_SECONDS:
                    self._slow[owner] = True

    def close(self) -> None:
        """Stop the threads. Running queries end at their timeout."""
        self._threads.shutdown(wait=False, cancel_futures=True)
