"""Sets the limits of the gate's three listeners, and divides the gate's memory between them.

The *inbound* listener takes the requests of clients, and the *egress* listener takes the agent's calls to model
providers. Both share one *budget*, which is the memory that their connections may use. If it runs short, the gate
rejects requests and closes stalled connections instead of being OOMKilled. The *admin* listener has a budget of its
own.

Example: the gate's container has a limit of 128 MiB, and there is no cache. The idle process is assumed to need 44 MiB,
and the admin listener gets 4 MiB. That leaves a budget of 80 MiB for the other two.
"""

from __future__ import annotations

import asyncio
import logging
import resource
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Final

from prometheus_client import CollectorRegistry

from agentscaler_gate import cache_size
from agentscaler_gate.transport.budget import MIB, Budget
from agentscaler_gate.transport.http import PIECE_BYTES
from agentscaler_gate.transport.limits import Limits
from agentscaler_gate.transport.sockets import limit_reads, limit_tls_reads
from agentscaler_gate.transport.violations import Violations
from agentscaler_runtime.cache import Cache
from agentscaler_runtime.memory import cgroup_budget, give_back, resident_bytes

INBOUND: Final = Limits()
"""The limits for the requests of clients."""
EGRESS: Final = Limits(request_bytes=131_072, admission_share=1.0, memory_wait_seconds=30.0)
"""The limits for calls to model providers, which differ from those for clients in three ways.

A call counts for more memory, because it needs TLS buffers. It may use the whole budget, including the share that is
closed to new runs, because it belongs to a run in progress. And it waits for memory, because a rejection can fail its
run.
"""
ADMIN: Final = Limits(head_bytes=16_384, head_seconds=10.0)
"""The limits for probes, scrapes and hooks, whose request headers are small and arrive at once."""

DEFAULT_LIMIT_BYTES: Final = 128 * MIB
"""The memory limit that the gate assumes if its container has none."""
_AT_REST_BYTES: Final = 44 * MIB
"""The memory that the process needs without any connection."""
_ADMIN_BYTES: Final = 4 * MIB
"""The admin port has its own budget, so that clients cannot starve the probes and the `preStop` hooks."""
_MIN_BYTES: Final = 8 * MIB
"""The smallest budget of the two proxies, so that they still work if the memory limit is set too low."""
_CHECK_SECONDS: Final = 0.5
"""How often the budgets are updated and checked."""
_MIN_READ_BYTES: Final = 4_096
"""The smallest size of a read from one connection, however many connections there are."""
_ALL_READS_BYTES: Final = 8 * MIB
"""The most data that one iteration of the event loop should read from all connections together.

The loop reads from every ready socket before it forwards anything. The gate therefore divides this size among the open
connections. For example, each read takes at most about 8 KiB if there are 1,000 connections.
"""
_TRIM_ABOVE_SHARE: Final = 0.7
"""The share of the memory limit above which the gate *trims*: it returns freed memory to the kernel."""
_TRIM_STEP_BYTES: Final = 4 * MIB
"""The change in memory use after which another trim is worth its CPU time."""

log = logging.getLogger(__name__)


class _Trimmer:
    """Returns freed memory to the kernel when the process nears its memory limit.

    The allocator keeps the memory of freed buffers, and Python does not reuse it for small objects. A burst of
    connections after a burst of uploads would then need the sum of both, although the budget counts only the current
    one.
    """

    def __init__(self, limit_bytes: int) -> None:
        self._threshold_bytes = int(_TRIM_ABOVE_SHARE * limit_bytes)
        self._lowest_resident_bytes = 0
        """The smallest size of the process since the last trim."""
        self._peak_used_bytes = 0
        """The most memory that connections have used since the last trim."""

    def trim_if_high(self, used_bytes: int) -> None:
        """Trim if the process is large, and may have freed memory since the last trim.

        `used_bytes` is the memory that the connections use now, according to the budget.
        """
        process_bytes = resident_bytes() or 0
        self._lowest_resident_bytes = min(self._lowest_resident_bytes, process_bytes)
        self._peak_used_bytes = max(self._peak_used_bytes, used_bytes)
        grown_bytes = process_bytes - self._lowest_resident_bytes
        freed_by_connections_bytes = self._peak_used_bytes - used_bytes
        has_changed = max(grown_bytes, freed_by_connections_bytes) > _TRIM_STEP_BYTES
        if process_bytes > self._threshold_bytes and has_changed:
            give_back()
            self._lowest_resident_bytes = resident_bytes() or 0
            self._peak_used_bytes = used_bytes


@asynccontextmanager
async def enforced_budgets(
    registry: CollectorRegistry, limit_bytes: int | None = None, cache: Cache | None = None
) -> AsyncIterator[tuple[Budget, Budget]]:
    """Yield the budget of both proxies and that of the admin port, and enforce them during the context.

    Args:
        registry: The registry of the gate's metrics.
        limit_bytes: The memory that the gate may use, or None for the limit of its container.
        cache: The response cache, if any. It is capped to fit, and connections get what its size limit leaves.
    """
    if limit_bytes is None:
        container = cgroup_budget()
        default_bytes = DEFAULT_LIMIT_BYTES if cache is None else cache_size.DEFAULT_LIMIT_BYTES
        limit_bytes = default_bytes if container is None else container.limit_bytes
    if cache is not None:
        cache.set_ceiling(cache_size.max_cache_bytes(limit_bytes))
        if limit_bytes < cache_size.MIN_LIMIT_BYTES:
            log.warning(
                "The memory limit leaves little or no room for the cache. Raise it to at least %s MiB.",
                cache_size.MIN_LIMIT_BYTES // MIB,
            )

    def capacity_bytes() -> int:
        reserved_bytes = 0 if cache is None else cache_size.reserved_bytes(cache.limit_bytes)
        return max(_MIN_BYTES, limit_bytes - reserved_bytes - _AT_REST_BYTES - _ADMIN_BYTES)

    violations = Violations(registry)
    trimmer = _Trimmer(limit_bytes)
    proxies = Budget(capacity_bytes(), violations, trimmer.trim_if_high)
    admin = Budget(_ADMIN_BYTES, violations)
    proxies.export(registry)
    _raise_open_file_limit()
    limit_tls_reads(PIECE_BYTES)
    loop = asyncio.get_running_loop()

    timer: asyncio.Handle

    def check() -> None:
        nonlocal timer
        timer = loop.call_later(_CHECK_SECONDS, check)
        limit_reads(_bytes_per_read(proxies.connections))
        proxies.capacity_bytes = capacity_bytes()  # the operator resizes the cache
        proxies.check()
        admin.check()
        trimmer.trim_if_high(proxies.used_bytes)

    timer = loop.call_soon(check)
    try:
        yield proxies, admin
    finally:
        timer.cancel()


def _bytes_per_read(connections: int) -> int:
    """Return one connection's share of `_ALL_READS_BYTES`, within the smallest and the largest size of a read."""
    share_bytes = _ALL_READS_BYTES // (connections + 1)
    return min(max(share_bytes, _MIN_READ_BYTES), PIECE_BYTES)


def _raise_open_file_limit() -> None:
    """Allow as many sockets as the hard limit does. The soft limit is 1,024 under some container runtimes."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(OSError, ValueError):
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
