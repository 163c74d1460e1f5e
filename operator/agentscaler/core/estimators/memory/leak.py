"""A memory leak: the largest pod's memory climbs toward its limit at a steady pace, and its load does not explain it.

The evidence is a distance in memory, not a length of time, so the same rule finds a leak of minutes and one of weeks.
It needs only signals that every pass reads anyway. If pods may be replaced, it is also applied to each pod that a
larger one hides. Growth that is not a leak fails one of the checks:

- a fixed heap, or a model that is loaded late, rises in one step;
- a cache that warms up slows down, and the size of a cache that the agent reports is subtracted;
- garbage collection makes memory fall again;
- memory that follows the load rises at most in proportion to the runs.

Memory that stops growing disproves a leak, unless runs then fail: see `ceiling`.
"""

from __future__ import annotations

import dataclasses
from itertools import pairwise
from math import ceil, inf

from agentscaler.core.estimators.concurrency.capacity import DEFAULT_WORKERS
from agentscaler.core.estimators.memory import ceiling
from agentscaler.core.estimators.memory.fit import fit, min_cache_bytes
from agentscaler.core.estimators.memory.footprint import GROWN_FACTOR, cache_bytes, moved_bytes_per_run
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.leak import NO_CLIMB, Climb, Floor, Leak, PodClimb
from agentscaler.core.model.observation import RATE_SECONDS, Health, SignalName
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.values import replace

STEP_SHARE = 0.025
"""The climb of a pod's memory is recorded in steps of this share of the memory limit."""
SUSPECT_SHARE, CERTAIN_SHARE = 0.6, 0.85
"""Growth below the first share of the memory limit is not a leak, because a cache of fixed size looks the same until it
is full. Above the second share, growth is a leak even if it slows down."""
RISE_SHARE, MIN_RISE_SHARE, MIN_WINDOWS = 0.25, 0.1, 5
"""A leak has climbed by the first share of the memory limit, or by as much as is left but at least the second share.
That took at least this many metrics windows, which is longer than most cycles of garbage collection."""
MIN_PACE, MAX_PACE, SLOWING = 0.5, 1.6, 0.85
"""Each third of a leak's climb has between the first two multiples of its mean pace. The climb is slowing down if the
last third has less than the third multiple of the pace of the first."""
MAX_FALL, MIN_PEAK_RISE = 0.25, 0.25
"""Memory never fell by more than the first share of a leak's climb, and the peaks of its second half exceed those of
the first by the second share. Otherwise the climb may be a sawtooth."""
RELIEVED_SHARE, RELIEVED_RUNS = 0.7, 0.65
"""Above the first share of the memory limit, a leak may also slow down if the runs per pod have fallen to the second
share. The operator moves runs away from full pods, which hides a part of the growth."""
REPLACE_SHARE = 0.75
"""A leaking pod should be gone at this share of its memory limit, or at the memory objective if that is lower. Above
it, the leak would take the memory that workers are sized for."""
SUSPECT_PEAK_SHARE, PEAK_SHARE = 0.7, 0.9
"""The counterparts of `SUSPECT_SHARE` and `REPLACE_SHARE` for the peaks, which reach the limit long before the floor if
the garbage grows with the heap."""
WITNESS_SHARE = 0.95
"""The peaks of the pod that shows whether the growth ends may reach this share of the memory limit."""
PLATEAU_STEPS = 1.5
"""Memory that has leveled off may rise this many steps above its last one before it is suspected again."""
MAX_PAUSE_SECONDS = 3 * 3600
"""Growth after a longer pause is dated to this time, so that a single step is not reported as a leak for days."""
TIMES_LEFT = (300, 900, 1800, 3600, 3 * 3600, 6 * 3600, 12 * 3600, 86_400, 3 * 86_400, 7 * 86_400, 30 * 86_400)
"""The time until a leak reaches the memory limit is rounded up to one of these, or to a multiple of the last."""


