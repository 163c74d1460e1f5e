"""The result of one dry run as text. The HTML report uses the same words and tables."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from typing import Final

from agentscaler.core.model.wording import rounded
from agentscaler_cli.compare.objectives import Measured, Verdict
from agentscaler_cli.compare.record import Record
from agentscaler_cli.compare.result import JudgedDifference, Result
from agentscaler_cli.compare.usage import HOUR_SECONDS
from agentscaler_cli.subcommands.comparison.figures import (
    Rows,
    amount,
    length,
    print_lines,
    print_table,
    saving_sentence,
)
from agentscaler_cli.terminal.formatting import DASH, clock, console

READY: Final = "Result: ready to switch"
NOT_READY: Final = "Result: do not switch yet"
DIFFERENCES: Final = "Largest differences"


def print_result(result: Result) -> None:
    """Print the figures and the notes, and end with the verdict."""
    print_lines([f"{title(result)}, {period(result.record)}", coverage(result.record), ""])
    if result.record.stretches:
        print_table(pod_hours(result.record))
        print_lines([balance(result.record), *expectation(result), ""])
    if result.differences:
        print_lines([f"{DIFFERENCES}. {objectives(result)}"])
        print_table(differences(result), is_miss)
        print_lines([""])
    if notes := [f"Note: {note}" for note in result.notes()]:
        print_lines([*notes, ""])
    console().print(verdict(result), style="bold green" if result.is_ready else "bold red")
    print_lines(f"- {line}" for line in remedies(result))
    if result.is_ready:
        status = f"agentscaler status {result.name} --namespace {result.namespace}"
        print_lines([f"`{status}` prints the steps of the switch."])


def expectation(result: Result) -> Iterator[str]:
    """Yield the range of the saving, if anything was compared."""
    if (prospect := result.prospect) is not None:
        saving = saving_sentence(prospect.used, prospect.least_saved, prospect.most_saved)
        yield f"In mode Auto, expect the service to save {saving}."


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
    compared = f"Compared: {length(record.compared_seconds)} of {length(record.seconds)}."
    return " ".join([compared, *(f"{name}: {length(seconds)}." for name, seconds in parts.items() if seconds)])


def pod_hours(record: Record) -> Rows:
    """Tabulate the pod-hours of a record that has compared time."""

    def row(name: str, hours: float, counts: Iterable[int]) -> list[str]:
        return [name, amount(hours), f"{hours * HOUR_SECONDS / record.compared_seconds:.1f}", _range(counts)]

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
    return f"The recommendation adds {amount(more)} pod-hours and removes {amount(fewer)}.{total}"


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
        length(difference.end - difference.start),
        _range(each.actual for each in difference.stretches),
        _range(each.recommended for each in difference.stretches),
        f"{'+' if extra > 0 else '-'}{amount(abs(extra))}",
        _measured(judged.latency, 1, "s"),
        _measured(judged.errors, 100, "%"),
    ]


def _measured(measured: Measured, factor: float, unit: str) -> str:
    if measured.value is None:
        return DASH
    value = f"{'over ' * measured.is_lower_bound}{rounded(factor * measured.value)} {unit}"
    return value if measured.verdict is Verdict.NO_OBJECTIVE else f"{value} ({measured.verdict})"


def _quantile(result: Result) -> str:
    return f"p{100 * result.latency_quantile:g}"


def _range(counts: Iterable[int]) -> str:
    distinct = set(counts)
    return str(min(distinct)) if len(distinct) == 1 else f"{min(distinct)}-{max(distinct)}"
