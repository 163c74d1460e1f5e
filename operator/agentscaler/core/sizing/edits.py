"""Edits of `spec.tuning` for the cache and the breaker. They apply at once, and tuning continues from the result."""

from __future__ import annotations

from agentscaler.api.conditions import Reason
from agentscaler.core.constraints.modes import map_values
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.settings import Breaker, Cache, SettingName
from agentscaler.core.model.state import InitialValues
from agentscaler.core.model.values import replace
from agentscaler.core.sizing.breaker import initial_breaker
from agentscaler.core.sizing.proposal import Proposal

_FIELDS = (
    (SettingName.CACHE, "cache", "max_bytes", ""),
    (SettingName.CACHE, "cache", "ttl_seconds", ".ttlSeconds"),
    (SettingName.CIRCUIT_BREAKER, "breaker", "failure_rate_threshold_percent", ".failureRateThresholdPercent"),
    (SettingName.CIRCUIT_BREAKER, "breaker", "wait_duration_in_open_state_seconds", ".waitDurationInOpenStateSeconds"),
)


def initial_values(ctx: DecisionContext) -> InitialValues | None:
    """Return the initial values that this decision processes. An edit waits while tuning is paused or stopped."""
    if ctx.is_paused or ctx.is_stopped:
        return ctx.state.initial
    cache = map_values(Cache(), ctx.policy.cache, lambda bounds, _: bounds.initial)
    return InitialValues(cache, initial_breaker(ctx.policy.breaker))


def apply_edits(ctx: DecisionContext, proposal: Proposal) -> Proposal:
    """Apply each changed initial value, and each bound that excludes the current value."""
    after = initial_values(ctx) or InitialValues(Cache(), Breaker())
    before = ctx.state.initial or after
    for setting, part, name, path in _FIELDS:
        policy, values = getattr(ctx.policy, part), getattr(proposal.settings, part)
        bounds, value = getattr(policy, name), getattr(values, name)
        if policy.mode is Mode.OFF or bounds is None or value is None:
            continue
        old, new = (getattr(getattr(each, part), name) for each in (before, after))
        if new not in (None, old):
            reason, what = Reason.MANUAL, "has a new initial value"
        elif value > bounds.max:
            new, reason, what = bounds.max, Reason.BOUNDED_MAX, "has a lower maximum"
        elif value < bounds.min:
            new, reason, what = bounds.min, Reason.BOUNDED_MIN, "has a higher minimum"
        else:
            continue
        why = f"spec.tuning.{setting}{path} {what}"
        proposal = proposal.set("edit", setting, replace(values, **{name: new}), reason, why)
    return proposal
