"""Finds the Ingresses, routes and mesh policies that keep each client on one pod, and notes them on the Service.

Gates with a shared queue must move no run behind such an *affinity*. The operator reads only Services, so `inject` adds
the annotation `agentscaler.dev/affinity` to the Service. A change of that annotation restarts no pod.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Any, Final

from agentscaler.files.manifest_objects import Body, at, name_of, namespace_of, same_namespace, title
from agentscaler.kube.read.affinity import ANNOTATION, affinity_setting, sticky_annotation
from agentscaler.sidecar.running import args_of, sidecar_of
from agentscaler_cli.inject.stream import Stream
from agentscaler_cli.workload.ports import services_of

_ROUTES: Final = ("Ingress", "HTTPRoute", "Route", "IngressRoute", "TraefikService", "HTTPProxy", "Mapping")
"""The kinds that name the Services to which they send requests."""
_POLICIES: Final = (
    "DestinationRule",
    "BackendTrafficPolicy",
    "XBackendTrafficPolicy",
    "BackendLBPolicy",
    "GCPBackendPolicy",
)
"""The kinds that name the Service, the route or the Gateway to which they apply."""
_NAMED_BY_SERVICE: Final = {"BackendConfig": "backend-config", "KongUpstreamPolicy": "upstream-policy"}
"""The kinds that a Service names in an annotation, with the name of that annotation."""

_STICKY_FIELDS: Final = frozenset({"sessionPersistence", "consistentHash", "sticky", "sessionAffinity"})
_ALGORITHM_FIELDS: Final = frozenset({"type", "strategy", "algorithm", "policy"})
_STICKY_ALGORITHM: Final = re.compile(r"(?i)hash|sticky|^(cookie|maglev|hrw)$")
_NAME_FIELDS: Final = frozenset({"name", "serviceName"})
_HOST_FIELDS: Final = {"DestinationRule": "host", "Mapping": "service"}
"""The kinds that name a Service by its DNS name, with the field that has it."""
NAMING_KINDS: Final = frozenset(_ROUTES).difference(_HOST_FIELDS)
"""The kinds that matter to a Service only if they have its name. A host can also be a wildcard."""


def routing_objects(stream: Stream) -> list[Body]:
    """Return the objects in the manifests that can have affinity, apart from Services."""
    kinds = (*_ROUTES, *_POLICIES, *_NAMED_BY_SERVICE)
    return sorted(stream.others(kinds), key=lambda each: kinds.index(each["kind"]))


def mark_services(owner: Body, objects: Sequence[Body], routing: Sequence[Body]) -> Iterator[str]:
    """Annotate each Service of a workload with a gate, in place, if another object gives that Service affinity.

    Args:
        owner: The object with the pod template.
        objects: The editable objects, which include the Services.
        routing: From `routing_objects`.

    Yields:
        A warning for each Service with affinity, if the gates share their queue.
    """
    pod = owner["spec"]["template"]["spec"]
    if not sidecar_of(pod):
        return
    for service in services_of(owner, objects):
        source = service if affinity_setting(service) else next(_sources(service, routing), None)
        if source is None:
            continue
        if source is not service:
            metadata = service["metadata"]
            metadata["annotations"] = {**(metadata.get("annotations") or {}), ANNOTATION: title(source)}
        if args_of(pod).peers:
            yield (
                f"{title(source)} has an affinity that keeps each client on one pod, so the gates of {title(owner)} "
                "move no run to a free pod. They still route sessions. If any pod can serve any run, remove the "
                "affinity."
            )


def _sources(service: Body, routing: Sequence[Body]) -> Iterator[Body]:
    """Yield the objects that give a Service affinity."""
    routes = [each for each in routing if each["kind"] in _ROUTES and _leads_to(each, each.get("spec"), service)]
    for route in routes:
        rules = at(route, "spec", "rules") or at(route, "spec", "routes") or [route.get("spec")]
        if sticky_annotation(route) or any(_is_sticky(rule) and _leads_to(route, rule, service) for rule in rules):
            yield route
    for each in routing:
        if each["kind"] not in _ROUTES and _is_sticky(each.get("spec")) and _applies_to(each, service, routes):
            yield each


def _leads_to(body: Body, part: Any, service: Body) -> bool:
    """Return whether a part of an object's spec names the Service."""
    if field := _HOST_FIELDS.get(body["kind"]):
        return _is_host_of(str(at(body, "spec", field) or ""), body, service)
    return any(_is_reference(each, body, service) for each in _mappings(part))


