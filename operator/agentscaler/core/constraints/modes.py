"""The user's direct control over settings: replica requests, modes, and the ranges that no limit overrides."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TypeVar

from agentscaler.core.constraints.causes import Cause
from agentscaler.core.estimators.demand import sleep
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.decision import BindingLimit
from agentscaler.core.model.policy import BreakerPolicy, CachePolicy, Mode, Policy, Range, ReplicaPolicy
from agentscaler.core.model.settings import Breaker, Cache, SettingName, Settings, size_of
from agentscaler.core.model.state import ControllerState, Sample
from agentscaler.core.model.values import replace

_Values = TypeVar("_Values", Cache, Breaker)


def with_existing_replicas(policy: Policy, replicas: int) -> Policy:
    """Raise a default maximum to the size of an adopted workload, because an assumption removes no pod."""
    bounds = policy.replicas
    if bounds.assumed_max is None or replicas <= bounds.max:
        return policy
    return replace(policy, replicas=replace(bounds, max=replicas))


def requested_replicas(policy: Policy, state: ControllerState) -> int | None:
    """Return `spec.replicas` if it changed since the last decision in Auto mode. Scaling restarts from it once."""
    replicas = policy.replicas
    return (
        replicas.manual if replicas.mode is Mode.AUTO and state.manual_replicas not in {None, replicas.manual} else None
    )


def track_replica_requests(ctx: DecisionContext) -> ControllerState:
    """Record `spec.replicas`, and whether the Deployment was scaled to zero by hand.

    Zero counts as manual if the last decision kept pods and no schedule allows zero. A zero that the operator wrote
    does not count, nor one that appears while another autoscaler has the workload. A workload that is adopted at zero
    stays there, unless it has a queue: zero is then the normal state that any autoscaler leaves behind. The API server
    records no field manager for a zero that is written through `/scale`, so KEDA's looks like that of `kubectl scale`.
    """
    state = ctx.state
    policy = ctx.policy.replicas
    target = ctx.target
    requested = requested_replicas(ctx.policy, ctx.state)
    last = state.settings if state.decided_at else None  # without a decision, they come from an earlier object
    had_pods = last.replicas > 0 if last else target.adopted and policy.queue is None
    manual = had_pods and policy.min > 0 and not (target.sized_by_us or target.put_to_sleep or target.conflict)
    stopped = ctx.current.replicas == 0 and (state.stopped or manual)
    state = replace(state, stopped=stopped)
    if requested is not None:
        state = replace(state, needs=(Sample(ctx.now, float(requested)),))
        if requested != target.replicas:  # the earlier load no longer keeps pods
            state = replace(state, work=(), peaks=())
        if requested and (ctx.is_paused or target.workers_pending):
            return state  # the request stays open until it can be applied. A request for zero does not wait.
        state = replace(state, open_order=max(requested, policy.min))
    # For a new object, any value except the schema default must have been written by the user.
    written = policy.manual != (ReplicaPolicy.manual if state.manual_replicas is None else state.manual_replicas)
    takes_precedence = policy.mode is not Mode.AUTO and (state.manual_takes_precedence or written)
    return replace(state, manual_replicas=policy.manual, manual_takes_precedence=takes_precedence)


def apply_modes(ctx: DecisionContext, recommended: Settings) -> Settings:
    """Return the settings to apply: the recommendation in Auto mode, else the user's value, else the live value.

    Switching a mode to Off under load therefore keeps the capacity that serves it.
    The `max` of a pod's setting still applies.
    """
    policy, live = ctx.policy, ctx.live
    if ctx.is_stopped:  # never remove pods that another autoscaler or an older object controls
        return live if ctx.target.conflict and not ctx.target.may_grow else replace(live, replicas=0)
    replicas = (
        min(max(live.replicas, policy.replicas.min), policy.replicas.max) if ctx.is_paused else recommended.replicas
    )
    if policy.replicas.mode is not Mode.AUTO:
        replicas = policy.replicas.manual if ctx.state.manual_takes_precedence else live.replicas
    if ctx.target.conflict:
        # Another controller also sets the count. Never scale in, and scale out only when the conflict allows it.
        replicas = max(replicas, live.replicas) if ctx.target.may_grow else live.replicas
    if not replicas and policy.replicas.max and _ends_sleep(ctx):
        replicas = 1
    kept = live.workers and min(live.workers, policy.workers.max)
    workers = recommended.workers if policy.workers.mode is Mode.AUTO else policy.workers.initial or kept
    cache = recommended.cache if policy.cache.mode is Mode.AUTO else map_values(live.cache, policy.cache, _configured)
    breaker = (
        recommended.breaker
        if policy.breaker.mode is Mode.AUTO
        else map_values(live.breaker, policy.breaker, _configured)
    )
    return replace(recommended, replicas=replicas, workers=workers, cache=cache, breaker=breaker)


def _ends_sleep(ctx: DecisionContext) -> bool:
    """Return whether a sleeping service needs a pod to stay available, because the operator may no longer wake it.

    This also holds in a conflict, because an HPA is inactive at zero. A zero that another controller wrote is kept.
    """
    is_foreign = ctx.target.conflict and ctx.state.settings is not None and ctx.state.settings.replicas > 0
    is_asleep = sleep.standby(ctx).is_running or ctx.target.put_to_sleep
    return is_asleep and not sleep.may_wake(ctx) and not is_foreign


def manual_overrides(
    ctx: DecisionContext, recommended: Settings, settings: Settings, kept: tuple[BindingLimit, ...]
) -> Iterator[BindingLimit]:
    """Yield the conflicts and modes that override all limits, even if a limit in `kept` gives the same value."""
    for setting, mode in (
        (SettingName.REPLICAS, ctx.policy.replicas.mode),
        (SettingName.WORKERS, ctx.policy.workers.mode),
    ):
        manual = mode is not Mode.AUTO or (setting is SettingName.REPLICAS and ctx.target.conflict)
        value, limited = size_of(settings, setting), any(each.knob is setting for each in kept)
        if value is not None and manual and (limited or value != size_of(recommended, setting)):
            cause = Cause.OTHER_WRITER if mode is Mode.AUTO else Cause.MODE
            yield BindingLimit(setting, cause.label, value, cause.reason, cause.clause.format(mode=mode))


def map_values(
    values: _Values, policy: CachePolicy | BreakerPolicy, rule: Callable[[Range, int | None], int | None]
) -> _Values:
    """Apply a rule to each value and the policy's range of the same name. A value without a range becomes None."""
    current = vars(values)
    return replace(
        values,
        **{name: bounds and rule(bounds, current[name]) for name, bounds in vars(policy).items() if name in current},
    )


def clamp_to_ranges(values: _Values, policy: CachePolicy | BreakerPolicy) -> _Values:
    """Return the values clamped to the user's ranges."""
    return map_values(values, policy, lambda bounds, value: None if value is None else bounds.clamped(value))


def _configured(bounds: Range, value: int | None) -> int | None:
    return (value and min(value, bounds.max)) if bounds.initial is None else bounds.initial
