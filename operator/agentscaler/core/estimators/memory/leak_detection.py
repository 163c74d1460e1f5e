"""Do the pods leak memory, and how fast?

The operator reports a leak in a condition, and can replace the leaking pods before they are OOMKilled. A leak is growth
of the largest pod toward its limit that is high enough, long enough and steady. The evidence is mainly a distance in
memory, so the same rule finds a leak of minutes and one of weeks. If pods may be replaced, the rule is also applied to
each pod that a larger one hides.

Memory that stops growing disproves a leak. The memory at which it stopped is the *plateau*, and growth up to the
plateau is not suspected again. The exception is a pod whose runs then fail. It has probably reached the heap limit of
its runtime, the *memory ceiling*, which confirms the leak (see `ceiling`).

Terms:

- A *window* is 2 minutes by default. Its *floor* (`held_bytes`) is a pod's lowest memory in that time, and its *peak*
  is the highest. The *swing* is how far the peaks are above the floor.
- A *step* is a floor that is 2.5 % of the limit above the previous step. The *climb* is the sequence of steps. The
  module `climb` records it, and `leak_shape` checks that it is steady.
- The *usable memory* is the container's limit, less the part of the agent's cache that cannot be freed.
- The *pace* of a leak is its growth in bytes per second.
- The *kept pod* is one old pod that stays while the others are replaced, to show whether its growth ends. If it does
  not end, or no pod can be kept, the leak is *proven*.

Invariant: a known leak outlasts the pod that showed it, because new pods would leak as well. It ends only if the image
changes, memory stops growing, or a whole lifetime of a pod passes without a sign of it.

Example: a pod with a limit of 1,000 MiB starts at 300 MiB and grows by 100 MiB per hour under a constant load. After
about three hours it has reached 60 % of the limit, and the last 250 MiB of its climb were steady. The leak is reported,
with about 4 hours left, which the condition rounds up to 6.
"""

from __future__ import annotations

from agentscaler.core.estimators.memory import ceiling
from agentscaler.core.estimators.memory.climb import STEP_SHARE, SUSPECT_SHARE, usable_bytes
from agentscaler.core.estimators.memory.leak import PEAK_SHARE, lookback_seconds, rounds_left
from agentscaler.core.estimators.memory.leak_shape import looks_like_leak
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.leak import Floor, Leak
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.values import replace

SUSPECT_PEAK_SHARE = 0.7
"""A pod is also suspected once its peaks reach this share of the usable memory, although its floor is still below
`SUSPECT_SHARE`. If the garbage grows with the heap, the peaks reach the limit long before the floor does."""
RISE_SHARE = 0.25
"""The share of the usable memory by which a leak has to have climbed, or by as much as is left if that is less. A
shorter climb would find leaks sooner, and mistake more harmless growth for one."""
MIN_RISE_SHARE = 0.1
"""The shortest climb that counts however little memory is left. It has four steps."""
MIN_WINDOWS = 5
"""The number of metrics windows that the climb has to have taken. That is longer than most cycles of garbage
collection."""
PLATEAU_STEPS = 1.5
"""The plateau is recorded this many steps above the last step. Memory can stop just below the next step, and without a
margin the noise of one run would then count as new growth."""
MAX_PAUSE_SECONDS = 3 * 3600
"""Growth after a longer pause is treated as if it had taken this time, so that a single step is not reported as a slow
leak for days."""
TIMES_LEFT = (300, 900, 1800, 3600, 3 * 3600, 6 * 3600, 12 * 3600, 86_400, 3 * 86_400, 7 * 86_400, 30 * 86_400)
"""The seconds until a leak reaches the limit are rounded up to one of these, or to a multiple of the last. They are
coarse so that the condition's message, and with it the status, rarely changes."""


def learn_leak(ctx: DecisionContext) -> Leak | None:
    """Return the leak that the climb shows, or the known one until it is disproved."""
    known = ctx.state.leak
    usable = usable_bytes(ctx)
    # A pod that is not the largest may leak too. That needs checking only while no leak is known.
    hidden = _leak_of_hidden_pod(ctx, usable) if known is None else None

    # The climb of the largest pod changes only when a window ends, and the next one starts.
    window = ctx.state.climb.window
    has_new_floor = window is not None and window.at == ctx.now and usable > 0
    # Without new evidence, a known leak stays for as long as the image does.
    if hidden is None and not has_new_floor:
        if known is not None and known.image == ctx.target.image:
            return _with_urgency(ctx, known)
        return None

    leak = hidden or _leak_of_largest_pod(ctx, usable) or known
    leak = _with_memory_ceiling(ctx, leak, usable)
    if leak is None or _is_disproved(ctx, leak, usable):
        return None
    return _with_urgency(ctx, _with_time_left(ctx, leak, usable))


def plateau_bytes(ctx: DecisionContext) -> float:
    """Return the plateau if a suspected leak has just stopped growing, else 0."""
    leak = ctx.state.leak
    if leak is None or leak.is_proven or leak.image != ctx.target.image or not _has_leveled_off(ctx, leak):
        return 0.0
    margin_bytes = PLATEAU_STEPS * STEP_SHARE * (ctx.target.memory_limit_bytes or 0)
    return ctx.state.climb.steps[-1].held_bytes + margin_bytes


