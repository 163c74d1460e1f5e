"""Are the pods known to leak memory, and how much time is left?

The operator reports a leak in a condition, and can replace the leaking pods before they are OOMKilled. This module
follows a leak through its life:

1. `climb` records the memory of the largest pod. It notes a *mark* whenever the pod's *floor*, its lowest memory in a
   *window* of about 2 minutes, has risen by 2.5 % of the limit.
2. `evidence` finds a leak in marks that rise steadily toward the limit.
3. The leak stays known while the pods are replaced. It is *proven* once the operator takes its growth never to end
   (see `sizing.kept_pod`).
4. Memory that stops growing disproves the leak. The memory at which it stopped is the *plateau*, and growth up to there
   is not suspected again. The exception is a pod whose runs then fail, which has probably reached a heap limit (see
   `heap_limit`).

`usable` is the memory that a leak can fill: the container's limit, less the cache that cannot be freed.

Invariant: a known leak outlasts the pod that showed it, because new pods would leak as well. It ends only if the image
changes, memory stops growing, or a whole lifetime of a pod passes without a sign of it.

Example: a pod with a limit of 1,000 MiB has reached 600 MiB, and steadily grows by 100 MiB per hour. The leak is
reported with about 4 hours left, which the condition rounds up to 6.
"""

from __future__ import annotations

from agentscaler.core.estimators.memory.leak.climb import MARK_SPACING_SHARE, usable_bytes
from agentscaler.core.estimators.memory.leak.deadline import lookback_seconds, rounds_left
from agentscaler.core.estimators.memory.leak.evidence import leak_of_hidden_pod, leak_of_largest_pod
from agentscaler.core.estimators.memory.leak.heap_limit import with_memory_ceiling
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.leak import Leak
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.values import replace

PLATEAU_SPACINGS = 1.5
"""The plateau is recorded this many spacings above the last mark. Memory can stop just below the next mark, and without
a margin the noise of one run would then count as new growth."""

TIMES_LEFT = (300, 900, 1800, 3600, 3 * 3600, 6 * 3600, 12 * 3600, 86_400, 3 * 86_400, 7 * 86_400, 30 * 86_400)
"""The seconds until a leak reaches the limit are rounded up to one of these, or to a multiple of the last. They are
coarse so that the condition's message, and with it the status, rarely changes."""


def learn_leak(ctx: DecisionContext) -> Leak | None:
    """Return the leak that the marks show, or the known one until it is disproved."""
    known_leak = ctx.state.leak
    usable = usable_bytes(ctx)
    # A pod that is not the largest may leak too. That needs checking only while no leak is known.
    hidden_leak = leak_of_hidden_pod(ctx, usable) if known_leak is None else None

    has_new_evidence = hidden_leak is not None or (_has_window_just_ended(ctx) and usable > 0)
    if not has_new_evidence:
        # A known leak then stays for as long as the image does.
        if known_leak is not None and known_leak.image == ctx.target.image:
            return _with_urgency(ctx, known_leak)
        return None

    leak = hidden_leak or leak_of_largest_pod(ctx, usable) or known_leak
    leak = with_memory_ceiling(ctx, leak, usable)
    if leak is None or _is_disproved(ctx, leak, usable):
        return None
    return _with_urgency(ctx, _with_time_left(ctx, leak, usable))


def _has_window_just_ended(ctx: DecisionContext) -> bool:
    """Return whether this decision has started a new window. The marks of the largest pod change only then."""
    window_in_progress = ctx.state.climb.window
    return window_in_progress is not None and window_in_progress.at == ctx.now


# Disproving a leak


def _is_disproved(ctx: DecisionContext, leak: Leak, usable: float) -> bool:
    """Return whether the image has changed, a pod's lifetime has passed without a sign, or memory has leveled off."""
    if leak.image != ctx.target.image or leak.bytes_per_second <= 0:
        return True
    would_have_filled_a_pod = _seconds_without_sign(ctx, leak) * leak.bytes_per_second > usable
    return would_have_filled_a_pod or _has_leveled_off(ctx, leak)


def _has_leveled_off(ctx: DecisionContext, leak: Leak) -> bool:
    """Return whether there has been no new mark and no other sign for as long as it took to measure the leak."""
    climb = ctx.state.climb
    mark_lists = [climb.marks]  # those of the largest pod
    if climb.pods and leak.is_proven:
        # A large pod that does not grow says nothing about a leak that has been proven in another pod. If each pod is
        # watched, a new mark of any of them therefore counts.
        mark_lists += [pod.marks for pod in climb.pods]
    last_mark_times = [marks[-1].at for marks in mark_lists if marks]
    if not last_mark_times:
        return False

    # While the operator keeps one old pod to see whether its growth ends, half of that time is enough. The result has
    # to come before the newer pods grow large enough to be replaced. If the growth is harmless, they would be replaced
    # for nothing.
    required_seconds = lookback_seconds(leak) if leak.kept_pod else leak.seconds
    seconds_without_mark = ctx.now - max(last_mark_times)
    return min(seconds_without_mark, _seconds_without_sign(ctx, leak)) > required_seconds


def _seconds_without_sign(ctx: DecisionContext, leak: Leak) -> float:
    """Return the time since the leak was last confirmed or a pod was OOMKilled."""
    return ctx.now - max(leak.seen_at, ctx.state.pod_limit.killed_at)


def plateau_bytes(ctx: DecisionContext) -> float:
    """Return the plateau if a suspected leak has just stopped growing, else 0."""
    leak = ctx.state.leak
    if leak is None or leak.is_proven or leak.image != ctx.target.image or not _has_leveled_off(ctx, leak):
        return 0.0
    margin_bytes = PLATEAU_SPACINGS * MARK_SPACING_SHARE * (ctx.target.memory_limit_bytes or 0)
    return ctx.state.climb.marks[-1].held_bytes + margin_bytes


# What a leak means for the largest pod


def _with_time_left(ctx: DecisionContext, leak: Leak, usable: float) -> Leak:
    """Update how far the peaks of memory are above the floor, and when they will reach the limit."""
    marks = ctx.state.climb.marks
    if not marks:
        return leak

    # The *swing* is how far garbage and large runs lift a window's peak above its floor, here in the last two marks.
    # The leak itself also lifts the peak, so its growth during the window is subtracted.
    growth_per_window = leak.bytes_per_second * ctx.policy.window_seconds
    swing_bytes = max(0.0, *(mark.peak_bytes - mark.held_bytes - growth_per_window for mark in marks[-2:]))
    seconds_left = (usable - marks[-1].held_bytes - swing_bytes) / leak.bytes_per_second
    return replace(leak, swing_bytes=swing_bytes, seconds_left=_rounded_up(seconds_left))


def _rounded_up(seconds: float) -> int:
    """Round a time up to one of `TIMES_LEFT`, or to a multiple of the longest one."""
    for rounded in TIMES_LEFT:
        if seconds <= rounded:
            return rounded
    longest = TIMES_LEFT[-1]
    return longest * (int(seconds / longest) + 1)


def _with_urgency(ctx: DecisionContext, leak: Leak) -> Leak:
    """Mark the leak as urgent once there is only just enough time to replace all pods one after another."""
    largest_bytes = ctx.value(SignalName.MEMORY_MAX_BYTES)
    # One round replaces one pod, so all pods need as many rounds as there are replicas.
    is_urgent = largest_bytes is not None and rounds_left(ctx, leak, largest_bytes) <= ctx.target.replicas
    return replace(leak, is_urgent=is_urgent)
