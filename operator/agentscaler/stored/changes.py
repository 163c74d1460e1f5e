"""Which settings a decision has changed, as `status.lastDecision` and `status.records` state it."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from agentscaler.core.model.settings import SettingName, Settings
from agentscaler.stored.settings_file import to_status


def from_and_to(current: Settings, settings: Settings) -> dict[str, Any]:
    """Return the values before and after, for the settings that differ."""
    before = to_status(current)
    after = to_status(settings)
    changed = [name for name in map(str, SettingName) if before.get(name) != after.get(name)]
    return {
        "from": {name: before[name] for name in changed if name in before},
        "to": {name: after[name] for name in changed if name in after},
    }


def last_change(status: Mapping[str, Any]) -> Mapping[str, Any] | None:
    """Return the last decision of a status with its `from` and `to`, or None if it has changed no setting.

    Up to 0.8.0, only its copy in `status.records` had these fields.
    """
    last = status.get("lastDecision") or {}
    if "to" in last:
        return last
    return next((each for each in status.get("records") or () if last and last.items() <= each.items()), None)


def is_void(change: Mapping[str, Any], absent: frozenset[str]) -> bool:
    """Return whether a change only gave first values to settings that the pods turn out not to have.

    The first decision can precede the recognition of an exporter, and then assumes a cache and a circuit breaker.
    """
    settings = change.get("to") or {}
    return bool(settings) and not change.get("from") and absent >= settings.keys()
