"""`agentscaler backtest`: compare autoscaling policies on the load that a service really had."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from agentscaler_cli.common.cluster import CliError, Cluster
from agentscaler_cli.common.common_options import Kubeconfig, Namespace, fail
from agentscaler_cli.common.history_options import (
    ConfigFile,
    PrometheusUrl,
    ScrapeSeconds,
    Since,
    Until,
    duration,
    moment,
    server,
)
from agentscaler_cli.common.service import named_service
from agentscaler_cli.common.simulation_extra import extra
from agentscaler_cli.subcommands.simulation.simulate import JsonFile, ReportFile
from agentscaler_cli.subcommands.simulation.simulate_options import ConnectionClose, RoutingChoice, RoutingOption


def backtest(
    *,
    name: Annotated[str, typer.Argument(metavar="[NAMESPACE/]NAME", help="Name of the AgentDeployment.")],
    namespace: Namespace = None,
    since: Since = "7d",
    until: Until = None,
    changed: Annotated[
        Path | None, typer.Option("--with", metavar="FILE", help="A changed manifest to compare with the current one.")
    ] = None,
    prometheus: PrometheusUrl = None,
    config: ConfigFile = None,
    scrape_seconds: ScrapeSeconds = 15,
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
        seconds = duration(since, shortest="30m", longest="31d")
        end = moment(until)
        work = extra("agentscaler_cli.subcommands.simulation.backtest_run")
        base = extra("agentscaler_cli.subcommands.simulation.simulate_variant").routed(
            routing, connection_close=connection_close
        )
        with Cluster(kubeconfig) as cluster:
            found = named_service(cluster, namespace, name)
        work.run(
            found,
            server(prometheus, config, found.spec, scrape_seconds),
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
