"""Detects a client that disconnects while its run is queued, so that the agent does not execute the run in vain.

A server normally notices a disconnect when it reads the end of the input. But the gate reads only the start of a queued
run's body, to save memory. With a large body, it never reaches the end of the input. Two checks replace that:

- If the kernel has received the whole body, it has also received the client's close, and the gate can ask for it.
- Otherwise the close is stuck behind the rest of the body, on the client's host. That host resets the connection when
  it receives data. The gate therefore sends a *probe*: one byte of the status line, ahead of the response.

Invariant: a client that is still connected receives exactly what it would have received without probes. Every response
starts with the same nine bytes, such as `HTTP/1.1` and a space, and the gate later omits those that it has sent.

Example: a run with a body of 10 MB is queued. The gate sends `H` after 1 s and `T` after 2 s. The client disconnects at
3 s. The second `T`, at 4 s, causes a reset, and the gate removes the run from the queue.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from typing import Any, Final, cast

from aiohttp import web

from agentscaler_gate.transport.sockets import peer_closed, unread_bytes

_CHECK_SECONDS: Final = 0.25
"""How often the gate asks the kernel whether the client has closed the connection."""
_FIRST_PROBE_SECONDS: Final = 1.0
"""The wait before the first probe. There are only nine bytes, so the probes follow at 2, 4, 8 s and so on.

The ninth byte is kept for a last probe, just before the run starts.
"""
_RESET_SECONDS: Final = 0.01
"""How long a reset may take to arrive. This is several round trips within a cluster."""


@asynccontextmanager
async def watched_in_queue(request: web.BaseRequest) -> AsyncIterator[None]:
    """Cancel the request's handler if its client disconnects during the context, or is gone at its end."""
    watch = _Watch(request)
    try:
        yield
    finally:
        watch.stop()
    await watch.confirm()


class _Watch:
    """Checks the connection of one queued request periodically, from its creation until `stop`."""

    def __init__(self, request: web.BaseRequest) -> None:
        self._request = request
        self._loop = asyncio.get_running_loop()
        self._started_at = self._loop.time()
        self._probe_after_seconds = _FIRST_PROBE_SECONDS
        self._timer = self._loop.call_later(_CHECK_SECONDS, self._check)

    def stop(self) -> None:
        self._timer.cancel()

    async def confirm(self) -> None:
        """At the end of the wait, check once more, and cancel the handler if the client has left."""
        # After a very short wait, the client has hardly had time to leave, and a probe would only delay the run.
        if self._loop.time() - self._started_at < _CHECK_SECONDS:
            return
        if self._probe(saved_bytes=0):
            await asyncio.sleep(_RESET_SECONDS)
        if self._abort_if_closed():
            raise asyncio.CancelledError

    def _check(self) -> None:
        self._timer = self._loop.call_later(_CHECK_SECONDS, self._check)
        if self._loop.time() - self._started_at >= self._probe_after_seconds:
            self._probe_after_seconds *= 2
            self._probe(saved_bytes=1)  # the last byte is for `confirm`
        self._abort_if_closed()

    def _abort_if_closed(self) -> bool:
        """Abort the connection if the client has closed it, and return whether the connection is gone."""
        transport = self._request.transport
        if transport is not None and peer_closed(transport):
            transport.abort()
        return transport is None or transport.is_closing()

    def _probe(self, *, saved_bytes: int) -> bool:
        """Send the next byte of the status line if a close could be hidden, and return whether it was sent.

        `saved_bytes` is the number of bytes to leave for later probes.
        """
        request = self._request
        transport = request.transport
        if transport is None or transport.is_closing() or transport.is_reading():
            return False  # while the gate is reading, it sees a close by itself
        arrived_bytes = request.content.total_bytes + unread_bytes(transport)
        has_whole_body_arrived = arrived_bytes >= (request.content_length or float("inf"))  # never if it has no length
        if has_whole_body_arrived:
            return False  # a close would have reached the kernel too
        # The first probe wraps the transport through which aiohttp will write the response.
        wrapper = transport if isinstance(transport, _EarlyStatusLine) else _EarlyStatusLine(request, transport)
        request.protocol.transport = cast("asyncio.Transport", wrapper)
        return wrapper.send_next(saved_bytes)


class _EarlyStatusLine:
    """Wraps a connection's transport until the response starts, and removes the bytes that probes have already sent."""

    def __init__(self, request: web.BaseRequest, transport: asyncio.Transport) -> None:
        self._protocol = request.protocol
        self._transport = transport
        self._prefix = f"HTTP/{request.version.major}.{request.version.minor} ".encode()
        self._sent_bytes = 0

    def __getattr__(self, name: str) -> Any:
        return getattr(self._transport, name)

    def send_next(self, saved_bytes: int) -> bool:
        """Send one more byte, unless only `saved_bytes` are left. Return whether it was sent."""
        if self._sent_bytes + saved_bytes >= len(self._prefix):
            return False
        self._transport.write(self._prefix[self._sent_bytes : self._sent_bytes + 1])
        self._sent_bytes += 1
        return True

    def write(self, data: bytes) -> None:
        """Write the start of the response without the bytes that were sent, and remove this wrapper."""
        sent_bytes = self._sent_bytes
        self._sent_bytes = 0
        if self._protocol.transport is not None:
            self._protocol.transport = self._transport
        self._transport.write(data[sent_bytes:])

    def writelines(self, pieces: Iterable[bytes]) -> None:
        self.write(b"".join(pieces))
