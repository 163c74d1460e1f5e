"""MCP cancellations of calls that still wait for a worker.

A cancellation is never queued, so it overtakes such a call. The agent would ignore it, and run the call later.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from agentscaler.gate.peers.sessions import Session
from agentscaler_runtime.json_rpc import Message


class CanceledInQueueError(Exception):
    """The client canceled a call before it reached the agent."""


class Cancellations:
    """The waiting calls of sessions. Without a session, the same ID can belong to different clients."""

    def __init__(self) -> None:
        self._waits: dict[tuple[Session, str | int | None], asyncio.Timeout] = {}

    @asynccontextmanager
    async def waiting(self, session: Session, call: Message) -> AsyncIterator[None]:
        """Let a cancellation end the context.

        Raises:
            CanceledInQueueError: A cancellation named the call.
        """
        key = session, call.id
        try:
            async with asyncio.timeout(None) as wait:
                self._waits[key] = wait
                yield
        except TimeoutError:
            raise CanceledInQueueError from None
        finally:
            if self._waits.get(key) is wait:
                del self._waits[key]

    def apply(self, session: Session, messages: Sequence[Message]) -> None:
        """End the waits of the calls that these messages cancel."""
        for each in messages:
            named = each.params.get("requestId") if each.method == "notifications/cancelled" and each.params else None
            if named is not None and (wait := self._waits.pop((session, named), None)) is not None:
                wait.reschedule(0)
