"""How many replicas would an HPA request? The answer is shown for comparison, and never applied.

The HPA in this comparison scales on the runs in flight per pod, and aims to keep 70 % of the workers busy.

Example: 10 ready pods with 8 workers each have 70 runs. That is 7 per pod against a target of 0.7 * 8 = 5.6, so the HPA
asks for 10 * 7 / 5.6 = 12.5 pods, rounded up to 13.
"""

from __future__ import annotations

from math import ceil

from agentscaler.core.constraints.behavior import HPA_TOLERANCE, REPLICA_COUNT_BOUND
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName

_MILLI = 1000
"""The HPA computes with whole thousandths of a metric's unit."""
_TARGET_MILLI_RUNS_PER_WORKER = 700
"""The HPA's target, in thousandths of a run per worker. That is 70 % busy workers, a common choice."""


def hpa_replicas(ctx: DecisionContext, workers: int) -> int | None:
    """Return the replicas that an HPA would request for 70 % busy workers, or None if the load is unknown."""
    running = ctx.value(SignalName.IN_FLIGHT)
    if running is None:
        return None
    # In a rollout, the HPA also counts the ready pods of the previous version. Without ready pods, it changes nothing.
    ready_pods = ctx.target.ready_replicas + ctx.target.old_ready_replicas
    if ready_pods < 1:
        return ctx.target.replicas

    bounded_runs = min(running, REPLICA_COUNT_BOUND * workers)  # This only keeps an absurd signal from overflowing.
    milli_runs_per_pod = round(_MILLI * bounded_runs) // ready_pods
    usage_ratio = milli_runs_per_pod / (_TARGET_MILLI_RUNS_PER_WORKER * workers)
    # The HPA keeps the replicas while the usage is within 10 % of its target.
    is_within_tolerance = abs(usage_ratio - 1.0) <= HPA_TOLERANCE
    replicas = ctx.target.replicas if is_within_tolerance else ceil(usage_ratio * ready_pods)
    return min(max(replicas, ctx.policy.replicas.min), ctx.policy.replicas.max)
