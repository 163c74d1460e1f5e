"""A *proposal* is a decision in progress: the settings chosen so far, with the reason for each change.

`decide` passes one proposal through all sizing functions. Each function sets the value that the load needs. Then
`apply_constraints` applies the *constraints*, which are lower or upper bounds with a cause that the user is shown. The
*binding constraint* is the one that has determined the final value. `agentscaler explain` prints it.

Example: the load needs 3 replicas, stabilization keeps 8, and the user's maximum is 6. `apply_constraints` moves the
value from 3 to 8 and then to 6, because the later constraint wins. It records the maximum as the binding constraint,
and stabilization as the constraint that would bind without it.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from math import ceil
from typing import NamedTuple

from agentscaler.api.conditions import Reason
from agentscaler.core.constraints.behavior import REPLICA_COUNT_BOUND
from agentscaler.core.constraints.constraint import Constraint
from agentscaler.core.model.decision import Basis, BindingConstraint, Step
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
    """The replicas that the load needs before any constraint applies; None if that is unknown."""
    basis: Basis | None = None
    """The rule that has proposed the replicas, with its explanation."""
    constraints: tuple[Constraint, ...] = ()
    """Constraints from the sizing functions, such as stabilization. Those of `constraints.guards` override them."""
    binding_constraints: tuple[BindingConstraint, ...] = ()
    """For each setting, the constraint that determined its value, followed by those that would do so without it."""
    applied_constraints: tuple[Constraint, ...] = ()
    """The constraints that have changed a setting, even if a later one changed it again. The placeholder `before` of
    each is the value that it has changed."""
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
    """A constraint that changed a value, and the value after it."""

    constraint: Constraint
    value: int


def replicas_for(runs: float, runs_per_pod: float, minimum: int = 1) -> int:
    """Return the replicas that have room for this many runs, rounded up. Even an infinite load gives a finite count."""
    exact_replicas = min(runs / runs_per_pod, REPLICA_COUNT_BOUND)
    return max(ceil(exact_replicas - ROUNDING_ERROR), minimum)


def apply_constraints(proposal: Proposal, setting: SettingName, constraints: tuple[Constraint, ...]) -> Proposal:
    """Return the proposal with one setting clamped to its own constraints, and then to `constraints`.

    A later constraint wins.
    """
    proposed_value = size_of(proposal.settings, setting)
    if proposed_value is None:
        return proposal
    setting_constraints = [
        constraint for constraint in (*proposal.constraints, *constraints) if constraint.setting is setting
    ]
    clamps = list(_clamps(proposed_value, setting_constraints))
    if not clamps:
        return proposal
    applied_constraints = list(proposal.applied_constraints)
    for constraint, value in clamps:
        before = size_of(proposal.settings, setting)
        applied_constraints.append(constraint._replace(numbers={**constraint.numbers, "before": before}))
        proposal = proposal.set(constraint.cause.label, setting, value, constraint.cause.reason, constraint.why)
    return replace(
        proposal,
        binding_constraints=(
            *proposal.binding_constraints,
            *_binding_constraints(proposed_value, setting_constraints, clamps),
        ),
        applied_constraints=tuple(applied_constraints),
    )


def _clamps(value: int, constraints: list[Constraint]) -> Iterator[_Clamp]:
    """Apply the constraints in order, and yield each one that changes the value."""
    for constraint in constraints:
        if constraint.min is not None and value < constraint.min:
            value = constraint.min
            yield _Clamp(constraint, value)
        if constraint.max is not None and value > constraint.max:
            value = constraint.max
            yield _Clamp(constraint, value)


def _binding_constraints(
    proposed_value: int, constraints: list[Constraint], clamps: list[_Clamp]
) -> Iterator[BindingConstraint]:
    """Yield the binding constraint, then the constraint that would bind without it, and so on until none is left.

    The user thus sees in advance what would constrain the setting next. In the module's example, raising the maximum of
    6 would give 8 replicas and not 3, because stabilization would then bind.
    """
    # A constraint binds only while the final value differs from the proposed one. Two constraints can cancel each other
    # out.
    while clamps and clamps[-1].value != proposed_value:
        last_clamp = clamps[-1]
        binding = _strongest_constraint(proposed_value, constraints, last_clamp)
        yield BindingConstraint(
            binding.setting, binding.cause.label, last_clamp.value, binding.cause.reason, binding.why
        )
        constraints = [constraint for constraint in constraints if constraint.cause is not binding.cause]
        clamps = list(_clamps(proposed_value, constraints))


def _strongest_constraint(proposed_value: int, constraints: list[Constraint], clamp: _Clamp) -> Constraint:
    """Return the constraint of the highest priority that gives the same value as `clamp`.

    If a stabilization window and a pause both keep 5 replicas, the user should read about the pause. Otherwise they
    would wait in vain for the window to end.
    """
    was_raised = clamp.value > proposed_value
    for constraint in reversed(constraints):
        bound = constraint.min if was_raised else constraint.max
        if constraint is clamp.constraint or bound == clamp.value:
            return constraint
    return clamp.constraint
