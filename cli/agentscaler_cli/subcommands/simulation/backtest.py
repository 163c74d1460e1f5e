"""`agentscaler backtest`: compare autoscaling policies on the load that a service really had."""

from __future__ import annotations

import re
import time
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

import typer

from agentscaler_cli.common.cluster import CliError, Cluster
from agentscaler_cli.common.common_options import Kubeconfig, fail
from agentscaler_cli.subcommands.simulation.backtest_service import server, service
from agentscaler_cli.subcommands.simulation.simulate import JsonFile, ReportFile
from agentscaler_cli.subcommands.simulation.simulate_options import ConnectionClose, RoutingChoice, RoutingOption
from agentscaler_cli.subcommands.simulation.simulation_extra import extra

_UNITS = {"m": 60.0, "h": 3600.0, "d": 86_400.0, "w": 7 * 86_400.0}
_MAX_SECONDS = 31 * 86_400.0
_MIN_SECONDS = 1800.0


def backtest(
    *,
    name: Annotated[str, typer.Argument(metavar="NAMESPACE/NAME", help="Namespace and name of the AgentDeployment.")],
    since: Annotated[
        str, typer.Option(metavar="7d", help="Length of the period, such as 90m, 12h, 7d or 2w. From 30m to 31d.")
    ] = "7d",
    until: Annotated[
        str | None, typer.Option(metavar="TIME", help="End of the period, such as 2026-01-31T12:00:00Z. Default: now.")
    ] = None,
    changed: Annotated[
        Path | None, typer.Option("--with", metavar="FILE", help="A changed manifest to compare with the current one.")
    ] = None,
    prometheus: Annotated[
        str | None,
        typer.Option(metavar="URL", help="Prometheus server that holds the history, such as http://localhost:9090."),
    ] = None,
    config: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE", help="Operator settings file from which to take the Prometheus server and its credentials."
        ),
    ] = None,
    scrape_seconds: Annotated[int, typer.Option(min=1, max=60, help="Prometheus scrape interval.")] = 15,
    routing: RoutingOption = RoutingChoice.SHARED,
    connection_close: ConnectionClose = False,
    seeds: Annotated[
        int, typer.Option(min=1, help="Number of random seeds for the arrival times and durations of individual runs.")
    ] = 3,
    json_file: JsonFile = None,
    report: ReportFile = None,
    kubeconfig: Kubeconfig = None,
) -> None:
    """Replay a service's load from Prometheus, and compare its policy with the HPA or with a changed manifest."""
    try:
        seconds, end = duration(since), moment(until)
        work = extra("agentscaler_cli.subcommands.simulation.backtest_run")
        base = extra("agentscaler_cli.subcommands.simulation.simulate_variant").routed(
            routing, connection_close=connection_close
        )
        with Cluster(kubeconfig) as cluster:
            namespace, _, short = name.rpartition("/")
            found = service(cluster, namespace or cluster.namespace, short)
        work.run(
            found,
            server(prometheus, config, found, scrape_seconds),
            base,
            seconds=seconds,
            end=end,
            changed=changed,
            seeds=seeds,
            json_file=json_file,
            report=report,
        )
    except CliError as error:
        fail(error)


def duration(text: str) -> float:
    """Parse a duration such as `90m`, `12h`, `7d` or `2w` into seconds.

    Raises:
        CliError: The text is not a duration, or the duration is out of range.
    """
    match = re.fullmatch(r"(\d+(?:\.\d+)?)([mhdw])", text)
    seconds = float(match[1]) * _UNITS[match[2]] if match else 0.0
    if not _MIN_SECONDS <= seconds <= _MAX_SECONDS:
        raise CliError(f"Invalid --since {text!r}. Use a duration from 30m to 31d, such as 7d or 12h.", exit_code=2)
    return seconds


def moment(text: str | None) -> float:
    """Parse an ISO 8601 time into Unix seconds. None means now.

    Raises:
        CliError: The text is not a time.
    """
    if text is None:
        return time.time()
    try:
        at = datetime.fromisoformat(text)
    except ValueError as error:
        raise CliError(
            f"Invalid --until {text!r}. Use an ISO 8601 time, such as 2026-01-31T12:00:00Z.", exit_code=2
        ) from error
    return (at if at.tzinfo else at.replace(tzinfo=UTC)).timestamp()
