"""A precondition of a scale-in that needs the delivery state, so that the core cannot check it. Pure."""

from __future__ import annotations

from agentscaler.core.model.observation import SignalName
from agentscaler.kube.read.workload import RemovalOrder
from agentscaler.status.facts import Delivered, Inputs


def waits_for_workers(inputs: Inputs, delivered: Delivered) -> bool:
    """Return whether a scale-in must wait because the pods may not have their new worker count yet."""
    if not delivered.waiting or delivered.overdue or delivered.applied is None or inputs.decision is None:
        return False
    if inputs.target is not None and inputs.target.workers_pending:
        return False  # the core knows, and scales in anyway because the user's bounds take precedence
    if _keeps_ready_pods(inputs, inputs.decision.settings.replicas):
        return False
    before, after = inputs.decision.current.workers, inputs.decision.settings.workers
    if before is None or after is None or (inputs.observation.value(SignalName.WORKER_LIMIT) or 0) >= after:
        return False
    return after > before or delivered.applied < (delivered.generation or 0)


def _keeps_ready_pods(inputs: Inputs, replicas: int) -> bool:
    """Return whether a scale-in removes only pods that are not ready. A ReplicaSet removes those first."""
    workload = inputs.live.workload
    return workload is not None and workload.removal_order is RemovalOrder.DELETION_COST and replicas >= workload.ready
