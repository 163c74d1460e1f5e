"""A *proposal* is a decision in progress: the settings chosen so far, with the reason for each change.

`decide` passes one proposal through all sizing functions. Each function sets the value that the load needs. Then
`apply_limits` applies the *limits*, which are lower or upper bounds with a cause that the user is shown. The *binding
limit* is the one that has determined the final value. `agentscaler explain` prints it.

Example: the load needs 3 replicas, stabilization keeps 8, and the user's maximum is 6. `apply_limits` moves the value
from 3 to 8 and then to 6, because the later limit wins. It records the maximum as the binding limit, and stabilization
as the limit that would bind without it.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from math import ceil
from typing import NamedTuple

from agentscaler.api.conditions import Reason
from agentscaler.core.constraints.behavior import REPLICA_COUNT_BOUND
from agentscaler.core.constraints.constraint import Limit
from agentscaler.core.model.decision import Basis, BindingLimit, Step
from agentscaler.core.model.settings import Breaker, Cache, SettingName, Settings, describe, size_of, with_value
from agentscaler.core.model.values import replace
from agentscaler.core.sizing.rules import Rule

ROUNDING_ERROR = 1e-9
"""The floating-point error, in replicas, that is ignored. Otherwise 3.0000000000000004 would round up to 4 replicas."""


@dataclass(frozen=True)
class Proposal:
    """The settings proposed so far, and the steps that led to them."""

    settings: Settings
    steps: tuple[Step, ...] = ()
    """Every change to `settings`, oldest first. The summary and `explain` are built from them."""
    needed: int | None = None
    """The replicas that the load needs before any limit applies; None if that is unknown."""
    basis: Basis | None = None
    """The rule that has proposed the replicas, with its explanation."""
    limits: tuple[Limit, ...] = ()
    """Limits from the sizing functions, such as stabilization. Those of `constraints.guards` override them."""
    binding_limits: tuple[BindingLimit, ...] = ()
    """For each setting, the limit that determined its value, followed by those that would do so without it."""
    applied_limits: tuple[Limit, ...] = ()
    """The limits that have changed a setting, even if a later limit changed it again. The placeholder `before` of each
    is the value that it has changed."""
    leaving_pod: str | None = None
    """The leaking pod that this scale-in is to remove, instead of the idlest one."""

    def is_edited(self, setting: SettingName) -> bool:
        """Return whether this decision applies the user's edit of a setting.

        Such a setting is not tuned in the same decision, because that would hide the edit's value and its reason.
        """
        return any(step.rule == "edit" and step.setting is setting for step in self.steps)

    def set(
        self, rule: str, setting: SettingName, value: int | Cache | Breaker, reason: Reason, message: str
    ) -> Proposal:
        """Return the proposal with a new value for one setting, and a step that explains it if the value differs.

        `agentscaler explain` prints the step with its `rule`, a short label such as `plan`, and its `message`.
        """
        settings = with_value(self.settings, setting, value)
        if settings == self.settings:
            return self
        step = Step(rule, setting, describe(self.settings, setting), describe(settings, setting), reason, message)
        return replace(self, settings=settings, steps=(*self.steps, step))

    def set_replicas(self, label: str, rule: Rule, replicas: int, reason: Reason, message: str) -> Proposal:
        """Return the proposal with the replicas that a rule asks for. `label` is that of the step, as in `set`."""
        with_basis = replace(self, basis=Basis(rule.label, message))
        return with_basis.set(label, SettingName.REPLICAS, replicas, reason, message)


class _Clamp(NamedTuple):
    """A limit that changed a value, and the value after it."""

    limit: Limit
    value: int


def replicas_for(runs: float, runs_per_pod: float, minimum: int = 1) -> int:
    """Return the replicas that hold this many runs, rounded up. Even an infinite load gives a finite count."""
    exact_replicas = min(runs / runs_per_pod, REPLICA_COUNT_BOUND)
    return max(ceil(exact_replicas - ROUNDING_ERROR), minimum)


def apply_limits(proposal: Proposal, setting: SettingName, limits: tuple[Limit, ...]) -> Proposal:
    """Return the proposal with one setting clamped to its own limits, and then to `limits`. A later limit wins."""
    proposed_value = size_of(proposal.settings, setting)
    if proposed_value is None:
        return proposal
    setting_limits = [limit for limit in (*proposal.limits, *limits) if limit.setting is setting]
    clamps = list(_clamps(proposed_value, setting_limits))
    if not clamps:
        return proposal
    applied_limits = list(proposal.applied_limits)
    for limit, value in clamps:
        before = size_of(proposal.settings, setting)
        applied_limits.append(limit._replace(numbers={**limit.numbers, "before": before}))
        proposal = proposal.set(limit.cause.label, setting, value, limit.cause.reason, limit.why)
    return replace(
        proposal,
        binding_limits=(*proposal.binding_limits, *_binding_limits(proposed_value, setting_limits, clamps)),
        applied_limits=tuple(applied_limits),
    )


def _clamps(value: int, limits: list[Limit]) -> Iterator[_Clamp]:
    """Apply the limits in order, and yield each one that changes the value."""
    for limit in limits:
        if limit.min is not None and value < limit.min:
            value = limit.min
            yield _Clamp(limit, value)
        if limit.max is not None and value > limit.max:
            value = limit.max
            yield _Clamp(limit, value)


def _binding_limits(proposed_value: int, limits: list[Limit], clamps: list[_Clamp]) -> Iterator[BindingLimit]:
    """Yield the binding limit, then the limit that would bind without it, and so on until none is left.

    The user thus sees in advance what would hold the setting next. In the module's example, raising the maximum of 6
    would give 8 replicas and not 3, because stabilization would then bind.
    """
    # A limit binds only while the final value differs from the proposed one. Two limits can cancel each other out.
    while clamps and clamps[-1].value != proposed_value:
        last_clamp = clamps[-1]
        binding = _strongest_limit(proposed_value, limits, last_clamp)
        yield BindingLimit(binding.setting, binding.cause.label, last_clamp.value, binding.cause.reason, binding.why)
        limits = [limit for limit in limits if limit.cause is not binding.cause]
        clamps = list(_clamps(proposed_value, limits))


def _strongest_limit(proposed_value: int, limits: list[Limit], clamp: _Clamp) -> Limit:
    """Return the limit of the highest priority that gives the same value as `clamp`.

    If a stabilization window and a pause both keep 5 replicas, the user should read about the pause. Otherwise they
    would wait in vain for the window to end.
    """
    was_raised = clamp.value > proposed_value
    for limit in reversed(limits):
        bound = limit.min if was_raised else limit.max
        if limit is clamp.limit or bound == clamp.value:
            return limit
    return clamp.limit
