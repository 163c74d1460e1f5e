"""`agentscaler handover`: gives a running workload's replica count to the operator, or back to its autoscaler."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated

import typer

from agentscaler.api.crd import KIND
from agentscaler.files.manifest_objects import Body
from agentscaler.kube.client.errors import KubeError
from agentscaler.kube.watch.store import project
from agentscaler_cli.access.cluster import Cluster, cli_error
from agentscaler_cli.access.completion import complete_name
from agentscaler_cli.access.selection import Named, kind_of, named
from agentscaler_cli.subcommands.adoption.autoscaler_switch import disable_autoscalers, restore_autoscalers
from agentscaler_cli.subcommands.adoption.replicas_field import release_replicas
from agentscaler_cli.terminal.errors import CliError, fail
from agentscaler_cli.terminal.notes import Note, plain_lines
from agentscaler_cli.terminal.options import Context, Kubeconfig, Namespace
from agentscaler_cli.workload.reader import Reader


def handover(
    *,
    names: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[NAME]...",
            help="Deployments, StatefulSets or Rollouts, each as NAME, KIND/NAME or NAMESPACE/NAME.",
            show_default=False,
            autocompletion=complete_name,
        ),
    ] = None,
    deployment: Annotated[str | None, typer.Option(metavar="[KIND/]NAME", help="A further workload.")] = None,
    namespace: Namespace = None,
    undo: Annotated[
        bool, typer.Option("--undo", help="Enable the autoscaler again, with its previous values.")
    ] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Print the changes without making them.")] = False,
    kubeconfig: Kubeconfig = None,
    context: Context = None,
) -> None:
    """Hand a running workload's replica count over to the operator, without changing a pod.

    If the workload's AgentDeployment is in mode Auto and Ready, the command disables the workload's HPA, or pauses its
    ScaledObject. It then waits until the operator has taken over, and otherwise enables the autoscaler again. Run it
    with --undo before you leave mode Auto or delete the AgentDeployment.

    In every mode, the command makes Helm and kubectl forget that an earlier manifest has set replicas. Otherwise the
    first release without that field resets the count to 1. For that, it edits the stored revisions of the Helm release,
    kubectl's last applied configuration and managedFields.
    """
    if not names and deployment is None:
        fail(CliError("pass the name of a workload, such as deployment/support", exit_code=2))
    try:
        with Cluster(kubeconfig, context) as cluster:
            for wanted in _wanted(cluster, names or [], deployment, namespace):
                # A reader keeps what it has read, and one workload's handover changes the Helm release of the next.
                reader = Reader(cluster)
                workload = reader.of(_find(reader, wanted))
                steps = (restore_autoscalers,) if undo else (release_replicas, disable_autoscalers)
                for step in steps:
                    for note in step(cluster, workload, is_dry_run=dry_run):
                        print(*plain_lines([note]) if isinstance(note, Note) else [note], sep="\n", flush=True)
    except KubeError as error:
        fail(cli_error(error))
    except PermissionError as error:
        fail(CliError(str(error)))
    except CliError as error:
        fail(error)


def _wanted(cluster: Cluster, names: list[str], deployment: str | None, namespace: str | None) -> Iterator[Named]:
    yield from (named(cluster, each, namespace) for each in names)
    if deployment is not None:
        kind, _, name = deployment.rpartition("/")
        if not name or (kind and kind_of(kind) is None):
            raise CliError(
                f"--deployment {deployment}: expected NAME or KIND/NAME, such as deployment/web", exit_code=2
            )
        yield Named(namespace or cluster.namespace, kind_of(kind), name)


def _find(reader: Reader, wanted: Named) -> Body:
    if wanted.kind != KIND:
        return reader.find(*wanted)
    target = project(reader.cluster.get(wanted.namespace, wanted.name)).target
    return reader.find(wanted.namespace, target.kind, target.name)
