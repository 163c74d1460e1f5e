"""`Memory` as it stands in `status.memory`: only what Prometheus cannot give back after a restart.

Every version reads what an older or a newer one wrote, see `memory_versions`; a value that cannot be read costs itself
alone.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import fields, replace
from typing import Any, Final

from pydantic import TypeAdapter, ValidationError

from agentscaler.core.memory import TRANSIENT_FIELDS, ControllerState, with_transient_fields
from agentscaler.kube.stored import memory_versions

MAX_CHANGES: Final = 40
"""Newest changes of replicas that are kept; older ones are folded into the oldest of them."""
_REQUEST_FIELDS: Final = ("manual_replicas", "manual_is_law", "open_order", "stopped")
"""A size counts as named where it differs from these: with stale ones a restart repeats an order, or misses one."""
_OPEN_SLOTS: Final = 1.3
"""Workers over the runs that version 1 sized a pod for."""
_VERSION: Final = "version"
_ADAPTER: Final = TypeAdapter(ControllerState)
_DEFAULT: Final = ControllerState()


def encode(memory: ControllerState) -> dict[str, Any]:
    """Plain JSON without what is rebuilt and what has its default; numbers to six digits."""
    changes = memory.changes
    if len(changes) > MAX_CHANGES:
        # Folded into the oldest one that stays: later than they were, so that policies allow less, never more.
        folded, kept = changes[:-MAX_CHANGES], changes[-MAX_CHANGES:]
        amount = kept[0].amount + sum(each.amount for each in folded)
        changes = (replace(kept[0], amount=amount), *kept[1:])
    kept_fields = {field.name for field in fields(ControllerState)} - set(TRANSIENT_FIELDS)
    plain = _ADAPTER.dump_python(
        replace(memory, changes=changes), mode="json", include=kept_fields, exclude_defaults=True
    )
    if memory.settings is not None and memory.settings.workers:
        # An older operator sizes pods by this: without it, it would take workers away before it has more pods.
        plain.setdefault("learned", {})["busy_level"] = max(int(memory.settings.workers / _OPEN_SLOTS), 1)
    return {_VERSION: memory_versions.VERSION, **_rounded(plain)}


def stored(status: Mapping[str, Any]) -> ControllerState:
    """The memory that a status holds; an empty one where it holds none."""
    core = (status.get("memory") or {}).get("core")
    return decode(core) if isinstance(core, Mapping) else _DEFAULT


def replica_requests(memory: ControllerState) -> dict[str, Any]:
    """The part of `encode` that tells which sizes people have named."""
    return {name: value for name in _REQUEST_FIELDS if (value := getattr(memory, name)) != getattr(_DEFAULT, name)}


def stored_replica_requests(status: Mapping[str, Any]) -> dict[str, Any]:
    """The same as a status holds it, without the time that it takes to read all of the memory."""
    core = (status.get("memory") or {}).get("core")
    return {name: core[name] for name in _REQUEST_FIELDS if name in core} if isinstance(core, Mapping) else {}


def decode(plain: Mapping[str, Any]) -> ControllerState:
    """The memory that `encode` wrote, in whatever version; a default for each part that cannot be read."""
    rest = memory_versions.current(plain, plain.get(_VERSION))
    while True:
        try:
            memory = _ADAPTER.validate_python(rest)
        except ValidationError as error:
            _drop(rest, error.errors(include_url=False, include_context=False)[0]["loc"])
        else:
            return with_transient_fields(memory, _DEFAULT)


def _drop(plain: dict[str, Any], place: tuple[int | str, ...]) -> None:
    """Take out the smallest part around a broken value that stands for itself."""
    name, *inner = place
    part = plain[str(name)]
    if isinstance(part, list) and inner:
        del part[int(inner[0])]
    elif name in {"learned", "capacity"} and isinstance(part, dict) and inner and inner[0] in part:
        del part[inner[0]]
    else:
        del plain[str(name)]


def _rounded(value: Any) -> Any:
    if isinstance(value, float):
        # Times need their seconds, everything else six digits.
        return round(value, 3) if value > 1e8 else float(f"{value:.6g}")
    if isinstance(value, dict):
        return {key: _rounded(each) for key, each in value.items()}
    if isinstance(value, list):
        return [_rounded(each) for each in value]
    return value
