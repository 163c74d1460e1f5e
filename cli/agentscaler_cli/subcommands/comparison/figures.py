"""The numbers and the tables of `agentscaler compare`, as text."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final, NamedTuple

from rich.text import Text

from agentscaler_cli.compare.usage import HOUR_SECONDS, Usage
from agentscaler_cli.terminal.formatting import DASH, age, console, plain_table

UNITS: Final = ("pod-hours", "core-hours", "GiB-hours")
"""In the order of the fields of `Usage`."""


class Rows(NamedTuple):
    """A table of text."""

    titles: Sequence[str]
    cells: Sequence[Sequence[str]]


def print_table(rows: Rows, is_bad: Callable[[str], bool] = lambda _: False) -> None:
    """Print a table, with the bad cells in red."""
    table = plain_table(*(title.upper() for title in rows.titles))
    for column in table.columns:
        # A narrow terminal must not cut off a verdict or a name.
        column.no_wrap = False
        column.overflow = "fold"
    for cells in rows.cells:
        table.add_row(*(Text(cell, style="red" if is_bad(cell) else "") for cell in cells))
    console().print(table)


def print_lines(lines: Iterable[str]) -> None:
    """Print text, and leave the wrapping to the terminal."""
    screen = console()
    for line in lines:
        screen.print(line, soft_wrap=True)


def length(seconds: float) -> str:
    """Format a length of time. `age` would round 6 days and 23 hours down to 6 days."""
    return age(seconds) if seconds < HOUR_SECONDS else f"{round(seconds / HOUR_SECONDS, 1):g}h"


def amount(value: float | None) -> str:
    """Format a number with about three digits."""
    if value is None:
        return DASH
    value = round(value, 6) or 0.0
    if abs(value) >= 100:
        return f"{value:,.0f}"
    return f"{value:.1f}" if abs(value) >= 1 or not value else f"{value:.2g}"


def amounts(least: float | None, most: float | None) -> str:
    """Format a range."""
    return " to ".join(dict.fromkeys(map(amount, (least, most))))


def percents(whole: float, *parts: float) -> str:
    """Format one share, or a range of shares."""
    if not whole:
        return DASH
    return " to ".join(dict.fromkeys(str(round(100 * part / whole)) for part in parts)) + " %"


def time_share(share: float | None) -> str:
    """Format a share of the time."""
    return DASH if share is None else f"{100 * share:.1f} %"


def saving_sentence(whole: Usage, least: Usage, most: Usage) -> str:
    """Return the object of the verb "save", such as "10 to 20 pod-hours (5 to 10 %)"."""
    parts = [
        f"{amounts(low, high)} {unit} ({percents(of, low, high)})" if of else f"{amounts(low, high)} {unit}"
        for unit, of, low, high in zip(UNITS, whole, least, most, strict=True)
        if low is not None and high is not None
    ]
    return " and ".join(filter(None, (", ".join(parts[:-1]), parts[-1])))
