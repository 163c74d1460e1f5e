"""Hides the first values of a cache or a circuit breaker that the service does not have.

The first decision precedes all metrics, so it gives both settings a value in case the agent reads them.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from agentscaler.core.model.settings import SettingName

_OPTIONAL = frozenset({SettingName.CACHE, SettingName.CIRCUIT_BREAKER})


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
