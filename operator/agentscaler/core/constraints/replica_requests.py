"""The replica counts that the user sets directly: by `spec.replicas`, or by scaling the workload to zero.

In Auto mode, the operator chooses the replica count. A change of `spec.replicas` is then a *request*: it applies once,
and autoscaling continues from the new count. In the modes Recommend and Off, a `spec.replicas` that the user has
written is applied as is. A workload that the user has scaled to zero by hand is *stopped*, and stays at zero.

In the code, `policy.manual` is the present `spec.replicas`, and `state.manual_replicas` is the last value that the
operator has processed.

Example: a service in Auto mode has 3 pods, and the user changes `spec.replicas` to 10. It gets 10 pods. If the load
does not need them, they stay for one stabilization window.
"""

from __future__ import annotations

from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.policy import Mode, Policy, ReplicaPolicy
from agentscaler.core.model.sample import Sample
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.values import replace


def with_existing_replicas(policy: Policy, replicas: int) -> Policy:
    """Raise a default maximum to the size of an existing workload, so that a mere default removes no pod.

    For example, a user lets the operator scale a Deployment with 30 pods, and states no maximum. The default of 10 must
    not remove 20 of those pods.
    """
    bounds = policy.replicas
    is_maximum_a_default = bounds.assumed_max is not None
    if not is_maximum_a_default or replicas <= bounds.max:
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
        # The stabilization window forgets the earlier replica counts, and keeps the requested one instead.
        state = replace(state, replica_history=(Sample(ctx.now, float(requested)),))
        if requested != ctx.target.replicas:
            # The window also forgets the earlier load, which would otherwise keep the pods that the user wants removed.
            state = replace(state, work=(), slot_history=())
        # A request waits during a pause, and while pods have not yet reported a new number of workers. A request for
        # zero replicas stops the service, and never waits.
        must_wait = ctx.is_paused or ctx.target.workers_pending
        if must_wait and requested != 0:
            return state  # `manual_replicas` stays as it is, so the next decision sees the request again.
        # Pods that keep state in memory are removed only on such a request, so it is remembered until it is met.
        state = replace(state, pending_replica_request=max(requested, policy.min))

    # The API server fills in a default for `spec.replicas`, which must not resize a workload outside Auto mode. The
    # value counts as the user's only if it has changed or, for a new object, differs from that default.
    default_replicas = ReplicaPolicy.manual
    previous_value = default_replicas if state.manual_replicas is None else state.manual_replicas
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
    """Return whether the workload would have pods if the user had not scaled it to zero.

    That is so if the last decision kept pods. Before the first decision, the operator may find an existing workload
    with zero replicas, and has to guess why. It assumes that the user meant it, unless the pods take jobs from a
    broker's queue. For such a workload, zero is the normal idle state that an earlier autoscaler, such as KEDA, leaves
    behind.

    The operator cannot look up who wrote the zero. The API server records no field manager for a zero that is written
    through `/scale`, so KEDA's write looks like that of `kubectl scale`.
    """
    state = ctx.state
    if state.decided_at and state.settings:
        # Settings without a decision time come from an earlier AgentDeployment, and do not count.
        return state.settings.replicas > 0
    return ctx.target.adopted and ctx.policy.replicas.queue is None
