"""Finds the Services of a workload, and the port through which they reach its agent."""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum
from typing import Any, Final

from agentscaler.files.manifest_objects import Body, at, same_namespace, selects

PORT_NAME: Final = "gate"
"""The name that `inject` gives to a port without one."""


class UnnamedPort(StrEnum):
    """What `inject` does if a Service targets the agent's port by number, and that port has no name."""

    NAME = "name"
    """Name the port, and leave the traffic as it is."""
    ROUTE = "route"
    """Name the port, and make the Service target that name."""


def served_port(workload: Body, agent: Body, objects: Sequence[Body]) -> int | None:
    """Return the agent's first port that a Service targets, metrics last, or None if there is no such port."""
    targets = [target_of(port) for service in services_of(workload, objects) for port in tcp_ports(service["spec"])]
    if declared := tcp_ports(agent):
        served = (each for each in declared if each["containerPort"] in targets or each.get("name") in targets)
        first = min(served, key=is_for_metrics, default=None)
        return None if first is None else int(first["containerPort"])
    others = {each["containerPort"] for each in pod_ports(workload)}
    numbers = {each for each in targets if isinstance(each, int)} - others
    return numbers.pop() if len(numbers) == 1 else None


def service_ports(workload: Body, agent: Body, port: int, objects: Sequence[Body]) -> list[tuple[Body, Body]]:
    """Return each Service that targets a port of the agent, with the Service's own port."""
    targets = {port, names_of(agent).get(port, port)}
    services = services_of(workload, objects)
    return [
        (service, each) for service in services for each in tcp_ports(service["spec"]) if target_of(each) in targets
    ]


def unnamed_services(workload: Body, agent: Body, port: int | None, objects: Sequence[Body]) -> list[Body]:
    """Return the Services that target a port of the agent by number, if that port has no name."""
    return [] if port in names_of(agent) else numeric_services(workload, port, objects)


def numeric_services(workload: Body, port: int | None, objects: Sequence[Body]) -> list[Body]:
    """Return the Services that target a port by number."""
    return [each for each in services_of(workload, objects) if port in map(target_of, tcp_ports(each["spec"]))]


def is_for_metrics(port: Body) -> bool:
    """Return whether the name of a port says that it serves metrics."""
    return "metrics" in str(port.get("name"))


def names_of(agent: Body) -> dict[int, str]:
    """Return the names of a container's ports, by number."""
    return {each["containerPort"]: each["name"] for each in tcp_ports(agent) if each.get("name")}


def services_of(workload: Body, objects: Sequence[Body]) -> list[Body]:
    """Return the Services that select the pods of a workload."""
    return [each for each in objects if each["kind"] == "Service" and serves(each, workload)]


def serves(service: Body, workload: Body) -> bool:
    """Return whether a Service selects the pods of an object."""
    selector = at(service, "spec", "selector")
    return bool(selector) and same_namespace(service, workload) and selects({"matchLabels": selector}, workload)


def target_of(service_port: Body) -> Any:
    """Return the number or the name of the container port to which a Service port forwards."""
    return service_port.get("targetPort") or service_port.get("port")


def pod_ports(workload: Body) -> list[Body]:
    """Return the TCP ports of all containers of a workload."""
    containers = at(workload, "spec", "template", "spec", "containers") or ()
    return [port for each in containers for port in tcp_ports(each)]


def tcp_ports(owner: Body) -> list[Body]:
    """Return the TCP ports of a container, of a Service's spec or of a policy's rule."""
    return [each for each in owner.get("ports") or () if (each.get("protocol") or "TCP") == "TCP"]
