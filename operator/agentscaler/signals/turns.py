"""Shortens a pass that has more to query than the operator or the server can handle in time.

An object needs all of its queries. So the pass leaves out whole groups of objects, and not the last queries of each.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from typing import Final

from agentscaler.signals.query.fair_share import in_turns
from agentscaler.signals.sender import Sender

CONCURRENT_SENDERS: Final = 2
"""The second keeps the threads busy while the first waits for its last query."""


async def send_in_turns(senders: Iterable[Sender], is_over: Callable[[], bool]) -> list[Sender]:
    """Run senders until the time of the pass is over, and return those that have run.

    Args:
        senders: The one that has waited longest is first. Namespaces with several senders take turns.
        is_over: Returns whether it is too late to start another.
    """
    slots = asyncio.Semaphore(CONCURRENT_SENDERS)
    done: list[Sender] = []

    async def send(sender: Sender) -> None:
        async with slots:
            if not (done and is_over()):  # Every pass makes progress.
                await sender.send()
                done.append(sender)

    await asyncio.gather(*map(send, in_turns(senders, lambda sender: sender.tick.requests[0].namespace)))
    return done
