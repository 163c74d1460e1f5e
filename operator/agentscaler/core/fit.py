"""How many runs fit into a pod.

    fit = the most runs whose memory stays below the objective,
          but no more than kills for memory leave, and than the CPU feeds

Workers and cache grow to what fits `surely`, and give way only where the line through memory itself says so: noise
moves neither to and fro. Room for a rare run is made by more pods and not by fewer workers, since the others have to
take over the work of a pod that it kills.
"""

from __future__ import annotations

from math import sqrt

from agentscaler.core.footprint import (
    TAIL_HALF_LIFE_SECONDS,
    Line,
    fitted_line,
    grown_run,
    load_moves,
    steepest,
    unresponsive_run,
)
from agentscaler.core.memory import Memory, PodLimit
from agentscaler.core.observation import SignalName
from agentscaler.core.policy import Mode
from agentscaler.core.scene import Scene
from agentscaler.core.values import replace

KILL_KEEPS, MOST_KILLS = 0.85, 3
"""Of the workers, for each pod that is killed for memory. So many count at once, or are saved up for, at most."""
KILL_PRICE = 0.002
"""Share of the runs that kills may take in the long run: a fifth of what a promise of 99 % leaves."""
KILL_SETTLES_SECONDS, NEWS_SECONDS = 20.0, 300.0
"""What is killed so soon after a cut had not begun with it, the second where it comes by a restart. A pod tells of its
last kill for ever: one that is older than the second is no news."""
CPU_SHARE = 0.9
"""Of the limit of CPU: workers grow no further."""
TAIL_FACTOR, TAIL_SHARE = 2.25, 0.62
"""A run that is rarer than the worst seen may take so many times as much; above this share of the room only if seen."""
TAIL_SHOWS_SECONDS = 1800.0
"""A rare run takes about so long to show. Until then one of that share is reckoned with, and less every minute."""
RUN_SHARE = 0.33
"""Share of the memory above an idle pod's that runs may always use, even if that exceeds the objective. Without it,
workers would fall to one as an idle pod approaches the objective."""


def fit(s: Scene, *, surely: bool = False) -> int | None:
    """Return the most runs that fit into a pod once the cache has shrunk, or None while that is unknown."""
    estimated, seen = _estimated_fit(s, surely=surely), _seen_to_fit(s)
    return None if estimated is None else max(estimated, seen)


def is_memory_fixed(s: Scene) -> bool:
    """Return whether fewer workers cannot bring memory down to the objective, because runs do not cause it."""
    budget = s.memory_budget_bytes
    return budget is not None and (_seen_to_fit(s) > 0 or (tolerated_bytes(s) or 0.0) > budget)


def is_sized_above_objective(s: Scene) -> bool:
    """Return whether a full pod exceeds the objective by design. Unlike measured memory, that does not fluctuate."""
    budget, line = s.memory_budget_bytes, fitted_line(s.memory.learned)
    if budget is None or line is None:
        return False
    return min(tolerated_bytes(s) or 0.0, line.base + s.workers_in_force * line.run) > budget


def tolerated_bytes(s: Scene) -> float | None:
    """Return the memory that workers are sized for: the objective, or more if an idle pod leaves too little of it."""
    budget, line, limit = s.memory_budget_bytes, fitted_line(s.memory.learned), s.target.memory_limit_bytes
    if budget is None or line is None or limit is None:
        return budget
    return max(budget, line.base + RUN_SHARE * (limit - line.base))


def _seen_to_fit(s: Scene) -> int:
    """Return the recent peak concurrency if fewer runs were seen to free no memory, else 0. It undoes such a cut."""
    worst, fullest = s.value(SignalName.MEMORY_MAX_BYTES), s.amount(SignalName.IN_FLIGHT_MAX)
    line, limit, peak = _line_of_now(s), s.target.memory_limit_bytes, s.memory.learned.memory_response.peak_runs
    if worst is None or limit is None:
        return 0
    run = unresponsive_run(s, line.run if line else worst / max(peak, 1.0))
    if run is None:
        return 0
    return int(max(min(peak + 0.5, fullest + (limit - worst) / run, s.memory.pod_limit.most_workers), 0.0))


def _estimated_fit(s: Scene, *, surely: bool) -> int | None:
    """Estimate the fit from the memory line. CPU can stop growth but never lowers workers, since its use fluctuates."""
    most, line, budget = s.memory.pod_limit.most_workers, _line_of_now(s), tolerated_bytes(s)
    if budget is None or line is None:
        return _fit_without_a_line(s)
    free, given = budget - _least_cache(s), s.policy.workers.initial
    lines = (line, steepest(s, line)) if surely else (line,)
    fits = min((free - base) / run for base, run in lines)
    if (s.memory_budget_bytes or 0.0) - _least_cache(s) - line.base < line.run:
        # No number of runs meets the objective, so fewer of them can only keep a pod below its limit.
        left = (s.target.memory_limit_bytes or 0) - line.base - min(_least_cache(s), s.amount(SignalName.CACHE_BYTES))
        fits = max(fits, given / 2 if given else min(s.workers_in_force, left / line.run), 1.0)
    most = min(most, fits)
    cores, running = s.amount(SignalName.CPU_CORES), s.amount(SignalName.IN_FLIGHT)
    if s.target.cpu_limit_cores and cores and running >= 1:
        most = min(most, max(CPU_SHARE * s.target.cpu_limit_cores * running / cores, s.workers_in_force))
    return max(int(most), 0)


