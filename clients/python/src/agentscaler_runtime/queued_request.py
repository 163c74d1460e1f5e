"""Detection of ASGI clients that disconnect while their run is queued."""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, MutableMapping
from contextlib import asynccontextmanager
from typing import Any, Final

READ_AHEAD_BYTES: Final = 262_144
"""Reading stops after this much of a body, so that a full queue uses little memory."""

Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]


class QueuedRequest:
    """Reads a request ahead of the application, because an ASGI server reports a disconnect only after the body."""

    def __init__(self, receive: Receive) -> None:
        self._receive = receive
        self._messages: deque[Message] = deque()
        self._reader: asyncio.Task[None] | None = None
        self._wait: asyncio.Timeout | None = None
        self._started = False

    @asynccontextmanager
    async def watched(self) -> AsyncIterator[None]:
        """Watch the client for the duration of the context. Call `close` when the request has ended.

        Raises:
            TimeoutError: The client has disconnected.
        """
        async with asyncio.timeout(None) as wait:
            self._wait = wait
            self._reader = asyncio.create_task(self._read_ahead())
            try:
                yield
            finally:
                self._wait = None
                if not self._started:  # otherwise it finishes its `receive`, which could lose a message if canceled
                    self.close()

    async def receive(self) -> Message:
        """Return the next message, starting with those that were read ahead."""
        if not self._messages and self._reader is not None:
            if not self._reader.done():
                await asyncio.wait([self._reader])
            self._reader.result()
        return self._messages.popleft() if self._messages else await self._receive()

    def close(self) -> None:
        """Stop reading."""
        if self._reader is not None:
            self._reader.cancel()
            self._reader = None

    async def _read_ahead(self) -> None:
        self._started = True
        size, more = 0, True
        while self._wait is not None and (size < READ_AHEAD_BYTES or not more):
            message = await self._receive()
            self._messages.append(message)
            if message["type"] == "http.disconnect" and self._wait is not None:
                self._wait.reschedule(0)
                return
            if not more:
                return
            size += len(message.get("body", b""))
            more = message.get("more_body", False)
