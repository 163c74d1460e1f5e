"""How large should a pod's cache be, and how long should it keep an entry?

The cache gets the memory that runs do not need. That memory costs nothing, so a cache that evicts entries grows even if
it has had no hits yet. Waiting for hits would not work: a batch job that repeats the same calls gets no hit until the
cache has room for all of its entries, and keeps them until the next repetition. For the same reason, the TTL (the age
at which an entry expires) rises to its maximum if many entries expire.

The cache is either in the agent's container, where it shares memory with the runs, or in the gate's container
(`in_sidecar`), where it does not.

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

The cache shrinks as soon as it is too large by half of this share, because too large a cache risks an OOM kill.
"""
SHRINK_MARGIN = 1.5
"""When the cache shrinks, it keeps at least the estimated free memory divided by this factor.

A shrinking cache normally gets the pessimistic estimate of the free memory, which allows for an error. If the estimate
is very uncertain, that could be nothing at all. This lower bound keeps the cache from being emptied.
"""
EVICTING_SHARE = 0.1
"""The evictions per miss from which the cache grows. An occasional eviction changes nothing."""
EXPIRING_SHARE = 0.5
"""The expired entries per miss above which the TTL grows. An occasional expiry changes nothing."""
FULL_SHARE = 0.85
"""The share of its size from which a gate's cache counts as full.

The wait of `SETTLED_SECONDS` gives a cache the time to fill. A full cache has already done so, and a gate's cache takes
no memory from the workers. A full cache in a gate therefore grows without that wait.
"""


def tune_cache(ctx: DecisionContext, proposal: Proposal) -> Proposal:
    """Shrink the cache at once if workers need its memory. Otherwise, raise its TTL or its size if it loses entries.

    The memory that the workers leave has a best estimate and a pessimistic one. The cache shrinks only if it exceeds
    the best estimate, and grows only up to the pessimistic one. Between the two, its size stays.

    Example: the cache has 200 MiB, and the best estimate of the free memory falls to 150 MiB. If the pessimistic
    estimate is 120 MiB, the cache gets 120 MiB. If it is only 20 MiB, the cache gets 150 / 1.5 = 100 MiB.
    """
    policy = ctx.policy.cache
    if policy.mode is Mode.OFF or ctx.is_paused or not ctx.has_setting(SettingName.CACHE):
        return proposal
    cache = _with_initial_values(proposal.settings.cache, policy)
    proposal = proposal.set("first", SettingName.CACHE, cache, Reason.INITIAL, "initial values")

    size = cache.max_bytes
    estimated_bytes = _available_bytes(ctx, proposal, conservative=False)
    safe_bytes = _available_bytes(ctx, proposal, conservative=True) or 0
    # A cache that is too large by less than 5 % stays, so that noise in the estimate does not keep changing it.
    if size is not None and estimated_bytes is not None and estimated_bytes < (1.0 - MIN_CHANGE / 2) * size:
        smaller_size = max(safe_bytes, whole_size(int(estimated_bytes / SHRINK_MARGIN)))
        why = "the cache shrinks to free memory for workers"
        return _propose(proposal, replace(cache, max_bytes=smaller_size), Reason.MEMORY_LIMITED, why)
    if proposal.is_edited(SettingName.CACHE):  # The user has just set a value, which growth would hide.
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
    is_evicting = miss_rate != 0 and ctx.amount(SignalName.CACHE_EVICTION_RATE) >= EVICTING_SHARE * miss_rate
    is_full_gate_cache = ctx.policy.cache.in_sidecar and ctx.amount(SignalName.CACHE_BYTES) >= FULL_SHARE * size
    may_grow_now = is_full_gate_cache or _is_settled(ctx)
    is_worth_a_change = available_bytes > (1.0 + MIN_CHANGE) * size
    if is_evicting and may_grow_now and is_worth_a_change:
        return min(available_bytes, whole_size(int(GROWTH * size)))
    return None


def _needs_longer_ttl(ctx: DecisionContext) -> bool:
    """Return whether many entries expire, and the TTL may grow now."""
    is_expiring = ctx.amount(SignalName.CACHE_EXPIRED_RATE) > EXPIRING_SHARE * ctx.amount(SignalName.CACHE_MISS_RATE)
    # A longer TTL makes the cache store more, so it counts as growth, which a pause of scale-out forbids.
    return is_expiring and _is_settled(ctx) and not ctx.policy.paused_scale_out


def _is_settled(ctx: DecisionContext) -> bool:
    """Return whether the metrics show the effect of the last change to the cache or the workers."""
    return ctx.now - ctx.state.tuned_at >= SETTLED_SECONDS


def _with_initial_values(cache: Cache, policy: CachePolicy) -> Cache:
    """Return the cache with a first value for its size and its TTL, if they have none yet."""
    filled = map_values(cache, policy, _value_or_initial)
    if policy.in_sidecar and policy.ttl_seconds and cache.ttl_seconds is None:
        # A gate reports expired entries, so the TTL would be raised to its maximum as soon as many expire. Starting
        # below the maximum would only lose those entries.
        return replace(filled, ttl_seconds=policy.ttl_seconds.start(policy.ttl_seconds.max))
    return filled


def _value_or_initial(bounds: Range, value: int | None) -> int:
    """Return the value, else `initial`, else the geometric mean of the bounds, which span orders of magnitude."""
    if value is not None:
        return value
    geometric_mean = (max(bounds.min, 1) * bounds.max) ** 0.5  # A minimum of 0 would make the mean 0.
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
