"""The concurrency limit that namespaces share."""

from __future__ import annotations

import asyncio
from collections import Counter

from agentscaler.tasks import slots
from agentscaler.tasks.slots import Slots


class Work:
    """Holds slots until it is cancelled."""

    def __init__(self, total: int, per_owner: int) -> None:
        self.slots = Slots(total, per_owner)
        self.running: Counter[str] = Counter()
        self.tasks: list[asyncio.Task[None]] = []

    async def start(self, owners: str) -> None:
        self.tasks += [asyncio.create_task(self._hold(owner)) for owner in owners]
        await self.settle()

    async def end(self, *numbers: int) -> None:
        for number in numbers or range(len(self.tasks)):
            self.tasks[number].cancel()
        await self.settle()

    async def settle(self) -> None:
        for _ in range(50):
            await asyncio.sleep(0)

    async def _hold(self, owner: str) -> None:
        async with self.slots.of(owner):
            self.running[owner] += 1
            try:
                await asyncio.Event().wait()
            finally:
                self.running[owner] -= 1


async def test_free_slot_goes_to_the_owner_with_the_fewest(monkeypatch):
    monkeypatch.setattr(slots, "OVERDUE_SECONDS", 3600.0)
    work = Work(total=3, per_owner=2)
    await work.start("aaaabbc")
    assert (work.running, work.slots.competing_with("d")) == (Counter("aab"), 7)
    await work.end(0)
    assert work.running == Counter("abc")
    await work.end()


async def test_any_number_of_hanging_owners_leave_one_slot_for_the_next(monkeypatch):
    monkeypatch.setattr(slots, "OVERDUE_SECONDS", 0.0)
    work = Work(total=3, per_owner=2)
    await work.start("aaabbbcccdddeee")
    await work.start("zz")
    assert work.running == Counter("aabcdez")
    assert (work.slots.competing_with("a"), work.slots.competing_with("new")) == (3, 0)
    await work.end()


async def test_cancellation_loses_no_slot(monkeypatch):
    monkeypatch.setattr(slots, "OVERDUE_SECONDS", 3600.0)
    work = Work(total=1, per_owner=1)
    await work.start("abcd")
    work.tasks[0].cancel()
    work.tasks[1].cancel()  # while it waits
    await asyncio.sleep(0)
    await work.end(2)  # after it has got the slot, but before it runs
    assert work.running == Counter("d")
    await work.end()
    assert work.slots.competing_with("a") == 0
