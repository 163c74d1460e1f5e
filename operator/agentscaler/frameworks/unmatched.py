"""Explains an override that selects no series: which part of it fails, and what exists instead. Pure."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Final

from agentscaler.api.signals import Override
from agentscaler.catalog.inventory import Selection

OVERRIDES_PATH: Final = "spec.signals.overrides"
"""How each of these messages starts."""
MAX_VALUES: Final = 8
"""The most values of one label that a message lists."""
MAX_VALUE_LENGTH: Final = 40
"""The characters of a label value that a message shows. The pods choose these values."""


def unmatched(name: str, override: Override, selection: Selection) -> str:
    """Return the message for an input that selects nothing, or "" if it has series or need not have any.

    Args:
        name: The key in `spec.signals.overrides`.
        override: Its metric.
        selection: What the pods export of that metric.
    """
    if selection.has_series:
        return ""
    head = f"{OVERRIDES_PATH}.{name} matches no series"
    if selection.existing_name:
        return f"{head}: the pods export no {_described(override)}. Write metric: {selection.existing_name}."
    values = selection.values
    labels = selection.unmatched_labels
    if name == "failedRequests":  # A service without failures has no such series, but it has their labels.
        absent = [label for label in labels if values is not None and not values[label]]
        labels = tuple(label for label, value in _matchers(override, absent) if value != "~.+")
        if not labels:
            return ""
    if values is None:
        return f"{head}: the pods export no {_described(override)}. Check the name and the kind, or send a run."
    if not labels:
        labels = tuple(values)
        head = f"{head}, although each matcher alone does"
    findings = (_finding(override.metric, label, value, values[label]) for label, value in _matchers(override, labels))
    return f"{head}: {'; '.join(findings)}. Correct the matcher, or send such a run."


def _matchers(override: Override, labels: Sequence[str]) -> list[tuple[str, str]]:
    return [(label, value) for label, value in sorted((override.matchers or {}).items()) if label in labels]


def _described(override: Override) -> str:
    return f"{override.kind.lower()} {override.metric}"


def _finding(metric: str, label: str, matcher: str, values: Sequence[str]) -> str:
    written = f"{label}: {json.dumps(matcher)}"
    if not values:
        return f"it selects {written}, but {metric} has no label {label}"
    shown = ", ".join(json.dumps(value[:MAX_VALUE_LENGTH]) for value in values[:MAX_VALUES])
    more = " and others" if len(values) > MAX_VALUES else ""
    return f"it selects {written}, but the values of {label} in {metric} are {shown}{more}"
