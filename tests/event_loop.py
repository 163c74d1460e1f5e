"""A pytest plugin with the event loop of all asynchronous tests.

The garbage collector raises a ResourceWarning for a connection that outlives its event loop. The warning fails
whichever test is running at that time. When this loop ends, it closes the connections that its servers have accepted.
It fails a test that leaves a client connection open.

A test with the marker `clock("virtual")` gets a loop whose clock skips idle time, and stands still while the machine is
busy. `time.monotonic` follows that clock. Such a test must not wait for another process or for a thread of its own.
`clock("real")` exempts one test of a file.
"""

from __future__ import annotations

import asyncio
import fcntl
import time
from asyncio.sslproto import SSLProtocolState
from selectors import EpollSelector

import pytest

from harness.virtual_time import VirtualLoop

STEP_SECONDS = 20e-6
"""The virtual duration of one iteration of the loop. Without it, a loop that never sleeps would stop the clock."""
SIOCOUTQNSD = 0x894B
"""Asks Linux how many bytes a socket has not sent yet."""

_real_monotonic = time.monotonic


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


class VirtualEventLoop(EventLoop, VirtualLoop):
    """The same loop on a virtual clock. Both ends of each connection must belong to it."""

    def __init__(self) -> None:
        super().__init__(1_000.0, has_sockets=True)

    def _run_once(self) -> None:
        self._skipper.now += STEP_SECONDS
        if self._is_waiting_for_kernel():
            EpollSelector.select(self._skipper, self._scheduled[0].when() - self.time())
        super()._run_once()

    def _is_waiting_for_kernel(self) -> bool:
        """Return whether idle time must really pass, because TCP's own timers can delay a large transfer."""
        is_idle = self._scheduled and not self._ready and not EpollSelector.select(self._skipper, 0)
        return bool(is_idle) and any(map(_has_unsent_data, self._transports.values()))

    def run_in_executor(self, _executor, function, *arguments):
        """Call the function at once, because the clock would not wait for a thread."""
        result = self.create_future()
        try:
            result.set_result(function(*arguments))
        except Exception as error:  # noqa: BLE001 (the future raises it)
            result.set_exception(error)
        return result


def _has_unsent_data(transport: asyncio.Transport) -> bool:
    connection = getattr(transport, "_sock", None)
    return connection is not None and any(fcntl.ioctl(connection, SIOCOUTQNSD, bytes(4)))


def is_clock_virtual() -> bool:
    """Return whether the caller runs in a `VirtualEventLoop`."""
    return isinstance(asyncio._get_running_loop(), VirtualEventLoop)


def _monotonic() -> float:
    return asyncio.get_running_loop().time() if is_clock_virtual() else _real_monotonic()


# Default arguments bind the clock when their module is imported, so a fixture would replace it too late.
time.monotonic = _monotonic


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "clock(kind): selects the 'virtual' or the 'real' clock of tests/event_loop.py")


def pytest_asyncio_loop_factories(item: pytest.Item) -> dict[str, type[EventLoop]]:
    marker = item.get_closest_marker("clock")
    kind = marker.args[0] if marker else "real"
    return {"asyncio": {"real": EventLoop, "virtual": VirtualEventLoop}[kind]}
