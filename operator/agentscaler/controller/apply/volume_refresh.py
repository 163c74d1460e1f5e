"""Annotates ("touches") pods so that their kubelets refresh the mounted settings within a second.

The annotation is updated a few more times while pods have not reported. Kubelets also refresh volumes periodically.
"""

from __future__ import annotations

import asyncio
from typing import Final

from agentscaler.controller.status.facts import Delivered, Inputs
from agentscaler.controller.write_progress import SettingsProgress
from agentscaler.kube.client.api import MERGE, KubeApi
from agentscaler.kube.client.errors import Conflict, NotFound
from agentscaler.kube.client.paths import PODS
from agentscaler.kube.manifests.owned_objects import MANAGER, TOUCHED
from agentscaler.kube.read.live_state import PodFacts
from agentscaler.kube.read.pods import pods_of

REFRESH_RETRY_SECONDS: Final = 3.0
MAX_REFRESHES: Final = 5
"""After this many attempts (about 90 s) the kubelet has refreshed the volume anyway, so more would not help."""


class VolumeRefresh:
    """Annotates the pods of one object."""

    def __init__(self, api: KubeApi) -> None:
        self._api = api

    async def again(self, inputs: Inputs, delivered: Delivered, progress: SettingsProgress) -> bool:
        """Trigger a volume refresh while pods have not reported, and return whether anything was written.

        Raises:
            KubeError: The pods cannot be read or written.
        """
        workload = inputs.live.workload
        if not delivered.waiting or delivered.restart_generation is not None or workload is None:
            return False
        if not inputs.live.settings_mounted:
            return False
        backoff = REFRESH_RETRY_SECONDS * 2 ** max(progress.touches - 1, 0)
        if delivered.generation in {delivered.applied, progress.delivered} or progress.touches >= MAX_REFRESHES:
            return False
        if progress.touches and (
            inputs.now - progress.touched_at < backoff or self._api.is_congested(workload.namespace)
        ):
            return False
        pods = inputs.live.pods if inputs.live.pods_known else await pods_of(self._api, workload)
        progress.touched_at, progress.touches = inputs.now, progress.touches + 1
        mark = f"{delivered.generation}-{progress.touches}"
        # A pod created after the write has already mounted the new file.
        old = [pod for pod in pods if not pod.terminating and pod.created_at <= progress.tuning_written_at + 1]
        await asyncio.gather(*(self._one(inputs, pod, mark) for pod in old))
        return bool(old)

    async def once(self, inputs: Inputs, mark: str) -> None:
        """Trigger one volume refresh, for a change that pods do not report.

        Raises:
            KubeError: The pods cannot be read or written.
        """
        workload = inputs.live.workload
        if workload is None or not inputs.live.settings_mounted or self._api.is_congested(workload.namespace):
            return
        pods = inputs.live.pods if inputs.live.pods_known else await pods_of(self._api, workload)
        await asyncio.gather(*(self._one(inputs, pod, mark) for pod in pods if not pod.terminating))

    async def _one(self, inputs: Inputs, pod: PodFacts, mark: str) -> None:
        path = PODS.path(inputs.record.namespace, pod.name)
        body = {"metadata": {"uid": pod.uid, "annotations": {TOUCHED: mark}}}
        try:
            await self._api.patch(path, body, content_type=MERGE, field_manager=MANAGER)
        except (NotFound, Conflict):
            return  # the pod was deleted or replaced
