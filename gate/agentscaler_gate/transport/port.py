"""One HTTP listener of the gate. The ports for clients, for the egress proxy and for administration each have one.

A `Port` admits each request against the `Budget`, which is the memory that the gate's connections may use, and then
calls its handler. During a drain it can stop accepting connections while its requests continue.

If memory is short, a request normally gets status 503 at once. The listener of the egress proxy, through which the
agent calls model providers, lets the request wait instead, because a rejected call can fail a run that has started.

Example: the budget is 80 MiB, and each provider call counts 128 KiB. The agent sends 600 calls at once. When 56 MiB
(70%) are in use, further calls wait in order of arrival, and each starts when an earlier call has freed its memory.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final, Self, cast

from aiohttp import web

from agentscaler_gate.transport.address import Address
from agentscaler_gate.transport.budget import Budget
from agentscaler_gate.transport.connection import Connection
from agentscaler_gate.transport.cors import Cors
from agentscaler_gate.transport.limits import Limits
from agentscaler_gate.transport.sockets import configure

_REQUEST_FOLLOWS_SECONDS: Final = 1.0
"""When the listener shuts, a client that has just connected gets this long to send its request."""
_WAIT_ABOVE_SHARE: Final = 0.7
"""On a listener whose requests can wait for memory, they wait if more than this share of the budget is in use.

The rest of the budget is for the connections of the waiting requests, and for new runs.
"""
_BURST_SHARE: Final = 0.25
"""Requests wait for memory only if the listener's own requests use at least this share of the budget.

The end of those requests frees memory soon. Other memory, such as that of open streams, may stay in use for hours.
"""
_POLL_SECONDS: Final = 0.05
"""How often the first waiting request checks whether memory has become free."""
_BACKLOG: Final = 1024
"""The connections that the kernel queues until the gate accepts them. More than aiohttp's 128, to absorb a burst."""


Handler = Callable[[web.BaseRequest], Awaitable[web.StreamResponse]]


class _Server(web.Server):
    """Creates a `Connection` for each client. If the client disconnects, its handler is canceled."""

    def __init__(self, handler: Handler, limits: Limits, budget: Budget) -> None:
        super().__init__(handler, handler_cancellation=True)
        self._limits = limits
        self._budget = budget

    def __call__(self) -> Connection:
        return Connection(self, self._limits, self._budget)


def _listener(site: web.BaseSite) -> asyncio.Server:
    return cast("asyncio.Server", site._server)  # noqa: SLF001 (there is no public access)


async def _stop(site: web.BaseSite) -> None:
    """Stop accepting connections, and close the listener one iteration of the event loop later.

    asyncio creates the transport of a connection one iteration after it has accepted it. If the listener is closed by
    then, asyncio neither serves nor closes the connection, and the client waits until it times out.
    """
    for sock in _listener(site).sockets:
        asyncio.get_running_loop().remove_reader(sock.fileno())
    try:
        await asyncio.sleep(0)
    finally:
        await site.stop()


class Port:
    """Serves requests for the duration of its async context.

    Args:
        handler: Handles the requests that are within the limits.
        address: The address to listen on.
        budget: The memory that the connections may use.
        limits: The size limits and timeouts.
    """

    def __init__(self, handler: Handler, address: Address, budget: Budget, limits: Limits) -> None:
        self._handler = handler
        self._address = address
        self._budget = budget
        self._limits = limits
        self._requests_in_progress = 0
        self._memory_queue = asyncio.Lock()
        """Keeps the requests that wait for memory in order of arrival. The first of them holds the lock."""
        self._opening_or_closing = asyncio.Lock()
        self._cors = Cors()
        self._server = _Server(self._handle, limits, budget)
        self._runner = web.ServerRunner(self._server)

    async def __aenter__(self) -> Self:
        await self._runner.setup()
        await self.open()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._stop_listening()
        # Let the handlers of new connections start. aiohttp's cleanup would wait a minute for one that has not.
        await asyncio.sleep(0)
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
        await asyncio.shield(self._listen())  # a cancellation can leave a socket listening that nothing can close

    async def shut(self) -> None:
        """Refuse new connections and close idle ones. Requests in progress continue.

        aiohttp's `pre_shutdown` is not enough: it leaves idle connections open, and they drop the next request.
        """
        await self._stop_listening()
        await asyncio.sleep(_REQUEST_FOLLOWS_SECONDS)
        for connection in self._server.connections:
            if not cast("Connection", connection).busy:
                connection.force_close()

    async def _listen(self) -> None:
        async with self._opening_or_closing:
            if self.is_open:
                return
            site = web.TCPSite(self._runner, self._address.host or None, self._address.port, backlog=_BACKLOG)
            try:
                await site.start()
            except OSError:
                await site.stop()  # aiohttp registers a site before it binds the port
                raise
            for sock in _listener(site).sockets:
                configure(sock)

    async def _stop_listening(self) -> None:
        async with self._opening_or_closing:
            for site in self._runner.sites:
                await _stop(site)

    async def _handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Admit or reject a request, and let the handler serve an admitted one."""
        connection = cast("Connection", request.protocol)
        # If other requests are waiting, a new one waits behind them, even if some memory has just become free.
        if self._limits.memory_wait_seconds and (self._memory_queue.locked() or self._is_crowded()):
            connection.defer(request)
            await self._wait_for_memory()
        response: web.StreamResponse | None = connection.begin(request)
        if response is None:  # admitted
            self._requests_in_progress += 1
            try:
                response = await self._handler(request)
            finally:
                self._requests_in_progress -= 1
                connection.end()
        if (origin := request.headers.get("Origin")) is not None:
            if response.prepared:  # it has been streamed from upstream, and shows which origins are allowed
                self._cors.learn(origin, response)
            else:  # it is the gate's own, and needs the same CORS headers
                self._cors.apply(origin, response)
        return response

    def _is_crowded(self) -> bool:
        """Return whether memory is short, and the end of this listener's own requests will free some."""
        budget = self._budget
        request_bytes = self._limits.request_bytes
        is_burst = self._requests_in_progress * request_bytes >= _BURST_SHARE * budget.capacity_bytes
        return is_burst and not budget.has_room(request_bytes, _WAIT_ABOVE_SHARE)

    async def _wait_for_memory(self) -> None:
        """Wait in the order of arrival. After the timeout, the request is admitted or rejected like any other."""
        with suppress(TimeoutError):
            async with asyncio.timeout(self._limits.memory_wait_seconds), self._memory_queue:
                while self._is_crowded():  # noqa: ASYNC110 (buffers and connections free memory without an event)
                    await asyncio.sleep(_POLL_SECONDS)
