"""Divides the gate's memory limit between its connections and its cache of model providers' responses.

The gate enforces this rule, and the operator uses the same rule when it chooses the size of the cache.

Example: with a limit of 256 MiB, 128 MiB remain for the cache, and its entries may fill 75% of them, which is 96 MiB.
If the cache is set to only 48 MiB, it reserves 48 / 0.75 = 64 MiB, and connections can use the rest.
"""

from __future__ import annotations

from typing import Final

_MIB: Final = 2**20

PROXY_BYTES: Final = 128 * _MIB
"""The memory that the gate needs without a cache."""
DEFAULT_LIMIT_BYTES: Final = 256 * _MIB
"""The default memory limit of a gate that has a cache."""
MIN_LIMIT_BYTES: Final = 144 * _MIB
"""The lowest memory limit of a gate that has a cache."""
_ENTRY_SHARE: Final = 0.75
"""The share of the remaining memory that entries may fill. The rest covers fragmentation and temporary copies."""


def max_cache_bytes(limit_bytes: int) -> int:
    """Return the largest cache that fits into a gate with this memory limit."""
    return int(max(0, limit_bytes - PROXY_BYTES) * _ENTRY_SHARE)


def reserved_bytes(cache_bytes: int) -> int:
    """Return the memory that a cache of this size keeps from the gate's connections."""
    return int(cache_bytes / _ENTRY_SHARE)
