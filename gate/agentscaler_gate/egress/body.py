"""Buffers the request bodies of the agent's calls to model providers, so that the egress proxy can retry them.

A body can be read from the agent's connection only once, so a retry needs a copy. All copies share a fixed number of
bytes. A body that does not fit is still forwarded, but cannot be sent a second time.
"""

from __future__ import annotations

import time
from collections.abc import AsyncIterator
from typing import Final, Self

from aiohttp import web

from agentscaler_gate.transport.http import PIECE_BYTES, body_of

MAX_BODY_BYTES: Final = 8 * 2**20
"""Maximum buffered size of one body. It keeps a single upload from taking the space of all other calls."""
ALL_BODIES_BYTES: Final = 24 * 2**20
"""Maximum buffered size of all bodies together. It is a part of the sidecar's memory limit."""


class BufferPool:
    """A number of bytes that several buffers share."""

    def __init__(self, total_bytes: int) -> None:
        self._total_bytes = total_bytes
        self.used_bytes = 0

    @property
    def free_bytes(self) -> int:
        """The number of bytes that no buffer uses."""
        return max(0, self._total_bytes - self.used_bytes)


class Body:
    """A request body. It uses the pool until its context ends, or until `release`.

    If the body does not fit into the pool, its unread part is streamed from the agent's connection during the attempt.

    Attributes:
        content: The part that has been buffered.
        whole: Whether `content` is the entire body.
        can_be_sent: Whether no part of the body has been lost to an earlier attempt.
        sent_at: When an attempt last sent the end of `content`, on the monotonic clock.
    """

    def __init__(self, request: web.BaseRequest, pool: BufferPool) -> None:
        self._unread = body_of(request)
        self._length = request.content_length if request.body_exists else 0
        """The size in bytes that the request announces, or None for a chunked body."""
        self._pool = pool
        self._charged_bytes = 0
        """How much of the pool this body uses."""
        self.content = bytearray()
        self.whole = False
        self.can_be_sent = True
        self.sent_at = 0.0
        self._detached = False

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if not self._detached:
            self.release()

    @property
    def lacks_space(self) -> bool:
        """Whether the body does not fit into the pool now, but would if other bodies were released."""
        return self._pool.free_bytes < (self._length or 0) <= MAX_BODY_BYTES

    async def buffer(self) -> None:
        """Read the body into memory if it fits."""
        if self._length is None:
            await self._buffer_unknown_length()
        elif self._length <= MAX_BODY_BYTES and not self.lacks_space:
            # Reserve the whole size first. Otherwise concurrent uploads could fill the pool with partial bodies, none
            # of which could be retried.
            self._charge(self._length)
            self.content = bytearray(self._length)
            filled = 0
            async for piece in self._unread:
                self.content[filled : filled + len(piece)] = piece
                filled += len(piece)
            self.whole = True

    async def pieces(self) -> AsyncIterator[bytes]:
        """Yield the body from its beginning."""
        content = self.content
        for start in range(0, len(content), PIECE_BYTES):
            yield bytes(content[start : start + PIECE_BYTES])
        self.sent_at = time.monotonic()
        if not self.whole:  # the rest comes from the agent's connection, so no later attempt can have it
            self.can_be_sent = False
            async for piece in self._unread:
                yield piece

    def detach(self) -> None:
        """Keep the buffer beyond the context, for a call that outlives its client. The caller must call `release`."""
        self._detached = True

    def release(self) -> None:
        """Free the buffer, because the call will not be sent again. Calling this twice is harmless."""
        self._charge(-self._charged_bytes)
        self.content = bytearray()
        self.can_be_sent = False

    async def _buffer_unknown_length(self) -> None:
        """Read a chunked body until it ends, the pool is full, or it exceeds the maximum size."""
        while self._pool.free_bytes > 0 and len(self.content) <= MAX_BODY_BYTES:
            piece = await anext(self._unread, None)
            if piece is None:
                self.whole = True
                return
            self._charge(len(piece))
            self.content += piece

    def _charge(self, size_bytes: int) -> None:
        self._charged_bytes += size_bytes
        self._pool.used_bytes += size_bytes
