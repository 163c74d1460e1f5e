"""How many slots does the load need, including headroom? A *slot* is one worker of one pod, and holds one run.

    slots = sustained load + reserve + spare slots

The *reserve* is a share of the load. A scale-out starts when the pods no longer have it. The *spare slots* absorb
random variation, and a scale-out adds them on top. They are one standard deviation of the load. For random arrivals
that is the square root of the runs, so a large service runs at a higher utilization than a small one.

Invariant: the slots are never fewer than the sustained load.

Example: 100 short runs get a reserve of 3 runs and sqrt(103) = 10 spare slots, which makes 113 slots.
"""

from __future__ import annotations

from math import ceil, exp, sqrt

from agentscaler.core.constraints.behavior import HPA_TOLERANCE
from agentscaler.core.estimators.concurrency.capacity import EXPLORATION_STEP, has_no_slack
from agentscaler.core.estimators.demand.routing import safe_concurrency
from agentscaler.core.estimators.slo.lateness import MAX_HEADROOM_FACTOR, lateness_ratio
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import NOISE_SIGMAS, RATE_SECONDS, SignalName
from agentscaler.core.model.state import Work
from agentscaler.core.model.values import last_result
from agentscaler.core.sizing.exploration import retests_ceiling
from agentscaler.core.sizing.runs_per_pod import planned_runs, sustained_workers

RESERVE = 0.03
"""The reserve, as a share of the load. It costs slightly more pods, and makes fewer runs late, above all in outages."""
RESERVE_WITHOUT_QUEUE = 0.12
"""The reserve, as a share of the load, if there is no queue metric.

Full pods then report no more runs than they have workers, so only the reserve makes the service grow. It must therefore
exceed the HPA's tolerance of 10 %.
"""
RESERVE_AT_CEILING = 0.25
"""The reserve, as a share of the load, if pods are planned for all the runs that they can serve.

Such pods cannot absorb a burst, so additional pods have to. A larger share makes fewer runs late and costs more pods.
"""
SPARE_DEVIATIONS = 1.0
"""The spare slots after a scale-out, in standard deviations of the load.

A scale-in leaves twice as many, so that random variation between the two levels changes no replica count.
"""
MAX_SPARE_SHARE = 0.25
"""The most spare slots, as a share of the load. Otherwise a service with one or two runs would almost double."""
MAX_RISE = 0.25
"""The largest share by which a rising load is extrapolated.

A larger share adds pods earlier on a ramp, but overshoots further after a single step in the load.
"""
_LONG_RATE_SECONDS = 300
"""The window of `SignalName.REQUEST_RATE_300`, in seconds."""


@last_result
def required_slots(ctx: DecisionContext, work: Work) -> float:
    """Return the slots that a scale-out provides for this load."""
    slots = with_spare_slots(ctx, _with_reserve(ctx, work))
    return max(slots, _slots_for_separate_queues(ctx, work))


def barely_sufficient_slots(ctx: DecisionContext, work: Work) -> float:
    """Return the fewest slots with which no scale-out starts. They include the reserve, but no spare slots."""
    return max(_with_reserve(ctx, work), _slots_for_separate_queues(ctx, work) / (1.0 + HPA_TOLERANCE))


def with_spare_slots(ctx: DecisionContext, runs: float) -> float:
    """Return the runs plus the spare slots for their random variation."""
    spare_slots = SPARE_DEVIATIONS * _headroom_factor(ctx) * sqrt(runs)
    return runs + min(spare_slots, MAX_SPARE_SHARE * runs)


def turnover(ctx: DecisionContext) -> float:
    """Return the share of the current runs that end before a new pod is ready, or 1 if the run time is unknown.

    The number of long runs changes slowly, so they need less headroom. If a new pod takes 45 s, the share is 0.99 for
    runs of 10 s, and 0.07 for runs of 10 minutes.
    """
    run_seconds = ctx.value(SignalName.SERVICE_TIME)
    if not run_seconds:
        return 1.0
    seconds_until_ready = ctx.state.startup.seconds + ctx.policy.interval_seconds
    return 1.0 - exp(-seconds_until_ready / run_seconds)


def load_growth(ctx: DecisionContext) -> float:
    """Return the factor by which a rising load is expected to grow until a new pod is ready. It is at least 1.

    The rise is how far the rate of the last minute exceeds that of the last five minutes, less what chance explains.
    """
    recent_rate = ctx.value(SignalName.REQUEST_RATE_60)
    usual_rate = ctx.value(SignalName.REQUEST_RATE_300)
    if not recent_rate or not usual_rate:
        return 1.0
    measured_since = ctx.state.recalled_since or ctx.state.known_since or ctx.now
    if ctx.now - measured_since < _LONG_RATE_SECONDS:  # A series younger than its window underestimates the rate.
        return 1.0
    rise_by_chance = NOISE_SIGMAS / sqrt(RATE_SECONDS * usual_rate)
    rise = max(0.0, recent_rate / usual_rate - 1.0 - rise_by_chance)
    return 1.0 + turnover(ctx) * min(rise, MAX_RISE)


def _with_reserve(ctx: DecisionContext, work: Work) -> float:
    """Return the sustained load plus the reserve."""
    has_queue_metric = SignalName.QUEUE_DEPTH in ctx.observation.signals
    reserve = RESERVE * _headroom_factor(ctx) if has_queue_metric else RESERVE_WITHOUT_QUEUE
    if has_no_slack(ctx):
        reserve = max(reserve, RESERVE_AT_CEILING * turnover(ctx))
    return work.sustained_load * (1.0 + reserve)


def _headroom_factor(ctx: DecisionContext) -> float:
    """Return the multiplier for headroom. It is higher after late runs, and lower for long runs.

    The effect of late runs is capped, because a longer stabilization window is the remedy for recurring bursts.
    """
    return min(lateness_ratio(ctx), MAX_HEADROOM_FACTOR) * turnover(ctx)


def _slots_for_separate_queues(ctx: DecisionContext, work: Work) -> float:
    """Return the slots at which each pod meets the queue-wait objective on its own, or 0 if the pods share a queue."""
    workers = sustained_workers(ctx, ctx.current.workers)
    if retests_ceiling(ctx):
        # With the full headroom, hardly any pod would exceed the ceiling, so it would never be tested.
        workers = min(ceil(EXPLORATION_STEP * workers) + 1, ctx.applied_workers or workers)
    safe_runs_per_pod = safe_concurrency(ctx, workers)
    if safe_runs_per_pod is None:
        return 0.0
    pods = work.sustained_load / safe_runs_per_pod
    return pods * planned_runs(ctx, ctx.current.workers)
