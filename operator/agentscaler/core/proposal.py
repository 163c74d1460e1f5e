"""A decision while it is made: what the work needs of each knob, and what the limits leave of that."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from agentscaler.api.conditions import Reason
from agentscaler.core.decision import Kept, Step
from agentscaler.core.limits import Limit
from agentscaler.core.settings import Breaker, Cache, Knob, Settings, describe, size_of, with_value
from agentscaler.core.values import replace


@dataclass(frozen=True)
class Proposal:
    """The proposal so far."""

    settings: Settings
    steps: tuple[Step, ...] = ()
    needed: int | None = None
    """Replicas that the work asks for, before any limit; None while that is not known."""
    limits: tuple[Limit, ...] = ()
    """Weak ones, which whoever sized the knob knows of: the guards' come after them."""
    kept: tuple[Kept, ...] = ()
    limiting: tuple[Limit, ...] = ()
    """Those that have moved a knob."""

    def set(self, rule: str, knob: Knob, value: int | Cache | Breaker, reason: Reason, message: str) -> Proposal:
        """The draft with another value of one knob, and the step that says why; the same value leaves no trace."""
        settings = with_value(self.settings, knob, value)
        if settings == self.settings:
            return self
        step = Step(rule, knob, describe(self.settings, knob), describe(settings, knob), reason, message)
        return replace(self, settings=settings, steps=(*self.steps, step))


def apply_limits(proposal: Proposal, knob: Knob, limits: tuple[Limit, ...]) -> Proposal:
    """The draft with one knob inside its limits; where two disagree, the later one wins."""
    wanted = size_of(proposal.settings, knob)
    if wanted is None:
        return proposal
    found = [limit for limit in (*proposal.limits, *limits) if limit.knob is knob]
    acts = list(_clamp_steps(wanted, found))
    if not acts:
        return proposal
    for limit, value in acts:
        proposal = proposal.set(limit.cause.label, knob, value, limit.cause.reason, limit.why)
    kept, limiting = [], [limit for limit, _ in acts]
    # The limit that has the last word, then the one that would have it without that one, and so on.
    while acts and acts[-1][1] != wanted:
        mover, value = acts[-1]
        # Of several that say the same it is the strongest: nobody is to wait for a window to end while a pause holds.
        last = next(x for x in reversed(found) if x is mover or value == (x.min if value > wanted else x.max))
        kept.append(Kept(knob, last.cause.label, value, last.cause.reason, last.why))
        found = [limit for limit in found if limit.cause is not last.cause]
        acts = list(_clamp_steps(wanted, found))
    return replace(proposal, kept=(*proposal.kept, *kept), limiting=(*proposal.limiting, *limiting))


def _clamp_steps(value: int, limits: list[Limit]) -> Iterator[tuple[Limit, int]]:
    """Each limit that moves the value, and to where."""
    for limit in limits:
        if limit.min is not None and value < limit.min:
            yield limit, (value := limit.min)
        if limit.max is not None and value > limit.max:
            yield limit, (value := limit.max)
