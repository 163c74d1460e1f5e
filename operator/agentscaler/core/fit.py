"""How many runs surely fit into a pod.

    fit = the most runs whose memory stays below the objective,
          but no more than kills for memory leave, and than the CPU feeds

A pod holds a base, and so much for each run: a line through what pods have held. `tail` is the worst pod above it: a
rare run. Room for that one is made by more pods and not by fewer workers, since the others have to take over the work
of a pod that it kills.
"""

from __future__ import annotations

from math import sqrt

from agentscaler.core.memory import LastMinutes, Learned, Moments, PodLimit
from agentscaler.core.observation import RATE_SECONDS, Observation, SignalName
from agentscaler.core.policy import Mode
from agentscaler.core.scene import Scene
from agentscaler.core.target import Target
from agentscaler.core.values import replace

LEAST_SAMPLES, LEAST_SPREAD_RUNS, LEAST_RUN_BYTES = 8.0, 0.4, 1024.0
"""Samples, and deviation of runs per pod, below which a line says nothing; a slope below the third is noise."""
DOUBT = 2.0
"""What fits `surely` does so if a run holds so many standard errors more. Workers and cache grow to that, and give way
only where the line itself says so: noise moves neither to and fro."""
HALF_LIFE_SECONDS = 3600.0
TAIL_HALF_LIFE_SECONDS = 6 * 3600.0
"""After so long without another one kills take no workers, either."""
KILL_KEEPS, KILLS_KEEP = 0.85, 0.6
"""Of the workers, when a pod is killed for memory, and when many are at once: all may die of one burst."""
KILL_PRICE = 0.002
"""Share of the runs that kills may take in the long run: a fifth of what a promise of 99 % leaves."""
KILL_SAVINGS = 3.0
"""So many full pods at most are saved up for."""
KILL_SETTLES_SECONDS, NEWS_SECONDS = 20.0, 300.0
"""What is killed so soon after a cut had not begun with it, the second where it comes by a restart. A pod tells of its
last kill for ever: one that is older than the second is no news."""
GROWN, GROWN_HALF_LIFE_SECONDS = 1.25, 20.0
"""Where pods hold so many times what the line says, runs have grown: fewer fit. After them that fades."""
NO_CAP = PodLimit.most_workers
CPU_SHARE = 0.9
TAIL_FACTOR, TAIL_SHARE = 2.25, 0.62
"""A run that is rarer than the worst seen may take so many times as much; above this share of the room only if seen."""
TAIL_SHOWS_SECONDS = 1800.0
"""A rare run takes about so long to show. Until then one of that share is reckoned with, and less every minute."""


def learn_memory(learned: Learned, seen: Observation, elapsed: float) -> Learned:
    """Take in what pods hold."""
    mean, worst = seen.value(SignalName.MEMORY_MEAN_BYTES), seen.value(SignalName.MEMORY_MAX_BYTES)
    running, fullest = seen.value(SignalName.IN_FLIGHT), seen.value(SignalName.IN_FLIGHT_MAX)
    pods, cache = seen.value(SignalName.PODS_REPORTING) or 0.0, seen.value(SignalName.CACHE_BYTES)
    if mean is None or worst is None or running is None or fullest is None or pods < 1 or _cache_is_unknown(seen):
        return learned
    x, y = running / pods, max(mean - (cache or 0.0), 0.0)
    m, fade = learned.memory, 0.5 ** (elapsed / HALF_LIFE_SECONDS)
    sums = Moments(
        n=m.n * fade + 1,
        x=m.x * fade + x,
        y=m.y * fade + y,
        xx=m.xx * fade + x * x,
        xy=m.xy * fade + x * y,
        yy=m.yy * fade + y * y,
    )
    line = fitted_line(sums, learned.run_bytes)
    tail = learned.memory_excess_bytes * 0.5 ** (elapsed / TAIL_HALF_LIFE_SECONDS)
    if line is None:
        return replace(learned, memory=sums, run_bytes=0.0, memory_excess_bytes=tail)
    base, run = line
    tail = max(tail, worst - (cache or 0.0) - base - run_of_now(line, seen) * fullest)
    return replace(learned, memory=sums, run_bytes=run, memory_excess_bytes=tail)


