"""The status conditions that follow from a decision alone. The controller adds those about its own reads and writes.

These are the entries of `status.conditions` in an AgentDeployment. Each has a type, a true or false status, a reason
and a message. For example, a service that needs 12 replicas and has a maximum of 10 gets ScalingLimited with the status
true, and a message that tells the user to raise the maximum.

Invariant: a message contains no number that changes from one decision to the next, such as the load. Every change of a
message causes a write to the API server.

Terms:

- A *proposal* is a decision in progress: the settings chosen so far, with the reason for each change.
- A *constraint* is a lower or upper bound on one setting, with a cause that the user is shown.
- Each setting has a *mode*. In Auto mode, the operator applies the value that it computes. In Recommend mode, it only
  reports that value. In Off mode, it does not tune the setting.
- A service *sleeps* if it has no pods while it is unused, and gets one when a request arrives.
"""

from __future__ import annotations

from agentscaler.api.conditions import Condition, ConditionType, Reason
from agentscaler.core.constraints.causes import Cause
from agentscaler.core.constraints.guards.spec import is_above_assumed_maximum
from agentscaler.core.constraints.schedules import unknown_zone
from agentscaler.core.estimators.bottleneck import bounds as bottleneck
from agentscaler.core.estimators.demand import queue, queue_conditions, sleep, sleep_conditions
from agentscaler.core.estimators.memory.fit import is_memory_fixed, is_sized_above_objective
from agentscaler.core.estimators.removal.longest_run import outlasts_grace_period
from agentscaler.core.estimators.startup import blocking_pod
from agentscaler.core.explanation.leak import memory_leak
from agentscaler.core.explanation.metrics import metrics_available
from agentscaler.core.explanation.objectives import objective_unreachable
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.state import ControllerState
from agentscaler.core.sizing.proposal import Proposal


def conditions(
    ctx: DecisionContext, proposal: Proposal, state: ControllerState, replicas: int, objectives_met: Condition
) -> tuple[Condition, ...]:
    """Return the conditions of a decision that results in this state and this replica count."""
    always_present = (
        _scaling_active(ctx, proposal),
        metrics_available(ctx),
        _scaling_limited(ctx, proposal, state),
        objectives_met,
        objective_unreachable(ctx),
        _uneven_load(ctx),
    )
    optional = (
        outlasts_grace_period(ctx) or queue_conditions.grace_period(ctx),
        memory_leak(ctx),
        sleep_conditions.sleeping(ctx, replicas),
        _stalled(ctx),
    )
    return (*always_present, *(condition for condition in optional if condition is not None))


def wakes_on_demand(ctx: DecisionContext) -> bool:
    """Return whether a service without pods is idle, as opposed to kept there by the user or another controller."""
    # A service may have no pods if a message in its queue, or a request, would start one.
    may_idle_at_zero = queue.idles(ctx) or ctx.policy.replicas.sleep is not None
    return may_idle_at_zero and sleep.may_wake(ctx)


def _scaling_active(ctx: DecisionContext, proposal: Proposal) -> Condition:
    """Return the ScalingActive condition, which names the first reason why the settings do not follow the load."""
    kind = ConditionType.SCALING_ACTIVE
    policy = ctx.policy
    are_replicas_tuned = policy.replicas.mode is Mode.AUTO
    spec_replicas = policy.replicas.manual
    if spec_replicas == 0:
        why = "spec.replicas is 0. Set it to 1 or more to start scaling."
        return Condition(kind, False, Reason.SCALED_TO_ZERO, why)
    was_scaled_to_zero_by_hand = ctx.state.stopped
    if was_scaled_to_zero_by_hand and are_replicas_tuned:
        why = "The Deployment was scaled to 0 outside the operator. Scale it to 1 or more to resume autoscaling."
        return Condition(kind, False, Reason.SCALED_TO_ZERO, why)
    if ctx.is_paused:
        return Condition(kind, False, Reason.PAUSED, "Tuning is paused. Set spec.paused to false to resume.")

    # If neither the operator, `spec.replicas` nor another controller sets the count, the user is told that it stays.
    spec_sets_count = ctx.state.manual_takes_precedence
    other_controller_sets_count = ctx.target.conflict
    is_count_managed = are_replicas_tuned or spec_sets_count or other_controller_sets_count
    note_on_count = "" if is_count_managed else " The replica count changes only when spec.replicas changes."
    modes = policy.modes.values()
    if Mode.AUTO not in modes:
        reason = Reason.RECOMMEND_ONLY if Mode.RECOMMEND in modes else Reason.SWITCHED_OFF
        return Condition(kind, False, reason, f"No setting is in Auto mode.{note_on_count}")

    if proposal.settings.replicas == 0:
        if wakes_on_demand(ctx):
            return _scaling_active_while_idle(ctx)
        if are_replicas_tuned:  # Nothing would wake the service, so only a schedule can have allowed zero.
            why = "The idle service is scaled to zero, as a schedule allows."
            return Condition(kind, False, Reason.SCALED_TO_ZERO, why)

    # Missing metrics are no problem if the service sleeps or has only just woken up.
    if ctx.is_load_unknown and not sleep.is_unscraped(ctx):
        return Condition(kind, False, Reason.HOLDING_UNKNOWN, "Load metrics are missing, so capacity is not reduced.")
    return Condition(kind, True, Reason.SIGNALS_FRESH, f"Settings in Auto mode are tuned from metrics.{note_on_count}")


