"""Formatting of values and tables for the terminal."""

from __future__ import annotations

import re
import sys
from datetime import UTC, datetime
from typing import IO, Any, cast

import iso8601
from rich.console import Console
from rich.table import Table
from rich.text import Text

from agentscaler.catalog.signals import CATALOGUE
from agentscaler.core.model import wording

PIPE_WIDTH = 250
"""Output width when stdout is not a terminal, so that piped lines are not wrapped or cut."""
DASH = "-"
_UNITS = {name.value: source.unit for name, source in CATALOGUE.items()}

_COLOURS = {
    **dict.fromkeys(("Fresh", "True", "Steady"), "green"),
    **dict.fromkeys(("Idle", "Oversized", "Unknown", "Stale", "Partial", "WorkerBound", "ReplicaBound"), "yellow"),
    **dict.fromkeys(("Undersized", "WorkNotVisible"), "yellow"),
    **dict.fromkeys(
        ("Empty", "Invalid", "Error", "False", "Dead", "DependencyBound", "MemoryBound", "Degraded"), "red"
    ),
}


class _UnpaddedStdout:
    """Standard output without the spaces with which rich fills the lines of a table or an indented block."""

    def __init__(self) -> None:
        # While rich shows progress, it replaces sys.stdout with a stream that writes to this one.
        self._stream = sys.stdout

    def write(self, text: str) -> None:
        self._stream.write(re.sub(r" +\n", "\n", text))

    def flush(self) -> None:
        self._stream.flush()


def console() -> Console:
    """Return a console for stdout. Markup is off because the output contains text that users wrote."""
    if sys.stdout.isatty():
        return Console(highlight=False, markup=False)
    return Console(file=cast("IO[str]", _UnpaddedStdout()), width=PIPE_WIDTH, highlight=False, markup=False)


def plain_table(*columns: str) -> Table:
    """Return a table in the style of kubectl: no borders, and two spaces between columns."""
    table = Table(box=None, pad_edge=False, padding=(0, 2, 0, 0), header_style="bold")
    for column in columns:
        table.add_column(column, no_wrap=column not in {"WHY", "DECISION", "LAST DECISION", "MESSAGE"})
    return table


def coloured(word: str) -> Text:
    """Colour a state by its severity."""
    return Text(word, style=_COLOURS.get(word, ""))


def only_status(why: str) -> Text:
    """Return the notice that the output is based on the status alone."""
    return Text(sentence(f"From status only: {why}"), style="yellow")


def sentence(text: str) -> str:
    """End the text with a period, unless it already ends a sentence."""
    return text if text.endswith((".", "?")) else f"{text}."


def age(seconds: float) -> str:
    """Format a duration as kubectl formats ages: `7s`, `3m12s`, `5h7m`, `12d`."""
    whole = max(0, int(seconds))
    if whole < 120:
        return f"{whole}s"
    if whole < 3600:
        return f"{whole // 60}m{whole % 60}s" if whole % 60 else f"{whole // 60}m"
    if whole < 48 * 3600:
        return f"{whole // 3600}h{whole % 3600 // 60}m"
    return f"{whole // 86400}d"


def unix(timestamp: str | None) -> float | None:
    """Convert a status timestamp to Unix seconds; return None if it is missing or invalid."""
    if not timestamp:
        return None
    try:
        return iso8601.parse_date(timestamp).timestamp()
    except iso8601.ParseError:
        return None


def clock(seconds: float) -> str:
    """Format Unix seconds as a date and time in UTC."""
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")


def quantity(name: str, value: float | str | None) -> str:
    """Format the value of a signal with its unit."""
    try:
        number = float(value)  # type: ignore[arg-type]  # None raises the TypeError caught below
    except (TypeError, ValueError):
        return DASH
    match _UNITS.get(name):
        case "bytes":
            return format_bytes(number)
        case "0..1":
            return f"{100 * number:.1f}%"
        case "1/s":
            return f"{number:.2f}/s"
        case "seconds":
            return f"{number:.2f}s" if number >= 1 else f"{1000 * number:.0f}ms"
        case _:
            return wording.rounded(number)


def format_cache(settings: dict[str, Any]) -> str:
    """Format the cache size and TTL of `status.settings`, for example `256Mi/900s`."""
    cache = settings.get("cache") or {}
    size, ttl = str(cache.get("size", DASH)), cache.get("ttlSeconds")
    if size.isdecimal() and int(size) >= 2**10:  # status has the exact size, which may be no whole number of Ki
        size = format_bytes(int(size))
    return size if ttl is None else f"{size}/{ttl}s"


def format_bytes(size: float) -> str:
    """Format a size, rounded to Ki or to a tenth of a Mi."""
    return wording.size(size, decimals=1)


def format_breaker(settings: dict[str, Any]) -> str:
    """Format the breaker's failure threshold and open time of `status.settings`, for example `50%/30s`."""
    breaker = settings.get("circuitBreaker") or {}
    threshold = breaker.get("failureRateThresholdPercent")
    wait = breaker.get("waitDurationInOpenStateSeconds")
    if threshold is None and wait is None:
        return DASH
    return f"{DASH if threshold is None else f'{threshold}%'}/{DASH if wait is None else f'{wait}s'}"
