"""Stage 3, decide: the only caller of the core. It also keeps the controller state between decisions. No I/O."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from agentscaler.controller.tracked_object import TrackedObject, WorkItem
from agentscaler.controller.write_progress import recovered_tuning
from agentscaler.core.constraints.causes import Cause
from agentscaler.core.decide import decide
from agentscaler.core.estimators.disruption import pods_at_risk
from agentscaler.core.learn import build_context, restore
from agentscaler.core.model import values
from agentscaler.core.model.observation import Observation
from agentscaler.core.model.policy import Mode, Policy
from agentscaler.core.model.settings import SettingName, without
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import PodLoad, Removal, Target
from agentscaler.kube.read.live_state import LiveState
from agentscaler.kube.read.live_state_parser import grace_seconds, limits
from agentscaler.kube.watch.store import AgentDeploymentRecord
from agentscaler.policy import choices
from agentscaler.status.facts import Inputs, Outcome
from agentscaler.stored import settings_file, stored_memory


def restore_state(tracked: TrackedObject, live: LiveState, history: tuple[Observation, ...]) -> None:
    """Restore the controller state of an object from its status, its live settings and its history in Prometheus."""
    record, policy = tracked.record, tracked.policy
    if policy is None or not live.known:
        return
    tracked.progress.fingerprint = str((record.status.get("memory") or {}).get("template") or "")
    state = stored_memory.stored(record.status)
    text = recovered_tuning(record, live.configmap) if live.configmap is not None else None
    settings = settings_file.settings_of(text) if text else None
    target = _target(record, policy, live, state)
    if settings is not None:
        # Use the last requested replica count. A different live count means that someone else has changed it.
        requested = state.settings.replicas if state.settings is not None else target.replicas
        settings = replace(settings, replicas=requested, calls=None)
    tracked.state = restore(policy, target, history, state, applied=settings)


def with_decision(item: WorkItem, inputs: Inputs) -> Inputs:
    """Add a new decision if one is due, the previous one if not, and none if the object is blocked."""
    tracked = item.tracked
    resolved, state = tracked.resolved, tracked.state
    if resolved is None or state is None or inputs.blocker is not None:
        return inputs
    state = _without(state, resolved.absent)
    if not item.is_decision_due and tracked.decision is not None:
        return values.replace(inputs, previous_state=state, decision=tracked.decision)
    target = _target(inputs.record, resolved.policy, inputs.live, state)
    decision = decide(resolved.policy, target, inputs.observation, state, inputs.now)
    return values.replace(inputs, previous_state=state, target=target, decision=decision, is_new_decision=True)


def with_hold(inputs: Inputs, hold: Cause | None, removal: Removal | None = None) -> Inputs:
    """Replace a scale-in that the apply stage has held with the decision that the core makes when it knows why.

    Records, events and `explain` then show what happens, with a named cause.

    Args:
        inputs: The inputs with the first decision.
        hold: The precondition that has failed, if any.
        removal: The pods that would be removed, if the workload's controller chooses them.
    """
    assert inputs.policy is not None
    assert inputs.target is not None
    target = replace(
        inputs.target,
        workers_pending=hold is Cause.WAITING_FOR_REPORT,
        pod_runs_unknown=hold is Cause.UNKNOWN_POD_RUNS,
        removal=removal,
    )
    decision = decide(inputs.policy, target, inputs.observation, inputs.previous_state, inputs.now)
    return values.replace(inputs, target=target, decision=decision)


def at_risk(inputs: Inputs, loads: Sequence[PodLoad]) -> dict[str, bool]:
    """Return, by pod name, whether an eviction would interrupt a run. It is empty if the load is unknown."""
    if inputs.policy is None or inputs.target is None:
        return {}
    ctx = build_context(inputs.policy, inputs.target, inputs.observation, inputs.previous_state, inputs.now)
    risky = pods_at_risk(ctx, loads)
    return {} if ctx.is_load_unknown else {pod.name: pod.name in risky for pod in loads}


def keep_state(tracked: TrackedObject, inputs: Inputs, outcome: Outcome) -> None:
    """Keep the state for the next decision, corrected for what could not be applied."""
    if inputs.is_new_decision:
        tracked.state, tracked.decision = outcome.state, inputs.decision
    tracked.is_unapplied = outcome.is_unapplied(inputs)


def _without(state: ControllerState, absent: frozenset[SettingName]) -> ControllerState:
    """Remove settings that no longer have an effect from the state. Otherwise they would be delivered forever."""
    if state.settings is None or not absent:
        return state
    settings = state.settings
    for setting in absent:
        settings = without(settings, setting)
    return state if settings == state.settings else values.replace(state, settings=settings)


def _target(record: AgentDeploymentRecord, policy: Policy, live: LiveState, state: ControllerState) -> Target:
    """Return the live target or, if the Deployment does not exist, the target as it will be created."""
    assert record.spec is not None
    delivery, has_variable = choices.delivery(record.spec), bool(choices.workers_variable(record.spec))
    target = live.target(restart_delivery=delivery.restart or has_variable)
    if live.workload is not None:
        if has_variable and (last := live.workload.restarted_at) is not None:
            return replace(target, restart_due_at=last + delivery.min_restart_interval_seconds)
        return target
    bounds = policy.replicas
    replicas = state.settings.replicas if state.settings is not None else bounds.manual
    if bounds.mode is Mode.AUTO and replicas > 0:
        replicas = min(max(replicas, bounds.min), bounds.max)
    pod: dict[str, Any] = (record.spec_raw.get("template") or {}).get("spec") or {}
    agent = choices.container(record.spec)
    stated = limits(next((each for each in pod.get("containers") or () if each.get("name") == agent), {}), pod)
    return replace(
        target,
        replicas=replicas,
        memory_limit_bytes=stated.memory_bytes,
        cpu_limit_cores=stated.cpu_cores,
        grace_seconds=grace_seconds(pod),
    )
