"""Sends the shared queries that are not signals, such as those for cohorts, so that a namespace fails alone.

A pass can do without their results. It therefore does not wait for a search, or for a quarantined namespace.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Coroutine, Hashable, Iterable
from dataclasses import dataclass
from functools import partial
from typing import Any, Generic, TypeVar

from agentscaler.signals.client.errors import QueryError
from agentscaler.signals.endpoint import Call, Endpoint, Owned
from agentscaler.signals.quarantine import Quarantine, SharedQuery
from agentscaler.signals.query.parts import OVERRIDES, Owner, Owners, namespaces_of
from agentscaler.signals.query.promql import Dialect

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
    has_overrides: bool = False
    """Whether a tenant has chosen its cost."""
    follow_up: Callable[[T], Call[T] | None] = lambda _: None
    """Returns the call that completes a result, if it needs one. A failure of that call is one of this query."""

    @property
    def shared(self) -> SharedQuery:
        """What the quarantine needs to know."""
        return SharedQuery(self.subject, partial(self.dialect.can_narrow, self.promql))


class SideQueries:
    """Sends the side queries of one server.

    Args:
        endpoint: The server.
        quarantine: Its quarantine.
    """

    def __init__(self, endpoint: Endpoint, quarantine: Quarantine) -> None:
        self._endpoint = endpoint
        self._quarantine = quarantine
        self._tasks: set[Task] = set()

    async def ask(self, query: SideQuery[T], namespaces: Iterable[str]) -> list[Task]:
        """Wait for the shared query, and return the tasks that send the others. A failure leaves out a result.

        Args:
            query: The query.
            namespaces: The namespace of each object.
        """
        objects = Counter(namespaces)
        owners = [Owner(namespace, OVERRIDES if query.has_overrides else "") for namespace in objects]
        shared, apart = self._quarantine.divide(query.shared, owners, objects)
        if query.has_overrides:
            shared, apart = [], shared + apart
        tasks = [self._start(self._send_apart(query, part)) for part in apart]
        errors = await asyncio.gather(*(self._send(query, part, is_apart=False) for part in shared))
        failed = ((part, error) for part, error in zip(shared, errors, strict=True) if error)
        return tasks + [self._start(self._search(query, part, error)) for part, error in failed]

    def close(self) -> None:
        """Abandon the queries in progress."""
        for task in self._tasks:
            task.cancel()

    def _start(self, work: Coroutine[Any, Any, None]) -> Task:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _send_apart(self, query: SideQuery[T], part: Owners) -> None:
        if error := await self._send(query, part):
            await self._search(query, part, error)

    async def _search(self, query: SideQuery[T], part: Owners, error: QueryError) -> None:
        await self._quarantine.search(query.shared, part, error, partial(self._send, query))

    async def _send(self, query: SideQuery[T], part: Owners, *, is_apart: bool = True) -> QueryError | None:
        namespaces = namespaces_of(part)

        async def send(key: Hashable, call: Call[T]) -> T | QueryError:
            return await self._endpoint.ask(key, Owned(namespaces, call) if is_apart else call, query.timeout_seconds)

        result = await send((query.subject, part), query.call(query.dialect.narrowed(query.promql, namespaces)))
        if not isinstance(result, QueryError) and (follow_up := query.follow_up(result)):
            result = await send((query.subject, part, "follow-up"), follow_up)
        if isinstance(result, QueryError):
            _logger.debug("A query failed on Prometheus server %s: %s", self._endpoint.server.name, result)
            return result
        query.take(namespaces, result)
        return None
