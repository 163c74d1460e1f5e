"""How much more room does a service need if each pod has its own queue?

A load balancer that picks pods at random lets runs queue at one pod while another has idle workers. Each pod must then
meet the queue-wait objective on its own, so on average it may have fewer runs than it has workers.

The answer is in *slots*, like that of `headroom`, which calls this module. A slot is room for one run in one pod.

Example: a pod with 8 workers may have 5.2 runs on average, so 100 runs need 19.2 pods. The slots are later divided by
the 8 runs per pod to get the replicas, so the result is 19.2 * 8 = 154 slots.
"""

from __future__ import annotations

from math import ceil

from agentscaler.core.estimators.concurrency.capacity import EXPLORATION_FACTOR
from agentscaler.core.estimators.demand.safe_load import safe_concurrency
from agentscaler.core.model.capacity import Capacity
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.load import Work
from agentscaler.core.sizing.runs_per_pod import planned_runs, sustained_workers


def slots_for_separate_queues(ctx: DecisionContext, work: Work) -> float:
    """Return the slots at which each pod meets the queue-wait objective on its own, or 0 if that rule does not apply.

    It does not apply if the pods share a queue, if there is no such objective, or if the run time is unknown.
    """
    workers = sustained_workers(ctx, ctx.current.workers)
    if _has_unconfirmed_old_ceiling(ctx.state.capacity):
        # `workers` is capped at a concurrency ceiling that a release may have removed, for example with a larger thread
        # pool. With the headroom of this module, hardly any pod would exceed that ceiling and show that it is gone.
        # The pods are therefore sized as if they could serve more runs, as far as they admit them.
        workers = min(ceil(EXPLORATION_FACTOR * workers) + 1, ctx.applied_workers or workers)
    safe_runs_per_pod = safe_concurrency(ctx, workers)
    if safe_runs_per_pod is None:
        return 0.0
    pods = work.sustained_load / safe_runs_per_pod
    return pods * planned_runs(ctx, ctx.current.workers)


def _has_unconfirmed_old_ceiling(capacity: Capacity) -> bool:
    """Return whether a concurrency ceiling may date from before the last release, and has not been confirmed since."""
    # Both the run times (`ceiling`) and the open provider calls (`knee`) can show a ceiling.
    has_ceiling = bool(capacity.ceiling or capacity.knee.ceiling)
    # `mixed_until` is 0 until a release replaces pods whose capacity had been measured.
    has_had_release = capacity.mixed_until > 0
    # A release clears `pause`. It is set again when run times confirm the ceiling, or when runs fail.
    is_confirmed = capacity.pause is not None or capacity.knee.is_certain
    return has_ceiling and has_had_release and not is_confirmed
