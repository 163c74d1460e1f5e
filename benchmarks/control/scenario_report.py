"""The cells, the table and the targets of the agent scenarios."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from math import inf
from statistics import fmean, median

from agentscaler_cli.simulate.score import Row
from benchmarks.control.bars import Line
from benchmarks.control.cells import PRODUCT, Entry, Group
from benchmarks.control.scenarios import Kind, Scenario
from benchmarks.control.table import table_row

TITLE = "Ordinary agents"
INTRODUCTION = """\
Unless the description says otherwise, runs take 5 s on average and routing is random. Pods have a 1 GiB memory limit.
Pods, p95 and failed runs leave out the first five minutes. A late run waited more than 5 s for a worker. These values
are means over the seeds. The time until the first ceiling is a median, and each last ceiling is followed by its number
of seeds. The reference is the same operator on the same requests, with the change that its column names."""
CEILING_TOLERANCE, RIGHT_PERCENT = 0.25, 95


@dataclass(frozen=True, slots=True)
class Outcome:
    """The rows of one scenario, one per seed."""

    scenario: Scenario
    rows: Sequence[Row]
    reference_rows: Sequence[Row] = ()


def groups(scenario: Scenario, seed: int) -> list[Group]:
    """Return the operator's cell and, if the scenario has a reference, the reference's cell."""
    found = [
        Group(scenario.load, scenario.variant, seed, (Entry(PRODUCT, PRODUCT, scenario.parameters),), clairvoyant=False)
    ]
    if (reference := scenario.reference) is not None:
        entry = Entry(reference.label, PRODUCT, (*scenario.parameters, *reference.parameters))
        found.append(Group(scenario.load, reference.variant or scenario.variant, seed, (entry,), clairvoyant=False))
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


def _is_near(found: int | None, truth: int | None) -> bool:
    return found == truth if found is None or truth is None else abs(found - truth) <= CEILING_TOLERANCE * truth


def judge_ceilings(outcomes: Sequence[Outcome]) -> list[Line]:
    """Check that healthy agents never get a ceiling, and that the others end with the right one."""
    lines = []
    if healthy := [row for each in outcomes if each.scenario.kind is Kind.HEALTHY for row in each.rows]:
        false = [row for row in healthy if row.first_ceiling_seconds is not None]
        measured = f"{len(false)} of {len(healthy)}{_by_scenario(false)}"
        lines.append(Line(f"{Kind.HEALTHY}: no seed has a false ceiling", measured, not false))
    limited = [(row, each.scenario) for each in outcomes if each.scenario.kind is Kind.CEILING for row in each.rows]
    if limited:
        wrong = [row for row, scenario in limited if not _is_near(row.last_ceiling, scenario.last_ceiling)]
        right = len(limited) - len(wrong)
        text = f"{Kind.CEILING}: the last ceiling is within a quarter of the truth in {RIGHT_PERCENT} % of the seeds"
        measured = f"{right} of {len(limited)}{_by_scenario(wrong)}"
        lines.append(Line(text, measured, 100 * right >= RIGHT_PERCENT * len(limited)))
    return lines


def _by_scenario(misses: Sequence[Row]) -> str:
    counts = Counter(row.trace for row in misses)
    return f" (misses: {', '.join(f'{name} {count}' for name, count in counts.items())})" if misses else ""


def markdown(outcomes: Sequence[Outcome]) -> str:
    """Render one table per kind of agent, with one row per scenario."""
    columns = ["scenario", "description", "pods", "p95 s", "failed %", "late %", "OOM kills"]
    columns += ["seeds with a ceiling", "last ceiling", "reference: pods, p95 s, failed %"]
    head = [table_row(columns), table_row(["---"] * len(columns))]
    rows = {kind: [table_row(_cells(each)) for each in outcomes if each.scenario.kind is kind] for kind in Kind}
    return "\n\n".join("\n".join([f"### {kind}\n", *head, *lines]) for kind, lines in rows.items() if lines)


def _cells(outcome: Outcome) -> list[str]:
    scenario, rows = outcome.scenario, outcome.rows
    found = [row.first_ceiling_seconds for row in rows if row.first_ceiling_seconds is not None]
    last = Counter(sorted(row.last_ceiling or 0 for row in rows))
    reference = scenario.reference
    return [
        scenario.name,
        scenario.description,
        *_figures(rows),
        f"{fmean(row.late_percent for row in rows):.2f}",
        f"{fmean(row.oom_kills for row in rows):.1f}",
        f"{len(found)}, after {median(found):.0f} s" if found else "0",
        ", ".join(f"{ceiling or 'none'} ({seeds})" for ceiling, seeds in last.items()) if found else "-",
        f"{reference.label}: {', '.join(_figures(outcome.reference_rows))}" if reference else "-",
    ]


def _figures(rows: Sequence[Row]) -> list[str]:
    return [f"{_pods(rows):.1f}", f"{_p95(rows):.1f}", f"{_failed(rows):.2f}"]
