"""Guards that enforce what the user has configured: rate limits, pauses, the restart interval, sleep and bounds.

Example: the load needs 12 replicas, and the service has 4. If a policy in `behavior` allows 4 more pods per minute, the
service gets 8 now. If the user's maximum is 6, it gets 6.

Terms:

- A *guard* is a function that yields *constraints*: lower or upper bounds on a setting, each with a cause that the user
  is shown. Constraints apply after the settings have been sized for the load.
- A service *sleeps* if it has no pods while it is unused. The *standby* is a gate without an agent, which parks new
  requests until a pod has started.
- `behavior` is the HPA's field of that name, which limits how fast the replica count changes.
"""

from __future__ import annotations

from collections.abc import Iterator

from agentscaler.core.constraints.behavior import allowed
from agentscaler.core.constraints.causes import Cause
from agentscaler.core.constraints.constraint import Constraint, no_reduction
from agentscaler.core.constraints.schedules import window
from agentscaler.core.estimators.demand import sleep
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.settings import SettingName, size_of

_BOUNDED_SETTINGS = (SettingName.REPLICAS, SettingName.WORKERS, SettingName.CACHE)
"""The settings that constraints apply to."""


def behavior(ctx: DecisionContext) -> Iterator[Constraint]:
    """Apply the `behavior` policies as the HPA does. Without `behavior` there is no rate limit."""
    rules = ctx.policy.replicas.behavior
    if rules is None:
        return
    minimum = allowed(ctx.current.replicas, rules.scale_down, ctx.state.changes, ctx.now, up=False)
    maximum = allowed(ctx.current.replicas, rules.scale_up, ctx.state.changes, ctx.now, up=True)
    yield Constraint(Cause.BEHAVIOR, min=minimum, numbers={"replicas": minimum}, reported=True)
    yield Constraint(Cause.BEHAVIOR, max=maximum, numbers={"replicas": maximum}, reported=True)


def pause_of_one_direction(ctx: DecisionContext) -> Iterator[Constraint]:
    """Apply a pause of scale-in or of scale-out. The guard for memory has a higher priority and can override it."""
    if ctx.policy.paused_scale_in:
        yield from no_reduction(ctx, Cause.PAUSED_SCALE_IN)
    if ctx.policy.paused_scale_out:
        for setting in _BOUNDED_SETTINGS:
            # The ScalingLimited condition reports replicas and workers that cannot grow, but not a cache.
            is_reported = setting is not SettingName.CACHE
            yield Constraint(
                Cause.PAUSED_SCALE_OUT, max=size_of(ctx.current, setting), setting=setting, reported=is_reported
            )


def restart_interval(ctx: DecisionContext) -> Iterator[Constraint]:
    """Keep the workers until pods may be restarted again.

    Some agents get a new number of workers only through a restart, and the user sets a minimum time between restarts.
    Without this guard, the replicas would be sized for workers that the pods do not have yet.
    """
    next_restart_at = ctx.target.restart_due_at
    if next_restart_at is not None and ctx.now < next_restart_at:
        workers = ctx.current.workers
        yield Constraint(Cause.RESTART_INTERVAL, min=workers, max=workers, setting=SettingName.WORKERS)


def full_pause(ctx: DecisionContext) -> Iterator[Constraint]:
    """Freeze all settings while both directions are paused. This overrides the guard for memory too."""
    if not ctx.is_paused:
        return
    for setting in _BOUNDED_SETTINGS:
        value = size_of(ctx.current, setting)
        yield Constraint(Cause.PAUSED, min=value, max=value, setting=setting)


def reachability(ctx: DecisionContext) -> Iterator[Constraint]:
    """Keep or start one pod of a service that may sleep, so that its requests are always served.

    The service may be without pods only if the standby can take their place, and has no parked request. Like the
    user's minimum, this guard overrides a pause. Otherwise a paused, sleeping service would never answer a request.
    """
    if ctx.policy.replicas.sleep is None:
        return
    is_request_waiting = bool(sleep.standby(ctx).request)
    if is_request_waiting:
        yield Constraint(Cause.HELD_REQUEST, min=1)
    elif sleep.obstacle(ctx):
        yield Constraint(Cause.CANNOT_SLEEP, min=1)
    elif not sleep.standby_can_take_over(ctx):
        yield Constraint(Cause.NO_STANDBY, min=1)


def unstated_maximum(ctx: DecisionContext) -> Iterator[Constraint]:
    """Keep the pods of a workload that is larger than the default maximum, until the user states a maximum.

    For example, an existing Deployment has 30 pods, and the default maximum is 10. If the operator scaled it in to 8 at
    night, it could return only to 10 in the morning.
    """
    if is_above_assumed_maximum(ctx):
        yield Constraint(Cause.UNSTATED_MAXIMUM, min=ctx.current.replicas)


def is_above_assumed_maximum(ctx: DecisionContext) -> bool:
    """Return whether the workload is larger than a maximum that the user has not stated."""
    policy = ctx.policy.replicas
    return policy.mode is Mode.AUTO and policy.assumed_max is not None and ctx.target.replicas > policy.assumed_max


def bounds(ctx: DecisionContext) -> Iterator[Constraint]:
    """Keep every setting within the user's bounds."""
    yield from _replica_bounds(ctx)
    ranges = {SettingName.WORKERS: ctx.policy.workers, SettingName.CACHE: ctx.policy.cache.max_bytes}
    for setting, allowed_range in ranges.items():
        if allowed_range is not None:
            yield Constraint(Cause.MINIMUM, min=allowed_range.min, setting=setting)
            yield Constraint(Cause.MAXIMUM, max=allowed_range.max, setting=setting)


def disabled_hpa(ctx: DecisionContext) -> Iterator[Constraint]:
    """Keep the replicas within the bounds of a disabled HPA, because its controller would undo any other count."""
    if ctx.target.hpa_bounds is None:
        return
    minimum, maximum = ctx.target.hpa_bounds
    if minimum > 1:  # An HPA leaves a workload at zero alone, so its usual minimum of 1 lets a service sleep.
        yield Constraint(Cause.HPA_MINIMUM, min=minimum, reported=True)
    yield Constraint(Cause.HPA_MAXIMUM, max=maximum, reported=True)


def _replica_bounds(ctx: DecisionContext) -> Iterator[Constraint]:
    """Yield the user's minimum and maximum of replicas.

    `policy` already contains the bounds of any active schedule. The schedules are looked up only for their names, which
    the message shows.
    """
    policy = ctx.policy.replicas
    active_window = window(policy, ctx.now)
    if active_window is None:
        yield Constraint(Cause.MINIMUM, min=policy.min)
        yield Constraint(Cause.MAXIMUM, max=policy.max, reported=True)
    else:
        numbers = {"names": ", ".join(active_window.names), "low": policy.min, "high": policy.max}
        yield Constraint(Cause.SCHEDULE, min=policy.min, numbers=numbers)
        yield Constraint(Cause.SCHEDULE, max=policy.max, numbers=numbers, reported=True)
