"""Starts a pod of each sleeping Deployment whose AgentDeployment is gone or invalid, so that no request would wake it.

That may have happened while the operator was down. The label of a sleeping Deployment makes the search cheap.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress
from typing import Final

from agentscaler.controller.sleep import last_version
from agentscaler.controller.sleep.standby_writer import NOTICE_SECONDS
from agentscaler.controller.sweeper import RETRY_SECONDS, Sweeper
from agentscaler.kube.client.errors import KubeError, NotFound
from agentscaler.kube.client.paths import DEPLOYMENTS, PODS
from agentscaler.kube.manifests.owned_objects import ASLEEP, MANAGER, SCALE_MANAGER
from agentscaler.kube.manifests.standby import BACKENDS, standby_name
from agentscaler.kube.read.pods import pods_of
from agentscaler.kube.read.workload import Workload
from agentscaler.kube.read.workload_parser import deployment_of
from agentscaler.kube.watch.store import AgentDeploymentRecord
from agentscaler_gate.standby_messages import Backends

_ROLLOUT_SECONDS: Final = 1.0
"""How long the Deployment controller may take to ask for the first pod."""

log = logging.getLogger(__name__)


class AbandonedSleepers(Sweeper):
    """Searches at the start, and after an AgentDeployment with a gate was deleted or has become invalid."""

    def _uses_feature(self, record: AgentDeploymentRecord | None) -> bool:
        return _has_gate(record)

    async def sweep(self, now: float) -> None:
        """Wake all abandoned Deployments. Never raises a `KubeError`."""
        self._due_at = None
        for scope in self._namespaces:
            try:
                path = DEPLOYMENTS.path(scope)
                found = await self._api.list(path, resource_version="", label_selector=ASLEEP, keep=deployment_of)
            except KubeError as error:
                self._failed(error, now)
                continue
            for each in self._abandoned(found):
                try:
                    await self._wake(each, now)
                except KubeError as error:
                    self._failed(error, now)

    def _abandoned(self, found: list[Workload]) -> list[Workload]:
        managed = {(each.namespace, each.target_name) for each in self._store.snapshot() if _is_managed(each)}
        # The garbage collector is about to delete a Deployment whose controller is gone.
        return [
            each
            for each in found
            if self._owns(each.namespace) and (each.namespace, each.name) not in managed
            if not each.controller or self._store.get(each.controller) is not None
        ]

    async def _wake(self, workload: Workload, now: float) -> None:
        path = DEPLOYMENTS.path(workload.namespace, workload.name)
        with suppress(NotFound):
            if not workload.replicas:
                body = {"metadata": {"resourceVersion": workload.resource_version}, "spec": {"replicas": 1}}
                await self._api.patch(f"{path}/scale", body, field_manager=SCALE_MANAGER)
                extra = {"namespace": workload.namespace, "object": workload.name}
                log.warning("started a pod of a sleeping Deployment that has no valid AgentDeployment", extra=extra)
            if not workload.controller and last_version.can_stand_in(workload):
                if not last_version.is_starting(workload):
                    self._retry_at(now + _ROLLOUT_SECONDS)
                    return
                await last_version.start(self._api, workload)  # No request could ask for it later.
            invalid = [each for each in self._store.snapshot() if _is_invalid_for(each, workload)]
            if not invalid or workload.status_replicas:
                await self._api.patch(path, {"metadata": {"labels": {ASLEEP: None}}}, field_manager=MANAGER)
                return
            # The standby of an invalid object stays, and may be in the way. The label stays until a pod exists.
            self._retry_at(now + RETRY_SECONDS)
            for record in invalid if workload.lacks_common_quota else ():
                await self._stop_standby(record)

    async def _stop_standby(self, record: AgentDeploymentRecord) -> None:
        path = DEPLOYMENTS.path(record.namespace, standby_name(record))
        standby = deployment_of(await self._api.get(path))
        if standby.controller != record.uid or not standby.replicas:
            return
        # It has to read of the failure first, or it would wait for the pod that it blocks.
        failed = Backends(has_failed=True).encode()
        untold = [pod for pod in await pods_of(self._api, standby) if not pod.terminating and pod.backends != failed]
        for pod in untold:
            body = {"metadata": {"uid": pod.uid, "annotations": {BACKENDS: failed}}}
            await self._api.patch(PODS.path(record.namespace, pod.name), body, field_manager=MANAGER)
        if untold:
            await asyncio.sleep(NOTICE_SECONDS)
        await self._api.patch(path, {"metadata": {"uid": standby.uid}, "spec": {"replicas": 0}}, field_manager=MANAGER)

    def _failed(self, error: KubeError, now: float) -> None:
        log.warning("sleeping Deployments cannot be checked or woken", extra={"error": str(error)})
        self._retry_at(now + RETRY_SECONDS)

    def _retry_at(self, at: float) -> None:
        self._due_at = at if self._due_at is None else min(self._due_at, at)


def _is_managed(record: AgentDeploymentRecord) -> bool:
    return record.spec is not None and not record.deleting and record.target.is_deployment


def _is_invalid_for(record: AgentDeploymentRecord, workload: Workload) -> bool:
    if record.spec is not None or record.namespace != workload.namespace:
        return False
    return workload.name == str((record.spec_raw.get("scaleTargetRef") or {}).get("name", record.name))


def _has_gate(record: AgentDeploymentRecord | None) -> bool:
    return record is not None and not record.deleting and record.spec is not None and record.spec.gate is not None