def watch_climb(ctx: DecisionContext) -> Climb:
    """Add the current memory to the window in progress, and a complete window to the steps."""
    climb, limit, held = ctx.state.climb, ctx.target.memory_limit_bytes, _held_bytes(ctx)
    runs = ctx.value(SignalName.IN_FLIGHT_MAX)
    if runs is None:
        runs = ctx.value(SignalName.IN_FLIGHT)
    if not limit or held is None or runs is None:
        return climb
    steps, window = _advance(ctx, climb, held, runs)
    is_large = bool(steps) and steps[-1].held_bytes >= SUSPECT_SHARE * _room_bytes(ctx)
    may_hide = is_large and ctx.policy.replaces_leaking_pods and ctx.target.replicas > 1
    return Climb(steps, window, _watch_pods(ctx, runs) if may_hide else None)


def _watch_pods(ctx: DecisionContext, runs: float) -> tuple[PodClimb, ...]:
    before, cache = {each.name: each for each in ctx.state.climb.pods or ()}, cache_bytes(ctx) or 0.0
    found = tuple(
        PodClimb(pod.name, *_advance(ctx, before.get(pod.name, NO_CLIMB), max(pod.held_bytes - cache, 0.0), runs))
        for pod in ctx.target.pod_memory or ()
        if pod.held_bytes is not None
    )
    return found or tuple(before.values())  # A failed query erases nothing.


def _advance(
    ctx: DecisionContext, climb: Climb | PodClimb, held: float, runs: float
) -> tuple[tuple[Floor, ...], Floor]:
    """Return the steps and the window after one more sample."""
    window, limit = climb.window, ctx.target.memory_limit_bytes or 0
    if window is None:
        return climb.steps, Floor(ctx.now, held, runs, held)
    if ctx.now - window.at < ctx.policy.window_seconds:
        samples = window.samples + ctx.passes
        mean = window.runs + ctx.passes * (runs - window.runs) / samples
        low, high = min(window.held_bytes, held), max(window.peak_bytes, held)
        return climb.steps, Floor(window.at, low, mean, high, samples)
    step = STEP_SHARE * limit
    steps = tuple(each for each in climb.steps if each.held_bytes <= window.held_bytes + step / 2)
    if steps and (erased := climb.steps[len(steps) :]):
        fall = max(erased[-1].held_bytes - window.held_bytes, *(each.fall_bytes for each in (steps[-1], *erased)))
        steps = (*steps[:-1], dataclasses.replace(steps[-1], fall_bytes=fall))
    if window.held_bytes <= limit and (not steps or window.held_bytes >= steps[-1].held_bytes + step):
        steps = (*steps, window)
    return steps, Floor(ctx.now, held, runs, held)


def learn_leak(ctx: DecisionContext) -> Leak | None:
    """Return the leak that the climb shows, or the known one until it is disproved. New pods would leak as well."""
    leak, window, room = ctx.state.leak, ctx.state.climb.window, _room_bytes(ctx)
    hidden = None if leak else _hidden(ctx, room)
    if hidden is None and (window is None or window.at != ctx.now or room <= 0):  # Evidence comes in whole windows.
        return _with_urgency(ctx, leak) if leak is not None and leak.image == ctx.target.image else None
    leak = _with_ceiling(ctx, hidden or _measured(ctx, room) or leak, room)
    if leak is None or _is_disproved(ctx, leak, room):
        return None
    steps = ctx.state.climb.steps
    if steps:
        growth = leak.bytes_per_second * ctx.policy.window_seconds
        leak = replace(leak, swing_bytes=max(0.0, *(each.peak_bytes - each.held_bytes - growth for each in steps[-2:])))
        left = (room - steps[-1].held_bytes - leak.swing_bytes) / leak.bytes_per_second
        longest = TIMES_LEFT[-1] * (int(left / TIMES_LEFT[-1]) + 1)
        leak = replace(leak, seconds_left=next((each for each in TIMES_LEFT if left <= each), longest))
    return _with_urgency(ctx, leak)


