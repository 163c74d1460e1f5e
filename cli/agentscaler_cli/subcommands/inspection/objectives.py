"""The table of objectives in `status` and `explain`: each objective, its value, and the operator's response."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from rich.table import Table
from rich.text import Text

from agentscaler.api.conditions import ConditionType, Reason
from agentscaler.core.estimators.slo.definitions import OBJECTIVES
from agentscaler.core.model.decision import ObjectiveState
from agentscaler.core.model.misses import Objective
from agentscaler.core.model.observation import Health
from agentscaler_cli.terminal.formatting import DASH, plain_table, quantity

_UNJUDGED = frozenset({ObjectiveState.NO_DATA, ObjectiveState.WORK_NOT_VISIBLE})


class ObjectiveRow(NamedTuple):
    """One objective, formatted."""

    name: str
    target: str
    measured: str
    state: Text


def objective_rows(status: Mapping[str, Any], record: Mapping[str, Any] | None = None) -> tuple[ObjectiveRow, ...]:
    """Describe the objectives from the latest decision record, or else as of the last status update."""
    if record is None:
        signals, limit = {each["name"]: each for each in status.get("signals") or ()}, None
    else:
        signals, limit = record["observation"]["signals"], record["target"].get("memory_limit_bytes")
    reports = {each["name"]: each for each in _reports(status, record)}
    given = (status.get("effective") or {}).get("objectives") or {}
    measured = {name: signals.get(definition.signal, {}) for name, definition in OBJECTIVES.items()}
    # Every object has a default objective for queue wait, but only a gate or the agent contract measures it.
    has_queue = measured[Objective.QUEUE_WAIT].get("health", Health.EMPTY) != Health.EMPTY
    names = [name for name in OBJECTIVES if name in given and (name is not Objective.QUEUE_WAIT or has_queue)]
    if not reports:
        return ()
    rows: list[ObjectiveRow] = []
    for name in names:
        row = _row(name, given[name], measured[name], limit, reports.get(name, {}))
        is_repeated = bool(rows) and reports.get(name, {}).get("message") == rows[0].state.plain
        rows.append(row._replace(state=Text("See the message above.", style="yellow")) if is_repeated else row)
    return tuple(rows)


def _reports(status: Mapping[str, Any], record: Mapping[str, Any] | None) -> Sequence[Mapping[str, Any]]:
    """Return the state of each objective, which a decision record and the status have in the same form."""
    source = status if record is None else record["decision"]
    if reports := source.get("objectives"):
        return list(reports)
    # Up to 0.8.0, the operator wrote only the condition, whose message covers all objectives.
    conditions = source.get("conditions") or ()
    condition = next((each for each in conditions if each["type"] == ConditionType.OBJECTIVES_MET), None)
    if condition is None:
        return []
    if condition["reason"] == Reason.WITHIN_OBJECTIVES:
        return [{"name": name, "status": ObjectiveState.MET} for name in OBJECTIVES]
    is_unseen = condition["reason"] in {Reason.WORK_NOT_VISIBLE, Reason.NO_RUNS_YET}
    state = ObjectiveState.WORK_NOT_VISIBLE if is_unseen else None
    return [{"name": name, "status": state, "message": condition["message"]} for name in OBJECTIVES]


def _value(signal: Mapping[str, Any], report: Mapping[str, Any]) -> float | str | None:
    """Return the value of an objective's signal, or None if the operator does not take it for a measurement.

    A signal can have a value that says nothing about the runs. For example, the latency of an agent whose runs are not
    visible is that of its probes.
    """
    is_untrusted = signal.get("health") in {Health.STALE, Health.INVALID, Health.ERROR}
    return None if report.get("status") in _UNJUDGED or is_untrusted else signal.get("value")


def objective_table(rows: tuple[ObjectiveRow, ...]) -> Table:
    """Render one line per objective."""
    shown = plain_table("OBJECTIVE", "TARGET", "MEASURED", "MESSAGE")
    for row in rows:
        shown.add_row(*row)
    return shown


def _row(
    name: Objective, given: Mapping[str, Any], signal: Mapping[str, Any], limit: int | None, report: Mapping[str, Any]
) -> ObjectiveRow:
    value = _value(signal, report)
    measured = quantity(OBJECTIVES[name].signal, value)
    if "quantile" in given:
        most = given["targetMilliseconds"] / 1000
        target = f"p{100 * float(given['quantile']):g} {most:g}s"
    else:
        most, target = float(given["targetPercent"]) / 100, f"{given['targetPercent']}%"
    if name is Objective.MEMORY and value is not None and limit:
        measured = f"{float(value) / limit:.0%} ({measured})"
        value = float(value) / limit
    if report.get("message"):
        state = Text(report["message"], style="yellow")
    elif report.get("status") == ObjectiveState.WORK_NOT_VISIBLE:
        state = Text("Unknown, for the same reason.", style="yellow")
    elif value is None:
        state = Text(DASH)
    elif (limit or name is not Objective.MEMORY) and float(value) > most:
        state = Text("Above the target, but chance can explain that.")
    else:
        state = Text("Met.", style="green")
    return ObjectiveRow(name.value, target, measured, state)
