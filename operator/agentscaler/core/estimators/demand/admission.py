"""How many runs a pod should admit while a burst waits for new pods.

A run in the shared queue moves to the first new pod. A run that a pod has admitted stays there, even if it only waits
for one of the agent's threads.
"""

from __future__ import annotations

from math import ceil, inf

from agentscaler.core.estimators.concurrency.capacity import STEP, trusted_runs
from agentscaler.core.estimators.memory.fit import fit
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.policy import DEFAULT_QUEUE_SIZE, Mode

ADMITTED = 2
"""A pod admits this multiple of the trusted runs, so an agent that has room can still show it."""
MAX_TRUSTED = 12
"""A pod that serves more runs than this clears its workers within a few run times, so holding back gains little."""
GROWTH = 2
"""Workers and queues must hold this multiple of the load, because a burst grows until the new pods are ready."""
_OBSTACLES = (SignalName.SESSIONS, SignalName.EXTRA_RUN_RATE, SignalName.REJECTED_RATE)
"""The runs of a session cannot move, nested runs need their workers, and a full queue takes no more."""


def burst_workers(ctx: DecisionContext) -> int | None:
    """Return the most workers while the load is far above what the ready pods are trusted with, else None."""
    work, trusted = ctx.work, trusted_runs(ctx)
    if work is None or trusted > MAX_TRUSTED or not _can_hold_back(ctx):
        return None
    if max(work.lasting, work.load) <= STEP * trusted * ctx.serving_pods:
        return None
    # Short runs get their turn inside the agent before a new pod could take them.
    turns = 1 + ctx.state.startup.seconds / (ctx.value(SignalName.SERVICE_TIME) or inf)
    return ceil(max(max(ADMITTED, turns) * trusted, GROWTH * work.load / ctx.serving_pods - DEFAULT_QUEUE_SIZE))


def _can_hold_back(ctx: DecisionContext) -> bool:
    """Return whether queued runs can move to pods that the operator adds, and the workers can return afterwards."""
    policy = ctx.policy
    return (
        ctx.value(SignalName.PEER_LINKS) is not None
        and policy.workers.mode is policy.replicas.mode is Mode.AUTO
        and not (policy.has_short_queue or policy.state_in_memory or ctx.target.conflict or ctx.target.restart_delivery)
        and not any(map(ctx.value, _OBSTACLES))
        and fit(ctx, conservative=True) is not None
    )
