"""The life cycle of a pod: creation, readiness, speed, OOM kills and removal."""

from __future__ import annotations

import numpy as np

from agentscaler_cli.simulate.engine import state as c
from agentscaler_cli.simulate.engine.breaker import reset_breaker
from agentscaler_cli.simulate.engine.caches import clear_cache
from agentscaler_cli.simulate.engine.compiled import compiled, inlined
from agentscaler_cli.simulate.engine.draws import pod_draw
from agentscaler_cli.simulate.engine.lane import next_overdue
from agentscaler_cli.simulate.engine.memory import reset_memory, take_samples
from agentscaler_cli.simulate.engine.open_calls import count_open_calls
from agentscaler_cli.simulate.engine.overload import PROBE_SECONDS, answer_probes, contend
from agentscaler_cli.simulate.engine.routing import drop_connections
from agentscaler_cli.simulate.engine.state import State

UNKNOWN = c.MAX_WORKERS + 1
"""Stands for the runs of a pod that has not been scraped yet, so that it does not rank as idle."""


@compiled
def conclude(s: State, r: int, fate: int) -> None:
    """Record an unsuccessful request. It is at most one violation, and none if the provider would fail it anyway."""
    s.fate[r] = fate
    if fate == c.TIMED_OUT:
        s.ints[c.TIMED_OUT_N] += 1
    elif fate in (c.FAILED, c.DECLINED):
        s.ints[c.FAILED_N] += 1
    elif fate == c.KILLED:
        s.ints[c.KILLED_N] += 1
    elif fate == c.REFUSED:
        s.ints[c.REFUSED_N] += 1
    elif fate == c.ABANDONED:
        s.ints[c.ABANDONED_N] += 1
    if s.doomed[r]:
        s.ints[c.UNAVOIDABLE] += 1
    elif not s.wait[r] > s.constants[c.LATE_AFTER] or fate == c.TIMED_OUT:
        s.ints[c.VIOLATIONS] += 1


@inlined
def pass_time(s: State, p: int, t: float) -> None:
    """Advance the pod's own clock, its counters, its memory samples and its probes to `t`."""
    passed = t - s.pods[p, c.SEEN]
    if s.constants[c.CALL_GRID] > 0 and passed > 0:
        count_open_calls(s, p, passed)
    s.pods[p, c.CLOCK] += passed * s.pods[p, c.SPEED]
    cores = s.pods[p, c.CPU] * s.world[c.DEPENDENCY_SPEED] + s.pods[p, c.RESOURCE_BUSY] * s.constants[c.RESOURCE_CORES]
    s.counters[p, c.CPU_SECONDS] += passed * min(cores, s.constants[c.CPU_LIMIT])
    s.pods[p, c.SEEN] = t
    if s.pods[p, c.SAMPLE_AT] <= t:
        take_samples(s, p, t)
    if s.pods[p, c.PROBE_AT] <= t:
        answer_probes(s, p, t)


@compiled
def oldest_waiting(s: State, p: int) -> int:
    """Return the slot of the run that arrived first among those that wait for the pool, or -1."""
    oldest = -1
    for k in range(s.pod_ints[p, c.BUSY]):
        if s.slot_ints[p, k, c.OUTCOME] != c.NOT_SENT:
            continue
        if oldest < 0 or s.slot_ints[p, k, c.REQUEST] < s.slot_ints[p, oldest, c.REQUEST]:
            oldest = k
    return oldest


@compiled
def next_timeout(s: State, p: int) -> tuple[float, int]:
    """Return when the next run of the pod times out, at its client or in its wait for the pool, and its slot."""
    at, slot = np.inf, -1
    for k in range(s.pod_ints[p, c.BUSY]):
        r = s.slot_ints[p, k, c.REQUEST]
        due = s.arrival[r] + s.constants[c.TIMEOUT]
        if s.slot_ints[p, k, c.OUTCOME] == c.NOT_SENT:
            due = min(due, s.arrival[r] + s.wait[r] + s.constants[c.POOL_TIMEOUT])
        elif s.constants[c.HIDES_WAIT] > 0:
            continue  # A thread does not notice that its client has left.
        if due < at:
            at, slot = due, k
    return at, slot


