"""Finds the autoscaler of a workload in the cluster, and converts it."""

from __future__ import annotations

from typing import Any, Final

from agentscaler.api.crd import API_VERSION
from agentscaler.files.manifest_objects import at, name_of, title
from agentscaler.files.yaml_files import objects_in
from agentscaler.kube.client.errors import NotFound
from agentscaler_cli.access.cluster import Cluster
from agentscaler_cli.adopt.convert import convert, keda_owner, without_autoscaler
from agentscaler_cli.adopt.draft import Body, Draft
from agentscaler_cli.adopt.notes import Note
from agentscaler_cli.terminal.errors import CliError

_AUTOSCALERS: Final = (("keda.sh/v1alpha1", "scaledobjects"), ("autoscaling/v2", "horizontalpodautoscalers"))


def convert_named(cluster: Cluster, place: str, name: str) -> list[Draft]:
    """Convert the autoscaler with a name, or else the workload with that name.

    Raises:
        AdoptError: The autoscaler is malformed.
        CliError: Nothing has that name.
        KubeError: A request failed.
    """
    autoscalers = _autoscalers(cluster, place)
    found = [each for each in autoscalers if name_of(each) == name] or _scaling(autoscalers, name)
    if found:
        owners = {keda_owner(each) for each in found} - {name_of(each) for each in found}
        return convert([*(e for e in autoscalers if e["kind"] == "ScaledObject" and name_of(e) in owners), *found])
    for plural in ("deployments", "statefulsets"):
        for workload in _get(cluster, "apps/v1", place, f"{plural}/{name}"):
            return [without_autoscaler(workload)]
    known = f"use one of {', '.join(map(title, autoscalers))}" if autoscalers else "check the name and the namespace"
    raise CliError(f"namespace {place} has no HPA, ScaledObject, Deployment or StatefulSet named {name}: {known}")


def convert_workload(cluster: Cluster, workload: Body) -> Draft:
    """Convert the autoscaler of a live workload, or the workload itself if it has none. See `convert_named`."""
    found = _scaling(_autoscalers(cluster, workload["metadata"]["namespace"]), name_of(workload))
    of_workload = [each for each in found if at(each, "spec", "scaleTargetRef", "kind") in {None, workload["kind"]}]
    return convert(of_workload)[0] if of_workload else without_autoscaler(workload)


def warn_if_adopted(cluster: Cluster, draft: Draft) -> None:
    """Say so if applying the draft would replace an AgentDeployment, which may be what scales the workload by now."""
    name = draft.metadata["name"]
    namespace = draft.metadata.get("namespace") or cluster.namespace
    if _get(cluster, API_VERSION, namespace, f"agentdeployments/{name}"):
        warning = (
            f"Warning: AgentDeployment {namespace}/{name} exists. Applying this file would replace its spec, and start "
            "a dry run. If it scales the workload, copy only the fields that you need."
        )
        draft.preface = (*draft.preface, Note(warning))


def _autoscalers(cluster: Cluster, place: str) -> list[Body]:
    return [each for version, plural in _AUTOSCALERS for each in _get(cluster, version, place, plural)]


def _scaling(autoscalers: list[Body], workload: str) -> list[Body]:
    return [each for each in autoscalers if at(each, "spec", "scaleTargetRef", "name") == workload]


def _get(cluster: Cluster, version: str, namespace: str, resource: str) -> list[dict[str, Any]]:
    try:
        return list(objects_in([cluster.raw(f"/apis/{version}/namespaces/{namespace}/{resource}")]))
    except NotFound:  # also if KEDA is not installed
        return []
