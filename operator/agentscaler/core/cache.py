"""The cache: it has what workers leave of the memory, and entries live longer where many end before they are asked for.

Memory that nobody else needs costs nothing, so a cache that evicts grows into it and never has to prove its worth.
"""

from __future__ import annotations

from agentscaler.api.conditions import Reason
from agentscaler.core.draft import Draft
from agentscaler.core.fit import room
from agentscaler.core.modes import each_value
from agentscaler.core.observation import SignalName
from agentscaler.core.policy import Mode, Range
from agentscaler.core.scene import Scene
from agentscaler.core.settings import Cache, Knob
from agentscaler.core.values import replace

SETTLED_SECONDS = 420.0
"""After it changed, or workers came: a cache takes two minutes to fill, and its rates look back five."""
GROWTH, LEAST_CHANGE = 1.5, 0.1
"""Times the size or the lifetime at a time; a smaller share is not worth a delivery, and half of it to give way."""
EVICTING_SHARE, EXPIRING_SHARE = 0.1, 0.5
"""Evictions and expired entries over misses from which a larger cache, or a longer life, may find more."""


def tune_cache(s: Scene, d: Draft) -> Draft:
    """Give way to workers at once; else grow into what they leave, step by step, where that may find more."""
    p, misses = s.policy.cache, s.amount(SignalName.CACHE_MISS_RATE)
    if p.mode is Mode.OFF or s.is_paused:
        return d
    d = d.set("first", Knob.CACHE, each_value(d.settings.cache, p, _start), Reason.INITIAL, "initial values")
    now, size, ttl = d.settings.cache, d.settings.cache.max_bytes, d.settings.cache.ttl_seconds
    most, sure = _what_workers_leave(s, d, surely=False), _what_workers_leave(s, d, surely=True) or 0
    if size is not None and most is not None and most < (1.0 - LEAST_CHANGE / 2) * size:
        less = max(sure, int(most / GROWTH))  # doubt takes no more than one step gives back
        return _moved(
            d, replace(now, max_bytes=less), Reason.MEMORY_LIMITED, "the cache shrinks to free memory for workers"
        )
    if not misses or not s.value(SignalName.CACHE_HIT_RATIO) or s.now - s.memory.tuned_at < SETTLED_SECONDS:
        return d  # where nothing is ever asked for again, no size and no lifetime helps
    evicts = s.amount(SignalName.CACHE_EVICTION_RATE) >= EVICTING_SHARE * misses
    if size and evicts and sure > (1.0 + LEAST_CHANGE) * size:
        larger = replace(now, max_bytes=min(sure, int(GROWTH * size)))
        return _moved(d, larger, Reason.CACHE_EVICTING, "the cache grows because it is evicting entries")
    expires = s.amount(SignalName.CACHE_EXPIRED_RATE) >= EXPIRING_SHARE * misses
    if ttl is None or p.ttl_seconds is None or not expires or s.policy.paused_scale_out:
        return d
    longer = replace(now, ttl_seconds=min(max(int(GROWTH * ttl), ttl + 1), p.ttl_seconds.max))
    return _moved(d, longer, Reason.CACHE_EXPIRING, "the TTL grows because many cache misses are expired entries")


def _start(bounds: Range, value: int | None) -> int:
    """Without `initial`: the geometric middle of the bounds, since sizes and lifetimes live on a log scale."""
    return bounds.start(int((max(bounds.min, 1) * bounds.max) ** 0.5)) if value is None else value


def _what_workers_leave(s: Scene, d: Draft, *, surely: bool) -> int | None:
    """Inside the user's bounds, which are all there is without a limit of memory; None while nobody knows."""
    bounds, workers = s.policy.cache.max_bytes, d.settings.workers
    if bounds is None or s.memory_budget_bytes is None:
        return bounds.max if bounds else None
    left = None if workers is None else room(s, workers, surely=surely)
    return None if left is None else bounds.clamped(left)


def _moved(d: Draft, cache: Cache, reason: Reason, why: str) -> Draft:
    return d.set("tune-cache", Knob.CACHE, cache, reason, f"{why} ({cache})")