def lookback_seconds(leak: Leak) -> float:
    """Return the time over which a single pod has to show the leak before it is replaced."""
    return leak.seconds / 2


def rounds_left(ctx: DecisionContext, leak: Leak, pod_bytes: float) -> float:
    """Return how many replacements in a row can end before a pod with this floor, including its cache, must be gone."""
    room = _room_bytes(ctx)
    share = min(ctx.policy.objectives.memory_ratio or REPLACE_SHARE, REPLACE_SHARE)
    most = min(share * room, PEAK_SHARE * room - leak.swing_bytes, ceiling.most_bytes(leak))
    growth = leak.bytes_per_second * _round_seconds(ctx)
    return (most - pod_bytes + (cache_bytes(ctx) or 0.0)) / growth if room > 0 and growth > 0 else inf


def seconds_to_keep(ctx: DecisionContext, leak: Leak, pod_bytes: float) -> float:
    """Return how long a kept pod with this floor still has room for the runs that a burst would give it."""
    workers = ctx.policy.workers.initial or DEFAULT_WORKERS
    # `fit_of_kept_pod` can lower the workers only in mode Auto.
    runs = _least_workers(ctx) if ctx.policy.workers.mode is Mode.AUTO else ctx.live.workers or workers
    room = _room_bytes(ctx)
    most = min(WITNESS_SHARE * room - leak.swing_bytes, (1.0 - STEP_SHARE) * room - runs * _run_bytes(ctx))
    most = min(most, ceiling.most_bytes(leak))
    return (most - pod_bytes + (cache_bytes(ctx) or 0.0)) / leak.bytes_per_second - _round_seconds(ctx)


def needs_witness(ctx: DecisionContext, leak: Leak) -> bool:
    """Return whether the growth may still end, and is slow and even enough to let one pod come close to its limit."""
    room = _room_bytes(ctx)
    is_slow = 2 * leak.bytes_per_second * _round_seconds(ctx) <= (1 - WITNESS_SHARE) * room
    is_even = leak.swing_bytes <= (1 - PEAK_SHARE) * room
    has_done_harm = leak.ceiling_bytes or ctx.state.usage.killed_bytes
    return is_slow and is_even and not leak.is_proven and not has_done_harm


def is_near_ceiling(ctx: DecisionContext, leak: Leak, pod_bytes: float) -> bool:
    """Return whether a pod with this floor, including its cache, has to go even if it no longer grows."""
    return pod_bytes - (cache_bytes(ctx) or 0.0) >= ceiling.most_bytes(leak)


def fit_of_kept_pod(ctx: DecisionContext) -> int | None:
    """Return the most runs that fit into a pod that is kept beyond `REPLACE_SHARE`; None without one, or if unknown.

    The memory line describes the average pod of the past, which has far more room. The size of a run is a rough
    estimate, so the result limits only bursts: it leaves `_least_workers`, the usual concurrency, and enough for the
    load without the replica that a replacement needs.
    """
    climb, room, work = ctx.state.climb, _room_bytes(ctx), ctx.work
    if ctx.state.leak is None or not ctx.state.leak.kept_pod or not climb.steps or climb.window is None:
        return None
    last, run = climb.steps[-1], _run_bytes(ctx)
    if not run or work is None or min(last.held_bytes, climb.window.held_bytes) <= REPLACE_SHARE * room:
        return None
    free = (1.0 - STEP_SHARE) * room - last.peak_bytes  # Memory may have grown by a step since.
    share = GROWN_FACTOR * work.lasting / max(ctx.policy.replicas.max - 1, 1)
    least = max(_least_workers(ctx), last.runs, share)
    return max(ceil(least), int(last.runs + free / (GROWN_FACTOR * run)))