def _cache_is_unknown(seen: Observation) -> bool:
    """Whether there is one whose size is not told: it would be taken for runs."""
    return SignalName.CACHE_BYTES in seen.signals and seen.value(SignalName.CACHE_BYTES) is None


def _variance(m: Moments) -> float:
    """Of the runs of a pod."""
    return (m.xx - m.x * m.x / m.n) / m.n if m.n else 0.0


def fitted_line(m: Moments, known_run_bytes: float) -> tuple[float, float] | None:
    """Least squares through the decayed pairs: bytes of a pod and of a run; None while they say too little.

    A steady load says nothing of the slope. That is no reason to forget it: then only the base is learned.
    """
    if m.n < LEAST_SAMPLES:
        return None
    variance, slope = _variance(m), known_run_bytes
    if variance >= LEAST_SPREAD_RUNS**2:
        slope = (m.xy / m.n - (m.x / m.n) * (m.y / m.n)) / variance
    if slope < LEAST_RUN_BYTES:
        return None
    return max((m.y - slope * m.x) / m.n, 0.0), slope


def run_of_now(line: tuple[float, float], seen: Observation) -> float:
    """Bytes of a run: what runs hold now where they have grown, which the line of the last hour learns slowly.

    A rare run fills one pod only, and lifts the mean of few: the other pods have to show it, too.
    """
    names = (SignalName.MEMORY_MEAN_BYTES, SignalName.IN_FLIGHT, SignalName.PODS_REPORTING)
    (base, run), (mean, running, pods) = line, map(seen.value, names)
    if mean is None or running is None or pods is None or not 1 <= pods <= running or _cache_is_unknown(seen):
        return run
    beside_runs, runs = base + (seen.value(SignalName.CACHE_BYTES) or 0.0), running / pods
    worst, fullest = seen.value(SignalName.MEMORY_MAX_BYTES) or mean, seen.value(SignalName.IN_FLIGHT_MAX) or runs
    groups = [(pods, running, mean * pods)]
    if running - fullest >= pods - 1 > 0:
        groups.append((pods - 1, running - fullest, mean * pods - worst))
    grown = all(held > GROWN * (beside_runs * count + run * their_runs) for count, their_runs, held in groups)
    return (mean - beside_runs) / runs if grown else run


def learn_growth(s: Scene, elapsed: float) -> LastMinutes:
    """Take in whether runs have grown. That fades: a scrape with few runs does not tell that they shrank.

    Memory and runs may come from different scrapes, and then a spike or a lull looks like larger runs. So unless a pod
    is above its objective, memory is shared among the usual runs at least, and has to be so an interval later, too.
    """
    last, line = s.last_minutes, fitted_line(s.memory.learned.memory, s.memory.learned.run_bytes)
    if line is None:
        return replace(last, grown_run_bytes=0.0, grown_since=0.0)
    run, running, urgent = run_of_now(line, s.observation), s.value(SignalName.IN_FLIGHT), s.memory_excess_bytes > 0
    if running and s.work is not None and not (urgent or s.work.queued):
        run *= running / max(running, min(s.work.lasting, s.serving_pods * (s.workers_in_force or 0)))
    fading = last.grown_run_bytes * 0.5 ** (elapsed / GROWN_HALF_LIFE_SECONDS)
    if max(run, fading) <= line[1]:
        undecided = (running or 0.0) < s.serving_pods and s.now - last.grown_since < RATE_SECONDS
        return replace(last, grown_run_bytes=0.0, grown_since=last.grown_since if undecided else 0.0)
    since, counted_at = last.grown_since or s.now, s.observation.signal(SignalName.IN_FLIGHT).observed_at or s.now
    lasts = counted_at > since and round(s.now - since) >= s.policy.interval_seconds
    return replace(last, grown_run_bytes=max(run, fading) if urgent or lasts or fading else 0.0, grown_since=since)


