"""Starts a pod of the version that worked before sleep, if the template of an adopted Deployment has changed since.

An adopted template belongs to the user, so the operator cannot revert it. It scales up the old ReplicaSet instead. The
Deployment controller then sees an ordinary rolling update: it keeps the old pod until a new one is available, and
removes it afterwards.
"""

from __future__ import annotations

import logging
from functools import partial
from typing import NamedTuple

from agentscaler.controller.sleep.state import SleepState
from agentscaler.controller.status.facts import Inputs
from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.errors import KubeError, problem_of
from agentscaler.kube.client.paths import REPLICA_SETS
from agentscaler.kube.manifests.owned_objects import MANAGER, Body
from agentscaler.kube.manifests.ownership import controller_uid
from agentscaler.kube.read.pods import deployment_fingerprint
from agentscaler.kube.read.workload import Workload

log = logging.getLogger(__name__)


async def start_if_due(api: KubeApi, inputs: Inputs, state: SleepState, *, is_burst: bool = False) -> bool:
    """Return whether the old ReplicaSet was scaled up. Never raises a `KubeError`."""
    workload, standby = inputs.live.workload, inputs.standby
    if workload is None or not inputs.record.adopts or not can_stand_in(workload):
        state.last_version_started_for = ""
        return False
    # The user may have retired the old version, so it starts only if requests would otherwise be at risk.
    is_late = standby is None or standby.wake_failure or (standby.request and (is_burst or not inputs.has_head_start))
    can_wait = standby is not None and standby.ready_at is not None and not is_late
    # Once for each template, because a strategy that tolerates an unavailable pod removes the old one again.
    if can_wait or not is_starting(workload) or state.last_version_started_for == workload.template.fingerprint:
        return False
    try:
        written = await start(api, workload)
    except KubeError:
        return False
    if written is not None:
        state.last_version_started_for = workload.template.fingerprint
    return bool(written)


def can_stand_in(workload: Workload) -> bool:
    """Return whether the template has changed during sleep, and an awake service would still have its old pod."""
    is_changed = workload.slept_with not in {"", workload.template.fingerprint}
    return is_changed and workload.max_surge not in {"0", "0%"} and not workload.paused and not workload.ready


def is_starting(workload: Workload) -> bool:
    """Return whether the new ReplicaSet has asked for a pod. If admission refuses it, only the failure shows that.

    Until then, the controller would take the old ReplicaSet for the only one, and resize it.
    """
    return bool(workload.replicas and (workload.updated or workload.failure))


async def start(api: KubeApi, workload: Workload) -> bool | None:
    """Scale up the old ReplicaSet. Return False if that is impossible, and None if it still has a pod.

    Raises:
        KubeError: Another attempt may succeed.
    """
    try:
        return await _scale_up(api, workload)
    except KubeError as error:
        extra = {"namespace": workload.namespace, "object": workload.name, "error": str(error)}
        log.warning("the version that worked before sleep cannot be started", extra=extra)
        if not problem_of(error).stalled:
            raise
        return False


class _Version(NamedTuple):
    """A ReplicaSet of the Deployment."""

    name: str
    resource_version: str
    fingerprint: str
    replicas: int
    is_ready: bool


async def _scale_up(api: KubeApi, workload: Workload) -> bool | None:
    path, keep = REPLICA_SETS.path(workload.namespace), partial(_version_of, workload)
    found = await api.list(path, label_selector=workload.selector, resource_version="", keep=keep)
    last = next((each for each in found if each.fingerprint == workload.slept_with), None)
    if last is None:
        return False
    if last.replicas or any(each.is_ready for each in found):
        return None
    # Of the old pods that are not ready, the controller removes the oldest version first, which is the one that works.
    between = [x for x in found if x.replicas and x.fingerprint != workload.template.fingerprint]
    for each, replicas in (*((each, 0) for each in between), (last, 1)):
        body = {"metadata": {"resourceVersion": each.resource_version}, "spec": {"replicas": replicas}}
        await api.patch(REPLICA_SETS.path(workload.namespace, each.name, "scale"), body, field_manager=MANAGER)
    return True


def _version_of(workload: Workload, body: Body) -> _Version | None:
    if controller_uid(body) != workload.uid:
        return None
    metadata, replicas = body["metadata"], body["spec"].get("replicas") or 0
    is_ready = bool((body.get("status") or {}).get("readyReplicas"))
    return _Version(metadata["name"], metadata["resourceVersion"], deployment_fingerprint(body), replicas, is_ready)
