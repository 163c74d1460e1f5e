"""How many concurrent runs fit into a pod.

    fit = the most runs whose memory stays below the objective,
          capped after OOM kills

Workers and cache grow only up to the `conservative` estimate, and shrink only if the best estimate requires it. The gap
keeps noise from moving them back and forth. Memory for an occasional large run is reserved by adding pods, not by
removing workers, because the other pods have to take over the load of a pod that such a run kills.
"""

from __future__ import annotations

from math import ceil, sqrt

from agentscaler.core.estimators.memory.footprint import (
    GROWN_FACTOR,
    TAIL_HALF_LIFE_SECONDS,
    Line,
    fitted_line,
    grown_run_bytes,
    load_varies,
    steepest_line,
    unresponsive_run,
)
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.state import PodLimit

KILL_FACTOR, MAX_KILLS = 0.85, 3
"""Factor by which each OOMKilled pod lowers the worker cap, and the most kills that count at once or that the kill
budget can save up for."""
KILL_BUDGET = 0.002
"""Share of all runs that OOM kills may cost before workers are reduced: a fifth of the error budget of a 99 % SLO."""
KILL_SETTLE_SECONDS, RECENT_KILL_SECONDS = 20.0, 300.0
"""After workers were reduced, OOM kills within the first time do not reduce them again, so that one burst counts once.
The second time applies if settings need a restart. Kills older than the second time are also ignored, because a pod
reports its last kill indefinitely."""
RETEST_SECONDS = 300.0
"""Once all pods have another version or size, the worker cap doubles in this time, until a kill lowers it again."""
TAIL_FACTOR, TAIL_SHARE = 2.25, 0.62
"""A run is assumed to need up to this multiple of the largest excess memory seen so far. That reserve is capped at this
share of the memory available for runs, unless more has been seen."""
TAIL_WARM_UP_SECONDS = 1800.0
"""Typical time until the first large run appears. A new service starts with the full reserve, which falls to zero over
this time, so that it is not packed into a few pods that its first large runs would all kill."""
RUN_SHARE = 0.33
"""Share of the memory above an idle pod's that runs may always use, even if that exceeds the objective. Without it,
workers would fall to one as an idle pod approaches the objective."""


def fit(ctx: DecisionContext, *, conservative: bool = False) -> int | None:
    """Return the most runs that fit into a pod once the cache has shrunk, or None while that is unknown."""
    estimated, seen = _estimated_fit(ctx, conservative=conservative), _seen_to_fit(ctx)
    if conservative:  # runs that grew while workers shrank also seem to free no memory, so the cut is undone in steps
        seen = min(seen, ceil(GROWN_FACTOR * ctx.applied_workers))
    return None if estimated is None else max(estimated, seen)


def is_memory_fixed(ctx: DecisionContext) -> bool:
    """Return whether fewer workers cannot bring memory down to the objective, because runs do not cause it."""
    budget = ctx.memory_budget_bytes
    return budget is not None and (_seen_to_fit(ctx) > 0 or (tolerated_bytes(ctx) or 0.0) > budget)


def is_sized_above_objective(ctx: DecisionContext) -> bool:
    """Return whether a full pod exceeds the objective by design. Unlike measured memory, that does not fluctuate."""
    budget, line = ctx.memory_budget_bytes, fitted_line(ctx.state.footprint)
    if budget is None or line is None:
        return False
    return min(tolerated_bytes(ctx) or 0.0, line.base + ctx.applied_workers * line.run) > budget


def tolerated_bytes(ctx: DecisionContext) -> float | None:
    """Return the memory that workers are sized for: the objective, or more if an idle pod leaves too little of it."""
    budget, line, limit = ctx.memory_budget_bytes, fitted_line(ctx.state.footprint), ctx.target.memory_limit_bytes
    if budget is None or line is None or limit is None:
        return budget
    return max(budget, line.base + RUN_SHARE * (limit - line.base))


def _seen_to_fit(ctx: DecisionContext) -> int:
    """Return the recent peak concurrency if fewer runs were seen to free no memory, else 0. It undoes such a cut."""
    worst, busiest = ctx.value(SignalName.MEMORY_MAX_BYTES), ctx.amount(SignalName.IN_FLIGHT_MAX)
    line, limit, peak = _current_line(ctx), ctx.target.memory_limit_bytes, ctx.state.footprint.response.peak_runs
    if worst is None or limit is None:
        return 0
    run = unresponsive_run(ctx, line.run if line else worst / max(peak, 1.0))
    if run is None:
        return 0
    return int(max(min(peak + 0.5, busiest + (limit - worst) / run, ctx.state.pod_limit.most_workers), 0.0))


def _estimated_fit(ctx: DecisionContext, *, conservative: bool) -> int | None:
    """Estimate the fit from the memory line."""
    cap, line, budget = ctx.state.pod_limit.most_workers, _current_line(ctx), tolerated_bytes(ctx)
    if budget is None or line is None:
        return _fit_without_line(ctx)
    free, initial_workers = budget - min_cache_bytes(ctx), ctx.policy.workers.initial
    lines = (line, steepest_line(ctx, line)) if conservative else (line,)
    fits = min((free - base) / run for base, run in lines)
    if (ctx.memory_budget_bytes or 0.0) - min_cache_bytes(ctx) - line.base < line.run:
        # No number of runs meets the objective, so fewer runs can only keep a pod below its memory limit.
        left = (
            (ctx.target.memory_limit_bytes or 0)
            - line.base
            - min(min_cache_bytes(ctx), ctx.amount(SignalName.CACHE_BYTES))
        )
        fits = max(fits, initial_workers / 2 if initial_workers else min(ctx.applied_workers, left / line.run), 1.0)
    return max(int(min(cap, fits)), 0)


