"""Where does a workload's work arrive? This follows the traffic from Ingresses and Services to a container's port."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from agentscaler.api.agent import agent as default_agent
from agentscaler.files.manifest_objects import Body, at, name_of, same_namespace, title
from agentscaler.kube.manifests.owned_objects import SETTINGS_VOLUME
from agentscaler.sidecar.container import HTTP2
from agentscaler_cli.workload.ports import is_for_metrics, service_ports, services_of, target_of, tcp_ports

ROUTE_KINDS: Final = ("Ingress", "HTTPRoute")
_OPERATIONAL_PORT: Final = re.compile(r"metrics|probe|health|ready|liveness")
_WORKER: Final = re.compile(r"(^|[-_.])workers?($|[-_.])")


class Entrance(NamedTuple):
    """A port to which a Service sends requests."""

    container: str
    port: int
    source: str
    """The title of the route that leads to it, or else of the Service."""
    is_http: bool = True
    """Whether a route, a probe or `appProtocol` shows that it serves HTTP. Even a database's port can be named http."""

    def __str__(self) -> str:
        """Return a phrase such as "port 8000 of container app (from Service web)"."""
        return f"port {self.port} of container {self.container} (from {self.source})"


def agent_of(workload: Body, stated: str | None = None) -> Body:
    """Return the stated container, or else the one that the operator takes for the agent. Empty if it is missing."""
    template = at(workload, "spec", "template")
    containers: dict[str, Body] = {each["name"]: each for each in at(template, "spec", "containers") or ()}
    reading = [
        name
        for name, container in containers.items()
        if any(each["name"] == SETTINGS_VOLUME for each in container.get("volumeMounts") or ())
    ]
    return containers.get(
        stated or default_agent(list(containers), at(template, "metadata", "annotations"), reading), {}
    )


def entrances(workload: Body, objects: Sequence[Body]) -> list[Entrance]:
    """Return the ports that are most likely to receive the work, each once.

    A port behind an Ingress or a route ranks first, and then one that can serve HTTP/1.1. A headless Service ranks
    last, because it often only gives the pods names. Ports for probes and metrics never count.
    """
    ranked: dict[tuple[bool, ...], dict[tuple[str, int], Entrance]] = {}
    for service in services_of(workload, objects):
        for port in tcp_ports(service["spec"]):
            container, declared = _destination(workload, target_of(port))
            names = [str(each.get("name")) for each in (port, declared)]
            if not declared or any(map(_OPERATIONAL_PORT.search, names)):
                continue
            routes = (each for each in objects if each["kind"] in ROUTE_KINDS and routes_to(each, service, port))
            source = next(routes, service)
            is_http2 = any(HTTP2.fullmatch(each.lower()) for each in (*names, str(port.get("appProtocol"))))
            rank = (source is not service, not is_http2, not _is_headless(service))
            is_http = source is not service or port.get("appProtocol") == "http" or _is_probed(workload, declared)
            found = Entrance(container, declared["containerPort"], title(source), is_http)
            ranked.setdefault(rank, {}).setdefault(found[:2], found)
    return list(ranked[max(ranked)].values()) if ranked else []


def stated_entrance(workload: Body, port: int) -> list[Entrance]:
    """Return the port that the user has stated, or nothing if no container can have it."""
    container, declared = _destination(workload, port)
    return [Entrance(container, port, "your choice")] if declared else []


def routes_of(services: Sequence[Body], routes: Sequence[Body]) -> list[Body]:
    """Return the Ingresses and routes that lead to one of these Services."""
    ports = [(service, port) for service in services for port in tcp_ports(service["spec"])]
    return [route for route in routes if any(routes_to(route, *each) for each in ports)]


def routes_to(route: Body, service: Body, port: Body) -> bool:
    """Return whether a backend of an Ingress or a route is this port of the Service."""
    names = {str(port.get("name")), str(port.get("port"))}
    return same_namespace(route, service) and _has_backend(route["spec"], name_of(service), names)


def worker_sign(workload: Body, agent: Body, port: int | None, objects: Sequence[Body]) -> str:
    """Return why the agent looks like a queue worker, or "". It would keep taking jobs while a gate delays SIGTERM."""
    ports = agent.get("ports") or ()
    if all(map(is_for_metrics, ports)) and (ports or port is None):
        return "declares no port for requests"
    served = service_ports(workload, agent, port, objects) if port is not None else ()
    if any(not is_for_metrics(each) and not _is_headless(service) for service, each in served):
        return ""
    if ports and all(_OPERATIONAL_PORT.search(str(each.get("name"))) for each in ports):
        return "declares only ports for probes or metrics"
    words = [
        *(agent.get("command") or ()),
        *(agent.get("args") or ()),
        *(each.get("value") for each in agent.get("env") or ()),
    ]
    is_named = any(_WORKER.search(name) for name in (name_of(workload), agent["name"]))
    return "is a worker to which no Service sends requests" if is_named or "worker" in words else ""


def _destination(workload: Body, target: int | str) -> tuple[str, Body]:
    """Return the container and its port for a Service's target. A number that no container declares is the agent's."""
    for container in at(workload, "spec", "template", "spec", "containers") or ():
        for port in tcp_ports(container):
            if target in {port["containerPort"], port.get("name")}:
                return container["name"], port
    agent = agent_of(workload)
    is_undeclared = agent and isinstance(target, int) and not tcp_ports(agent)
    return (agent["name"], {"containerPort": target}) if is_undeclared else ("", {})


def _is_probed(workload: Body, port: Body) -> bool:
    containers = workload["spec"]["template"]["spec"]["containers"]
    probed = {
        at(each, probe, "httpGet", "port") for each in containers for probe in ("readinessProbe", "livenessProbe")
    }
    return bool(probed & {port["containerPort"], port.get("name", "")})


def _is_headless(service: Body) -> bool:
    return bool(service["spec"].get("clusterIP") == "None")


def _has_backend(node: Any, service: str, port_names: set[str]) -> bool:
    if isinstance(node, list):
        return any(_has_backend(each, service, port_names) for each in node)
    if not isinstance(node, dict):
        return False
    port = node.get("port")
    ports = port.values() if isinstance(port, dict) else (port,)
    is_it = node.get("name") == service and any(str(each) in port_names for each in ports)
    return is_it or _has_backend(list(node.values()), service, port_names)
