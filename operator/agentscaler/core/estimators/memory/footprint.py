"""The memory model of a pod: a base plus an amount per run, fitted as a line through the measured memory.

Two effects put memory above that line. An occasional large run fills one pod, which is called the tail. Runs that have
grown in general fill all pods.
"""

from __future__ import annotations

from math import sqrt
from typing import NamedTuple

from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import NOISE_SIGMAS, RATE_SECONDS, SignalName
from agentscaler.core.model.state import LASTING_SECONDS, RECENT_SECONDS, Footprint, MemoryResponse, Moments, Sample
from agentscaler.core.model.values import replace

MIN_SAMPLES, MIN_SPREAD_RUNS, MIN_RUN_BYTES = 8.0, 0.4, 1024.0
"""A line needs this many samples and this standard deviation of the runs per pod, so a few scrapes or a steady load
give none. A slope below this many bytes per run is noise."""
TAIL_HALF_LIFE_SECONDS = 6 * 3600.0
"""Half-life of the memory reserve for a large run, so that an old outlier keeps no pods. The worker cap from OOM kills
is also lifted after this time without another reduction."""
GROWN_FACTOR, GROWN_HALF_LIFE_SECONDS = 1.25, 20.0
"""Runs have grown if pods use this multiple of what the line predicts. Workers then shrink and pods are added, before a
pod exceeds its objective. The larger estimate decays with this half-life."""
DRIFT_SAMPLES = 16.0
"""Weight of one scrape, in samples, for the size of a run, which changes sooner than the base does. Without it, runs
that grow slowly would flatten the line, and the next burst would cause OOM kills."""
MIN_RESPONSES, UNRESPONSIVE = 3.0, 0.5
"""Memory does not follow runs if, over this many samples, it moved by less than this share of what was expected."""
RESPONSE_HALF_LIFE_SECONDS, RESPONSE_HALF_LIFE_RISE = 180.0, 0.1
"""Those samples lose half of their weight in this time, and whenever memory rises by this share."""
COLLECTED_SHARE = 0.15
"""Memory that falls by this share between two samples, without fewer runs, held garbage."""
MEMORY_LAG_SECONDS = 15.0
"""cAdvisor samples memory at its own pace, so a sample can be about this much older than the count of runs."""


class Line(NamedTuple):
    """The bytes that a pod uses without runs and cache, and the bytes per run."""

    base: float
    run: float


def load_varies(moments: Moments) -> bool:
    """Return whether the runs per pod have varied enough to estimate the memory per run."""
    return moments.n > 0 and (moments.xx - moments.x * moments.x / moments.n) / moments.n >= MIN_SPREAD_RUNS**2


def fitted_line(footprint: Footprint) -> Line | None:
    """Return the least-squares line, or None without enough data. Under a steady load, only the base is updated."""
    moments, slope = footprint.moments, footprint.run_bytes
    if load_varies(moments):
        slope = max(
            (moments.xy - moments.x * moments.y / moments.n) / (moments.xx - moments.x * moments.x / moments.n),
            MIN_RUN_BYTES,
        )
    known = moments.n >= MIN_SAMPLES and slope >= MIN_RUN_BYTES
    return Line(max((moments.y - slope * moments.x) / moments.n, 0.0), slope) if known else None


def steepest_line(ctx: DecisionContext, line: Line) -> Line:
    """Return the steepest line that noise or late memory samples may hide. Both lines meet at the usual concurrency.

    A late sample belongs to other runs than those counted, which flattens the line the more the shorter runs are. It
    leaves the spread of memory intact, so the ratio of the two spreads bounds the true slope.
    """
    moments, slope = ctx.state.footprint.moments, ctx.state.footprint.run_bytes or line.run
    xx = moments.xx - moments.x * moments.x / moments.n
    yy = moments.yy - moments.y * moments.y / moments.n
    more = _noise_bytes(moments, slope) / sqrt(max(moments.n * MIN_SPREAD_RUNS**2, xx))
    if load_varies(moments) and (run_seconds := ctx.value(SignalName.SERVICE_TIME)):
        late = (slope + more) * (1.0 + MEMORY_LAG_SECONDS / run_seconds)
        more += max(min(late, sqrt(max(yy, 0.0) / xx)) - slope, 0.0)
    return Line(line.base - more * moments.x / moments.n, line.run + more)


def _noise_bytes(moments: Moments, slope: float) -> float:
    """Return how far the mean memory of the pods usually strays from the line."""
    xx = moments.xx - moments.x * moments.x / moments.n
    xy = moments.xy - moments.x * moments.y / moments.n
    yy = moments.yy - moments.y * moments.y / moments.n
    return NOISE_SIGMAS * sqrt(max(0.0, yy - 2.0 * slope * xy + slope * slope * xx) / (moments.n - 2.0))


