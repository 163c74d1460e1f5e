"""The distinction between a WebSocket that carries work and one that is only open."""

import asyncio
import math
import time
from collections.abc import Callable
from typing import Final

IDLE_SECONDS: Final = 2.0
"""A connection is idle after this long without a message."""
REPLY_SECONDS: Final = 30.0
"""How long a connection stays active while a message of the client has no reply."""
HEARTBEAT_BYTES: Final = 64
"""Up to two messages of at most this size, with silence around them, are a heartbeat of the application. Socket.IO and
GraphQL clients send these as data, because browsers cannot send ping frames."""
_HEARTBEAT_HANDLING_SECONDS: Final = 0.25
"""A handler that takes longer than this for a short message is doing work."""


class MessageActivity:
    """Tracks the messages of one WebSocket. The connection is active when it opens.

    Attributes:
        message_at: When the last message arrived that was not a heartbeat, or minus infinity.
        asked_at: When the client sent a message that still has no reply, or minus infinity.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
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

    def client_sent(self, size: int, new: bool = True) -> None:
        """Record a message of the client, or more of its last one if `new` is false."""
        follows = self._clock() - self._frame_at < IDLE_SECONDS
        self._count(size, new)
        if size > HEARTBEAT_BYTES:
            self.asked_at = self._clock()
            self._reply_until = self.asked_at + REPLY_SECONDS
        elif not follows and self.asked_at == -math.inf:  # not a pong, and not a heartbeat that is never answered
            self.asked_at = self._clock()

    def agent_sent(self, size: int, new: bool = True) -> None:
        """Record a message of the agent, or more of its last one if `new` is false."""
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


class HandlerActivity(MessageActivity):
    """The activity of a WebSocket whose handler is visible. It also lasts until the handler awaits a message."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        super().__init__(clock)
        self._handling_since = math.inf

    @property
    def is_active(self) -> bool:
        """Whether the connection counts as a run."""
        return super().is_active or self._clock() > self._handling_since + _HEARTBEAT_HANDLING_SECONDS

    async def wait_active(self) -> None:
        """Wait until the connection is active."""
        while not self.is_active:
            self._woken.clear()
            if self._handling_since == math.inf:
                await self._woken.wait()
            else:
                await asyncio.sleep(_HEARTBEAT_HANDLING_SECONDS / 8)

    def handling(self) -> None:
        """Record that the handler has received a message or the connection itself."""
        self._handling_since = self._clock()
        self._woken.set()

    def handled(self) -> None:
        """Record that the handler is waiting for the next message."""
        self._handling_since = math.inf
