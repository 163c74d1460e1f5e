"""Reads the pods of changing Deployments: one LIST each if there are few, else one LIST for all."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Any

from agentscaler.api.conditions import Condition
from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.errors import KubeError
from agentscaler.kube.client.paths import PODS, REPLICA_SETS
from agentscaler.kube.manifests.owned_objects import NAME_LABEL, fingerprint
from agentscaler.kube.read.live_state import DeploymentFacts, PodFacts
from agentscaler.kube.read.live_state_parser import is_finished, pod_facts

_FEW = 3
_HASH = "pod-template-hash"
_Key = tuple[str, str]
_Scope = tuple[str, str]
"""Namespace (empty: all) and label selector of one LIST."""


class Pods:
    """Pods by Deployment."""

    def __init__(self, api: KubeApi, *, clusterwide: bool) -> None:
        self._api = api
        self._clusterwide = clusterwide
        self._last: dict[str, tuple[PodFacts, ...]] = {}
        """The last pods read of each Deployment that was changing at the time, by Deployment uid."""
        self._mesh: dict[str, Condition | None] = {}
        """What the last read showed about a service mesh, by Deployment uid. Pods are not read in every pass."""

    async def of(self, deployments: Sequence[DeploymentFacts]) -> dict[str, tuple[PodFacts, ...]]:
        """Return the pods of each Deployment, oldest first, by Deployment uid.

        If the read fails, a changing Deployment gets its last known pods, and any other is omitted.

        Args:
            deployments: The Deployments whose pods are needed.
        """
        scopes = self._scopes(deployments)
        rolling = {scope for d, scope in scopes if d.rolling_out}
        pods, replica_sets = await asyncio.gather(
            self._read(PODS.path, {scope for _, scope in scopes}, pod_of),
            self._read(REPLICA_SETS.path, rolling, _replica_set),
        )
        result: dict[str, tuple[PodFacts, ...]] = {}
        for deployment, scope in scopes:
            key = (deployment.namespace, deployment.name)
            if scope not in pods or (deployment.rolling_out and scope not in replica_sets):
                if deployment.changing and deployment.uid in self._last:
                    result[deployment.uid] = self._last[deployment.uid]
                continue
            found: list[PodFacts] = sorted(pods[scope].get(key, ()), key=lambda pod: (pod.created_at, pod.name))
            if deployment.rolling_out:
                known = dict(replica_sets[scope].get(key, ()))
                current = known.get((deployment.uid, deployment.template_fingerprint))
                found = [replace(pod, current=pod.template_hash == current) for pod in found]
            result[deployment.uid] = tuple(found)
            if shown := [pod.mesh for pod in found if pod.current and not pod.terminating]:
                self._mesh[deployment.uid] = max(filter(None, shown), key=lambda each: bool(each.status), default=None)
            self._last.pop(deployment.uid, None)
            if deployment.changing:
                self._last[deployment.uid] = result[deployment.uid]
        return result

    def mesh(self, deployment: DeploymentFacts) -> Condition | None:
        """Return the DrainAtRisk condition of the Deployment's current pods. It is True if any of them is at risk."""
        return self._mesh.get(deployment.uid) if deployment.gate_image else None

    def forget_all_but(self, uids: Collection[str]) -> None:
        """Forget the pods of Deployments that are gone.

        Args:
            uids: Uids of the Deployments that still exist.
        """
        for uid in self._last.keys() - uids:
            del self._last[uid]
        for uid in self._mesh.keys() - uids:
            del self._mesh[uid]

    def _scopes(self, deployments: Sequence[DeploymentFacts]) -> list[tuple[DeploymentFacts, _Scope]]:
        """Pair each Deployment with the LIST that returns its pods."""
        places = [d.namespace for d in deployments if d.owned and d.instance]
        everywhere = self._clusterwide and len(set(places)) > _FEW
        return [
            (d, ("" if everywhere else d.namespace, NAME_LABEL))
            if len(places) > _FEW and d.owned and d.instance
            else (d, (d.namespace, d.selector))
            for d in deployments
        ]

    async def _read(self, path: Any, scopes: Collection[_Scope], keep: Any) -> dict[_Scope, dict[_Key, list[Any]]]:
        async def read(namespace: str, selector: str) -> dict[_Key, list[Any]] | None:
            by_deployment: defaultdict[_Key, list[Any]] = defaultdict(list)
            try:
                for key, value in await self._api.list(path(namespace), label_selector=selector, keep=keep):
                    by_deployment[key].append(value)
            except KubeError:
                return None
            return by_deployment

        ordered = sorted(scopes)
        responses = await asyncio.gather(*(read(*scope) for scope in ordered))
        return {scope: response for scope, response in zip(ordered, responses, strict=True) if response is not None}


async def pods_of(api: KubeApi, deployment: DeploymentFacts) -> tuple[PodFacts, ...]:
    """Read the current pods of one Deployment, bypassing the server's cache and omitting finished pods.

    Raises:
        KubeError: The pods cannot be read.
    """
    found = await api.list(
        PODS.path(deployment.namespace), label_selector=deployment.selector, resource_version="", keep=pod_of
    )
    return tuple(pod for key, pod in found if key == (deployment.namespace, deployment.name))


def pod_of(body: Mapping[str, Any]) -> tuple[tuple[str, str], PodFacts] | None:
    """Return a pod with its Deployment's namespace and name, taken from its owner since selectors may overlap.

    Return None for a finished pod, or one that belongs to no Deployment.
    """
    metadata = body["metadata"]
    owner = _controller(metadata)
    suffix = f"-{(metadata.get('labels') or {}).get(_HASH, '')}"
    if is_finished(body) or owner.get("kind") != "ReplicaSet" or not owner["name"].endswith(suffix):
        return None
    return (metadata["namespace"], owner["name"].removesuffix(suffix)), pod_facts(body)


def _replica_set(body: Mapping[str, Any]) -> tuple[_Key, tuple[tuple[str, str], str]] | None:
    """Return a ReplicaSet's Deployment, and its template hash keyed by Deployment uid and template fingerprint.

    The current ReplicaSet is the one with the Deployment's template. The Deployment's revision would name the wrong one
    until the controller has seen a new template.
    """
    metadata = body["metadata"]
    owner = _controller(metadata)
    if owner.get("kind") != "Deployment":
        return None
    template = body["spec"]["template"]
    labels = dict(template["metadata"].get("labels") or {})
    template_hash = str(labels.pop(_HASH, ""))
    original = {**template, "metadata": {**template["metadata"], "labels": labels}}
    return (metadata["namespace"], owner["name"]), ((owner["uid"], fingerprint(original)), template_hash)


def _controller(metadata: Mapping[str, Any]) -> Mapping[str, Any]:
    return next((owner for owner in metadata.get("ownerReferences") or () if owner.get("controller")), {})
