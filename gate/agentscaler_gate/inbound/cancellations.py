"""Applies MCP cancellations to calls that still wait for a worker.

MCP is the Model Context Protocol. A *call* is one of its JSON-RPC requests, such as a tool call, and a *session* is the
series of requests of one client, which share a session ID.

An MCP client cancels a call with a separate request, `notifications/cancelled`. The gate never queues that request, so
it overtakes a queued call. The agent would ignore the cancellation of a call that it has not seen, and run it later.

Invariant: a cancellation ends only a call of its own session. Different clients can use the same request ID.

Example: the call with ID 7 is queued when its session sends a cancellation with `requestId: 7`. The call leaves the
queue without reaching the agent, and its client gets status 202.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from agentscaler_gate.peers.session_keys import Session
from agentscaler_runtime.json_rpc import Message


class CanceledInQueueError(Exception):
    """The client canceled a call before it reached the agent."""


class Cancellations:
    """The queued calls that a cancellation can end."""

    def __init__(self) -> None:
        self._waits: dict[tuple[Session, str | int | None], asyncio.Timeout] = {}
        """By session and request ID. Each wait is a timeout without a deadline, which a cancellation makes expire."""

    @asynccontextmanager
    async def waiting(self, session: Session, call: Message) -> AsyncIterator[None]:
        """Let a cancellation of `call` interrupt the code in the context.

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
            if self._waits.get(key) is wait:  # a newer call may have reused the ID
                del self._waits[key]

    def apply(self, session: Session, messages: Sequence[Message]) -> None:
        """End the waits of the calls that these messages cancel."""
        for message in messages:
            if message.method != "notifications/cancelled" or not message.params:
                continue
            request_id = message.params.get("requestId")
            if request_id is not None and (wait := self._waits.pop((session, request_id), None)) is not None:
                wait.reschedule(0)  # a deadline in the past