def restorable_workers(ctx: DecisionContext) -> int:
    """Return how many of the initial workers even the largest pod has room for, or 0 if that is unknown.

    A cut must end with its cause. But growth with age leaves so much noise in the memory line that its conservative
    estimate allows no more workers for hours, and a pod that stays large keeps memory above the objective.
    """
    run, mean = max(_run_bytes(ctx), ctx.state.footprint.run_bytes or 0.0), ctx.value(SignalName.MEMORY_MEAN_BYTES)
    if not ctx.policy.replaces_leaking_pods or (ctx.state.leak and ctx.state.leak.kept_pod):
        return 0
    if not run or mean is None or mean > (ctx.memory_budget_bytes or 0.0):
        return 0
    free = WITNESS_SHARE * (ctx.target.memory_limit_bytes or 0) - ctx.amount(SignalName.MEMORY_MAX_BYTES)
    runs = min(max(free, 0.0) / run, fit(ctx) or 0)
    return min(int(runs / GROWN_FACTOR), ctx.policy.workers.initial or DEFAULT_WORKERS)


def plateau_bytes(ctx: DecisionContext) -> float:
    """Return the memory at which a suspected leak has just stopped growing, or 0."""
    leak, steps = ctx.state.leak, ctx.state.climb.steps
    if leak is None or leak.is_proven or leak.image != ctx.target.image or not _is_flat(ctx, leak):
        return 0.0
    # Memory can stop just below the next step. Without a margin, the noise of one run would count as new growth.
    return steps[-1].held_bytes + PLATEAU_STEPS * STEP_SHARE * (ctx.target.memory_limit_bytes or 0)


def _least_workers(ctx: DecisionContext) -> int:
    """Return the workers with which the kept pod and the others have as many as the others would have initially."""
    others = max(ctx.target.replicas - 1, 1)
    return ceil((ctx.policy.workers.initial or DEFAULT_WORKERS) * others / (others + 1))


def _run_bytes(ctx: DecisionContext) -> float:
    return moved_bytes_per_run(ctx.state.footprint.response) or ctx.state.footprint.run_bytes or 0.0


def _round_seconds(ctx: DecisionContext) -> float:
    """Return the time that one replacement takes: the pod's startup, its first metrics and the drain."""
    return ctx.state.startup.seconds + RATE_SECONDS + min(ctx.amount(SignalName.SERVICE_TIME), ctx.target.grace_seconds)


def _with_urgency(ctx: DecisionContext, leak: Leak) -> Leak:
    worst = ctx.value(SignalName.MEMORY_MAX_BYTES)
    return replace(leak, is_urgent=worst is not None and rounds_left(ctx, leak, worst) <= ctx.target.replicas)


def _held_bytes(ctx: DecisionContext) -> float | None:
    worst, cache = ctx.value(SignalName.MEMORY_MAX_BYTES), cache_bytes(ctx)
    if cache is None and ctx.observation.signal(SignalName.CACHE_BYTES).health is Health.EMPTY:
        cache = 0.0  # the agent reports no cache
    return None if not worst or cache is None else max(worst - cache, 0.0)


def _room_bytes(ctx: DecisionContext) -> float:
    """Return the memory that a leak can fill before the pod is OOMKilled."""
    return (ctx.target.memory_limit_bytes or 0) - min_cache_bytes(ctx)


def _measured(ctx: DecisionContext, room: float) -> Leak | None:
    """Return the leak that the climb shows, if its last step is new."""
    steps, window_seconds = ctx.state.climb.steps, ctx.policy.window_seconds
    if not _is_suspect(ctx, steps, room) or ctx.now - steps[-1].at > 2 * window_seconds + ctx.policy.interval_seconds:
        return None
    return _steady(ctx, steps, room) or _resumed(ctx, steps)


