"""The options of the commands that read the past from Prometheus: which period, and which server."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Annotated

import durationpy
import iso8601
import typer

from agentscaler_cli.terminal.errors import CliError

Since = Annotated[
    str, typer.Option(metavar="7d", help="Length of the period, such as 90m, 12h, 7d or 2w. From 30m to 31d.")
]
Until = Annotated[
    str | None, typer.Option(metavar="TIME", help="End of the period, such as 2026-01-31T12:00:00Z. Default: now.")
]
PrometheusUrl = Annotated[
    str | None,
    typer.Option(
        metavar="URL",
        help="URL of Prometheus, such as http://localhost:9090. Default: the one in --config, or else the operator's "
        "server, through `kubectl port-forward`.",
    ),
]
ConfigFile = Annotated[
    Path | None,
    typer.Option(
        metavar="FILE", help="Operator settings file from which to take the Prometheus server and its credentials."
    ),
]
ScrapeSeconds = Annotated[
    int | None, typer.Option(min=1, max=60, help="Scrape interval of the agents. Default: the detected one.")
]


def duration(text: str, *, shortest: str, longest: str) -> float:
    """Parse a duration such as `90m`, `12h`, `7d` or `2w` into seconds.

    Raises:
        CliError: The text is not a duration, or the duration is out of range.
    """
    seconds = _seconds(text)
    if not _seconds(shortest) <= seconds <= _seconds(longest):
        raise CliError(
            f"Invalid --since {text!r}. Use a duration from {shortest} to {longest}, such as 7d or 12h.", exit_code=2
        )
    return seconds


def _seconds(text: str) -> float:
    try:
        return durationpy.from_str(text).total_seconds()
    except durationpy.DurationError:
        return 0.0


def moment(text: str | None) -> float:
    """Parse an ISO 8601 time into Unix seconds. None means now.

    Raises:
        CliError: The text is not a time.
    """
    if text is None:
        return time.time()
    try:
        return iso8601.parse_date(text).timestamp()
    except iso8601.ParseError as error:
        raise CliError(
            f"Invalid --until {text!r}. Use an ISO 8601 time, such as 2026-01-31T12:00:00Z.", exit_code=2
        ) from error
