"""The life cycle of a pod: creation, readiness, speed, OOM kills and removal."""

from __future__ import annotations

import numpy as np

from agentscaler_cli.simulate.engine import state as layout
from agentscaler_cli.simulate.engine.breaker import reset_breaker
from agentscaler_cli.simulate.engine.caches import clear_cache
from agentscaler_cli.simulate.engine.compiled import compiled
from agentscaler_cli.simulate.engine.draws import pod_draw
from agentscaler_cli.simulate.engine.lane import next_overdue
from agentscaler_cli.simulate.engine.memory import reset_memory, take_samples
from agentscaler_cli.simulate.engine.open_calls import count_open_calls
from agentscaler_cli.simulate.engine.overload import PROBE_SECONDS, answer_probes, contend
from agentscaler_cli.simulate.engine.routing import drop_connections
from agentscaler_cli.simulate.engine.state import State

UNKNOWN = layout.MAX_WORKERS + 1
"""Stands for the runs of a pod that has not been scraped yet, so that it does not rank as idle."""


@compiled
def conclude(state: State, request: int, fate: int) -> None:
    """Record an unsuccessful request. It is at most one violation, and none if the provider would fail it anyway."""
    state.fate[request] = fate
    if fate == layout.TIMED_OUT:
        state.ints[layout.TIMED_OUT_N] += 1
    elif fate in (layout.FAILED, layout.DECLINED):
        state.ints[layout.FAILED_N] += 1
    elif fate == layout.KILLED:
        state.ints[layout.KILLED_N] += 1
    elif fate == layout.REFUSED:
        state.ints[layout.REFUSED_N] += 1
    elif fate == layout.ABANDONED:
        state.ints[layout.ABANDONED_N] += 1
    if state.doomed[request]:
        state.ints[layout.UNAVOIDABLE] += 1
    elif not state.wait[request] > state.constants[layout.LATE_AFTER] or fate == layout.TIMED_OUT:
        state.ints[layout.VIOLATIONS] += 1


@compiled
def pass_time(state: State, pod: int, now: float) -> None:
    """Advance the pod's own clock, its counters, its memory samples and its probes to `now`."""
    passed = now - state.pods[pod, layout.SEEN]
    if state.constants[layout.CALL_GRID] > 0 and passed > 0:
        count_open_calls(state, pod, passed)
    state.pods[pod, layout.CLOCK] += passed * state.pods[pod, layout.SPEED]
    cores = (
        state.pods[pod, layout.CPU] * state.world[layout.DEPENDENCY_SPEED]
        + state.pods[pod, layout.RESOURCE_BUSY] * state.constants[layout.RESOURCE_CORES]
    )
    state.counters[pod, layout.CPU_SECONDS] += passed * min(cores, state.constants[layout.CPU_LIMIT])
    state.pods[pod, layout.SEEN] = now
    if state.pods[pod, layout.SAMPLE_AT] <= now:
        take_samples(state, pod, now)
    if state.pods[pod, layout.PROBE_AT] <= now:
        answer_probes(state, pod, now)


@compiled
def oldest_waiting(state: State, pod: int) -> int:
    """Return the slot of the run that arrived first among those that wait for the pool, or -1."""
    oldest = -1
    for slot in range(state.pod_ints[pod, layout.BUSY]):
        if state.slot_ints[pod, slot, layout.OUTCOME] != layout.NOT_SENT:
            continue
        if oldest < 0 or state.slot_ints[pod, slot, layout.REQUEST] < state.slot_ints[pod, oldest, layout.REQUEST]:
            oldest = slot
    return oldest


@compiled
def next_timeout(state: State, pod: int) -> tuple[float, int]:
    """Return when the next run of the pod times out, at its client or in its wait for the pool, and its slot."""
    at = np.inf
    next_slot = -1
    for slot in range(state.pod_ints[pod, layout.BUSY]):
        request = state.slot_ints[pod, slot, layout.REQUEST]
        due = state.arrival[request] + state.constants[layout.TIMEOUT]
        if state.slot_ints[pod, slot, layout.OUTCOME] == layout.NOT_SENT:
            due = min(due, state.arrival[request] + state.wait[request] + state.constants[layout.POOL_TIMEOUT])
        elif state.constants[layout.HIDES_WAIT] > 0:
            continue  # A thread does not notice that its client has left.
        if due < at:
            at = due
            next_slot = slot
    return at, next_slot


