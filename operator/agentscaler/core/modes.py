"""What is applied of what is recommended: modes, other hands on the size, and the ranges that no limit moves."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, TypeVar

from agentscaler.core.decision import Kept
from agentscaler.core.draft import Draft
from agentscaler.core.limits import Cause
from agentscaler.core.policy import BreakerPolicy, CachePolicy, Mode, Policy, Range
from agentscaler.core.scene import Scene
from agentscaler.core.settings import Breaker, Cache, Knob, Settings
from agentscaler.core.values import replace

_Values = TypeVar("_Values", Cache, Breaker)


def applied(s: Scene, recommended: Settings) -> Settings:
    """What is to be in force: modes, a full pause and other hands on the size have their say."""
    live, bounds = s.live, s.policy.replicas
    if s.is_stopped:
        return replace(live, replicas=0)
    settings = obey_modes(s.policy, live, recommended, keep_replicas=not s.memory.manual_is_law)
    if s.is_paused and bounds.mode is Mode.AUTO:
        settings = replace(settings, replicas=min(max(live.replicas, bounds.min), bounds.max))
    if s.target.conflict:
        # Two hands on one size: nothing is taken away, and what demand needs comes back when its time has come.
        grown = max(settings.replicas, live.replicas) if s.target.may_grow else live.replicas
        settings = replace(settings, replicas=grown)
    return settings


def kept_by_hand(s: Scene, d: Draft, settings: Settings) -> Iterator[Kept]:
    """What stands above all limits: other hands on the size, and modes that do not act."""
    advised, modes = d.settings, {Knob.REPLICAS: s.policy.replicas.mode, Knob.WORKERS: s.policy.workers.mode}
    sizes = {Knob.REPLICAS: (advised.replicas, settings.replicas), Knob.WORKERS: (advised.workers, settings.workers)}
    for knob, (wanted, value) in sizes.items():
        if value is not None and value != wanted:
            cause = Cause.OTHER_WRITER if s.target.conflict and modes[knob] is Mode.AUTO else Cause.MODE
            yield Kept(knob, cause.label, value, cause.reason, cause.words.format(mode=modes[knob]))


def obey_modes(policy: Policy, current: Settings, recommended: Settings, *, keep_replicas: bool) -> Settings:
    """Auto: the recommendation. Else what the user wrote, `spec.replicas` and `initial`, or what is in force.

    So whoever switches a knob off in the middle of a load keeps what carries it. `keep_replicas`: nobody has written
    `spec.replicas` for this mode.
    """
    settings = recommended
    if policy.replicas.mode is not Mode.AUTO:
        settings = replace(settings, replicas=current.replicas if keep_replicas else policy.replicas.manual)
    if policy.workers.mode is not Mode.AUTO:
        initial = policy.workers.initial
        settings = replace(settings, workers=current.workers if initial is None else initial)
    if policy.cache.mode is not Mode.AUTO:
        settings = replace(settings, cache=_each(current.cache, policy.cache, _written))
    if policy.breaker.mode is not Mode.AUTO:
        settings = replace(settings, breaker=_each(current.breaker, policy.breaker, _written))
    return settings


def inside_ranges(policy: Policy, settings: Settings) -> Settings:
    """The settings with cache and breaker inside the user's bounds."""
    cache, breaker = _each(settings.cache, policy.cache, _inside), _each(settings.breaker, policy.breaker, _inside)
    return replace(settings, cache=cache, breaker=breaker)


def _each(values: _Values, policy: CachePolicy | BreakerPolicy, rule: Callable[[Range, Any], int | None]) -> _Values:
    """Each value after a rule, with the policy's range of the same name; without a range it is left to the agent."""
    now = vars(values)
    return replace(values, **{name: r and rule(r, now[name]) for name, r in vars(policy).items() if name in now})


def _inside(bounds: Range, value: int | None) -> int | None:
    return None if value is None else bounds.clamped(value)


def _written(bounds: Range, value: int | None) -> int | None:
    return value if bounds.initial is None else bounds.initial
