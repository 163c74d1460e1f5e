"""Shows `status.metrics`: as a section of `status` and `explain`, and as overrides to edit."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from rich.console import RenderableType
from rich.text import Text

from agentscaler.files.yaml_files import dumped
from agentscaler.policy.mapping import INPUTS
from agentscaler.signals.query.promql import matcher
from agentscaler_cli.terminal.errors import CliError
from agentscaler_cli.terminal.formatting import plain_table


def metric_lines(body: Mapping[str, Any]) -> list[RenderableType]:
    """Render the metric of each input, and what they cannot show. Return nothing if the status has no mapping."""
    metrics = _metrics(body)
    if not metrics:
        return []
    overrides = ((body.get("spec") or {}).get("signals") or {}).get("overrides") or {}
    inputs = _inputs(metrics)
    table = plain_table("INPUT", "SOURCE", "METRIC")
    for name, each in inputs.items():
        table.add_row(name, "override" if name in overrides else "exporter", Text(_selector(each), overflow="fold"))
    lines: list[RenderableType] = [table]
    if exporter := metrics.get("exporter"):
        lines.insert(0, Text(f"Exporter: {exporter}"))
        if "inFlight" not in inputs:
            table.add_row("inFlight", "derived", "completed runs times their mean duration")
    lines += [Text(f"Warning: {each}", style="yellow") for each in metrics.get("warnings") or ()]
    if message := metrics.get("message"):
        lines.append(Text(message))
    return lines


def as_overrides(body: Mapping[str, Any]) -> str:
    """Return the inputs as the YAML of `spec.signals.overrides`, which is also a merge patch.

    Raises:
        CliError: The status has no mapping.
    """
    inputs = _inputs(_metrics(body))
    if not inputs:
        raise CliError(
            f"{body['metadata']['name']} has no recognized exporter. The operator looks for one only if the spec has "
            "no framework, gate or queue, and the pods do not export the agent contract. If that applies, see the "
            "MetricsAvailable condition in `agentscaler explain`."
        )
    return dumped({"spec": {"signals": {"overrides": inputs}}})


def _metrics(body: Mapping[str, Any]) -> Mapping[str, Any]:
    return (body.get("status") or {}).get("metrics") or {}


def _inputs(metrics: Mapping[str, Any]) -> dict[str, dict[str, Any]]:
    """Return the inputs and their fields in the order of the documentation. The API server sorts both by name."""
    inputs = metrics.get("inputs") or {}
    return {name: {"metric": inputs[name]["metric"], **inputs[name]} for name in INPUTS if name in inputs}


def _selector(override: Mapping[str, Any]) -> str:
    matchers = ", ".join(matcher(label, value) for label, value in (override.get("matchers") or {}).items())
    selector = f"{override['metric']}{{{matchers}}}" if matchers else str(override["metric"])
    return f"{selector} * {override['scale']}" if "scale" in override else selector
