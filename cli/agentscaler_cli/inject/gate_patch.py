"""Builds the patch with which the user adds the gate to an adopted Deployment. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from copy import deepcopy
from typing import Any, Final

from agentscaler.api.grace import KUBERNETES_GRACE_SECONDS
from agentscaler.files.manifest_objects import at, name_of
from agentscaler.kube.manifests.owned_objects import Body, equip, settings_name
from agentscaler.kube.manifests.template_identity import drain_facts_of
from agentscaler.kube.read.client_addresses import hidden_addresses, hiding_ports, preserving_service_of
from agentscaler.kube.read.workload_parser import deployment_of
from agentscaler.kube.watch.store import AgentDeploymentRecord
from agentscaler.sidecar.args import LISTEN_PORT, OPTIONS
from agentscaler.sidecar.container import GateError, queues_readiness_probe, update_gate
from agentscaler.sidecar.env_from import NO_CONFIG_MAPS, ConfigMaps
from agentscaler.sidecar.no_limit import set_first_limit
from agentscaler.sidecar.peers import add_routing
from agentscaler.sidecar.running import args_of, container_fields, difference, image_of, sidecar_of, wanted_args
from agentscaler.sidecar.shutdown import GRACE_FIELD
from agentscaler_cli.workload.owner import port_applier
from agentscaler_cli.workload.ports import PORT_NAME, pod_ports, tcp_ports
from agentscaler_cli.workload.traffic import agent_of

_BY_NAME: Final = frozenset({"containers", "initContainers", "volumes"})
"""Lists that a strategic merge patch merges by name, and whose order does not matter here."""
_REMOVE_GATE: Final = "first remove the gate by applying your own manifest again or by running `kubectl rollout undo`"


def gate_patch(
    record: AgentDeploymentRecord, deployment: Body, image: str, config_maps: ConfigMaps = NO_CONFIG_MAPS
) -> Body:
    """Return a strategic merge patch for `kubectl patch`.

    Args:
        record: The AgentDeployment that adopts the Deployment and specifies a gate.
        deployment: The live Deployment.
        image: The gate image to use unless the spec names one.
        config_maps: Those of `needed_config_maps` that could be read.

    Raises:
        GateError: The Deployment cannot have a gate, or already has one that is up to date.
    """
    before = deployment["spec"]["template"]["spec"]
    after = patched_pod(record, deployment, image, config_maps)
    if after == before:
        raise GateError(
            f"Deployment {record.target_name} already has a gate, and the patch has nothing to update."
            + (f" To apply {names}, {_REMOVE_GATE}." if (names := unfollowed(before, record)) else "")
        )
    return {"spec": {"template": {"spec": _changes(before, after)}}}


def patched_pod(record: AgentDeploymentRecord, deployment: Body, image: str, config_maps: ConfigMaps) -> Body:
    """Return the pod spec that a Deployment has after `gate_patch` with the same arguments.

    Raises:
        GateError: The Deployment cannot have a gate.
    """
    pod: Body = deepcopy(deployment["spec"]["template"]["spec"])
    workload = deployment_of(deployment)
    if sidecar_of(pod):
        _update(pod, record, image, wait_is_outage=workload.wait_is_outage)
        return pod
    wanted = record.spec_raw.get("container") or workload.template.agent(settings_name(record))
    agent = agent_of({"spec": {"template": {"spec": pod}}}, wanted)
    if not agent:
        raise GateError(f"Deployment {record.target_name} has no container {wanted}. Correct spec.container.")
    if pod.get(GRACE_FIELD) == KUBERNETES_GRACE_SECONDS:  # The API server writes this into a template without one.
        del pod[GRACE_FIELD]
    drain = drain_facts_of(record, wait_is_outage=workload.wait_is_outage)
    equip(pod, agent, record, image, config_maps, drain=drain)
    set_first_limit(pod, record.spec)
    for each in tcp_ports(agent):
        if each["containerPort"] == LISTEN_PORT:
            each.setdefault("name", PORT_NAME)
    return pod


def check_unmanaged(deployment: Body) -> None:
    """Refuse to add a gate to a Deployment to which a tool applies a manifest.

    The patch moves the port's name to another number. Such a tool would add the old entry again, and the API server
    rejects a container with the same port name twice. An update of an existing gate moves no name.

    Raises:
        GateError: A tool manages the Deployment.
    """
    if not sidecar_of(deployment["spec"]["template"]["spec"]) and (tool := port_applier(deployment)):
        raise GateError(
            f"{tool} manages Deployment {name_of(deployment)}, and its next upgrade or rollback could fail after the "
            "patch. Pipe your manifests through `agentscaler inject` instead."
        )


def check_client_addresses(deployment: Body, pod: Body, services: Iterable[Body]) -> None:
    """Refuse to add a gate that would hide the addresses that a Service preserves. An existing gate can be updated.

    Args:
        deployment: The live Deployment.
        pod: Its `patched_pod`.
        services: Those in its namespace.

    Raises:
        GateError: The user has not said that the agent reads the forwarded headers.
    """
    template = deployment["spec"]["template"]
    if sidecar_of(template["spec"]):
        return
    # A Service that still targets the agent's port by number is going to be pointed at the gate.
    ports = hiding_ports(pod)
    ports = ports and ports | {args_of(pod).agent_port or 0}
    preserving = filter(None, map(preserving_service_of, services))
    if problem := hidden_addresses(preserving, at(template, "metadata", "labels") or {}, ports):
        raise GateError(problem)


def service_advice(deployment: Body, changes: Body) -> str:
    """Return when a Service may target the gate, if the patch gives the port a name that the running pods lack.

    Args:
        deployment: The live Deployment.
        changes: The patch's part for the pod spec.
    """
    added = (port for each in changes.get("containers") or () for port in each.get("ports") or ())
    if any(each.get("name") == PORT_NAME for each in pod_ports(deployment)):
        return ""
    if not any(each.get("name") == PORT_NAME and each["containerPort"] == LISTEN_PORT for each in added):
        return ""
    return (
        f"The running pods lack the port name {PORT_NAME}, which the patch adds. Wait until the rollout is complete, "
        f"and only then set targetPort: {PORT_NAME} in your Service. Until then, requests bypass the gate. Before you "
        "remove the gate, make the Service target the port's number again."
    )


def unfollowed(pod: Body, record: AgentDeploymentRecord) -> str:
    """Return the fields of `spec.gate` that the gate of a pod spec does not follow, as a list for a message."""
    if record.spec is None or record.spec.gate is None:
        return ""
    found = difference(args_of(pod), container_fields(pod), record.spec.gate, record.name)
    return ", ".join(f"spec.gate.{each}" for each in found.fields)


def left_unpatched(record: AgentDeploymentRecord, deployment: Body) -> str:
    """Return a warning about the fields that the patch cannot apply to an existing gate, or an empty string."""
    pod = deepcopy(deployment["spec"]["template"]["spec"])
    if not sidecar_of(pod):
        return ""
    _update(pod, record, "", wait_is_outage=False)
    names = unfollowed(pod, record)
    return names and f"The patch does not apply {names}. For that, {_REMOVE_GATE}."


def _update(pod: Body, record: AgentDeploymentRecord, image: str, *, wait_is_outage: bool) -> None:
    if record.spec is None or (gate := record.spec.gate) is None:
        return
    running = args_of(pod)
    old_image = image_of(pod)
    of_calls = (gate.call_timeout_seconds, gate.max_hold_seconds, gate.max_run_wait_seconds)
    is_unserved = any(each.partition("/")[0].lower() not in running.provider_urls for each in gate.never_hold or ())
    if is_unserved or (running.egress_listen is None and any(each is not None for each in of_calls)):
        raise GateError(
            f"spec.gate limits provider calls, but the gate in Deployment {record.target_name} has no egress "
            "proxy for them. Apply your own manifest to remove the gate, and then add the gate again."
        )
    wanted = wanted_args(running, gate, record.name)
    updatable = set(difference(running, "", gate, record.name).updatable) - {"drainSeconds"}  # see `update_gate`
    if gate.queue_size is None:  # The user may have edited the argument.
        updatable.discard("queueSize")
    if queues_readiness_probe(pod, gate):
        updatable -= {"runs.methods", "runs.paths"}
    if running.no_inbound and gate.configures_inbound:  # Such a gate exits on the arguments for requests.
        updatable.clear()
    if names := [name for name, option in OPTIONS.items() if option.spec_field in updatable]:
        # An older gate exits on these arguments, so the image is updated with them.
        _check_image_is_current(record)
        sidecar_of(pod).update(image=image, args=running.with_options(wanted, names).render())
    update_gate(pod, gate, drain_facts_of(record, wait_is_outage=wait_is_outage))
    if image_of(pod) != old_image and not running.no_inbound:  # The old image may ignore it, so it alone is no update.
        add_routing(sidecar_of(pod), record.name, running.listen_port)


def _check_image_is_current(record: AgentDeploymentRecord) -> None:
    """Reject a status from before the last change of the spec, which still names the running gate's image."""
    pinned = (record.spec_raw.get("gate") or {}).get("image")
    if not pinned and record.status.get("observedGeneration") != record.generation:
        raise GateError(
            f"The operator has not processed the last change of AgentDeployment {record.name} yet. Check that it is "
            "running, and try again in a few seconds."
        )


def _changes(before: Body, after: Body) -> Body:
    names = [name for name in {**before, **after} if before.get(name) != after.get(name)]
    return {name: _change(name, before.get(name), after.get(name)) for name in names}


def _change(name: str, before: Any, after: Any) -> Any:
    if name in _BY_NAME:
        known = {each["name"]: each for each in before or ()}
        changed = [each for each in after if each != known.get(each["name"])]
        return [{"name": each["name"], **_changes(known.get(each["name"], {}), each)} for each in changed]
    if isinstance(before, dict) and isinstance(after, dict):
        return _changes(before, after)
    # Kubernetes merges only lists of objects. A list of strings is replaced anyway, and cannot contain the directive.
    if isinstance(before, list) and isinstance(after, list) and all(isinstance(each, dict) for each in before):
        return [{"$patch": "replace"}, *after]
    return after