@inlined
def plan(s: State, p: int) -> None:
    """Compute the pod's speed and the time of its next event."""
    cpu, most = s.pods[p, c.CPU], s.constants[c.CPU_LIMIT]
    pace = s.pods[p, c.PACE] * (s.constants[c.COLD_PACE] if s.pods[p, c.WARMS_AT] < np.inf else 1.0)
    s.pods[p, c.SPEED] = pace * min(most / cpu if cpu > most else 1.0, s.world[c.DEPENDENCY_SPEED], contend(s, p))
    first = np.inf
    for k in range(s.pod_ints[p, c.BUSY]):
        for e in range(c.SLOT_TIMES):
            first = min(first, s.slot_times[p, k, e])
    s.pods[p, c.NEXT] = s.pods[p, c.SEEN] + max(first - s.pods[p, c.CLOCK], 0.0) / s.pods[p, c.SPEED]
    s.pods[p, c.OVERDUE_AT] = next_overdue(s, p) if s.pod_ints[p, c.LANE_CALLS] > 0 else np.inf
    s.pods[p, c.NEXT] = min(s.pods[p, c.NEXT], s.pods[p, c.WARMS_AT], s.pods[p, c.OVERDUE_AT])
    s.pods[p, c.ABANDON_AT] = np.inf
    if min(s.constants[c.TIMEOUT], s.constants[c.POOL_TIMEOUT]) < np.inf:
        s.pods[p, c.ABANDON_AT] = max(next_timeout(s, p)[0], s.pods[p, c.SEEN])
        s.pods[p, c.NEXT] = min(s.pods[p, c.NEXT], s.pods[p, c.ABANDON_AT])


@compiled
def share_dependency(s: State) -> None:
    """Slow down all runs equally while more of them are active than the shared dependency can serve."""
    t, limit, active = s.world[c.NOW], s.constants[c.DEPENDENCY_LIMIT], s.ints[c.ACTIVE_N]
    limited = active > limit and s.constants[c.DEPENDENCY_FROM] <= t < s.constants[c.DEPENDENCY_UNTIL]
    speed = (limit / active) ** (1.0 + s.constants[c.DEPENDENCY_COLLAPSE]) if limited else 1.0
    if speed == s.world[c.DEPENDENCY_SPEED]:
        return
    for j in range(s.ints[c.LIVE]):
        if s.pod_ints[s.live[j], c.BUSY] > 0:
            pass_time(s, s.live[j], t)
    s.world[c.DEPENDENCY_SPEED] = speed
    for j in range(s.ints[c.LIVE]):
        if s.pod_ints[s.live[j], c.BUSY] > 0:
            plan(s, s.live[j])


@inlined
def free_slot(s: State, p: int, k: int) -> None:
    """Remove run `k` from the pod."""
    last = s.pod_ints[p, c.BUSY] - 1
    s.pods[p, c.MEM] -= s.slot_mem[p, k]
    s.pod_ints[p, c.LANE_CALLS] -= s.slot_ints[p, k, c.IN_LANE]
    if s.slot_ints[p, k, c.POOLED] == 0:
        s.pod_ints[p, c.UNPOOLED] -= 1
    elif s.slot_ints[p, k, c.OUTCOME] != c.NOT_SENT:
        s.pod_ints[p, c.ENDED_SINCE_REFUSAL] += 1
        s.pods[p, c.CPU] -= s.cores[s.slot_ints[p, k, c.REQUEST]]
        s.pod_ints[p, c.ACTIVE] -= 1
        s.ints[c.ACTIVE_N] -= 1
    if k != last:
        for e in range(c.SLOT_TIMES):
            s.slot_times[p, k, e] = s.slot_times[p, last, e]
        for e in range(c.SLOT_INTS):
            s.slot_ints[p, k, e] = s.slot_ints[p, last, e]
        s.slot_mem[p, k] = s.slot_mem[p, last]
        s.slot_began[p, k] = s.slot_began[p, last]
    s.pod_ints[p, c.BUSY] = last
    s.ints[c.RUNNING_N] -= 1
    if s.pod_ints[p, c.STATUS] == c.DRAINING:
        s.ints[c.LEAVING_RUNS] -= 1
    if last == 0:
        s.pods[p, c.MEM], s.pods[p, c.CPU] = s.constants[c.MEM_BASE], 0.0


@compiled
def lose_runs(s: State, p: int, t: float) -> None:
    """Fail all runs of the pod."""
    while s.pod_ints[p, c.BUSY] > 0:
        k = s.pod_ints[p, c.BUSY] - 1
        r = s.slot_ints[p, k, c.REQUEST]
        s.world[c.LOST_SECONDS] += t - s.arrival[r] - s.wait[r]
        conclude(s, r, c.KILLED)
        free_slot(s, p, k)


