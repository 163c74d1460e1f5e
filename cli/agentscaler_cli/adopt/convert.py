"""Selects the autoscalers among objects, and converts each to an AgentDeployment."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from agentscaler.api.crd import KIND, MAX_LABEL_LENGTH
from agentscaler.api.target import DEFAULT_API_VERSION, DEFAULT_KIND
from agentscaler.api.values import DNS_LABEL
from agentscaler.files.manifest_objects import WORKLOADS, at, name_of, namespace_of, title
from agentscaler_cli.adopt.draft import AdoptError, Body, Draft, mapping
from agentscaler_cli.adopt.hpa import convert_hpa
from agentscaler_cli.adopt.http_scaled_object import convert_http_scaled_object
from agentscaler_cli.adopt.ingress import why_not
from agentscaler_cli.adopt.scaled_object import convert_scaled_object
from agentscaler_cli.workload.model import AUTOSCALER_ANNOTATION, HTTP_SCALED_OBJECT, keda_owner
from agentscaler_cli.workload.single_copy import CLAIM

_CONVERTERS: Final = {
    "HorizontalPodAutoscaler": convert_hpa,
    "ScaledObject": convert_scaled_object,
    HTTP_SCALED_OBJECT: convert_http_scaled_object,
}
KINDS: Final = (*_CONVERTERS, *WORKLOADS, CLAIM)
"""The kinds of which the command reads more than the kind."""
_RETIRED_VERSIONS: Final = ("extensions/v1beta1", "apps/v1beta1", "apps/v1beta2")
_INTEGRATION: Final = (
    "Have Prometheus scrape the pods' HTTP metrics. If they export none, set spec.gate. With --prometheus, "
    "`agentscaler adopt` looks at the pods' metrics, and writes the fields."
)


def convert(objects: Sequence[Body]) -> list[Draft]:
    """Return an AgentDeployment for each workload that the autoscalers among the objects scale.

    If there is no autoscaler, each workload among the objects gets one.

    Raises:
        AdoptError: There is neither an autoscaler nor a workload, or an autoscaler is malformed.
    """
    autoscalers = [each for each in objects if each["kind"] in _CONVERTERS]
    if not autoscalers and (unscaled := [without_autoscaler(each) for each in objects if each["kind"] in WORKLOADS]):
        make_names_unique(unscaled)
        return unscaled
    if not autoscalers:
        found = ", ".join(dict.fromkeys(each["kind"] for each in objects)) or "no Kubernetes object"
        raise AdoptError(
            f"expected a HorizontalPodAutoscaler or a ScaledObject, but found {found}: export yours with "
            "`kubectl get hpa -o yaml` or `kubectl get scaledobjects -o yaml`, or pass a workload"
        )
    scaled_objects = {(namespace_of(each), name_of(each)) for each in autoscalers if each["kind"] == "ScaledObject"}
    drafts: dict[tuple[str, str, str], Draft] = {}
    for each in autoscalers:
        owner = keda_owner(each)
        if (namespace_of(each), owner) in scaled_objects:
            continue
        draft = _draft(each)
        if owner:
            draft.omit(f"ScaledObject {owner}", "KEDA generates this HPA from it. Convert the ScaledObject instead.")
        target = draft.spec["scaleTargetRef"]
        first = drafts.setdefault((namespace_of(each), target["kind"], target["name"]), draft)
        if first is not draft:
            first.omit(title(each), "It scales the same workload. Convert it separately, and keep one result.")
    make_names_unique(list(drafts.values()))
    return list(drafts.values())


def without_autoscaler(workload: Body) -> Draft:
    """Return an AgentDeployment for a workload that nothing scales yet."""
    version = workload.get("apiVersion") or DEFAULT_API_VERSION
    reference = {"apiVersion": version, "kind": workload["kind"], "name": name_of(workload)}
    draft = Draft(f"{title(workload)}, which has no autoscaler", _metadata(workload, reference), reference)
    draft.carry_bound("spec.replicas", "min", at(workload, "spec", "replicas") or 1)
    draft.add_input_check(_INTEGRATION)
    draft.checks.append("Check min and max. With the current count as min, a dry run cannot show a saving.")
    _check_permission(draft)
    return draft


def _draft(autoscaler: Body) -> Draft:
    source = title(autoscaler)
    spec = mapping(autoscaler.get("spec"), f"{source}: spec")
    target = _target(mapping(spec.get("scaleTargetRef"), f"{source}: spec.scaleTargetRef"), source)
    draft = Draft(source, _metadata(autoscaler, target), target)
    try:
        annotations = mapping(at(autoscaler, "metadata", "annotations"), "metadata.annotations")
        _CONVERTERS[autoscaler["kind"]](draft, spec, annotations)
    except AdoptError as error:
        raise AdoptError(f"{source}: {error}") from None
    if "externalDemand" not in draft.replicas:
        reason = f"{why_not(draft.ingress_metric)} " if draft.ingress_metric else ""
        draft.add_input_check(reason + _INTEGRATION)
    _check_permission(draft)
    draft.metadata["annotations"] = {AUTOSCALER_ANNOTATION: f"{autoscaler['kind']}/{name_of(autoscaler)}"}
    return draft


def _check_permission(draft: Draft) -> None:
    target = draft.spec["scaleTargetRef"]
    if (target["apiVersion"], target["kind"]) != (DEFAULT_API_VERSION, DEFAULT_KIND):
        draft.checks.append(
            f"Add the resource of kind {target['kind']} to the operator's Helm value rbac.scaleTargets."
        )


def _target(reference: Body, source: str) -> Body:
    name = reference.get("name") or reference.get("deploymentName") or reference.get("deployment")  # as in older KEDA
    if not name:
        raise AdoptError(f"{source} has no spec.scaleTargetRef.name: set it to the name of the workload")
    kind, version = reference.get("kind") or DEFAULT_KIND, reference.get("apiVersion") or DEFAULT_API_VERSION
    if kind == KIND:
        raise AdoptError(f"{source} already scales AgentDeployment {name}: edit that object instead")
    return {"apiVersion": DEFAULT_API_VERSION if version in _RETIRED_VERSIONS else version, "kind": kind, "name": name}


def _metadata(source: Body, target: Body) -> Body:
    """Name the AgentDeployment after its workload, as `agentscaler inject` assumes."""
    name = str(target["name"]).replace(".", "-")[:MAX_LABEL_LENGTH].rstrip("-")
    namespace = namespace_of(source)
    if namespace and not re.fullmatch(DNS_LABEL, namespace):
        raise AdoptError(f"{title(source)}: metadata.namespace is not a valid name: correct it or remove it")
    return {"name": name, **({"namespace": namespace} if namespace else {})}


def make_names_unique(drafts: Sequence[Draft]) -> None:
    """Number the drafts that would replace each other."""
    taken: set[tuple[str | None, str]] = set()
    for metadata in (each.metadata for each in drafts):
        stem, number = metadata["name"][: MAX_LABEL_LENGTH - 5].rstrip("-"), 1
        while (metadata.get("namespace"), metadata["name"]) in taken:
            number += 1
            metadata["name"] = f"{stem}-{number}"
        taken.add((metadata.get("namespace"), metadata["name"]))
