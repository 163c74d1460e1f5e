"""Lets the traffic that Kubernetes NetworkPolicies allowed to the agent's port reach the gate."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from agentscaler.files.manifest_objects import Body, at, namespace_of, same_namespace, selects, title
from agentscaler.sidecar.args import ADMIN_PORT
from agentscaler.sidecar.container import ADMIN_PORT_NAME
from agentscaler_cli.workload.ports import tcp_ports

_NAMESPACE_LABEL: Final = "kubernetes.io/metadata.name"


def is_network_policy(body: Body) -> bool:
    """Return whether an object is a NetworkPolicy of Kubernetes. Calico has a kind of the same name."""
    return body["kind"] == "NetworkPolicy" and str(body.get("apiVersion")).startswith("networking.k8s.io/")


def follow(workload: Body, objects: Sequence[Body], old: int, new: int) -> Iterator[str]:
    """Allow the new port wherever a rule allows the old one by number, and yield warnings."""
    for policy in _isolating(workload, objects):
        for rule in at(policy, "spec", "ingress") or ():
            if _allows(rule, old) and not _allows(rule, new):
                rule["ports"].append({"protocol": "TCP", "port": new})
    for policy in filter(is_network_policy, objects):
        rules = at(policy, "spec", "egress") or []
        peers = [peer for rule in rules if _allows(rule, old) and not _allows(rule, new) for peer in _peers(rule)]
        # A rule of its own opens the port only on these pods, and not on every other destination of the old rule.
        to = [_narrowed(peer, workload) for peer in peers if _includes(peer, policy, workload)]
        if to and (added := {"to": to, "ports": [{"protocol": "TCP", "port": new}]}) not in rules:
            rules.append(added)
        if any("ipBlock" in peer for peer in peers):
            yield (
                f"{title(policy)} allows port {old} to an ipBlock. If that covers the pods of {title(workload)}, "
                f"add port {new}."
            )


def scrape_warning(workload: Body, objects: Sequence[Body]) -> Iterator[str]:
    """Warn if the gate's metrics are closed. The manifests do not show where Prometheus runs, so nothing is opened."""
    policies = _isolating(workload, objects)
    rules = [rule for policy in policies for rule in at(policy, "spec", "ingress") or ()]
    names = {port.get("port") for rule in rules for port in tcp_ports(rule)}
    is_open = any(not rule.get("ports") or _allows(rule, ADMIN_PORT) for rule in rules) or names & {
        ADMIN_PORT_NAME,
        None,
    }
    if policies and not is_open:
        yield (
            f"{', '.join(map(title, policies))}: no rule admits Prometheus to the gate of {title(workload)}, so the "
            f"operator would get no metrics. Allow port {ADMIN_PORT} from Prometheus."
        )


def _isolating(workload: Body, objects: Sequence[Body]) -> list[Body]:
    """Return the policies that restrict the traffic to the workload's pods."""
    return [
        policy
        for policy in filter(is_network_policy, objects)
        if same_namespace(policy, workload) and selects(at(policy, "spec", "podSelector") or {}, workload)
        if "Ingress" in (at(policy, "spec", "policyTypes") or ("Ingress",))
    ]


def _allows(rule: Body, port: int) -> bool:
    numeric = (each for each in tcp_ports(rule) if isinstance(each.get("port"), int))
    return any(each["port"] <= port <= (each.get("endPort") or each["port"]) for each in numeric)


def _peers(rule: Body) -> list[Body]:
    return rule.get("to") or [{"namespaceSelector": {}}]


def _includes(peer: Body, policy: Body, workload: Body) -> bool:
    """Return whether a peer may include the workload's pods. The labels of namespaces are unknown, except the name."""
    if "ipBlock" in peer or not selects(peer.get("podSelector") or {}, workload):
        return False
    if peer.get("namespaceSelector") is None:
        return same_namespace(policy, workload)
    named = at(peer, "namespaceSelector", "matchLabels", _NAMESPACE_LABEL)
    return not named or namespace_of(workload) in {"", named}


def _narrowed(peer: Body, workload: Body) -> Body:
    selector = at(workload, "spec", "selector") or {
        "matchLabels": at(workload, "spec", "template", "metadata", "labels")
    }
    return {**peer, "podSelector": selector}
