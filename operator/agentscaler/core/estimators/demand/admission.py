"""How many runs should a pod admit while a burst waits for new pods?

A run in the shared queue moves to the first new pod. A run that a pod has admitted stays there, even if it only waits
for one of the agent's threads. During a burst, pods with a small or unknown capacity therefore get fewer workers, so
that the excess runs stay in the queue.

Invariant: runs are held back only if they can move to pods that the operator adds, and only as many as the queues hold.

Example: 2 pods have 64 workers each, and are trusted with 8 runs. A burst brings 100 runs of 60 s. Each pod admits
2 * 8 = 16 runs, and the other 68 wait in the shared queue for the new pods.
"""

from __future__ import annotations

from math import ceil, inf

from agentscaler.core.estimators.concurrency.capacity import EXPLORATION_STEP, trusted_runs
from agentscaler.core.estimators.memory.fit import fit
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.policy import DEFAULT_QUEUE_SIZE, Mode

ADMITTED_FACTOR = 2
"""A pod admits at least this multiple of its trusted runs, so that an agent with more room can still show it."""
MAX_TRUSTED = 12
"""Pods that are trusted with more runs hold nothing back. They clear their workers within a few run times, so it would
gain little."""
BURST_GROWTH = 2
"""Workers and queues together must hold this multiple of the load, because a burst grows until new pods are ready."""


def burst_workers(ctx: DecisionContext) -> int | None:
    """Return the most workers while the load is far above what the ready pods are trusted with, else None."""
    work = ctx.work
    trusted = trusted_runs(ctx)
    if work is None or trusted > MAX_TRUSTED or not _can_hold_back(ctx):
        return None
    # A load up to one step above the trusted runs is the ordinary exploration of a higher concurrency.
    if max(work.sustained_load, work.load) <= EXPLORATION_STEP * trusted * ctx.serving_pods:
        return None

    # Short runs get their turn inside the agent before a new pod could take them, so more of them are admitted.
    turns_until_new_pods = 1 + ctx.state.startup.seconds / (ctx.value(SignalName.SERVICE_TIME) or inf)
    useful_workers = max(ADMITTED_FACTOR, turns_until_new_pods) * trusted
    runs_beyond_queue = BURST_GROWTH * work.load / ctx.serving_pods - DEFAULT_QUEUE_SIZE
    return ceil(max(useful_workers, runs_beyond_queue))


def _can_hold_back(ctx: DecisionContext) -> bool:
    """Return whether queued runs can move to pods that the operator adds, and the workers can return afterwards."""
    return _queued_runs_can_move(ctx) and _controls_pods_and_workers(ctx) and _workers_can_return(ctx)


def _queued_runs_can_move(ctx: DecisionContext) -> bool:
    """Return whether the gates share a queue that has room, and nothing ties a run to its pod."""
    has_shared_queue = ctx.value(SignalName.PEER_LINKS) is not None
    if not has_shared_queue:
        return False
    queue_lacks_room = ctx.policy.has_short_queue or ctx.value(SignalName.REJECTED_RATE)
    runs_are_tied_to_pod = ctx.policy.state_in_memory or ctx.value(SignalName.SESSIONS)
    nested_runs_need_workers = ctx.value(SignalName.EXTRA_RUN_RATE)
    return not (queue_lacks_room or runs_are_tied_to_pod or nested_runs_need_workers)


def _controls_pods_and_workers(ctx: DecisionContext) -> bool:
    """Return whether the operator can add pods, and can change the workers without a restart."""
    sets_replicas = ctx.policy.replicas.mode is Mode.AUTO and not ctx.target.conflict
    sets_workers_live = ctx.policy.workers.mode is Mode.AUTO and not ctx.target.restart_delivery
    return sets_replicas and sets_workers_live


def _workers_can_return(ctx: DecisionContext) -> bool:
    """Return whether the operator could raise the workers again. It does so only if it knows how many fit."""
    return fit(ctx, conservative=True) is not None
