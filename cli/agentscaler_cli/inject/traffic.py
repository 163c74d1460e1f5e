"""Makes the objects that refer to the agent's port by number follow it to the gate, or warns about them by name.

The gate takes over the port's name, not its number. A Service therefore gets the name, which also matches the pods
without a gate during a rollout or a rollback. `port_name.py` ensures that those pods have it.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from agentscaler.files.manifest_objects import Body, at, title
from agentscaler.kube.read.client_addresses import hidden_addresses, hiding_ports, preserving_service_of
from agentscaler.sidecar.args import LISTEN_PORT
from agentscaler.sidecar.running import args_of
from agentscaler_cli.inject import mesh_policies, network_policies
from agentscaler_cli.inject.stream import InjectError
from agentscaler_cli.workload.ports import is_for_metrics, pod_ports, serves, services_of, target_of, tcp_ports

POLICY_KINDS: Final = (
    *("NetworkPolicy", "AuthorizationPolicy", "PeerAuthentication", "Sidecar", "EnvoyFilter", "Server"),
    *("CiliumNetworkPolicy", "CiliumClusterwideNetworkPolicy", "GlobalNetworkPolicy", "ClusterNetworkPolicy"),
    *("AdminNetworkPolicy", "BaselineAdminNetworkPolicy"),
)
"""The kinds whose rules can name the port of a pod."""


def route_to_gate(workload: Body, objects: Sequence[Body]) -> Iterator[str]:
    """Edit the objects that send traffic to a workload with a gate, and yield warnings.

    Args:
        workload: The object whose pod template has the gate.
        objects: All objects of the manifests.

    Raises:
        InjectError: A Service also serves other pods, which would lose their traffic.
    """
    args = args_of(workload["spec"]["template"]["spec"])
    agent_port, gate_port = args.agent_port, args.listen_port
    declared = next((each for each in pod_ports(workload) if each["containerPort"] == gate_port), None)
    yield from network_policies.scrape_warning(workload, objects)
    yield from mesh_policies.scrape_warning(workload, objects)
    if agent_port is None or declared is None:  # the gate of a queue worker accepts no requests
        return
    yield from _follow_in_policies(workload, objects, agent_port, gate_port)
    services = services_of(workload, objects)
    for service in services:
        numeric = [each for each in tcp_ports(service["spec"]) if target_of(each) == agent_port]
        for each in numeric:
            each["targetPort"] = declared["name"]
            yield from _check_other_pods(service, objects, agent_port, declared["name"])
    targets = {target_of(port) for service in services for port in tcp_ports(service["spec"])}
    if targets & {gate_port, declared.get("name")}:
        return
    if other_port := _served_port_of_other_container(workload, gate_port, targets):
        yield (
            f"No Service in the input sends traffic to the gate of {title(workload)}, but one sends it to port "
            f"{other_port} of another container. If that is a proxy of the agent, such as a login proxy, set "
            f"spec.gate.port to {other_port}, and then use {LISTEN_PORT} as the targetPort. Otherwise, use "
            f"{declared.get('name', gate_port)} as the targetPort of the agent's Service."
        )
    else:
        yield (
            f"No Service in the input sends traffic to the gate of {title(workload)}. Use "
            f"{declared.get('name', gate_port)} as the targetPort of your Service. Requests to port {agent_port} of a "
            "pod bypass the gate."
        )


def client_address_problem(workload: Body, services: Iterable[Body]) -> str:
    """Return the problem and its remedy if a workload's gate hides the addresses that a Service preserves, or ""."""
    template = workload["spec"]["template"]
    preserving = filter(None, map(preserving_service_of, services))
    return hidden_addresses(preserving, at(template, "metadata", "labels") or {}, hiding_ports(template["spec"]))


def _served_port_of_other_container(workload: Body, gate_port: int, targets: set[int | str]) -> int | None:
    """Return a port of another container that a Service targets. The gate's port would lead past that container."""
    containers = workload["spec"]["template"]["spec"]["containers"]
    others = (each for each in containers if all(port["containerPort"] != gate_port for port in tcp_ports(each)))
    ports = (port for each in others for port in tcp_ports(each) if not is_for_metrics(port))
    return next((port["containerPort"] for port in ports if targets & {port["containerPort"], port.get("name")}), None)


def _follow_in_policies(workload: Body, objects: Sequence[Body], agent_port: int, gate_port: int) -> Iterator[str]:
    has_moved = gate_port == LISTEN_PORT  # Otherwise the gate has the old number, and the agent a new one.
    old, new = (agent_port, gate_port) if has_moved else (gate_port, agent_port)
    if has_moved:
        yield from network_policies.follow(workload, objects, old, new)
    yield from mesh_policies.follow(workload, objects, old, new, only_tighten=not has_moved)
    for each in objects:
        is_understood = network_policies.is_network_policy(each) or mesh_policies.is_followed(each, workload)
        if each["kind"] in POLICY_KINDS and not is_understood and _names(each, old) and not _names(each, new):
            yield f"{title(each)} names port {old}. If it applies to {title(workload)}, give it port {new} too."
    what = "receives requests on" if has_moved else "can also be reached, past the gate, on"
    yield (
        f"{title(workload)} now {what} port {new}. Rules for port {old} in policies outside the input do not match "
        "that port, not even DENY rules. Update them."
    )


def _names(policy: Body, port: int) -> bool:
    return re.search(rf"(?<![\w.]){port}(?![\w.])", json.dumps([policy.get("spec"), policy.get("specs")])) is not None


def _check_other_pods(service: Body, objects: Sequence[Body], port: int, name: str) -> Iterator[str]:
    """Check that the Service still reaches every other workload, now that it targets a name."""
    for other in objects:
        if not at(other, "spec", "template") or not serves(service, other):
            continue
        ports = pod_ports(other)
        named = {each["containerPort"] for each in ports if each.get("name") == name}
        if named & {port, LISTEN_PORT}:
            continue
        if named or not ports or any(each["containerPort"] == port for each in ports):
            raise InjectError(
                f"{title(service)} must target the port name {name} to reach the gate, but it also selects "
                f"{title(other)}, whose port {port} does not have that name: declare it with the same name in both, "
                "and deploy that before you add the gate, or set spec.gate.portVariable"
            )
        yield f"{title(service)} no longer reaches {title(other)}. If that has port {port}, name the port {name}."
