"""`agentscaler adopt`: prints the AgentDeployment for a workload, in place of its HPA or KEDA ScaledObject."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Annotated, Final

import typer

from agentscaler.files.manifest_objects import WORKLOADS, Body, name_of, same_namespace, title
from agentscaler.kube.client.errors import KubeError
from agentscaler_cli.access.cluster import Cluster, cli_error
from agentscaler_cli.access.selection import Selection
from agentscaler_cli.adopt.convert import KINDS, convert
from agentscaler_cli.adopt.draft import AdoptError, Draft
from agentscaler_cli.adopt.facts import add_workload_facts
from agentscaler_cli.terminal.errors import CliError, fail
from agentscaler_cli.terminal.history_options import ConfigFile, PrometheusUrl
from agentscaler_cli.terminal.manifest import read_objects
from agentscaler_cli.terminal.notes import Note, plain_lines, printable
from agentscaler_cli.terminal.options import (
    SERVICE,
    AllNamespaces,
    Context,
    Kubeconfig,
    Namespace,
    OperatorService,
    Output,
    Selector,
)
from agentscaler_cli.workload.model import Workload, among, targets
from agentscaler_cli.workload.single_copy import CLAIM

_STATUS: Final = "Once the manifest is applied, `agentscaler status NAME` prints the next step."


def adopt(
    *,
    names: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[NAME]...",
            help="Workloads in the cluster, or their HPAs or ScaledObjects, each as NAME, KIND/NAME or NAMESPACE/NAME.",
            show_default=False,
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
    namespace: Namespace = None,
    all_namespaces: AllNamespaces = False,
    selector: Selector = None,
    port: Annotated[
        int | None,
        typer.Option(min=1, max=65535, help="Container port for the gate, if requests arrive on several."),
    ] = None,
    prometheus: PrometheusUrl = None,
    config: ConfigFile = None,
    output: Annotated[Output, typer.Option("--output", "-o", help="Format of the manifests.")] = Output.YAML,
    operator_service: OperatorService = SERVICE,
    kubeconfig: Kubeconfig = None,
    context: Context = None,
) -> None:
    """Print an AgentDeployment in mode Recommend for a workload, with the settings of its HPA or KEDA ScaledObject.

    The command also asks Prometheus for the input on which the operator can scale. It takes the first that fits: the
    queue of a KEDA trigger, a recognized exporter, a framework's preset, the queue of a worker, the autoscaler's gauge
    of running work, or a gate that only measures. With -f, it does that only if you pass --prometheus or --config.

    The command carries over the workload's labels, and the autoscaler's bounds, behavior, fallback, cron triggers and
    queue trigger. A Prometheus trigger on a latency quantile or an error ratio becomes an objective. A comment names
    each other setting. Warnings and the next step go to standard error. The command changes nothing in the cluster.

    With -A or -l, it takes all matching workloads, and names those that it leaves out. If a workload fails, the others
    are still printed, and the exit code is not 0.
    """
    if bool(names or all_namespaces or selector is not None) == bool(files):
        fail(CliError("pass either -f FILE, or names, -l LABELS or -A", exit_code=2))
    if port is not None and len(names or ()) != 1:
        fail(CliError("--port applies to one workload: pass its name", exit_code=2))
    try:
        selection = Selection(names or (), namespace, all_namespaces, selector)
        drafts, remarks = _from_files(files, namespace) if files else ([], [])
        failures: list[CliError] = []
        if not files or prometheus is not None or config is not None:
            # These imports would double the time of `adopt -f`, which needs none of them.
            from agentscaler_cli.access.prometheus import ServerOptions, Servers  # noqa: PLC0415
            from agentscaler_cli.subcommands.adoption.adopt_live import LiveAdoption  # noqa: PLC0415

            options = ServerOptions(prometheus, config, operator_service=operator_service)
            with Cluster(kubeconfig, context) as cluster, Servers(cluster, options) as servers:
                adopted = LiveAdoption(cluster, servers, options, port).run(selection, drafts)
            drafts = adopted.drafts
            failures = adopted.failures
            remarks += adopted.remarks
    except AdoptError as error:
        fail(CliError(printable(str(error)), exit_code=2))
    except KubeError as error:
        fail(cli_error(error))
    except CliError as error:
        fail(error)
    sys.stdout.buffer.write(_manifests(drafts, output).encode())
    sys.stdout.flush()
    hides_comments = output is Output.JSON or not sys.stdout.isatty()
    lines = plain_lines([*map(Note, remarks), *_notes(drafts, with_comments=hides_comments)])
    for line in (*lines, *(printable(f"agentscaler: {each}") for each in failures)):
        print(line, file=sys.stderr)
    if failures:
        raise typer.Exit(max(each.exit_code for each in failures))
    if not drafts:
        fail(CliError("no workload is left to adopt: check the namespace and the selector"))


def _manifests(drafts: Sequence[Draft], output: Output) -> str:
    if output is Output.YAML or not drafts:
        return "---\n".join(each.text() for each in drafts)
    bodies = [each.body() for each in drafts]
    return output.text(bodies[0] if len(bodies) == 1 else {"apiVersion": "v1", "kind": "List", "items": bodies})


def _notes(drafts: Sequence[Draft], *, with_comments: bool) -> Iterator[Note]:
    if len(drafts) > 1:  # The details of a fleet would fill hundreds of lines.
        for draft in drafts:
            yield from (Note(draft.summary), *draft.warnings)
            yield from _omissions(draft) if with_comments else ()
        yield Note(
            f"Printed {len(drafts)} manifests. `agentscaler adopt NAME` shows what to check for one of them. {_STATUS}"
        )
        return
    for draft in drafts:
        yield from (Note(draft.summary), *_omissions(draft)) if with_comments else ()
        yield from draft.notes()
        if draft.next_step is not None:
            yield Note(f"Next: Apply the manifest. {draft.next_step.text}", draft.next_step.block)
        yield Note(_STATUS)


def _omissions(draft: Draft) -> Iterator[Note]:
    return (Note(f"Warning: not carried over: {origin}: {why}") for origin, why in draft.omissions)


def _from_files(files: list[Path], namespace: str | None) -> tuple[list[Draft], list[str]]:
    """Return the drafts, and a remark for each workload that gets none."""
    objects = [each for file in files for each in read_objects(file, KINDS)]
    for metadata in (each.get("metadata") for each in objects):
        if namespace and isinstance(metadata, dict) and not metadata.get("namespace"):
            metadata["namespace"] = namespace
    drafts = convert(objects)
    by_name: dict[str, list[Draft]] = {}
    for draft in drafts:
        by_name.setdefault(draft.spec["scaleTargetRef"]["name"], []).append(draft)
    claims = among([each for each in objects if each["kind"] == CLAIM])
    remarks: list[str] = []
    for workload in (each for each in objects if each["kind"] in WORKLOADS):
        own = [each for each in by_name.get(name_of(workload), ()) if _adopts(each.body(), workload)]
        for draft in own:
            add_workload_facts(draft, Workload(workload, claims))
        if not own:
            remarks.append(f"Left out: {title(workload)}. The input has autoscalers, but none for it. Pass it alone.")
    return drafts, remarks


def _adopts(body: Body, workload: Body) -> bool:
    return targets(body, workload) and same_namespace(body, workload)