def learn_kills(
    pod_limit: PodLimit, target: Target, seen: Observation, elapsed: float, workers: int | None
) -> PodLimit:
    """A kill is paid with the runs that may be lost. Beyond them it takes a share of the workers, which comes back."""
    ended, runs = (seen.value(SignalName.REQUEST_RATE_60) or 0.0) * elapsed, seen.value(SignalName.IN_FLIGHT_MAX) or 1.0
    may_lose = min(pod_limit.may_lose + KILL_PRICE * ended, KILL_SAVINGS * runs)
    most = min(pod_limit.most_workers * (1.0 + (1.0 - KILL_KEEPS) * KILL_PRICE * ended / max(runs, 1.0)), NO_CAP)
    if seen.evaluated_at - pod_limit.cut_at > TAIL_HALF_LIFE_SECONDS:
        most = NO_CAP
    known = max(pod_limit.killed_at, seen.evaluated_at - NEWS_SECONDS)
    fresh = [pod.killed_at for pod in target.pods if pod.killed_at is not None and pod.killed_at > known]
    settled = pod_limit.cut_at + (NEWS_SECONDS if target.restart_delivery else KILL_SETTLES_SECONDS)
    if not fresh:
        return replace(pod_limit, may_lose=may_lose, most_workers=most)
    may_lose -= runs * len(fresh)
    if may_lose < 0 and workers is not None and max(fresh) > settled:
        kept = max(KILL_KEEPS ** len(fresh), KILLS_KEEP)
        most, may_lose = max(kept * min(most, workers), 1.0), 0.0
        pod_limit = replace(pod_limit, cut_at=max(fresh))
    return replace(pod_limit, may_lose=may_lose, most_workers=most, killed_at=max(fresh))


def _line_of_now(s: Scene) -> tuple[float, float] | None:
    """Bytes of a pod, and of a run as large as runs are now; None while they are not known."""
    line = fitted_line(s.memory.learned.memory, s.memory.learned.run_bytes)
    return line and (line[0], max(line[1], s.last_minutes.grown_run_bytes))


def _least_cache(s: Scene) -> float:
    """What of the cache workers cannot push aside."""
    bounds, holds = s.policy.cache.max_bytes, s.value(SignalName.CACHE_BYTES)
    if SignalName.CACHE_BYTES not in s.observation.signals or s.policy.cache.mode is not Mode.AUTO or bounds is None:
        return holds or 0.0
    return float(bounds.min)


def _lines(s: Scene, line: tuple[float, float], *, surely: bool) -> tuple[tuple[float, float], ...]:
    """The line; `surely` adds the steepest one that noise may hide, which meets it at the usual runs."""
    if not surely:
        return (line,)
    m, slope = s.memory.learned.memory, s.memory.learned.run_bytes or line[1]
    xx, xy, yy = m.xx - m.x * m.x / m.n, m.xy - m.x * m.y / m.n, m.yy - m.y * m.y / m.n
    unexplained = max(0.0, yy - 2.0 * slope * xy + slope * slope * xx) / (m.n - 2.0)
    more = DOUBT * sqrt(unexplained / max(m.n * LEAST_SPREAD_RUNS**2, xx))
    return line, (line[0] - more * m.x / m.n, line[1] + more)


