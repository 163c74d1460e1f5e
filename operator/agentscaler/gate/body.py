"""Buffering of request bodies, so that a call can be retried."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Final, Self

from aiohttp import web

from agentscaler.gate.http import body_of

KEPT_BYTES: Final = 8 * 2**20
"""Maximum buffered size of one body."""
_ALL_KEPT_BYTES: Final = 32 * 2**20


class Room:
    """The buffer space that all request bodies share."""

    def __init__(self) -> None:
        self.free_bytes = _ALL_KEPT_BYTES


class Body:
    """A request body that uses buffer space for the duration of the context.

    If the body is too large, only its beginning is buffered. The rest stays with the sender and can be forwarded once.
    """

    def __init__(self, request: web.BaseRequest, room: Room) -> None:
        self._coming = body_of(request)
        self._room = room
        self._pieces: list[bytes] = []
        self._bytes = 0
        self.whole = False

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._room.free_bytes += self._bytes

    async def keep(self) -> None:
        """Read the body into the buffer until it ends or the space runs out."""
        async for piece in self._coming:
            self._pieces.append(piece)
            self._bytes += len(piece)
            self._room.free_bytes -= len(piece)
            if self._bytes > KEPT_BYTES or self._room.free_bytes < 0:
                return
        self.whole = True

    async def pieces(self) -> AsyncIterator[bytes]:
        """Yield the body from its beginning."""
        for piece in self._pieces:
            yield piece
        async for piece in self._coming:
            yield piece
