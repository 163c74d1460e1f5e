"""How many runs should a pod admit while a burst waits for new pods?

With a *shared queue*, the gates of a service pass waiting runs to any pod that has a free worker, including a new pod.
A run that a pod has admitted stays there, even if it only waits for one of the agent's threads. A pod with many workers
could thus admit a whole burst, serve it slowly, and leave nothing for the new pods.

During a burst, the operator therefore lowers the workers, and so keeps the excess runs in the queue. It does so
only for pods with a low *capacity*. That is the number of runs that a pod is known or assumed to serve at full speed.

Invariant: runs are kept queued only if they can move to pods that the operator adds, and only if the queues have room.

Example: 2 pods have 64 workers each, and a capacity of 8 runs. A burst brings 100 runs of 60 s. Each pod admits
2 * 8 = 16 runs, and the other 68 wait in the shared queue for the new pods.
"""

from __future__ import annotations

from math import ceil, inf

from agentscaler.core.estimators.concurrency.capacity import EXPLORATION_FACTOR, pod_capacity
from agentscaler.core.estimators.memory.fit import fit
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.policy import DEFAULT_QUEUE_SIZE, Mode

ADMITTED_FACTOR = 2
"""A pod admits at least this multiple of its capacity.

The agent may be able to serve more than its known capacity, and the operator can learn that only if a pod gets more.
"""
MAX_CAPACITY = 12
"""Pods with a higher capacity than this keep all their workers.

Such a pod finishes all the runs that it has admitted within a few run times, so queuing runs would gain little.
"""
BURST_GROWTH = 2
"""Workers and queues together need room for this multiple of the load, as a burst grows until new pods are ready."""


def burst_workers(ctx: DecisionContext) -> int | None:
    """Return the most workers per pod while the load is far above the capacity of all ready pods, else None.

    The result is the higher of two numbers:

    - The runs that a pod can start before new pods are ready. If pods start in 30 s and runs take 10 s, a pod with a
      capacity of 8 starts 8 at once and 3 * 8 more in that time, so it admits 32.
    - The runs that would overflow the gate's queue of 100 if the burst doubled. With 80 runs per pod, those are 2 * 80
      - 100 = 60. The gate would otherwise reject them.
    """
    work = ctx.work
    capacity_runs = pod_capacity(ctx)
    if work is None or capacity_runs > MAX_CAPACITY or not _can_keep_runs_queued(ctx):
        return None
    # The operator deliberately lets pods have up to 1.5 times their capacity, to learn whether they can serve more.
    # Such a load is no burst. `sustained_load` is a mean or a prediction, so the load of the newest scrape counts too.
    if max(work.sustained_load, work.load) <= EXPLORATION_FACTOR * capacity_runs * ctx.serving_pods:
        return None

    # A *turn* is one run time, in which a pod serves as many runs as its capacity. A run that the agent starts before
    # new pods are ready gains nothing from waiting in the queue.
    turns_until_new_pods = 1 + ctx.state.startup.seconds / (ctx.value(SignalName.SERVICE_TIME) or inf)
    useful_workers = max(ADMITTED_FACTOR, turns_until_new_pods) * capacity_runs
    runs_beyond_queue = BURST_GROWTH * work.load / ctx.serving_pods - DEFAULT_QUEUE_SIZE
    return ceil(max(useful_workers, runs_beyond_queue))


def _can_keep_runs_queued(ctx: DecisionContext) -> bool:
    """Return whether queued runs can move to pods that the operator adds, and the workers can return afterwards."""
    return _queued_runs_can_move(ctx) and _controls_pods_and_workers(ctx) and _workers_can_return(ctx)


def _queued_runs_can_move(ctx: DecisionContext) -> bool:
    """Return whether the gates share a queue that has room, and nothing ties a run to its pod."""
    if not ctx.has_shared_queue:
        return False
    queue_lacks_room = ctx.policy.has_short_queue or ctx.value(SignalName.REJECTED_RATE)
    runs_are_tied_to_pod = ctx.policy.state_in_memory or ctx.target.has_affinity or ctx.value(SignalName.SESSIONS)
    # A nested run is a request that a run makes to its own service. Gates admit such runs above the worker limit if all
    # workers wait for them. Fewer workers would make that shortage worse.
    nested_runs_need_workers = ctx.value(SignalName.EXTRA_RUN_RATE)
    return not (queue_lacks_room or runs_are_tied_to_pod or nested_runs_need_workers)


def _controls_pods_and_workers(ctx: DecisionContext) -> bool:
    """Return whether the operator can add pods, and can change the workers without a restart."""
    another_controller_scales = ctx.target.conflict
    new_workers_need_restart = ctx.target.restart_delivery
    sets_replicas = ctx.policy.replicas.mode is Mode.AUTO and not another_controller_scales
    sets_workers_live = ctx.policy.workers.mode is Mode.AUTO and not new_workers_need_restart
    return sets_replicas and sets_workers_live


def _workers_can_return(ctx: DecisionContext) -> bool:
    """Return whether the operator could raise the workers again after the burst.

    It raises workers only if it knows how many runs fit into a pod's memory. Without that, they would stay low.
    """
    return fit(ctx, conservative=True) is not None
