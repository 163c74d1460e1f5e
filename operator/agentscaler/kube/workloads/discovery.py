"""Resolves a kind to its API resource through API discovery, which needs no RBAC permission."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from math import inf
from typing import Any, Final

from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.errors import KubeError, NotFound, Unavailable
from agentscaler.kube.client.paths import DEPLOYMENTS, Resource
from agentscaler.kube.workloads.reference import WorkloadRef
from agentscaler.tasks.background import BackgroundReads

RETRY_SECONDS: Final = 10.0
"""How soon a kind that cannot be scaled is looked up again, because its CRD may have been installed since."""
_RECREATE: Final = "scaleTargetRef.kind is immutable, so recreate the AgentDeployment to change it."


class UnscalableKindError(Exception):
    """The kind is unknown or cannot be scaled. The message names it and says what to do."""


def resource_of(ref: WorkloadRef, listed: Mapping[str, Any] | None) -> Resource:
    """Find the resource of a kind.

    Args:
        ref: The workload.
        listed: The APIResourceList at `ref.discovery_path`; None if the API server does not serve that version.

    Raises:
        UnscalableKindError: The kind does not exist, is cluster-scoped, or has no scale subresource.
    """
    if listed is None:
        raise UnscalableKindError(
            f"Cannot scale {ref}, because the cluster does not serve API version {ref.api_version}. Install the "
            f"CustomResourceDefinition of {ref.kind}, or correct scaleTargetRef.apiVersion."
        )
    resources = {each["name"]: each for each in listed.get("resources") or ()}
    kinds = {each["kind"]: name for name, each in resources.items() if "/" not in name}
    scalable = sorted(kind for kind, name in kinds.items() if f"{name}/scale" in resources)
    plural = kinds.get(ref.kind)
    if plural is None:
        known = f" Its kinds that can be scaled are {', '.join(scalable)}." if scalable else ""
        raise UnscalableKindError(
            f"Cannot scale {ref}, because API version {ref.api_version} has no kind {ref.kind}.{known} Install the "
            f"CustomResourceDefinition, or correct scaleTargetRef.apiVersion or scaleTargetRef.kind. {_RECREATE}"
        )
    if ref.kind not in scalable:
        raise UnscalableKindError(
            f"Cannot scale {ref}, because kind {ref.kind} has no scale subresource. Add subresources.scale to its "
            f"CustomResourceDefinition, or refer to a workload of another kind. {_RECREATE}"
        )
    if not resources[plural].get("namespaced"):
        raise UnscalableKindError(
            f"Cannot scale {ref}, because kind {ref.kind} is cluster-scoped. Refer to a workload in the namespace of "
            f"the AgentDeployment. {_RECREATE}"
        )
    return Resource(ref.group, ref.api_version.rpartition("/")[2], plural)


@dataclass(frozen=True, slots=True)
class _Listed:
    """The result of the last lookup of one API version."""

    body: Mapping[str, Any] | None
    retry_at: float
    """Monotonic seconds."""
    error: KubeError | None = None


class Discovery:
    """The resources of all kinds that were asked for. A kind that was found is not looked up again."""

    def __init__(self, api: KubeApi) -> None:
        self._api = api
        self._listed: dict[str, _Listed] = {}
        self._unavailable: set[str] = set()
        self._lookups: BackgroundReads[str] = BackgroundReads()

    async def refresh(self, refs: Iterable[WorkloadRef], until: float = inf) -> None:
        """Look up the kinds that are not resolved yet, without waiting for unavailable APIs. Raises no `KubeError`.

        Args:
            refs: The workloads.
            until: When to stop waiting, in monotonic seconds. The lookups continue.
        """
        now = time.monotonic()
        unresolved = {ref.discovery_path for ref in refs if not isinstance(self.of(ref), Resource)}
        due = {path for path in unresolved if path not in self._listed or now >= self._listed[path].retry_at}
        self._lookups.start({path: partial(self._read, path) for path in due & self._unavailable})
        await self._lookups.run({path: partial(self._read, path) for path in due - self._unavailable}, until)

    def close(self) -> None:
        """Abandon the lookups in progress."""
        self._lookups.close()

    def of(self, ref: WorkloadRef) -> Resource | UnscalableKindError | KubeError | None:
        """Return the resource of a workload, why there is none, or None before the first lookup."""
        if ref.is_deployment:
            return DEPLOYMENTS
        listed = self._listed.get(ref.discovery_path)
        if listed is None:
            return None
        try:
            return listed.error or resource_of(ref, listed.body)
        except UnscalableKindError as error:
            return error

    def forget(self, ref: WorkloadRef) -> None:
        """Look a kind up again, because the API server no longer serves its resource."""
        self._listed.pop(ref.discovery_path, None)

    async def _read(self, path: str) -> None:
        try:
            self._listed[path] = _Listed(await self._api.get(path), time.monotonic() + RETRY_SECONDS)
        except NotFound:
            self._listed[path] = _Listed(None, time.monotonic() + RETRY_SECONDS)
        except KubeError as error:
            # An earlier response still resolves the other kinds of this API version.
            if path not in self._listed or self._listed[path].body is None:
                self._listed[path] = _Listed(None, 0.0, error)
            if isinstance(error, Unavailable):
                self._unavailable.add(path)
                return
        self._unavailable.discard(path)
