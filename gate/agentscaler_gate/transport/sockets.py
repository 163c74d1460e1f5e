"""Socket options and queries. Kernel buffers count against the container's memory limit, so they are kept small."""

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
"""Without this limit, Linux buffers up to 4 MiB for a peer that does not read. It does not limit data in transit."""
_LOCAL_RECEIVE_BYTES: Final = 49_152
"""Linux doubles this value. A fixed size would slow down a connection with a long round trip."""
_BULK_RECEIVE_BYTES: Final = 212_992
"""The most that Linux allows by default. It is enough for about 6 MB/s at a round trip of 50 ms."""
_KEEPALIVE_SECONDS: Final = 60
"""NAT gateways drop connections that are silent for a few minutes, which a call to a model can be."""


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
        (socket.IPPROTO_TCP, "TCP_KEEPCNT", 5),
    ]
    if local:
        options.append((socket.SOL_SOCKET, "SO_RCVBUF", _LOCAL_RECEIVE_BYTES))
        # Skip TIME_WAIT once the peer has all data and the close. It would use up the ports at 470 requests per second.
        options.append((socket.IPPROTO_TCP, "TCP_LINGER2", -1))
    for level, name, value in options:
        with suppress(AttributeError, OSError):
            sock.setsockopt(level, getattr(socket, name), value)


def fix_receive_buffer(transport: asyncio.BaseTransport) -> None:
    """Stop the kernel from growing the receive buffer of a connection that carries a large upload."""
    with suppress(OSError):
        transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _BULK_RECEIVE_BYTES)


def cap_receive_buffer(transport: asyncio.BaseTransport) -> None:
    """Fix the receive buffer if the kernel has grown it beyond the size for bulk transfers."""
    with suppress(OSError):
        size = transport.get_extra_info("socket").getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF)
        if size > 2 * _BULK_RECEIVE_BYTES:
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
    poll.register(transport.get_extra_info("socket").fileno(), getattr(select, "POLLRDHUP", select.POLLHUP))
    return bool(poll.poll(0))


def limit_reads(max_bytes: int) -> None:
    """Limit the size of one read from any socket of this process."""
    selector_events._SelectorTransport.max_size = max_bytes  # type: ignore[attr-defined]  # noqa: SLF001 (no public option)


def limit_tls_reads(max_bytes: int) -> None:
    """Limit the read buffer of each TLS connection, which would otherwise be 256 KiB."""
    sslproto.SSLProtocol.max_size = max_bytes
