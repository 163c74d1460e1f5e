"""The results of the demo: what the operator changed, what the clients saw, and further checks."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from rich.console import Console
from rich.table import Column, Table
from rich.text import Text

from agentscaler.core.model.policy import Policy
from demo.judge import SETTINGS, Changes, Span, Verdict, changes_in, verdict
from demo.numbers import Check, numbers, outage_of, wasted_per_minute
from demo.observed import Observations
from demo.plan import Script
from harness.load_generator import Record
from harness.tools import cache_directory

WIDTH = 100
"""The columns of the output in a pipe or a file."""
CHANGES_HEADING = "What the operator changed"
RESULTS_HEADING = "What the clients saw"
SHORT_NAMES = {"circuitBreaker": "breaker"}


@dataclass(frozen=True)
class Report:
    """The judged results of a demo run."""

    operator_on: bool
    spans: tuple[Span, ...]
    verdicts: tuple[Verdict, ...]
    changes: tuple[Changes, ...]
    numbers: tuple[Check, ...]
    wasted_per_minute: float | None
    seconds: float
    trace: str = ""
    """Name of the replayed trace, or empty for the built-in phases."""
    notes: tuple[str, ...] = ()
    """Notes on how the trace was scaled to the machine."""

    @property
    def outages(self) -> tuple[tuple[float, float], ...]:
        """The start and end of each provider outage."""
        return _outages(self.spans)

    @property
    def held(self) -> bool:
        """Whether the objectives and goals were met in every phase."""
        return not any(each.broken for each in self.verdicts)

    @property
    def missed_checks(self) -> tuple[str, ...]:
        """The names of the checks that missed their target."""
        return tuple(number.what for number in self.numbers if number.good is False)

    @property
    def exit_code(self) -> int:
        """0 if the objectives, the goals and the checks were all met, and otherwise 1."""
        return 0 if self.held and not self.missed_checks else 1

    @property
    def outcome(self) -> str:
        """The result in words."""
        if not self.held:
            result = "The objectives were NOT met."
        elif self.missed_checks:
            result = f"These checks were NOT met: {'; '.join(self.missed_checks)}."
        else:
            result = "The objectives were met in every phase."
        return f"{result} The demo took {self.seconds:.0f} s."


CHANGE_TITLES = ("phase", "changed settings", "diagnosis: reason", "replicas", "HPA formula")
RESULT_TITLES = ("phase", "waited too long", "failed runs", "peak memory", "objectives")
CHECK_TITLES = ("check", "measured", "target", "")
MARKS = {True: "met", False: "missed", None: ""}


def judged(
    policy: Policy,
    limit_bytes: int,
    observed: Observations,
    spans: Sequence[Span],
    records: Sequence[Record],
    *,
    operator_on: bool,
    seconds: float,
    script: Script,
) -> Report:
    """Judge a demo run from its timelines and the load generator's records."""
    outage = outage_of(spans)
    verdicts = tuple(verdict(policy, span, records, observed, limit_bytes, outages=_outages(spans)) for span in spans)
    return Report(
        operator_on=operator_on,
        spans=tuple(spans),
        verdicts=verdicts,
        changes=tuple(changes_in(span, observed) for span in spans),
        numbers=tuple(numbers(observed, spans, verdicts, wasted_without_operator())) if operator_on else (),
        wasted_per_minute=wasted_per_minute(observed, outage.began, outage.ended) if outage else None,
        seconds=seconds,
        trace=script.trace,
        notes=script.notes,
    )


def _outages(spans: Sequence[Span]) -> tuple[tuple[float, float], ...]:
    return tuple((span.began, span.ended) for span in spans if span.phase.provider_outage)


def show(report: Report, console: Console) -> None:
    """Print the tables. Each fits into `WIDTH` columns."""
    console.print(_changes(report))
    console.print(_results(report))
    if report.numbers:
        console.print(_checks(report))
    console.print(report.outcome)


