"""Limits concurrent work, so that no number of owners whose work hangs can keep another owner out."""

from __future__ import annotations

import asyncio
from collections import Counter, deque
from collections.abc import AsyncIterator, Hashable
from contextlib import asynccontextmanager
from typing import Final

OVERDUE_SECONDS: Final = 0.5
"""Work that has held its slot for this long may be hanging."""

_Turn = asyncio.Future[None]


class Slots:
    """A semaphore whose users have an owner, such as a namespace.

    A free slot goes to the owner that holds the fewest. For an owner that holds none, overdue slots count as free.
    Each owner whose work hangs can therefore add one to `total`, but at most `total` are added per `OVERDUE_SECONDS`.

    Args:
        total: The number of slots.
        per_owner: The most slots that one owner can hold.
    """

    def __init__(self, total: int, per_owner: int) -> None:
        self._total = total
        self._per_owner = per_owner
        self._held: Counter[Hashable] = Counter()
        self._recent: dict[_Turn, tuple[Hashable, float]] = {}
        """The turns that hold a slot and are not overdue, oldest first, with their owner and when they will be."""
        self._timer: asyncio.TimerHandle | None = None
        """One for all recent turns. Most end within microseconds, so a timer for each would cost more than they do."""
        self._overdue: dict[_Turn, Hashable] = {}
        self._waiting: dict[Hashable, deque[_Turn]] = {}
        self._without: dict[Hashable, None] = {}
        """The waiting owners that hold no slot, in the order of their turns."""

    @property
    def _taken(self) -> int:
        return len(self._recent) + len(self._overdue)

    @asynccontextmanager
    async def of(self, owner: Hashable) -> AsyncIterator[None]:
        """Wait for a slot, and hold it."""
        turn: _Turn = asyncio.get_running_loop().create_future()
        self._waiting.setdefault(owner, deque()).append(turn)
        if owner not in self._held:
            self._without[owner] = None
        self._admit()
        try:
            await turn
            yield
        finally:
            if turn.done() and not turn.cancelled():
                self._release(owner, turn)

    def competing_with(self, owner: Hashable) -> int:
        """Return how many hold a slot or wait for one, without the other owners that have overdue work."""
        hanging = set(self._overdue.values()) - {owner}
        waiting = sum(len(turns) for each, turns in self._waiting.items() if each not in hanging)
        return waiting + self._taken - sum(self._held[each] for each in hanging)

    def _release(self, owner: Hashable, turn: _Turn) -> None:
        self._held[owner] -= 1
        if not self._held[owner]:
            del self._held[owner]
            if owner in self._waiting:
                self._without[owner] = None
        if self._overdue.pop(turn, None) is None:
            del self._recent[turn]
        self._admit()

    def _mark_overdue(self, now: float) -> None:
        self._timer = None
        for turn, (owner, overdue_at) in list(self._recent.items()):
            if overdue_at <= now:
                del self._recent[turn]
                self._overdue[turn] = owner
        self._admit()

    def _admit(self) -> None:
        while (owner := self._next()) is not None:
            turn = self._waiting[owner].popleft()
            if not self._waiting[owner]:
                del self._waiting[owner]
                self._without.pop(owner, None)
            if turn.cancelled():
                continue
            self._without.pop(owner, None)
            self._held[owner] += 1
            self._recent[turn] = (owner, turn.get_loop().time() + OVERDUE_SECONDS)
            turn.set_result(None)
        if self._timer is None and self._recent:
            turn, (_, at) = next(iter(self._recent.items()))
            loop = turn.get_loop()
            self._timer = loop.call_at(at, lambda: self._mark_overdue(max(at, loop.time())))
        elif self._timer is not None and not self._recent:
            self._timer.cancel()
            self._timer = None

    def _next(self) -> Hashable | None:
        """Return the owner that gets a slot now, if any does."""
        if self._without:
            return next(iter(self._without)) if len(self._recent) < self._total else None
        if not self._waiting or self._taken >= self._total:
            return None
        owner = min(self._waiting, key=self._held.__getitem__)
        return owner if self._held[owner] < self._per_owner else None
