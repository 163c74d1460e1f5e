"""Narrows the bounds of `spec.tuning` to the values that the pods accept, and explains each change."""

from __future__ import annotations

from math import ceil, floor
from typing import Any, Final, TypeVar

from pydantic.alias_generators import to_camel

from agentscaler.api.gate import Gate
from agentscaler.api.rules import Model
from agentscaler.api.tuning import Tuning
from agentscaler.core.model.policy import Range
from agentscaler.frameworks import units
from agentscaler.frameworks.adapter import Adapter, Feed
from agentscaler.policy import gate_cache
from agentscaler.policy.convert import to_range

_PATHS: Final = {
    Feed.WORKERS: ("workers",),
    Feed.CACHE_BYTES: ("cache",),
    Feed.CACHE_TTL: ("cache", "ttl_seconds"),
    Feed.BREAKER_RATE: ("circuit_breaker", "failure_rate_threshold_percent"),
    Feed.BREAKER_WAIT: ("circuit_breaker", "wait_duration_in_open_state_seconds"),
}
"""The block of `spec.tuning` for each value that native settings take directly."""

M = TypeVar("M", bound=Model)


def to_framework(tuning: Tuning, adapter: Adapter, *, restart: bool) -> tuple[Tuning, tuple[str, ...]]:
    """Narrow the bounds to the limits of the framework's native settings. Optional settings are ignored.

    Args:
        tuning: The tuning with its defaults filled in.
        adapter: The framework's native settings.
        restart: Whether settings that are read only at startup are delivered.
    """
    notes = []
    for feed, path in _PATHS.items():
        for setting in adapter.fed(feed):
            if setting.optional or not (setting.hot or restart):
                continue
            lowest, highest = (limit / setting.ratio for limit in units.limits(setting))
            accepted = Range(ceil(lowest), floor(highest))
            tuning, bounds = _narrowed(tuning, path, accepted)
            if bounds is not None:
                notes.append(
                    f"tuning.{'.'.join(map(to_camel, path))} is limited to the range {bounds.min} to {bounds.max}, "
                    f"because {adapter.name(setting)} accepts only {accepted.min} to {accepted.max}."
                )
    return tuning, tuple(notes)


def to_gate(tuning: Tuning, gate: Gate) -> tuple[Tuning, tuple[str, ...]]:
    """Narrow the size of the cache to the memory of the gate that contains it."""
    capacity = gate_cache.capacity_bytes(gate)
    tuning, bounds = _narrowed(tuning, _PATHS[Feed.CACHE_BYTES], Range(0, capacity))
    note = (
        f"tuning.cache is limited to {capacity // 2**20}Mi, because the cache must fit into the gate's memory. "
        "To allow more, raise gate.resources.limits.memory."
    )
    return tuning, () if bounds is None else (note,)


def _narrowed(model: M, path: tuple[str, ...], accepted: Range) -> tuple[M, Range | None]:
    """Clamp the block at a path. Also return its new bounds if they have changed."""
    block: Any = getattr(model, path[0])
    if path[1:]:
        block, bounds = _narrowed(block, path[1:], accepted)
    else:
        old = to_range(block)
        initial = None if old.initial is None else accepted.clamped(old.initial)
        new = Range(accepted.clamped(old.min), accepted.clamped(old.max), initial)
        block = block.model_copy(update={"min": new.min, "max": new.max, "initial": new.initial})
        bounds = None if new == old else new
    return (model if bounds is None else model.model_copy(update={path[0]: block})), bounds
