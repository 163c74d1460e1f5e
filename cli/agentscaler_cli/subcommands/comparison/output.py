"""The result of `agentscaler compare` as text and as JSON. The HTML report uses the same words and tables."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

from rich.text import Text

from agentscaler.core.model.wording import rounded
from agentscaler_cli.compare.objectives import DEFAULT_QUANTILE, Measured, Verdict
from agentscaler_cli.compare.record import HOUR_SECONDS, Record
from agentscaler_cli.compare.result import JudgedDifference, Result
from agentscaler_cli.terminal.formatting import DASH, age, clock, console, plain_table

READY: Final = "Result: ready to switch"
NOT_READY: Final = "Result: do not switch yet"
DIFFERENCES: Final = "Largest differences"


class Rows(NamedTuple):
    """A table of text."""

    titles: Sequence[str]
    cells: Sequence[Sequence[str]]


def print_result(result: Result) -> None:
    """Print the figures and the notes, and end with the verdict."""
    screen = console()

    def print_table(rows: Rows) -> None:
        table = plain_table(*(title.upper() for title in rows.titles))
        for column in table.columns:
            # A narrow terminal must not cut off a verdict.
            column.no_wrap = False
        for cells in rows.cells:
            table.add_row(*(Text(cell, style="red" if is_miss(cell) else "") for cell in cells))
        screen.print(table)

    def print_lines(lines: Iterable[str]) -> None:
        for line in lines:
            screen.print(line, soft_wrap=True)

    print_lines([f"{title(result)}, {period(result.record)}", coverage(result.record), ""])
    if result.record.stretches:
        print_table(pod_hours(result.record))
        print_lines([balance(result.record), ""])
    if result.differences:
        print_lines([f"{DIFFERENCES}. {objectives(result)}"])
        print_table(differences(result))
        screen.print()
    if notes := [f"Note: {note}" for note in result.notes()]:
        print_lines([*notes, ""])
    screen.print(verdict(result), style="bold green" if result.is_ready else "bold red")
    print_lines(f"- {line}" for line in remedies(result))


def title(result: Result) -> str:
    """Name the service."""
    return f"Dry run of {result.namespace}/{result.name}"


def period(record: Record) -> str:
    """Name the period."""
    return f"{clock(record.start)} to {clock(record.end)}"


def verdict(result: Result) -> str:
    """Say whether to switch."""
    return READY if result.is_ready else NOT_READY


def remedies(result: Result) -> Iterator[str]:
    """Yield a line for each missing need."""
    for each in result.missing:
        yield f"Missing: {each.need}. {each.message}"


def is_miss(cell: str) -> bool:
    """Return whether a cell of `differences` reports a missed objective."""
    return cell.endswith(f"({Verdict.MISSED})")


def coverage(record: Record) -> str:
    """Say how much of the period the figures cover, and why the rest is left out."""
    parts = {
        "Not recorded": record.unrecorded_seconds,
        "Load unknown": record.unknown_load_seconds,
        "Compared, but work not visible": record.unseen_work_seconds,
    }
    compared = f"Compared: {_length(record.compared_seconds)} of {_length(record.seconds)}."
    return " ".join([compared, *(f"{name}: {_length(seconds)}." for name, seconds in parts.items() if seconds)])


def pod_hours(record: Record) -> Rows:
    """Tabulate the pod-hours of a record that has compared time."""

    def row(name: str, hours: float, counts: Iterable[int]) -> list[str]:
        return [name, _hours(hours), f"{hours * HOUR_SECONDS / record.compared_seconds:.1f}", _range(counts)]

    actual = row("Actual", record.actual_pod_hours, (each.actual for each in record.stretches))
    recommended = row("Recommended", record.recommended_pod_hours, (each.recommended for each in record.stretches))
    return Rows(("Replicas", "Pod-hours", "Mean", "Range"), [actual, recommended])


def balance(record: Record) -> str:
    """Say how the two pod-hours relate."""
    more = sum(each.extra_pod_hours for each in record.stretches if each.extra_pod_hours > 0)
    fewer = -sum(each.extra_pod_hours for each in record.stretches if each.extra_pod_hours < 0)
    if not more and not fewer:
        return "The recommendation adds and saves no pod-hours."
    total = f" In total, that is {100 * (more - fewer) / actual:+.1f} %." if (actual := record.actual_pod_hours) else ""
    return f"The recommendation adds {_hours(more)} pod-hours and removes {_hours(fewer)}.{total}"


def objectives(result: Result) -> str:
    """Name the objectives by which the periods are judged."""
    latency = result.objectives.latency
    error_ratio = result.objectives.error_ratio
    of_latency = f"{_quantile(result)} within {latency.target_seconds:g} s" if latency else "none"
    of_errors = "none" if error_ratio is None else f"at most {100 * error_ratio:g} %"
    return f"Objective for latency: {of_latency}. Objective for errors: {of_errors}."


def differences(result: Result) -> Rows:
    """Tabulate the largest differences."""
    titles = ("From (UTC)", "For", "Had", "Would use", "Pod-hours", f"Latency {_quantile(result)}", "Errors")
    return Rows(titles, [_difference_row(each) for each in result.differences])


def _difference_row(judged: JudgedDifference) -> list[str]:
    difference = judged.difference
    extra = difference.extra_pod_hours
    return [
        datetime.fromtimestamp(difference.start, UTC).strftime("%a %m-%d %H:%M"),
        _length(difference.end - difference.start),
        _range(each.actual for each in difference.stretches),
        _range(each.recommended for each in difference.stretches),
        f"{'+' if extra > 0 else '-'}{_hours(abs(extra))}",
        _measured(judged.latency, 1, "s"),
        _measured(judged.errors, 100, "%"),
    ]


def _measured(measured: Measured, factor: float, unit: str) -> str:
    if measured.value is None:
        return DASH
    value = f"{'over ' * measured.is_lower_bound}{rounded(factor * measured.value)} {unit}"
    return value if measured.verdict is Verdict.NO_OBJECTIVE else f"{value} ({measured.verdict})"


def _quantile(result: Result) -> str:
    return f"p{100 * _latency_quantile(result):g}"


def _latency_quantile(result: Result) -> float:
    return result.objectives.latency.quantile if result.objectives.latency else DEFAULT_QUANTILE


def _length(seconds: float) -> str:
    """Format a length of time. `age` would round 6 days and 23 hours down to 6 days."""
    return age(seconds) if seconds < HOUR_SECONDS else f"{round(seconds / HOUR_SECONDS, 1):g}h"


def _hours(hours: float) -> str:
    return f"{hours:.1f}" if hours >= 1 or not hours else f"{hours:.2g}"


def _range(counts: Iterable[int]) -> str:
    distinct = set(counts)
    return str(min(distinct)) if len(distinct) == 1 else f"{min(distinct)}-{max(distinct)}"


def as_json(result: Result) -> dict[str, Any]:
    """Return the result for `-o json`. Unknown values are null."""
    record = result.record
    latency = result.objectives.latency
    return {
        "namespace": result.namespace,
        "name": result.name,
        "readyToSwitch": result.is_ready,
        "missing": [{"need": each.need, "message": each.message} for each in result.missing],
        "start": _timestamp(record.start),
        "end": _timestamp(record.end),
        "seconds": {
            "compared": record.compared_seconds,
            "notRecorded": record.unrecorded_seconds,
            "loadUnknown": record.unknown_load_seconds,
            "workNotVisible": record.unseen_work_seconds,
        },
        "podHours": {
            "actual": record.actual_pod_hours if record.stretches else None,
            "recommended": record.recommended_pod_hours if record.stretches else None,
        },
        "objectives": {
            "latencyQuantile": _latency_quantile(result),
            "latencySeconds": latency.target_seconds if latency else None,
            "errorRatio": result.objectives.error_ratio,
        },
        "differences": [_difference_json(each) for each in result.differences],
        "notes": list(result.notes()),
    }


def _difference_json(judged: JudgedDifference) -> dict[str, Any]:
    difference = judged.difference
    actual = [each.actual for each in difference.stretches]
    recommended = [each.recommended for each in difference.stretches]
    latency = judged.latency
    return {
        "start": _timestamp(difference.start),
        "end": _timestamp(difference.end),
        "actualReplicas": {"min": min(actual), "max": max(actual)},
        "recommendedReplicas": {"min": min(recommended), "max": max(recommended)},
        "extraPodHours": difference.extra_pod_hours,
        "latency": {"seconds": latency.value, "isLowerBound": latency.is_lower_bound, "verdict": latency.verdict},
        "errors": {"ratio": judged.errors.value, "verdict": judged.errors.verdict},
    }


def _timestamp(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
