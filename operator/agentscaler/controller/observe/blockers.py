"""Finds the problem, if any, that prevents a decision and all writes except status. Pure."""

from __future__ import annotations

from agentscaler.api.conditions import Reason
from agentscaler.kube.client.errors import Problem
from agentscaler.kube.read.live_state import LiveState
from agentscaler.kube.watch.store import AgentDeploymentRecord


def find(record: AgentDeploymentRecord, live: LiveState) -> Problem | None:
    """Return the first problem that blocks the object, or None."""
    if record.invalid:
        return Problem(Reason.INVALID_SPEC, record.invalid, stalled=True)
    if live.conflict is not None and live.conflict.reason is Reason.TARGET_SHARED:
        return Problem(Reason.TARGET_SHARED, live.conflict.message, stalled=True)
    if live.problems:
        return live.problems[0]
    if not live.known:
        return Problem(Reason.TARGET_UNAVAILABLE, f"The {record.target.kind} cannot be read, so nothing is changed.")
    return None


def internal_error(record: AgentDeploymentRecord) -> Problem:
    """Return the problem for an exception in a stage. The exception is only logged, because its text may vary."""
    return Problem(
        Reason.INTERNAL_ERROR,
        "The operator hit an internal error on this object and keeps its replicas and settings unchanged. This is a "
        f"bug. Please report it with the 'object failed' entry for {record.namespace}/{record.name} from the "
        "operator's log, including the exception.",
        stalled=True,
    )
