"""A decision while it is made: what the work needs of each knob, and what the limits leave of that."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from agentscaler.api.conditions import Reason
from agentscaler.core.decision import Kept, Step
from agentscaler.core.limits import Cause, Limit
from agentscaler.core.settings import Knob, Settings, describe
from agentscaler.core.values import replace


@dataclass(frozen=True)
class Draft:
    """The proposal so far."""

    settings: Settings
    steps: tuple[Step, ...] = ()
    needed: int | None = None
    """Replicas that the work asks for, before any limit; None while that is not known."""
    limits: tuple[Limit, ...] = ()
    """Weak ones, which whoever sized the knob knows of: the guards' come after them."""
    kept: tuple[Kept, ...] = ()
    """What keeps knobs from what the work needs."""
    told: tuple[tuple[Reason, str], ...] = ()
    """What the condition ScalingLimited may say."""
    ordered: bool = False
    """Whether a person asks for this size: it has just been named, or a schedule leaves no more."""

    def set(self, rule: str, knob: Knob, settings: Settings, reason: Reason, message: str) -> Draft:
        """The draft with new settings and the step that says why; unchanged settings leave no trace."""
        if settings == self.settings:
            return self
        step = Step(rule, knob, describe(self.settings, knob), describe(settings, knob), reason, message)
        return replace(self, settings=settings, steps=(*self.steps, step))

    def replicas(self, rule: str, replicas: int, reason: Reason, message: str) -> Draft:
        """Shorthand for the most moved knob."""
        return self.set(rule, Knob.REPLICAS, replace(self.settings, replicas=replicas), reason, message)

    def workers(self, rule: str, workers: int, reason: Reason, message: str) -> Draft:
        """Shorthand."""
        return self.set(rule, Knob.WORKERS, replace(self.settings, workers=workers), reason, message)


def within(d: Draft, knob: Knob, limits: Iterable[Limit]) -> Draft:
    """The draft with one knob inside its limits; where two disagree, the later one wins."""
    now = d.settings
    wanted = now.replicas if knob is Knob.REPLICAS else now.workers if knob is Knob.WORKERS else now.cache.max_bytes
    if wanted is None:
        return d
    found = [limit for limit in (*d.limits, *limits) if limit.knob is knob]
    acts = list(_acts(wanted, found))
    for limit, before, value in acts:
        d = d.set(limit.cause.label, knob, _with(now, knob, value), limit.cause.reason, limit.why)
        told = (*d.told, (limit.cause.reason, limit.condition)) if limit.tells else d.told
        d = replace(d, told=told, ordered=d.ordered or (limit.cause is Cause.SCHEDULE and value < before))
    # The limit that has the last word, then the one that would have it without that one, and so on.
    while acts:
        last, _, value = acts[-1]
        if value == wanted:
            break
        d = replace(d, kept=(*d.kept, Kept(knob, last.cause.label, value, last.cause.reason, last.why)))
        found = [limit for limit in found if limit.cause is not last.cause]
        acts = list(_acts(wanted, found))
    return d


def _acts(value: int, limits: Iterable[Limit]) -> Iterator[tuple[Limit, int, int]]:
    """Each limit that moves the value, from where and to where."""
    for limit in limits:
        if (kept := limit.clamped(value)) != value:
            yield limit, value, kept
            value = kept


def _with(settings: Settings, knob: Knob, value: int) -> Settings:
    if knob is Knob.CACHE:
        return replace(settings, cache=replace(settings.cache, max_bytes=value))
    return replace(settings, replicas=value) if knob is Knob.REPLICAS else replace(settings, workers=value)
