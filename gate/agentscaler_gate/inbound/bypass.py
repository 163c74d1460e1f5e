"""Detects clients that bypass the gate. The gate can neither limit nor count their runs.

Question: how many clients outside the pod are connected directly to the agent's port? All containers of a pod share one
network namespace, so the kernel's connection table shows them to the gate.

Invariant: the gate reads that table once per second, and counts a connection only if it is in two consecutive samples.
That excludes the kubelet's probes, which also go directly to the agent, but are short. The proxy of the service mesh
Linkerd keeps the connections of probes open, so `through_linkerd` looks at the duration of each request instead.

Example: a client is connected from 0.5 s to 3.5 s, so it is in the samples at 1, 2 and 3 s. The gauge
`agent_bypassing_connections` rises to 1 at 2 s, and returns to 0 at 18 s, which is 15 samples after the last match.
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

from agentscaler_gate.transport.socket_diag import State, TcpSocket, tcp_sockets

TABLES: Final = (Path("/proc/net/tcp"), Path("/proc/net/tcp6"))
"""The kernel's tables of IPv4 and IPv6 connections."""
SAMPLE_SECONDS: Final = 1.0
"""The time between two samples. A connection counts only if it is in both, which excludes the kubelet's probes."""
_GAUGE_SAMPLES: Final = 15
"""The gauge is the maximum of this many samples. They cover one scrape interval, so that short runs are not missed."""
_ESTABLISHED: Final = "01"
"""The state of an open connection in those tables."""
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
    """Update the gauge with each sample, until canceled."""
    recent_counts: deque[int] = deque(maxlen=_GAUGE_SAMPLES)
    previous: set[Connection] = set()
    while True:
        # The kernel walks the connections of the whole node. On the event loop, that would stall all requests for
        # milliseconds.
        current = await asyncio.to_thread(_foreign_connections, port)
        linkerd_count = await asyncio.to_thread(through_linkerd, port)
        recent_counts.append(len(previous & current) + linkerd_count)
        gauge.set(max(recent_counts))
        previous = current
        await asyncio.sleep(SAMPLE_SECONDS)


def _foreign_connections(port: int) -> set[Connection]:
    """Return the connections from other hosts to a local port that are open now."""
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
    port_suffix = f":{port:04X}"
    for line in lines:
        if port_suffix not in line:  # cheaper than parsing the line
            continue
        _, local, remote, state, *_ = line.split(maxsplit=4)
        if state == _ESTABLISHED and local.endswith(port_suffix):
            remote_address = _parse_address(remote)
            local_address = _parse_address(local)
            # Containers of the pod, including the gate, connect over loopback or from the pod's own address.
            is_from_this_pod = remote_address == local_address or remote_address.is_loopback
            if remote_address == _ISTIO_PROXY or not is_from_this_pod:
                yield local, remote


def through_linkerd(port: int) -> int:
    """Return the number of connections on which Linkerd's proxy has sent a long request to a local port.

    The proxy connects from the pod's own address, so only its user ID distinguishes it from other containers. It also
    forwards the kubelet's probes and keeps their connections open, so an open connection alone is no evidence.
    """
    proxy_uids = {listener.uid for listener in tcp_sockets(State.LISTEN) if listener.local_port == LINKERD_PORT}
    # A listener with the gate's own user ID is not Linkerd's proxy, but an agent that happens to use the port.
    proxy_uids.discard(os.geteuid())
    if not proxy_uids:
        return 0
    from_proxy_to_agent = (
        connection
        for connection in tcp_sockets(State.ESTABLISHED)
        if connection.uid in proxy_uids and connection.within_pod and connection.remote_port == port
    )
    return sum(map(is_long_request, from_proxy_to_agent))


def is_long_request(client: TcpSocket) -> bool:
    """Return whether the latest request on a client's socket has lasted longer than a probe does.

    The kernel reports only when the socket last sent and received data. For example, it sent a request 5 s ago. If it
    has received nothing since, the request has lasted 5 s. If it last received data 4.9 s ago, the request took 0.1 s,
    and the connection has been idle since.
    """
    sent_seconds_ago = client.sent_seconds_ago
    received_seconds_ago = client.received_seconds_ago
    if received_seconds_ago is None or received_seconds_ago > sent_seconds_ago:
        request_seconds = sent_seconds_ago  # the client is still waiting for the response
    else:
        request_seconds = sent_seconds_ago - received_seconds_ago  # until the latest data of the response
    return request_seconds >= SAMPLE_SECONDS


def _parse_address(endpoint: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    """Return the IP address of an `ADDRESS:PORT` that the kernel prints as 32-bit words in native byte order."""
    hex_digits = endpoint.partition(":")[0]
    words = (int(hex_digits[start : start + 8], 16) for start in range(0, len(hex_digits), 8))
    address = ipaddress.ip_address(b"".join(word.to_bytes(4, sys.byteorder) for word in words))
    return getattr(address, "ipv4_mapped", None) or address
