"""A model provider's response that several clients read while it arrives.

If the agent makes identical calls at the same time, the gate's response cache sends only one to the provider. Each of
the calls is then a *reader* of that one response, with its own position in the body.

Example: reader A has got the first 10 KiB of a stream when an identical call arrives. That call becomes reader B, gets
the 10 KiB from the buffer, and then follows the stream. If A disconnects, the stream continues for B.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import contextmanager
from typing import Final

from aiohttp import ClientResponse, web

from agentscaler_gate.egress.body import BufferPool
from agentscaler_gate.egress.token_usage import TokenUsage
from agentscaler_gate.transport.http import PIECE_BYTES, ProxiedResponse, delimiting_close

MAX_RESPONSE_BYTES: Final = 4 * 2**20
"""Maximum size of a response that is kept for later readers and for the cache."""
MAX_SILENCE_SECONDS: Final = 30.0
"""A call whose provider has been silent for longer may be hung, so no further reader joins it."""


class SharedResponse:
    """The `Recipient` of a call that outlives any one client.

    It keeps the whole body while that fits, so that readers can join late. After that, it keeps only the part that some
    reader still needs, and the slowest reader sets the pace.

    Attributes:
        head: The status and headers, once they have arrived.
        content: The buffered part of the body.
        whole: Whether `content` begins at the start of the body.
        ended: Whether the provider has ended the response properly.
        broken: Whether the provider has broken off the response.
        tokens: The token counts in the response.
    """

    def __init__(self, pool: BufferPool) -> None:
        self.head: web.StreamResponse | None = None
        self.content = bytearray()
        self.whole = True
        self.ended = False
        self.broken = False
        self.tokens = TokenUsage()
        self._pool = pool
        self._closed = False
        self._has_lost_reader = False
        self._heard_at = time.monotonic()
        """When the provider last sent something. Before that, when the call began."""
        self._dropped_bytes = 0
        """How many bytes have been removed from the start of `content`."""
        self._offsets: dict[object, int] = {}
        """For each reader, how many bytes of the body it has read."""
        self._changed = asyncio.Event()

    @property
    def gone(self) -> bool:
        """Whether all readers have left."""
        return not self._offsets

    @property
    def joinable(self) -> bool:
        """Whether a new reader may share this response.

        A reader that has left may have timed out. If its retry could join, clients that retry in turn would keep a hung
        call alive forever.
        """
        may_be_hung = self._has_lost_reader or time.monotonic() - self._heard_at >= MAX_SILENCE_SECONDS
        return self.whole and not may_be_hung

    @property
    def begun(self) -> bool:
        """Whether the status and headers have arrived."""
        return self.head is not None

    async def deliver(
        self, head: ProxiedResponse, first: bytes, rest: ClientResponse, read: Callable[[bytes], None]
    ) -> None:
        """Publish the provider's response."""
        connection_close = delimiting_close(rest)
        self.head = head
        await self._append(first)
        while piece := await rest.content.readany():
            read(piece)
            await self._append(piece)
        # If only the close of the connection ends the body, a reset means that it is incomplete. `result` then raises.
        if connection_close is not None and connection_close.done():
            connection_close.result()
        self.ended = True

    async def refuse(self, error: web.Response) -> None:
        """Publish an error response of the gate."""
        assert isinstance(error.body, bytes)
        self.head = error
        await self._append(error.body)
        self.ended = True

    def abort(self) -> None:
        """Record that the provider broke off the response."""
        self.broken = True

    def close(self) -> None:
        """Tell the readers that nothing more will arrive."""
        self._closed = True
        self._notify()

    @contextmanager
    def reader(self) -> Iterator[object]:
        """Register a reader at the start of the body."""
        reader = object()
        self._offsets[reader] = 0
        try:
            yield reader
        finally:
            del self._offsets[reader]
            self._has_lost_reader = True
            self._drop_read_part()

    def release(self) -> None:
        """Free the buffer. Call this when no reader is left."""
        self.whole = False
        self._drop_read_part()

    async def wait_for_head(self) -> web.StreamResponse | None:
        """Return the status and headers, or None if the call ended without a response."""
        while self.head is None and not self._closed:
            await self._changed.wait()
        return self.head

    async def pieces(self, reader: object) -> AsyncIterator[bytes]:
        """Yield the body to one reader as it arrives. Afterwards, `ended` tells whether it was complete."""
        while True:
            start = self._offsets[reader] - self._dropped_bytes
            if piece := bytes(self.content[start : start + PIECE_BYTES]):
                self._offsets[reader] += len(piece)
                self._drop_read_part()
                yield piece
            elif self._closed:
                return
            else:
                await self._changed.wait()

    async def _append(self, piece: bytes) -> None:
        """Add a chunk. Once the body no longer fits, wait until all readers have read the buffer, which bounds it."""
        self._heard_at = time.monotonic()
        self.tokens.read(piece)
        free_bytes = min(self._pool.free_bytes, MAX_RESPONSE_BYTES - len(self.content))
        if len(piece) > free_bytes:
            self.whole = False
        self.content += piece
        self._pool.used_bytes += len(piece)
        self._notify()
        while not self.whole and self.content:
            await self._changed.wait()

    def _drop_read_part(self) -> None:
        """Free the bytes that every reader has read, unless the whole body is being kept."""
        if self.whole:
            return
        # The slowest reader decides. Without a reader, the whole buffer is freed.
        size = min((offset - self._dropped_bytes for offset in self._offsets.values()), default=len(self.content))
        del self.content[:size]
        self._dropped_bytes += size
        self._pool.used_bytes -= size
        self._notify()

    def _notify(self) -> None:
        """Wake the tasks that wait for a change at this moment. A task that waits later needs the next change."""
        self._changed.set()
        self._changed.clear()