# Finding a leak


def _leak_of_largest_pod(ctx: DecisionContext, usable: float) -> Leak | None:
    """Return the leak that the climb of the largest pod shows, if its last step is new."""
    steps = ctx.state.climb.steps
    if not _is_high_enough(ctx, steps, usable):
        return None
    # A step is dated to the start of its window, so even a new one is a window old.
    is_old_step = ctx.now - steps[-1].at > 2 * ctx.policy.window_seconds + ctx.policy.interval_seconds
    if is_old_step:
        return None
    return _steady_leak(ctx, steps, usable) or _resumed_leak(ctx, steps)


def _leak_of_hidden_pod(ctx: DecisionContext, usable: float) -> Leak | None:
    """Return the leak of a pod whose climb a large pod that does not grow has hidden.

    The usual metrics show only the largest pod. If that pod stays at 700 MiB, they do not show another pod that grows
    from 400 MiB. But the growing pod may also stop at 700 MiB, as the large one has. Its climb therefore counts only
    once it has passed the large pod by a step, or is close to the limit.
    """
    pods = ctx.state.climb.pods or ()
    leaks = {}
    for pod in pods:
        leak = _steady_leak(ctx, pod.steps, usable) if _is_high_enough(ctx, pod.steps, usable) else None
        if leak is not None and not _is_next_step_overdue(ctx, leak, pod.steps[-1], usable):
            leaks[pod.name] = leak

    largest_steady_peak = max((pod.window.peak_bytes for pod in pods if pod.name not in leaks), default=0.0)
    if largest_steady_peak < SUSPECT_SHARE * usable:
        return None  # No pod is large enough to hide another one, so the climb of the largest pod decides.

    required_peak = min(largest_steady_peak + STEP_SHARE * usable, PEAK_SHARE * usable)
    for pod in pods:
        if pod.name in leaks and pod.window.peak_bytes >= required_peak:
            return leaks[pod.name]
    return None


def _is_high_enough(ctx: DecisionContext, steps: tuple[Floor, ...], usable: float) -> bool:
    """Return whether a climb has come close enough to the limit to be suspected, and has passed any plateau."""
    if not steps or ctx.target.rolling_out or usable <= 0:
        return False
    last = steps[-1]
    is_large = last.held_bytes >= SUSPECT_SHARE * usable or last.peak_bytes >= SUSPECT_PEAK_SHARE * usable
    return is_large and last.held_bytes > ctx.state.usage.plateau_bytes


def _steady_leak(ctx: DecisionContext, steps: tuple[Floor, ...], usable: float) -> Leak | None:
    """Return the leak that the shortest sufficient climb up to the last step shows, or None if no climb shows one.

    A short climb leaves out what came before the leak, such as the pod's startup. A long one has less noise. The loop
    therefore tries the latest possible start first, and then each earlier step.

    For example, 1,000 MiB are usable, and the last step is at 650 MiB. The climb has to rise by 250 MiB and last for 5
    windows. The first start to try is the last step that is at 400 MiB or below, and at least 10 minutes older.
    """
    last = steps[-1]
    bytes_left = usable - last.held_bytes
    required_rise = max(min(RISE_SHARE * usable, bytes_left), MIN_RISE_SHARE * usable)
    highest_start_bytes = last.held_bytes - required_rise
    latest_start_at = last.at - MIN_WINDOWS * ctx.policy.window_seconds

    for start in reversed(range(len(steps))):
        first = steps[start]
        is_sufficient = first.held_bytes <= highest_start_bytes and first.at <= latest_start_at
        if is_sufficient and looks_like_leak(steps[start:], usable):
            seconds = last.at - first.at
            pace = (last.held_bytes - first.held_bytes) / seconds
            leak = ctx.state.leak or Leak(pace, seconds, ctx.now)  # A known leak keeps its other fields.
            return replace(leak, bytes_per_second=pace, seconds=seconds, seen_at=ctx.now, image=ctx.target.image)
    return None


def _resumed_leak(ctx: DecisionContext, steps: tuple[Floor, ...]) -> Leak | None:
    """Return a new leak if the last step has passed the plateau at which an earlier one had stopped.

    A leak pauses when the traffic does, for example at night, and the operator may then record a plateau. When the
    growth resumes, the usual rule would miss it: the climb with its pause is not steady, and the pod has too little
    memory left for a whole new climb. One step above the plateau is therefore enough.
    """
    if ctx.state.leak is not None or len(steps) < 2:
        return None
    previous = steps[-2]
    last = steps[-1]
    was_at_plateau = 0 < previous.held_bytes <= ctx.state.usage.plateau_bytes
    if not was_at_plateau:
        return None
    seconds = min(max(last.at - previous.at, MIN_WINDOWS * ctx.policy.window_seconds), MAX_PAUSE_SECONDS)
    pace = (last.held_bytes - previous.held_bytes) / seconds
    return Leak(pace, seconds, ctx.now, ctx.target.image)


# A leak that ends at a heap limit