def _hidden(ctx: DecisionContext, room: float) -> Leak | None:
    """Return the leak of a pod whose climb a large pod has hidden.

    The large pod shows where memory may level off, so a climb counts only once it has passed that pod or has no room.
    """
    pods, step, climbing = ctx.state.climb.pods or (), STEP_SHARE * room, {}
    for pod in pods:
        leak = _steady(ctx, pod.steps, room) if _is_suspect(ctx, pod.steps, room) else None
        if leak and not _has_stopped(ctx, leak, pod.steps[-1], room):
            climbing[pod.name] = leak
    level = max((pod.window.peak_bytes for pod in pods if pod.name not in climbing), default=0.0)
    if level < SUSPECT_SHARE * room:
        return None
    least = min(level + step, PEAK_SHARE * room)
    return next((climbing[pod.name] for pod in pods if pod.name in climbing and pod.window.peak_bytes >= least), None)


def _is_suspect(ctx: DecisionContext, steps: tuple[Floor, ...], room: float) -> bool:
    if not steps or ctx.target.rolling_out or room <= 0:
        return False
    last = steps[-1]
    is_high = last.held_bytes >= SUSPECT_SHARE * room or last.peak_bytes >= SUSPECT_PEAK_SHARE * room
    return is_high and last.held_bytes > ctx.state.usage.plateau_bytes


def _steady(ctx: DecisionContext, steps: tuple[Floor, ...], room: float) -> Leak | None:
    """Return the leak that the last of these steps show."""
    last = steps[-1]
    below = last.held_bytes - max(min(RISE_SHARE * room, room - last.held_bytes), MIN_RISE_SHARE * room)
    before = last.at - MIN_WINDOWS * ctx.policy.window_seconds
    # A short climb leaves out what came before the leak, such as the pod's startup. A long one has less noise.
    for start, first in reversed(list(enumerate(steps))):
        is_long = first.held_bytes <= below and first.at <= before
        if is_long and _is_leak(steps[start:], room):
            seconds = last.at - first.at
            pace = (last.held_bytes - first.held_bytes) / seconds
            known = ctx.state.leak or Leak(pace, seconds, ctx.now)
            return replace(known, bytes_per_second=pace, seconds=seconds, seen_at=ctx.now, image=ctx.target.image)
    return None


def _resumed(ctx: DecisionContext, steps: tuple[Floor, ...]) -> Leak | None:
    """Return the leak that is suspected again because memory has passed the level at which it had stopped.

    A leak pauses when the traffic does. Its climb is then not steady, and the pod is too full to show a new one.
    """
    if ctx.state.leak is not None or len(steps) < 2 or not 0 < steps[-2].held_bytes <= ctx.state.usage.plateau_bytes:
        return None
    seconds = min(max(steps[-1].at - steps[-2].at, MIN_WINDOWS * ctx.policy.window_seconds), MAX_PAUSE_SECONDS)
    return Leak((steps[-1].held_bytes - steps[-2].held_bytes) / seconds, seconds, ctx.now, ctx.target.image)


def _with_ceiling(ctx: DecisionContext, leak: Leak | None, room: float) -> Leak | None:
    """Confirm a suspected leak, or bring back a disproved one, if the largest pod has stopped growing and runs fail."""
    steps = ctx.state.climb.steps
    if not steps or ctx.target.rolling_out:
        return leak
    level = steps[-1].held_bytes
    step = STEP_SHARE * room
    if leak is not None and 0 < leak.ceiling_bytes < level - 2 * step:
        leak = replace(leak, ceiling_bytes=0.0)  # The pod has grown beyond it, so the failures had another cause.
    if level < SUSPECT_SHARE * room or not ceiling.fails_like_a_broken_pod(ctx):
        return leak
    suspected = leak or _before_plateau(ctx, steps, room)
    if suspected is None or not _has_stopped(ctx, suspected, steps[-1], room):
        return leak
    return replace(suspected, ceiling_bytes=max(level, suspected.ceiling_bytes), seen_at=ctx.now)


