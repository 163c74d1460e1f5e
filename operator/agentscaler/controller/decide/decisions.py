"""Proposes a decision, confirms it against the single pods, and commits what was applied to the controller state."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from agentscaler.controller.decide import scale_in
from agentscaler.controller.decide.grace_obstacles import with_grace_facts
from agentscaler.controller.decide.pod_loads import loads_of
from agentscaler.controller.status.facts import Inputs, Outcome
from agentscaler.controller.tracked_object import TrackedObject, WorkItem
from agentscaler.controller.write_progress import recovered_tuning
from agentscaler.core import commit as core
from agentscaler.core.constraints.causes import Cause
from agentscaler.core.decide import decide
from agentscaler.core.estimators.removal.disruption import EvictionRisk, eviction_risks
from agentscaler.core.estimators.removal.grace import granted_seconds
from agentscaler.core.learn import build_context
from agentscaler.core.model import values
from agentscaler.core.model.observation import Observation
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.settings import SettingName, without
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Target
from agentscaler.core.restore import restore
from agentscaler.kube.manifests.owned_objects import FOUND_KEY, KEPT_KEY
from agentscaler.kube.manifests.template_identity import stated_job_seconds
from agentscaler.kube.read.live_state import LiveState
from agentscaler.kube.read.live_state_parser import grace_seconds, integer, limits
from agentscaler.kube.watch.store import AgentDeploymentRecord
from agentscaler.policy import choices
from agentscaler.policy.resolve import Resolved
from agentscaler.sidecar.shutdown import with_grace_period
from agentscaler.stored import live_migrations, settings_file, stored_state


def restore_state(tracked: TrackedObject, live: LiveState, history: tuple[Observation, ...]) -> None:
    """Restore the controller state of an object from its status, its live settings and its history in Prometheus."""
    record, resolved = tracked.record, tracked.resolved
    if resolved is None or not live.known:
        return
    tracked.progress.template.fingerprint = str((record.status.get("memory") or {}).get("template") or "")
    state = stored_state.stored(record.status)
    tracked.progress.status.saved_at = state.decided_at
    tracked.progress.template.exiting_revision = state.exiting_revision
    if live.workload is not None:
        template = live.workload.template
        state = live_migrations.with_current_template_hash(state, template.former_version, template.version)
    text = recovered_tuning(record, live.configmap) if live.configmap is not None else None
    settings = settings_file.settings_of(text) if text else None
    target = _target(record, resolved, live, state)
    is_owned = live.workload is not None and live.workload.owned
    if state.manual_replicas is None and is_owned and 0 < target.replicas < resolved.policy.replicas.manual:
        # A busy operator postpones the first status, so spec.replicas may have been raised before it was recorded.
        state = replace(state, manual_replicas=target.replicas)
    if not state.decided_at:
        counts = _backed_up_floor(record, live, target)
        found = integer(counts.get(FOUND_KEY))
        state = replace(state, found_replicas=found, kept_replicas=integer(counts.get(KEPT_KEY)))
    if settings is not None:
        # Use the last requested replica count. A different live count means that someone else has changed it.
        requested = state.settings.replicas if state.settings is not None else target.replicas
        settings = replace(settings, replicas=requested, calls=None)
    tracked.state = restore(resolved.policy, target, history, state, applied=settings)


def _backed_up_floor(record: AgentDeploymentRecord, live: LiveState, target: Target) -> Mapping[str, str]:
    """Return the data of the floor's copy, unless someone else has chosen the replica count since it was written."""
    if live.workload is None:
        return {}
    is_ours = target.sized_by_us or target.put_to_sleep
    for copy in filter(None, (live.floor_copy, live.predecessor_floor_copy)):
        if copy.owner == live.workload.uid:
            return copy.data if is_ours else {}
        # A restore drops the owner. It can also make the operator's count look like that of a manifest.
        if copy.owner in {"", record.uid}:
            return copy.data if is_ours or not target.sized_through_scale else {}
    return {}


def propose(item: WorkItem, inputs: Inputs) -> Inputs:
    """Add a new decision if one is due, the previous one if not, and none if the object is blocked."""
    tracked = item.tracked
    resolved, state = tracked.resolved, tracked.state
    if resolved is None or state is None or inputs.blocker is not None:
        return inputs
    state = _without(state, resolved.absent)
    if not item.is_decision_due and tracked.decision is not None:
        return values.replace(inputs, previous_state=state, decision=tracked.decision)
    state = live_migrations.with_latency_limit_as_rate(state, inputs.observation)
    state = values.replace(state, exiting_revision=tracked.progress.template.exiting_revision)
    target = _target(inputs.record, resolved, inputs.live, state)
    target = values.replace(
        target, standby=inputs.standby, pod_memory=inputs.pod_memory, release_runs=inputs.release_runs
    )
    target = with_grace_facts(target, inputs, tracked.progress.scale)
    decision = decide(resolved.policy, target, inputs.observation, state, inputs.now)
    return values.replace(inputs, previous_state=state, target=target, decision=decision, is_new_decision=True)


