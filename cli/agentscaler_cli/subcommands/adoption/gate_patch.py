"""`agentscaler gate --patch`: prints the patch that adds the gate to an adopted Deployment."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import typer
import yaml

from agentscaler.files.manifest_objects import helm_release
from agentscaler.kube.client.errors import Forbidden, KubeError, NotFound
from agentscaler.kube.client.paths import CONFIG_MAPS, DEPLOYMENTS, SERVICES
from agentscaler.kube.watch.store import project
from agentscaler.kube.workloads.reference import WorkloadRef
from agentscaler.sidecar.container import GateError, check_version
from agentscaler.sidecar.egress import bypass_warning
from agentscaler.sidecar.env_from import needed_config_maps, unread_warning
from agentscaler.sidecar.running import args_of
from agentscaler_cli.access.cluster import Cluster
from agentscaler_cli.inject.gate_patch import (
    check_client_addresses,
    check_unmanaged,
    gate_patch,
    left_unpatched,
    patched_pod,
    service_advice,
)
from agentscaler_cli.inject.termination import drain_warnings, short_grace_warning
from agentscaler_cli.terminal.errors import CliError, fail
from agentscaler_gate import command as gate_command
from agentscaler_gate import flags as gate_flags


def gate(context: typer.Context) -> None:
    """Run the gate, a sidecar proxy that limits, queues, measures and drains an agent's runs."""
    gate_options = gate_flags.build_parser().parse_args(context.args)
    if gate_options.patch is not None:
        print_patch(gate_options.patch, gate_options.namespace, gate_options.kubeconfig, gate_options.context)
    else:
        gate_command.gate(context.args)


def print_patch(target: str, namespace: str | None, kubeconfig: str | None, context: str | None) -> None:
    """Print the patch as YAML on stdout, and any warnings on stderr.

    Args:
        target: `deployment/NAME`.
        namespace: The Deployment's namespace, or None for that of the current context.
        kubeconfig: The kubeconfig file, or None for the default.
        context: Its context, or None for the current one.
    """
    try:
        sys.stdout.write(_patch(target, namespace, kubeconfig, context))
    except CliError as error:
        fail(error)


def _patch(target: str, namespace: str | None, kubeconfig: str | None, context: str | None) -> str:
    kind, _, name = target.partition("/")
    if kind not in {"deployment", "deployments", "deploy"} or not name:
        raise CliError(f"--patch {target}: expected deployment/NAME", exit_code=2)
    with Cluster(kubeconfig, context) as cluster:
        place, ref = namespace or cluster.namespace, WorkloadRef.deployment(name)
        adopting = [each for each in map(project, cluster.list(place)) if each.adopts and each.target == ref]
        record = next(iter(adopting), None)
        if record is None or record.spec is None or record.spec.gate is None:
            which = f"AgentDeployment {record.name}" if record is not None else "an AgentDeployment with scaleTargetRef"
            raise CliError(f"no gate is configured for Deployment {place}/{name}: set spec.gate in {which}")
        image = record.spec.gate.image or (record.status.get("gate") or {}).get("image")
        if not image:
            raise CliError(
                "the operator has not reported the gate image yet: check that it is running and try again, "
                f"or set spec.gate.image in AgentDeployment {record.name}"
            )
        try:
            check_version(cluster.raw("/version"))
            deployment = cluster.raw(DEPLOYMENTS.path(place, name))
            check_unmanaged(deployment)
            needed, config_maps = needed_config_maps(deployment["spec"]["template"], record.spec.gate), {}
            for each in needed:
                with suppress(NotFound, Forbidden):
                    config_maps[each] = cluster.raw(CONFIG_MAPS.path(place, each)).get("data") or {}
            patch = gate_patch(record, deployment, image, config_maps)
            pod = patched_pod(record, deployment, image, config_maps)
            with suppress(Forbidden):  # The operator's status then reports such a Service.
                check_client_addresses(deployment, pod, cluster.raw(SERVICES.path(place))["items"])
        except (KubeError, GateError) as error:
            raise CliError(str(error)) from error
    changes = patch["spec"]["template"]["spec"]
    unread = unread_warning(needed, config_maps)
    for warning in filter(None, (*patch_warnings(deployment, changes), left_unpatched(record, deployment), unread)):
        print(f"Warning: {warning}", file=sys.stderr)
    bypassed = bypass_warning(args_of(changes), record.spec.gate.providers or ())
    for warning in filter(None, (*drain_warnings(deployment, pod), bypassed, service_advice(deployment, changes))):
        print(f"Warning: {warning}", file=sys.stderr)
    return yaml.safe_dump(patch, sort_keys=False)


def patch_warnings(deployment: dict[str, Any], changes: dict[str, Any]) -> Iterator[str]:
    """Yield the problems with a Deployment that the patch, with these changes to its pod spec, does not solve."""
    if warning := short_grace_warning(deployment["spec"]["template"]["spec"] | changes):
        yield f"{warning} Then run this command again."
    if release := helm_release(deployment):
        yield (
            f"Helm release {release} manages this Deployment. If you apply the patch directly, `helm upgrade` and "
            "`helm rollback` can fail. Use `agentscaler inject` as the release's post-renderer instead."
        )
