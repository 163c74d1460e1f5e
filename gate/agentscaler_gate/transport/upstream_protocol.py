"""The gate's side of a connection to an *upstream* server: the agent, the gate of another pod, or a model provider.

The classes extend aiohttp's client protocol in three ways that a proxy needs:

- They keep an *early response*. For example, a server answers a large upload with 413 and closes the connection.
  aiohttp would report only the failed write, so the client would get 502 instead of the 413.
- They report *interim responses*, such as 103 Early Hints, so that the gate can pass them on.
- They buffer as little as possible, because all buffers count against the gate's memory limit.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from contextlib import suppress
from contextvars import ContextVar
from typing import Any, Final

from aiohttp import ClientResponse, StreamReader
from aiohttp.client_proto import ResponseHandler
from aiohttp.connector import Connection
from aiohttp.http import RawResponseMessage

from agentscaler_gate.transport.sockets import cap_receive_buffer

_MAX_EARLY_RESPONSE_BYTES: Final = 65_536
"""The most bytes of an early response that are read from a connection that has failed."""

on_interim: Final[ContextVar[Callable[[RawResponseMessage], None] | None]] = ContextVar("on_interim", default=None)
"""Receives the interim responses, such as 103, to the requests that the current task sends. aiohttp drops them."""


class UpstreamProtocol(ResponseHandler):
    """Keeps an early response, reports interim responses, and buffers as little as possible."""

    on_interim: Callable[[RawResponseMessage], None] | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Pause the sender as soon as the kernel stops accepting data."""
        super().connection_made(transport)
        # With a limit of 0, asyncio's TLS transport would pause the sender even while its buffer is empty.
        if self.transport is not None and self._is_unencrypted:
            self.transport.set_write_buffer_limits(0)

    def connection_lost(self, exc: BaseException | None) -> None:
        """Read the response that preceded a reset."""
        if exc is not None:
            self._read_early_response()
        super().connection_lost(exc)

    def set_exception(self, exc: BaseException, *cause: Any, **named: Any) -> None:
        """Read the response that preceded a failed write."""
        if isinstance(exc, OSError):
            self._read_early_response()
        super().set_exception(exc, *cause, **named)

    def pause_reading(self) -> None:
        """Keep the kernel from buffering MiB of a provider's or peer's response for a client that does not read."""
        super().pause_reading()
        if self.transport is not None:
            cap_receive_buffer(self.transport)

    def feed_data(self, data: tuple[RawResponseMessage, StreamReader], size: int = 0) -> None:
        """Deliver a parsed response."""
        # The client gets 100 Continue from the gate itself, and 101 is the final response to an upgrade.
        if 102 <= data[0].code < 200 and self.on_interim is not None:
            self.on_interim(data[0])
        super().feed_data(data, size)

    def close(self) -> None:
        """Close the connection. Discard the rest of an upload, because the server may never read it.

        That applies only without TLS, where the limit of 0 makes `writing_paused` mean that unsent data is left. A TLS
        connection is always closed normally.
        """
        if self.transport is not None and not self.upgraded and self._is_unencrypted and self.writing_paused:
            self.abort()  # a normal close would keep the socket open until the unsent data is sent
        super().close()

    @property
    def _is_unencrypted(self) -> bool:
        """Whether the connection is open and does not use TLS, so that the socket carries the HTTP bytes themselves."""
        return self.transport is not None and self.transport.get_extra_info("sslcontext") is None

    def _read_early_response(self) -> None:
        """Read what the kernel still has.

        A server that rejects an upload can respond and close without reading it. The next write then fails, and asyncio
        closes the socket without reading the response.
        """
        if self.transport is not None and self._is_unencrypted and not self.is_eof():
            with suppress(OSError):
                if data := os.read(self.transport.get_extra_info("socket").fileno(), _MAX_EARLY_RESPONSE_BYTES):
                    self.data_received(data)


class SingleUseProtocol(UpstreamProtocol):
    """A connection that the gate closes after one response, although the request has no `Connection: close`.

    With that header, a server may mark the end of a stream only by closing the connection. The gate could then not
    distinguish a complete stream from one that a crash has cut off.
    """

    @property
    def should_close(self) -> bool:
        """Whether the connection must not return to the pool."""
        return True


class UpstreamResponse(ClientResponse):
    """A response that passes its interim responses to the callback that the current task has set in `on_interim`."""

    async def start(self, connection: Connection) -> ClientResponse:
        """Wait for the final response."""
        protocol = connection.protocol
        assert isinstance(protocol, UpstreamProtocol)
        protocol.on_interim = on_interim.get()
        try:
            return await super().start(connection)
        finally:
            protocol.on_interim = None
