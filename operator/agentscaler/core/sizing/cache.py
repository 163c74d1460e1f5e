"""Cache tuning: the cache gets the memory that runs do not need, and its TTL grows if entries expire.

That memory is free, so a cache grows without having to show a benefit. It may be unable to show one: a job that repeats
gets no hit until all of its entries fit and last.
"""

from __future__ import annotations

from collections.abc import Iterator
from math import ceil
from statistics import median

from agentscaler.api.conditions import Reason
from agentscaler.core.constraints.causes import Cause
from agentscaler.core.constraints.limits import Limit
from agentscaler.core.constraints.modes import map_values
from agentscaler.core.estimators.concurrency.capacity import DEFAULT_WORKERS
from agentscaler.core.estimators.memory.fit import free_bytes
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import Health, SignalName
from agentscaler.core.model.policy import Mode, Range
from agentscaler.core.model.settings import Cache, SettingName, whole_size
from agentscaler.core.model.values import replace
from agentscaler.core.sizing.proposal import Proposal

SETTLED_SECONDS = 420.0
"""Time that the cache waits to grow after it changed or workers were added. A cache takes about two minutes to fill,
and its rates cover five."""
GROWTH, MIN_CHANGE = 2.0, 0.1
"""Factor by which the size grows in one step, and the smallest relative growth that is worth delivering to the pods.
Half of that change is enough to shrink the cache."""
SHRINK_MARGIN = 1.5
"""A cache shrinks further than the best estimate requires by at most this factor, to allow for uncertainty."""
SPARE_WORKERS = 2.0
"""Beside a cache, workers keep this multiple of their usual need, or their recent peak need if that is higher."""
EVICTING_SHARE, EXPIRING_SHARE = 0.1, 0.5
"""Evictions per miss at which the cache grows, and expired entries per miss at which the TTL grows. An occasional
eviction or expiry changes nothing."""
FULL_SHARE = 0.85
"""Share of its size at which a gate's cache counts as full. A full cache has used up its last growth step and competes
with no worker for memory, so it grows without waiting for `SETTLED_SECONDS`."""


def idle_worker_limits(ctx: DecisionContext, proposal: Proposal) -> Iterator[Limit]:
    """Yield a limit for the workers that the load does not need, if they would take the memory of a cache in use.

    The cache cannot just borrow that memory, because a burst fills all workers before the cache can shrink. The need is
    that of the fewest replicas, so the cache keeps no pod.
    """
    policy, work, workers = ctx.policy, ctx.work, ctx.current.workers
    size, wanted, bounds = proposal.settings.cache.max_bytes, proposal.settings.workers, policy.cache.max_bytes
    is_tuned = policy.cache.mode is policy.workers.mode is Mode.AUTO and not ctx.target.restart_delivery
    used = _used_bytes(ctx, size or 0)
    if policy.cache.in_sidecar or not (is_tuned and used and work and workers and wanted and size and bounds):
        return
    needs, pods = [work.ahead, work.load, *(each.value for each in ctx.state.peaks)], max(policy.replicas.min, 1)
    peak = max(max(needs) / pods, ctx.amount(SignalName.IN_FLIGHT_MAX))
    stated = max(policy.workers.initial or DEFAULT_WORKERS, policy.workers.min)
    needed = ceil(min(wanted, max(peak, SPARE_WORKERS * median(needs) / pods, stated)))
    room = min(free_bytes(ctx, needed, conservative=True) or 0, bounds.max)
    least = workers if peak <= workers else needed
    if size != ctx.live.cache.max_bytes:  # the user has asked for this size
        least, used = needed, size
    elif (larger := _larger_size(ctx, size, room)) and not policy.paused_scale_out:
        least, used = needed, larger
    for most in range(wanted, least - 1, -1):
        left = free_bytes(ctx, most, conservative=True)
        if left is None or bounds.clamped(left) >= used or most == least:
            is_small_gain = least <= workers < most < min(wanted, (1.0 + MIN_CHANGE) * workers)
            yield Limit(Cause.IDLE_WORKERS, max=workers if is_small_gain else most, knob=SettingName.WORKERS)
            return