@compiled
def plan(state: State, pod: int) -> None:
    """Compute the pod's speed and the time of its next event."""
    cpu = state.pods[pod, layout.CPU]
    most = state.constants[layout.CPU_LIMIT]
    pace = state.pods[pod, layout.PACE] * (
        state.constants[layout.COLD_PACE] if state.pods[pod, layout.WARMS_AT] < np.inf else 1.0
    )
    state.pods[pod, layout.SPEED] = pace * min(
        most / cpu if cpu > most else 1.0, state.world[layout.DEPENDENCY_SPEED], contend(state, pod)
    )
    first = np.inf
    for slot in range(state.pod_ints[pod, layout.BUSY]):
        for column in range(layout.SLOT_TIMES):
            first = min(first, state.slot_times[pod, slot, column])
    state.pods[pod, layout.NEXT] = (
        state.pods[pod, layout.SEEN] + max(first - state.pods[pod, layout.CLOCK], 0.0) / state.pods[pod, layout.SPEED]
    )
    state.pods[pod, layout.OVERDUE_AT] = (
        next_overdue(state, pod) if state.pod_ints[pod, layout.LANE_CALLS] > 0 else np.inf
    )
    state.pods[pod, layout.NEXT] = min(
        state.pods[pod, layout.NEXT], state.pods[pod, layout.WARMS_AT], state.pods[pod, layout.OVERDUE_AT]
    )
    state.pods[pod, layout.ABANDON_AT] = np.inf
    if min(state.constants[layout.TIMEOUT], state.constants[layout.POOL_TIMEOUT]) < np.inf:
        state.pods[pod, layout.ABANDON_AT] = max(next_timeout(state, pod)[0], state.pods[pod, layout.SEEN])
        state.pods[pod, layout.NEXT] = min(state.pods[pod, layout.NEXT], state.pods[pod, layout.ABANDON_AT])


@compiled
def share_dependency(state: State) -> None:
    """Slow down all runs equally while more of them are active than the shared dependency can serve."""
    now = state.world[layout.NOW]
    limit = state.constants[layout.DEPENDENCY_LIMIT]
    active = state.ints[layout.ACTIVE_N]
    limited = (
        active > limit and state.constants[layout.DEPENDENCY_FROM] <= now < state.constants[layout.DEPENDENCY_UNTIL]
    )
    speed = (limit / active) ** (1.0 + state.constants[layout.DEPENDENCY_COLLAPSE]) if limited else 1.0
    if speed == state.world[layout.DEPENDENCY_SPEED]:
        return
    for position in range(state.ints[layout.LIVE]):
        if state.pod_ints[state.live[position], layout.BUSY] > 0:
            pass_time(state, state.live[position], now)
    state.world[layout.DEPENDENCY_SPEED] = speed
    for position in range(state.ints[layout.LIVE]):
        if state.pod_ints[state.live[position], layout.BUSY] > 0:
            plan(state, state.live[position])


@compiled
def free_slot(state: State, pod: int, slot: int) -> None:
    """Remove the run from the pod."""
    last = state.pod_ints[pod, layout.BUSY] - 1
    state.pods[pod, layout.MEM] -= state.slot_mem[pod, slot]
    state.pod_ints[pod, layout.LANE_CALLS] -= state.slot_ints[pod, slot, layout.IN_LANE]
    if state.slot_ints[pod, slot, layout.POOLED] == 0:
        state.pod_ints[pod, layout.UNPOOLED] -= 1
    elif state.slot_ints[pod, slot, layout.OUTCOME] != layout.NOT_SENT:
        state.pod_ints[pod, layout.ENDED_SINCE_REFUSAL] += 1
        state.pods[pod, layout.CPU] -= state.cores[state.slot_ints[pod, slot, layout.REQUEST]]
        state.pod_ints[pod, layout.ACTIVE] -= 1
        state.ints[layout.ACTIVE_N] -= 1
    if slot != last:
        for column in range(layout.SLOT_TIMES):
            state.slot_times[pod, slot, column] = state.slot_times[pod, last, column]
        for column in range(layout.SLOT_INTS):
            state.slot_ints[pod, slot, column] = state.slot_ints[pod, last, column]
        state.slot_mem[pod, slot] = state.slot_mem[pod, last]
        state.slot_began[pod, slot] = state.slot_began[pod, last]
    state.pod_ints[pod, layout.BUSY] = last
    state.ints[layout.RUNNING_N] -= 1
    if state.pod_ints[pod, layout.STATUS] == layout.DRAINING:
        state.ints[layout.LEAVING_RUNS] -= 1
    if last == 0:
        state.pods[pod, layout.MEM] = state.constants[layout.MEM_BASE]
        state.pods[pod, layout.CPU] = 0.0


@compiled
def lose_runs(state: State, pod: int, now: float) -> None:
    """Fail all runs of the pod."""
    while state.pod_ints[pod, layout.BUSY] > 0:
        slot = state.pod_ints[pod, layout.BUSY] - 1
        request = state.slot_ints[pod, slot, layout.REQUEST]
        state.world[layout.LOST_SECONDS] += now - state.arrival[request] - state.wait[request]
        conclude(state, request, layout.KILLED)
        free_slot(state, pod, slot)