def _fit_without_line(ctx: DecisionContext) -> int | None:
    """Estimate the fit by charging all of a pod's memory to its runs. Without a memory limit, only OOM kills cap it.

    Under a steady load, every favorable scrape would add a worker, so workers grow only if that may save a wait or a
    pod. A recommendation would follow every scrape, so it grows only while runs are queued, as workers do without a
    memory limit.
    """
    policy, budget, cap = ctx.policy.workers, ctx.memory_budget_bytes, ctx.state.pod_limit.most_workers
    mean, running = ctx.amount(SignalName.MEMORY_MEAN_BYTES), ctx.amount(SignalName.IN_FLIGHT)
    busiest, wanted = ctx.amount(SignalName.IN_FLIGHT_MAX), ctx.work is not None and ctx.work.queued > 0
    safe = policy.max
    if budget is not None:
        safe = int(min(budget * running / ctx.serving_pods / mean, policy.max)) if mean else 0
        if safe and mean > budget:
            # Runs may use too much memory. Until the line confirms that, keep half of the peak concurrency.
            return int(min(cap, max(safe, min(ctx.state.footprint.response.peak_runs / 2, ctx.applied_workers))))
        tight = ctx.current.replicas > max(ctx.policy.replicas.min, 1) or busiest + sqrt(busiest) >= ctx.applied_workers
        wanted = wanted or (policy.mode is Mode.AUTO and (tight or load_varies(ctx.state.footprint.moments)))
    # Memory may have pushed workers below `initial`. They return to it only as far as they safely fit.
    initial_workers = min(policy.initial or 0, safe) if safe and ctx.live.workers else policy.initial or 0
    start = max(initial_workers, ctx.applied_workers, safe if wanted else 0)
    return int(min(cap, start)) if start or cap < PodLimit.most_workers else None


def fit_with_outlier(ctx: DecisionContext) -> int | None:
    """Return the most runs that leave memory for one occasional large run, or None while that is unknown."""
    footprint, line, limit = ctx.state.footprint, _current_line(ctx), ctx.target.memory_limit_bytes
    if line is None or limit is None or ctx.memory_budget_bytes is None:
        return None
    free = limit - line.base - min_cache_bytes(ctx)
    seen, largest = footprint.excess_bytes, TAIL_SHARE * free
    unseen = largest * (1.0 - footprint.moments.n * ctx.policy.interval_seconds / TAIL_WARM_UP_SECONDS)
    return int(max(free - max(seen, min(TAIL_FACTOR * seen, largest), unseen), 0.0) / line.run)


def free_bytes(ctx: DecisionContext, workers: int, *, conservative: bool) -> int | None:
    """Return the bytes that this many runs leave of the memory objective, or None while that is unknown.

    A larger size of runs is counted only for the runs in flight. It may be a single run, and a cache grows back slowly.
    """
    line, budget = fitted_line(ctx.state.footprint), ctx.memory_budget_bytes
    if line is None or budget is None:
        return None
    grown = line.base + min(ctx.amount(SignalName.IN_FLIGHT_MAX), workers) * grown_run_bytes(ctx)
    lines = (line, steepest_line(ctx, line)) if conservative else (line,)
    return int(budget - max(grown, *(base + workers * run for base, run in lines)))


def _current_line(ctx: DecisionContext) -> Line | None:
    """Return the memory line, with the current size of a run if runs have grown."""
    line = fitted_line(ctx.state.footprint)
    return line and Line(line.base, max(line.run, grown_run_bytes(ctx)))


def min_cache_bytes(ctx: DecisionContext) -> float:
    """Return the cache memory that cannot be freed for workers."""
    if ctx.policy.cache.in_sidecar:
        return 0.0
    policy, exists = ctx.policy.cache, SignalName.CACHE_BYTES in ctx.observation.signals
    return (
        policy.max_bytes.min
        if exists and policy.mode is Mode.AUTO and policy.max_bytes
        else ctx.amount(SignalName.CACHE_BYTES)
    )


def learn_kills(ctx: DecisionContext) -> PodLimit:
    """Charge OOM kills to the kill budget, and lower the worker cap once it is spent. Completed runs restore both."""
    old, at = ctx.state.pod_limit, ctx.observation.evaluated_at
    earned = KILL_BUDGET * ctx.amount(SignalName.REQUEST_RATE_60) * ctx.elapsed
    runs = ctx.value(SignalName.IN_FLIGHT_MAX) or 1
    cap = min(old.most_workers * (1.0 + (1.0 - KILL_FACTOR) * earned / max(runs, 1.0)), PodLimit.most_workers)
    cap, cut_at = PodLimit.most_workers if at - old.cut_at > TAIL_HALF_LIFE_SECONDS else cap, old.cut_at
    version = old.version or ctx.target.version
    if version != ctx.target.version and not ctx.target.rolling_out:
        cap = min(cap * 2 ** (ctx.elapsed / RETEST_SECONDS), PodLimit.most_workers)
    known = max(old.killed_at, at - RECENT_KILL_SECONDS)
    fresh = [pod.killed_at for pod in ctx.target.pods if pod.killed_at is not None and pod.killed_at > known]
    may_lose = min(old.may_lose + earned, MAX_KILLS * runs) - runs * len(fresh)
    settled = cut_at + (RECENT_KILL_SECONDS if ctx.target.restart_delivery else KILL_SETTLE_SECONDS)
    if fresh and may_lose < 0 and ctx.applied_workers and max(fresh) > settled:
        cap = max(KILL_FACTOR ** min(len(fresh), MAX_KILLS) * min(cap, ctx.applied_workers), 1.0)
        may_lose, cut_at, version = 0.0, max(fresh), ctx.target.version
    return PodLimit(cap, may_lose, max(fresh, default=old.killed_at), cut_at, version if cut_at else "")
