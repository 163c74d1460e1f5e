"""The quick lane of a gate: places beside the workers, in which quick calls pass the long runs.

The gate times each kind of request. Here, all quick calls are one kind, and no other request is mistaken for one.
"""

from __future__ import annotations

import numpy as np

from agentscaler_cli.simulate.engine import state as c
from agentscaler_cli.simulate.engine.compiled import compiled, inlined
from agentscaler_cli.simulate.engine.state import State

OVERDUE_SECONDS = 1.0
"""As in the gate, a call becomes a run after this time, and a kind is quick while its mean duration is shorter."""
MAX_OVERDUE = 1
"""A kind with more overdue calls is not quick."""
AS_RUN, TAKE_PLACE, TAKE_WORKER, WAIT = range(4)
"""What a gate does with a quick call."""


@inlined
def runs_in(s: State, p: int) -> int:
    """Count the pod's runs. The calls in its lane are not runs."""
    return int(s.pod_ints[p, c.BUSY] - s.pod_ints[p, c.LANE_CALLS])


@inlined
def may_use_lane(s: State, r: int) -> bool:
    """Return whether the pods have a lane and request `r` is a quick call."""
    return bool(s.constants[c.LANE_PLACES] > 0 and s.service[r] <= s.constants[c.QUICK_SECONDS])


@inlined
def note_duration(s: State, p: int, seconds: float) -> None:
    """Record how long the agent took for a quick call, in the lane or as a run."""
    s.quick_durations[p, s.pod_ints[p, c.TIMED_CALLS] % c.DURATIONS_KEPT] = seconds
    s.pod_ints[p, c.TIMED_CALLS] += 1
    if s.pod_ints[p, c.WAS_QUICK] == 0 and s.pod_ints[p, c.TIMED_CALLS] >= c.DURATIONS_KEPT:
        longest = 0.0
        for n in range(c.DURATIONS_KEPT):
            longest = max(longest, s.quick_durations[p, n])
        s.pod_ints[p, c.WAS_QUICK] = longest < OVERDUE_SECONDS


@inlined
def overdue_at(s: State, r: int) -> float:
    """Return when the started call `r` becomes overdue."""
    return float(s.arrival[r] + s.wait[r] + OVERDUE_SECONDS)


@compiled
def next_overdue(s: State, p: int) -> float:
    """Return when the next call in the pod's lane becomes a run."""
    at = np.inf
    for k in range(s.pod_ints[p, c.BUSY]):
        if s.slot_ints[p, k, c.IN_LANE] == 1:
            at = min(at, overdue_at(s, s.slot_ints[p, k, c.REQUEST]))
    return at


@inlined
def _holds_long_run(s: State, q: int) -> bool:
    r = s.queue_head[q]
    for _ in range(s.queue_length[q]):
        if not may_use_lane(s, r):
            return True
        r = s.behind[r]
    return False


@compiled
def treatment(s: State, p: int, t: float) -> int:
    """Return what the gate of pod `p` does with a quick call now."""
    calls, overdue = 0, 0
    for k in range(s.pod_ints[p, c.BUSY]):
        r = s.slot_ints[p, k, c.REQUEST]
        if may_use_lane(s, r):
            calls += 1
            overdue += overdue_at(s, r) <= t
    has_long = calls < s.pod_ints[p, c.BUSY] or _holds_long_run(s, p) or _holds_long_run(s, c.SHARED)
    if not has_long or s.pod_ints[p, c.BUSY] >= c.MAX_WORKERS:
        return AS_RUN
    excess_seconds, any_quick = 0.0, s.pod_ints[p, c.WAS_QUICK] == 1
    for n in range(min(s.pod_ints[p, c.TIMED_CALLS], c.DURATIONS_KEPT)):
        excess_seconds += s.quick_durations[p, n] - OVERDUE_SECONDS
        any_quick = any_quick or s.quick_durations[p, n] < OVERDUE_SECONDS
    if excess_seconds > 0 or overdue > MAX_OVERDUE:
        return TAKE_PLACE if any_quick and calls == 0 else AS_RUN
    free_workers = s.ints[c.WORKERS] - runs_in(s, p)
    # An overdue call keeps its place until a worker is free for it.
    taken = s.pod_ints[p, c.LANE_CALLS] + min(overdue, max(-free_workers, 0))
    if taken < s.constants[c.LANE_PLACES]:
        return TAKE_PLACE
    return TAKE_WORKER if free_workers > 0 else WAIT
