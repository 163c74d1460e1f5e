"""How a busy agent behaves, and what its gate sees of that: contention, slow probes and refusals."""

from __future__ import annotations

from math import exp

import numpy as np

from agentscaler_cli.simulate.engine import state as layout
from agentscaler_cli.simulate.engine.compiled import compiled
from agentscaler_cli.simulate.engine.draws import next_draw
from agentscaler_cli.simulate.engine.state import State

PROBE_SECONDS = 10.0
REFUSAL_SECONDS = 0.01
"""How long an agent takes to refuse a run."""
CONVINCING_REFUSALS = 4
REFUSAL_MEMORY_SECONDS = 600.0
QUEUE_SECONDS, QUEUE_GROWTH = 30.0, 10.0
"""As in the gate, a queue also takes the runs that start in this time, up to this multiple of its size."""


@compiled
def _recent_starts(state: State, now: float) -> float:
    return float(state.world[layout.RECENT_STARTS] * exp((state.world[layout.STARTED_AT] - now) / QUEUE_SECONDS))


@compiled
def note_start(state: State, now: float) -> None:
    """Record that a run has left the queue, or did not have to wait."""
    state.world[layout.RECENT_STARTS] = _recent_starts(state, now) + 1.0
    state.world[layout.STARTED_AT] = now


@compiled
def queue_room(state: State, pods: int, now: float) -> float:
    """Return how many runs each of the ready pods can queue."""
    size = state.constants[layout.QUEUE_SIZE]
    return float(min(max(_recent_starts(state, now) / max(pods, 1), size), QUEUE_GROWTH * size))


@compiled
def pool_size(state: State, pod: int, now: float) -> float:
    """Return how many runs can make progress in the pod at `now`."""
    return (
        float(state.pods[pod, layout.POOL])
        if state.constants[layout.POOL_FROM] <= now < state.constants[layout.POOL_UNTIL]
        else np.inf
    )


@compiled
def contend(state: State, pod: int) -> float:
    """Update the utilization of the resource that the pod's runs share, and return the speed that it leaves them.

    This is the finite-source queue with one server. Erlang's loss formula gives the probability that it is idle.
    """
    share = state.pods[pod, layout.RESOURCE_SHARE]
    runs = state.pod_ints[pod, layout.ACTIVE]
    if share == 0.0 or runs == 0:
        state.pods[pod, layout.RESOURCE_BUSY] = 0.0
        return 1.0
    away = (1.0 - share) / share
    idle = 1.0
    for count in range(1, runs + 1):
        idle = away * idle / (count + away * idle)
    state.pods[pod, layout.RESOURCE_BUSY] = 1.0 - idle
    return float((1.0 - idle) / (share * runs))


@compiled
def answer_probes(state: State, pod: int, now: float) -> None:
    """Count the readiness probes that were due up to `now`. Call this before the pod's runs change."""
    while state.pods[pod, layout.PROBE_AT] <= now:
        full = state.pod_ints[pod, layout.ACTIVE] >= pool_size(state, pod, state.pods[pod, layout.PROBE_AT])
        blocked = (
            next_draw(state) < state.pods[pod, layout.RESOURCE_BUSY] * state.constants[layout.RESOURCE_DELAYS_PROBES]
        )
        state.counters[pod, layout.PROBES] += 1
        if blocked or (full and state.constants[layout.PROBES_USE_POOL] > 0):
            state.counters[pod, layout.SLOW_PROBES] += 1
        state.pods[pod, layout.PROBE_AT] += PROBE_SECONDS


@compiled
def note_refusal(state: State, pod: int, now: float) -> None:
    """Record that a full pool refused a run. Refusals count as one until a run of the pool ends."""
    if now - state.pods[pod, layout.REFUSED_AT] > REFUSAL_MEMORY_SECONDS:
        state.pod_ints[pod, layout.REFUSALS] = 0
    if state.pod_ints[pod, layout.REFUSALS] == 0 or state.pod_ints[pod, layout.ENDED_SINCE_REFUSAL] > 0:
        state.pod_ints[pod, layout.REFUSALS] += 1
    state.pod_ints[pod, layout.ENDED_SINCE_REFUSAL] = 0
    state.pods[pod, layout.REFUSED_AT] = now


@compiled
def accepted_concurrency(state: State, pod: int, now: float) -> float:
    """Return the concurrency above which the gate has seen its agent refuse runs, or infinity."""
    recent = now - state.pods[pod, layout.REFUSED_AT] <= REFUSAL_MEMORY_SECONDS
    return (
        float(state.pods[pod, layout.POOL])
        if recent and state.pod_ints[pod, layout.REFUSALS] >= CONVINCING_REFUSALS
        else np.inf
    )
