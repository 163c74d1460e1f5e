"""When may a service without requests have no pods, and when must its standby run?

A service that *sleeps* has no pods. In their place runs the *standby*, a gate without an agent. The standby *parks* the
requests that arrive in the meantime: it keeps their connections open, and forwards them once a pod is ready. It also
reports them, so that the operator starts pods, or *wakes* the service.

    awake -> idle: start the standby -> overlap -> asleep -> request: start pods -> overlap -> stop the standby

Load balancers learn of a new pod with a delay. The standby and the pods are therefore both ready for a while, the
*overlap*, before either stops. No phase is stored. Each follows from the live state, so the operator can restart in any
of them.

`sleep_conditions` reports the result in the status.

Invariant: a service is without pods only while a ready standby would park a request and report it.

Example: a service may sleep after 600 s without use. At that time the standby starts. If it is ready 5 s later and the
service stays idle, the last pod may be removed after the overlap of 30 s, at 635 s. A request later starts a pod, and
the standby stops 30 s after that pod is ready.
"""

from __future__ import annotations

from typing import Final

from agentscaler.core.estimators.demand.queue import is_waking
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.observation import Health, SignalName
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.target import Standby

OVERLAP_SECONDS: Final = 30
"""The shortest time for which the standby and the pods are both ready, so that load balancers know the new endpoint
before the old one stops. The user can set a longer time for a slow load balancer."""
_NO_STANDBY: Final = Standby()
"""The state of a standby that does not run, and has neither a parked request nor a problem."""


def standby(ctx: DecisionContext) -> Standby:
    """Return the state of the standby. A service without one gets that of a standby that does not run."""
    return ctx.target.standby or _NO_STANDBY


def _has_request(ctx: DecisionContext) -> bool:
    """Return whether the standby reports a request that has found no pod."""
    return bool(standby(ctx).request)


# When the last pod may be removed


def is_idle(ctx: DecisionContext) -> bool:
    """Return whether complete metrics show that the service has been unused for long enough to sleep."""
    policy = ctx.policy.replicas.sleep
    if policy is None or _has_request(ctx) or ctx.knowledge is not Knowledge.KNOWN:
        return False
    has_no_runs = ctx.work is not None and not ctx.work.load
    return has_no_runs and ctx.amount(SignalName.IDLE_TIME) >= policy.idle_seconds


def needs_no_pods(ctx: DecisionContext) -> bool:
    """Return whether the service is idle, or asleep with no request."""
    is_asleep = ctx.policy.replicas.sleep is not None and not ctx.current.replicas
    return (is_asleep and not _has_request(ctx)) or is_idle(ctx)


def standby_can_take_over(ctx: DecisionContext) -> bool:
    """Return whether the standby can take the place of the pods now, so that the last pod may be removed."""
    policy = ctx.policy.replicas.sleep
    state = standby(ctx)
    if policy is None or state.ready_at is None or not may_wake(ctx):
        return False
    if not ctx.target.replicas:  # The service sleeps already.
        return True

    # `is_idle` uses Prometheus, whose samples are seconds old and can miss a request that has just arrived. This idle
    # time is read directly from the gates.
    is_still_idle = (state.idle_seconds or 0.0) >= policy.idle_seconds
    # A pod that is not ready gets no requests, so a broken service looks idle too. It must not go to sleep for that.
    has_working_pod = ctx.target.ready_replicas > 0
    has_overlapped = ctx.now - state.ready_at >= _overlap_seconds(ctx)
    return is_still_idle and has_working_pod and has_overlapped


def obstacle(ctx: DecisionContext) -> str:
    """Return why the service must keep a pod, with the remedy, or an empty string."""
    why_standby_cannot_wake = standby(ctx).problem
    return _obstacle_before_standby_starts(ctx) or why_standby_cannot_wake


