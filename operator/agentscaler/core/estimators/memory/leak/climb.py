"""How has the largest pod reached its current memory?

A leak shows in the history of a pod's memory. This module keeps that history in a compact form, and `detection`
judges it.

Time is divided into *windows*, of 2 minutes by default. The lowest memory during a window is its *floor*. The floor
leaves out garbage and large runs, which come and go. A floor becomes a *mark* if it is one *spacing*, 2.5 % of the
memory limit, above the last mark. Marks are removed when memory falls back below them. The remaining marks are the
*climb*.

A `Floor` describes one window: `held_bytes` is its lowest memory, `peak_bytes` its highest, and `runs` the mean runs of
the busiest pod. If the agent reports a cache, its size is subtracted from all memory, so that it does not look like a
leak.

Marks are spaced by memory and not by time, so a few dozen of them describe a climb of minutes or of weeks. They need
only metrics that every decision reads anyway.

Invariant: the marks rise, and no later floor has been more than half a spacing below any of them.

Example: the limit is 1,000 MiB, so the spacing is 25 MiB. Floors of 400, 410, 430 and 460 MiB give the marks 400,
430 and 460. A following floor of 420 MiB removes the mark at 460, and the mark at 430 records that fall of 40 MiB.
"""

from __future__ import annotations

from dataclasses import replace

from agentscaler.core.estimators.memory.footprint import cache_bytes, min_cache_bytes
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.leak import NO_CLIMB, Climb, Floor, PodClimb
from agentscaler.core.model.observation import Health, SignalName

MARK_SPACING_SHARE = 0.025
"""The spacing of the marks, as a share of the memory limit. A climb then has at most about 40 marks, and a climb over a
quarter of the limit has ten from which to judge its shape."""
SUSPECT_SHARE = 0.6
"""A pod counts as large from this share of its usable memory. Growth below it is never reported as a leak, because a
cache of fixed size looks the same until it is full."""


def usable_bytes(ctx: DecisionContext) -> float:
    """Return the *usable memory*: what a leak can fill before the pod is OOMKilled, once the cache has shrunk."""
    return (ctx.target.memory_limit_bytes or 0) - min_cache_bytes(ctx)


def watch_climb(ctx: DecisionContext) -> Climb:
    """Add the current memory to the window in progress, and a complete window to the marks."""
    held_bytes = _largest_pod_bytes(ctx)
    runs = ctx.value(SignalName.IN_FLIGHT_MAX)
    if runs is None:  # The runs of the busiest pod are unknown. Those of all pods still show a rising load.
        runs = ctx.value(SignalName.IN_FLIGHT)
    if not ctx.target.memory_limit_bytes or held_bytes is None or runs is None:
        return ctx.state.climb

    marks, window = _with_sample(ctx, ctx.state.climb, held_bytes, runs)
    # The signals show only the largest pod. A large pod that does not grow would hide the leak of another one, so each
    # pod is then watched. That costs a query, and is only worth it if a leaking pod can be replaced.
    is_large = bool(marks) and marks[-1].held_bytes >= SUSPECT_SHARE * usable_bytes(ctx)
    should_watch_each_pod = is_large and ctx.policy.replaces_leaking_pods and ctx.target.replicas > 1
    return Climb(marks, window, _watch_each_pod(ctx, runs) if should_watch_each_pod else None)


def _largest_pod_bytes(ctx: DecisionContext) -> float | None:
    """Return the memory of the largest pod without its cache, or None if that is unknown."""
    largest_bytes = ctx.value(SignalName.MEMORY_MAX_BYTES)
    cache = cache_bytes(ctx)
    if cache is None and ctx.observation.signal(SignalName.CACHE_BYTES).health is Health.EMPTY:
        cache = 0.0  # The query has not failed. The agent just reports no cache.
    if not largest_bytes or cache is None:
        return None
    return max(largest_bytes - cache, 0.0)


def _watch_each_pod(ctx: DecisionContext, runs: float) -> tuple[PodClimb, ...]:
    """Return the climb of each pod whose memory is known."""
    old_climbs = {climb.name: climb for climb in ctx.state.climb.pods or ()}
    cache = cache_bytes(ctx) or 0.0

    climbs = []
    for pod in ctx.target.pod_memory or ():
        if pod.held_bytes is not None:
            held_bytes = max(pod.held_bytes - cache, 0.0)
            marks, window = _with_sample(ctx, old_climbs.get(pod.name, NO_CLIMB), held_bytes, runs)
            climbs.append(PodClimb(pod.name, marks, window))
    return tuple(climbs or old_climbs.values())  # A failed query erases nothing.


def _with_sample(
    ctx: DecisionContext, climb: Climb | PodClimb, held_bytes: float, runs: float
) -> tuple[tuple[Floor, ...], Floor]:
    """Return the marks and the window in progress after one more sample."""
    window = climb.window
    # The window is still in progress: update its lowest and highest memory, and its mean runs. `ctx.decisions` is the
    # number of decisions that this sample stands for, which is 1 unless the service is unused.
    if window is not None and ctx.now - window.at < ctx.policy.window_seconds:
        samples = window.samples + ctx.decisions
        return climb.marks, Floor(
            at=window.at,
            held_bytes=min(window.held_bytes, held_bytes),
            runs=window.runs + ctx.decisions * (runs - window.runs) / samples,
            peak_bytes=max(window.peak_bytes, held_bytes),
            samples=samples,
        )

    # The window is complete, or there was none. This sample starts the next one.
    marks = climb.marks if window is None else _marks_after(climb.marks, window, ctx.target.memory_limit_bytes or 0)
    return marks, Floor(at=ctx.now, held_bytes=held_bytes, runs=runs, peak_bytes=held_bytes)


def _marks_after(old_marks: tuple[Floor, ...], floor: Floor, limit_bytes: int) -> tuple[Floor, ...]:
    """Remove the marks that a complete window has fallen below, and add its floor if it is high enough."""
    mark_spacing = MARK_SPACING_SHARE * limit_bytes
    # A mark survives a fall of half a spacing, so that noise does not remove it.
    marks = tuple(mark for mark in old_marks if mark.held_bytes <= floor.held_bytes + mark_spacing / 2)

    removed = old_marks[len(marks) :]
    if marks and removed:
        # Garbage collection makes memory rise and fall repeatedly, and a leak does not. Removing the marks would erase
        # that difference, so the highest remaining mark records the largest fall above it.
        this_fall = removed[-1].held_bytes - floor.held_bytes
        largest_fall = max(this_fall, *(mark.fall_bytes for mark in (marks[-1], *removed)))
        marks = (*marks[:-1], replace(marks[-1], fall_bytes=largest_fall))

    is_next_mark = not marks or floor.held_bytes >= marks[-1].held_bytes + mark_spacing
    # A floor above the limit cannot be a pod of this size. Leaving it out also bounds the number of marks.
    if is_next_mark and floor.held_bytes <= limit_bytes:
        marks = (*marks, floor)
    return marks
