"""Makes decoded JSON documents share their equal parts, so that thousands of similar objects take less memory.

The decoder creates new keys and strings for each document, although most of them are the same in every object.
"""

from __future__ import annotations

from typing import Any, Final

_MAX_POOLED: Final = 20_000
"""The pool is emptied at this size, because values such as timestamps would accumulate."""
_MAX_LENGTH: Final = 1024
"""Longer strings are not pooled, because the pool would keep every version of them."""
_MAX_DEPTH: Final = 12
"""Deeper values stay as they are. The API server accepts nesting that would exhaust the stack."""


class SharedJson:
    """A pool of the strings, lists and objects of recent documents."""

    def __init__(self) -> None:
        self._pool: dict[object, Any] = {}

    def strings(self, value: Any) -> Any:
        """Return an equal document whose strings are shared. A deep copy of it can be edited."""
        return self._document(value, containers=False)

    def parts(self, value: Any) -> Any:
        """Return an equal document whose lists and objects are shared too. Not even a deep copy may be edited."""
        return self._document(value, containers=True)

    def _document(self, value: Any, *, containers: bool) -> Any:
        if len(self._pool) > _MAX_POOLED:
            self._pool.clear()
        pooled = self._pool.setdefault

        def share(value: Any, depth: int) -> Any:
            kind = type(value)
            if kind is str:
                return pooled(value, value) if len(value) <= _MAX_LENGTH else value
            # A container is identified by its members' ids, which stay valid while the pool keeps the container.
            if kind is dict and depth:
                members = {share(key, 0): share(each, depth - 1) for key, each in value.items()}
                return pooled((dict, *members, *map(id, members.values())), members) if containers else members
            if kind is list and depth:
                items = [share(each, depth - 1) for each in value]
                return pooled((list, *map(id, items)), items) if containers else items
            return pooled((kind, value), value) if containers and kind in {int, float} and value else value

        return share(value, _MAX_DEPTH)
