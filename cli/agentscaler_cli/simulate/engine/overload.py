"""How a busy agent behaves, and what its gate sees of that: contention, slow probes and refusals."""

from __future__ import annotations

from math import exp

import numpy as np

from agentscaler_cli.simulate.engine import state as c
from agentscaler_cli.simulate.engine.compiled import compiled, inlined
from agentscaler_cli.simulate.engine.draws import next_draw
from agentscaler_cli.simulate.engine.state import State

PROBE_SECONDS = 10.0
REFUSAL_SECONDS = 0.01
"""How long an agent takes to refuse a run."""
CONVINCING_REFUSALS = 4
REFUSAL_MEMORY_SECONDS = 600.0
QUEUE_SECONDS, QUEUE_GROWTH = 30.0, 10.0
"""As in the gate, a queue also holds the runs that start in this time, up to this multiple of its size."""


@inlined
def _recent_starts(s: State, t: float) -> float:
    return float(s.world[c.RECENT_STARTS] * exp((s.world[c.STARTED_AT] - t) / QUEUE_SECONDS))


@inlined
def note_start(s: State, t: float) -> None:
    """Record that a run has left the queue, or did not have to wait."""
    s.world[c.RECENT_STARTS] = _recent_starts(s, t) + 1.0
    s.world[c.STARTED_AT] = t


@inlined
def queue_room(s: State, pods: int, t: float) -> float:
    """Return how many runs each of the ready pods can queue."""
    size = s.constants[c.QUEUE_SIZE]
    return float(min(max(_recent_starts(s, t) / max(pods, 1), size), QUEUE_GROWTH * size))


@inlined
def pool_size(s: State, p: int, t: float) -> float:
    """Return how many runs can make progress in the pod at `t`."""
    return float(s.pods[p, c.POOL]) if s.constants[c.POOL_FROM] <= t < s.constants[c.POOL_UNTIL] else np.inf


@inlined
def contend(s: State, p: int) -> float:
    """Update the utilization of the resource that the pod's runs share, and return the speed that it leaves them.

    This is the finite-source queue with one server. Erlang's loss formula gives the probability that it is idle.
    """
    share, runs = s.pods[p, c.RESOURCE_SHARE], s.pod_ints[p, c.ACTIVE]
    if share == 0.0 or runs == 0:
        s.pods[p, c.RESOURCE_BUSY] = 0.0
        return 1.0
    away, idle = (1.0 - share) / share, 1.0
    for n in range(1, runs + 1):
        idle = away * idle / (n + away * idle)
    s.pods[p, c.RESOURCE_BUSY] = 1.0 - idle
    return float((1.0 - idle) / (share * runs))


@compiled
def answer_probes(s: State, p: int, t: float) -> None:
    """Count the readiness probes that were due up to `t`. Call this before the pod's runs change."""
    while s.pods[p, c.PROBE_AT] <= t:
        full = s.pod_ints[p, c.ACTIVE] >= pool_size(s, p, s.pods[p, c.PROBE_AT])
        blocked = next_draw(s) < s.pods[p, c.RESOURCE_BUSY] * s.constants[c.RESOURCE_DELAYS_PROBES]
        s.counters[p, c.PROBES] += 1
        if blocked or (full and s.constants[c.PROBES_USE_POOL] > 0):
            s.counters[p, c.SLOW_PROBES] += 1
        s.pods[p, c.PROBE_AT] += PROBE_SECONDS


@inlined
def note_refusal(s: State, p: int, t: float) -> None:
    """Record that a full pool refused a run. Refusals count as one until a run of the pool ends."""
    if t - s.pods[p, c.REFUSED_AT] > REFUSAL_MEMORY_SECONDS:
        s.pod_ints[p, c.REFUSALS] = 0
    if s.pod_ints[p, c.REFUSALS] == 0 or s.pod_ints[p, c.ENDED_SINCE_REFUSAL] > 0:
        s.pod_ints[p, c.REFUSALS] += 1
    s.pod_ints[p, c.ENDED_SINCE_REFUSAL] = 0
    s.pods[p, c.REFUSED_AT] = t


@inlined
def accepted_concurrency(s: State, p: int, t: float) -> float:
    """Return the concurrency above which the gate has seen its agent refuse runs, or infinity."""
    recent = t - s.pods[p, c.REFUSED_AT] <= REFUSAL_MEMORY_SECONDS
    return float(s.pods[p, c.POOL]) if recent and s.pod_ints[p, c.REFUSALS] >= CONVINCING_REFUSALS else np.inf
