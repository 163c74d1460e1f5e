"""`agentscaler backtest`: compare autoscaling policies on the load that a service really had."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from agentscaler_cli.access.cluster import Cluster
from agentscaler_cli.access.completion import Name
from agentscaler_cli.access.prometheus import ServerOptions, Servers
from agentscaler_cli.access.selection import agent_deployment
from agentscaler_cli.access.service import service
from agentscaler_cli.subcommands.simulation.simulate import JsonFile, ReportFile
from agentscaler_cli.subcommands.simulation.simulate_options import ConnectionClose, RoutingChoice, RoutingOption
from agentscaler_cli.terminal.errors import CliError, fail
from agentscaler_cli.terminal.history_options import (
    ConfigFile,
    PrometheusUrl,
    ScrapeSeconds,
    Since,
    Until,
    duration,
    moment,
)
from agentscaler_cli.terminal.options import (
    SERVICE,
    Context,
    Kubeconfig,
    Namespace,
    OperatorService,
)
from agentscaler_cli.terminal.simulation_extra import extra


def backtest(
    *,
    name: Name,
    namespace: Namespace = None,
    since: Since = "7d",
    until: Until = None,
    changed: Annotated[
        Path | None, typer.Option("--with", metavar="FILE", help="A changed manifest to compare with the current one.")
    ] = None,
    prometheus: PrometheusUrl = None,
    config: ConfigFile = None,
    scrape_seconds: ScrapeSeconds = None,
    routing: RoutingOption = RoutingChoice.SHARED,
    connection_close: ConnectionClose = False,
    seeds: Annotated[
        int, typer.Option(min=1, help="Number of random seeds for the arrival times and durations of individual runs.")
    ] = 3,
    json_file: JsonFile = None,
    report: ReportFile = None,
    operator_service: OperatorService = SERVICE,
    kubeconfig: Kubeconfig = None,
    context: Context = None,
) -> None:
    """Replay a service's load from Prometheus, and compare its policy with the HPA or with a changed manifest."""
    try:
        seconds = duration(since, shortest="30m", longest="31d")
        end = moment(until)
        work = extra("agentscaler_cli.subcommands.simulation.backtest_run")
        base = extra("agentscaler_cli.subcommands.simulation.simulate_variant").routed(
            routing, connection_close=connection_close
        )
        options = ServerOptions(prometheus, config, scrape_seconds, operator_service)
        with Cluster(kubeconfig, context) as cluster, Servers(cluster, options) as servers:
            found = service(cluster, agent_deployment(cluster, name, namespace))
            work.run(
                found,
                servers.of(found.spec),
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
    except MemoryError:
        fail(CliError("The simulation has run out of memory. Use a shorter --since.", exit_code=2))
