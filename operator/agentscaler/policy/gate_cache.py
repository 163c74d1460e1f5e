"""The size of a cache that is in the gate."""

from __future__ import annotations

from math import ceil
from typing import Final

from agentscaler.api.gate import Gate
from agentscaler.api.quantity import parse_quantity
from agentscaler.api.tuning import Cache, Tuning
from agentscaler.frameworks.defaults import SpecDefaults
from agentscaler_gate.cache_size import DEFAULT_LIMIT_BYTES, max_cache_bytes

_DEFAULT_MIN_BYTES: Final = 8 * 2**20
_DEFAULT_MAX_BYTES: Final = 2**30


def memory_limit_bytes(gate: Gate) -> int:
    """Return the memory limit of a gate that has a cache. Without a limit, the gate assumes the default one."""
    limits = (gate.resources or {}).get("limits")
    try:
        return ceil(parse_quantity(limits["memory"])) if isinstance(limits, dict) else DEFAULT_LIMIT_BYTES
    except (KeyError, ValueError):  # the API server reports an invalid quantity when the Deployment is written
        return DEFAULT_LIMIT_BYTES


def capacity_bytes(gate: Gate) -> int:
    """Return the size of the largest cache that fits into the gate."""
    return max_cache_bytes(memory_limit_bytes(gate))


def defaults(preset: SpecDefaults, gate: Gate) -> SpecDefaults:
    """Replace a preset's defaults for the framework's cache by those for the gate's."""
    capacity = capacity_bytes(gate)
    cache = Cache(min=min(_DEFAULT_MIN_BYTES, capacity), max=min(_DEFAULT_MAX_BYTES, capacity))
    return preset.model_copy(update={"tuning": (preset.tuning or Tuning()).model_copy(update={"cache": cache})})
