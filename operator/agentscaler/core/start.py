"""Where a decision starts: what is in force, a size that a person has named, and start values."""

from __future__ import annotations

from typing import TypeVar

from agentscaler.api.conditions import Reason
from agentscaler.core.breaker import start_breaker
from agentscaler.core.cache import start_cache
from agentscaler.core.draft import Draft
from agentscaler.core.observation import SignalName
from agentscaler.core.policy import Mode
from agentscaler.core.scene import Scene
from agentscaler.core.settings import Breaker, Cache, Knob
from agentscaler.core.values import replace

_Values = TypeVar("_Values", Cache, Breaker)


def first(s: Scene) -> Draft:
    """What is, with a start value for each knob that has none yet."""
    p, current = s.policy, s.current
    d = Draft(current)
    if current.replicas != s.target.replicas:
        d = Draft(s.live, ordered=True).replicas(
            "restart-from-size", current.replicas, Reason.RESTARTED_FROM_SIZE, "spec.replicas was changed to this size"
        )
    if s.is_paused:
        return d
    if current.workers is None and p.workers.mode is not Mode.OFF:
        start = p.workers.initial if p.workers.initial is not None else s.workers_in_force
        if start is not None:
            d = d.workers("first", min(max(start, p.workers.min), p.workers.max), Reason.INITIAL, "the start value")
    if p.cache.mode is not Mode.OFF and None in vars(current.cache).values():
        cache = _filled(current.cache, start_cache(p.cache))
        d = d.set("first", Knob.CACHE, replace(d.settings, cache=cache), Reason.INITIAL, "start values")
    if p.breaker.mode is not Mode.OFF and None in vars(current.breaker).values():
        # Advice alone must not drift with the rate of the moment.
        calls = s.value(SignalName.UPSTREAM_CALL_RATE) if p.breaker.mode is Mode.AUTO else None
        rate = calls / s.serving_pods if calls is not None else None
        breaker = _filled(current.breaker, start_breaker(p.breaker, rate, d.settings.workers))
        d = d.set("first", Knob.CIRCUIT_BREAKER, replace(d.settings, breaker=breaker), Reason.INITIAL, "start values")
    return d


def _filled(values: _Values, start: _Values) -> _Values:
    """The values, and start values where there are none yet."""
    return replace(start, **{name: value for name, value in vars(values).items() if value is not None})
