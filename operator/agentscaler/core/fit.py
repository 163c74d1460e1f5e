"""How many runs fit into a pod.

    fit = the most runs whose memory stays below the objective,
          but no more than kills for memory leave, and than the CPU feeds

Workers and cache grow to what fits `surely`, and give way only where the line through memory itself says so: noise
moves neither to and fro. Room for a rare run is made by more pods and not by fewer workers, since the others have to
take over the work of a pod that it kills.
"""

from __future__ import annotations

from math import sqrt

from agentscaler.core.context import DecisionContext
from agentscaler.core.footprint import (
    TAIL_HALF_LIFE_SECONDS,
    Line,
    fitted_line,
    grown_run_bytes,
    load_varies,
    steepest_line,
    unresponsive_run,
)
from agentscaler.core.memory import ControllerState, PodLimit
from agentscaler.core.observation import SignalName
from agentscaler.core.policy import Mode
from agentscaler.core.values import replace

KILL_FACTOR, MAX_KILLS = 0.85, 3
"""Of the workers, for each pod that is killed for memory. So many count at once, or are saved up for, at most."""
KILL_BUDGET = 0.002
"""Share of the runs that kills may take in the long run: a fifth of what a promise of 99 % leaves."""
KILL_SETTLE_SECONDS, RECENT_KILL_SECONDS = 20.0, 300.0
"""What is killed so soon after a cut had not begun with it, the second where it comes by a restart. A pod tells of its
last kill for ever: one that is older than the second is no news."""
CPU_SHARE = 0.9
"""Of the limit of CPU: workers grow no further."""
TAIL_FACTOR, TAIL_SHARE = 2.25, 0.62
"""A run that is rarer than the worst seen may take so many times as much; above this share of the room only if seen."""
TAIL_WARM_UP_SECONDS = 1800.0
"""A rare run takes about so long to show. Until then one of that share is reckoned with, and less every minute."""
RUN_SHARE = 0.33
"""Share of the memory above an idle pod's that runs may always use, even if that exceeds the objective. Without it,
workers would fall to one as an idle pod approaches the objective."""


def fit(ctx: DecisionContext, *, conservative: bool = False) -> int | None:
    """Return the most runs that fit into a pod once the cache has shrunk, or None while that is unknown."""
    estimated, seen = _estimated_fit(ctx, conservative=conservative), _seen_to_fit(ctx)
    return None if estimated is None else max(estimated, seen)


def is_memory_fixed(ctx: DecisionContext) -> bool:
    """Return whether fewer workers cannot bring memory down to the objective, because runs do not cause it."""
    budget = ctx.memory_budget_bytes
    return budget is not None and (_seen_to_fit(ctx) > 0 or (tolerated_bytes(ctx) or 0.0) > budget)


def is_sized_above_objective(ctx: DecisionContext) -> bool:
    """Return whether a full pod exceeds the objective by design. Unlike measured memory, that does not fluctuate."""
    budget, line = ctx.memory_budget_bytes, fitted_line(ctx.memory.learned)
    if budget is None or line is None:
        return False
    return min(tolerated_bytes(ctx) or 0.0, line.base + ctx.applied_workers * line.run) > budget


def tolerated_bytes(ctx: DecisionContext) -> float | None:
    """Return the memory that workers are sized for: the objective, or more if an idle pod leaves too little of it."""
    budget, line, limit = ctx.memory_budget_bytes, fitted_line(ctx.memory.learned), ctx.target.memory_limit_bytes
    if budget is None or line is None or limit is None:
        return budget
    return max(budget, line.base + RUN_SHARE * (limit - line.base))


def _seen_to_fit(ctx: DecisionContext) -> int:
    """Return the recent peak concurrency if fewer runs were seen to free no memory, else 0. It undoes such a cut."""
    worst, busiest = ctx.value(SignalName.MEMORY_MAX_BYTES), ctx.amount(SignalName.IN_FLIGHT_MAX)
    line, limit, peak = _current_line(ctx), ctx.target.memory_limit_bytes, ctx.memory.learned.memory_response.peak_runs
    if worst is None or limit is None:
        return 0
    run = unresponsive_run(ctx, line.run if line else worst / max(peak, 1.0))
    if run is None:
        return 0
    return int(max(min(peak + 0.5, busiest + (limit - worst) / run, ctx.memory.pod_limit.most_workers), 0.0))


def _estimated_fit(ctx: DecisionContext, *, conservative: bool) -> int | None:
    """Estimate the fit from the memory line. CPU can stop growth but never lowers workers, since its use fluctuates."""
    cap, line, budget = ctx.memory.pod_limit.most_workers, _current_line(ctx), tolerated_bytes(ctx)
    if budget is None or line is None:
        return _fit_without_line(ctx)
    free, given = budget - _min_cache_bytes(ctx), ctx.policy.workers.initial
    lines = (line, steepest_line(ctx, line)) if conservative else (line,)
    fits = min((free - base) / run for base, run in lines)
    if (ctx.memory_budget_bytes or 0.0) - _min_cache_bytes(ctx) - line.base < line.run:
        # No number of runs meets the objective, so fewer of them can only keep a pod below its limit.
        left = (
            (ctx.target.memory_limit_bytes or 0)
            - line.base
            - min(_min_cache_bytes(ctx), ctx.amount(SignalName.CACHE_BYTES))
        )
        fits = max(fits, given / 2 if given else min(ctx.applied_workers, left / line.run), 1.0)
    cap = min(cap, fits)
    cores, running = ctx.amount(SignalName.CPU_CORES), ctx.amount(SignalName.IN_FLIGHT)
    if ctx.target.cpu_limit_cores and cores and running >= 1:
        cap = min(cap, max(CPU_SHARE * ctx.target.cpu_limit_cores * running / cores, ctx.applied_workers))
    return max(int(cap), 0)


