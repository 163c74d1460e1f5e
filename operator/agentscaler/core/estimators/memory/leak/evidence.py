"""Does the history of a pod's memory show a leak?

Growth counts as a leak if it is high enough, long enough and steady. The evidence is mainly a distance in memory, so
the same rule finds a leak of minutes and one of weeks. `detection` remembers what this module finds.

Terms:

- A *window* is 2 minutes by default. Its *floor* (`held_bytes`) is a pod's lowest memory in that time, and its *peak*
  is the highest.
- A *mark* is a floor that is 2.5 % of the limit above the previous mark. The *climb* is the sequence of marks. The
  module `climb` records it, and `shape` checks that it is steady.
- The *usable memory*, `usable` in the code, is the container's limit less the cache that cannot be freed.
- The *plateau* is the memory at which earlier growth that looked like a leak has stopped, as when a cache is full.

Invariant: this module finds no leak below the plateau, and none while a rollout replaces the pods.

Example: a pod with a limit of 1,000 MiB starts at 300 MiB and grows by 100 MiB per hour under a constant load. After
about three hours it has reached 60 % of the limit, and the last 250 MiB of its climb were steady. That is a leak.
"""

from __future__ import annotations

from agentscaler.core.estimators.memory.leak.climb import MARK_SPACING_SHARE, SUSPECT_SHARE
from agentscaler.core.estimators.memory.leak.deadline import PEAK_SHARE
from agentscaler.core.estimators.memory.leak.shape import looks_like_leak
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.leak import Floor, Leak
from agentscaler.core.model.values import replace

SUSPECT_PEAK_SHARE = 0.7
"""A pod is also suspected once its peaks reach this share of the usable memory, although its floor is still below
`SUSPECT_SHARE`. If the garbage grows with the heap, the peaks reach the limit long before the floor does."""

RISE_SHARE = 0.25
"""The share of the usable memory by which a leak has to have climbed, or by as much as is left if that is less. A
shorter climb would find leaks sooner, and mistake more harmless growth for one."""

MIN_RISE_SHARE = 0.1
"""The shortest climb that counts however little memory is left. It has four marks."""

MIN_WINDOWS = 5
"""The number of metrics windows that the climb has to have taken. That is longer than most cycles of garbage
collection."""

MAX_PAUSE_SECONDS = 3 * 3600
"""Growth after a longer pause is treated as if it had taken this time, so that a single new mark is not reported as a
slow leak for days."""


def leak_of_largest_pod(ctx: DecisionContext, usable: float) -> Leak | None:
    """Return the leak that the climb of the largest pod shows, if its last mark is new."""
    marks = ctx.state.climb.marks
    if not _is_high_enough(ctx, marks, usable):
        return None
    # A pod that has stopped growing keeps its climb, which must not confirm the leak again and again. A mark is dated
    # to the start of its window, so even a new one is a window old.
    is_old_mark = ctx.now - marks[-1].at > 2 * ctx.policy.window_seconds + ctx.policy.interval_seconds
    if is_old_mark:
        return None
    return _steady_leak(ctx, marks, usable) or _resumed_leak(ctx, marks)


def leak_of_hidden_pod(ctx: DecisionContext, usable: float) -> Leak | None:
    """Return the leak of a pod whose climb a large pod that does not grow has hidden.

    The usual metrics show only the largest pod. If that pod stays at 700 MiB, they do not show another pod that grows
    from 400 MiB. But the growing pod may also stop at 700 MiB, as the large one has. Its climb therefore counts only
    once it has passed the large pod by one spacing of the marks, or is close to the limit.
    """
    pods = ctx.state.climb.pods or ()
    leaks = {}  # the leak of each pod that is still growing, by the pod's name
    for pod in pods:
        leak = _steady_leak(ctx, pod.marks, usable) if _is_high_enough(ctx, pod.marks, usable) else None
        if leak is not None and not is_next_mark_overdue(ctx, leak, pod.marks[-1], usable):
            leaks[pod.name] = leak

    # A pod's `window` is the one in progress, so these are the current peaks.
    peak_of_other_pods = max((pod.window.peak_bytes for pod in pods if pod.name not in leaks), default=0.0)
    if peak_of_other_pods < SUSPECT_SHARE * usable:
        return None  # No pod is large enough to hide another one, so the climb of the largest pod decides.

    required_peak = min(peak_of_other_pods + MARK_SPACING_SHARE * usable, PEAK_SHARE * usable)
    for pod in pods:
        if pod.name in leaks and pod.window.peak_bytes >= required_peak:
            return leaks[pod.name]
    return None


