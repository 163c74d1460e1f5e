"""Divides a query into parts by namespace, so that its size is bounded and a failure affects only some objects."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from math import ceil
from typing import Final

from agentscaler.signals.query.plan import Query
from agentscaler.signals.query.promql import MAX_NAMESPACES, Dialect

MAX_OBJECTS: Final = 1000
"""A part covers at most this many objects, unless they are all in one namespace."""
MAX_SPLITS: Final = 4
"""How often a failing part is halved. This limits the extra queries if a failure has nothing to do with size.

It does not apply to a part whose other half has succeeded, or to one of at most `MAX_CAUSES` failing parts. The cause
is then in the part's own namespaces.
"""
MAX_CAUSES: Final = 2**MAX_SPLITS // 2
"""The most failing parts of a query that one pass halves at any depth."""
PIECES: Final = 8
"""A search after a timeout uses this many pieces. It lasts one timeout, because only a heavy piece is slow."""
SPLIT_SECONDS: Final = 600.0
"""How long the halves of a failed part are queried separately."""


@dataclass(frozen=True, slots=True)
class Part:
    """One query for some namespaces."""

    query: Query
    namespaces: frozenset[str]
    splits: int = 0
    """How often it has been halved."""

    @property
    def key(self) -> tuple[str, int, str]:
        """The key for backoff. It does not list all namespaces, because those change between passes."""
        return self.query.key, self.splits, min(self.namespaces)


def divided(namespaces: Collection[str], objects: Mapping[str, int]) -> list[frozenset[str]]:
    """Divide namespaces into a few sets of similar size that are within the limits.

    Args:
        namespaces: In any order.
        objects: The number of objects in each namespace.
    """
    total = sum(objects[namespace] for namespace in namespaces)
    share = total / max(ceil(total / MAX_OBJECTS), 1)
    parts: list[list[str]] = []
    size = 0
    for namespace in sorted(namespaces):
        if not parts or size >= share or size + objects[namespace] > MAX_OBJECTS or len(parts[-1]) == MAX_NAMESPACES:
            parts.append([])
            size = 0
        parts[-1].append(namespace)
        size += objects[namespace]
    return [frozenset(part) for part in parts]


class Parts:
    """Divides queries, and remembers for a while which parts had to be halved."""

    def __init__(self) -> None:
        self._halves: dict[str, dict[str, tuple[Part, float]]] = {}
        """By query and namespace: the half that contains the namespace, and when it expires."""

    def of(
        self, query: Query, namespaces: Collection[str], objects: Mapping[str, int], dialect: Dialect, clock: float
    ) -> list[Part]:
        """Return the parts of a query.

        Args:
            query: The query.
            namespaces: The namespaces that it must cover.
            objects: The number of objects in each namespace.
            dialect: The dialect of the query.
            clock: Monotonic seconds.
        """
        self._forget(clock)
        known = self._halves.get(query.key, {})
        halves: dict[Part, set[str]] = {}
        for namespace in known.keys() & namespaces:
            halves.setdefault(known[namespace][0], set()).add(namespace)
        parts = [Part(query, each) for each in divided([name for name in namespaces if name not in known], objects)]
        parts += [Part(query, frozenset(due), half.splits) for half, due in halves.items()]
        if all(dialect.can_narrow(query.promql, part.namespaces) for part in parts):
            return parts
        return [Part(query, frozenset(namespaces))]  # Each part would read all namespaces.

    def halved(self, part: Part, dialect: Dialect, clock: float, *, is_cause: bool = False) -> list[Part]:
        """Return the halves of a failed part, which later passes use too, or the part itself if it has none."""
        names = sorted(part.namespaces)
        middle = len(names) // 2
        is_exhausted = part.splits >= MAX_SPLITS and not is_cause
        if not middle and part.splits:  # It stays apart for as long as it fails.
            self._halves.setdefault(part.query.key, {})[names[0]] = (part, clock + SPLIT_SECONDS)
        if not middle or is_exhausted or not dialect.can_narrow(part.query.promql, names):
            return [part]
        halves = [Part(part.query, frozenset(half), part.splits + 1) for half in (names[:middle], names[middle:])]
        known = self._halves.setdefault(part.query.key, {})
        for half in halves:
            known.update(dict.fromkeys(half.namespaces, (half, clock + SPLIT_SECONDS)))
        return halves

    def in_pieces(self, part: Part, dialect: Dialect, clock: float) -> list[Part]:
        """Halve a failed part repeatedly, into at most `PIECES`. Later passes use them too."""
        pieces = [part]
        for _ in range(PIECES.bit_length() - 1):
            pieces = [half for each in pieces for half in self.halved(each, dialect, clock, is_cause=True)]
        return pieces

    def _forget(self, clock: float) -> None:
        for key, known in list(self._halves.items()):
            self._halves[key] = {namespace: half for namespace, half in known.items() if clock < half[1]}
            if not self._halves[key]:
                del self._halves[key]
