"""Lists the pod's TCP sockets through Linux's sock_diag(7), which needs no privileges.

Unlike `/proc/net/tcp`, it shows when a socket last sent and received data.

All containers of a pod share one network namespace, so the list includes the agent's sockets. The gate uses those times
to find calls of the agent that have long been silent (`inbound/nested.py`), and long requests that reach the agent
without passing the gate (`inbound/bypass.py`).

The module sends one netlink request for each IP version, and unpacks the kernel's C structures. The docstring of each
format below names the structure and the fields that are read. An `x` in a format skips bytes.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Iterator
from enum import IntEnum
from typing import Final, NamedTuple

_NETLINK_SOCK_DIAG: Final = 4
"""The netlink protocol for questions about sockets."""
_SOCK_DIAG_BY_FAMILY: Final = 20
"""The message type of the request, and of each socket in the reply."""
_DUMP_REQUEST: Final = 0x301
"""The flags `NLM_F_REQUEST | NLM_F_DUMP`, which ask for all matching sockets."""
_INET_DIAG_INFO: Final = 2
"""The type of the attribute that contains a socket's `tcp_info`."""
_TIMEOUT_SECONDS: Final = 1.0
"""The longest wait for the kernel's reply."""
_RECEIVE_BYTES: Final = 65_536
"""The buffer for one part of the reply, which can describe many sockets."""
_HEADER: Final = struct.Struct("=IHH8x")
"""`nlmsghdr`: length, type and flags."""
_REQUEST: Final = struct.Struct("=BBBxI48x")
"""`inet_diag_req_v2`: family, protocol, wanted attributes and wanted states."""
_MESSAGE: Final = struct.Struct("=4x2s2s16s16s24xII")
"""`inet_diag_msg`: both ports, both addresses, the owner and the inode."""
_ATTRIBUTE: Final = struct.Struct("=HH")
"""`rtattr`: length and type."""
_TCP_INFO: Final = struct.Struct("=44xI4xI96xI")
"""`tcp_info`: `tcpi_last_data_sent`, `tcpi_last_data_recv` and `tcpi_data_segs_in`."""


class State(IntEnum):
    """The kernel's numbers of TCP states."""

    ESTABLISHED = 1
    LISTEN = 10


class TcpSocket(NamedTuple):
    """One socket of the pod."""

    uid: int
    """The user ID of the process that owns it."""
    local_port: int
    remote_port: int
    within_pod: bool
    """Whether both ends have the same address."""
    sent_seconds_ago: float
    received_seconds_ago: float | None
    """None if it has never received data."""
    inode: int = 0
    """The number by which `/proc/PID/fd` refers to it."""


def tcp_sockets(state: State) -> Iterator[TcpSocket]:
    """Yield the IPv4 and IPv6 sockets in one state. Yield nothing if the kernel does not offer the list."""
    if not hasattr(socket, "AF_NETLINK"):
        return
    for family in (socket.AF_INET, socket.AF_INET6):
        try:
            yield from filter(None, map(_parse, _dump(family, state)))
        except OSError:  # a sandbox or a security policy may forbid netlink
            continue


def _dump(family: int, state: State) -> Iterator[bytes]:
    """Yield the kernel's message about each socket of one IP version in one state."""
    # Both are bit masks. The kernel numbers the bits of attributes from 1, and those of states from 0.
    wanted_attributes = 1 << (_INET_DIAG_INFO - 1)
    wanted_states = 1 << state
    request = _REQUEST.pack(family, socket.IPPROTO_TCP, wanted_attributes, wanted_states)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_SOCK_DIAG) as kernel:
        kernel.settimeout(_TIMEOUT_SECONDS)
        kernel.send(_HEADER.pack(_HEADER.size + len(request), _SOCK_DIAG_BY_FAMILY, _DUMP_REQUEST) + request)
        while True:
            for kind, message in _records(kernel.recv(_RECEIVE_BYTES), _HEADER):
                if kind != _SOCK_DIAG_BY_FAMILY:  # the end of the list, or an error
                    return
                yield message


def _parse(message: bytes) -> TcpSocket | None:
    """Return the socket that a message describes, or None if the kernel has not included its times."""
    local_port, remote_port, local, remote, uid, inode = _MESSAGE.unpack_from(message)
    info = dict(_records(message[_MESSAGE.size :], _ATTRIBUTE)).get(_INET_DIAG_INFO, b"")
    if len(info) < _TCP_INFO.size:
        return None
    sent_ms, received_ms, segments_received = _TCP_INFO.unpack_from(info)
    return TcpSocket(
        uid=uid,
        local_port=int.from_bytes(local_port, "big"),
        remote_port=int.from_bytes(remote_port, "big"),
        within_pod=local == remote,
        sent_seconds_ago=sent_ms / 1000,
        received_seconds_ago=received_ms / 1000 if segments_received else None,
        inode=inode,
    )


def _records(data: bytes, header: struct.Struct) -> Iterator[tuple[int, bytes]]:
    """Yield the type and the payload of each netlink message or attribute. They are aligned to four bytes."""
    offset = 0
    while offset + header.size <= len(data):
        length, kind, *_ = header.unpack_from(data, offset)
        yield kind, data[offset + header.size : offset + length]
        record_bytes = max(length, header.size)  # so that a length of 0 cannot make the loop endless
        offset += (record_bytes + 3) & ~3  # rounded up to a multiple of four