def _obstacle_before_standby_starts(ctx: DecisionContext) -> str:
    """Return an obstacle that makes it pointless or harmful to start the standby, or an empty string."""
    target = ctx.target
    if ctx.policy.state_in_memory:
        return "The pods keep state in memory. If they do not, remove spec.statefulness."
    # Such a gate only forwards the agent's provider calls, and has no port for requests.
    if target.worker_gate:
        return "The gate receives no requests. Set spec.gate.port, or scale on a queue with externalDemand."
    if ctx.amount(SignalName.BYPASSING):
        return "Clients bypass the gate, so their requests would not wake the service. See the Bypassed condition."

    # Gates that export no idle time could never show that the service is unused. Check that only while there are pods:
    # after the last pod has left, this metric can disappear before the other metrics do.
    pods_have_metrics = target.replicas and ctx.knowledge is Knowledge.KNOWN
    if pods_have_metrics and ctx.observation.signal(SignalName.IDLE_TIME).health is Health.EMPTY:
        return "Prometheus has no agent_idle_seconds from the gates. Update their image, and do not drop that metric."

    # Old pods alone do not prove a rollout, because a pod that terminates after a scale-in can count as an old one. A
    # rollout also lacks some of its new pods.
    is_rolling_out = target.old_ready_replicas and target.ready_replicas < target.replicas
    if standby(ctx).has_new_template or is_rolling_out:
        return "A changed pod template must run a ready pod first. If this persists, run `kubectl rollout status`."
    return _harm_of_standby(ctx)


def _harm_of_standby(ctx: DecisionContext) -> str:
    """Return why a standby would do harm, or an empty string.

    For example, a PodDisruptionBudget may count the standby as a pod of the agent.
    """
    return standby(ctx).clash


# When the standby runs


def may_wake(ctx: DecisionContext) -> bool:
    """Return whether the user, and any other controller of the workload, lets the operator start pods."""
    replicas = ctx.policy.replicas
    is_forbidden_by_user = ctx.policy.paused_scale_out or ctx.is_stopped
    # In a conflict, another controller also sets the replicas. `may_grow` says that the operator still scales out.
    is_left_to_other_controller = ctx.target.conflict and not ctx.target.may_grow
    may_scale_out = replicas.mode is Mode.AUTO and replicas.max > 0
    return may_scale_out and not (is_forbidden_by_user or is_left_to_other_controller)


def needs_standby(ctx: DecisionContext, replicas: int) -> bool:
    """Return whether the standby must run, given the replicas that the operator has just decided on."""
    if not replicas:
        return ctx.policy.replicas.sleep is not None and may_wake(ctx)
    # The first pod lacks a quota or a node. Stopping the standby may free what that pod needs.
    if standby(ctx).may_block_pod:
        return False
    is_falling_asleep = is_idle(ctx) and _may_sleep(ctx)
    return is_falling_asleep or _is_still_needed_after_wake(ctx, replicas)


def _may_sleep(ctx: DecisionContext) -> bool:
    """Return whether the last pod could be removed, and a pod started again later."""
    must_keep_pod = ctx.policy.replicas.min > 0 or ctx.policy.paused_scale_in or ctx.target.conflict
    return may_wake(ctx) and not must_keep_pod and not _obstacle_before_standby_starts(ctx)


def _is_still_needed_after_wake(ctx: DecisionContext, replicas: int) -> bool:
    """Return whether a running standby has to stay, because too few pods have been ready for a whole overlap.

    For example, the service wakes with 3 pods, which are ready at 12:00:00, 12:00:10 and 12:00:40. If the standby has
    no more parked requests, it stops 30 s after the first pod, at 12:00:30. If it still has some, it stays until 30 s
    after the last pod at most.
    """
    if not standby(ctx).is_running:
        return False
    api_server_is_unreadable = ctx.target.remembered
    if api_server_is_unreadable:  # The pods that were last seen ready may be gone, so the standby stays.
        return True

    overlap_seconds = 0 if _harm_of_standby(ctx) else _overlap_seconds(ctx)  # A harmful standby gets no overlap.
    ready_by = ctx.now - overlap_seconds
    overlapped_pods = sum(pod.ready_at is not None and pod.ready_at <= ready_by for pod in ctx.target.pods)
    # Parked requests may be waiting for further pods, so the standby then stays until all pods have overlapped with it.
    # It stops after that even if it still has parked requests. Such a standby evidently cannot reach the pods, and
    # would keep failing the requests that the load balancer sends to it.
    required_pods = replicas if _has_request(ctx) else 1
    return overlapped_pods < required_pods


def _overlap_seconds(ctx: DecisionContext) -> int:
    """Return how long the standby and the pods both have to be ready."""
    policy = ctx.policy.replicas.sleep
    return max(OVERLAP_SECONDS, policy.drain_seconds if policy is not None else 0)


# When no metrics are expected


def is_unscraped(ctx: DecisionContext) -> bool:
    """Return whether metrics may be missing because the service sleeps, or its first pods have only just started."""
    if ctx.policy.replicas.sleep is None:
        return False
    return not ctx.target.replicas or is_waking(ctx.target.replicas, ctx.state, ctx.now)
