"""Finds a port that the gate would break, because it serves gRPC or TLS."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from agentscaler.files.manifest_objects import Body, at, name_of, title
from agentscaler.sidecar.container import HTTP2
from agentscaler_cli.inject.stream import InjectError
from agentscaler_cli.workload.ports import service_ports
from agentscaler_cli.workload.traffic import routes_to

KINDS: Final = ("Ingress", "GRPCRoute")
"""The kinds that can declare the protocol of a Service."""

_PROTOCOL_ANNOTATION: Final = re.compile(r"protocol|scheme|grpc-(services|backend)")


class _Protocol(NamedTuple):
    """A protocol that the gate does not speak."""

    name: str
    supported: str
    in_annotation: re.Pattern[str]


_HTTP2: Final = _Protocol("gRPC or HTTP/2", "HTTP/1.1", re.compile(r"(?i)\b(grpcs?(?!-web)|h2c?|http2)\b"))
_TLS: Final = _Protocol("TLS", "plain HTTP", re.compile(r"(?i)\b(https|wss|tls|ssl)\b"))
_BACK_END: Final = re.compile(r"backend-protocol|upstream-protocol|serversscheme|^protocol$|app-protocols")
"""The annotations that describe the connection to the pod. Others name TLS that ends before it."""


def check_protocol(owner: Body, agent: Body, port: int, objects: Sequence[Body]) -> Iterator[str]:
    """Refuse a port that another object declares as HTTP/2 or TLS. `add_gate` checks the container itself.

    Yields:
        A warning if only the name of a Service's port suggests TLS, which a load balancer may terminate.

    Raises:
        InjectError: The port needs HTTP/2 or TLS.
    """
    for service, service_port in service_ports(owner, agent, port, objects):
        for protocol in (_HTTP2, _TLS):
            if declaring := next(_declaring(protocol, service, service_port, objects), None):
                raise InjectError(
                    f"{title(declaring)} declares {protocol.name} for port {port} of {title(owner)}, but the gate "
                    f"supports only {protocol.supported}: set spec.gate.port to a port that serves "
                    f"{protocol.supported}, or omit spec.gate"
                )
        if not service_port.get("appProtocol") and _TLS.in_annotation.match(name := str(service_port.get("name"))):
            yield (
                f"Port {name} of {title(service)} leads to the gate, which supports only plain HTTP. Check that TLS "
                "ends before the pod."
            )


def _declaring(protocol: _Protocol, service: Body, port: Body, objects: Sequence[Body]) -> Iterator[Body]:
    names = {str(port.get("name")), str(port.get("port"))}
    stated = str(port.get("appProtocol") or "").rpartition("/")[2].lower()
    if protocol is _HTTP2:
        is_stated = HTTP2.fullmatch(stated or str(port.get("name")).lower())
    else:
        is_stated = protocol.in_annotation.fullmatch(stated)
    if is_stated or _has_annotation(protocol, service, names):
        yield service
    for each in objects:
        routes = each["kind"] in KINDS and routes_to(each, service, port)
        is_grpc = protocol is _HTTP2 and each["kind"] == "GRPCRoute"
        if routes and (is_grpc or _has_annotation(protocol, each, names | {name_of(service)})):
            yield each


def _has_annotation(protocol: _Protocol, body: Body, names: set[str]) -> bool:
    """Read the annotations of ingress controllers. They name a protocol, the ports of a protocol, or pairs of both."""
    for key, value in (at(body, "metadata", "annotations") or {}).items():
        name, text = key.rpartition("/")[2], str(value)
        if not _PROTOCOL_ANNOTATION.search(name) or (protocol is _TLS and not _BACK_END.search(name)):
            continue
        pairs = dict(re.findall(r'"([^"]+)"\s*:\s*"([^"]+)"', text))
        protocols = [pairs[each] for each in names & pairs.keys()] if pairs else [text]
        listed = {each.strip() for each in text.split(",")}
        says = protocol.in_annotation.search
        if any(map(says, protocols)) or (says(name) and listed & {*names, "true"}):
            return True
    return False
