"""How many workers should a pod give up, so that its cache can have their memory?

The runs and the agent's cache share the memory of one container. The module `workers` gives a pod as many workers as
fit beside the smallest allowed cache, even if most of them are idle. The cache cannot simply use the memory of idle
workers, because a burst would fill those workers before the operator could shrink the cache. This module therefore puts
an upper bound on the workers, and `cache` can then use the memory that remains.

Invariant: a pod keeps the workers that it would need if the service had only `replicas.min` pods. With fewer workers,
the service would have to keep additional pods just for the sake of the cache.

Example: a pod has 600 MiB for its cache and for runs of 20 MiB each, and the load needs 10 workers. Beside a full cache
of 200 MiB, the workers grow to 20 instead of 30. If that cache evicts entries, they return to 10, so that it can grow
to 400 MiB.
"""

from __future__ import annotations

from collections.abc import Iterator
from math import ceil
from statistics import median
from typing import NamedTuple

from agentscaler.core.constraints.causes import Cause
from agentscaler.core.constraints.constraint import Constraint
from agentscaler.core.estimators.concurrency.capacity import DEFAULT_WORKERS
from agentscaler.core.estimators.memory.fit import free_bytes
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.load import Work
from agentscaler.core.model.observation import Health, SignalName
from agentscaler.core.model.policy import Mode, Range
from agentscaler.core.model.settings import SettingName
from agentscaler.core.sizing.cache import GROWTH, MIN_CHANGE, next_larger_size
from agentscaler.core.sizing.proposal import Proposal

SPARE_WORKERS = 2.0
"""The workers that a pod keeps beside a cache, as a multiple of their usual need.

A higher multiple absorbs larger bursts, and leaves less memory for the cache.
"""


class _WorkerDemand(NamedTuple):
    """What the recent load asks of one pod, if the service has its minimum of replicas."""

    peak_runs: float
    workers: int
    """The workers that cover the peak and a multiple of the usual load."""


def idle_worker_constraints(ctx: DecisionContext, proposal: Proposal) -> Iterator[Constraint]:
    """Remove the workers that the load does not need, if they would take the memory of a cache in use.

    The steps are to find the bytes that the cache needs, then the fewest workers that the load needs, and then the most
    workers that still leave those bytes free.
    """
    work = ctx.work
    current_workers = ctx.current.workers
    proposed_workers = proposal.settings.workers
    cache_size = proposal.settings.cache.max_bytes
    cache_bounds = ctx.policy.cache.max_bytes
    if not _can_trade_workers_for_cache(ctx) or work is None or cache_bounds is None:
        return
    if not current_workers or not proposed_workers or not cache_size:  # A setting has no value yet.
        return
    cache_bytes = _bytes_in_use(ctx, cache_size)
    if not cache_bytes:  # The agent does not use its cache, so the workers may have all of the memory.
        return

    demand = _worker_demand(ctx, work, proposed_workers)
    new_size = _new_cache_size(ctx, cache_size, cache_bounds, demand.workers)
    if new_size:
        cache_bytes = new_size
    # A pod gives up workers only if the cache is about to get a new size. Otherwise it keeps its current workers, and
    # the constraint only keeps them from growing. If the peak load exceeds the current workers, they may grow to that
    # need.
    keeps_current_workers = not new_size and demand.peak_runs <= current_workers
    fewest_workers = current_workers if keeps_current_workers else demand.workers
    if proposed_workers < fewest_workers:  # The proposal has no workers to spare.
        return

    maximum = _most_workers_beside_cache(ctx, cache_bytes, cache_bounds, fewest_workers, proposed_workers)
    # The memory estimate is noisy, so `maximum` varies a little between decisions. If the pod already has enough
    # workers, a gain of less than 10 % is ignored. Otherwise the setting would keep changing.
    is_small_gain = current_workers < maximum < min(proposed_workers, (1.0 + MIN_CHANGE) * current_workers)
    if is_small_gain and current_workers >= fewest_workers:
        maximum = current_workers
    yield Constraint(Cause.IDLE_WORKERS, max=maximum, setting=SettingName.WORKERS)


