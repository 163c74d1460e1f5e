"""Would the latency objective be missed even if no run had to wait?

More pods only remove waiting, either in a queue or inside a pod that holds more runs than it serves at full speed. If
the pods measure both, the operator can compute the latency without them, and needs no experiment to see that pods would
not help.

Invariant: the objective counts as out of reach only if a clearly optimistic estimate still misses it.

For example, the target is 20 s, the latency is 40 s, and the queue wait is 5 s, which leaves 35 s. Pods hold 4 runs on
average, so the slowest runs share their pod with about 8. If a pod serves 8 runs at full speed, the objective is out of
reach. If it serves only 4, those runs could take 17.5 s in emptier pods, so more pods may help.
"""

from __future__ import annotations

from math import sqrt
from statistics import fmean

from agentscaler.core.estimators.concurrency.capacity import ceiling
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import NOISE_SIGMAS, SignalName

OPTIMISTIC_SHARE = 0.9
"""The estimated latency counts with only this share, so that an objective that is nearly within reach is tested."""


def is_out_of_reach(ctx: DecisionContext) -> bool:
    """Return whether the objective would clearly be missed even without waiting, in a queue or inside the agent."""
    objective = ctx.policy.objectives.latency
    pods_measure_waiting = ctx.state.capacity.has_cohort_counters
    if objective is None or not pods_measure_waiting or _has_just_scaled_out(ctx):
        return False
    seconds_without_queue = ctx.amount(SignalName.LATENCY) - ctx.amount(SignalName.QUEUE_WAIT)
    optimistic_seconds = OPTIMISTIC_SHARE * seconds_without_queue / _slowdown_in_full_pods(ctx)
    return optimistic_seconds > objective.target_seconds


def _has_just_scaled_out(ctx: DecisionContext) -> bool:
    """Return whether the latency still covers runs that waited in fuller pods than the current concurrency shows."""
    settling_seconds = ctx.policy.window_seconds + ctx.state.startup.seconds
    return any(change.amount > 0 and ctx.now - change.at < settling_seconds for change in ctx.state.changes)


def _slowdown_in_full_pods(ctx: DecisionContext) -> float:
    """Return the largest factor by which the other runs in their pod may delay the slowest few percent of the runs.

    Above the concurrency that a pod serves at full speed, the run time grows in proportion to the concurrency.
    """
    runs_per_pod = [work.running / max(work.pods, 1.0) for work in ctx.state.work]
    mean_runs = max(fmean(runs_per_pod or [0.0]), 0.0)
    runs_in_full_pod = mean_runs + NOISE_SIGMAS * sqrt(mean_runs)
    capacity = ctx.state.capacity
    runs_at_full_speed = ceiling(ctx) or max(capacity.proven_concurrency, capacity.knee.runs, 1.0)
    return max(runs_in_full_pod / runs_at_full_speed, 1.0)
