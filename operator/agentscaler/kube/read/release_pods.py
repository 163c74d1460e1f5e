"""Finds the pods whose runs can prove a release. Pure. See `core.estimators.demand.first_run`.

Those are the pods that have the workload's template, whether or not a rollout is replacing the others. A paused
Deployment, and a StatefulSet with a partition or with `OnDelete`, can keep older pods indefinitely.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from agentscaler.kube.read.live_state import PodFacts, PodName, ReleasePods
from agentscaler.kube.read.pods import OwnedPod, ReplicaSetFacts, current_hashes, owned_by
from agentscaler.kube.read.workload import Template, Workload
from agentscaler.kube.read.workload_parser import is_generic


def release_pods(
    workload: Workload, pods: Iterable[OwnedPod], replica_sets: Iterable[ReplicaSetFacts], inferred: Template
) -> ReleasePods:
    """Return the pods of the release.

    Args:
        workload: The workload.
        pods: The pods that its selector matches.
        replica_sets: The ReplicaSets of a Deployment.
        inferred: The template that its pods show, for a workload without one.
    """
    owned = owned_by(workload, pods)
    if is_generic(workload.ref):
        with_template = [pod.facts for pod in owned if pod.template.images == inferred.images]
    else:
        hashes = current_hashes(workload, replica_sets) if workload.ref.is_deployment else {workload.template_revision}
        with_template = [pod.facts for pod in owned if pod.facts.template_hash in hashes]
    if with_template:
        return _described(with_template, have_template=True)
    # Pods of one older revision are a release too. Without this, a workload that is adopted while paused has no proof.
    revisions = {pod.facts.template_hash for pod in owned}
    return _described([pod.facts for pod in owned] if len(revisions) == 1 else [], have_template=False)


def _described(pods: Sequence[PodFacts], *, have_template: bool) -> ReleasePods:
    # A ReplicaSet has one template, and gives each pod a new name. Other controllers may use a name again.
    creations = (pod.created_at for pod in pods if pod.owner.kind != "ReplicaSet")
    names = tuple(PodName(pod.name, pod.owner) for pod in pods)
    ready_at = max((pod.ready_at or 0.0 for pod in pods), default=0.0)
    return ReleasePods(names, have_template, max(creations, default=0.0), ready_at)
