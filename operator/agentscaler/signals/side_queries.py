"""Sends the shared queries that are not signals, such as those for cohorts, so that a namespace fails alone.

A pass can do without their results. It therefore does not wait for a search, or for a namespace that has failed.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections import Counter
from collections.abc import Callable, Coroutine, Hashable, Iterable, Sequence
from dataclasses import dataclass
from math import inf
from typing import Any, Final, Generic, TypeVar

from cachetools import TTLCache

from agentscaler.signals.client.errors import QueryError, is_rejected
from agentscaler.signals.endpoint import Call, Endpoint, Owned
from agentscaler.signals.query.parts import PIECES, divided
from agentscaler.signals.query.promql import Dialect

SEARCH_SECONDS: Final = 60.0
"""The shortest time between two searches among the same namespaces, in case the server is slow for all."""
APART_SECONDS: Final = 900.0
"""How long a failure is remembered. It exceeds the longest time between two queries for one namespace."""

T = TypeVar("T")
Task = asyncio.Task[None]

_logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class SideQuery(Generic[T]):
    """A query that can be narrowed to any namespaces."""

    subject: Hashable
    """What identifies it across passes. Its text may change."""
    promql: str
    dialect: Dialect
    timeout_seconds: float
    call: Callable[[str], Call[T]]
    """Returns the call that sends a narrowed text."""
    take: Callable[[frozenset[str], T], None]
    """Receives each result, with the namespaces that it covers."""
    is_owned: bool = False
    """Whether a tenant has chosen its cost."""


class SideQueries:
    """Remembers for one server which namespaces have made a query fail. Each is queried alone until that succeeds.

    Args:
        endpoint: The server.
        clock: Monotonic seconds.
    """

    def __init__(self, endpoint: Endpoint, clock: Callable[[], float]) -> None:
        self._endpoint = endpoint
        self._clock = clock
        self._apart: TTLCache[tuple[Hashable, str], float] = TTLCache(inf, APART_SECONDS, clock)
        """The time of the last failure, by subject and namespace."""
        self._searched: TTLCache[tuple[Hashable, str], bool] = TTLCache(inf, SEARCH_SECONDS, clock)
        self._tasks: set[Task] = set()
        self._random = random.Random(0)  # noqa: S311 (it only varies the pieces)

    async def ask(self, query: SideQuery[T], namespaces: Iterable[str]) -> list[Task]:
        """Wait for the shared query, and return the tasks that send the others. A failure leaves out a result.

        Args:
            query: The query.
            namespaces: The namespace of each object.
        """
        objects = Counter(namespaces)
        failed_at = {each: at for each in objects if (at := self._apart.get((query.subject, each))) is not None}
        alone = sorted(failed_at, key=failed_at.__getitem__)[:PIECES]
        tasks = [self._start(self._ask_owned(query, frozenset([each]))) for each in alone]
        parts = divided(objects.keys() - failed_at.keys(), objects)
        if len(parts) > 1 and not all(query.dialect.can_narrow(query.promql, part) for part in parts):
            parts = [frozenset().union(*parts)]  # Each part would read all namespaces.
        if query.is_owned:
            return tasks + [self._start(self._ask_owned(query, part)) for part in parts]
        failed = await self._failing(query, parts, is_owned=False)
        return tasks + [self._start(self._search(query, part)) for part in failed]

    def close(self) -> None:
        """Abandon the queries in progress."""
        for task in self._tasks:
            task.cancel()

    def _start(self, work: Coroutine[Any, Any, None]) -> Task:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _ask_owned(self, query: SideQuery[T], part: frozenset[str]) -> None:
        if await self._failing(query, [part], is_owned=True):
            await self._search(query, part)

    async def _search(self, query: SideQuery[T], part: frozenset[str]) -> None:
        keys = [(query.subject, each) for each in part]
        if len(part) > 1 and not all(key in self._searched for key in keys):
            self._searched.update(dict.fromkeys(keys, True))
            await self._divide(query, part)

    async def _divide(self, query: SideQuery[T], part: frozenset[str]) -> None:
        # In a fixed order, eight failing namespaces could spoil every piece of every search.
        names = self._random.sample(sorted(part), len(part))
        pieces = [frozenset(names[first::PIECES]) for first in range(min(PIECES, len(names)))]
        if not query.dialect.can_narrow(query.promql, pieces[0]):
            return
        failed = await self._failing(query, pieces, is_owned=True)
        if len(failed) < len(pieces):  # Otherwise the failures say nothing about any namespace.
            await asyncio.gather(*(self._divide(query, piece) for piece in failed if len(piece) > 1))

    async def _failing(
        self, query: SideQuery[T], parts: Sequence[frozenset[str]], *, is_owned: bool
    ) -> list[frozenset[str]]:
        """Send some parts, and return those whose own series may have caused a failure."""

        async def has_failed(part: frozenset[str]) -> bool:
            call = query.call(query.dialect.narrowed(query.promql, part))
            key = (query.subject, part)
            result = await self._endpoint.ask(key, Owned(part, call) if is_owned else call, query.timeout_seconds)
            if not isinstance(result, QueryError):
                query.take(part, result)
                if len(part) == 1:
                    self._apart.pop((query.subject, min(part)), None)
                return False
            _logger.debug("A query failed on Prometheus server %s: %s", self._endpoint.server.name, result)
            is_cause = self._endpoint.available and (result.of_size or is_rejected(result))
            if is_cause and len(part) == 1:
                self._apart[query.subject, min(part)] = self._clock()
            return is_cause

        failures = await asyncio.gather(*map(has_failed, parts))
        return [part for part, failure in zip(parts, failures, strict=True) if failure]