def _fit_without_a_line(s: Scene) -> int | None:
    """A run holds less than all that its pod holds, over its runs. Without a limit of memory only kills tell.

    Under a load that stands still each lucky scrape would open another slot, so more come only where they may spare a
    wait or a pod. Advice would follow each scrape: like workers without a limit of memory, it grows while runs wait.
    """
    p, budget, most = s.policy.workers, s.memory_budget_bytes, s.memory.pod_limit.most_workers
    mean, running = s.amount(SignalName.MEMORY_MEAN_BYTES), s.amount(SignalName.IN_FLIGHT)
    fullest, wanted = s.amount(SignalName.IN_FLIGHT_MAX), s.work is not None and s.work.queued > 0
    sure = p.max
    if budget is not None:
        sure = int(min(budget * running / s.serving_pods / mean, p.max)) if mean else 0
        if sure and mean > budget:
            # Runs may hold too much. Until the line shows that they do, half of the peak concurrency stays.
            return int(min(most, max(sure, min(s.memory.learned.memory_response.peak_runs / 2, s.workers_in_force))))
        tight = s.current.replicas > max(s.policy.replicas.min, 1) or fullest + sqrt(fullest) >= s.workers_in_force
        wanted = wanted or (p.mode is Mode.AUTO and (tight or load_moves(s.memory.learned.memory)))
    # Memory may have taken some of `initial`: after the start, workers go up to it only as far as they surely fit.
    given = min(p.initial or 0, sure) if sure and s.live.workers else p.initial or 0
    start = max(given, s.workers_in_force, sure if wanted else 0)
    return int(min(most, start)) if start or most < PodLimit.most_workers else None


def fit_beside_a_rare_run(s: Scene) -> int | None:
    """The most runs beside which a rare one stays below the limit; None while that is not known."""
    learned, line, limit = s.memory.learned, _line_of_now(s), s.target.memory_limit_bytes
    if line is None or limit is None or s.memory_budget_bytes is None:
        return None
    free = limit - line.base - _least_cache(s)
    seen, largest = learned.memory_excess_bytes, TAIL_SHARE * free
    unseen = largest * (1.0 - learned.memory.n * s.policy.interval_seconds / TAIL_SHOWS_SECONDS)
    return int(max(free - max(seen, min(TAIL_FACTOR * seen, largest), unseen), 0.0) / line.run)


def room(s: Scene, workers: int, *, surely: bool) -> int | None:
    """Bytes that so many runs leave of the memory objective; None while that is not known.

    Runs that have grown count as far as they are there: it may be a single one, and a cache comes back slowly.
    """
    line, budget = fitted_line(s.memory.learned), s.memory_budget_bytes
    if line is None or budget is None:
        return None
    grown = line.base + min(s.amount(SignalName.IN_FLIGHT_MAX), workers) * grown_run(s)
    lines = (line, steepest(s, line)) if surely else (line,)
    return int(budget - max(grown, *(base + workers * run for base, run in lines)))


def _line_of_now(s: Scene) -> Line | None:
    """With a run as large as runs are now."""
    line = fitted_line(s.memory.learned)
    return line and Line(line.base, max(line.run, grown_run(s)))


def _least_cache(s: Scene) -> float:
    """What of the cache workers cannot push aside."""
    p, exists = s.policy.cache, SignalName.CACHE_BYTES in s.observation.signals
    return p.max_bytes.min if exists and p.mode is Mode.AUTO and p.max_bytes else s.amount(SignalName.CACHE_BYTES)


def learn_kills(s: Scene) -> Memory:
    """A kill is paid with the runs that may be lost. Beyond them it takes a share of the workers, which comes back."""
    old, at = s.memory.pod_limit, s.observation.evaluated_at
    earned, runs = KILL_PRICE * s.amount(SignalName.REQUEST_RATE_60) * s.elapsed, s.value(SignalName.IN_FLIGHT_MAX) or 1
    most = min(old.most_workers * (1.0 + (1.0 - KILL_KEEPS) * earned / max(runs, 1.0)), PodLimit.most_workers)
    most, cut_at = PodLimit.most_workers if at - old.cut_at > TAIL_HALF_LIFE_SECONDS else most, old.cut_at
    known = max(old.killed_at, at - NEWS_SECONDS)
    fresh = [pod.killed_at for pod in s.target.pods if pod.killed_at is not None and pod.killed_at > known]
    may_lose = min(old.may_lose + earned, MOST_KILLS * runs) - runs * len(fresh)
    settled = cut_at + (NEWS_SECONDS if s.target.restart_delivery else KILL_SETTLES_SECONDS)
    if fresh and may_lose < 0 and s.workers_in_force and max(fresh) > settled:
        most = max(KILL_KEEPS ** min(len(fresh), MOST_KILLS) * min(most, s.workers_in_force), 1.0)
        may_lose, cut_at = 0.0, max(fresh)
    return replace(s.memory, pod_limit=PodLimit(most, may_lose, max(fresh, default=old.killed_at), cut_at))
