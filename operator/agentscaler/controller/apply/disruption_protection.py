"""Marks pods with long runs as not to be disrupted by node autoscalers, for a limited time."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from agentscaler.api.conditions import Reason
from agentscaler.api.disruption import DisruptionProtection
from agentscaler.kube.client.api import APPLY, KubeApi
from agentscaler.kube.client.errors import Conflict, KubeError, NotFound
from agentscaler.kube.client.paths import CONFIG_MAPS, PODS
from agentscaler.kube.manifests import disruption_marks
from agentscaler.kube.manifests.disruption_marks import Annotations
from agentscaler.kube.manifests.owned_objects import PROTECTION_MANAGER
from agentscaler.kube.read.live_state import PodFacts
from agentscaler.kube.read.pods import pods_of
from agentscaler.kube.watch.store import AgentDeploymentRecord
from agentscaler.status.facts import Event, Inputs

log = logging.getLogger(__name__)


class Change(NamedTuple):
    """A change to the marks of one pod."""

    pod: PodFacts
    annotations: Annotations
    expires: bool = False


class Protector:
    """Keeps the marks of one object's pods up to date. A failure is only logged, because it must not block scaling."""

    def __init__(self, api: KubeApi) -> None:
        self._api = api

    async def update(self, inputs: Inputs) -> tuple[bool, tuple[Event, ...]]:
        """Return whether a pod was written, and the events to emit. Never raises a `KubeError`."""
        spec, live = inputs.spec, inputs.live
        if spec is None or spec.disruption_protection is None or live.workload is None or not live.pods:
            return False, ()
        owner, protection = inputs.record.name, spec.disruption_protection
        at_risk = inputs.at_risk  # It is empty without a new decision, so that marks only expire.
        if not changes(live.pods, at_risk, owner, protection, inputs.now):
            return False, ()
        try:
            # The cache may lack an annotation that the user has just set.
            due = changes(await pods_of(self._api, live.workload), at_risk, owner, protection, inputs.now)
            if any(not change.pod.marks.owner for change in due):
                await self._leave_trace(inputs.record, live.workload.uid)
            await annotate(self._api, inputs.record.namespace, due)
        except KubeError as error:
            place = {"namespace": inputs.record.namespace, "object": inputs.record.name}
            log.warning("disruption protection cannot be updated", extra={**place, "error": str(error)})
            return False, ()
        return bool(due), tuple(_expired(change.pod, protection.limit_seconds) for change in due if change.expires)

    async def _leave_trace(self, record: AgentDeploymentRecord, workload_uid: str) -> None:
        """Write the ConfigMap that `LeftoverMarks` looks for. It comes before the marks, in case the operator stops."""
        body = disruption_marks.trace(record, workload_uid)
        path = CONFIG_MAPS.path(record.namespace, body["metadata"]["name"])
        await self._api.patch(path, body, content_type=APPLY, field_manager=PROTECTION_MANAGER, force=True)


def changes(
    pods: Iterable[PodFacts], at_risk: Mapping[str, bool], owner: str, protection: DisruptionProtection, now: float
) -> list[Change]:
    """Return the changes that are due.

    Args:
        pods: The pods of the workload.
        at_risk: Whether an eviction would interrupt a run, by pod name. Pods without data are absent.
        owner: Name of the AgentDeployment.
        protection: Its `spec.disruptionProtection`.
        now: Unix seconds.
    """
    due = []
    for pod in pods:
        marks, risk = pod.marks, at_risk.get(pod.name)
        if pod.terminating or marks.owner not in {"", owner}:
            continue
        if not marks.owner:
            due.append(Change(pod, disruption_marks.protect(marks, owner, now) if risk else {}))
        elif risk is False:
            due.append(Change(pod, disruption_marks.release(marks)))
        elif marks.ours and abs(now - marks.since) >= protection.limit_seconds:
            due.append(Change(pod, disruption_marks.expire(marks), expires=True))
    return [change for change in due if change.annotations]


async def annotate(api: KubeApi, namespace: str, due: Sequence[Change]) -> None:
    """Apply changes to pods, skipping those that are gone.

    Raises:
        KubeError: A pod cannot be written.
    """

    async def write(change: Change) -> None:
        body = {"metadata": {"uid": change.pod.uid, "annotations": change.annotations}}
        with suppress(NotFound, Conflict):
            await api.patch(PODS.path(namespace, change.pod.name), body, field_manager=PROTECTION_MANAGER)

    await asyncio.gather(*map(write, due))


def _expired(pod: PodFacts, seconds: int) -> Event:
    note = (
        f"Pod {pod.name} is no longer protected from node autoscalers, because it has been for {seconds} s. If runs "
        "can take longer, raise spec.disruptionProtection.maxSeconds."
    )
    return Event(Reason.PROTECTION_EXPIRED, note, warning=True, action="Protect")
