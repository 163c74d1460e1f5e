"""How does the user's edit of `spec.tuning` reach a cache or a circuit breaker that the operator has already tuned?

The user gives each tuned value a `min`, a `max` and optionally an `initial` value. An edit of these applies at once,
and tuning continues from the result. The operator remembers the `initial` values that the last decision has seen. A
changed `initial` therefore applies only once, and does not undo later tuning.

Example: the cache has grown to 256 MiB. If the user changes `initial` to 64 MiB, the cache gets 64 MiB and may grow
again. If the user lowers `max` to 128 MiB instead, it gets 128 MiB.
"""

from __future__ import annotations

from typing import NamedTuple

from agentscaler.api.conditions import Reason
from agentscaler.core.constraints.ranges import map_values
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.policy import Mode, Policy, Range
from agentscaler.core.model.settings import Breaker, Cache, SettingName
from agentscaler.core.model.state import InitialValues
from agentscaler.core.model.values import replace
from agentscaler.core.sizing.proposal import Proposal


class _Field(NamedTuple):
    """One value that the user can edit. `Policy`, `Settings` and `InitialValues` all have it at `group.name`."""

    setting: SettingName
    group: str
    name: str
    spec_path: str
    """Its path below `spec.tuning`, for messages."""


class _Edit(NamedTuple):
    """The new value of a field, and what the user has changed."""

    value: int
    reason: Reason
    description: str


_FIELDS = (
    _Field(SettingName.CACHE, "cache", "max_bytes", "cache"),
    _Field(SettingName.CACHE, "cache", "ttl_seconds", "cache.ttlSeconds"),
    _Field(
        SettingName.CIRCUIT_BREAKER,
        "breaker",
        "failure_rate_threshold_percent",
        "circuitBreaker.failureRateThresholdPercent",
    ),
    _Field(
        SettingName.CIRCUIT_BREAKER,
        "breaker",
        "wait_duration_in_open_state_seconds",
        "circuitBreaker.waitDurationInOpenStateSeconds",
    ),
)
"""The values of the cache and the circuit breaker whose initial value a user can edit in the spec."""


def initial_values(ctx: DecisionContext) -> InitialValues | None:
    """Return the `initial` values that the next decision compares the spec with.

    While tuning is paused or the user has scaled the service to zero, these are the old values. An edit from that time
    then still counts as new when tuning resumes.
    """
    if ctx.is_paused or ctx.is_stopped:
        return ctx.state.initial
    cache = map_values(Cache(), ctx.policy.cache, lambda bounds, _: bounds.initial)
    breaker = map_values(Breaker(), ctx.policy.breaker, lambda bounds, _: bounds.initial)
    return InitialValues(cache, breaker)


def apply_edits(ctx: DecisionContext, proposal: Proposal) -> Proposal:
    """Apply each changed initial value, and each bound that excludes the current value."""
    new_initial = initial_values(ctx) or InitialValues(Cache(), Breaker())
    old_initial = ctx.state.initial or new_initial  # Before the first decision, nothing counts as changed.
    for field in _FIELDS:
        bounds = _bounds_unless_off(ctx.policy, field)
        group = getattr(proposal.settings, field.group)
        value = getattr(group, field.name)
        if bounds is None or value is None:  # The field is not tuned, or has yet to get its first value.
            continue
        edit = _find_edit(value, bounds, _initial_value(old_initial, field), _initial_value(new_initial, field))
        if edit is not None:
            edited_group = replace(group, **{field.name: edit.value})
            why = f"spec.tuning.{field.spec_path} {edit.description}"
            proposal = proposal.set("edit", field.setting, edited_group, edit.reason, why)
    return proposal


def _find_edit(value: int, bounds: Range, old_initial: int | None, new_initial: int | None) -> _Edit | None:
    """Return the edit that changes a field with this current value, or None if there is none."""
    if new_initial is not None and new_initial != old_initial:
        return _Edit(new_initial, Reason.MANUAL, "has a new initial value")
    if value > bounds.max:
        return _Edit(bounds.max, Reason.BOUNDED_MAX, "has a lower maximum")
    if value < bounds.min:
        return _Edit(bounds.min, Reason.BOUNDED_MIN, "has a higher minimum")
    return None


def _bounds_unless_off(policy: Policy, field: _Field) -> Range | None:
    """Return the user's range for a field, or None if it has none or its setting is in Off mode."""
    group = getattr(policy, field.group)
    bounds: Range | None = getattr(group, field.name)
    return None if group.mode is Mode.OFF else bounds


def _initial_value(values: InitialValues, field: _Field) -> int | None:
    value: int | None = getattr(getattr(values, field.group), field.name)
    return value
