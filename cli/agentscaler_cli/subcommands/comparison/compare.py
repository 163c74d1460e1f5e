"""`agentscaler compare`: says what services would save and whether to switch, or what they have saved."""

from __future__ import annotations

import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Annotated, Final

import typer
from rich.console import Console
from rich.progress import track

from agentscaler.files.manifest_objects import Body, name_of, namespace_of
from agentscaler_cli.access.cluster import Cluster
from agentscaler_cli.access.completion import Names
from agentscaler_cli.access.prometheus import ServerOptions, Servers
from agentscaler_cli.access.selection import Selection, agent_deployment, agent_deployments
from agentscaler_cli.compare.fleet import DryRun, Failure, Fleet, Switched
from agentscaler_cli.subcommands.comparison import fleet_output, fleet_report
from agentscaler_cli.subcommands.comparison.change_output import print_change
from agentscaler_cli.subcommands.comparison.judge import Judge
from agentscaler_cli.subcommands.comparison.output import print_result
from agentscaler_cli.subcommands.comparison.structured import fleet_json, result_json
from agentscaler_cli.terminal.errors import CliError, fail
from agentscaler_cli.terminal.history_options import ConfigFile, PrometheusUrl, ScrapeSeconds, duration
from agentscaler_cli.terminal.options import (
    SERVICE,
    AllNamespaces,
    Context,
    Kubeconfig,
    Namespace,
    OperatorService,
    Output,
    OutputForm,
    Selector,
)
from agentscaler_cli.terminal.output_files import writable
from agentscaler_cli.terminal.simulation_extra import extra

THREADS: Final = 3
"""The services that are read at once. More would load Prometheus, and Python could not process their data sooner."""
NOT_READY: Final = 1
NO_ANSWER: Final = 2
"""The exit code of every error, so that a script can tell an error from the answer "not yet"."""


def compare(
    *,
    names: Names = None,
    namespace: Namespace = None,
    all_namespaces: AllNamespaces = False,
    selector: Selector = None,
    since: Annotated[
        str,
        typer.Option(metavar="7d", help="The period to compare, such as 10m, 12h, 7d or 2w. From 1m to 90d."),
    ] = "7d",
    prometheus: PrometheusUrl = None,
    config: ConfigFile = None,
    scrape_seconds: ScrapeSeconds = None,
    output: OutputForm = None,
    report: Annotated[
        Path | None, typer.Option(metavar="OUT.html", help="Also write a self-contained HTML report.")
    ] = None,
    operator_service: OperatorService = SERVICE,
    kubeconfig: Kubeconfig = None,
    context: Context = None,
) -> None:
    """Show what a dry run would save and whether to switch, or what the switch has saved.

    For several services, the command prints one row for each, and the totals. It reads only recorded data, and changes
    nothing. With one name, the exit code is 0 if the service is ready to switch, and otherwise 1. With several
    services, it is 1 if any that has not switched is not ready. After an error, it is 2.
    """
    try:
        seconds = duration(since, shortest="1m", longest="90d")
        selection = Selection(names or (), namespace, all_namespaces, selector)
        writable(report)
        options = ServerOptions(prometheus, config, scrape_seconds, operator_service)
        with Cluster(kubeconfig, context) as cluster, Servers(cluster, options) as servers:
            judge = Judge(cluster, servers, time.time(), seconds)
            if selection.is_single:
                exit_code = _show_one(judge, agent_deployment(cluster, selection.names[0], namespace), output, report)
            else:
                exit_code = _show_many(_fleet(judge, *_selected(cluster, selection)), output, report)
    except CliError as error:
        fail(CliError(str(error), exit_code=NO_ANSWER))
    raise typer.Exit(exit_code)


def _show_one(judge: Judge, body: Body, output: Output | None, report: Path | None) -> int:
    result = judge.result(body, with_differences=True)
    summary = result.summary()
    if report and isinstance(summary, Switched):
        fleet_report.write_report(report, Fleet(judge.start, judge.end, (), [summary], (), result.server_warnings))
    elif report:
        extra("agentscaler_cli.subcommands.comparison.report").write_report(report, result)
    if output is not None:
        print(output.text(result_json(result)), end="")
    elif isinstance(summary, Switched):
        print_change(summary, result.notes())
    else:
        print_result(result)
    return 0 if result.is_ready else NOT_READY


def _show_many(fleet: Fleet, output: Output | None, report: Path | None) -> int:
    if report:
        fleet_report.write_report(report, fleet)
    if output is not None:
        print(output.text(fleet_json(fleet)), end="")
    else:
        fleet_output.print_fleet(fleet)
    if fleet.failures:
        return NO_ANSWER
    return NOT_READY if any(each.missing for each in fleet.dry_runs) else 0


def _selected(cluster: Cluster, selection: Selection) -> tuple[list[Body], list[Failure]]:
    """Return the selected objects, each once, and the names that select none."""
    bodies = [] if selection.names else agent_deployments(cluster, selection)
    failures = []
    for name in selection.names:
        try:
            bodies.append(agent_deployment(cluster, name, selection.namespace))
        except CliError as error:
            failures.append(Failure(name, str(error)))
    if not bodies and not failures:
        raise CliError("no AgentDeployment is selected: check -n and -l, or pass -A")
    return list({_label(each): each for each in bodies}.values()), failures


def _fleet(judge: Judge, bodies: Sequence[Body], failures: Sequence[Failure]) -> Fleet:
    warnings: dict[str, None] = {}

    def summary(body: Body) -> DryRun | Switched | Failure:
        try:
            result = judge.result(body, with_differences=False)
        except CliError as error:
            return Failure(_label(body), str(error))
        warnings.update(dict.fromkeys(result.server_warnings))
        return result.summary()

    screen = Console(stderr=True)
    with ThreadPoolExecutor(THREADS) as pool:
        pending = pool.map(summary, bodies)
        shown = track(pending, "Comparing", len(bodies), console=screen, transient=True, disable=not screen.is_terminal)
        try:
            summaries = list(shown)
        finally:  # Ctrl-C must not wait for all services.
            pool.shutdown(cancel_futures=True)
    return Fleet(
        judge.start,
        judge.end,
        dry_runs=[each for each in summaries if isinstance(each, DryRun)],
        switched=[each for each in summaries if isinstance(each, Switched)],
        failures=[*failures, *(each for each in summaries if isinstance(each, Failure))],
        server_warnings=list(warnings),
    )


def _label(body: Body) -> str:
    return f"{namespace_of(body)}/{name_of(body)}"
