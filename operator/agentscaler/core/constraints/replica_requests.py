"""The replica counts that the user sets directly: by `spec.replicas`, or by scaling the workload to zero.

In Auto mode, a change of `spec.replicas` is a *request*: it applies once, and scaling continues from the new count. In
the other modes, a `spec.replicas` that the user has written is applied as is.

Example: a service in Auto mode has 3 pods, and the user changes `spec.replicas` to 10. It gets 10 pods. If the load
does not need them, they stay for one stabilization window.
"""

from __future__ import annotations

from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.policy import Mode, Policy, ReplicaPolicy
from agentscaler.core.model.state import ControllerState, Sample
from agentscaler.core.model.values import replace


def with_existing_replicas(policy: Policy, replicas: int) -> Policy:
    """Raise a default maximum to the size of an adopted workload, so that a mere default removes no pod."""
    bounds = policy.replicas
    if bounds.assumed_max is None or replicas <= bounds.max:
        return policy
    return replace(policy, replicas=replace(bounds, max=replicas))


def requested_replicas(policy: Policy, state: ControllerState) -> int | None:
    """Return `spec.replicas` if it has changed since the last decision in Auto mode, else None."""
    spec_replicas = policy.replicas.manual
    has_changed = state.manual_replicas is not None and state.manual_replicas != spec_replicas
    return spec_replicas if has_changed and policy.replicas.mode is Mode.AUTO else None


def track_replica_requests(ctx: DecisionContext) -> ControllerState:
    """Record `spec.replicas`, a request that it makes, and whether the workload was scaled to zero by hand."""
    policy = ctx.policy.replicas
    is_stopped = ctx.current.replicas == 0 and (ctx.state.stopped or _would_zero_be_manual(ctx))
    state = replace(ctx.state, stopped=is_stopped)

    requested = requested_replicas(ctx.policy, ctx.state)
    if requested is not None:
        state = replace(state, replica_history=(Sample(ctx.now, float(requested)),))
        if requested != ctx.target.replicas:  # The earlier load must no longer keep pods.
            state = replace(state, work=(), slot_history=())
        must_wait = ctx.is_paused or ctx.target.workers_pending
        if must_wait and requested != 0:
            return state  # `manual_replicas` stays as it is, so the next decision sees the request again.
        state = replace(state, pending_replica_request=max(requested, policy.min))

    # For a new object, any value except the schema's default must have been written by the user.
    previous_value = ReplicaPolicy.manual if state.manual_replicas is None else state.manual_replicas
    is_written_by_user = state.manual_takes_precedence or policy.manual != previous_value
    takes_precedence = policy.mode is not Mode.AUTO and is_written_by_user
    return replace(state, manual_replicas=policy.manual, manual_takes_precedence=takes_precedence)


def _would_zero_be_manual(ctx: DecisionContext) -> bool:
    """Return whether a workload without replicas was scaled to zero by the user, and therefore has to stay there."""
    target = ctx.target
    is_set_by_autoscaler = target.sized_by_us or target.put_to_sleep or target.conflict
    is_zero_allowed = ctx.policy.replicas.min <= 0
    return _should_have_pods(ctx) and not is_zero_allowed and not is_set_by_autoscaler


def _should_have_pods(ctx: DecisionContext) -> bool:
    """Return whether the last decision kept pods. Before the first one, return whether a zero is likely to be meant.

    A workload that is adopted at zero stays there, unless it has a queue: zero is then the normal state that any
    autoscaler leaves behind. The API server records no field manager for a zero that is written through `/scale`, so
    KEDA's looks like that of `kubectl scale`.
    """
    state = ctx.state
    if state.decided_at and state.settings:  # Without a decision, the settings come from an earlier object.
        return state.settings.replicas > 0
    return ctx.target.adopted and ctx.policy.replicas.queue is None
