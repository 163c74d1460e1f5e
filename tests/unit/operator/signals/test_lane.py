"""Slow owners leave threads for the others."""

import asyncio
import threading

import pytest

from agentscaler.signals.lane import SLOW_SECONDS, THREADS, Lane
from agentscaler.tasks import slots
from tests.support.signals.fake import Clock


async def test_any_number_of_slow_owners_leaves_a_thread_for_a_quick_one(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(slots, "OVERDUE_SECONDS", 0.0)
    clock, released, owners = Clock(), threading.Event(), range(3 * THREADS)
    lane = Lane("test", slots.Slots(4, 2), clock)

    def slow() -> None:
        clock.seconds += SLOW_SECONDS

    for owner in owners:
        await lane.run(owner, slow)
    hanging = asyncio.gather(*(lane.run(owner, released.wait) for owner in owners))
    await asyncio.sleep(0)
    try:
        assert await asyncio.wait_for(lane.run("quick", lambda: "answer"), 30) == "answer"
    finally:
        released.set()
        await hanging
        lane.close()
