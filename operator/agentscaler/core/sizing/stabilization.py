"""How much of a change in the needed replicas should the service follow now?

As in an HPA, a scale-in stops at the highest need of the last minutes, the *stabilization window*. A change that is
smaller than a share of the replicas, the *tolerance*, is skipped. If the user sets the HPA's field `behavior`, its
windows and tolerances apply. Otherwise the operator chooses them, and a scale-out has no window and no tolerance.

Without `behavior`, a scale-in also leaves more headroom than a scale-out adds: two standard deviations of the load
instead of one. For runs that arrive at random, one standard deviation is the square root of their number.

The functions here do not change the count themselves. They yield *limits*: lower or upper bounds with a cause, which
`agentscaler explain` can show. Every rule in `constraints.guards` overrides them. `history` records the past needs.

Example: 20 pods are planned for 8 runs each, and the load has fallen to 40 short runs. Two minutes ago it needed 113
slots, or 15 pods. The window of 3 minutes keeps those, and sqrt(113) = 11 more slots make it 16 pods.

Terms:

- The *need* is the number of replicas that the service requires now, before any bound or delay applies.
- A *slot* is one worker of one pod, and holds one run. 15 pods with 8 workers each have 120 slots.
- A *surge* is a queue that takes longer to clear than the queue-wait objective allows.
- A run is *late* if it waited longer for a worker than the queue-wait objective allows.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator
from math import inf
from operator import attrgetter
from typing import NamedTuple

from agentscaler.core.constraints.behavior import HPA_TOLERANCE
from agentscaler.core.constraints.causes import Cause
from agentscaler.core.constraints.limits import Limit
from agentscaler.core.estimators.own_metrics import steps
from agentscaler.core.estimators.slo import experiment
from agentscaler.core.estimators.slo.lateness import lateness_ratio
from agentscaler.core.estimators.startup import starting_pods
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import RATE_SECONDS, SignalName
from agentscaler.core.model.state import RECENT_SECONDS, Sample, Work
from agentscaler.core.sizing.headroom import with_spare_slots
from agentscaler.core.sizing.proposal import ROUNDING_ERROR, replicas_for
from agentscaler.core.sizing.runs_per_pod import planned_runs

SCALE_IN_WINDOW_SECONDS = 180.0
"""The scale-in window of a new service, in seconds. Late runs lengthen it, and their absence shortens it.

A burst that returns within the window still finds its pods. A longer window keeps more idle pods.
"""
MIN_WINDOW_STARTUPS = 4.0
"""The shortest scale-in window, in pod startup times. Pods that start slowly take long to get back, so they stay."""
TOLERANCE_PER_CHANGE = 0.05
"""The share of the replicas that each change of the last half hour adds to the scale-in tolerance.

