"""Services that sleep: when the last pod may go, when the first must start, and when the standby runs.

Invariant: a service is without pods only while a ready standby would hold a request and report it.

    awake -> idle: start the standby -> overlap -> asleep -> request: start pods -> overlap -> stop the standby

Load balancers learn of a new pod with a delay, so the standby and the pods overlap in both directions. No phase is
stored. Each follows from the live state, so a new leader continues from any of them.
"""

from __future__ import annotations

from typing import Final

from agentscaler.api.conditions import Condition, ConditionType, Reason
from agentscaler.core.estimators.demand.queue import is_waking
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.observation import Health, SignalName
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.target import Standby

OVERLAP_SECONDS: Final = 30
_NO_STANDBY: Final = Standby()


def standby(ctx: DecisionContext) -> Standby:
    """Return the state of the standby."""
    return ctx.target.standby or _NO_STANDBY


def is_idle(ctx: DecisionContext) -> bool:
    """Return whether complete metrics show that the service has been unused for long enough."""
    policy, work = ctx.policy.replicas.sleep, ctx.work
    if policy is None or standby(ctx).request or ctx.knowledge is not Knowledge.KNOWN:
        return False
    return work is not None and not work.load and ctx.amount(SignalName.IDLE_TIME) >= policy.idle_seconds


def needs_no_pods(ctx: DecisionContext) -> bool:
    """Return whether the service is idle, or asleep with no request."""
    is_asleep = ctx.policy.replicas.sleep is not None and not ctx.current.replicas and not standby(ctx).request
    return is_asleep or is_idle(ctx)


def is_covered(ctx: DecisionContext) -> bool:
    """Return whether the standby can stand in for the pods."""
    policy, found = ctx.policy.replicas.sleep, standby(ctx)
    if policy is None or found.ready_at is None or not may_wake(ctx):
        return False
    # The samples in Prometheus are seconds old, so the gates are asked once more.
    is_still_idle = (found.idle_seconds or 0.0) >= policy.idle_seconds
    has_worked = ctx.target.ready_replicas > 0  # The gate of a broken agent is idle too.
    return not ctx.target.replicas or (
        is_still_idle and has_worked and ctx.now - found.ready_at >= _overlap_seconds(ctx)
    )


def obstacle(ctx: DecisionContext) -> str:
    """Return why the service must keep a pod, with the remedy, or an empty string."""
    return _obstacle_in_pods(ctx) or standby(ctx).problem


def _obstacle_in_pods(ctx: DecisionContext) -> str:
    if ctx.policy.state_in_memory:
        return "The pods keep state in memory. If they do not, remove spec.statefulness."
    if ctx.target.worker_gate:
        return "The gate receives no requests. Set spec.gate.port, or scale on a queue with externalDemand."
    if ctx.amount(SignalName.BYPASSING):
        return "Clients bypass the gate, so their requests would not wake the service. See the Bypassed condition."
    # The series of the last pod do not end in all queries at once, so a missing one says nothing without pods.
    has_metrics = ctx.target.replicas and ctx.knowledge is Knowledge.KNOWN
    if has_metrics and ctx.observation.signal(SignalName.IDLE_TIME).health is Health.EMPTY:
        return "Prometheus has no agent_idle_seconds from the gates. Update their image, and do not drop that metric."
    # Just after a scale-in, the pod that is terminating can still count as an old one.
    is_rolling_out = ctx.target.old_ready_replicas and ctx.target.ready_replicas < ctx.target.replicas
    if standby(ctx).has_new_template or is_rolling_out:
        return "A changed pod template must run a ready pod first. If this persists, run `kubectl rollout status`."
    return standby(ctx).clash


def may_wake(ctx: DecisionContext) -> bool:
    """Return whether the user, and any other controller of the workload, lets the operator start pods."""
    replicas, target = ctx.policy.replicas, ctx.target
    is_held = ctx.policy.paused_scale_out or ctx.is_stopped or (target.conflict and not target.may_grow)
    return replicas.mode is Mode.AUTO and replicas.max > 0 and not is_held


def needs_standby(ctx: DecisionContext, replicas: int) -> bool:
    """Return whether the standby must run beside this many pods."""
    found = standby(ctx)
    if not replicas:
        return ctx.policy.replicas.sleep is not None and may_wake(ctx)
    if found.may_block_pod:
        return False
    if is_idle(ctx) and _may_sleep(ctx):
        return True
    before = ctx.now - (0 if found.clash else _overlap_seconds(ctx))
    settled = sum(pod.ready_at is not None and pod.ready_at <= before for pod in ctx.target.pods)
    # Held runs wait for further pods. A standby that still holds requests after that cannot reach the pods, and would
    # keep failing its share of the traffic.
    return found.is_running and (settled < (replicas if found.request else 1) or ctx.target.remembered)


def _may_sleep(ctx: DecisionContext) -> bool:
    is_held = ctx.policy.replicas.min > 0 or ctx.policy.paused_scale_in or ctx.target.conflict
    return may_wake(ctx) and not is_held and not _obstacle_in_pods(ctx)


def _overlap_seconds(ctx: DecisionContext) -> int:
    policy = ctx.policy.replicas.sleep
    return max(OVERLAP_SECONDS, policy.drain_seconds if policy is not None else 0)


def is_unscraped(ctx: DecisionContext) -> bool:
    """Return whether metrics may be missing because the service sleeps, or its first pods have only just started."""
    if ctx.policy.replicas.sleep is None:
        return False
    return not ctx.target.replicas or is_waking(ctx.target.replicas, ctx.state, ctx.now)


def metrics_available(ctx: DecisionContext) -> Condition | None:
    """Return the MetricsAvailable condition while no metrics are expected, else None."""
    if not is_unscraped(ctx) or (ctx.target.replicas and ctx.knowledge is Knowledge.KNOWN):
        return None
    if ctx.target.replicas:
        return Condition(ConditionType.METRICS_AVAILABLE, True, Reason.WAKING, "The new pods are not scraped yet.")
    return Condition(ConditionType.METRICS_AVAILABLE, True, Reason.IDLE, "A service without pods needs no metrics.")


def sleeping(ctx: DecisionContext, replicas: int) -> Condition | None:
    """Return the Sleeping condition for this many pods, or None for a service that neither sleeps nor has a standby."""
    kind, policy = ConditionType.SLEEPING, ctx.policy.replicas.sleep
    if policy is None:
        why = "The service no longer sleeps. Its standby stops once a pod is ready."
        return Condition(kind, False, Reason.AWAKE, why) if standby(ctx).is_running else None
    if not replicas and may_wake(ctx):
        return Condition(kind, True, Reason.IDLE, "The service has no pods until a request arrives.")
    if not replicas:
        why = "Requests do not wake the service, because of spec.replicas, a schedule, the mode or a conflict."
        return Condition(kind, False, Reason.SCALED_TO_ZERO, why)
    if why := standby(ctx).wake_failure or obstacle(ctx):
        return Condition(kind, False, Reason.WAKE_FAILED if standby(ctx).wake_failure else Reason.CANNOT_SLEEP, why)
    if not ctx.target.ready_replicas and is_unscraped(ctx):
        return Condition(kind, False, Reason.WAKING, "The first pod is starting.")
    return Condition(kind, False, Reason.AWAKE, f"The service may sleep after {policy.idle_seconds} s without use.")
