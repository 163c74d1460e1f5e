"""Detection of clients that bypass the gate. Their runs are neither limited nor counted.

All containers of a pod share one network namespace, so the kernel's connection table shows the gate which other clients
are connected to the agent's port.
"""

from __future__ import annotations

import asyncio
import ipaddress
import os
import sys
from collections import deque
from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Final

from prometheus_client import CollectorRegistry, Gauge
from yarl import URL

from agentscaler.gate.transport.socket_diag import State, TcpSocket, tcp_sockets

TABLES: Final = (Path("/proc/net/tcp"), Path("/proc/net/tcp6"))
LOOKS_APART_SECONDS: Final = 1.0
"""Time between two samples. A connection counts only if it is in both, which excludes the kubelet's probes."""
_LOOKS: Final = 15
"""The gauge is the maximum of this many samples. They cover one scrape interval, so that short runs are not missed."""
_ESTABLISHED: Final = "01"
_ISTIO_PROXY: Final = ipaddress.ip_address("127.0.0.6")
"""The address from which Istio's proxy forwards the connections of other pods."""
LINKERD_PORT: Final = 4143
"""The default port on which Linkerd's proxy accepts the connections of other pods."""

Connection = tuple[str, str]
"""The local and the remote address, in the kernel's notation."""


@asynccontextmanager
async def watched(agent: URL, registry: CollectorRegistry) -> AsyncIterator[None]:
    """Export the number of connections to the agent's port from outside the pod. Do nothing for a remote agent.

    Args:
        agent: URL of the agent.
        registry: Registry of the gate's metrics.
    """
    if agent.host not in {"127.0.0.1", "localhost", "::1"} or agent.port is None:
        yield
        return
    gauge = Gauge(
        "agent_bypassing_connections", "Number of client connections that bypass the gate.", registry=registry
    )
    task = asyncio.create_task(_watch(agent.port, gauge))
    try:
        yield
    finally:
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task


async def _watch(port: int, gauge: Gauge) -> None:
    clients: deque[int] = deque(maxlen=_LOOKS)
    before: set[Connection] = set()
    while True:
        # The kernel walks the connections of the whole node, which would stall all requests for milliseconds.
        now = await asyncio.to_thread(_now, port)
        clients.append(len(before & now) + await asyncio.to_thread(through_linkerd, port))
        gauge.set(max(clients))
        before = now
        await asyncio.sleep(LOOKS_APART_SECONDS)


def _now(port: int) -> set[Connection]:
    found: set[Connection] = set()
    for table in TABLES:
        # Read line by line, because a busy pod has thousands of recently closed connections.
        with suppress(OSError), table.open(encoding="ascii") as lines:  # IPv6 or /proc may be missing
            found.update(foreign(lines, port))
    return found


def foreign(lines: Iterable[str], port: int) -> Iterator[Connection]:
    """Yield the established connections from other hosts to a local port.

    Args:
        lines: Lines of `/proc/net/tcp` or `/proc/net/tcp6`.
        port: The local port.
    """
    ending = f":{port:04X}"
    for line in lines:
        if ending not in line:
            continue
        _, local, remote, state, *_ = line.split(maxsplit=4)
        if state == _ESTABLISHED and local.endswith(ending):
            # A container may call another container through the pod's IP address.
            theirs, ours = _host(remote), _host(local)
            if theirs == _ISTIO_PROXY or (theirs != ours and not theirs.is_loopback):
                yield local, remote


def through_linkerd(port: int) -> int:
    """Return the number of connections on which Linkerd's proxy has sent a long request to a local port.

    The proxy connects from the pod's own address, so only its user ID distinguishes it from other containers. It also
    forwards the kubelet's probes and keeps their connections open, so an open connection alone is no evidence.
    """
    proxy = {each.uid for each in tcp_sockets(State.LISTEN) if each.local_port == LINKERD_PORT}
    proxy.discard(os.geteuid())  # the pod has no proxy, and an agent with the gate's user ID listens there
    if not proxy:
        return 0
    return sum(
        each.uid in proxy and each.within_pod and each.remote_port == port and is_long_request(each)
        for each in tcp_sockets(State.ESTABLISHED)
    )


def is_long_request(client: TcpSocket) -> bool:
    """Return whether a client's latest request has outlasted a probe, by waiting for or by receiving its response."""
    sent, received = client.sent_seconds_ago, client.received_seconds_ago
    lasted = sent if received is None or received > sent else sent - received
    return lasted >= LOOKS_APART_SECONDS


def _host(end: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    """Parse an IP address that the kernel prints as 32-bit words in native byte order."""
    digits = end.partition(":")[0]
    words = (int(digits[at : at + 8], 16) for at in range(0, len(digits), 8))
    address = ipaddress.ip_address(b"".join(word.to_bytes(4, sys.byteorder) for word in words))
    return getattr(address, "ipv4_mapped", None) or address