@compiled
def remove_pod(state: State, pod: int, now: float) -> None:
    """Remove the pod and stop billing it."""
    state.pod_ints[pod, layout.STATUS] = layout.ABSENT
    state.world[layout.BILLED] += now - state.pods[pod, layout.CREATED]
    position = 0
    while state.live[position] != pod:
        position += 1
    state.ints[layout.LIVE] -= 1
    for later in range(position, state.ints[layout.LIVE]):
        state.live[later] = state.live[later + 1]
    state.ints[layout.VERSION] += 1


@compiled
def _begin(state: State, pod: int, now: float) -> None:
    state.pod_ints[pod, layout.STATUS] = layout.STARTING
    state.pod_ints[pod, layout.BUSY] = 0
    state.pod_ints[pod, layout.UNCOUNTED] = 0
    state.pod_ints[pod, layout.REFUSALS] = 0
    state.pod_ints[pod, layout.TIMED_CALLS] = 0
    state.pod_ints[pod, layout.WAS_QUICK] = 0
    state.pod_ints[pod, layout.BUSY_SCRAPED] = UNKNOWN
    state.pod_ints[pod, layout.BUSY_BEFORE] = UNKNOWN
    state.pods[pod, layout.READY_AT] = now + state.start_up[state.ints[layout.STARTS] % len(state.start_up)]
    state.ints[layout.STARTS] += 1
    state.pods[pod, layout.NEXT] = state.pods[pod, layout.READY_AT]
    state.pods[pod, layout.MEM] = state.constants[layout.MEM_BASE]
    state.pods[pod, layout.CPU] = 0.0
    clear_cache(state, pod)
    state.pods[pod, layout.SPEED] = 1.0
    reset_breaker(state, pod)
    state.ints[layout.VERSION] += 1


@compiled
def create_pod(state: State, now: float) -> int:
    """Create a pod that is not ready yet. Return its index, or -1 if the arrays are full."""
    pod = 0
    while pod < layout.MAX_PODS and state.pod_ints[pod, layout.STATUS] != layout.ABSENT:
        pod += 1
    if pod == layout.MAX_PODS:
        return -1
    for column in range(layout.POD_INTS):
        state.pod_ints[pod, column] = 0
    state.pods[pod, layout.CREATED] = now
    state.pods[pod, layout.DEADLINE] = np.inf
    state.pod_ints[pod, layout.ORDINAL] = state.ints[layout.CREATED_PODS]
    state.ints[layout.CREATED_PODS] += 1
    state.pod_ints[pod, layout.POD_IMAGE] = state.ints[layout.IMAGE]
    state.pods[pod, layout.POOL] = state.constants[layout.POOL_SIZE]
    state.pods[pod, layout.RESOURCE_SHARE] = state.constants[layout.CONTENTION]
    state.pods[pod, layout.PACE] = (
        state.constants[layout.SLOW_POD_PACE]
        if pod_draw(state, pod, 0) < state.constants[layout.SLOW_POD_SHARE]
        else 1.0
    )
    for column in range(layout.POD_COUNTERS):
        state.counters[pod, column] = 0.0
    _begin(state, pod, now)
    state.live[state.ints[layout.LIVE]] = pod
    state.ints[layout.LIVE] += 1
    return pod


@compiled
def become_ready(state: State, pod: int, now: float) -> None:
    """Mark the pod as ready."""
    state.pod_ints[pod, layout.STATUS] = layout.READY
    state.pods[pod, layout.SEEN] = now
    state.pods[pod, layout.READY_AT] = now
    state.pods[pod, layout.CLOCK] = 0.0
    is_cold = now > 0 and state.constants[layout.COLD_SECONDS] > 0  # The initial pods are warm.
    state.pods[pod, layout.WARMS_AT] = now + state.constants[layout.COLD_SECONDS] if is_cold else np.inf
    state.pods[pod, layout.PROBE_AT] = now + PROBE_SECONDS if state.constants[layout.HAS_PROBE] > 0 else np.inf
    reset_memory(state, pod, now)
    drop_connections(state, pod)
    state.ints[layout.VERSION] += 1
    plan(state, pod)


@compiled
def oom_kill(state: State, pod: int, now: float) -> None:
    """OOM-kill the container. It restarts, unless the pod was already terminating."""
    state.ints[layout.OOM_KILLS] += 1
    lose_runs(state, pod, now)
    if state.pod_ints[pod, layout.STATUS] == layout.DRAINING:
        remove_pod(state, pod, now)
        return
    state.pod_ints[pod, layout.RESTARTS] += 1
    state.pods[pod, layout.KILLED_AT] = now
    for column in range(layout.POD_COUNTERS):
        state.counters[pod, column] = 0.0
        state.exported[pod, column] = 0.0
    _begin(state, pod, now)
