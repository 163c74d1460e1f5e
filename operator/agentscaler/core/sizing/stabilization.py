"""How much of a change in the needed replicas should the service follow now?

As in an HPA, a scale-in stops at the highest need of the last minutes, the *stabilization window*. A change that is
smaller than a share of the replicas, the *tolerance*, is skipped. The modules `windows` and `tolerance` choose those
two values, and this one applies them.

Unless the user sets the HPA's field `behavior`, a scale-in also leaves more headroom than a scale-out adds: two
standard deviations of the load instead of one. For runs that arrive at random, one standard deviation is the square
root of their number.

The functions here do not change the count themselves. They yield *constraints*: lower or upper bounds with a cause,
which `agentscaler explain` can show. Every rule in `constraints.guards` overrides them. `history` records the past
needs.

Example: 20 pods are planned for 8 runs each, and the load has fallen to 40 short runs. Two minutes ago it needed 113
slots, or 15 pods. The window of 3 minutes keeps those, and sqrt(113) = 11 more slots make it 16 pods.

Terms:

- The *need* is the number of replicas that the service requires now, before any bound or delay applies.
- A *slot* is one worker of one pod, and serves one run. 15 pods with 8 workers each have 120 slots.
- A *surge* is a queue that takes longer to clear than the queue-wait objective allows.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator
from math import inf
from operator import attrgetter

from agentscaler.core.constraints.causes import Cause
from agentscaler.core.constraints.constraint import Constraint
from agentscaler.core.estimators.startup import stranded_pods
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.load import Work
from agentscaler.core.model.observation import RATE_SECONDS
from agentscaler.core.model.sample import Sample
from agentscaler.core.sizing.headroom import with_spare_slots
from agentscaler.core.sizing.proposal import replicas_for
from agentscaler.core.sizing.runs_per_pod import planned_runs
from agentscaler.core.sizing.tolerance import is_within_tolerance
from agentscaler.core.sizing.windows import Windows, stabilization_windows

_sample_time = attrgetter("at")
_sample_value = attrgetter("value")


def constraints_for_load(ctx: DecisionContext, work: Work, need: int, runs_per_pod: int) -> Iterator[Constraint]:
    """Keep the count from following every change in the load.

    In the module's example, the need is 7 pods. The window raises it to 15, and the headroom of a scale-in to 16. If
    the tolerance is less than a fifth of the 20 pods, the service scales in to 16.
    """
    current = ctx.current.replicas
    windows = stabilization_windows(ctx)
    highest_need = _highest_need(ctx, need, runs_per_pod, windows.scale_in_seconds)
    window_allows_scale_in = highest_need < current

    if window_allows_scale_in and not work.surge:
        # A scale-in goes down to the highest need in its window.
        stabilized = highest_need
    else:
        # The window or a surge rules out a scale-in. A scale-out goes up to the lowest need in its own window. That
        # window is normally 0 s long and has no samples, so the scale-out goes up to `need`.
        lowest_slots = min(map(_sample_value, slots_within(ctx, windows.scale_out_seconds)), default=inf)
        lowest_need = min(need, replicas_for(lowest_slots, runs_per_pod))
        stabilized = max(lowest_need, current)
    if stabilized != need:
        # If the window would allow a scale-in, only the long queue keeps the pods, so the user is told that.
        cause = Cause.WAITING_RUNS if window_allows_scale_in and work.surge else Cause.RECENT_WORK
        yield _window_constraint(ctx, cause, need, stabilized, windows)

    # A scale-in leaves a second standard deviation free, so that random variation does not bring the pods back.
    if stabilized < current:
        with_headroom = replicas_to_keep(ctx, windows.scale_in_seconds, runs_per_pod)
        if with_headroom > stabilized:
            stabilized = with_headroom
            yield Constraint(Cause.SPARE_SLOTS, min=stabilized)

    if is_within_tolerance(ctx, stabilized):
        yield Constraint(Cause.SMALL_CHANGE, min=current, max=current)
    yield from _constraint_for_pending_pods(ctx, work, need, runs_per_pod)


def constraints_for_queue(ctx: DecisionContext, need: int) -> Iterator[Constraint]:
    """Yield the window and the tolerance for a service that is sized by the jobs in a message broker.

    Such a need has no headroom. `scale_to_zero` also uses these constraints to delay the removal of the last pod.
    """
    current = ctx.current.replicas
    if not current:  # A service without pods starts at once.
        return
    windows = stabilization_windows(ctx)
    runs_per_pod = planned_runs(ctx, ctx.current.workers)
    if need < current:
        # A scale-in goes down to the highest need in its window. An old need never adds pods.
        stabilized = min(_highest_need(ctx, need, runs_per_pod, windows.scale_in_seconds), current)
    else:
        # A scale-out goes up to the lowest need in its window. An old need never removes pods.
        recent_slots = slots_within(ctx, windows.scale_out_seconds)
        recent_needs = [replicas_for(sample.value, runs_per_pod, minimum=0) for sample in recent_slots]
        stabilized = max(min([need, *recent_needs]), current)
    if stabilized != need:
        yield _window_constraint(ctx, Cause.RECENT_WORK, need, stabilized, windows)
    if stabilized and is_within_tolerance(ctx, stabilized):  # No tolerance prevents a scale-in to zero.
        yield Constraint(Cause.SMALL_CHANGE, min=current, max=current)


def slots_within(ctx: DecisionContext, seconds: float) -> tuple[Sample, ...]:
    """Return the recorded slots that were needed at any time in the last `seconds`, oldest first."""
    if not seconds:
        return ()
    first_inside = bisect_right(ctx.state.slot_history, ctx.now - seconds, key=_sample_time)
    # A sample applies until the next one, so the last sample before the window reaches into it.
    return ctx.state.slot_history[max(first_inside - 1, 0) :]


def replicas_to_keep(ctx: DecisionContext, seconds: float, runs_per_pod: int) -> int:
    """Return how many of the current replicas the highest load of the last `seconds` keeps."""
    slots = _highest_slots(ctx, seconds)
    if ctx.policy.replicas.behavior is None:
        slots = with_spare_slots(ctx, slots)  # The recorded slots include one standard deviation. This is the second.
    return min(replicas_for(slots, runs_per_pod), ctx.current.replicas)


def _highest_slots(ctx: DecisionContext, seconds: float) -> float:
    """Return the most slots that the load needed in the last `seconds`."""
    highest: float = max(map(_sample_value, slots_within(ctx, seconds)), default=0.0)
    return highest


def _highest_need(ctx: DecisionContext, need: int, runs_per_pod: int, seconds: float) -> int:
    """Return the most replicas that were needed in the last `seconds`, and at least `need`.

    `history` records the needs of the load in slots, and all other needs in replicas. Both records count here.
    """
    for_slots = replicas_for(_highest_slots(ctx, seconds), runs_per_pod, minimum=0)
    counted_in_pods = (int(sample.value) for sample in ctx.state.replica_history if ctx.now - sample.at < seconds)
    return max(need, for_slots, *counted_in_pods)


def _window_constraint(ctx: DecisionContext, cause: Cause, need: int, stabilized: int, windows: Windows) -> Constraint:
    """Return the constraint that fixes the count at `stabilized`. Its message names the window that applies."""
    seconds = windows.scale_in_seconds if need < ctx.current.replicas else windows.scale_out_seconds
    return Constraint(cause, min=stabilized, max=stabilized, numbers={"seconds": seconds})


def _constraint_for_pending_pods(
    ctx: DecisionContext, work: Work, need: int, runs_per_pod: int
) -> Iterator[Constraint]:
    """Drop stranded pods that the last minute did not need.

    The window keeps pods for the next burst, but a pod for which no node comes could not serve that burst. This
    exception to the window is not made while a surge lasts, or if the user has set the window in `behavior`.
    """
    if work.surge or ctx.policy.replicas.behavior is not None:
        return
    pending_pods = len(stranded_pods(ctx))
    if pending_pods:
        recent_need = _highest_need(ctx, need, runs_per_pod, RATE_SECONDS)
        yield Constraint(Cause.PENDING_PODS, max=max(ctx.current.replicas - pending_pods, recent_need))
