"""`agentscaler status` and `agentscaler explain`: they fetch what the other modules here format."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable
from functools import partial
from typing import Annotated, Any

import typer

from agentscaler.files.manifest_objects import name_of, namespace_of
from agentscaler.policy.choices import DEFAULT_SERVER
from agentscaler_cli.access.cluster import Cluster
from agentscaler_cli.access.completion import Name
from agentscaler_cli.access.operator_records import Found, overviews, records
from agentscaler_cli.access.selection import agent_deployment
from agentscaler_cli.access.trial_recording import recording_warning
from agentscaler_cli.subcommands.inspection.explain import explained, from_record, from_status
from agentscaler_cli.subcommands.inspection.grace_period import grace_lines
from agentscaler_cli.subcommands.inspection.metrics import as_overrides, metric_lines
from agentscaler_cli.subcommands.inspection.missing_input import input_lines
from agentscaler_cli.subcommands.inspection.objectives import objective_rows, objective_table
from agentscaler_cli.subcommands.inspection.pod_size import print_size, size_json, size_of
from agentscaler_cli.subcommands.inspection.status import row, signal_table, stalled_lines, table
from agentscaler_cli.subcommands.inspection.status_watch import Frame, frame, watch
from agentscaler_cli.subcommands.inspection.trial import counts_of_status, is_trial
from agentscaler_cli.terminal.errors import CliError, fail
from agentscaler_cli.terminal.formatting import console, only_status
from agentscaler_cli.terminal.options import (
    NOT_YET,
    SERVICE,
    Context,
    Kubeconfig,
    Namespace,
    OperatorService,
    OperatorUrl,
    Output,
    OutputForm,
    answered,
)


def status(
    *,
    name: Annotated[
        str | None,
        typer.Argument(help="Name of the AgentDeployment. Default: all in the namespace.", show_default=False),
    ] = None,
    namespace: Namespace = None,
    all_namespaces: Annotated[
        bool, typer.Option("--all-namespaces", "-A", help="List objects in all namespaces.")
    ] = False,
    watching: Annotated[
        bool,
        typer.Option(
            "--watch", "-w", help="Keep refreshing, worst first, with utilization and the binding constraint."
        ),
    ] = False,
    interval_seconds: Annotated[float, typer.Option(min=0.1, help="Seconds between refreshes of --watch.")] = 5.0,
    overrides: Annotated[
        bool, typer.Option("--overrides", help="Print the metric of each input as spec.signals.overrides to edit.")
    ] = False,
    output: OutputForm = None,
    operator_url: OperatorUrl = None,
    operator_service: OperatorService = SERVICE,
    kubeconfig: Kubeconfig = None,
    context: Context = None,
) -> None:
    """Show the readiness, settings and last decision of AgentDeployments.

    With a name, also show the objectives, metrics and signals of that object and its recommended pod size, which comes
    from the operator. For a service without a usable input, show the fields that `agentscaler adopt` would write.
    --watch reads the current load from the operator, and falls back to the status if it cannot reach the operator's
    Service.
    """
    if name is not None and all_namespaces:
        fail(CliError("a name cannot be combined with --all-namespaces: select the namespace with -n", exit_code=2))
    if overrides:
        _print_overrides(name, namespace, kubeconfig, has_other_output=watching or output is not None)
        return
    try:
        with Cluster(kubeconfig, context) as cluster:
            place = "" if all_namespaces else namespace or cluster.namespace

            def read() -> list[dict[str, Any]]:
                return [cluster.get(place, name)] if name is not None else cluster.list(place)

            def refresh() -> Frame:
                bodies = read()
                places = {each["metadata"]["namespace"] for each in bodies}
                return frame(bodies, *overviews(cluster, places, url=operator_url, service=operator_service))

            if watching:
                watch(refresh, interval_seconds, with_namespace=all_namespaces, as_json=output is Output.JSON)
                return
            objects = read()
            show = None if output is Output.JSON else partial(_print_status, objects, place, in_detail=name is not None)
            found = _shown(
                show, partial(_latest, cluster, place, name, operator_url, operator_service) if name else None
            )
            has_details = found is not None and output is not Output.JSON
            if objects and output is not Output.JSON:
                _print_warnings(cluster, objects, found, operator_url, operator_service)
            advice = _input_lines(cluster, objects[0], found, operator_url, operator_service) if has_details else []
    except CliError as error:
        fail(error)
    size = None if found is None else size_of(found.newest)
    if output is Output.JSON:
        more = {} if found is None else {"podSize": size and size_json(size)}
        print(json.dumps([row(each) | more for each in objects], indent=2))
    elif found is not None:
        print_size(size, "cannot reach the operator" if found.may_be_down else found.problem)
        _print_lines(grace_lines(found.newest))
        _print_lines(advice)
        _warn_if_down(found)


def _print_overrides(
    name: str | None, namespace: str | None, kubeconfig: Kubeconfig, *, has_other_output: bool
) -> None:
    if name is None or has_other_output:
        fail(CliError("--overrides needs a name, and cannot be combined with --watch or --output", exit_code=2))
    try:
        with Cluster(kubeconfig) as cluster:
            sys.stdout.write(as_overrides(cluster.get(namespace or cluster.namespace, name)))
    except CliError as error:
        fail(error)


def _shown(show: Callable[..., None] | None, fetch: Callable[[], Found] | None) -> Found | None:
    """Fetch the records and print the status with their current values, or without them if the operator is slow."""
    found, is_shown = answered(fetch, meanwhile=show) if fetch else (None, False)
    if show and not is_shown:
        show(record=found.newest if found else None)
    return found


def _input_lines(
    cluster: Cluster, body: dict[str, Any], found: Found | None, url: str | None, service: str
) -> list[str]:
    return input_lines(cluster, body, url=url, service=service, may_be_down=found is not None and found.may_be_down)


def _print_lines(lines: list[str]) -> None:
    """Print a further section. The console would wrap its commands and its YAML."""
    if lines:
        print("", *lines, sep="\n")


def _warn_if_down(found: Found) -> None:
    """Warn that the status may be old. It has no heartbeat, so only a request to the operator can show that."""
    if found.may_be_down:
        print(f"Warning: {found.problem}.", file=sys.stderr)


def _print_warnings(
    cluster: Cluster, objects: list[dict[str, Any]], found: Found | None, url: str | None, service: str
) -> None:
    """Warn if Prometheus does not record the dry runs. For a list, which has no `found`, also check the operator."""
    if found is None:
        first = objects[0]["metadata"]
        found = _latest(cluster, first["namespace"], first["name"], url, service)
        _warn_if_down(found)
    if found.may_be_down:
        return
    servers = {each["spec"].get("prometheus") or DEFAULT_SERVER for each in objects if is_trial(each)}
    for server in sorted(servers):
        if warning := recording_warning(cluster, server=server, url=url, service=service):
            print(f"Warning: {warning}", file=sys.stderr)


def _print_status(
    objects: list[dict[str, Any]], namespace: str, *, in_detail: bool, record: dict[str, Any] | None = None
) -> None:
    if not objects:
        print(f"No AgentDeployments found{f' in namespace {namespace}' if namespace else ''}.")
        return
    screen = console()
    if in_detail and (trial := counts_of_status(objects[0])):
        screen.print(f"Dry run: {trial}.\n")
    if in_detail and (rows := objective_rows(objects[0].get("status") or {}, record)):
        screen.print(objective_table(rows))
        screen.print()
    screen.print(table(objects, with_namespace=not namespace))
    for line in stalled_lines(objects):
        screen.print(line)
    if in_detail:
        if lines := metric_lines(objects[0]):
            screen.print()
            screen.print(*lines, sep="\n")
        screen.print()
        screen.print("Signals at the last status update. `agentscaler explain` shows their current values.")
        screen.print(signal_table(objects[0]))


def _latest(cluster: Cluster, namespace: str, name: str, url: str | None, service: str) -> Found:
    """Fetch the records of an object. `status` is useful without them, so a failure is not an error."""
    try:
        return records(cluster, namespace, name, url=url, service=service)
    except CliError as error:
        return Found(None, problem=str(error))


def explain(
    *,
    name: Name,
    namespace: Namespace = None,
    full: Annotated[bool, typer.Option("--full", help="Show every signal, step, condition and recent change.")] = False,
    output: OutputForm = None,
    operator_url: OperatorUrl = None,
    operator_service: OperatorService = SERVICE,
    kubeconfig: Kubeconfig = None,
    context: Context = None,
) -> None:
    """Explain why an AgentDeployment has this many replicas, and what would change that.

    The output also shows the objectives, the latest decision, the load, what the operator has learned, the conditions
    and the signals. For a service without a usable input, it shows the fields that `agentscaler adopt` would write. The
    command reads the decision record from the operator, and falls back to the object's status if it cannot reach the
    operator's Service.
    """
    try:
        with Cluster(kubeconfig, context) as cluster:
            body = agent_deployment(cluster, name, namespace)
            found, shown = answered(
                lambda: records(cluster, namespace_of(body), name_of(body), url=operator_url, service=operator_service),
                meanwhile=None
                if output
                else lambda: console().print(explained(from_status(body, missing=NOT_YET), full=full)),
            )
            advice = [] if output else _input_lines(cluster, body, found, operator_url, operator_service)
    except CliError as error:
        fail(error)
    if output is not None:
        print(output.text(found.newest or body.get("status", {})), end="")
    elif found.newest is not None:
        console().print(explained(from_record(body, found.newest, found.moved), full=full))
    elif shown:
        console().print(only_status(found.problem))
    else:
        console().print(explained(from_status(body, missing=found.problem), full=full))
    _print_lines(advice)
