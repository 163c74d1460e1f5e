"""An HTTP listener of the gate."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, Self

from aiohttp import web

from agentscaler.gate.address import Address
from agentscaler.gate.http import LONGEST_HEADER, MOST_HEADERS, PIECE_BYTES

KEEPALIVE_SECONDS: Final = 620.0
"""Longer than the idle timeout of load balancers (ten minutes at most), so that the gate never closes a connection just
as a request arrives."""
_REQUEST_FOLLOWS_SECONDS: Final = 1.0
"""Time that a client that has just connected gets to send its request."""


class Port:
    """Serves requests for the duration of its async context."""

    def __init__(self, handler: Callable[[web.BaseRequest], Awaitable[web.StreamResponse]], address: Address) -> None:
        self._handler = handler
        self._address = address
        self._busy: set[asyncio.BaseProtocol] = set()
        self._server = web.Server(
            self._handle,
            access_log=None,
            auto_decompress=False,
            handler_cancellation=True,
            keepalive_timeout=KEEPALIVE_SECONDS,
            max_line_size=LONGEST_HEADER,
            max_field_size=LONGEST_HEADER,
            max_headers=MOST_HEADERS,
            read_bufsize=PIECE_BYTES,
        )
        self._runner = web.ServerRunner(self._server)

    async def __aenter__(self) -> Self:
        await self._runner.setup()
        await self.open()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._runner.cleanup()

    @property
    def is_open(self) -> bool:
        """Whether the listener accepts new connections."""
        return bool(self._runner.sites)

    async def open(self) -> None:
        """Start listening, unless it is listening already.

        Raises:
            OSError: The port is in use.
        """
        if not self.is_open:
            await web.TCPSite(self._runner, self._address.host or None, self._address.port, backlog=1024).start()

    async def shut(self) -> None:
        """Refuse new connections and close idle ones. Requests in progress continue.

        aiohttp's `pre_shutdown` is not enough: it leaves idle connections open, and they drop the next request.
        """
        for site in self._runner.sites:
            await site.stop()
        await asyncio.sleep(_REQUEST_FOLLOWS_SECONDS)
        for connection in self._server.connections:
            if connection not in self._busy:
                connection.force_close()

    async def _handle(self, request: web.BaseRequest) -> web.StreamResponse:
        self._busy.add(request.protocol)
        try:
            return await self._handler(request)
        finally:
            self._busy.discard(request.protocol)
