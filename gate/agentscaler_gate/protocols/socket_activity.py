"""The activity of a WebSocket that the gate sees only as bytes."""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Callable

from agentscaler_gate.protocols.frames import Frames
from agentscaler_runtime.socket_activity import HEARTBEAT_BYTES, IDLE_SECONDS, REPLY_SECONDS, MessageActivity

__all__ = ["IDLE_SECONDS", "REPLY_SECONDS", "SocketActivity"]


class SocketActivity(MessageActivity):
    """Tracks the frames of one WebSocket.

    Attributes:
        from_client: Must be fed the bytes that the client sends.
        from_agent: Must be fed the bytes that the agent sends.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        super().__init__(clock)
        self.from_client = Frames(self.client_sent)
        self.from_agent = Frames(self.agent_sent)
        self._on_reply: Callable[[], None] | None = None

    async def outwait_opening(self, patience_seconds: float, on_reply: Callable[[], None]) -> float:
        """Wait for the first silence, and then only `patience_seconds` for a reply. Return the time waited in vain.

        A login or a subscription often gets no reply. `on_reply` is called if one comes after all, however late.
        """
        while (left := max(self._opened_at, self.message_at) + IDLE_SECONDS - self._clock()) > 0:  # noqa: ASYNC110
            await asyncio.sleep(max(left, IDLE_SECONDS / 8))
        if not self.is_active:
            return 0.0
        self._on_reply = on_reply
        self._woken.clear()
        try:
            async with asyncio.timeout(patience_seconds):
                await self._woken.wait()
        except TimeoutError:
            self._reply_until = -math.inf
            return patience_seconds
        return 0.0

    def client_sent(self, size: int, new: bool = True) -> None:
        """Record a message of the client. What the agent sends next is no reply to the opening one."""
        if size > HEARTBEAT_BYTES:
            self._on_reply = None
        super().client_sent(size, new)

    def agent_sent(self, size: int, new: bool = True) -> None:
        """Record a message of the agent."""
        super().agent_sent(size, new)
        if self._on_reply is not None and self.asked_at == -math.inf:
            self._on_reply()
            self._on_reply = None
