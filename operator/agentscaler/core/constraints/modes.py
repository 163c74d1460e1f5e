"""Which of the recommended settings does the operator apply?

This is the last step of a decision. The *recommendation* is the value that the operator has computed for a setting, and
the *live* value is the one that is applied now. The user gives each setting a *mode*. A setting in Auto mode gets the
recommendation. In Recommend and Off mode, it gets the value that the user has stated, or else keeps its live value.

A *conflict* means that another controller, such as an HPA, also writes the replica count. It overrides the recommended
replicas too.

Example: a service has 5 replicas, and the load needs 8. In Auto mode, it gets 8. In Recommend mode, it keeps 5, and the
status reports 8.

Invariant: switching a mode to Off under load keeps the capacity that serves the load, unless the user states a value.
"""

from __future__ import annotations

from collections.abc import Iterator

from agentscaler.core.constraints.causes import Cause
from agentscaler.core.constraints.ranges import map_values
from agentscaler.core.estimators.demand import sleep
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.decision import BindingConstraint
from agentscaler.core.model.policy import Mode, Range
from agentscaler.core.model.settings import SettingName, Settings, size_of
from agentscaler.core.model.values import replace


def apply_modes(ctx: DecisionContext, recommended: Settings) -> Settings:
    """Return the settings to apply."""
    policy = ctx.policy
    live = ctx.live
    if ctx.is_stopped:
        # The user has scaled the service to zero.
        # The pods stay if another autoscaler or an older AgentDeployment controls the same workload.
        # `may_grow` marks the milder conflicts, in which the operator may still scale out, or stop the service.
        is_controlled_by_another = ctx.target.conflict and not ctx.target.may_grow
        return live if is_controlled_by_another else replace(live, replicas=0)

    workers = recommended.workers
    if policy.workers.mode is not Mode.AUTO:
        workers = policy.workers.initial or _capped(live.workers, policy.workers.max)
    cache = recommended.cache
    if policy.cache.mode is not Mode.AUTO:
        cache = map_values(live.cache, policy.cache, _initial_or_live)
    breaker = recommended.breaker
    if policy.breaker.mode is not Mode.AUTO:
        breaker = map_values(live.breaker, policy.breaker, _initial_or_live)
    replicas = _replicas_to_apply(ctx, recommended.replicas)
    return replace(recommended, replicas=replicas, workers=workers, cache=cache, breaker=breaker)


def _replicas_to_apply(ctx: DecisionContext, recommended: int) -> int:
    """Return the replica count that the mode, a pause and a conflict allow."""
    policy = ctx.policy.replicas
    live = ctx.live.replicas
    if policy.mode is not Mode.AUTO:
        # `manual` is `spec.replicas`. It applies only if the user wrote it, and not if it is a default or a leftover.
        replicas = policy.manual if ctx.state.manual_takes_precedence else live
    elif ctx.is_paused:
        # A pause freezes the count, but the user's bounds still apply.
        replicas = min(max(live, policy.min), policy.max)
    else:
        replicas = recommended

    if ctx.target.conflict:
        # Another controller also sets the count. Never scale in, and scale out only if the conflict allows it.
        replicas = max(replicas, live) if ctx.target.may_grow else live
    may_have_pods = policy.max != 0  # A schedule can set the maximum to zero.
    if replicas == 0 and may_have_pods and _must_end_sleep(ctx):
        return 1
    return replicas


def _must_end_sleep(ctx: DecisionContext) -> bool:
    """Return whether a sleeping service must get a pod now, because the operator could not start one later.

    A service *sleeps* if the operator has removed its last pod, and will start one when a request arrives. A pause,
    another mode or a conflict can take that ability from the operator. Requests would then never be served.

    Another autoscaler is no substitute, because an HPA does nothing while a workload has zero replicas. However, if the
    other controller has itself removed the last pod, the service stays at zero.
    """
    last_settings = ctx.state.settings
    last_decision_kept_pods = last_settings is not None and last_settings.replicas > 0
    is_scaled_to_zero_by_another = ctx.target.conflict and last_decision_kept_pods
    # The standby is the gate without an agent that parks the requests of a sleeping service.
    is_asleep = sleep.standby(ctx).is_running or ctx.target.put_to_sleep
    return is_asleep and not sleep.may_wake(ctx) and not is_scaled_to_zero_by_another


def _initial_or_live(bounds: Range, live_value: int | None) -> int | None:
    """Return the value for a field of the cache or the breaker outside Auto mode: `initial`, or else its live value."""
    return _capped(live_value, bounds.max) if bounds.initial is None else bounds.initial


def _capped(live_value: int | None, maximum: int) -> int | None:
    """Apply the user's maximum, which applies in every mode, to a value that may be unset."""
    return min(live_value, maximum) if live_value else live_value


def manual_overrides(
    ctx: DecisionContext, recommended: Settings, applied: Settings, binding_constraints: tuple[BindingConstraint, ...]
) -> Iterator[BindingConstraint]:
    """Yield the modes and the conflict that keep the replicas or the workers from following the recommendation.

    A mode or a conflict overrides all other bounds on a setting. The user is therefore told about it even if one of the
    `binding_constraints`, the bounds that have determined the recommendation, happens to give the same value.
    """
    modes = {SettingName.REPLICAS: ctx.policy.replicas.mode, SettingName.WORKERS: ctx.policy.workers.mode}
    for setting, mode in modes.items():
        if mode is not Mode.AUTO:
            cause = Cause.MODE
        elif setting is SettingName.REPLICAS and ctx.target.conflict:
            cause = Cause.OTHER_WRITER
        else:
            continue
        value = size_of(applied, setting)
        is_constrained = any(constraint.setting is setting for constraint in binding_constraints)
        if value is not None and (is_constrained or value != size_of(recommended, setting)):
            yield BindingConstraint(setting, cause.label, value, cause.reason, cause.clause.format(mode=mode))