def _is_high_enough(ctx: DecisionContext, marks: tuple[Floor, ...], usable: float) -> bool:
    """Return whether a climb has come close enough to the limit to be suspected, and has passed any plateau."""
    # During a rollout, the climb may belong to a pod of the previous version.
    if not marks or ctx.target.rolling_out or usable <= 0:
        return False
    last = marks[-1]
    is_large = last.held_bytes >= SUSPECT_SHARE * usable or last.peak_bytes >= SUSPECT_PEAK_SHARE * usable
    return is_large and last.held_bytes > ctx.state.usage.plateau_bytes


def _steady_leak(ctx: DecisionContext, marks: tuple[Floor, ...], usable: float) -> Leak | None:
    """Return the leak that the shortest sufficient climb up to the last mark shows, or None if no climb shows one.

    A short climb leaves out what came before the leak, such as the pod's startup. A long one has less noise. The loop
    therefore tries the latest possible start first, and then each earlier mark.

    For example, 1,000 MiB are usable, and the last mark is at 650 MiB. The climb has to rise by 250 MiB and last for 5
    windows. The first start to try is the last mark that is at 400 MiB or below, and at least 10 minutes older.
    """
    last = marks[-1]
    bytes_left = usable - last.held_bytes
    # A pod that is close to its limit has no time left to complete the full rise, so a shorter one counts for it.
    required_rise = max(min(RISE_SHARE * usable, bytes_left), MIN_RISE_SHARE * usable)
    highest_start_bytes = last.held_bytes - required_rise
    latest_start_at = last.at - MIN_WINDOWS * ctx.policy.window_seconds

    for start in reversed(range(len(marks))):
        first = marks[start]
        is_sufficient = first.held_bytes <= highest_start_bytes and first.at <= latest_start_at
        if is_sufficient and looks_like_leak(marks[start:], usable):
            seconds = last.at - first.at
            bytes_per_second = (last.held_bytes - first.held_bytes) / seconds
            # A known leak gets the new measurement, and keeps what else was learned about it.
            leak = ctx.state.leak or Leak(bytes_per_second, seconds, seen_at=ctx.now)
            return replace(
                leak, bytes_per_second=bytes_per_second, seconds=seconds, seen_at=ctx.now, image=ctx.target.image
            )
    return None


def _resumed_leak(ctx: DecisionContext, marks: tuple[Floor, ...]) -> Leak | None:
    """Return a new leak if the last mark has passed the plateau at which an earlier one had stopped.

    A leak pauses when the traffic does, for example at night, and the operator may then record a plateau. When the
    growth resumes, the usual rule would miss it: the climb with its pause is not steady, and the pod has too little
    memory left for a whole new climb. One mark above the plateau is therefore enough.
    """
    if ctx.state.leak is not None or len(marks) < 2:
        return None
    previous = marks[-2]
    last = marks[-1]
    was_at_plateau = 0 < previous.held_bytes <= ctx.state.usage.plateau_bytes
    if not was_at_plateau:
        return None
    # The rise to one mark is a poor measure of the rate, so its duration is bounded on both sides.
    seconds = min(max(last.at - previous.at, MIN_WINDOWS * ctx.policy.window_seconds), MAX_PAUSE_SECONDS)
    bytes_per_second = (last.held_bytes - previous.held_bytes) / seconds
    return Leak(bytes_per_second, seconds, seen_at=ctx.now, image=ctx.target.image)


def is_next_mark_overdue(ctx: DecisionContext, leak: Leak, last: Floor, usable: float) -> bool:
    """Return whether the growth seems to have stopped, because the next mark is long overdue.

    At its measured rate, the leak needs some time to reach the next mark, and one more window until a floor shows that.
    The mark is overdue after twice that total.
    """
    if leak.bytes_per_second <= 0:
        return False
    seconds_per_mark = MARK_SPACING_SHARE * usable / leak.bytes_per_second
    return ctx.now - last.at > 2 * (seconds_per_mark + ctx.policy.window_seconds)
