"""The demo report as a self-contained HTML file."""

from __future__ import annotations

from collections.abc import Sequence

from agentscaler_cli.simulate.report.page import Cell, figure, heading, note, page, table
from demo.figures import figures
from demo.observed import Observations
from demo.plan import Manifest
from demo.report import (
    CHANGE_TITLES,
    CHANGES_HEADING,
    CHECK_TITLES,
    MARKS,
    RESULT_TITLES,
    RESULTS_HEADING,
    Report,
    change_cells,
    result_cells,
)
from harness.load_generator import Record

BANDS = (
    "Each band is a phase. Orange marks a provider outage, and dark gray marks phases without metrics. Load, queue "
    "wait and latency come from the load generator, memory from the agent processes, and replicas and settings from "
    "the API server. Diamonds are decisions that changed a setting, and dots are decisions that did not. Hover over a "
    "marker to read its summary."
)


def html(report: Report, manifest: Manifest, observed: Observations, records: Sequence[Record]) -> str:
    """Return the HTML report.

    Args:
        report: The judged run.
        manifest: The manifest whose objectives are plotted.
        observed: The observed timelines.
        records: The load generator's records.
    """
    title = "Agentscaler demo" + ("" if report.operator_on else ", without the operator")
    parts = [note(report.outcome), *(note(each) for each in report.notes)]
    parts += [heading(CHANGES_HEADING), _changes(report)]
    parts += [heading(RESULTS_HEADING), _results(report)]
    if report.numbers:
        parts += [heading("Checks"), _checks(report)]
    parts += [heading("Timelines"), note(BANDS)]
    for plot in figures(report, manifest, observed, records):
        parts += [heading(plot.title, 3), figure(plot.figure)]
    return page(title, parts)


def _changes(report: Report) -> str:
    rows = map(change_cells, report.spans, report.changes)
    return table(CHANGE_TITLES, rows, text=(1, 2))


def _results(report: Report) -> str:
    rows: list[list[Cell | str]] = []
    for span, judged in zip(report.spans, report.verdicts, strict=True):
        *measured, objectives = result_cells(span, judged)
        rows.append([*measured, Cell(objectives, bad=bool(judged.broken))])
    return table(RESULT_TITLES, rows, text=(4,))


def _checks(report: Report) -> str:
    rows = [(n.what, n.value, n.bar, Cell(MARKS[n.good], bad=n.good is False)) for n in report.numbers]
    return table(CHECK_TITLES, rows, text=(3,))
