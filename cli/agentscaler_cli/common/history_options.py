"""The options of the commands that read the past from Prometheus: which period, and which server."""

from __future__ import annotations

import os
import time
from dataclasses import replace
from pathlib import Path
from typing import Annotated, Final

import durationpy
import iso8601
import typer

from agentscaler import operator_settings
from agentscaler.api.spec import AgentDeploymentSpec
from agentscaler.policy import choices
from agentscaler.signals.client.servers import Server
from agentscaler_cli.common.cluster import CliError

TIMEOUT_SECONDS: Final = 60.0

Since = Annotated[
    str, typer.Option(metavar="7d", help="Length of the period, such as 90m, 12h, 7d or 2w. From 30m to 31d.")
]
Until = Annotated[
    str | None, typer.Option(metavar="TIME", help="End of the period, such as 2026-01-31T12:00:00Z. Default: now.")
]
PrometheusUrl = Annotated[
    str | None,
    typer.Option(metavar="URL", help="Prometheus server that stores the history, such as http://localhost:9090."),
]
ConfigFile = Annotated[
    Path | None,
    typer.Option(
        metavar="FILE", help="Operator settings file from which to take the Prometheus server and its credentials."
    ),
]
ScrapeSeconds = Annotated[int, typer.Option(min=1, max=60, help="Prometheus scrape interval.")]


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


def server(url: str | None, config: Path | None, spec: AgentDeploymentSpec, scrape_seconds: int) -> Server:
    """Choose the Prometheus server.

    Args:
        url: The URL that the user passed. It takes precedence over the file.
        config: The operator's settings file.
        spec: The spec of the service, which may name one of the file's servers.
        scrape_seconds: The scrape interval of a server that is given by URL.

    Raises:
        CliError: No server is given, or its settings are invalid.
    """
    try:
        if url is not None:
            return Server("given", url, scrape_interval_seconds=scrape_seconds, timeout_seconds=TIMEOUT_SECONDS)
        servers = operator_settings.load(config, os.environ, {}).servers
    except (ValueError, operator_settings.SettingsError) as error:
        raise CliError(str(error), exit_code=2) from error
    name = choices.server(spec)
    if name not in servers:
        raise CliError(
            f"No Prometheus server named {name!r} is configured. Pass --prometheus URL, or the operator's settings "
            "file with --config FILE.",
            exit_code=2,
        )
    return replace(servers[name], timeout_seconds=max(servers[name].timeout_seconds, TIMEOUT_SECONDS))
