"""A decision in progress: the value that the load needs for each setting, and what the limits make of it."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from math import ceil

from agentscaler.api.conditions import Reason
from agentscaler.core.constraints.behavior import REPLICA_COUNT_BOUND
from agentscaler.core.constraints.limits import Limit
from agentscaler.core.model.decision import BindingLimit, Step
from agentscaler.core.model.settings import Breaker, Cache, SettingName, Settings, describe, size_of, with_value
from agentscaler.core.model.values import replace


@dataclass(frozen=True)
class Proposal:
    """The settings proposed so far, and the steps that led to them."""

    settings: Settings
    steps: tuple[Step, ...] = ()
    needed: int | None = None
    """The replicas that the load needs before any limit applies; None if that is unknown."""
    limits: tuple[Limit, ...] = ()
    """Low-priority limits from the sizing functions. The limits of the guards override them."""
    kept: tuple[BindingLimit, ...] = ()
    limiting: tuple[Limit, ...] = ()
    """The limits that have changed a setting."""
    leaving_pod: str | None = None

    def is_edited(self, setting: SettingName) -> bool:
        """Return whether this decision applies an edit of a setting. Tuning would hide its value and its reason."""
        return any(step.rule == "edit" and step.knob is setting for step in self.steps)

    def set(
        self, rule: str, setting: SettingName, value: int | Cache | Breaker, reason: Reason, message: str
    ) -> Proposal:
        """Return the proposal with a new value for one setting, and a step that explains it if the value differs."""
        settings = with_value(self.settings, setting, value)
        if settings == self.settings:
            return self
        step = Step(rule, setting, describe(self.settings, setting), describe(settings, setting), reason, message)
        return replace(self, settings=settings, steps=(*self.steps, step))


def replicas_for(runs: float, each: float, minimum: int = 1) -> int:
    """Return the replicas that hold some runs at `each` runs per pod."""
    return max(ceil(min(runs / each, REPLICA_COUNT_BOUND) - 1e-9), minimum)


def apply_limits(proposal: Proposal, setting: SettingName, limits: tuple[Limit, ...]) -> Proposal:
    """Return the proposal with one setting clamped to its limits. If two limits conflict, the later one wins."""
    wanted = size_of(proposal.settings, setting)
    if wanted is None:
        return proposal
    found = [limit for limit in (*proposal.limits, *limits) if limit.knob is setting]
    acts = list(_clamp_steps(wanted, found))
    if not acts:
        return proposal
    for limit, value in acts:
        proposal = proposal.set(limit.cause.label, setting, value, limit.cause.reason, limit.why)
    kept, limiting = [], [limit for limit, _ in acts]
    # Record the binding limit, then the limit that would bind without it, and so on.
    while acts and acts[-1][1] != wanted:
        mover, value = acts[-1]
        # Of limits with the same value, name the strongest, so that the user does not wait for a stabilization window
        # to end while a pause applies.
        last = next(x for x in reversed(found) if x is mover or value == (x.min if value > wanted else x.max))
        kept.append(BindingLimit(setting, last.cause.label, value, last.cause.reason, last.why))
        found = [limit for limit in found if limit.cause is not last.cause]
        acts = list(_clamp_steps(wanted, found))
    return replace(proposal, kept=(*proposal.kept, *kept), limiting=(*proposal.limiting, *limiting))


def _clamp_steps(value: int, limits: list[Limit]) -> Iterator[tuple[Limit, int]]:
    """Yield each limit that changes the value, with the new value."""
    for limit in limits:
        if limit.min is not None and value < limit.min:
            yield limit, (value := limit.min)
        if limit.max is not None and value > limit.max:
            yield limit, (value := limit.max)