def change_cells(span: Span, changes: Changes) -> list[str]:
    """Return what the operator did in a phase, in the order of `CHANGE_TITLES`."""
    changed = [
        f"{SHORT_NAMES.get(setting, setting)} {changes.paths[setting]}"
        for setting in SETTINGS
        if setting in changes.paths
    ]
    return [
        span.phase.name,
        "\n".join(changed) or "none",
        "\n".join(changes.whys),
        _range(*changes.replicas),
        _range(*changes.hpa) if changes.hpa else "unknown",
    ]


def result_cells(span: Span, judged: Verdict) -> list[str]:
    """Return what the clients saw in a phase, in the order of `RESULT_TITLES`."""
    late = f"{judged.late_share:.1%}"
    if span.phase.backlog:
        late += " (not judged)"
    failed = f"{judged.own_errors} of {judged.requests}"
    if judged.provider_errors:
        failed += f"\n+ {judged.provider_errors} caused by the provider"
    return [span.phase.name, late, failed, f"{judged.worst_memory_ratio:.0%}", "\n".join(judged.broken) or "met"]


def _range(lowest: int, highest: int) -> str:
    return str(lowest) if lowest == highest else f"{lowest} to {highest}"


def _table(title: str, columns: Sequence[str]) -> Table:
    """Return an empty table that wraps a long word instead of cutting it off."""
    return Table(*(Column(name, overflow="fold") for name in columns), title=title, title_justify="left")


def _changes(report: Report) -> Table:
    table = _table(CHANGES_HEADING, CHANGE_TITLES)
    for span, changes in zip(report.spans, report.changes, strict=True):
        table.add_row(*change_cells(span, changes), end_section=True)
    return table


def _results(report: Report) -> Table:
    table = _table(RESULTS_HEADING, RESULT_TITLES)
    for span, judged in zip(report.spans, report.verdicts, strict=True):
        *measured, objectives = result_cells(span, judged)
        table.add_row(*measured, Text(objectives, style="red" if judged.broken else "green"))
    return table


def _checks(report: Report) -> Table:
    table = _table("Checks", CHECK_TITLES)
    colors = {True: "green", False: "red", None: "default"}
    for number in report.numbers:
        color = colors[number.good]
        table.add_row(number.what, number.value, number.bar, f"[{color}]{MARKS[number.good]}[/{color}]")
    return table


def as_json(report: Report) -> dict[str, Any]:
    """Return the report as JSON data."""
    return {
        "operator": "on" if report.operator_on else "off",
        "trace": report.trace or None,
        "notes": list(report.notes),
        "objectives_held": report.held,
        "seconds": round(report.seconds, 1),
        "wasted_upstream_calls_per_minute": report.wasted_per_minute,
        "phases": [
            {"phase": span.phase.name, "began": span.began, "ended": span.ended, **asdict(v), **asdict(s)}
            for span, v, s in zip(report.spans, report.verdicts, report.changes, strict=True)
        ],
        "numbers": [asdict(number) for number in report.numbers],
    }


def keep(report: Report, path: str | None) -> None:
    """Write the JSON report to `path`, and to the cache for comparison by later runs of the built-in phases."""
    text = json.dumps(as_json(report), indent=2) + "\n"
    cached = [] if report.trace else [_cached_report("on" if report.operator_on else "off")]
    for target in [*cached, *([Path(path)] if path else [])]:
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(text, encoding="utf-8")


def wasted_without_operator() -> float | None:
    """Return the failed provider calls per minute of the last run with OPERATOR=off, or None if there was none."""
    try:
        value = json.loads(_cached_report("off").read_text(encoding="utf-8"))["wasted_upstream_calls_per_minute"]
    except (OSError, ValueError, KeyError):
        return None
    return None if value is None else float(value)


def _cached_report(operator: str) -> Path:
    return cache_directory() / "demo" / f"operator-{operator}.json"
