"""The distinction between a WebSocket that carries work and one that is only open."""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Callable
from typing import Final

from agentscaler.gate.frames import Frames

IDLE_SECONDS: Final = 2.0
"""A connection is idle after this long without a message."""
REPLY_SECONDS: Final = 30.0
"""How long a connection stays active while a message of the client has no reply."""
HEARTBEAT_BYTES: Final = 64
"""Up to two messages of at most this size, with silence around them, are a heartbeat of the application. Socket.IO and
GraphQL clients send these as data, because browsers cannot send ping frames."""


class SocketActivity:
    """Tracks the messages of one WebSocket. The connection is active when it opens.

    Attributes:
        from_client: Must be fed the bytes that the client sends.
        from_agent: Must be fed the bytes that the agent sends.
        message_at: When the last message arrived that was not a heartbeat, or minus infinity.
        asked_at: When the client sent a message that still has no reply, or minus infinity.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self.from_client = Frames(self._client_sent)
        self.from_agent = Frames(self._agent_sent)
        self._opened_at = clock()
        self.message_at = self.asked_at = self._frame_at = -math.inf
        self._reply_until = -math.inf
        self._burst = 0
        self._woken = asyncio.Event()

    @property
    def is_active(self) -> bool:
        """Whether the connection counts as a run."""
        return self._clock() < max(self._opened_at + IDLE_SECONDS, self.message_at + IDLE_SECONDS, self._reply_until)

    async def wait_idle(self) -> None:
        """Wait until the connection is idle."""
        while self.is_active:  # noqa: ASYNC110 (time passing is not an event)
            await asyncio.sleep(IDLE_SECONDS / 8)

    async def wait_active(self) -> None:
        """Wait until the connection is active."""
        while not self.is_active:
            self._woken.clear()
            await self._woken.wait()

    def _client_sent(self, size: int, new: bool) -> None:
        follows = self._clock() - self._frame_at < IDLE_SECONDS
        self._count(size, new)
        if size > HEARTBEAT_BYTES:
            self.asked_at = self._clock()
            self._reply_until = self.asked_at + REPLY_SECONDS
        elif not follows and self.asked_at == -math.inf:  # not a pong, and not a heartbeat that is never answered
            self.asked_at = self._clock()

    def _agent_sent(self, size: int, new: bool) -> None:
        # The agent's own heartbeat is not a reply. A short message right after the client's is one.
        if self._count(size, new) or self._clock() - self.asked_at < IDLE_SECONDS:
            self.asked_at = self._reply_until = -math.inf

    def _count(self, size: int, new: bool) -> bool:
        """Record a message, and return whether it is more than a heartbeat."""
        now = self._clock()
        self._burst = (self._burst if now - self._frame_at < IDLE_SECONDS else 0) + new
        self._frame_at = now
        if size <= HEARTBEAT_BYTES and self._burst <= 2:
            return False
        self.message_at = now
        self._woken.set()
        return True