def _swing_bytes(ctx: DecisionContext, line: Line) -> float:
    """Return the memory above the line that may be garbage. Without a recent collection, it is charged to the runs."""
    footprint, at = ctx.state.footprint, ctx.state.footprint.response.collected_at
    return _noise_bytes(footprint.moments, line.run) if at and 0 <= ctx.now - at < RECENT_SECONDS else 0.0


def learn_footprint(ctx: DecisionContext) -> Footprint:
    """Update the memory model with the current memory use of the pods."""
    mean, worst = ctx.value(SignalName.MEMORY_MEAN_BYTES), ctx.value(SignalName.MEMORY_MAX_BYTES)
    running, busiest = ctx.value(SignalName.IN_FLIGHT), ctx.value(SignalName.IN_FLIGHT_MAX)
    footprint, pods, cache = ctx.state.footprint, ctx.amount(SignalName.PODS_REPORTING), cache_bytes(ctx)
    if busiest is None and running is not None and not ctx.has_worker_limit:
        pods = pods or ctx.serving_pods
        busiest = running / pods  # without a gauge, only the mean is known
    if mean is None or worst is None or running is None or busiest is None or cache is None or pods < 1:
        return footprint
    x, y = running / pods, max(mean - cache, 0.0)
    footprint = _rotate_line(ctx, x, y) if ctx.has_worker_limit else footprint
    for _ in range(ctx.passes):
        footprint = _with_sample(ctx, footprint, (x, y), (busiest, worst - cache))
    return replace(footprint, response=_update_response(ctx, busiest, worst - cache))


def _with_sample(
    ctx: DecisionContext, footprint: Footprint, mean: tuple[float, float], largest: tuple[float, float]
) -> Footprint:
    """Add one pass to the line and the tail. `mean` and `largest` are the runs of a pod and its bytes without cache."""
    x, y = mean
    busiest, worst = largest
    seconds = ctx.elapsed / ctx.passes
    moments, decay = footprint.moments, 0.5 ** (seconds / LASTING_SECONDS)
    sums = Moments(
        moments.n * decay + 1,
        moments.x * decay + x,
        moments.y * decay + y,
        moments.xx * decay + x * x,
        moments.xy * decay + x * y,
        moments.yy * decay + y * y,
    )
    line = fitted_line(replace(footprint, moments=sums))
    above = worst - line.base - _current_run_bytes(ctx, line) * busiest if line else 0.0
    tail = max(footprint.excess_bytes * 0.5 ** (seconds / TAIL_HALF_LIFE_SECONDS), above)
    return replace(footprint, moments=sums, run_bytes=line.run if line else 0.0, excess_bytes=tail)


def _update_response(ctx: DecisionContext, runs: float, held: float) -> MemoryResponse:
    """Record how memory and concurrency have changed since the previous sample."""
    old = ctx.state.footprint.response
    at = ctx.observation.signal(SignalName.MEMORY_MAX_BYTES).observed_at or ctx.scraped_at
    peak = max(old.peak_runs * 0.5 ** (ctx.elapsed / TAIL_HALF_LIFE_SECONDS), runs)
    then, runs_then, held_then = old.last or (at, runs, held)
    count, run_squares, byte_squares = old.samples, old.run_squares, old.byte_squares
    runs_moved, bytes_moved = runs - runs_then, held - held_then
    if at > then:
        # Evidence holds for the level at which it was seen: runs that have grown may respond differently.
        risen = max(bytes_moved, 0.0) / max(held, 1.0)
        seconds = min(at - then, ctx.passes * RATE_SECONDS)
        fade = 0.5 ** (seconds / RESPONSE_HALF_LIFE_SECONDS + risen / RESPONSE_HALF_LIFE_RISE)
        run_squares = fade * run_squares + runs_moved * runs_moved
        if ctx.observation.signal(SignalName.IN_FLIGHT).derived:  # add the random changes that a rate hides
            run_squares += runs * (at - then) / (at - then + ctx.amount(SignalName.SERVICE_TIME))
        count = fade * count + ctx.sample_weight(fade)
        byte_squares = fade * byte_squares + bytes_moved * bytes_moved
    last = old.last if old.last and at == then else (at, runs, held)
    is_collected = runs_moved >= 0 and -bytes_moved > COLLECTED_SHARE * held_then
    return MemoryResponse(count, run_squares, byte_squares, last, peak, ctx.now if is_collected else old.collected_at)


def unresponsive_run(ctx: DecisionContext, expected_bytes: float) -> float | None:
    """Return the most bytes that the end of a run has been seen to free, if that is far less than expected.

    Changes between scrapes are immune to what misleads the line: a heap or page cache that grows slowly, memory that
    is never returned, and new pods that hold less than old ones.
    """
    seen = moved_bytes_per_run(ctx.state.footprint.response)
    return max(seen, MIN_RUN_BYTES) if seen is not None and seen < UNRESPONSIVE * expected_bytes else None


def moved_bytes_per_run(response: MemoryResponse) -> float | None:
    """Return how far memory has recently moved between scrapes for each run; None if the runs have hardly changed."""
    is_known = response.samples >= MIN_RESPONSES and response.run_squares >= 1.0
    return sqrt(response.byte_squares / response.run_squares) if is_known else None


