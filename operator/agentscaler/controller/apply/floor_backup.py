"""Keeps a copy of the floor in a ConfigMap, for an object that has no status yet, or has lost it.

Such an object is new, restored from a backup or created again, and its workload may be at a peak. The copy is written
before the replica count, and lives as long as the workload. An annotation of the workload would need the permission to
patch each kind, and `kubectl rollout undo` would restore an old one. An object that needs no copy never gets one.
"""

from __future__ import annotations

from typing import Final

from agentscaler.api.conditions import Reason
from agentscaler.controller.status.facts import Event, Inputs, Outcome
from agentscaler.controller.write_progress import FloorProgress
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.values import replace
from agentscaler.kube.client.api import MERGE, KubeApi
from agentscaler.kube.client.errors import Conflict, KubeError, problem_of
from agentscaler.kube.client.paths import CONFIG_MAPS
from agentscaler.kube.manifests.owned_objects import (
    FLOOR_OF,
    FOUND_KEY,
    KEPT_KEY,
    MANAGER,
    Body,
    adopted_owner,
    floor_name,
    labels_of,
    owner_of,
)
from agentscaler.kube.read.workload import Workload

RETRY_SECONDS: Final = 60.0
"""The time before a write is repeated. It has either failed, or the cache does not show it yet."""


async def back_up_floor(api: KubeApi, inputs: Inputs, outcome: Outcome, progress: FloorProgress) -> Outcome:
    """Bring the copy up to date after a new decision. A failure adds an event, and does not prevent scaling."""
    workload = inputs.live.workload
    copy = inputs.live.floor_copy
    if inputs.decision is None or not inputs.is_new_decision or workload is None or inputs.live.unread:
        return outcome
    state = inputs.decision.state
    if copy is None and not _needs_copy(state, workload, outcome.scale_to, is_adopted=inputs.record.adopts):
        return outcome
    body = _config_map(inputs, workload, state)
    if copy is not None and copy.data == body["data"] and copy.owner == _owner(body):  # A restore drops the owner.
        progress.attempt = None
        return outcome
    if body == progress.attempt and abs(inputs.now - progress.attempted_at) < RETRY_SECONDS:
        return outcome
    progress.attempt = body
    progress.attempted_at = inputs.now
    try:
        await _write(api, inputs, body)
    except KubeError as error:
        return replace(outcome, events=(*outcome.events, _failure(floor_name(inputs.record), error)))
    return replace(outcome, writes=(*outcome.writes, "floor"))


def _needs_copy(state: ControllerState, workload: Workload, scale_to: int | None, *, is_adopted: bool) -> bool:
    """Return whether an object without a status would get another floor from the workload alone."""
    replicas = workload.replicas if scale_to is None else scale_to
    is_above_kept = state.kept_replicas is not None and replicas > max(state.kept_replicas, 1)
    is_ours = scale_to is not None or workload.sized_by_us
    # The operator sets every count of a Deployment that it has created. The kept replicas protect that one.
    shows_found = state.found_replicas == max(replicas, 1) and not (is_adopted and is_ours)
    return is_above_kept or (bool(state.found_replicas) and not shows_found)


def _config_map(inputs: Inputs, workload: Workload, state: ControllerState) -> Body:
    record = inputs.record
    owner = adopted_owner(workload.ref, workload.uid) if record.adopts else owner_of(record)
    labels = {**labels_of(record), FLOOR_OF: workload.uid}
    # Without the permission to delete ConfigMaps, the operator empties the copy of a floor that has ended.
    counts = {FOUND_KEY: state.found_replicas, KEPT_KEY: state.kept_replicas}
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": floor_name(record), "labels": labels, "ownerReferences": [owner]},
        "data": {key: "" if count is None else str(count) for key, count in counts.items()},
    }


async def _write(api: KubeApi, inputs: Inputs, body: Body) -> None:
    record = inputs.record
    copy = inputs.live.floor_copy
    if copy is None:
        await api.create(CONFIG_MAPS.path(record.namespace), body, field_manager=MANAGER)
        return
    path = CONFIG_MAPS.path(record.namespace, floor_name(record))
    # OpenShift refuses another owner without `rbac.takeOver`, so the counts get a request of their own.
    if copy.data != body["data"]:
        await api.patch(path, {"data": body["data"]}, content_type=MERGE, field_manager=MANAGER)
    if copy.owner != _owner(body):
        await api.patch(path, {"metadata": body["metadata"]}, content_type=MERGE, field_manager=MANAGER)


def _owner(body: Body) -> str:
    return str(body["metadata"]["ownerReferences"][0]["uid"])


def _failure(name: str, error: KubeError) -> Event:
    is_name_taken = isinstance(error, Conflict) and error.exists
    cause = "Another ConfigMap has that name. Rename it." if is_name_taken else problem_of(error).message
    note = (
        f"The operator cannot write the ConfigMap {name}, so the floor would be lost if the AgentDeployment were "
        f"restored or created again. {cause}"
    )
    return Event(Reason.FLOOR_NOT_SAVED, note, warning=True, action="BackUp")
