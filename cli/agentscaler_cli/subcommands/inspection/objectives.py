"""The table of objectives in `status` and `explain`: each objective, its value, and the operator's response."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from rich.table import Table
from rich.text import Text

from agentscaler.api.conditions import ConditionType
from agentscaler.core.estimators.slo.definitions import OBJECTIVES
from agentscaler.core.explanation.unseen_work import UNSEEN_WORK
from agentscaler.core.model.misses import Objective
from agentscaler.core.model.observation import Health
from agentscaler_cli.terminal.formatting import DASH, plain_table, quantity

_SAME_REASON = "Unknown, for the same reason."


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
    conditions = (record["decision"] if record else status).get("conditions") or ()
    message = next((each["message"] for each in conditions if each["type"] == ConditionType.OBJECTIVES_MET), None)
    given = (status.get("effective") or {}).get("objectives") or {}
    measured = {name: signals.get(definition.signal, {}) for name, definition in OBJECTIVES.items()}
    # Every object has a default objective for queue wait, but only a gate or the agent contract measures it.
    has_queue = measured[Objective.QUEUE_WAIT].get("health", Health.EMPTY) != Health.EMPTY
    names = [name for name in OBJECTIVES if name in given and (name is not Objective.QUEUE_WAIT or has_queue)]
    if not message or not names:
        return ()
    lines = _lines_by_objective(message, names)
    values = {name: _value(name, measured[name], lines.get(name, "")) for name in names}
    return tuple(_row(name, given[name], values[name], limit, lines.get(name)) for name in names)


def _value(name: Objective, signal: Mapping[str, Any], line: str) -> float | str | None:
    """Return the value of an objective's signal, or None if the operator does not take it for a measurement.

    A signal can have a value that says nothing about the runs. For example, the latency of an agent whose runs are not
    visible is that of its probes.
    """
    is_unjudged = line.startswith((f"{name} has no data", UNSEEN_WORK, _SAME_REASON))
    is_untrusted = signal.get("health") in {Health.STALE, Health.INVALID, Health.ERROR}
    return None if is_unjudged or is_untrusted else signal.get("value")


def _lines_by_objective(message: str, names: list[Objective]) -> dict[Objective, str]:
    """Assign the lines of the ObjectivesMet condition to the objectives that they concern."""
    lines = message.splitlines()
    own = {name: line for name in names for line in lines if line.startswith(f"{name} ")}
    unseen = next((line for line in lines if line.startswith(UNSEEN_WORK)), None)
    if unseen is None:
        return own
    # The values that are measured on other requests than the agent's work must not be shown as met.
    of_runs = [name for name in names if name is not Objective.MEMORY and name not in own]
    return dict.fromkeys(of_runs[1:], _SAME_REASON) | dict.fromkeys(of_runs[:1], unseen) | own


def objective_table(rows: tuple[ObjectiveRow, ...]) -> Table:
    """Render one line per objective."""
    shown = plain_table("OBJECTIVE", "TARGET", "MEASURED", "MESSAGE")
    for row in rows:
        shown.add_row(*row)
    return shown


def _row(
    name: Objective, given: Mapping[str, Any], value: float | str | None, limit: int | None, line: str | None
) -> ObjectiveRow:
    measured = quantity(OBJECTIVES[name].signal, value)
    if "quantile" in given:
        most = given["targetMilliseconds"] / 1000
        target = f"p{100 * float(given['quantile']):g} {most:g}s"
    else:
        most, target = float(given["targetPercent"]) / 100, f"{given['targetPercent']}%"
    if name is Objective.MEMORY and value is not None and limit:
        measured = f"{float(value) / limit:.0%} ({measured})"
        value = float(value) / limit
    if line:
        state = Text(line, style="yellow")
    elif value is None:
        state = Text(DASH)
    elif (limit or name is not Objective.MEMORY) and float(value) > most:
        state = Text("Above the target, but chance can explain that.")
    else:
        state = Text("Met.", style="green")
    return ObjectiveRow(name.value, target, measured, state)
