"""Does a climb of memory have the shape of a leak?

The operator can replace pods that leak, so it must not mistake harmless growth for a leak. `detection` passes the
history of a pod's memory to this module.

A leak rises at a steady pace, whatever the load does. Each kind of harmless growth fails one check:

- Memory that follows the load rises at most in proportion to the runs.
- A fixed heap, or a model that is loaded late, rises in one jump.
- Garbage collection makes memory fall again, and its peaks do not rise.
- A cache that warms up slows down. The size of a cache that the agent reports has been subtracted already.

Terms:

- A *floor* is the lowest memory of a pod within a window of about 2 minutes, and a *peak* is the highest. A `Floor` has
  them as `held_bytes` and `peak_bytes`, with the mean `runs` of the busiest pod.
- A *mark* is a floor that is clearly above the previous mark. The *climb* is the sequence of marks, and its *rise* is
  the difference between the last and the first one.
- The *pace* is the growth of memory per second.
- The *usable memory* is the container's limit, less the part of the agent's cache that cannot be freed.

Invariant: the checks use only shares of the climb's height and duration, so they treat slow and fast leaks alike.

Example: with a constant load, the floor rises from 400 to 700 MiB of 1,000 MiB in three hours. If each hour adds
100 MiB, that is a leak. If the hours add 140, 100 and 60 MiB, the growth is slowing down, and is no leak yet.
"""

from __future__ import annotations

from itertools import pairwise

from agentscaler.core.model.leak import Floor

MIN_PACE = 0.5
"""Each third of a leak's duration has at least this multiple of the mean pace. A slower third is a pause."""
MAX_PACE = 1.6
"""Each third has at most this multiple of the mean pace, so that no third has much more than half of the growth. The
range between the two is wide, because a leak per run varies with the traffic."""
SLOWING_SHARE = 0.85
"""A climb is slowing down if its last third has less than this share of the pace of its first third. The gap to 1
allows for noise."""
MAX_FALL_SHARE = 0.25
"""The largest fall of the floor within a leak, as a share of its climb. A larger fall suggests a sawtooth."""
MIN_PEAK_RISE_SHARE = 0.25
"""The peaks of a leak's second half exceed those of the first by at least this share of the climb. A steady leak gives
about one half."""
NEARLY_FULL_SHARE = 0.85
"""Above this share of the usable memory, growth is a leak even if it slows down. Too little is left to wait for its
end."""
RELIEVED_SHARE = 0.7
"""This share replaces `NEARLY_FULL_SHARE` for a pod that now has clearly fewer runs, which is called *relieved*.
The operator moves runs away from full pods. The memory that this frees hides a part of the leak, which then seems to
slow down."""
RELIEVED_RUNS_SHARE = 0.65
"""A pod has been relieved if its runs have fallen below this share of those at the start of the climb."""


def looks_like_leak(marks: tuple[Floor, ...], usable_bytes: float) -> bool:
    """Return whether the climb from the first to the last of these marks passes all checks."""
    first = marks[0]
    last = marks[-1]
    rise = last.held_bytes - first.held_bytes
    if _load_may_explain(first, last, rise) or _has_jump(marks, rise) or _has_large_fall(marks, rise):
        return False

    # Two checks wait for stronger evidence: those of the peaks and of a slowing pace. A nearly full pod has no time
    # left for that, so they do not apply to it.
    is_relieved = max(last.runs, 1.0) < RELIEVED_RUNS_SHARE * first.runs
    is_nearly_full = last.held_bytes >= (RELIEVED_SHARE if is_relieved else NEARLY_FULL_SHARE) * usable_bytes
    if not is_nearly_full and _has_flat_peaks(marks, rise):
        return False

    paces = _relative_pace_of_thirds(marks, rise)
    is_steady = all(MIN_PACE <= pace <= MAX_PACE for pace in paces)
    keeps_its_pace = paces[-1] >= SLOWING_SHARE * paces[0]
    return is_steady and (is_nearly_full or keeps_its_pace)


def _load_may_explain(first: Floor, last: Floor, rise: float) -> bool:
    """Return whether additional runs could account for more than half of the rise.

    A leak distorts the estimate of the memory per run, so this check assumes the most that runs could explain: that
    they use all memory. For example, a pod had 400 MiB with 10 runs, and now has 15 runs. The added runs could explain
    200 MiB, so a rise of less than 400 MiB is no evidence of a leak.
    """
    # Fewer runs than one count as one. From a nearly idle pod, any load would otherwise be a huge growth.
    run_growth = max(last.runs, 1.0) / max(first.runs, 1.0)
    explainable_bytes = first.held_bytes * (run_growth - 1.0)
    return explainable_bytes > rise / 2


def _has_jump(marks: tuple[Floor, ...], rise: float) -> bool:
    """Return whether more than half of the rise lies between two consecutive marks."""
    return any(later.held_bytes - earlier.held_bytes > rise / 2 for earlier, later in pairwise(marks))


def _has_large_fall(marks: tuple[Floor, ...], rise: float) -> bool:
    """Return whether memory has fallen by a large share of the rise at some time."""
    return any(mark.fall_bytes > MAX_FALL_SHARE * rise for mark in marks)


def _has_flat_peaks(marks: tuple[Floor, ...], rise: float) -> bool:
    """Return whether the peaks have hardly risen with the floors.

    The metrics show whichever pod is the largest at each moment. If pods collect their garbage at different times, some
    pod is always large, so the floor rises without a leak. The peaks stay the same in that case, whereas a leak raises
    them too.
    """
    middle = len(marks) // 2
    early_peak = max(mark.peak_bytes for mark in marks[:middle])
    late_peak = max(mark.peak_bytes for mark in marks[middle:])
    return late_peak - early_peak < MIN_PEAK_RISE_SHARE * rise


def _relative_pace_of_thirds(marks: tuple[Floor, ...], rise: float) -> list[float]:
    """Return the pace in each third of the climb's duration, as a multiple of the mean pace."""
    first = marks[0]
    last = marks[-1]
    seconds = last.at - first.at
    boundaries = (
        first.held_bytes,
        _bytes_at(marks, first.at + seconds / 3),
        _bytes_at(marks, first.at + seconds * 2 / 3),
        last.held_bytes,
    )
    return [3 * (end - start) / rise for start, end in pairwise(boundaries)]


def _bytes_at(marks: tuple[Floor, ...], at: float) -> float:
    """Return the floor at a time within the climb, by linear interpolation between two marks."""
    before, after = next((earlier, later) for earlier, later in pairwise(marks) if later.at >= at)
    return before.held_bytes + (after.held_bytes - before.held_bytes) * (at - before.at) / (after.at - before.at)
