"""The activity of a WebSocket that the gate sees only as bytes."""

from __future__ import annotations

import time
from collections.abc import Callable

from agentscaler.gate.protocols.frames import Frames
from agentscaler_runtime.socket_activity import IDLE_SECONDS, REPLY_SECONDS, MessageActivity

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
