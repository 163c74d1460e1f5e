"""Callers that reach the agent without its gate: their runs are neither limited nor counted, and nobody would notice.

All containers of a pod share their network, so the kernel's table of connections shows the gate who else is connected
to the agent's port.
"""

from __future__ import annotations

import asyncio
import ipaddress
import sys
from collections import deque
from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Final

from prometheus_client import CollectorRegistry, Gauge
from yarl import URL

TABLES: Final = (Path("/proc/net/tcp"), Path("/proc/net/tcp6"))
LOOKS_APART_SECONDS: Final = 1.0
"""The kubelet's probes are over by then."""
_LOOKS: Final = 15
"""Of which the one with the most callers is told: as many as there are between two scrapes, or short runs go unseen."""
_ESTABLISHED: Final = "01"

Connection = tuple[str, str]
"""Local and remote end, as the kernel writes them."""


@asynccontextmanager
async def watched(agent: URL, registry: CollectorRegistry) -> AsyncIterator[None]:
    """Export how many connections to the agent's port come from outside of the pod; nothing of an agent elsewhere.

    Args:
        agent: Where it listens.
        registry: Of the gate's metrics.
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
    callers: deque[int] = deque(maxlen=_LOOKS)
    before = _now(port)
    while True:
        await asyncio.sleep(LOOKS_APART_SECONDS)
        now = _now(port)
        callers.append(len(before & now))
        gauge.set(max(callers))
        before = now


def _now(port: int) -> set[Connection]:
    found: set[Connection] = set()
    for table in TABLES:
        # Line by line: a busy pod has thousands of connections that were closed lately.
        with suppress(OSError), table.open(encoding="ascii") as lines:  # a machine without IPv6, or without /proc
            found.update(foreign(lines, port))
    return found


def foreign(lines: Iterable[str], port: int) -> Iterator[Connection]:
    """Connections to a port from other machines.

    Args:
        lines: Of `/proc/net/tcp` or `/proc/net/tcp6`.
        port: Of the local end.
    """
    ending = f":{port:04X}"
    for line in lines:
        if ending not in line:
            continue
        _, local, remote, state, *_ = line.split(maxsplit=4)
        if state == _ESTABLISHED and local.endswith(ending):
            # A container may call another one by the address of their pod.
            theirs, ours = _host(remote), _host(local)
            if theirs != ours and not theirs.is_loopback:
                yield local, remote


def _host(end: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    """The address, which the kernel writes as numbers of 32 bits, each in the machine's order of bytes."""
    digits = end.partition(":")[0]
    words = (int(digits[at : at + 8], 16) for at in range(0, len(digits), 8))
    address = ipaddress.ip_address(b"".join(word.to_bytes(4, sys.byteorder) for word in words))
    return getattr(address, "ipv4_mapped", None) or address