def _before_plateau(ctx: DecisionContext, steps: tuple[Floor, ...], room: float) -> Leak | None:
    """Return the leak that a plateau has disproved, if the largest pod is at that plateau.

    Runs can begin to fail long after the growth has ended, because a runtime first reuses the memory of its garbage.
    """
    last = steps[-1]
    rise = RISE_SHARE * room
    if not 0 < ceiling.NEAR_SHARE * ctx.state.usage.plateau_bytes <= last.held_bytes:
        return None
    first = next((each for each in reversed(steps) if each.held_bytes <= last.held_bytes - rise), None)
    # A restarted operator has not seen the climb. The next pod that leaks shows the real pace.
    seconds = last.at - first.at if first is not None else MIN_WINDOWS * ctx.policy.window_seconds
    return Leak(rise / seconds, seconds, ctx.now, ctx.target.image)


def _has_stopped(ctx: DecisionContext, leak: Leak, last: Floor, room: float) -> bool:
    """Return whether the next step of a climb is overdue by far."""
    if leak.bytes_per_second <= 0:
        return False
    return ctx.now - last.at > 2 * (STEP_SHARE * room / leak.bytes_per_second + ctx.policy.window_seconds)


def _is_leak(steps: tuple[Floor, ...], room: float) -> bool:
    first, last = steps[0], steps[-1]
    rise, seconds = last.held_bytes - first.held_bytes, last.at - first.at
    # The memory model cannot tell what a run uses, because a leak distorts it. So all memory is charged to the runs.
    if first.held_bytes * (max(last.runs, 1.0) / max(first.runs, 1.0) - 1.0) > rise / 2:
        return False
    if any(after.held_bytes - before.held_bytes > rise / 2 for before, after in pairwise(steps)):
        return False
    if any(each.fall_bytes > MAX_FALL * rise for each in steps):
        return False
    is_relieved = max(last.runs, 1.0) < RELIEVED_RUNS * first.runs
    may_slow = last.held_bytes >= (RELIEVED_SHARE if is_relieved else CERTAIN_SHARE) * room
    # Pods that collect garbage at different times raise the floor of the largest one, but not its peaks.
    early, late = steps[: len(steps) // 2], steps[len(steps) // 2 :]
    peak_rise = max(each.peak_bytes for each in late) - max(each.peak_bytes for each in early)
    if not may_slow and peak_rise < MIN_PEAK_RISE * rise:
        return False
    levels = (first.held_bytes, *(_bytes_at(steps, first.at + seconds * part / 3) for part in (1, 2)), last.held_bytes)
    paces = [3 * (after - before) / rise for before, after in pairwise(levels)]
    return all(MIN_PACE <= pace <= MAX_PACE for pace in paces) and (may_slow or paces[-1] >= SLOWING * paces[0])


def _bytes_at(steps: tuple[Floor, ...], at: float) -> float:
    before, after = next(pair for pair in pairwise(steps) if pair[1].at >= at)
    return before.held_bytes + (after.held_bytes - before.held_bytes) * (at - before.at) / (after.at - before.at)


def _is_disproved(ctx: DecisionContext, leak: Leak, room: float) -> bool:
    """Return whether the code has changed, memory has stopped growing, or a whole pod's life passed without a sign."""
    is_old = leak.bytes_per_second <= 0 or _quiet_seconds(ctx, leak) * leak.bytes_per_second > room
    return leak.image != ctx.target.image or is_old or _is_flat(ctx, leak)


def _is_flat(ctx: DecisionContext, leak: Leak) -> bool:
    climb = ctx.state.climb
    # A large pod that does not grow says nothing about a leak that has been proven in another.
    pods = climb.pods if climb.pods and leak.is_proven else ()
    risen_at = [steps[-1].at for steps in (climb.steps, *(pod.steps for pod in pods)) if steps]
    # A kept pod gives its verdict before the successors are due, which would be replaced for nothing.
    seconds = lookback_seconds(leak) if leak.kept_pod else leak.seconds
    return bool(risen_at) and min(ctx.now - max(risen_at), _quiet_seconds(ctx, leak)) > seconds


def _quiet_seconds(ctx: DecisionContext, leak: Leak) -> float:
    return ctx.now - max(leak.seen_at, ctx.state.pod_limit.killed_at)
