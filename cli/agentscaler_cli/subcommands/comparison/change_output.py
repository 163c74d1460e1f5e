"""What the switch of one service has changed, as text."""

from __future__ import annotations

from collections.abc import Iterable

from agentscaler_cli.compare.fleet import Switched
from agentscaler_cli.compare.switch import Change, Load, Totals
from agentscaler_cli.compare.usage import HOUR_SECONDS
from agentscaler_cli.subcommands.comparison import figures
from agentscaler_cli.subcommands.comparison.figures import UNITS, Rows, amount, print_lines, print_table
from agentscaler_cli.terminal.formatting import DASH, clock


def print_change(switched: Switched, notes: Iterable[str]) -> None:
    """Print both periods and the notes, and end with the saving."""
    change = switched.change
    print_lines([f"{switched.label} is in mode Auto since {clock(change.switched_at)}", ""])
    before = _column(change.before) if change.before else {}
    rows = [(name, before.get(name, DASH), after) for name, after in _column(change.after).items()]
    print_table(Rows(("", "Before", "After"), rows))
    print_lines(["", *(f"Note: {note}" for note in notes), _verdict(change)])


def _column(totals: Totals) -> dict[str, str]:
    names = [unit[0].upper() + unit[1:] for unit in UNITS]
    per_runs = totals.per_thousand_runs or (None,) * len(UNITS)
    return {
        "From": clock(totals.start),
        "Recorded": figures.length(totals.hours * HOUR_SECONDS),
        "Runs per hour": amount(None if totals.runs is None else totals.runs / totals.hours),
        "Mean replicas": amount(totals.usage.pod_hours / totals.hours),
        **{name: amount(value) for name, value in zip(names, totals.usage, strict=True)},
        **{f"{name} per 1,000 runs": amount(value) for name, value in zip(names, per_runs, strict=True)},
        "Objectives met": figures.time_share(totals.objectives_met_share),
    }


def _verdict(change: Change) -> str:
    if change.baseline is None or change.saved is None:
        return "Result: switched"
    saving = figures.saving_sentence(change.baseline, change.saved, change.saved)
    load = "" if change.load is Load.SIMILAR else f", but its load is {change.load}"
    hours = figures.length(change.after.hours * HOUR_SECONDS)
    return f"Result: switched. In the last {hours}, the service has saved {saving}{load}."