def _can_trade_workers_for_cache(ctx: DecisionContext) -> bool:
    """Return whether cache and workers share a container, and the operator can change both without a restart."""
    policy = ctx.policy
    are_both_tuned = policy.cache.mode is Mode.AUTO and policy.workers.mode is Mode.AUTO
    is_cache_in_gate = policy.cache.in_sidecar
    does_change_restart_pods = ctx.target.restart_delivery
    return are_both_tuned and not is_cache_in_gate and not does_change_restart_pods


def _bytes_in_use(ctx: DecisionContext, cache_size: int) -> float:
    """Return the bytes that the cache may soon use: twice its present content, up to its size.

    A cache that stays almost empty thus costs a pod hardly any workers.
    """
    used_bytes = ctx.value(SignalName.CACHE_BYTES)
    if used_bytes is None:
        # Without a series, the agent has no cache. If the query has failed, the cache may well be full.
        has_no_series = ctx.observation.signal(SignalName.CACHE_BYTES).health is Health.EMPTY
        return 0 if has_no_series else cache_size
    if ctx.amount(SignalName.CACHE_EXPIRED_RATE):  # The entries that have expired may return.
        return cache_size
    return min(cache_size, GROWTH * used_bytes)


def _worker_demand(ctx: DecisionContext, work: Work, proposed_workers: int) -> _WorkerDemand:
    """Return the workers that one pod needs if the service has only its minimum of replicas.

    They cover the highest recent load, twice the median load, and the initial workers.

    Example: all pods together had a median of 12 runs and a peak of 20, and `replicas.min` is 2. One pod needs 10
    workers for the peak, and 2 * 6 = 12 for the usual load, so the result is 12.
    """
    policy = ctx.policy
    fewest_pods = max(policy.replicas.min, 1)
    # These are runs of all pods together: the forecast, the present load, and the recent needs with their headroom.
    loads = [work.forecast_load, work.load, *(sample.value for sample in ctx.state.slot_history)]
    runs_in_busiest_pod = ctx.amount(SignalName.IN_FLIGHT_MAX)
    peak_runs = max(max(loads) / fewest_pods, runs_in_busiest_pod)
    for_usual_load = SPARE_WORKERS * median(loads) / fewest_pods
    stated_workers = max(policy.workers.initial or DEFAULT_WORKERS, policy.workers.min)
    workers = ceil(min(proposed_workers, max(peak_runs, for_usual_load, stated_workers)))
    return _WorkerDemand(peak_runs, workers)


def _new_cache_size(ctx: DecisionContext, cache_size: int, bounds: Range, needed_workers: int) -> int | None:
    """Return the size that the user has just set or that the cache would grow to, or None if the size stays."""
    # The cache has not been tuned yet in this decision, so only an edit can have changed its size.
    if cache_size != ctx.live.cache.max_bytes:
        return cache_size
    if ctx.policy.paused_scale_out:  # That pause also keeps the cache from growing.
        return None
    available_bytes = min(free_bytes(ctx, needed_workers, conservative=True) or 0, bounds.max)
    return next_larger_size(ctx, cache_size, available_bytes)


def _most_workers_beside_cache(ctx: DecisionContext, cache_bytes: float, bounds: Range, fewest: int, most: int) -> int:
    """Return the most workers from `fewest` to `most` that leave `cache_bytes` free, or `fewest` if none do."""
    for workers in range(most, fewest, -1):
        unused_bytes = free_bytes(ctx, workers, conservative=True)
        # If the free memory is unknown, no worker is given up for a guess.
        if unused_bytes is None or bounds.clamped(unused_bytes) >= cache_bytes:
            return workers
    return fewest
