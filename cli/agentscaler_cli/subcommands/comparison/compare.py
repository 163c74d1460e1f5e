"""`agentscaler compare`: says from the record of a dry run whether a service is ready to switch."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Annotated, Final

import typer

from agentscaler.signals.client.servers import Server
from agentscaler_cli.access.archive import Archive
from agentscaler_cli.access.cluster import Cluster
from agentscaler_cli.access.completion import Name
from agentscaler_cli.access.prometheus import ServerOptions, Servers
from agentscaler_cli.access.selection import agent_deployment
from agentscaler_cli.access.service import Service, service, signal_request
from agentscaler_cli.compare.differences import largest_differences
from agentscaler_cli.compare.readiness import Present, missing
from agentscaler_cli.compare.result import Result
from agentscaler_cli.subcommands.comparison.output import as_json, print_result
from agentscaler_cli.subcommands.comparison.sources import read_clients, read_present, read_record
from agentscaler_cli.terminal.errors import CliError, fail
from agentscaler_cli.terminal.history_options import ConfigFile, PrometheusUrl, ScrapeSeconds, duration
from agentscaler_cli.terminal.options import (
    SERVICE,
    Context,
    Kubeconfig,
    Namespace,
    OperatorService,
    OutputForm,
)
from agentscaler_cli.terminal.output_files import writable
from agentscaler_cli.terminal.simulation_extra import extra

NOT_READY: Final = 1
NO_ANSWER: Final = 2
"""The exit code of every error, so that a script can tell an error from the answer "not yet"."""


def compare(
    *,
    name: Name,
    namespace: Namespace = None,
    since: Annotated[
        str,
        typer.Option(metavar="7d", help="How long the dry run must be, such as 10m, 12h, 7d or 2w. From 1m to 90d."),
    ] = "7d",
    prometheus: PrometheusUrl = None,
    config: ConfigFile = None,
    scrape_seconds: ScrapeSeconds = None,
    output: OutputForm = None,
    report: Annotated[
        Path | None, typer.Option(metavar="OUT.html", help="Also write a self-contained HTML report with a plot.")
    ] = None,
    operator_service: OperatorService = SERVICE,
    kubeconfig: Kubeconfig = None,
    context: Context = None,
) -> None:
    """Compare the recommendations of a dry run with the real replica count, and say whether to switch.

    The command prints the pod-hours of both, the periods in which they differed most, and the latency and the errors in
    those periods. It reads only recorded data, and changes nothing. The exit code is 0 if the service is ready to
    switch, 1 if something is missing, and 2 after an error.
    """
    try:
        seconds = duration(since, shortest="1m", longest="90d")
        writable(report)
        reports = extra("agentscaler_cli.subcommands.comparison.report") if report else None
        options = ServerOptions(prometheus, config, scrape_seconds, operator_service)
        with Cluster(kubeconfig, context) as cluster, Servers(cluster, options) as servers:
            found = service(cluster, agent_deployment(cluster, name, namespace))
            present = read_present(cluster, found)
            result = _result(found, present, servers.of(found.spec), seconds)
        if reports:
            reports.write_report(report, result)
    except CliError as error:
        fail(CliError(str(error), exit_code=NO_ANSWER))
    if output is not None:
        print(output.text(as_json(result)), end="")
    else:
        print_result(result)
    if not result.is_ready:
        raise typer.Exit(NOT_READY)


def _result(of: Service, present: Present, where: Server, seconds: float) -> Result:
    objectives = of.policy.objectives
    with Archive(where, signal_request(of)) as archive:
        record = read_record(archive, of, time.time(), seconds)
        differences = tuple(read_clients(archive, objectives, each) for each in largest_differences(record))
    return Result(
        namespace=of.namespace,
        name=of.name,
        record=record,
        objectives=objectives,
        differences=differences,
        missing=tuple(missing(present, record)),
        helm_release=present.helm_release,
        missed_objective=present.missed_objective,
        server_warnings=tuple(archive.remarks),
    )
