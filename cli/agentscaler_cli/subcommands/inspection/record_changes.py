"""Which settings the decision of a decision record has changed."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from pydantic import TypeAdapter

from agentscaler.core.model.settings import Settings
from agentscaler.stored.changes import from_and_to

_SETTINGS = TypeAdapter(Settings)


def change_of_record(record: Mapping[str, Any]) -> dict[str, Any]:
    """Return the `from` and `to` of a decision record, as the status has them. A count that was held is no change."""
    before = _SETTINGS.validate_python(record["decision"]["current"])
    after = _SETTINGS.validate_python(record["decision"]["settings"])
    return from_and_to(before, replace(after, replicas=before.replicas) if record.get("held") else after)
