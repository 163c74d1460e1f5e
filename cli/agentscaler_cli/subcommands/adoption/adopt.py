"""`agentscaler adopt`: prints the AgentDeployment for a workload, in place of its HPA or KEDA ScaledObject."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Annotated

import typer

from agentscaler.kube.client.errors import KubeError
from agentscaler_cli.access.cluster import Cluster, cli_error
from agentscaler_cli.adopt.convert import KINDS, convert
from agentscaler_cli.adopt.draft import AdoptError, Draft
from agentscaler_cli.adopt.notes import plain_lines, printable
from agentscaler_cli.terminal.errors import CliError, fail
from agentscaler_cli.terminal.history_options import ConfigFile
from agentscaler_cli.terminal.manifest import read_objects
from agentscaler_cli.terminal.options import Kubeconfig, Namespace


def adopt(
    *,
    name: Annotated[
        str | None,
        typer.Argument(
            metavar="[NAMESPACE/]NAME", help="Workload in the cluster, or its HPA or ScaledObject.", show_default=False
        ),
    ] = None,
    files: Annotated[
        list[Path] | None,
        typer.Option(
            "--filename",
            "-f",
            metavar="FILE",
            help="File with HPAs, ScaledObjects or HTTPScaledObjects, or else with workloads, or - for standard input. "
            "Can be repeated.",
        ),
    ] = None,
    prometheus: Annotated[
        str | None,
        typer.Option(
            metavar="URL", help="Prometheus server in which to find the input, such as http://localhost:9090."
        ),
    ] = None,
    config: ConfigFile = None,
    namespace: Namespace = None,
    kubeconfig: Kubeconfig = None,
) -> None:
    """Print an AgentDeployment in mode Recommend for a workload, with the settings of its HPA or KEDA ScaledObject.

    With --prometheus or --config, the command also finds the input on which the operator can scale. It takes the first
    that fits: the queue of a KEDA trigger, a recognized exporter, a framework's preset, the queue of a worker, the
    autoscaler's gauge of running work, or a gate that only measures. A comment says what the command has seen, and what
    you still have to do.

    The command carries over the bounds, behavior, fallback, cron triggers and a queue trigger. A Prometheus trigger on
    a latency quantile or an error ratio becomes an objective. Comments list everything else, and the steps of the
    switch. Those depend on whether Helm, a GitOps tool or a controller owns the autoscaler. The command changes nothing
    in the cluster.
    """
    if bool(name) == bool(files):
        fail(CliError("pass either NAMESPACE/NAME or -f FILE", exit_code=2))
    finds_input = prometheus is not None or config is not None
    not_recorded = ""
    try:
        drafts = _from_files(files, namespace) if files else []
        place, workload = _place_and_name(name, namespace) if name else ("", "")
        if name or finds_input:
            # These imports would double the time of `adopt -f`, which needs none of them.
            from agentscaler_cli.access.trial_recording import recording_warning  # noqa: PLC0415
            from agentscaler_cli.adopt.live import convert_named, warn_if_adopted  # noqa: PLC0415
            from agentscaler_cli.subcommands.adoption.find_input import add_input  # noqa: PLC0415

            with Cluster(kubeconfig) as cluster:
                drafts = drafts or convert_named(cluster, place or cluster.namespace, workload)
                for draft in drafts if finds_input else ():
                    add_input(cluster, draft, prometheus, config)
                for draft in drafts:
                    warn_if_adopted(cluster, draft)
                not_recorded = recording_warning(cluster)
    except AdoptError as error:
        fail(CliError(printable(str(error)), exit_code=2))
    except KubeError as error:
        fail(cli_error(error))
    except CliError as error:
        fail(error)
    sys.stdout.buffer.write("---\n".join(each.text() for each in drafts).encode())
    if not sys.stdout.isatty():  # A pipe into kubectl would hide the comments.
        _repeat_comments(drafts)
    if not_recorded:
        print(f"Warning: {not_recorded}", file=sys.stderr)


def _repeat_comments(drafts: list[Draft]) -> None:
    for draft in drafts:
        for line in plain_lines(draft.preface):
            print(line, file=sys.stderr)
        for omission in draft.omissions:
            print(printable(f"Warning: {draft.source}: not carried over: {omission}"), file=sys.stderr)


def _from_files(files: list[Path], namespace: str | None) -> list[Draft]:
    objects = [each for file in files for each in read_objects(file, KINDS)]
    for metadata in (each.get("metadata") for each in objects):
        if namespace and isinstance(metadata, dict) and not metadata.get("namespace"):
            metadata["namespace"] = namespace
    return convert(objects)


def _place_and_name(wanted: str, namespace: str | None) -> tuple[str, str]:
    place, _, name = wanted.rpartition("/")
    if not name or "/" in place or (place and namespace and place != namespace):
        raise CliError(f"{wanted}: expected NAMESPACE/NAME, or NAME with --namespace", exit_code=2)
    return place or namespace or "", name