def _applies_to(policy: Body, service: Body, routes: Sequence[Body]) -> bool:
    """Return whether a policy covers the Service, a route that leads to it, or the Gateway of such a route."""
    if annotation := _NAMED_BY_SERVICE.get(policy["kind"]):
        annotations = at(service, "metadata", "annotations") or {}
        values = (str(value) for key, value in annotations.items() if key.endswith(f"/{annotation}"))
        is_named = any(name_of(policy) in re.findall(r"[\w.-]+", value) for value in values)
        return is_named and same_namespace(policy, service)
    if policy["kind"] in _HOST_FIELDS:
        return _leads_to(policy, policy.get("spec"), service)
    gateways = [_gateway(parent, route) for route in routes for parent in at(route, "spec", "parentRefs") or ()]
    references = list(_mappings(policy.get("spec")))
    return any(_is_reference(each, policy, target) for each in references for target in (service, *routes, *gateways))


def _gateway(reference: Body, route: Body) -> Body:
    """Return the Gateway that a route names, which need not be in the manifests."""
    namespace = reference.get("namespace") or namespace_of(route)
    return {"kind": "Gateway", "metadata": {"name": reference.get("name"), "namespace": namespace}}


def _is_reference(mapping: Body, body: Body, target: Body) -> bool:
    """Return whether a mapping in the spec of `body` names the target. A reference without a kind names a Service."""
    has_name = any(mapping.get(field) == name_of(target) for field in _NAME_FIELDS)
    has_kind = (mapping.get("kind") or "Service") == target["kind"]
    return has_name and has_kind and _is_in(mapping.get("namespace") or namespace_of(body), target)


def _is_host_of(address: str, body: Body, service: Body) -> bool:
    """Return whether an address such as `web`, `web.shop:80` or `*.shop.svc.cluster.local` names the Service."""
    host = address.rpartition("://")[2].partition(":")[0]
    name, _, domain = host.partition(".")
    if name == "*" and domain in {"", "local", "cluster.local", "svc.cluster.local"}:
        return True
    namespace, _, rest = domain.partition(".")
    is_in_cluster = not rest or rest.partition(".")[0] == "svc"
    return name in {"*", name_of(service)} and is_in_cluster and _is_in(namespace or namespace_of(body), service)


def _is_in(namespace: str, target: Body) -> bool:
    """Return whether an object may be in a namespace. A manifest without one can be applied to any."""
    return not namespace or namespace_of(target) in {"", namespace}


def _is_sticky(part: Any) -> bool:
    """Return whether a part of a spec turns on affinity."""
    for mapping in _mappings(part):
        for field, value in mapping.items():
            if field in _STICKY_FIELDS and not _is_off(value):
                return True
            if field in _ALGORITHM_FIELDS and isinstance(value, str) and _STICKY_ALGORITHM.search(value):
                return True
    return False


def _is_off(setting: Any) -> bool:
    """Return whether the value of a field for affinity turns it off. An empty mapping turns it on with defaults."""
    if isinstance(setting, dict):
        return "NONE" in (setting.get("affinityType"), setting.get("type"))
    return not setting


def _mappings(node: Any) -> Iterator[Body]:
    """Yield every mapping in a JSON value."""
    if isinstance(node, dict):
        yield node
        yield from _mappings(list(node.values()))
    elif isinstance(node, list):
        for each in node:
            yield from _mappings(each)