def confirm(inputs: Inputs, outcome: Outcome) -> Inputs:
    """Return the inputs with the final decision, and with the pods that an eviction would interrupt.

    If the pods cannot be removed yet, or the workload's controller chooses them, the core decides again with that fact.
    Records, events and `explain` then show what happens, with a named cause.
    """
    if inputs.spec is not None and inputs.spec.disruption_protection is not None:
        inputs = values.replace(inputs, at_risk=_at_risk(inputs))
    inputs = _with_checked_grace(inputs)
    if not outcome.is_scale_in_due(inputs):
        return inputs
    constraint, removal = scale_in.check(inputs, outcome.delivered)
    if constraint is None and removal is None:
        return inputs
    assert inputs.policy is not None
    assert inputs.target is not None
    target = replace(
        inputs.target,
        workers_pending=constraint is Cause.WAITING_FOR_REPORT,
        pod_runs_unknown=constraint is Cause.UNKNOWN_POD_RUNS,
        removal=removal,
    )
    decision = decide(inputs.policy, target, inputs.observation, inputs.previous_state, inputs.now)
    inputs = values.replace(inputs, target=target, decision=decision)
    if outcome.is_scale_in_due(inputs):  # The user's bounds, or pods that have not started, may still allow one.
        constraint, _ = scale_in.check(inputs, outcome.delivered)
    else:
        keeps_replicas = decision.settings.replicas == inputs.live_replicas
        constraint = (constraint or scale_in.removal_constraint(decision)) if keeps_replicas else None
    return values.replace(inputs, scale_in_constraint=constraint)


def announce(inputs: Inputs, outcome: Outcome) -> Outcome:
    """Return the outcome that status shows before a prepared scale-in is written."""
    assert inputs.decision is not None
    return values.replace(
        outcome, state=core.announce(inputs.previous_state, inputs.decision), replicas=outcome.scale_to
    )


def commit(inputs: Inputs, outcome: Outcome) -> Outcome:
    """Return the outcome with the controller state that follows from what was applied."""
    decision, state = inputs.decision, inputs.previous_state
    if decision is not None and inputs.is_new_decision and not outcome.is_unapplied(inputs):
        state = core.commit(state, decision, outcome.applied(decision).replicas)
    return values.replace(outcome, state=state)


def keep_state(tracked: TrackedObject, inputs: Inputs, outcome: Outcome) -> None:
    """Keep the committed state for the next decision."""
    if inputs.is_new_decision:
        tracked.state, tracked.decision = outcome.state, inputs.decision
    tracked.is_unapplied = outcome.is_unapplied(inputs)


def _with_checked_grace(inputs: Inputs) -> Inputs:
    """Decide again with the result of the check, because the proposal only assumed a longer grace period."""
    check = inputs.inspection.grace
    policy = inputs.policy
    if check is None or policy is None or inputs.target is None:
        return inputs
    target = values.replace(
        inputs.target,
        can_extend_grace=not check.obstacle,
        grace_obstacle=check.obstacle,
        oldest_run_seconds=check.oldest_run_seconds,
    )
    decision = decide(policy, target, inputs.observation, inputs.previous_state, inputs.now)
    seconds = granted_seconds(build_context(policy, target, inputs.observation, inputs.previous_state, inputs.now))
    return values.replace(inputs, target=target, decision=decision, granted_seconds=seconds)


def _at_risk(inputs: Inputs) -> dict[str, EvictionRisk]:
    runs = inputs.inspection.runs
    if inputs.policy is None or inputs.target is None or not runs:
        return {}
    ctx = build_context(inputs.policy, inputs.target, inputs.observation, inputs.previous_state, inputs.now)
    if ctx.is_load_unknown:
        return {}
    return eviction_risks(ctx, loads_of(runs, runs), inputs.inspection.oldest_run_seconds)


def _without(state: ControllerState, absent: frozenset[SettingName]) -> ControllerState:
    """Remove settings that no longer have an effect from the state. Otherwise they would be delivered forever."""
    if state.settings is None or not absent:
        return state
    settings = state.settings
    for setting in absent:
        settings = without(settings, setting)
    return state if settings == state.settings else values.replace(state, settings=settings)


def _target(record: AgentDeploymentRecord, resolved: Resolved, live: LiveState, state: ControllerState) -> Target:
    """Return the live target or, if the Deployment does not exist, the target as it will be created."""
    delivery, has_variable = choices.delivery(resolved.spec), bool(choices.workers_variable(resolved.spec))
    target = live.target(restart_delivery=delivery.restart or has_variable)
    if live.workload is not None:
        if has_variable and (last := live.workload.restarted_at) is not None:
            return replace(target, restart_due_at=last + delivery.min_restart_interval_seconds)
        return target
    bounds = resolved.policy.replicas
    replicas = state.settings.replicas if state.settings is not None else bounds.manual
    if bounds.mode is Mode.AUTO and replicas > 0:
        replicas = min(max(replicas, bounds.min), bounds.max)
    pod: dict[str, Any] = (record.spec_raw.get("template") or {}).get("spec") or {}
    agent = resolved.spec.container
    stated = limits(next((each for each in pod.get("containers") or () if each.get("name") == agent), {}), pod)
    return replace(
        target,
        replicas=replicas,
        memory_limit_bytes=stated.memory_bytes,
        cpu_limit_cores=stated.cpu_cores,
        grace_seconds=grace_seconds(with_grace_period(pod, resolved.spec.gate, stated_job_seconds(record))),
    )
