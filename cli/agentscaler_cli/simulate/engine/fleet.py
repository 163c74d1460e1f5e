"""Scale the pods out and in, replace them in a rollout, and choose which ones to terminate."""

from __future__ import annotations

from math import ceil, floor

import numpy as np

from agentscaler_cli.simulate.engine import state as c
from agentscaler_cli.simulate.engine.compiled import compiled
from agentscaler_cli.simulate.engine.kernel import reroute
from agentscaler_cli.simulate.engine.lifecycle import become_ready, create_pod, remove_pod
from agentscaler_cli.simulate.engine.routing import ready_pods
from agentscaler_cli.simulate.engine.state import State

IDLE_FIRST, NEWEST_FIRST, RANDOM = 0, 1, 2
MAX_SURGE, MAX_UNAVAILABLE = 0.25, 0.25
"""The defaults of a Deployment's rolling update."""


@compiled
def _rank(s: State, p: int, mode: int) -> tuple[float, float]:
    """Rank a pod for scale-in, lowest first. As in Kubernetes, pods that are not ready go first."""
    if s.pod_ints[p, c.STATUS] == c.STARTING:
        return -1.0, -s.pods[p, c.CREATED]
    if mode == IDLE_FIRST:
        return float(s.pod_ints[p, c.BUSY_BEFORE]), -s.pods[p, c.READY_AT]
    if mode == NEWEST_FIRST:
        return 0.0, -s.pods[p, c.READY_AT]
    return 0.0, float((s.pod_ints[p, c.ORDINAL] * 2654435761) % 4294967296)


@compiled
def _belongs(s: State, p: int, old: bool) -> bool:
    """Return whether the pod is not terminating, and has an old image or the current one."""
    return bool(s.pod_ints[p, c.STATUS] != c.DRAINING and (s.pod_ints[p, c.POD_IMAGE] != s.ints[c.IMAGE]) == old)


@compiled
def count_pods(s: State, old: bool) -> int:
    """Count the pods of old images, or those of the current one, without terminating pods."""
    found = 0
    for j in range(s.ints[c.LIVE]):
        found += _belongs(s, s.live[j], old)
    return found


@compiled
def _victim(s: State, mode: int, old: bool) -> int:
    """Return the next pod to terminate among those of old images, or among those of the current one."""
    victim, low, second = -1, np.inf, np.inf
    for j in range(s.ints[c.LIVE]):
        p = s.live[j]
        if not _belongs(s, p, old):
            continue
        first, then = _rank(s, p, mode)
        if first < low or (first == low and then < second):
            victim, low, second = p, first, then
    return victim


@compiled
def _terminate(s: State, p: int, t: float) -> None:
    """Let a pod drain. Runs that outlast the grace period are lost."""
    if s.pod_ints[p, c.STATUS] == c.STARTING or s.pod_ints[p, c.BUSY] == 0:
        remove_pod(s, p, t)
    else:
        s.pod_ints[p, c.STATUS] = c.DRAINING
        s.ints[c.LEAVING_RUNS] += s.pod_ints[p, c.BUSY]
        s.pods[p, c.DEADLINE] = t + s.constants[c.GRACE]
        s.ints[c.VERSION] += 1
    reroute(s, p, t)


@compiled
def resize(s: State, wanted: int, mode: int) -> None:
    """Create or terminate pods, as far as a rolling update allows. Call it again when a pod of one becomes ready."""
    t = s.world[c.NOW]
    s.ints[c.WANTED] = wanted
    for _ in range(count_pods(s, False) - wanted):
        _terminate(s, _victim(s, mode, False), t)
    for _ in range(count_pods(s, True)):
        p = _victim(s, mode, True)
        if s.pod_ints[p, c.STATUS] == c.READY and ready_pods(s) <= wanted - floor(MAX_UNAVAILABLE * wanted):
            break
        _terminate(s, p, t)
    room = wanted + ceil(MAX_SURGE * wanted) - count_pods(s, True)
    for _ in range(min(wanted, room) - count_pods(s, False)):
        create_pod(s, t)


@compiled
def begin(s: State, pods: int, phase: float) -> None:
    """Create the initial pods, which are ready at once, and schedule the first scrape at `phase`."""
    for _ in range(pods):
        p = create_pod(s, 0.0)
        s.ints[c.STARTS] -= 1
        become_ready(s, p, 0.0)
    s.ints[c.WANTED] = pods
    s.world[c.NEXT_SCRAPE] = phase
