"""Lets an unused object skip the stages decide, apply and report while all of their inputs stay the same.

The core judges the signals (`core.rest`). This module judges everything else: the object, its live state, its standby,
and whether a writer still has something to do. No I/O.
"""

from __future__ import annotations

from typing import Final

from agentscaler.controller.status.facts import DeliveryState, Inputs, Outcome
from agentscaler.controller.tracked_object import Resting, TrackedObject, WorkItem
from agentscaler.controller.write_progress import WriteProgress
from agentscaler.core.model import values
from agentscaler.core.rest import catch_up, lifecycle
from agentscaler.core.rest.signals import is_unused

READ_SECONDS: Final = 60.0
"""Time between two reads for a service that is asleep. It equals the age at which its neighbors are read again."""


def begin(item: WorkItem, inputs: Inputs, outcome: Outcome, gate_image: str) -> None:
    """Note after a reconciliation whether the object may rest, or is on its way there.

    Args:
        item: The object.
        inputs: Its inputs, with the decision.
        outcome: What was done.
        gate_image: The operator's image of the gate.
    """
    tracked = item.tracked
    before = tracked.resting
    tracked.resting = None
    if inputs.policy is None or inputs.target is None or inputs.decision is None or item.is_changing:
        return
    if tracked.has_problems or not is_unused(inputs.observation):
        return
    if _has_work_left(inputs, outcome, tracked.progress) or _awaits_gate_update(inputs, gate_image):
        return
    previous = before.rest if before is not None and _has_same_surroundings(before.inputs, inputs) else None
    rest = lifecycle.after_decision(previous, inputs.policy, inputs.target, inputs.observation, inputs.decision)
    if rest is not None:
        tracked.resting = Resting(rest, inputs, read_at=inputs.now)


def repeat_unread(item: WorkItem, now: float) -> bool:
    """Repeat the decision of a sleeping service without any read, if that is safe. Return whether it was repeated.

    A service without pods has no signals. Its standby reports a request, and the watches report any other change.
    """
    tracked = item.tracked
    resting = tracked.resting
    if resting is None or not _is_undisturbed(item) or not _is_asleep(resting.inputs):
        return False
    if _is_read_due(resting.read_at, tracked.due.phase, now) or tracked.record != resting.inputs.record:
        return False
    if not lifecycle.may_repeat(resting.rest, resting.rest.latest, now):
        return False
    resting.rest = lifecycle.after_repeat(resting.rest, resting.rest.latest, now)
    tracked.state = resting.rest.state
    return True


def request_read(tracked: TrackedObject) -> None:
    """Make the next pass read a sleeping service, in case the urgent reconciliation after a report comes later."""
    if tracked.resting is not None:
        tracked.resting.read_at = None


def repeat(item: WorkItem, inputs: Inputs) -> bool:
    """Repeat the decision of a resting object if its inputs are the same. Return whether it was repeated."""
    resting = item.tracked.resting
    if (
        resting is None
        or not _is_undisturbed(item)
        or not lifecycle.may_repeat(resting.rest, inputs.observation, inputs.now)
    ):
        return False
    if not _has_same_surroundings(resting.inputs, inputs):
        return False
    resting.rest = lifecycle.after_repeat(resting.rest, inputs.observation, inputs.now)
    resting.read_at = inputs.now
    item.tracked.state = resting.rest.state
    return True


def end(tracked: TrackedObject, inputs: Inputs) -> Inputs:
    """End the object's rest, if it has one. Return the inputs with a state that has learned from the rest."""
    resting = tracked.resting
    if resting is None or not resting.rest.is_in_progress:
        return inputs
    rest = resting.rest
    resting.rest = lifecycle.ended(rest)  # first, so that an internal error cannot recur in every pass
    tracked.state = catch_up.state_after(rest)
    return values.replace(inputs, previous_state=tracked.state)


def _is_undisturbed(item: WorkItem) -> bool:
    return item.is_decision_due and not item.is_changing and not item.has_failed


def _is_read_due(read_at: float | None, phase: float, now: float) -> bool:
    """Return whether a new period has begun. A namespace has one phase, so that its services share their queries."""
    offset_seconds = phase * READ_SECONDS
    return read_at is None or (now - offset_seconds) // READ_SECONDS != (read_at - offset_seconds) // READ_SECONDS


def _is_asleep(inputs: Inputs) -> bool:
    has_queue = inputs.policy is not None and inputs.policy.replicas.external_target is not None
    has_standby = inputs.standby is not None and inputs.standby.ready_at is not None
    return inputs.live_replicas == 0 and has_standby and not has_queue


def _has_same_surroundings(before: Inputs, after: Inputs) -> bool:
    """Return whether the inputs are the same, apart from the time, the signals and the controller state."""
    return _surroundings(before) == _surroundings(after)


def _surroundings(inputs: Inputs) -> tuple[object, ...]:
    return (
        inputs.record,
        inputs.resolved,
        inputs.live,
        inputs.blocker,
        inputs.gate_evidence,
        inputs.standby,
        inputs.standby_labels,
        inputs.followed_backends,
        inputs.pod_memory,
    )


def _has_work_left(inputs: Inputs, outcome: Outcome, progress: WriteProgress) -> bool:
    """Return whether a writer has just acted, has to try again, or waits for a time to pass."""
    delivered = outcome.delivered
    peers = progress.peers
    return any(
        (
            outcome.writes or outcome.missed or outcome.problem,
            delivered.waiting or delivered.state is DeliveryState.RESTART_DELAYED,
            peers.problem or peers.retry or peers.failing_since is not None,
            progress.sleep.standby_problem or progress.sleep.standby_told_at is not None,
            any(pod.terminating or pod.marks.is_active for pod in inputs.live.pods),
            not progress.status.is_up_to_date,
        )
    )


def _awaits_gate_update(inputs: Inputs, gate_image: str) -> bool:
    """Return whether the Deployment waits for its turn to get the operator's gate image."""
    workload = inputs.live.workload
    if workload is None or inputs.gate is None or inputs.gate.image or inputs.record.adopts or workload.slept_with:
        return False
    return bool(inputs.record.platform.gate_update_seconds) and workload.template.gate_image != gate_image
