"""The cells, the table and the targets of the agent scenarios."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from math import inf
from statistics import fmean

from agentscaler.simulate.score import Row
from benchmarks.control.bars import Line
from benchmarks.control.cells import PRODUCT, Entry, Group
from benchmarks.control.scenarios import Scenario
from benchmarks.control.table import table_row

TITLE = "Ordinary agents"
INTRODUCTION = """\
Each scenario lasts one hour, and the first five minutes are not measured. Runs take 5 s on average, clients
time out after 60 s, pods have a 1 GiB memory limit, and routing is random unless the description says otherwise. The
reference is the same operator on the same requests, with the change that its column names. All values are means over
the seeds."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """The rows of one scenario, one per seed."""

    scenario: Scenario
    rows: Sequence[Row]
    reference_rows: Sequence[Row] = ()


def groups(scenario: Scenario, seed: int) -> list[Group]:
    """Return the operator's cell and, if the scenario has a reference, the reference's cell."""
    found = [Group(scenario.load, scenario.variant, seed, (Entry(PRODUCT, PRODUCT, scenario.parameters),))]
    if (reference := scenario.reference) is not None:
        entry = Entry(reference.label, PRODUCT, (*scenario.parameters, *reference.parameters))
        found.append(Group(scenario.load, reference.variant or scenario.variant, seed, (entry,)))
    return found


def _p95(rows: Sequence[Row]) -> float:
    return fmean(inf if row.p95_seconds is None else row.p95_seconds for row in rows)


def _failed(rows: Sequence[Row]) -> float:
    return fmean(row.failed_percent for row in rows)


def _pods(rows: Sequence[Row]) -> float:
    return fmean(row.mean_pods for row in rows)


def judge(outcome: Outcome) -> list[Line]:
    """Check the scenario's targets."""
    scenario, rows, lines = outcome.scenario, outcome.rows, []
    if (limit := scenario.failed_percent) is not None:
        measured = f"{_failed(rows):.2f} % (worst seed {max(row.failed_percent for row in rows):.2f} %)"
        lines.append(Line(f"{scenario.name}: at most {limit:g} % of runs fail", measured, _failed(rows) <= limit))
    for name, figure, limit in (("p95 latency", _p95, scenario.p95_ratio), ("mean pods", _pods, scenario.pods_ratio)):
        if limit is not None and scenario.reference is not None:
            ratio = figure(rows) / figure(outcome.reference_rows)
            text = f"{scenario.name}: {name} at most {limit:g} x the reference ({scenario.reference.label})"
            lines.append(Line(text, f"{ratio:.2f} x", ratio <= limit))
    return lines


def markdown(outcomes: Sequence[Outcome]) -> str:
    """Render one table row per scenario."""
    figures = ["p95 s", "failed %", "pods", "OOM kills"]
    columns = ["scenario", "description", *figures, "reference", *figures]
    lines = [table_row(columns), table_row(["---"] * len(columns))]
    for outcome in outcomes:
        scenario = outcome.scenario
        label = "-" if scenario.reference is None else scenario.reference.label
        cells = [scenario.name, scenario.description, *_cells(outcome.rows), label, *_cells(outcome.reference_rows)]
        lines.append(table_row(cells))
    return "\n".join(lines)


def _cells(rows: Sequence[Row]) -> list[str]:
    if not rows:
        return ["-"] * 4
    kills = fmean(row.oom_kills for row in rows)
    return [f"{_p95(rows):.1f}", f"{_failed(rows):.2f}", f"{_pods(rows):.1f}", f"{kills:.1f}"]
