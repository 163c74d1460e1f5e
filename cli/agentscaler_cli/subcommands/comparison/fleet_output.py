"""The results of many services as text. The HTML report uses the same words and tables."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from agentscaler.core.model.wording import counted
from agentscaler_cli.compare.fleet import Achievement, DryRun, Fleet, Prospect, Switched
from agentscaler_cli.compare.switch import Load, Totals
from agentscaler_cli.compare.usage import HOUR_SECONDS
from agentscaler_cli.subcommands.comparison import figures
from agentscaler_cli.subcommands.comparison.figures import UNITS, Rows, amount, amounts, percents, print_lines
from agentscaler_cli.terminal.formatting import DASH, clock

NOT_COUNTED: Final = "not counted"
_LOAD_REMARKS: Final = {
    Load.SIMILAR: "",
    Load.DIFFERENT: f"{NOT_COUNTED}: load differs",
    Load.UNKNOWN: f"{NOT_COUNTED}: load unknown",
}
_NO_FIGURES: Final = (DASH,) * (len(UNITS) + 2)


class Section(NamedTuple):
    """The services in one state."""

    title: str
    headline: str
    """The share of the pod-hours that the total saves."""
    summary: str
    rows: Rows
    """The last one is the total."""


def print_fleet(fleet: Fleet) -> None:
    """Print one row for each service, and the totals. Failures go to standard error."""
    print_lines([period(fleet)])
    for section in sections(fleet):
        print_lines(["", section.title])
        figures.print_table(section.rows, is_left_out)
        print_lines([section.summary])
    print_lines(["", *(f"Note: {note}" for note in notes(fleet))])
    if fleet.dry_runs:
        print_lines(["`agentscaler compare NAMESPACE/NAME` prints the details of a service, and the remedies."])
    for failure in fleet.failures:
        print(f"agentscaler: {failure.label}: {failure.message}", file=sys.stderr)


def period(fleet: Fleet) -> str:
    """Name the services and the period."""
    services = len(fleet.dry_runs) + len(fleet.switched) + len(fleet.failures)
    return f"{counted(services, 'service')}, {clock(fleet.start)} to {clock(fleet.end)}"


def is_left_out(cell: str) -> bool:
    """Return whether a cell says that the total lacks its row."""
    return cell.startswith(NOT_COUNTED)


def sections(fleet: Fleet) -> Iterator[Section]:
    """Yield the switched services and the others, each with the largest saving first."""
    if fleet.switched:
        yield _switched(fleet)
    if fleet.dry_runs:
        yield _dry_runs(fleet)


def notes(fleet: Fleet) -> Iterator[str]:
    """Yield what the user has to know to read the figures correctly."""
    yield "Core-hours and GiB-hours are those that the pods request. A negative saving means more pods."
    if fleet.switched:
        yield "A switched service is compared with its own mean before the switch."
    if len(fleet.ready) > 1:
        yield "The total range adds up the extremes of all services, so its ends are unlikely."
    usages = [each.used for each in fleet.ready] + [each.used for each in fleet.comparable]
    if unknown := sum(each.core_hours is None for each in usages):
        yield f"The core-hours and GiB-hours lack {counted(unknown, 'service')}, whose requests are not recorded."
    if fleet.failures:
        yield f"The totals lack {counted(len(fleet.failures), 'service')} that could not be read."
    for warning in fleet.server_warnings:
        yield f"Some data is left out, because {warning}."


def _switched(fleet: Fleet) -> Section:
    titles = ("Service", "Recorded", "Pod-hours", "Saved", *_saved_titles(), "Objectives met", "Remark")
    in_order = sorted(fleet.switched, key=lambda each: -each.achievement.saved.pod_hours if each.achievement else 0.0)
    total = fleet.achievement
    rows = Rows(titles, [*map(_switched_row, in_order), ("Total", "", *_achievement_cells(total), "", "")])
    count = f"{len(fleet.comparable)} of {counted(len(fleet.switched), 'switched service')}"
    if total is None:
        return Section("Saved", DASH, "No service has a comparable time before its switch.", rows)
    summary = f"With a similar load, {count} saved {figures.saving_sentence(total.baseline, total.saved, total.saved)}."
    return Section("Saved", percents(total.baseline.pod_hours, total.saved.pod_hours), summary, rows)


def _switched_row(switched: Switched) -> Sequence[str]:
    change = switched.change
    cells = _achievement_cells(switched.achievement)
    return (
        switched.label,
        figures.length(change.after.hours * HOUR_SECONDS),
        amount(change.after.usage.pod_hours),
        *cells[1:],
        f"{_met(change.after)}, was {_met(change.before)}" if change.before else _met(change.after),
        _LOAD_REMARKS[change.load] if change.before else f"{NOT_COUNTED}: no earlier record",
    )


def _met(totals: Totals) -> str:
    return figures.time_share(totals.objectives_met_share)


def _achievement_cells(achievement: Achievement | None) -> Sequence[str]:
    if achievement is None:
        return _NO_FIGURES
    share = percents(achievement.baseline.pod_hours, achievement.saved.pod_hours)
    return (amount(achievement.used.pod_hours), share, *map(amount, achievement.saved))


def _dry_runs(fleet: Fleet) -> Section:
    titles = ("Service", "Recorded", "Pod-hours", "Recommended", "Range of saving", *_saved_titles(), "Remark")
    in_order = sorted(fleet.dry_runs, key=lambda each: -each.prospect.most_saved.pod_hours if each.prospect else 0.0)
    total = fleet.prospect
    rows = Rows(titles, [*map(_dry_run_row, in_order), ("Total", "", *_prospect_cells(total), "")])
    if total is None:
        return Section("Would save", DASH, "No service is ready to switch.", rows)
    count = f"{len(fleet.ready)} of {counted(len(fleet.dry_runs), 'service')}"
    saving = figures.saving_sentence(total.used, total.least_saved, total.most_saved)
    recommended = percents(total.used.pod_hours, total.saved_as_recommended.pod_hours)
    summary = f"Ready to switch: {count}. The recommendations save {recommended}. The range is {saving}."
    return Section("Would save", f"about {recommended}", summary, rows)


def _dry_run_row(dry_run: DryRun) -> Sequence[str]:
    needs = ", ".join(each.need for each in dry_run.missing)
    verdict = f"{NOT_COUNTED}: needs {needs}" if needs else "ready"
    remark = f"{verdict}; minimum hides a saving" if dry_run.has_hidden_saving else verdict
    return (dry_run.label, figures.length(dry_run.hours * HOUR_SECONDS), *_prospect_cells(dry_run.prospect), remark)


def _prospect_cells(prospect: Prospect | None) -> Sequence[str]:
    if prospect is None:
        return (DASH, *_NO_FIGURES)
    recommended = prospect.used.pod_hours - prospect.saved_as_recommended.pod_hours
    ranges = map(amounts, prospect.least_saved, prospect.most_saved)
    return (amount(prospect.used.pod_hours), amount(recommended), _saved_share(prospect), *ranges)


def _saved_share(prospect: Prospect) -> str:
    return percents(prospect.used.pod_hours, prospect.least_saved.pod_hours, prospect.most_saved.pod_hours)


def _saved_titles() -> list[str]:
    return [f"In {unit}" for unit in UNITS]