def fit(s: Scene, *, surely: bool = False) -> int | None:
    """The most runs that fit into a pod, once the cache has given way; None while that is not known.

    The CPU may stop growth and takes nothing of the present workers: how much runs take changes by the minute.
    """
    most, line, budget = s.memory.pod_limit.most_workers, _line_of_now(s), s.memory_budget_bytes
    if budget is None or line is None:
        sure = _fit_without_a_line(s)
        if budget is not None and sure and (s.value(SignalName.MEMORY_MEAN_BYTES) or 0.0) > budget:
            return int(min(most, sure))  # runs hold too much, whatever a pod without them holds
        start = max(s.policy.workers.initial or 0, s.workers_in_force or 0, sure if _has_use_for_slots(s) else 0)
        return None if most >= NO_CAP and not start else int(min(most, start))
    (base, run), cache_bytes = line, _least_cache(s)
    if budget - base - cache_bytes < run:  # fewer runs mend nothing
        given = s.policy.workers.initial
        return max(int(min(most, given / 2 if given else s.workers_in_force or 1)), 1)
    most = min(most, *((budget - base - cache_bytes) / run for base, run in _lines(s, line, surely=surely)))
    cores, running = s.value(SignalName.CPU_CORES), s.value(SignalName.IN_FLIGHT)
    if s.target.cpu_limit_cores and cores and running and running >= 1:
        most = min(most, max(CPU_SHARE * s.target.cpu_limit_cores * running / cores, s.workers_in_force or 0))
    return max(int(most), 0)


def fit_beside_a_rare_run(s: Scene) -> int | None:
    """The most runs beside which a rare one stays below the limit; None while that is not known."""
    learned, line, limit = s.memory.learned, _line_of_now(s), s.target.memory_limit_bytes
    if line is None or limit is None or s.memory_budget_bytes is None:
        return None
    free = limit - line[0] - _least_cache(s)
    seen, largest = learned.memory_excess_bytes, TAIL_SHARE * free
    unseen = largest * (1.0 - learned.memory.n * s.policy.interval_seconds / TAIL_SHOWS_SECONDS)
    tail = max(seen, min(TAIL_FACTOR * seen, largest), unseen)
    return int(max(free - tail, 0.0) / line[1])


def _has_use_for_slots(s: Scene) -> bool:
    """Whether more may spare a wait or a pod. Under a load that stands still each lucky scrape would open another one.

    Advice does not stay as workers do: it would follow each scrape, so it is given only while runs wait.
    """
    fullest = s.value(SignalName.IN_FLIGHT_MAX) or 0.0
    moves = _variance(s.memory.learned.memory) >= LEAST_SPREAD_RUNS**2
    tight = s.current.replicas > max(s.policy.replicas.min, 1) or fullest + sqrt(fullest) >= (s.workers_in_force or 0)
    return (s.work is not None and s.work.queued > 0) or ((moves or tight) and s.policy.workers.mode is Mode.AUTO)


def _fit_without_a_line(s: Scene) -> int:
    """Runs that fit as long as no line is known: a run holds less than all that its pod holds, over its runs.

    Without a limit of memory the user's bound is all there is, and kills tell when it is too much: then more runs are
    let in only while some wait.
    """
    mean, running, budget = s.value(SignalName.MEMORY_MEAN_BYTES), s.value(SignalName.IN_FLIGHT), s.memory_budget_bytes
    if budget is None:
        return s.policy.workers.max if s.work is not None and s.work.queued > 0 else 0
    return int(min(budget * running / s.serving_pods / mean, s.policy.workers.max)) if mean and running else 0


def room(s: Scene, workers: int, *, surely: bool = False) -> int | None:
    """Bytes that so many runs leave of the memory objective; None while that is not known.

    Runs that have grown count as far as they are there: it may be a single one, and a cache comes back slowly.
    """
    line, budget = fitted_line(s.memory.learned.memory, s.memory.learned.run_bytes), s.memory_budget_bytes
    grown = min(s.value(SignalName.IN_FLIGHT_MAX) or 0.0, workers) * s.last_minutes.grown_run_bytes
    if line is None or budget is None:
        return None
    return int(budget - max(line[0] + grown, *(base + workers * run for base, run in _lines(s, line, surely=surely))))
