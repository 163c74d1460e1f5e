"""What the workload shows about a wake: whether one is due for a new template, and whether it has failed. No I/O."""

from __future__ import annotations

import re
from typing import Final

from agentscaler.api.conditions import Reason
from agentscaler.controller.status.facts import Inputs
from agentscaler.core.estimators.startup import overdue_after_seconds
from agentscaler.kube.client.errors import sentence
from agentscaler.kube.read.live_state import PodFacts
from agentscaler.kube.read.workload import Workload
from agentscaler_gate.defaults import STANDBY_PARK_SECONDS

_CROWDED: Final = re.compile("Insufficient (cpu|memory)|Too many pods|anti-affinity|topology spread")
"""The scheduler's reasons that another pod can cause. A missing node pool or accelerator is not among them."""
_HEAD_START_UPS: Final = 2.0
"""The time that a pod gets to start, in multiples of the usual startup time."""


def has_new_template(inputs: Inputs) -> bool:
    """Return whether the next pod could have a template that has never had a ready pod."""
    workload = inputs.live.workload
    if workload is None:
        return False
    # A paused Deployment starts the pods of its earlier template.
    if workload.paused or workload.slept_with not in {"", workload.template.fingerprint}:
        return True
    return not inputs.record.adopts and not workload.is_current(inputs.record)


def is_stranded(inputs: Inputs, workload: Workload) -> bool:
    """Return whether a sleeping service gets no decisions until the user acts."""
    blocker = inputs.blocker
    is_blocked = blocker is not None and blocker.stalled and blocker.reason is not Reason.TARGET_SHARED
    return is_blocked and bool(workload.slept_with) and not workload.replicas


def wake_failure(inputs: Inputs) -> str:
    """Return why the first pod after sleep does not become ready, or an empty string."""
    workload = inputs.live.workload
    if workload is None or not workload.slept_with or not workload.replicas or workload.ready:
        return ""
    pods = [pod for pod in inputs.live.pods if not pod.terminating]
    if not all(_has_failed(inputs, pod) for pod in pods):  # One pod is enough, whatever becomes of the others.
        return ""
    if workload.failure and (_needs_pod(inputs, workload) or not workload.lacks_common_quota):
        return f"The service does not wake. {sentence(workload.failure)}"
    if not pods:
        return ""
    cause = pods[0].stuck.kind if pods[0].stuck else "its pod is not becoming ready"
    return f"The service does not wake ({cause}). Run `kubectl describe pod {pods[0].name}` for details."


def may_be_blocked(inputs: Inputs) -> bool:
    """Return whether a wake fails for lack of a quota or of room on a node, of which the standby takes a part."""
    workload = inputs.live.workload
    if workload is None or not wake_failure(inputs):
        return False
    unplaced = (pod.stuck for pod in inputs.live.pods if pod.stuck and not pod.stuck.container and not pod.terminating)
    lacks_quota = workload.lacks_common_quota and _needs_pod(inputs, workload)
    return lacks_quota or any(_CROWDED.search(each.detail) for each in unplaced)


def is_failure_final(inputs: Inputs) -> bool:
    """Return whether a wake has failed, and stopping the standby has not helped or cannot help."""
    return bool(wake_failure(inputs)) and (not may_be_blocked(inputs) or _is_overdue(inputs))


def has_head_start(inputs: Inputs) -> bool:
    """Return whether a new template's pod may still be starting as usual, and requests can await another start."""
    starts = _HEAD_START_UPS * inputs.previous_state.startup.seconds
    return 0 <= inputs.now - _scaled_at(inputs) < min(starts, _park_seconds(inputs) - starts)


def _needs_pod(inputs: Inputs, workload: Workload) -> bool:
    """Return whether a further pod could help: there is none, or it could be of another version."""
    return all(pod.terminating for pod in inputs.live.pods) or workload.slept_with != workload.template.fingerprint


def _has_failed(inputs: Inputs, pod: PodFacts) -> bool:
    # A pod without a node may be waiting for the node autoscaler.
    return not pod.ready and (bool(pod.stuck and pod.stuck.container) or _is_overdue(inputs, pod.created_at))


def _is_overdue(inputs: Inputs, created_at: float = 0.0) -> bool:
    allowed = max(overdue_after_seconds(inputs.previous_state.startup), _park_seconds(inputs))
    return inputs.now - max(created_at, _scaled_at(inputs)) > allowed


def _scaled_at(inputs: Inputs) -> float:
    return next((change.at for change in reversed(inputs.previous_state.changes)), 0.0)


def _park_seconds(inputs: Inputs) -> int:
    gate = inputs.gate
    return (gate and gate.sleep and gate.sleep.max_hold_seconds) or STANDBY_PARK_SECONDS
