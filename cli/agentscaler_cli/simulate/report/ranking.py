"""A self-contained HTML report that compares policies on traces."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from html import escape
from typing import Any, Final

import numpy as np

from agentscaler.core.model.wording import counted
from agentscaler_cli.simulate.report.figures import SLO_PERCENT, Row, Span, colours, course, pareto
from agentscaler_cli.simulate.report.page import Cell, figure, heading, note, page, table
from agentscaler_cli.simulate.steps import Steps, losses

COLUMNS: Final = (
    ("violation_percent", "violations %"),
    ("late_percent", "late %"),
    ("cost_ratio", "cost / clairvoyant"),
    ("cost_ratio_hindsight", "cost / best pair"),
    ("replica_hours", "replica-hours"),
    ("actions_per_hour", "actions/h"),
    ("reversals_per_hour", "reversals/h"),
    ("worker_changes_per_hour", "worker changes/h"),
    ("oom_kills", "OOM kills"),
    ("lost_percent", "lost %"),
    ("wasted_calls_percent", "wasted calls %"),
    ("p95_seconds", "p95 latency, s"),
    ("failed_percent", "failed %"),
)
LOWER_BOUNDS: Final = "lower_bounds"
"""The field of a recorded row that names the figures whose true value may be higher."""
_VARIANT: Final = ("workers", "memory", "startup", "outages", "scrape_seconds", "routing")


@dataclass(frozen=True, slots=True)
class Course:
    """One trace under several policies, for plots. `runs` is keyed by policy, and all are of one seed."""

    trace: str
    runs: Mapping[str, Steps]
    holes: Sequence[Span] = ()
    """Periods without metrics, in seconds since the start."""
    started_at: float | None = None
    """Unix time of the start, if the trace has one."""


@dataclass(frozen=True, slots=True)
class Report:
    """The content of a report.

    Attributes:
        title: the title of the page.
        rows: one per trace, policy and seed, as `--json` writes them.
        courses: what to plot over time.
        notes: sentences at the top that say what was simulated.
    """

    title: str
    rows: Sequence[Row]
    courses: Sequence[Course] = ()
    notes: Sequence[str] = field(default=())

    def html(self) -> str:
        """Render the whole file."""
        simulated = [row for row in self.rows if row["violation_percent"] is not None]
        palette = colours([str(row["policy"]) for row in simulated])
        parts = [*(note(each) for each in self.notes), heading("Summary"), _summary(self.rows)]
        parts += [heading("Violations against cost"), figure(pareto(simulated, palette))]
        for each in self.courses:
            plot = course(each.runs, palette, holes=each.holes, started_at=each.started_at)
            parts += [heading(each.trace), figure(plot), _worst_minutes(each)]
        return page(self.title, parts)


def means(rows: Iterable[Row]) -> list[dict[str, Any]]:
    """Return one row per trace, policy and variant, with the mean of each figure and the number of seeds."""
    groups: dict[tuple[Any, ...], list[Row]] = {}
    for row in rows:
        groups.setdefault((row["trace"], row["policy"], *(row.get(name) for name in _VARIANT)), []).append(row)
    built = []
    for key, group in groups.items():
        figures = {name: _mean([row.get(name) for row in group]) for name, _ in COLUMNS}
        built.append({"trace": key[0], "policy": key[1], "seeds": len(group), **figures})
        built[-1] |= dict(zip(_VARIANT, key[2:], strict=True))
        built[-1][LOWER_BOUNDS] = group[0].get(LOWER_BOUNDS, ())
    return built


def variants(rows: Iterable[Row]) -> list[str]:
    """Describe the variants that occur in the rows."""
    found = dict.fromkeys(tuple(row.get(name) for name in _VARIANT) for row in rows)
    return [
        f"Workers: {workers}. Memory per run: {memory}. Pod startup: {startup}. "
        f"Provider outages: {'yes' if outages else 'no'}. Scrape interval: {scrape:g} s."
        for workers, memory, startup, outages, scrape, _ in found
        if scrape is not None
    ]


def _mean(values: Sequence[Any]) -> float | None:
    known = [float(value) for value in values if value is not None]
    return float(np.mean(known)) if known else None


def _summary(rows: Sequence[Row]) -> str:
    shown = [(name, title) for name, title in COLUMNS if any(row.get(name) is not None for row in rows)]
    lines: list[list[Cell | str]] = [
        [str(row["trace"]), str(row["policy"]), *(_cell(row, name) for name, _ in shown)] for row in means(rows)
    ]
    settings = note(" ".join([*dict.fromkeys(variants(rows)), "Values are means over the seeds."]))
    return settings + table(["trace", "policy", *(title for _, title in shown)], lines, text=(1,))


def _cell(row: Row, name: str) -> Cell:
    if row[name] is None:
        return Cell("-")
    return Cell(figure_text(row, name), bad=name == "violation_percent" and row[name] > SLO_PERCENT)


def figure_text(row: Row, name: str) -> str:
    """Format a figure of a row of `means`, and mark it if it is a lower bound."""
    return f"{'>=' if name in row[LOWER_BOUNDS] else ''}{number(row[name])}"


def number(value: float) -> str:
    """Format a value with three significant digits, or as an integer from 100 up."""
    return f"{value:.0f}" if abs(value) >= 100 else f"{value:.3g}"


def _worst_minutes(each: Course) -> str:
    parts = []
    for policy, timeline in each.runs.items():
        found = losses(timeline)
        total = int(timeline.violations.sum())
        if not found:
            parts.append(f"<p>{escape(policy)} had no violations.</p>")
            continue
        lines = [
            [
                _when(loss.at_seconds, each.started_at),
                str(loss.violations),
                f"{loss.share_percent:.1f}",
                loss.reason,
            ]
            for loss in found
        ]
        parts.append(heading(f"Worst minutes of {policy} ({counted(total, 'violation')} in total)", 3))
        parts.append(table(["minute", "violations", "% of all", "reason"], lines, text=(3,)))
    return "\n".join(parts)


def _when(seconds: float, started_at: float | None) -> str:
    if started_at is not None:
        return str(np.datetime64(int(started_at + seconds), "s")).replace("T", " ")
    hours, rest = divmod(int(seconds), 3600)
    return f"{hours}:{rest // 60:02d}"
