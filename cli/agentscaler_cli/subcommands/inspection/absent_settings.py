"""Hides the first values of a cache or a circuit breaker that the service does not have.

The first decision precedes all metrics, so it gives both settings a value in case the agent reads them.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import Any

from agentscaler.core.model.settings import SettingName

_OPTIONAL = frozenset({SettingName.CACHE, SettingName.CIRCUIT_BREAKER})
_BETWEEN_CHANGES = re.compile(rf", (?=(?:{'|'.join(SettingName)}) )")
"""The value of a cache or a breaker contains commas too, so only a comma before a setting's name starts a change."""
_FIRST_VALUES = "initial values"
"""The clause with which a summary explains the first value of any setting."""


def absent_settings(body: Mapping[str, Any]) -> frozenset[str]:
    """Return the optional settings for which neither the spec nor the pods show that the service has them."""
    status = body.get("status") or {}
    effective = status.get("effective") or {}
    if "tuning" not in effective:
        return frozenset()
    has_settings_file = "file" in (effective.get("delivery") or {})
    takes_settings = "gate" in effective or has_settings_file or status.get("appliedGeneration")
    stated = (body.get("spec") or {}).get("tuning") or {}
    present = {name for name in effective["tuning"] if takes_settings or name in stated}
    return _OPTIONAL - present


def without_absent(summary: str, absent: Collection[str]) -> str:
    """Return a decision's summary without the first values of these settings; empty if it changes nothing else."""
    changes_text, _, clauses_text = summary.partition(": ")
    changes = _BETWEEN_CHANGES.split(changes_text)
    first_values = tuple(f"{name} unset -> " for name in absent)
    shown_changes = [change for change in changes if not change.startswith(first_values)]
    if shown_changes == changes:
        return summary
    if not shown_changes:
        return ""
    clauses = clauses_text.split("; ")
    if not any(" unset -> " in change for change in shown_changes):
        clauses = [clause for clause in clauses if clause != _FIRST_VALUES] or clauses
    return f"{', '.join(shown_changes)}: {'; '.join(clauses)}"