def _with_memory_ceiling(ctx: DecisionContext, leak: Leak | None, usable: float) -> Leak | None:
    """Confirm a suspected leak, or bring back a disproved one, if the largest pod has stopped growing and runs fail."""
    steps = ctx.state.climb.steps
    if not steps or ctx.target.rolling_out:
        return leak

    floor_bytes = steps[-1].held_bytes
    step_bytes = STEP_SHARE * usable
    if leak is not None and 0 < leak.ceiling_bytes < floor_bytes - 2 * step_bytes:
        # The pod has grown well beyond the supposed ceiling, so the failures had another cause.
        leak = replace(leak, ceiling_bytes=0.0)
    # A memory ceiling needs three things: a large pod, failing runs, and growth that has stopped.
    if floor_bytes < SUSPECT_SHARE * usable or not ceiling.fails_like_a_broken_pod(ctx):
        return leak

    suspected = leak or _leak_before_plateau(ctx, steps, usable)
    if suspected is None or not _is_next_step_overdue(ctx, suspected, steps[-1], usable):
        return leak
    return replace(suspected, ceiling_bytes=max(floor_bytes, suspected.ceiling_bytes), seen_at=ctx.now)


def _leak_before_plateau(ctx: DecisionContext, steps: tuple[Floor, ...], usable: float) -> Leak | None:
    """Reconstruct the leak that a plateau has disproved, if the largest pod is at that plateau.

    Runs can begin to fail long after the growth has ended, because a runtime first reuses the memory of its garbage.
    """
    last = steps[-1]
    is_at_plateau = 0 < ceiling.NEAR_SHARE * ctx.state.usage.plateau_bytes <= last.held_bytes
    if not is_at_plateau:
        return None

    rise = RISE_SHARE * usable
    first = next((step for step in reversed(steps) if step.held_bytes <= last.held_bytes - rise), None)
    # A restarted operator has not seen the climb, and assumes the fastest one. The next pod shows the real pace.
    seconds = MIN_WINDOWS * ctx.policy.window_seconds if first is None else last.at - first.at
    return Leak(rise / seconds, seconds, ctx.now, ctx.target.image)


def _is_next_step_overdue(ctx: DecisionContext, leak: Leak, last: Floor, usable: float) -> bool:
    """Return whether the growth seems to have stopped, because the next step is long overdue.

    At its pace, the leak needs some time to rise by a step, and one more window until a floor shows that. The step is
    overdue after twice that total.
    """
    if leak.bytes_per_second <= 0:
        return False
    seconds_per_step = STEP_SHARE * usable / leak.bytes_per_second
    return ctx.now - last.at > 2 * (seconds_per_step + ctx.policy.window_seconds)


# Disproving a leak


def _is_disproved(ctx: DecisionContext, leak: Leak, usable: float) -> bool:
    """Return whether the image has changed, a pod's lifetime has passed without a sign, or memory has leveled off."""
    if leak.image != ctx.target.image or leak.bytes_per_second <= 0:
        return True
    would_have_filled_a_pod = _seconds_without_sign(ctx, leak) * leak.bytes_per_second > usable
    return would_have_filled_a_pod or _has_leveled_off(ctx, leak)


def _has_leveled_off(ctx: DecisionContext, leak: Leak) -> bool:
    """Return whether there has been no new step and no other sign for as long as it took to measure the leak."""
    climb = ctx.state.climb
    climbs = [climb.steps]
    if climb.pods and leak.is_proven:
        # A large pod that does not grow says nothing about a leak that has been proven in another pod.
        climbs += [pod.steps for pod in climb.pods]
    last_step_times = [steps[-1].at for steps in climbs if steps]
    if not last_step_times:
        return False

    # With a kept pod, half of that time is enough. The result has to come before the newer pods grow large enough to be
    # replaced. If the growth is harmless, they would be replaced for nothing.
    required_seconds = lookback_seconds(leak) if leak.kept_pod else leak.seconds
    seconds_without_step = ctx.now - max(last_step_times)
    return min(seconds_without_step, _seconds_without_sign(ctx, leak)) > required_seconds


def _seconds_without_sign(ctx: DecisionContext, leak: Leak) -> float:
    """Return the time since the leak was last confirmed or a pod was OOMKilled."""
    return ctx.now - max(leak.seen_at, ctx.state.pod_limit.killed_at)


# What a leak means for the largest pod


def _with_time_left(ctx: DecisionContext, leak: Leak, usable: float) -> Leak:
    """Update how far the peaks are above the floor, and when they will reach the limit."""
    steps = ctx.state.climb.steps
    if not steps:
        return leak

    # The leak itself lifts the peak of a window above its floor. Only the rest is the swing.
    growth_per_window = leak.bytes_per_second * ctx.policy.window_seconds
    swing_bytes = max(0.0, *(step.peak_bytes - step.held_bytes - growth_per_window for step in steps[-2:]))
    seconds_left = (usable - steps[-1].held_bytes - swing_bytes) / leak.bytes_per_second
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
    is_urgent = largest_bytes is not None and rounds_left(ctx, leak, largest_bytes) <= ctx.target.replicas
    return replace(leak, is_urgent=is_urgent)
