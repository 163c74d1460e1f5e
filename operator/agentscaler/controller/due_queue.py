"""A queue of keys, ordered by due time."""

from __future__ import annotations

import heapq


class DueQueue:
    """Contains each key at most once. The cost of an operation is logarithmic in the number of keys."""

    def __init__(self) -> None:
        self._due_at: dict[str, float] = {}
        self._heap: list[tuple[float, str]] = []
        """It may contain outdated entries, which are dropped when they reach the top."""

    def put(self, key: str, at: float) -> None:
        """Add a key, or change its due time."""
        if self._due_at.get(key) != at:
            self._due_at[key] = at
            heapq.heappush(self._heap, (at, key))

    def discard(self, key: str) -> None:
        """Remove a key if it is present."""
        self._due_at.pop(key, None)

    def pop_due(self, until: float) -> list[str]:
        """Remove and return the keys that are due at or before `until`, the most overdue first."""
        due = []
        while self._heap and self._heap[0][0] <= until:
            at, key = heapq.heappop(self._heap)
            if self._due_at.get(key) == at:
                del self._due_at[key]
                due.append(key)
        return due
