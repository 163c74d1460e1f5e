"""The cache: it has what workers leave of the memory, and entries live longer where many end before they are asked for.

Memory that nobody else needs costs nothing, so a cache that evicts grows into it and never has to prove its worth.
"""

from __future__ import annotations

from agentscaler.api.conditions import Reason
from agentscaler.core.context import DecisionContext
from agentscaler.core.fit import free_bytes
from agentscaler.core.modes import map_values
from agentscaler.core.observation import SignalName
from agentscaler.core.policy import Mode, Range
from agentscaler.core.proposal import Proposal
from agentscaler.core.settings import Cache, Knob
from agentscaler.core.values import replace

SETTLED_SECONDS = 420.0
"""After it changed, or workers came: a cache takes two minutes to fill, and its rates look back five."""
GROWTH, MIN_CHANGE = 1.5, 0.1
"""Times the size or the lifetime at a time; a smaller share is not worth a delivery, and half of it to give way."""
EVICTING_SHARE, EXPIRING_SHARE = 0.1, 0.5
"""Evictions and expired entries over misses from which a larger cache, or a longer life, may find more."""


def tune_cache(ctx: DecisionContext, proposal: Proposal) -> Proposal:
    """Give way to workers at once; else grow into what they leave, step by step, where that may find more."""
    policy, misses = ctx.policy.cache, ctx.amount(SignalName.CACHE_MISS_RATE)
    if policy.mode is Mode.OFF or ctx.is_paused:
        return proposal
    proposal = proposal.set(
        "first", Knob.CACHE, map_values(proposal.settings.cache, policy, _start), Reason.INITIAL, "initial values"
    )
    current, size, ttl = proposal.settings.cache, proposal.settings.cache.max_bytes, proposal.settings.cache.ttl_seconds
    available, safe = (
        _available_bytes(ctx, proposal, conservative=False),
        _available_bytes(ctx, proposal, conservative=True) or 0,
    )
    if size is not None and available is not None and available < (1.0 - MIN_CHANGE / 2) * size:
        smaller = max(safe, int(available / GROWTH))  # doubt takes no more than one step gives back
        return _propose(
            proposal,
            replace(current, max_bytes=smaller),
            Reason.MEMORY_LIMITED,
            "the cache shrinks to free memory for workers",
        )
    if not misses or not ctx.value(SignalName.CACHE_HIT_RATIO) or ctx.now - ctx.memory.tuned_at < SETTLED_SECONDS:
        return proposal  # where nothing is ever asked for again, no size and no lifetime helps
    evicts = ctx.amount(SignalName.CACHE_EVICTION_RATE) >= EVICTING_SHARE * misses
    if size and evicts and safe > (1.0 + MIN_CHANGE) * size:
        larger = replace(current, max_bytes=min(safe, int(GROWTH * size)))
        return _propose(proposal, larger, Reason.CACHE_EVICTING, "the cache grows because it is evicting entries")
    expires = ctx.amount(SignalName.CACHE_EXPIRED_RATE) >= EXPIRING_SHARE * misses
    if ttl is None or policy.ttl_seconds is None or not expires or ctx.policy.paused_scale_out:
        return proposal
    longer = replace(current, ttl_seconds=min(max(int(GROWTH * ttl), ttl + 1), policy.ttl_seconds.max))
    return _propose(
        proposal, longer, Reason.CACHE_EXPIRING, "the TTL grows because many cache misses are expired entries"
    )


def _start(bounds: Range, value: int | None) -> int:
    """Without `initial`: the geometric middle of the bounds, since sizes and lifetimes live on a log scale."""
    return bounds.start(int((max(bounds.min, 1) * bounds.max) ** 0.5)) if value is None else value


def _available_bytes(ctx: DecisionContext, proposal: Proposal, *, conservative: bool) -> int | None:
    """Inside the user's bounds, which are all there is without a limit of memory; None while nobody knows."""
    bounds, workers = ctx.policy.cache.max_bytes, proposal.settings.workers
    if bounds is None or ctx.memory_budget_bytes is None:
        return bounds.max if bounds else None
    left = None if workers is None else free_bytes(ctx, workers, conservative=conservative)
    return None if left is None else bounds.clamped(left)


def _propose(proposal: Proposal, cache: Cache, reason: Reason, why: str) -> Proposal:
    return proposal.set("tune-cache", Knob.CACHE, cache, reason, f"{why} ({cache})")
