"""The stored layout of the controller state.

The core has one part of the state for each estimator. Status and decision records keep three of those parts under the
key `learned`, where older operators and other programs read them.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

_LEARNED: Final = {
    "startup": {"seconds": "start_up_seconds", "seen_at": "start_up_seen_at"},
    "footprint": {
        "moments": "memory",
        "run_bytes": "run_bytes",
        "excess_bytes": "memory_excess_bytes",
        "response": "memory_response",
    },
}
"""The key in `learned` of each field of these parts. The part `lateness` is stored whole."""
_RENAMED: Final = {"manual_takes_precedence": "manual_is_law"}
"""The stored key of each field that has another name in the core."""
_FIELDS: Final = {key: name for name, key in _RENAMED.items()}


def stored_key(field: str) -> str:
    """Return the key of a top-level field."""
    return _RENAMED.get(field, field)


def to_stored(state: Mapping[str, Any]) -> dict[str, Any]:
    """Return the JSON of a `ControllerState` in the stored layout."""
    rest = {stored_key(name): value for name, value in state.items()}
    learned = {keys[name]: value for part, keys in _LEARNED.items() for name, value in rest.pop(part, {}).items()}
    if "lateness" in rest:
        learned["lateness"] = rest.pop("lateness")
    return rest | {"learned": learned} if learned else rest


def from_stored(stored: Mapping[str, Any]) -> dict[str, Any]:
    """Reverse `to_stored`. Unknown keys of `learned` are dropped."""
    rest = {_FIELDS.get(key, key): value for key, value in stored.items()}
    learned = rest.pop("learned", None)
    if not isinstance(learned, Mapping):
        return rest
    for part, keys in _LEARNED.items():
        rest[part] = {name: learned[key] for name, key in keys.items() if key in learned}
    return rest | {"lateness": learned["lateness"]} if "lateness" in learned else rest