def _rotate_line(ctx: DecisionContext, runs: float, held: float) -> Footprint:
    """Rotate the line about its base toward the current memory use, as if all earlier runs had been resized.

    Runs that grow slowly get fewer workers and more pods, so a pod uses as much memory with three runs as it did with
    eight. The samples alone would then suggest that runs use no memory, and that any number of them fits.
    """
    footprint = ctx.state.footprint
    moments, line = footprint.moments, fitted_line(footprint)
    if line is None or runs < 1:
        return footprint
    times = min(max(held / (line.base + line.run * runs), 1.0 / GROWN_FACTOR), GROWN_FACTOR)
    more = line.run * (times - 1.0) * DRIFT_SAMPLES / (moments.n + DRIFT_SAMPLES)
    xy, missing = moments.xy, (times - 1.0) * (line.base / runs + line.run) - _swing_bytes(ctx, line) / runs
    is_urgent = missing > 0 and held > (ctx.memory_budget_bytes or held)
    if is_urgent and unresponsive_run(ctx, line.run + missing) is None:
        # Workers are about to shrink, so the line follows at once. A negative covariance would absorb the rotation.
        more, xy = missing, max(xy, moments.x * moments.y / moments.n)
    sums = Moments(
        moments.n,
        moments.x,
        moments.y + more * moments.x,
        moments.xx,
        xy + more * moments.xx,
        moments.yy + more * (2.0 * xy + more * moments.xx),
    )
    return replace(footprint, moments=sums, run_bytes=line.run + more)


def cache_bytes(ctx: DecisionContext) -> float | None:
    """Return the cache size, 0 without a cache, or None if it is not reported and would be charged to the runs."""
    if ctx.policy.cache.in_sidecar:
        return 0.0
    return ctx.value(SignalName.CACHE_BYTES) if SignalName.CACHE_BYTES in ctx.observation.signals else 0.0


def _current_run_bytes(ctx: DecisionContext, line: Line) -> float:
    """Return the bytes per run: the current value if runs have grown, which the line learns slowly, else its slope.

    One large run fills only one pod, but raises the mean of a few pods. The other pods therefore have to show the
    growth too.
    """
    mean, running = ctx.amount(SignalName.MEMORY_MEAN_BYTES), ctx.amount(SignalName.IN_FLIGHT)
    pods, cache = ctx.amount(SignalName.PODS_REPORTING), cache_bytes(ctx)
    if cache is None or not 1 <= pods <= running:
        return line.run
    worst = ctx.value(SignalName.MEMORY_MAX_BYTES) or mean
    busiest = ctx.value(SignalName.IN_FLIGHT_MAX) or running / pods
    groups = [(pods, running, mean * pods)]
    if running - busiest >= pods - 1 > 0:
        groups.append((pods - 1, running - busiest, mean * pods - worst))
    grown = all(held > GROWN_FACTOR * ((line.base + cache) * count + line.run * runs) for count, runs, held in groups)
    run = (mean - line.base - cache) / (running / pods)
    is_unusual = (run - line.run) * running / pods > _swing_bytes(ctx, line)
    return run if grown and is_unusual and unresponsive_run(ctx, run - line.run) is None else line.run


def watch_growth(ctx: DecisionContext) -> Sample | None:
    """Track whether runs have grown. The estimate decays, because a scrape with few runs cannot disprove it.

    Memory and runs may come from different scrapes, and then a spike or a lull looks like larger runs. Unless a pod is
    above its objective, memory is therefore divided by at least the usual number of runs, and the growth has to be
    confirmed one interval later.
    """
    line, last = fitted_line(ctx.state.footprint), ctx.state.grown
    if line is None:
        return None
    run = _current_run_bytes(ctx, line)
    running = ctx.amount(SignalName.IN_FLIGHT)
    urgent = ctx.bytes_above_objective > 0
    if running and ctx.work is not None and not (urgent or ctx.work.queued):
        run *= running / max(running, min(ctx.work.lasting, ctx.serving_pods * ctx.applied_workers))
    since, fading = last.at if last else ctx.now, grown_run_bytes(ctx) * 0.5 ** (ctx.elapsed / GROWN_HALF_LIFE_SECONDS)
    if max(run, fading) <= line.run:
        undecided = last is not None and running < ctx.serving_pods and ctx.now - since < RATE_SECONDS
        return Sample(since, 0.0) if undecided else None
    lasts = ctx.scraped_at > since and round(ctx.now - since) >= ctx.policy.interval_seconds
    return Sample(since, max(run, fading) if urgent or lasts or fading else 0.0)


def grown_run_bytes(ctx: DecisionContext) -> float:
    """Return the bytes per run while runs are confirmed to be larger than the line predicts, else 0."""
    return ctx.state.grown.value if ctx.state.grown else 0.0
