"""`agentscaler status`: one row per object, and the signals of a single object."""

from __future__ import annotations

import time
from collections import Counter
from typing import Any

from rich.table import Table
from rich.text import Text

from agentscaler.telemetry.overview import Overview, of_status
from agentscaler_cli.subcommands.inspection.trial import counts_of_status, is_trial
from agentscaler_cli.terminal.formatting import (
    DASH,
    age,
    coloured,
    format_breaker,
    format_cache,
    plain_table,
    quantity,
    unix,
)

_PROBLEMS = (("Stalled", "True"), ("Ready", "False"), ("Conflict", "True"))
"""Conditions that need attention, worst first."""
_HEALTHY = ("Fresh", "Idle")


def row(body: dict[str, Any], live: Overview | None = None) -> dict[str, Any]:
    """Return the JSON output for an object, with the names and units of its status.

    Args:
        body: The AgentDeployment.
        live: The operator's current view of it, which is newer than the status.
    """
    metadata, status = body["metadata"], body.get("status") or {}
    settings, last = status.get("settings") or {}, status.get("lastDecision")
    overview = live or of_status(status)
    trial = counts_of_status(body)
    return {
        "namespace": metadata["namespace"],
        "name": metadata["name"],
        "ready": _ready(status),
        "replicas": status.get("replicas"),
        "readyReplicas": status.get("readyReplicas"),
        "recommendedReplicas": trial.recommended if trial else None,
        "workers": settings.get("workers"),
        "cache": settings.get("cache"),
        "circuitBreaker": settings.get("circuitBreaker"),
        "settingsGeneration": settings.get("generation"),
        "appliedGeneration": status.get("appliedGeneration"),
        "diagnosis": overview.diagnosis,
        "missedObjectives": status.get("missedObjectives"),
        "utilization": overview.utilization,
        "queued": overview.queued,
        "constraint": f"dry run: {trial}" if trial else overview.constraint,
        "problem": _problem(status),
        "lastDecision": last,
        "signals": status.get("signals") or [],
        "metrics": status.get("metrics"),
    }


def table(bodies: list[dict[str, Any]], *, with_namespace: bool, now: float | None = None) -> Table:
    """Render one row per object."""
    moment = time.time() if now is None else now
    place = ["NAMESPACE"] if with_namespace else []
    trial = ["RECOMMENDED"] if any(map(is_trial, bodies)) else []
    columns = ["WORKERS", "CACHE", "BREAKER", "DIAGNOSIS", "MISSED", "SIGNALS", "DECIDED", "LAST DECISION"]
    shown = plain_table(*place, "NAME", "READY", "REPLICAS", *trial, *columns)
    for body in bodies:
        r, status = row(body), body.get("status") or {}
        settings, last = status.get("settings") or {}, r["lastDecision"] or {}
        decided = unix(last.get("at"))
        shown.add_row(
            *([r["namespace"]] if with_namespace else []),
            r["name"],
            coloured(r["ready"]),
            f"{_or_dash(r['readyReplicas'], 0)}/{_or_dash(r['replicas'])}",
            *([_or_dash(r["recommendedReplicas"], "unknown" if is_trial(body) else DASH)] if trial else []),
            _or_dash(r["workers"]),
            format_cache(settings),
            format_breaker(settings),
            coloured(r["diagnosis"] or DASH),
            r["missedObjectives"] or DASH,
            _healths(r["signals"]),
            DASH if decided is None else age(moment - decided),
            str(last.get("summary", DASH)),
        )
    return shown


def stalled_lines(bodies: list[dict[str, Any]]) -> list[Text]:
    """Describe the objects that need user action. They can still be Ready, for example in a failed rollout."""
    return [
        Text(
            f"{body['metadata']['namespace']}/{body['metadata']['name']} {verb} ({each['reason']}): {each['message']}",
            style="yellow",
        )
        for body in bodies
        for each in (body.get("status") or {}).get("conditions") or ()
        if (verb := _needed_action(each))
    ]


def _needed_action(condition: dict[str, Any]) -> str:
    if (condition["type"], condition["status"]) == ("Stalled", "True"):
        return "is Stalled"
    return "has no metrics" if (condition["type"], condition["reason"]) == ("MetricsAvailable", "NoGate") else ""


def signal_table(body: dict[str, Any], now: float | None = None) -> Table:
    """Render the signals as of the last status update."""
    moment = time.time() if now is None else now
    shown = plain_table("SIGNAL", "VALUE", "HEALTH", "OBSERVED")
    for signal in (body.get("status") or {}).get("signals") or ():
        seen = unix(signal.get("observedAt"))
        shown.add_row(
            signal["name"],
            quantity(signal["name"], signal.get("value")),
            coloured(signal["health"]),
            DASH if seen is None else f"{age(moment - seen)} ago",
        )
    return shown


def _ready(status: dict[str, Any]) -> str:
    conditions = status.get("conditions") or ()
    return next((str(each["status"]) for each in conditions if each["type"] == "Ready"), "Unknown")


def _problem(status: dict[str, Any]) -> str | None:
    conditions = {(each["type"], each["status"]): each for each in status.get("conditions") or ()}
    found = next((conditions[each] for each in _PROBLEMS if each in conditions), None)
    return None if found is None else f"{found['reason']}: {found['message']}"


def _healths(signals: list[dict[str, Any]]) -> Text:
    """Name the unhealthy signals, or count the signals if all are healthy."""
    if not signals:
        return Text(DASH)
    counts = Counter(signal["health"] for signal in signals)
    bad = [health for health in counts if health not in _HEALTHY]
    if not bad:
        return Text(f"{counts['Fresh']} fresh, {counts['Idle']} idle", style="green")
    names = [signal["name"] for signal in signals if signal["health"] not in _HEALTHY]
    shown = ", ".join(names[:2]) + (f" and {len(names) - 2} more" if len(names) > 2 else "")
    return Text(f"{'/'.join(bad)}: {shown}", style="red")


def _or_dash(value: Any, missing: Any = DASH) -> str:
    return str(missing if value is None else value)
