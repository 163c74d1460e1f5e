"""A pytest plugin with the event loop of all asynchronous tests.

The garbage collector raises a ResourceWarning for a connection that outlives its event loop. The warning fails
whichever test is running at that time. When this loop ends, it closes the connections that its servers have accepted.
It fails a test that leaves a client connection open.
"""

from __future__ import annotations

import asyncio
from asyncio.sslproto import SSLProtocolState


class EventLoop(asyncio.SelectorEventLoop):
    """An event loop that closes leaked connections when it ends."""

    async def _accept_connection2(self, protocol_factory, connection, extra, tls, server, *timeouts, **options):
        # asyncio leaks a connection if the server closes between `accept()` and this step.
        if server.is_serving():
            await super()._accept_connection2(protocol_factory, connection, extra, tls, server, *timeouts, **options)
        else:
            connection.close()

    def close(self) -> None:
        """Close the loop, and fail if a test has left a connection open that it made itself.

        Accepted connections are exempt, because another process can connect at any time. A server that is left open
        is still reported, by the warning for its listening socket.
        """
        if self.is_closed():
            return
        remaining = [each for each in self._transports.values() if getattr(each, "_sock", None)]
        leaked = [each.get_extra_info("peername") for each in remaining if not (each._server or _is_closing(each))]
        for transport in remaining:
            transport.abort()
        self.run_until_complete(asyncio.sleep(0))
        super().close()
        assert not leaked, f"The test left connections to {leaked} open. Close them."


def _is_closing(transport: asyncio.Transport) -> bool:
    # A TLS connection that was closed keeps its transport open until the peer has replied.
    tls_state = getattr(transport.get_protocol(), "_state", None)
    return transport.is_closing() or tls_state in (SSLProtocolState.FLUSHING, SSLProtocolState.SHUTDOWN)


def pytest_asyncio_loop_factories() -> dict[str, type[EventLoop]]:
    return {"asyncio": EventLoop}
