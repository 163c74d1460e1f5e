"""Selects workloads in the cluster, and converts each with its autoscaler."""

from __future__ import annotations

from collections.abc import Iterator

from agentscaler.api.crd import KIND
from agentscaler.api.spec import parse_spec
from agentscaler.files.manifest_objects import WORKLOADS, Body, at, name_of, namespace_of, title
from agentscaler.kube.watch.store import project
from agentscaler.kube.workloads.reference import WorkloadRef
from agentscaler_cli.access.selection import Named
from agentscaler_cli.adopt.convert import convert, without_autoscaler
from agentscaler_cli.adopt.draft import Draft
from agentscaler_cli.terminal.errors import CliError
from agentscaler_cli.workload.model import HPA, SCALED_OBJECT, Workload, keda_owner
from agentscaler_cli.workload.reader import Reader


def convert_named(reader: Reader, wanted: Named) -> list[Draft]:
    """Convert the autoscaler with a name, or else the workload with that name.

    Raises:
        AdoptError: The autoscaler is malformed.
        CliError: Nothing has that name.
        KubeError: A request failed.
    """
    place, kind, name = wanted
    if kind == KIND:
        target = project(reader.cluster.get(place, name)).target
        kind = target.kind
        name = target.name
    if kind in WORKLOADS:
        return [convert_workload(reader.of(reader.find(place, kind, name)))]
    autoscalers = [*reader.listed(SCALED_OBJECT, place), *reader.listed(HPA, place)]
    found = [each for each in autoscalers if name_of(each) == name and kind in {None, each["kind"]}]
    if not found and kind is None:
        found = [each for each in autoscalers if at(each, "spec", "scaleTargetRef", "name") == name]
    if found:
        owners = {keda_owner(each) for each in found} - {name_of(each) for each in found}
        return convert([*(e for e in autoscalers if e["kind"] == SCALED_OBJECT and name_of(e) in owners), *found])
    try:
        return [without_autoscaler(reader.find(place, kind, name))]
    except CliError:
        known = (
            f"use one of {', '.join(map(title, autoscalers))}" if autoscalers else "check the name and the namespace"
        )
        raise CliError(f"namespace {place} has no {kind or 'autoscaler or workload'} named {name}: {known}") from None


def convert_workload(workload: Workload) -> Draft:
    """Convert the autoscaler of a workload, or the workload itself if it has none. See `convert_named`."""
    return convert(workload.autoscalers)[0] if workload.autoscalers else without_autoscaler(workload.body)


def listed_workloads(reader: Reader, namespace: str, selector: str) -> Iterator[Workload]:
    """Yield the workloads of a namespace, or of all if it is empty, that match a label selector."""
    bodies = (each for kind in WORKLOADS for each in reader.listed(kind, namespace, selector))
    return map(reader.of, sorted(bodies, key=lambda each: (namespace_of(each), name_of(each))))


def why_left_out(workload: Workload, operator_namespace: str) -> str:
    """Return why a workload that the user has not named gets no AgentDeployment, or ""."""
    if namespace_of(workload.body).startswith("kube-"):
        return "Its namespace belongs to Kubernetes."
    if namespace_of(workload.body) == operator_namespace:
        return "Its namespace is that of the operator."
    if existing := workload.agent_deployment:
        return f"AgentDeployment {name_of(existing)} already adopts it."
    if workload.owner.controller:
        return f"{workload.owner.controller} owns it, and may undo a change of its replicas."
    if not workload.replicas and not workload.autoscalers:
        return "It is scaled to zero."
    return ""


def workload_of(reader: Reader, draft: Draft) -> Body | None:
    """Return the workload that a draft names, or None if it does not exist."""
    reference = parse_spec(draft.spec).scale_target_ref
    assert reference is not None
    return reader.read(draft.metadata.get("namespace") or reader.cluster.namespace, WorkloadRef.of(reference))