A service whose count has changed often thus skips small scale-ins. That trades a few pods for fewer changes.
"""
MAX_TOLERANCE = 0.25
"""The highest scale-in tolerance, as a share of the replicas. It bounds the idle pods that frequent changes cost."""
_LONGEST_RUN_QUANTILE = 0.99
"""The quantile of the run durations that stands for the longest run. Single outliers do not lengthen the window."""
_LONGEST_RUN_MEANS = 5.0
"""The longest run, in mean run times, if the histogram does not show it. 99 % of exponential durations are shorter."""

_sample_time = attrgetter("at")
_sample_value = attrgetter("value")


class Windows(NamedTuple):
    """The stabilization windows of both directions."""

    scale_in_seconds: float
    scale_out_seconds: float


def limits_for_load(ctx: DecisionContext, work: Work, need: int, runs_per_pod: int) -> Iterator[Limit]:
    """Yield the limits that keep the count from following every change in the load of the pods.

    There are four steps: the window, the additional headroom of a scale-in, the tolerance, and pods without a node. In
    the module's example, the need is 7 pods. The window raises it to 15, and the headroom to 16. If the tolerance is
    less than a fifth of the 20 pods, the service scales in to 16.
    """
    current = ctx.current.replicas
    windows = stabilization_windows(ctx)
    highest_need = _highest_need(ctx, need, runs_per_pod, windows.scale_in_seconds)
    window_allows_scale_in = highest_need < current

    if window_allows_scale_in and not work.surge:
        # A scale-in goes down to the highest need in its window.
        stabilized = highest_need
    else:
        # There is no scale-in. A scale-out goes up to the lowest need in its window, or to `need` without a window.
        lowest_slots = min(map(_sample_value, slots_within(ctx, windows.scale_out_seconds)), default=inf)
        lowest_need = min(need, replicas_for(lowest_slots, runs_per_pod))
        stabilized = max(lowest_need, current)
    if stabilized != need:
        # If the window would allow a scale-in, only the long queue keeps the pods, so the user is told that.
        cause = Cause.WAITING_RUNS if window_allows_scale_in and work.surge else Cause.RECENT_WORK
        yield _window_limit(ctx, cause, need, stabilized, windows)

    if stabilized < current:
        with_headroom = replicas_to_keep(ctx, windows.scale_in_seconds, runs_per_pod)
        if with_headroom > stabilized:
            stabilized = with_headroom
            yield Limit(Cause.SPARE_SLOTS, min=stabilized)
    if _is_within_tolerance(ctx, stabilized):
        yield Limit(Cause.SMALL_CHANGE, min=current, max=current)
    yield from _limit_for_pending_pods(ctx, work, need, runs_per_pod)


def limits_for_queue(ctx: DecisionContext, need: int) -> Iterator[Limit]:
    """Yield the window and the tolerance for a service that is sized by the jobs in a message broker.

    Such a need has no headroom. `scale_to_zero` also uses these limits to delay the removal of the last pod.
    """
    current = ctx.current.replicas
    if not current:  # A service without pods starts at once.
        return
    windows = stabilization_windows(ctx)
    runs_per_pod = planned_runs(ctx, ctx.current.workers)
    if need < current:
        stabilized = min(_highest_need(ctx, need, runs_per_pod, windows.scale_in_seconds), current)
    else:
        recent_slots = slots_within(ctx, windows.scale_out_seconds)
        recent_needs = [replicas_for(sample.value, runs_per_pod, minimum=0) for sample in recent_slots]
        stabilized = max(min([need, *recent_needs]), current)
    if stabilized != need:
        yield _window_limit(ctx, Cause.RECENT_WORK, need, stabilized, windows)
    if stabilized and _is_within_tolerance(ctx, stabilized):  # No tolerance prevents a scale-in to zero.
        yield Limit(Cause.SMALL_CHANGE, min=current, max=current)


def stabilization_windows(ctx: DecisionContext) -> Windows:
    """Return the windows of `behavior`, or else those that the operator chooses."""
    behavior = ctx.policy.replicas.behavior
    invisible_seconds = _invisible_run_seconds(ctx)
    if behavior is not None:
        return Windows(
            scale_in_seconds=max(behavior.scale_down.stabilization_window_seconds, invisible_seconds),
            scale_out_seconds=behavior.scale_up.stabilization_window_seconds,
        )
    # `lateness_ratio` is above 1 if too many runs were late, and lengthens the window. A longer window helps only if
    # bursts return, which a single burst does not show. The factor is therefore at most the number of separate times at
    # which runs were late.
    lateness_factor = min(lateness_ratio(ctx), max(ctx.state.lateness.episodes, 1.0))
    seconds_for_bursts = min(SCALE_IN_WINDOW_SECONDS * lateness_factor, RECENT_SECONDS)
    seconds_for_startup = MIN_WINDOW_STARTUPS * ctx.state.startup.seconds
    return Windows(
        scale_in_seconds=max(seconds_for_bursts, seconds_for_startup, invisible_seconds),
        scale_out_seconds=0.0,
    )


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
    """Return the most replicas that were needed in the last `seconds`, and at least `need`."""
    for_slots = replicas_for(_highest_slots(ctx, seconds), runs_per_pod, minimum=0)
    counted_in_pods = (int(sample.value) for sample in ctx.state.replica_history if ctx.now - sample.at < seconds)
    return max(need, for_slots, *counted_in_pods)


def _window_limit(ctx: DecisionContext, cause: Cause, need: int, stabilized: int, windows: Windows) -> Limit:
    """Return the limit that fixes the count at `stabilized`. Its message names the window that applies."""
    seconds = windows.scale_in_seconds if need < ctx.current.replicas else windows.scale_out_seconds
    return Limit(cause, min=stabilized, max=stabilized, numbers={"seconds": seconds})


def _limit_for_pending_pods(ctx: DecisionContext, work: Work, need: int, runs_per_pod: int) -> Iterator[Limit]:
    """Drop unschedulable pods that the last minute did not need.

    The window keeps pods for the next burst, but a pod without a node could not serve that burst.
    """
    if work.surge or ctx.policy.replicas.behavior is not None:
        return
    pending_pods = sum(pod.problem.startswith("Unschedulable") for pod in starting_pods(ctx))
    if pending_pods:
        recent_need = _highest_need(ctx, need, runs_per_pod, RATE_SECONDS)
        yield Limit(Cause.PENDING_PODS, max=max(ctx.current.replicas - pending_pods, recent_need))


def _is_within_tolerance(ctx: DecisionContext, replicas: int) -> bool:
    """Return whether this count differs from the current one, but by so little that the change is skipped."""
    current = ctx.current.replicas
    if replicas == current:
        return False
    tolerance = _tolerance(ctx, is_scale_out=replicas > current)
    return abs(replicas - current) <= tolerance * current + ROUNDING_ERROR


def _tolerance(ctx: DecisionContext, *, is_scale_out: bool) -> float:
    """Return the share of the replicas up to which a change is skipped."""
    behavior = ctx.policy.replicas.behavior
    if behavior is not None:
        rules = behavior.scale_up if is_scale_out else behavior.scale_down
        return HPA_TOLERANCE if rules.tolerance is None else rules.tolerance
    if is_scale_out:
        return 0.0
    # Two tests remove a few pods at a time: whether an objective is still met with fewer pods, and whether pods of
    # unknown capacity can take more load. A tolerance would skip these small steps, and the tests would never proceed.
    is_planned_step = experiment.removes_pods(ctx) or steps.may_step(ctx)
    if is_planned_step:
        return 0.0
    return min(TOLERANCE_PER_CHANGE * len(ctx.state.changes), MAX_TOLERANCE)


def _invisible_run_seconds(ctx: DecisionContext) -> float:
    """Return for how long a run can be in progress without showing in the load. The scale-in window covers that time.

    The time is 0 if the pods export their runs in flight. Otherwise the operator derives the load from completed runs,
    so a run is invisible until it ends. A shorter window could remove pods that only seem to be idle.
    """
    if not ctx.observation.signal(SignalName.IN_FLIGHT).derived:
        return 0.0
    return min(_longest_run_seconds(ctx) + RATE_SECONDS, 2.0 * RECENT_SECONDS)


def _longest_run_seconds(ctx: DecisionContext) -> float:
    """Return a duration that almost no run exceeds: from the histogram, else from the mean, else a long default."""
    for upper_bound, cumulative_share in ctx.observation.service_buckets:
        if cumulative_share >= _LONGEST_RUN_QUANTILE and upper_bound < inf:
            return upper_bound
    return _LONGEST_RUN_MEANS * ctx.amount(SignalName.SERVICE_TIME) or RECENT_SECONDS
