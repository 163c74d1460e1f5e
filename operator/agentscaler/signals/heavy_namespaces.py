"""Finds the namespaces whose series make most shared queries time out, so that the others are queried without them.

Halving each query would cost a timeout for each query and each level, and cannot start while the server counts as down.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from math import ceil
from typing import Final

from agentscaler.signals.client.errors import NotSent, is_too_heavy
from agentscaler.signals.endpoint import THREADS, Endpoint, instant
from agentscaler.signals.query.parts import PIECES, Part
from agentscaler.signals.query.promql import Dialect
from agentscaler.signals.query.request import SignalRequest

MAX_PIECE: Final = 32
"""The most namespaces in a piece. More suspects need more pieces."""
MAX_HEAVY: Final = 2 * MAX_PIECE
"""Each heavy namespace has queries of its own, which must not multiply the load of a server that is slow for all."""


class HeavyNamespaces:
    """The heavy namespaces of one group of objects, and those that are suspected."""

    def __init__(self) -> None:
        self._heavy: set[str] = set()
        self._suspected: set[str] = set()
        self._promql = ""
        """A query that has failed for the suspects."""

    def review(self, parts: Sequence[Part], results: Sequence[object]) -> None:
        """Suspect the namespaces of a pass's shared queries, if enough have failed to hold every thread."""
        failed = [
            part for part, why in zip(parts, results, strict=True) if is_too_heavy(why) and not part.query.objects
        ]
        if failed and len(failed) + sum(isinstance(why, NotSent) for why in results) >= THREADS:
            self._promql = failed[0].query.promql
            self._suspected.update(*(part.namespaces for part in failed))

    async def search(
        self, endpoint: Endpoint, dialect: Dialect, requests: Sequence[SignalRequest], *, now: float, clock: float
    ) -> bool:
        """Send the failed query in pieces for the suspects that are due, and return whether there are any.

        Every namespace of a failing piece counts as heavy, until its own queries succeed.
        """
        names = sorted({each.namespace for each in requests if each.namespace in self._suspected})
        size = min(ceil(len(names) / PIECES), MAX_PIECE)
        if not names or not dialect.can_narrow(self._promql, names[:size]):
            return False
        pieces = [names[start : start + size] for start in range(0, len(names), size)]
        calls = [(("search", each[0]), instant(dialect.narrowed(self._promql, each), now)) for each in pieces]
        results = await endpoint.ask_pass(calls, clock, (calls[0][1], calls[-1][1]) if len(calls) > 1 else ())
        if endpoint.available:  # Otherwise the failures say nothing about any namespace.
            self._suspected.difference_update(names)
            failed = [piece for piece, why in zip(pieces, results, strict=True) if is_too_heavy(why)]
            if len(failed) < THREADS and len(heavy := self._heavy.union(*failed)) <= MAX_HEAVY:
                self._heavy = heavy
        return True

    def separated(self, requests: Sequence[SignalRequest]) -> tuple[list[SignalRequest], list[list[SignalRequest]]]:
        """Return the objects that share their queries, and those of each heavy namespace."""
        shared: list[SignalRequest] = []
        heavy: dict[str, list[SignalRequest]] = {}
        for each in requests:
            (heavy.setdefault(each.namespace, []) if each.namespace in self._heavy else shared).append(each)
        return shared, list(heavy.values())

    def release(self, namespace: str) -> None:
        """Let a namespace share its queries again."""
        self._heavy.discard(namespace)

    def keep_only(self, namespaces: Collection[str]) -> None:
        """Forget the namespaces that no longer have objects."""
        self._heavy.intersection_update(namespaces)
        self._suspected.intersection_update(namespaces)