def _used_bytes(ctx: DecisionContext, size: int) -> float:
    """Return how much of its size the cache may soon fill. Expired entries may return, and unknown is not empty."""
    held = ctx.value(SignalName.CACHE_BYTES)
    if held is None:
        return 0 if ctx.observation.signal(SignalName.CACHE_BYTES).health is Health.EMPTY else size
    return size if ctx.amount(SignalName.CACHE_EXPIRED_RATE) else min(size, GROWTH * held)


def tune_cache(ctx: DecisionContext, proposal: Proposal) -> Proposal:
    """Shrink the cache at once if workers need the memory. Otherwise, let it keep the entries that it loses."""
    policy = ctx.policy.cache
    if policy.mode is Mode.OFF or ctx.is_paused or not ctx.has_setting(SettingName.CACHE):
        return proposal
    current = map_values(proposal.settings.cache, policy, _start)
    if policy.in_sidecar and policy.ttl_seconds and proposal.settings.cache.ttl_seconds is None:
        # A gate reports expiry, so a shorter TTL would only lose the first entries.
        current = replace(current, ttl_seconds=policy.ttl_seconds.start(policy.ttl_seconds.max))
    proposal = proposal.set("first", SettingName.CACHE, current, Reason.INITIAL, "initial values")
    size, available = current.max_bytes, _available_bytes(ctx, proposal, conservative=False)
    safe = _available_bytes(ctx, proposal, conservative=True) or 0
    if size is not None and available is not None and available < (1.0 - MIN_CHANGE / 2) * size:
        smaller = replace(current, max_bytes=max(safe, whole_size(int(available / SHRINK_MARGIN))))
        return _propose(proposal, smaller, Reason.MEMORY_LIMITED, "the cache shrinks to free memory for workers")
    if proposal.is_edited(SettingName.CACHE):
        return proposal
    expires = ctx.amount(SignalName.CACHE_EXPIRED_RATE) > EXPIRING_SHARE * ctx.amount(SignalName.CACHE_MISS_RATE)
    if policy.ttl_seconds and expires and _is_settled(ctx) and not ctx.policy.paused_scale_out:
        current = replace(current, ttl_seconds=policy.ttl_seconds.max)
        proposal = _propose(proposal, current, Reason.CACHE_EXPIRING, "the TTL grows because many entries expire")
    if size and (larger := _larger_size(ctx, size, safe)):
        why = "the cache grows because it is evicting entries"
        return _propose(proposal, replace(current, max_bytes=larger), Reason.CACHE_EVICTING, why)
    return proposal


def _is_settled(ctx: DecisionContext) -> bool:
    return ctx.now - ctx.state.tuned_at >= SETTLED_SECONDS


def _larger_size(ctx: DecisionContext, size: int, room: int) -> int | None:
    """Return the next size of a cache that evicts entries and may grow to `room` bytes, else None."""
    misses = ctx.amount(SignalName.CACHE_MISS_RATE)
    evicts = misses and ctx.amount(SignalName.CACHE_EVICTION_RATE) >= EVICTING_SHARE * misses
    is_full = ctx.policy.cache.in_sidecar and ctx.amount(SignalName.CACHE_BYTES) >= FULL_SHARE * size
    if evicts and (is_full or _is_settled(ctx)) and room > (1.0 + MIN_CHANGE) * size:
        return min(room, whole_size(int(GROWTH * size)))
    return None


def _start(bounds: Range, value: int | None) -> int:
    """Return the value, else `initial`, else the geometric mean of the bounds, which span orders of magnitude."""
    return bounds.start(whole_size(int((max(bounds.min, 1) * bounds.max) ** 0.5))) if value is None else value


def _available_bytes(ctx: DecisionContext, proposal: Proposal, *, conservative: bool) -> int | None:
    """Return the memory that workers leave for the cache, within the user's bounds, or None if it is unknown.

    Without a memory limit, only the bounds apply. The bounds of a gate's cache already fit into the gate's memory.
    """
    bounds, workers = ctx.policy.cache.max_bytes, proposal.settings.workers
    if bounds is None or ctx.memory_budget_bytes is None or ctx.policy.cache.in_sidecar:
        return bounds.max if bounds else None
    left = None if workers is None else free_bytes(ctx, workers, conservative=conservative)
    return None if left is None else bounds.clamped(whole_size(left))


def _propose(proposal: Proposal, cache: Cache, reason: Reason, why: str) -> Proposal:
    return proposal.set("tune-cache", SettingName.CACHE, cache, reason, f"{why} ({cache})")
