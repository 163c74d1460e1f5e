"""How large should a pod's cache be, and how long should it keep an entry?

The cache gets the memory that runs do not need. That memory is free, so a cache that evicts entries grows without
having to show a benefit. It may be unable to show one: a job that repeats gets no hit until all of its entries fit and
last. For the same reason, the TTL rises to its maximum if many entries expire.

Invariant: runs take precedence. The cache shrinks at once if workers need its memory, and grows only in steps.

Example: a cache of 64 MiB evicts one entry for every five misses, and the workers leave 200 MiB. It grows to 128 MiB,
and seven minutes later to 200 MiB if it still evicts entries.
"""

from __future__ import annotations

from agentscaler.api.conditions import Reason
from agentscaler.core.constraints.ranges import map_values
from agentscaler.core.estimators.memory.fit import free_bytes
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.policy import CachePolicy, Mode, Range
from agentscaler.core.model.settings import Cache, SettingName, whole_size
from agentscaler.core.model.values import replace
from agentscaler.core.sizing.proposal import Proposal

SETTLED_SECONDS = 420.0
"""The time, in seconds, that the cache waits to grow after it changed or workers were added.

A cache takes about two minutes to fill, and its rates cover five.
"""
GROWTH = 2.0
"""The factor by which the size grows in one step. Sizes span orders of magnitude, and each step takes minutes."""
MIN_CHANGE = 0.1
"""The smallest growth, as a share of the size, that is worth delivering to the pods.

Half of that change is enough to shrink the cache, because a cache that is too large endangers the pod.
"""
SHRINK_MARGIN = 1.5
"""The largest factor by which a cache shrinks below what the best estimate of the free memory allows.

The margin allows for an error in that estimate. Its bound keeps a very uncertain estimate from emptying the cache.
"""
EVICTING_SHARE = 0.1
"""The evictions per miss from which the cache grows. An occasional eviction changes nothing."""
EXPIRING_SHARE = 0.5
"""The expired entries per miss above which the TTL grows. An occasional expiry changes nothing."""
FULL_SHARE = 0.85
"""The share of its size from which a gate's cache counts as full.

A full cache has used up its last growth step, and a gate's cache competes with no worker for memory. It therefore grows
without waiting for `SETTLED_SECONDS`.
"""


def tune_cache(ctx: DecisionContext, proposal: Proposal) -> Proposal:
    """Shrink the cache at once if workers need the memory. Otherwise, let it keep the entries that it loses."""
    policy = ctx.policy.cache
    if policy.mode is Mode.OFF or ctx.is_paused or not ctx.has_setting(SettingName.CACHE):
        return proposal
    cache = _with_initial_values(proposal.settings.cache, policy)
    proposal = proposal.set("first", SettingName.CACHE, cache, Reason.INITIAL, "initial values")

    size = cache.max_bytes
    estimated_bytes = _available_bytes(ctx, proposal, conservative=False)
    safe_bytes = _available_bytes(ctx, proposal, conservative=True) or 0
    if size is not None and estimated_bytes is not None and estimated_bytes < (1.0 - MIN_CHANGE / 2) * size:
        smaller_size = max(safe_bytes, whole_size(int(estimated_bytes / SHRINK_MARGIN)))
        why = "the cache shrinks to free memory for workers"
        return _propose(proposal, replace(cache, max_bytes=smaller_size), Reason.MEMORY_LIMITED, why)
    if proposal.is_edited(SettingName.CACHE):
        return proposal

    if policy.ttl_seconds and _needs_longer_ttl(ctx):
        cache = replace(cache, ttl_seconds=policy.ttl_seconds.max)
        proposal = _propose(proposal, cache, Reason.CACHE_EXPIRING, "the TTL grows because many entries expire")
    larger_size = next_larger_size(ctx, size, safe_bytes) if size else None
    if larger_size:
        why = "the cache grows because it is evicting entries"
        return _propose(proposal, replace(cache, max_bytes=larger_size), Reason.CACHE_EVICTING, why)
    return proposal


def next_larger_size(ctx: DecisionContext, size: int, available_bytes: int) -> int | None:
    """Return the next size of a cache that should grow and may use `available_bytes`, or None if it should not grow."""
    miss_rate = ctx.amount(SignalName.CACHE_MISS_RATE)
    is_evicting = miss_rate and ctx.amount(SignalName.CACHE_EVICTION_RATE) >= EVICTING_SHARE * miss_rate
    is_full_gate_cache = ctx.policy.cache.in_sidecar and ctx.amount(SignalName.CACHE_BYTES) >= FULL_SHARE * size
    may_grow_now = is_full_gate_cache or _is_settled(ctx)
    is_worth_a_change = available_bytes > (1.0 + MIN_CHANGE) * size
    if is_evicting and may_grow_now and is_worth_a_change:
        return min(available_bytes, whole_size(int(GROWTH * size)))
    return None


def _needs_longer_ttl(ctx: DecisionContext) -> bool:
    """Return whether many entries expire, and the TTL may grow now."""
    is_expiring = ctx.amount(SignalName.CACHE_EXPIRED_RATE) > EXPIRING_SHARE * ctx.amount(SignalName.CACHE_MISS_RATE)
    return is_expiring and _is_settled(ctx) and not ctx.policy.paused_scale_out


def _is_settled(ctx: DecisionContext) -> bool:
    """Return whether the metrics show the effect of the last change to the cache or the workers."""
    return ctx.now - ctx.state.tuned_at >= SETTLED_SECONDS


def _with_initial_values(cache: Cache, policy: CachePolicy) -> Cache:
    """Return the cache with a first value for its size and its TTL, if they have none yet."""
    filled = map_values(cache, policy, _value_or_initial)
    if policy.in_sidecar and policy.ttl_seconds and cache.ttl_seconds is None:
        # A gate reports expiry, so its TTL would reach the maximum anyway. A shorter one would only lose entries.
        return replace(filled, ttl_seconds=policy.ttl_seconds.start(policy.ttl_seconds.max))
    return filled


def _value_or_initial(bounds: Range, value: int | None) -> int:
    """Return the value, else `initial`, else the geometric mean of the bounds, which span orders of magnitude."""
    if value is not None:
        return value
    geometric_mean = (max(bounds.min, 1) * bounds.max) ** 0.5
    return bounds.start(whole_size(int(geometric_mean)))


def _available_bytes(ctx: DecisionContext, proposal: Proposal, *, conservative: bool) -> int | None:
    """Return the memory that the workers leave for the cache, within the user's bounds, or None if it is unknown."""
    bounds = ctx.policy.cache.max_bytes
    if bounds is None:
        return None
    # Without a memory limit, only the bounds apply. The bounds of a gate's cache already fit into the gate's memory.
    if ctx.memory_budget_bytes is None or ctx.policy.cache.in_sidecar:
        return bounds.max
    workers = proposal.settings.workers
    if workers is None:
        return None
    unused_bytes = free_bytes(ctx, workers, conservative=conservative)
    return None if unused_bytes is None else bounds.clamped(whole_size(unused_bytes))


def _propose(proposal: Proposal, cache: Cache, reason: Reason, why: str) -> Proposal:
    return proposal.set("tune-cache", SettingName.CACHE, cache, reason, f"{why} ({cache})")