@compiled
def remove_pod(s: State, p: int, t: float) -> None:
    """Remove the pod and stop billing it."""
    s.pod_ints[p, c.STATUS] = c.ABSENT
    s.world[c.BILLED] += t - s.pods[p, c.CREATED]
    j = 0
    while s.live[j] != p:
        j += 1
    s.ints[c.LIVE] -= 1
    for i in range(j, s.ints[c.LIVE]):
        s.live[i] = s.live[i + 1]
    s.ints[c.VERSION] += 1


@compiled
def _begin(s: State, p: int, t: float) -> None:
    s.pod_ints[p, c.STATUS] = c.STARTING
    s.pod_ints[p, c.BUSY] = 0
    s.pod_ints[p, c.UNCOUNTED] = 0
    s.pod_ints[p, c.REFUSALS] = 0
    s.pod_ints[p, c.TIMED_CALLS] = 0
    s.pod_ints[p, c.WAS_QUICK] = 0
    s.pod_ints[p, c.BUSY_SCRAPED] = UNKNOWN
    s.pod_ints[p, c.BUSY_BEFORE] = UNKNOWN
    s.pods[p, c.READY_AT] = t + s.start_up[s.ints[c.STARTS] % len(s.start_up)]
    s.ints[c.STARTS] += 1
    s.pods[p, c.NEXT] = s.pods[p, c.READY_AT]
    s.pods[p, c.MEM], s.pods[p, c.CPU] = s.constants[c.MEM_BASE], 0.0
    clear_cache(s, p)
    s.pods[p, c.SPEED] = 1.0
    reset_breaker(s, p)
    s.ints[c.VERSION] += 1


@compiled
def create_pod(s: State, t: float) -> int:
    """Create a pod that is not ready yet. Return its index, or -1 if the arrays are full."""
    p = 0
    while p < c.MAX_PODS and s.pod_ints[p, c.STATUS] != c.ABSENT:
        p += 1
    if p == c.MAX_PODS:
        return -1
    for n in range(c.POD_INTS):
        s.pod_ints[p, n] = 0
    s.pods[p, c.CREATED] = t
    s.pods[p, c.DEADLINE] = np.inf
    s.pod_ints[p, c.ORDINAL] = s.ints[c.CREATED_PODS]
    s.ints[c.CREATED_PODS] += 1
    s.pod_ints[p, c.POD_IMAGE] = s.ints[c.IMAGE]
    s.pods[p, c.POOL], s.pods[p, c.RESOURCE_SHARE] = s.constants[c.POOL_SIZE], s.constants[c.CONTENTION]
    s.pods[p, c.PACE] = s.constants[c.SLOW_POD_PACE] if pod_draw(s, p, 0) < s.constants[c.SLOW_POD_SHARE] else 1.0
    for n in range(c.POD_COUNTERS):
        s.counters[p, n] = 0.0
    _begin(s, p, t)
    s.live[s.ints[c.LIVE]] = p
    s.ints[c.LIVE] += 1
    return p


@compiled
def become_ready(s: State, p: int, t: float) -> None:
    """Mark the pod as ready."""
    s.pod_ints[p, c.STATUS] = c.READY
    s.pods[p, c.SEEN] = t
    s.pods[p, c.READY_AT] = t
    s.pods[p, c.CLOCK] = 0.0
    is_cold = t > 0 and s.constants[c.COLD_SECONDS] > 0  # The initial pods are warm.
    s.pods[p, c.WARMS_AT] = t + s.constants[c.COLD_SECONDS] if is_cold else np.inf
    s.pods[p, c.PROBE_AT] = t + PROBE_SECONDS if s.constants[c.HAS_PROBE] > 0 else np.inf
    reset_memory(s, p, t)
    drop_connections(s, p)
    s.ints[c.VERSION] += 1
    plan(s, p)


@compiled
def oom_kill(s: State, p: int, t: float) -> None:
    """OOM-kill the container. It restarts, unless the pod was already terminating."""
    s.ints[c.OOM_KILLS] += 1
    lose_runs(s, p, t)
    if s.pod_ints[p, c.STATUS] == c.DRAINING:
        remove_pod(s, p, t)
        return
    s.pod_ints[p, c.RESTARTS] += 1
    s.pods[p, c.KILLED_AT] = t
    for n in range(c.POD_COUNTERS):
        s.counters[p, n] = 0.0
        s.exported[p, n] = 0.0
    _begin(s, p, t)
