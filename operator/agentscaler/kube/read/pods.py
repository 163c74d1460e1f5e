"""Assigns pods to their workload, and tells the current ones from those of an older template."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any, NamedTuple

from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.paths import PODS
from agentscaler.kube.manifests.template_identity import fingerprint
from agentscaler.kube.read.live_state import PodFacts
from agentscaler.kube.read.live_state_parser import (
    DEPLOYMENT_HASH,
    ROLLOUT_HASH,
    controller_of,
    is_finished,
    pod_facts,
    template_of,
)
from agentscaler.kube.read.mesh import MeshProxy
from agentscaler.kube.read.workload import NO_TEMPLATE, Template, Workload
from agentscaler.kube.read.workload_parser import is_generic


class OwnedPod(NamedTuple):
    """A pod and the workload that it belongs to. Selectors may overlap, so only the owner is reliable."""

    owner_kind: str
    owner_name: str
    facts: PodFacts
    template: Template = NO_TEMPLATE
    """Parsed only for workloads that have no template of their own."""


class ReplicaSetFacts(NamedTuple):
    """A ReplicaSet of a Deployment."""

    deployment: str
    """Uid of the Deployment."""
    template_fingerprint: str
    """Equal to the Deployment's for the current ReplicaSet.

    The Deployment's revision would name the wrong one until the controller has seen a new template.
    """
    template_hash: str


def owned_by(workload: Workload, pods: Iterable[OwnedPod]) -> list[OwnedPod]:
    """Return the workload's pods among those that its selector matches, oldest first.

    The controller of a generic kind may create its pods through any other object, so only its selector counts.
    """
    ref, takes_all = workload.ref, is_generic(workload.ref)
    own = (pod for pod in pods if takes_all or (pod.owner_kind, pod.owner_name) == (ref.kind, ref.name))
    return sorted(own, key=lambda pod: (pod.facts.created_at, pod.facts.name))


def pods_among(
    workload: Workload, pods: Iterable[OwnedPod], replica_sets: Iterable[ReplicaSetFacts] | None = None
) -> tuple[PodFacts, ...]:
    """Return the workload's pods, oldest first.

    Args:
        workload: The workload.
        pods: The pods that its selector matches.
        replica_sets: The ReplicaSets of a Deployment during a rollout.
    """
    found = tuple(pod.facts for pod in owned_by(workload, pods))
    if replica_sets is not None:
        current = current_hashes(workload, replica_sets)
    elif workload.revision:
        current = {workload.revision}
    else:
        return found
    return tuple(replace(pod, current=pod.template_hash in current) for pod in found)


def current_hashes(deployment: Workload, replica_sets: Iterable[ReplicaSetFacts]) -> set[str]:
    """Return the `pod-template-hash` of each ReplicaSet that has the Deployment's template."""
    template = (deployment.uid, deployment.template.fingerprint)
    return {each.template_hash for each in replica_sets if (each.deployment, each.template_fingerprint) == template}


def inferred_template(workload: Workload, pods: Iterable[OwnedPod], before: Template) -> Template:
    """Return the template of the workload's newest current pod, or `before` if it has none."""
    alive = [pod for pod in owned_by(workload, pods) if not pod.facts.terminating and pod.template.is_known]
    current = [pod for pod in alive if pod.facts.template_hash == workload.revision] or alive
    return current[-1].template if current else before


def worst_mesh_proxy(pods: Iterable[PodFacts], before: MeshProxy | None) -> MeshProxy | None:
    """Return the mesh proxy that most endangers the drain of a current pod, or `before` if there are no such pods."""
    shown = [pod.mesh for pod in pods if pod.current and not pod.terminating]
    return max(filter(None, shown), default=None) if shown else before


async def pods_of(api: KubeApi, workload: Workload) -> tuple[PodFacts, ...]:
    """Read the pods of one workload from the API server, for a write that must not rely on a cache.

    Raises:
        KubeError: The pods cannot be read.
    """
    found = await api.list(
        PODS.path(workload.namespace), label_selector=workload.selector, resource_version="", keep=pod_of
    )
    return pods_among(workload, found)


def pod_of(body: Mapping[str, Any]) -> OwnedPod | None:
    """Parse a pod. Return None for a finished pod."""
    if is_finished(body):
        return None
    facts, labels = pod_facts(body), body["metadata"].get("labels") or {}
    kind, name = facts.owner
    # Deployments and Rollouts name each ReplicaSet after themselves and its hash.
    if kind == "ReplicaSet" and facts.template_hash and name.endswith(suffix := f"-{facts.template_hash}"):
        kind, name = "Rollout" if ROLLOUT_HASH in labels else "Deployment", name.removesuffix(suffix)
    return OwnedPod(kind, name, facts)


def pod_with_template(body: Mapping[str, Any]) -> OwnedPod | None:
    """Parse a pod, and also as a template."""
    pod = pod_of(body)
    return None if pod is None else pod._replace(template=template_of(body, inferred=True))


def replica_set_of(body: Mapping[str, Any]) -> ReplicaSetFacts | None:
    """Parse a ReplicaSet. Return None for one that belongs to no Deployment, or is an empty part of its history."""
    owner = controller_of(body["metadata"])
    has_pods = body["spec"].get("replicas") or (body.get("status") or {}).get("replicas")
    if owner.get("kind") != "Deployment" or not has_pods:
        return None
    labels = body["spec"]["template"]["metadata"].get("labels") or {}
    return ReplicaSetFacts(owner["uid"], deployment_fingerprint(body), str(labels.get(DEPLOYMENT_HASH, "")))


def deployment_fingerprint(replica_set: Mapping[str, Any]) -> str:
    """Return the fingerprint of the Deployment's template from which a ReplicaSet was created."""
    template = replica_set["spec"]["template"]
    labels = {key: value for key, value in (template["metadata"].get("labels") or {}).items() if key != DEPLOYMENT_HASH}
    return fingerprint({**template, "metadata": {**template["metadata"], "labels": labels}})
