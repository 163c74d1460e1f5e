"""The cache: it has what workers leave of the memory, and entries live longer where many end before they are asked for.

Memory that nobody else needs costs nothing, so a cache that evicts grows into it and never has to prove its worth.
"""

from __future__ import annotations

from agentscaler.api.conditions import Reason
from agentscaler.core.draft import Draft
from agentscaler.core.fit import room
from agentscaler.core.observation import SignalName
from agentscaler.core.policy import CachePolicy, Mode
from agentscaler.core.scene import Scene
from agentscaler.core.settings import Cache, Knob
from agentscaler.core.values import replace

SETTLED_SECONDS = 420.0
"""Between two moves: a changed cache takes two minutes to fill, and its rates look back five."""
GROWTH, LEAST_CHANGE = 1.5, 0.1
"""Times the size or the lifetime at a time; a smaller share is not worth a delivery, and half of it to give way."""
EVICTING_SHARE, EXPIRING_SHARE = 0.1, 0.5
"""Evictions and expired entries over misses from which a larger cache, or a longer life, may find more."""
LEAST_HIT_RATIO = 0.05
"""Where nothing is ever asked for again, no size and no lifetime helps."""


def start_cache(policy: CachePolicy) -> Cache:
    """Without `initial`: the geometric middle of the bounds, since sizes and lifetimes live on a log scale."""
    ranges = (policy.max_bytes, policy.ttl_seconds)
    return Cache(*(each.start(int((max(each.min, 1) * each.max) ** 0.5)) if each else None for each in ranges))


def tune_cache(s: Scene, d: Draft) -> Draft:
    """Give way to workers at once; else grow into what they leave, step by step, where that may find more."""
    misses, hits = s.value(SignalName.CACHE_MISS_RATE), s.value(SignalName.CACHE_HIT_RATIO) or 0.0
    if s.policy.cache.mode is Mode.OFF or s.is_paused:
        return d
    cache = d.settings.cache
    most, size = _what_workers_leave(s, d, surely=False), _what_workers_leave(s, d, surely=True)
    if most is not None and cache.max_bytes is not None and most < (1.0 - LEAST_CHANGE / 2) * cache.max_bytes:
        less = max(size or 0, int(most / GROWTH))  # doubt takes no more than one step gives back
        return _moved(d, replace(cache, max_bytes=less), Reason.MEMORY_LIMITED, "workers need the memory")
    if not misses or hits < LEAST_HIT_RATIO or s.now - s.memory.cache_changed_at < SETTLED_SECONDS:
        return d
    if size is not None and cache.max_bytes is not None:
        larger = min(size, int(GROWTH * cache.max_bytes))
        evicts = (s.value(SignalName.CACHE_EVICTION_RATE) or 0.0) >= EVICTING_SHARE * misses
        if evicts and larger > (1.0 + LEAST_CHANGE) * cache.max_bytes:
            return _moved(d, replace(cache, max_bytes=larger), Reason.CACHE_EVICTING, "the cache evicts entries")
    ttl, bounds = cache.ttl_seconds, s.policy.cache.ttl_seconds
    expires = (s.value(SignalName.CACHE_EXPIRED_RATE) or 0.0) >= EXPIRING_SHARE * misses
    if ttl is None or bounds is None or not expires or s.policy.paused_scale_out:
        return d
    longer = replace(cache, ttl_seconds=min(max(int(GROWTH * ttl), ttl + 1), bounds.max))
    return _moved(d, longer, Reason.CACHE_EXPIRING, "entries expire about as often as the cache misses")


def _what_workers_leave(s: Scene, d: Draft, *, surely: bool) -> int | None:
    """Inside the user's bounds; None while nobody knows what runs need."""
    bounds, workers = s.policy.cache.max_bytes, d.settings.workers
    if bounds is None:
        return None
    if s.memory_budget_bytes is None:
        return bounds.max  # without a limit of memory the user's bound is all there is
    left = None if workers is None else room(s, workers, surely=surely)
    return None if left is None else bounds.clamped(left)


def _moved(d: Draft, cache: Cache, reason: Reason, why: str) -> Draft:
    settings = replace(d.settings, cache=cache)
    return d.set("tune-cache", Knob.CACHE, settings, reason, f"{why} ({cache})")
