"""How much of the gate's memory limit the response cache may use. The gate and the operator share this rule."""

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