def _scaling_active_while_idle(ctx: DecisionContext) -> Condition:
    """Return the ScalingActive condition of a service without pods that a request or a message should start."""
    kind = ConditionType.SCALING_ACTIVE
    if ctx.policy.replicas.sleep is not None:
        return Condition(kind, True, Reason.IDLE, "The service has no pods until a request arrives.")
    if not queue.has_lower_bound(ctx.policy, ctx.observation):
        why = "The queue's metrics are missing, so a message would not start a pod."
        return Condition(kind, False, Reason.HOLDING_UNKNOWN, why)
    return Condition(kind, True, Reason.IDLE, "The service has no pods until a message arrives in its queue.")


def _scaling_limited(ctx: DecisionContext, proposal: Proposal, state: ControllerState) -> Condition:
    """Return the ScalingLimited condition, which says whether something that the user can change restricts scaling.

    A lasting cause comes first. Otherwise the condition names the constraint of the highest priority that has changed a
    value in this decision and is marked as `reported`. Routine delays, such as the stabilization window, are not
    marked.
    """
    kind = ConditionType.SCALING_LIMITED
    cause = _persistent_cause(ctx, state)
    if cause is not None:
        return Condition(kind, True, cause.reason, cause.message)
    # A constraint that was applied later has the higher priority.
    for constraint in reversed(proposal.applied_constraints):
        if constraint.reported:
            return Condition(kind, True, constraint.cause.reason, constraint.condition)
    why = "No maximum or policy limits scaling. If there are more pods than expected, `agentscaler explain` shows why."
    return Condition(kind, False, Reason.WITHIN_RANGE, why)


def _persistent_cause(ctx: DecisionContext, state: ControllerState) -> Cause | None:
    """Return a cause that is reported for as long as it exists, even if it changes no value in this decision."""
    if is_above_assumed_maximum(ctx):
        # The workload has more replicas than the default maximum, and the user has stated no other.
        return Cause.UNSTATED_MAXIMUM
    if state.pending_replica_request is not None:
        # The user has asked for fewer pods that keep state in memory, and the load does not allow that yet.
        return Cause.NAMED_SIZE
    if bottleneck.is_shared(ctx):
        return Cause.SHARED_BOTTLENECK
    if is_sized_above_objective(ctx):
        # The memory objective leaves runs so little room that a full pod is allowed to exceed it.
        return Cause.FIXED_MEMORY
    if ctx.bytes_above_objective:
        # A pod exceeds the objective now. Its memory is *fixed* if fewer workers would not change that.
        return Cause.FIXED_MEMORY if is_memory_fixed(ctx) else Cause.MEMORY_PRESSURE
    return None


def _uneven_load(ctx: DecisionContext) -> Condition:
    """Return the UnevenLoad condition."""
    kind = ConditionType.UNEVEN_LOAD
    if ctx.state.routing.uneven:
        why = (
            "Runs stay queued at some pods while other pods are idle, so more pods would not help. "
            "Clients probably keep their connections, or the Service has session affinity. "
            "Limit the lifetime of client connections, turn session affinity off, "
            "or use a load balancer that balances requests instead of connections."
        )
        return Condition(kind, True, Reason.PINNED_CLIENTS, why)
    return Condition(kind, False, Reason.BALANCED, "No pod has a persistent queue while other pods are idle.")


def _stalled(ctx: DecisionContext) -> Condition | None:
    """Return the Stalled condition if pods do not start or a schedule is invalid, else None."""
    pod = blocking_pod(ctx)
    if pod:
        why = f"Requested pods are not becoming ready ({pod.problem_kind}). Run `kubectl describe pod` for details."
        return Condition(ConditionType.STALLED, True, Reason.PODS_NOT_COMING, why)
    schedule_error = unknown_zone(ctx.policy)
    if schedule_error:
        return Condition(ConditionType.STALLED, True, Reason.INVALID_SCHEDULE, schedule_error)
    return None
