"""The quick lane of a gate: places beside the workers, in which quick calls pass the long runs.

The gate times each kind of request. Here, all quick calls are one kind, and no other request is mistaken for one.
"""

from __future__ import annotations

import numpy as np

from agentscaler_cli.simulate.engine import state as layout
from agentscaler_cli.simulate.engine.compiled import compiled
from agentscaler_cli.simulate.engine.state import State

OVERDUE_SECONDS = 1.0
"""As in the gate, a call becomes a run after this time, and a kind is quick while its mean duration is shorter."""
MAX_OVERDUE = 1
"""A kind with more overdue calls is not quick."""
AS_RUN, TAKE_PLACE, TAKE_WORKER, WAIT = range(4)
"""What a gate does with a quick call."""


@compiled
def runs_in(state: State, pod: int) -> int:
    """Count the pod's runs. The calls in its lane are not runs."""
    return int(state.pod_ints[pod, layout.BUSY] - state.pod_ints[pod, layout.LANE_CALLS])


@compiled
def may_use_lane(state: State, request: int) -> bool:
    """Return whether the pods have a lane and the request is a quick call."""
    return bool(
        state.constants[layout.LANE_PLACES] > 0 and state.service[request] <= state.constants[layout.QUICK_SECONDS]
    )


@compiled
def note_duration(state: State, pod: int, seconds: float) -> None:
    """Record how long the agent took for a quick call, in the lane or as a run."""
    state.quick_durations[pod, state.pod_ints[pod, layout.TIMED_CALLS] % layout.DURATIONS_KEPT] = seconds
    state.pod_ints[pod, layout.TIMED_CALLS] += 1
    if state.pod_ints[pod, layout.WAS_QUICK] == 0 and state.pod_ints[pod, layout.TIMED_CALLS] >= layout.DURATIONS_KEPT:
        longest = 0.0
        for call in range(layout.DURATIONS_KEPT):
            longest = max(longest, state.quick_durations[pod, call])
        state.pod_ints[pod, layout.WAS_QUICK] = longest < OVERDUE_SECONDS


@compiled
def overdue_at(state: State, request: int) -> float:
    """Return when a started call becomes overdue."""
    return float(state.arrival[request] + state.wait[request] + OVERDUE_SECONDS)


@compiled
def next_overdue(state: State, pod: int) -> float:
    """Return when the next call in the pod's lane becomes a run."""
    at = np.inf
    for slot in range(state.pod_ints[pod, layout.BUSY]):
        if state.slot_ints[pod, slot, layout.IN_LANE] == 1:
            at = min(at, overdue_at(state, state.slot_ints[pod, slot, layout.REQUEST]))
    return at


@compiled
def _has_long_run(state: State, queue: int) -> bool:
    request = state.queue_head[queue]
    for _ in range(state.queue_length[queue]):
        if not may_use_lane(state, request):
            return True
        request = state.behind[request]
    return False


@compiled
def treatment(state: State, pod: int, now: float) -> int:
    """Return what the gate of the pod does with a quick call now."""
    calls = 0
    overdue = 0
    for slot in range(state.pod_ints[pod, layout.BUSY]):
        request = state.slot_ints[pod, slot, layout.REQUEST]
        if may_use_lane(state, request):
            calls += 1
            overdue += overdue_at(state, request) <= now
    has_long = (
        calls < state.pod_ints[pod, layout.BUSY] or _has_long_run(state, pod) or _has_long_run(state, layout.SHARED)
    )
    if not has_long or state.pod_ints[pod, layout.BUSY] >= layout.MAX_WORKERS:
        return AS_RUN
    excess_seconds = 0.0
    any_quick = state.pod_ints[pod, layout.WAS_QUICK] == 1
    for call in range(min(state.pod_ints[pod, layout.TIMED_CALLS], layout.DURATIONS_KEPT)):
        excess_seconds += state.quick_durations[pod, call] - OVERDUE_SECONDS
        any_quick = any_quick or state.quick_durations[pod, call] < OVERDUE_SECONDS
    if excess_seconds > 0 or overdue > MAX_OVERDUE:
        return TAKE_PLACE if any_quick and calls == 0 else AS_RUN
    free_workers = state.ints[layout.WORKERS] - runs_in(state, pod)
    # An overdue call keeps its place until a worker is free for it.
    taken = state.pod_ints[pod, layout.LANE_CALLS] + min(overdue, max(-free_workers, 0))
    if taken < state.constants[layout.LANE_PLACES]:
        return TAKE_PLACE
    return TAKE_WORKER if free_workers > 0 else WAIT
