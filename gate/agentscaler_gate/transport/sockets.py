"""Sets the options of the gate's TCP sockets, and asks the kernel about their state.

The kernel's socket buffers count against the memory limit of the gate's container, and Linux lets each grow to several
MiB. A few dozen slow clients could then get the gate OOMKilled. Most functions here therefore keep buffers small.
"""

from __future__ import annotations

import asyncio
import fcntl
import select
import socket
import sys
import termios
from asyncio import selector_events, sslproto
from asyncio.trsock import TransportSocket
from contextlib import suppress
from typing import Final

_UNSENT_BYTES: Final = 32_768
"""The most data that may wait in the kernel to be sent. Linux would buffer up to 4 MiB for a peer that does not read.

Data in transit does not count, so the limit does not slow down a transfer.
"""
_LOCAL_RECEIVE_BYTES: Final = 49_152
"""The receive buffer of a connection within the host. Linux doubles this value.

Other connections start without a fixed size, because a small buffer would slow them down if their round trip is long.
"""
_BULK_RECEIVE_BYTES: Final = 212_992
"""The fixed receive buffer of a connection that carries much data. It is the most that Linux allows by default.

It is enough for about 6 MB/s at a round trip of 50 ms.
"""
_KEEPALIVE_SECONDS: Final = 60
"""The silence after which TCP sends a keep-alive packet.

A call to a model can be silent for minutes, and NAT gateways would drop such a connection.
"""
_KEEPALIVE_PACKETS: Final = 5
"""The number of unanswered keep-alive packets, one per `_KEEPALIVE_SECONDS`, after which TCP closes the connection."""


def configure(sock: socket.socket | TransportSocket, *, local: bool = False) -> None:
    """Limit a socket's buffers and enable TCP keep-alive. Options that the platform lacks are skipped.

    Args:
        sock: A TCP socket. The connections of a listening socket inherit its options.
        local: Whether the peer is on the same host.
    """
    options = [
        (socket.IPPROTO_TCP, "TCP_NOTSENT_LOWAT", _UNSENT_BYTES),
        (socket.SOL_SOCKET, "SO_KEEPALIVE", 1),
        (socket.IPPROTO_TCP, "TCP_KEEPIDLE", _KEEPALIVE_SECONDS),
        (socket.IPPROTO_TCP, "TCP_KEEPALIVE", _KEEPALIVE_SECONDS),  # the name of TCP_KEEPIDLE on macOS
        (socket.IPPROTO_TCP, "TCP_KEEPINTVL", _KEEPALIVE_SECONDS),
        (socket.IPPROTO_TCP, "TCP_KEEPCNT", _KEEPALIVE_PACKETS),
    ]
    if local:
        options.append((socket.SOL_SOCKET, "SO_RCVBUF", _LOCAL_RECEIVE_BYTES))
        # The gate opens a new connection to the agent for each request. A closed one normally blocks its local port for
        # 60 s in the state TIME_WAIT, so 470 requests per second would use up Linux's 28,000 ports. This option skips
        # that state once the peer has received all data and the close.
        options.append((socket.IPPROTO_TCP, "TCP_LINGER2", -1))
    for level, name, value in options:
        with suppress(AttributeError, OSError):
            sock.setsockopt(level, getattr(socket, name), value)


def fix_receive_buffer(transport: asyncio.BaseTransport) -> None:
    """Stop the kernel from growing the receive buffer of a connection that carries a large upload."""
    with suppress(OSError):
        transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _BULK_RECEIVE_BYTES)


def cap_receive_buffer(transport: asyncio.BaseTransport) -> None:
    """Give the receive buffer a fixed size if the kernel has already grown it beyond `_BULK_RECEIVE_BYTES`."""
    with suppress(OSError):
        size = transport.get_extra_info("socket").getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF)
        if size > 2 * _BULK_RECEIVE_BYTES:  # Linux reports twice the size that a program sets
            fix_receive_buffer(transport)


def unread_bytes(transport: asyncio.BaseTransport) -> int:
    """Return the number of bytes that the kernel has received and the gate has not read."""
    try:
        count = fcntl.ioctl(transport.get_extra_info("socket").fileno(), termios.FIONREAD, bytes(4))
    except (OSError, ValueError):
        return 0
    return int.from_bytes(count, sys.byteorder)


def peer_closed(transport: asyncio.BaseTransport) -> bool:
    """Return whether the peer has closed or reset the connection, even if there is unread data before that."""
    if transport.is_closing():
        return True
    poll = select.poll()
    # Only Linux has POLLRDHUP, which reports the close as soon as it has arrived.
    poll.register(transport.get_extra_info("socket").fileno(), getattr(select, "POLLRDHUP", select.POLLHUP))
    return bool(poll.poll(0))


def limit_reads(max_bytes: int) -> None:
    """Limit the size of one read from any socket of this process."""
    selector_events._SelectorTransport.max_size = max_bytes  # type: ignore[attr-defined]  # noqa: SLF001 (no public option)


def limit_tls_reads(max_bytes: int) -> None:
    """Limit the read buffer of each TLS connection, which would otherwise be 256 KiB."""
    sslproto.SSLProtocol.max_size = max_bytes
