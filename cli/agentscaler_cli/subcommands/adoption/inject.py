"""`agentscaler inject`: a filter that prepares manifests for the operator."""

from __future__ import annotations

import sys
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Any

import typer

from agentscaler.api.crd import KIND
from agentscaler.api.grace import GATE_GRACE_SECONDS
from agentscaler.files.text_files import MARK, read_text
from agentscaler_cli.inject import workloads
from agentscaler_cli.inject.kustomize import component, transformers
from agentscaler_cli.terminal.errors import CliError, fail
from agentscaler_cli.terminal.manifest import read_objects
from agentscaler_cli.workload.ports import UnnamedPort


class Form(StrEnum):
    """What the command prints."""

    MANIFESTS = "manifests"
    TRANSFORMERS = "transformers"
    KUSTOMIZE = "kustomize"


def inject(
    *,
    deployment: Annotated[
        list[str] | None,
        typer.Option(
            metavar="[KIND/]NAME",
            help="Deployment, StatefulSet or Rollout to change. Can be repeated. Default: those that the "
            "AgentDeployments refer to.",
        ),
    ] = None,
    agent_deployment: Annotated[
        list[Path] | None,
        typer.Option(
            metavar="FILE",
            help="File with the workload's AgentDeployment, or the output of `kubectl get agd -o yaml`. Can be "
            "repeated. Default: the one in the input, or else "
            "`gate: {}` and the name of the workload, with a warning.",
        ),
    ] = None,
    image: Annotated[
        str | None,
        typer.Option(
            envvar="AGENTSCALER_GATE_IMAGE",
            help=f"Image of the gate, unless spec.gate.image is set. Default: {workloads.DEFAULT_IMAGE}.",
        ),
    ] = None,
    grace_seconds: Annotated[
        int | None,
        typer.Option(
            min=1,
            help="terminationGracePeriodSeconds of the pods. Default: the value in the manifest, or else "
            "the longer of spec.jobs.maxDurationSeconds and spec.gate.runTimeoutSeconds plus 30, and at least "
            f"{GATE_GRACE_SECONDS} for a pod with a gate.",
        ),
    ] = None,
    unnamed_port: Annotated[
        list[str] | None,
        typer.Option(
            metavar="[NAME=]name|route",
            help="Required if a Service targets the agent's port by number, and the port has no name. `name` names it "
            "`gate`, and adds no gate yet. `route` also adds the gate, and makes the Service target that name. Use "
            "`route` only if all running pods have the name, or if none are running. With NAME=, it applies only to "
            "that workload. Can be repeated.",
        ),
    ] = None,
    namespace: Annotated[
        str | None,
        typer.Option("--namespace", "-n", help="Namespace of the workload, if the input has its name in several."),
    ] = None,
    output: Annotated[
        Form,
        typer.Option(
            "--output",
            "-o",
            help="Print the manifests, or only the changes: as a file for the `transformers` of a kustomization, or "
            "as a kustomize Component, whose `patches` also suit the postRenderers of Flux.",
        ),
    ] = Form.MANIFESTS,
) -> None:
    """Remove a workload's replicas field from manifests on standard input, and add the gate if it has one.

    The command needs no cluster, and works as a Helm post-renderer. If the AgentDeployment has its replicas in mode
    Auto, the command also removes the workload's HPA and pauses its ScaledObject. In mode Recommend, it keeps
    replicas if the workload has no autoscaler.

    With a gate, Services, NetworkPolicies and Istio AuthorizationPolicies that refer to the agent's port by number are
    changed to cover the gate's port. A warning names other policies that mention the port. Policies outside the input
    are yours to change.
    """
    try:
        adopting = [each for file in agent_deployment or () for each in _adopting(file)]
        port_steps = dict(map(_port_step, unnamed_port or ()))
        options = workloads.Options(deployment or (), namespace, adopting, image, grace_seconds, port_steps)
        text = _input()
        stream, warnings = workloads.inject(text.removeprefix(MARK), options)
        mark = MARK if text.startswith(MARK) else ""
        patches = {Form.TRANSFORMERS: transformers, Form.KUSTOMIZE: component}.get(output)
        result = (patches(stream) if patches else mark + stream.text()).encode()
    except CliError as error:
        fail(error)
    except (OSError, ValueError) as error:  # an InjectError, or input that is not text or exceeds a limit
        fail(CliError(str(error), exit_code=2))
    for warning in warnings:
        print(f"Warning: {warning}", file=sys.stderr)
    sys.stdout.buffer.write(result)


def _port_step(option: str) -> tuple[str, UnnamedPort]:
    workload, _, step = option.rpartition("=")
    if step not in set(UnnamedPort):
        raise CliError(f"--unnamed-port {option}: expected name or route, such as route or web=route", exit_code=2)
    return workload, UnnamedPort(step)


def _input() -> str:
    if sys.stdin.isatty():
        raise CliError(
            "expected manifests on standard input, for example: helm template CHART | agentscaler inject "
            "--agent-deployment FILE",
            exit_code=2,
        )
    return read_text(None, keep_mark=True)


def _adopting(file: Path) -> list[dict[str, Any]]:
    found = [each for each in read_objects(file, (KIND,)) if each["kind"] == KIND]
    if not found:
        raise CliError(f"{file} has no AgentDeployment: pass the file that contains it", exit_code=2)
    return found
