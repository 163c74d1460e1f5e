"""Makes the rules of a service mesh treat the new port of a workload as they treated the old one."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final

from agentscaler.files.manifest_objects import Body, at, namespace_of, same_namespace, selects, title
from agentscaler.sidecar.args import ADMIN_PORT

_ROOT_NAMESPACE: Final = "istio-system"
_PORT_LISTS: Final = (
    "traffic.sidecar.istio.io/includeInboundPorts",
    "traffic.sidecar.istio.io/excludeInboundPorts",
    "config.linkerd.io/skip-inbound-ports",
    "config.linkerd.io/opaque-ports",
)
"""Pod annotations that say which ports the mesh intercepts."""


def is_workload_policy(body: Body) -> bool:
    """Return whether an object is an Istio AuthorizationPolicy for pods, as opposed to a gateway or a waypoint."""
    is_istio = body["kind"] == "AuthorizationPolicy" and str(body.get("apiVersion")).startswith("security.istio.io/")
    return is_istio and not (at(body, "spec", "targetRef") or at(body, "spec", "targetRefs"))


def is_followed(policy: Body, workload: Body) -> bool:
    """Return whether `follow` does all that an object needs. Any other namespace may be the mesh's root namespace."""
    return is_workload_policy(policy) and (_is_in_scope(policy, workload) or not _selects(policy, workload))


def follow(workload: Body, objects: Sequence[Body], old: int, new: int, *, only_tighten: bool) -> Iterator[str]:
    """Add the new port to each list that has the old one, and yield warnings.

    Args:
        workload: The object whose pod template has the gate.
        objects: All objects of the manifests.
        old: The port that the manifests name.
        new: The port at which the same requests can now arrive.
        only_tighten: No client needs the new port, so no rule is changed in a way that would admit more.
    """
    annotations = at(workload, "spec", "template", "metadata", "annotations") or {}
    for name in _PORT_LISTS[:1] if only_tighten else _PORT_LISTS:
        listed = [each.strip() for each in str(annotations.get(name)).split(",")]
        if str(old) in listed and str(new) not in listed:
            annotations[name] = f"{annotations[name]},{new}"
    for policy in _applying(workload, objects):
        for ports, is_negated in _port_lists(policy):
            listed, tightens = list(map(str, ports)), is_negated == _allows(policy)
            if str(old) in listed and str(new) not in listed and (tightens or not only_tighten):
                ports.append(str(new))
                if _is_shared(policy, workload, objects):
                    yield f"{title(policy)} now treats port {new} like {old} for all its pods. Check other gated ones."


def scrape_warning(workload: Body, objects: Sequence[Body]) -> Iterator[str]:
    """Warn if ALLOW policies admit only other ports than that of the gate's metrics."""
    policies = list(filter(_allows, _applying(workload, objects)))
    rules = [rule for policy in policies for rule in at(policy, "spec", "rules") or ()]
    if policies and not any(map(_may_admit_scrapes, rules)):
        yield (
            f"{', '.join(map(title, policies))}: no rule admits Prometheus to the gate of {title(workload)}, so the "
            f"operator would get no metrics. Allow port {ADMIN_PORT} from Prometheus."
        )


def _may_admit_scrapes(rule: Body) -> bool:
    limits = [at(each, "operation", "ports") for each in rule.get("to") or ()]
    return not limits or any(not ports or str(ADMIN_PORT) in map(str, ports) for ports in limits)


def _allows(policy: Body) -> bool:
    return (at(policy, "spec", "action") or "ALLOW") == "ALLOW"


def _applying(workload: Body, objects: Sequence[Body]) -> list[Body]:
    return [each for each in filter(is_workload_policy, objects) if _applies(each, workload)]


def _is_shared(policy: Body, workload: Body, objects: Sequence[Body]) -> bool:
    """Return whether a policy covers other pods too. All gates have the same port, so a rule for it covers theirs."""
    others = (each for each in objects if each is not workload and at(each, "spec", "template"))
    return not at(policy, "spec", "selector", "matchLabels") or any(_applies(policy, each) for each in others)


def _applies(policy: Body, workload: Body) -> bool:
    return _is_in_scope(policy, workload) and _selects(policy, workload)


def _is_in_scope(policy: Body, workload: Body) -> bool:
    return same_namespace(policy, workload) or namespace_of(policy) == _ROOT_NAMESPACE


def _selects(policy: Body, workload: Body) -> bool:
    return selects(at(policy, "spec", "selector") or {}, workload)


def _port_lists(policy: Body) -> Iterator[tuple[list[Any], bool]]:
    """Yield each list of ports, and whether it is negated."""
    for rule in at(policy, "spec", "rules") or ():
        owners = [(each.get("operation") or {}, "ports", "notPorts") for each in rule.get("to") or ()]
        owners += [
            (each, "values", "notValues") for each in rule.get("when") or () if each["key"] == "destination.port"
        ]
        for owner, *names in owners:
            yield from ((owner[name], name.startswith("not")) for name in names if owner.get(name))
