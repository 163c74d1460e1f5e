"""Finds the owners that make a shared query fail, and keeps them out of the shared queries of one server.

This is the only search. Signals, demand, cohorts, scrape intervals and history all use it, so a namespace that one of
them has found costs the others no timeout.

The cause can also be the cross-checks in a query. They are then suspended for the affected namespaces.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable, Collection, Hashable, Mapping
from dataclasses import dataclass
from itertools import chain
from math import inf
from typing import Final

from cachetools import TTLCache

from agentscaler.signals.client.errors import QueryError, is_divisible, is_rejected
from agentscaler.signals.endpoint import Endpoint
from agentscaler.signals.query.parts import Owner, Owners, by_namespace, divided, namespaces_of

PIECES: Final = 8
"""Each round of a search sends this many queries. A round can take a timeout, so halves would need too many."""
REMEMBERED_SECONDS: Final = 600.0
"""How long a finding lasts after the last failure. One success does not end it, or a borderline owner would flap."""
PAUSE_SECONDS: Final = 60.0
"""The time until a search that found nothing is repeated. The server or the query itself may fail for everyone."""
MAX_NAMESPACES: Final = 64
"""Each quarantined namespace has queries of its own, which must not multiply the load of a server that is slow."""

Send = Callable[[Owners], Awaitable[QueryError | None]]
"""Sends a query for some owners and stores its result. It returns the error if the query fails."""
Failures = dict[Owners, QueryError]

_logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class SharedQuery:
    """A query that covers several owners."""

    subject: Hashable
    """What identifies it across passes. Its text may change."""
    can_narrow: Callable[[Collection[str]], bool]
    """Returns whether it can be restricted to some namespaces."""


class Quarantine:
    """The owners that have recently made a query fail on one server.

    Args:
        endpoint: The server.
        clock: Monotonic seconds.
    """

    def __init__(self, endpoint: Endpoint, clock: Callable[[], float]) -> None:
        self._endpoint = endpoint
        self._owners: TTLCache[Owner, bool] = TTLCache(inf, REMEMBERED_SECONDS, clock)
        self._factors: TTLCache[Hashable, int] = TTLCache(inf, REMEMBERED_SECONDS, clock)
        """By subject: how many times as many parts a query needs that was too large, although no owner is."""
        self._paused: TTLCache[tuple[Hashable, str], bool] = TTLCache(inf, PAUSE_SECONDS, clock)
        """The subjects and namespaces of the searches that found nothing."""
        self._unchecked: TTLCache[tuple[Hashable, str], bool] = TTLCache(inf, REMEMBERED_SECONDS, clock)
        """The subjects and namespaces whose query succeeds only without its cross-checks."""
        self._random = random.Random(0)  # noqa: S311 (it only varies the pieces)

    @property
    def owners(self) -> Owners:
        """The quarantined owners."""
        return frozenset(self._owners)

    def divide(
        self, query: SharedQuery, owners: Collection[Owner], objects: Mapping[str, int]
    ) -> tuple[list[Owners], list[Owners]]:
        """Return the parts that are shared, and one part for the quarantined owners of each namespace.

        Args:
            query: The query.
            owners: Those that it must cover.
            objects: The number of objects in each namespace.
        """
        apart = self.owners.intersection(owners)
        others = by_namespace(set(owners) - apart)
        parts = divided(others, objects, self._factors.get(query.subject, 1))
        if not all(map(query.can_narrow, parts)):
            parts = [frozenset(others)]  # Each part would read all namespaces.
        shared = [frozenset().union(*(others[namespace] for namespace in part)) for part in parts]
        return shared, list(by_namespace(apart).values())

    def unchecked(self, subject: Hashable, namespaces: Collection[str]) -> set[str]:
        """Return those of some namespaces for which the cross-checks of a query are suspended."""
        return {namespace for namespace in namespaces if (subject, namespace) in self._unchecked}

    def suspend_checks(self, subject: Hashable, namespaces: Collection[str], error: QueryError) -> None:
        """Record that a query has failed with its cross-checks, and has succeeded without them."""
        self._unchecked.update({(subject, namespace): True for namespace in namespaces})
        message = (
            "A query has failed on Prometheus server %s, and is now sent without its checks for impossible metrics. "
            "Namespaces: %s. Error: %s"
        )
        _logger.warning(message, self._endpoint.server.name, ", ".join(sorted(namespaces)), error)

    async def search(self, query: SharedQuery, owners: Owners, error: QueryError, send: Send) -> Failures:
        """Get the result of a failed part for as many owners as possible, and quarantine those that are the cause.

        Returns:
            The owners that still lack a result, with their errors.
        """
        known = owners & self.owners
        if known and (others := owners - known):  # The search for another query has found them in the meantime.
            again = await send(others)
            return {known: error} | (await self.search(query, others, again, send) if again else {})
        if not is_divisible(error) or not self._endpoint.available:
            return {owners: error}
        failures = await self._narrow(query, owners, error, send)
        # Without any success, the cause is unknown. A single namespace is blamed only if passes have to wait for it.
        if owners in failures and (len(namespaces_of(owners)) > 1 or is_rejected(error)):
            return failures
        if not failures:
            self._factors[query.subject] = min(2 * self._factors.get(query.subject, 1), PIECES)
        elif not self._admit(frozenset().union(*(piece for piece, why in failures.items() if is_divisible(why)))):
            self._pause(query, owners)
        return failures

    async def _narrow(self, query: SharedQuery, owners: Owners, error: QueryError, send: Send) -> Failures:
        """Send a failed part in pieces, and then each failed piece. If all pieces fail, the part fails as a whole."""
        pieces = self._pieces(owners)
        is_paused = all((query.subject, owner.namespace) in self._paused for owner in owners)
        if len(pieces) == 1 or is_paused or not is_divisible(error) or not query.can_narrow(namespaces_of(pieces[0])):
            return {owners: error}
        errors = await asyncio.gather(*map(send, pieces))
        failed = {piece: why for piece, why in zip(pieces, errors, strict=True) if why}
        if len(failed) == len(pieces):
            if any(map(is_divisible, errors)):  # Otherwise the pass has run out of time, and the next one continues.
                self._pause(query, owners)
            return {owners: error}
        for owner in owners.difference(*failed):  # It may have been quarantined with its neighbors.
            self._owners.pop(owner, None)
        deeper = await asyncio.gather(*(self._narrow(query, piece, why, send) for piece, why in failed.items()))
        return dict(chain.from_iterable(each.items() for each in deeper))

    def _pieces(self, owners: Owners) -> list[Owners]:
        """Divide owners. Namespaces come first, so that many bad objects in one do not spoil the others' pieces."""
        groups = list(by_namespace(owners).values())
        if len(groups) == 1:
            groups = [frozenset([owner]) for owner in sorted(owners)]
        # In a fixed order, eight failing owners could spoil every piece of every search.
        self._random.shuffle(groups)
        return [frozenset().union(*groups[first::PIECES]) for first in range(min(PIECES, len(groups)))]

    def _admit(self, culprits: Owners) -> bool:
        """Quarantine some owners, and return whether there was room for them."""
        known = self.owners
        if len(namespaces_of(known | culprits)) > MAX_NAMESPACES:
            return False
        self._owners.update(dict.fromkeys(culprits, True))
        for namespace in sorted(namespaces_of(culprits - known)):
            message = "A query for namespace %s has failed on Prometheus server %s, and is now sent separately."
            _logger.info(message, namespace, self._endpoint.server.name)
        return True

    def _pause(self, query: SharedQuery, owners: Owners) -> None:
        self._paused.update({(query.subject, owner.namespace): True for owner in owners})