def _fit_without_line(ctx: DecisionContext) -> int | None:
    """A run holds less than all that its pod holds, over its runs. Without a limit of memory only kills tell.

    Under a load that stands still each lucky scrape would open another slot, so more come only where they may spare a
    wait or a pod. Advice would follow each scrape: like workers without a limit of memory, it grows while runs wait.
    """
    policy, budget, cap = ctx.policy.workers, ctx.memory_budget_bytes, ctx.memory.pod_limit.most_workers
    mean, running = ctx.amount(SignalName.MEMORY_MEAN_BYTES), ctx.amount(SignalName.IN_FLIGHT)
    busiest, wanted = ctx.amount(SignalName.IN_FLIGHT_MAX), ctx.work is not None and ctx.work.queued > 0
    safe = policy.max
    if budget is not None:
        safe = int(min(budget * running / ctx.serving_pods / mean, policy.max)) if mean else 0
        if safe and mean > budget:
            # Runs may hold too much. Until the line shows that they do, half of the peak concurrency stays.
            return int(min(cap, max(safe, min(ctx.memory.learned.memory_response.peak_runs / 2, ctx.applied_workers))))
        tight = ctx.current.replicas > max(ctx.policy.replicas.min, 1) or busiest + sqrt(busiest) >= ctx.applied_workers
        wanted = wanted or (policy.mode is Mode.AUTO and (tight or load_varies(ctx.memory.learned.memory)))
    # Memory may have taken some of `initial`: after the start, workers go up to it only as far as they surely fit.
    given = min(policy.initial or 0, safe) if safe and ctx.live.workers else policy.initial or 0
    start = max(given, ctx.applied_workers, safe if wanted else 0)
    return int(min(cap, start)) if start or cap < PodLimit.most_workers else None


def fit_with_outlier(ctx: DecisionContext) -> int | None:
    """The most runs beside which a rare one stays below the limit; None while that is not known."""
    learned, line, limit = ctx.memory.learned, _current_line(ctx), ctx.target.memory_limit_bytes
    if line is None or limit is None or ctx.memory_budget_bytes is None:
        return None
    free = limit - line.base - _min_cache_bytes(ctx)
    seen, largest = learned.memory_excess_bytes, TAIL_SHARE * free
    unseen = largest * (1.0 - learned.memory.n * ctx.policy.interval_seconds / TAIL_WARM_UP_SECONDS)
    return int(max(free - max(seen, min(TAIL_FACTOR * seen, largest), unseen), 0.0) / line.run)


def free_bytes(ctx: DecisionContext, workers: int, *, conservative: bool) -> int | None:
    """Bytes that so many runs leave of the memory objective; None while that is not known.

    Runs that have grown count as far as they are there: it may be a single one, and a cache comes back slowly.
    """
    line, budget = fitted_line(ctx.memory.learned), ctx.memory_budget_bytes
    if line is None or budget is None:
        return None
    grown = line.base + min(ctx.amount(SignalName.IN_FLIGHT_MAX), workers) * grown_run_bytes(ctx)
    lines = (line, steepest_line(ctx, line)) if conservative else (line,)
    return int(budget - max(grown, *(base + workers * run for base, run in lines)))


def _current_line(ctx: DecisionContext) -> Line | None:
    """With a run as large as runs are now."""
    line = fitted_line(ctx.memory.learned)
    return line and Line(line.base, max(line.run, grown_run_bytes(ctx)))


def _min_cache_bytes(ctx: DecisionContext) -> float:
    """What of the cache workers cannot push aside."""
    policy, exists = ctx.policy.cache, SignalName.CACHE_BYTES in ctx.observation.signals
    return (
        policy.max_bytes.min
        if exists and policy.mode is Mode.AUTO and policy.max_bytes
        else ctx.amount(SignalName.CACHE_BYTES)
    )


def learn_kills(ctx: DecisionContext) -> ControllerState:
    """A kill is paid with the runs that may be lost. Beyond them it takes a share of the workers, which comes back."""
    old, at = ctx.memory.pod_limit, ctx.observation.evaluated_at
    earned, runs = (
        KILL_BUDGET * ctx.amount(SignalName.REQUEST_RATE_60) * ctx.elapsed,
        ctx.value(SignalName.IN_FLIGHT_MAX) or 1,
    )
    cap = min(old.most_workers * (1.0 + (1.0 - KILL_FACTOR) * earned / max(runs, 1.0)), PodLimit.most_workers)
    cap, cut_at = PodLimit.most_workers if at - old.cut_at > TAIL_HALF_LIFE_SECONDS else cap, old.cut_at
    known = max(old.killed_at, at - RECENT_KILL_SECONDS)
    fresh = [pod.killed_at for pod in ctx.target.pods if pod.killed_at is not None and pod.killed_at > known]
    may_lose = min(old.may_lose + earned, MAX_KILLS * runs) - runs * len(fresh)
    settled = cut_at + (RECENT_KILL_SECONDS if ctx.target.restart_delivery else KILL_SETTLE_SECONDS)
    if fresh and may_lose < 0 and ctx.applied_workers and max(fresh) > settled:
        cap = max(KILL_FACTOR ** min(len(fresh), MAX_KILLS) * min(cap, ctx.applied_workers), 1.0)
        may_lose, cut_at = 0.0, max(fresh)
    return replace(ctx.memory, pod_limit=PodLimit(cap, may_lose, max(fresh, default=old.killed_at), cut_at))
