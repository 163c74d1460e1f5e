"""Scale the pods out and in, replace them in a rollout, and choose which ones to terminate."""

from __future__ import annotations

from math import ceil, floor

import numpy as np

from agentscaler_cli.simulate.engine import state as layout
from agentscaler_cli.simulate.engine.compiled import compiled
from agentscaler_cli.simulate.engine.kernel import reroute
from agentscaler_cli.simulate.engine.lifecycle import become_ready, create_pod, remove_pod
from agentscaler_cli.simulate.engine.routing import ready_pods
from agentscaler_cli.simulate.engine.state import State

IDLE_FIRST, NEWEST_FIRST, RANDOM = 0, 1, 2
MAX_SURGE, MAX_UNAVAILABLE = 0.25, 0.25
"""The defaults of a Deployment's rolling update."""


@compiled
def _rank(state: State, pod: int, mode: int) -> tuple[float, float]:
    """Rank a pod for scale-in, lowest first. As in Kubernetes, pods that are not ready go first."""
    if state.pod_ints[pod, layout.STATUS] == layout.STARTING:
        return -1.0, -state.pods[pod, layout.CREATED]
    if mode == IDLE_FIRST:
        return float(state.pod_ints[pod, layout.BUSY_BEFORE]), -state.pods[pod, layout.READY_AT]
    if mode == NEWEST_FIRST:
        return 0.0, -state.pods[pod, layout.READY_AT]
    return 0.0, float((state.pod_ints[pod, layout.ORDINAL] * 2654435761) % 4294967296)


@compiled
def _belongs(state: State, pod: int, old: bool) -> bool:
    """Return whether the pod is not terminating, and has an old image or the current one."""
    return bool(
        state.pod_ints[pod, layout.STATUS] != layout.DRAINING
        and (state.pod_ints[pod, layout.POD_IMAGE] != state.ints[layout.IMAGE]) == old
    )


@compiled
def count_pods(state: State, old: bool) -> int:
    """Count the pods of old images, or those of the current one, without terminating pods."""
    found = 0
    for position in range(state.ints[layout.LIVE]):
        found += _belongs(state, state.live[position], old)
    return found


@compiled
def _victim(state: State, mode: int, old: bool) -> int:
    """Return the next pod to terminate among those of old images, or among those of the current one."""
    victim = -1
    low = np.inf
    second = np.inf
    for position in range(state.ints[layout.LIVE]):
        pod = state.live[position]
        if not _belongs(state, pod, old):
            continue
        first, then = _rank(state, pod, mode)
        if first < low or (first == low and then < second):
            victim = pod
            low = first
            second = then
    return victim


@compiled
def _terminate(state: State, pod: int, now: float) -> None:
    """Let a pod drain. Runs that outlast the grace period are lost."""
    if state.pod_ints[pod, layout.STATUS] == layout.STARTING or state.pod_ints[pod, layout.BUSY] == 0:
        remove_pod(state, pod, now)
    else:
        state.pod_ints[pod, layout.STATUS] = layout.DRAINING
        state.ints[layout.LEAVING_RUNS] += state.pod_ints[pod, layout.BUSY]
        state.pods[pod, layout.DEADLINE] = now + state.constants[layout.GRACE]
        state.ints[layout.VERSION] += 1
    reroute(state, pod, now)


@compiled
def resize(state: State, wanted: int, mode: int) -> None:
    """Create or terminate pods, as far as a rolling update allows. Call it again when a pod of one becomes ready."""
    now = state.world[layout.NOW]
    state.ints[layout.WANTED] = wanted
    for _ in range(count_pods(state, False) - wanted):
        _terminate(state, _victim(state, mode, False), now)
    for _ in range(count_pods(state, True)):
        pod = _victim(state, mode, True)
        if state.pod_ints[pod, layout.STATUS] == layout.READY and ready_pods(state) <= wanted - floor(
            MAX_UNAVAILABLE * wanted
        ):
            break
        _terminate(state, pod, now)
    room = wanted + ceil(MAX_SURGE * wanted) - count_pods(state, True)
    for _ in range(min(wanted, room) - count_pods(state, False)):
        create_pod(state, now)


@compiled
def begin(state: State, pods: int, phase: float) -> None:
    """Create the initial pods, which are ready at once, and schedule the first scrape at `phase`."""
    for _ in range(pods):
        pod = create_pod(state, 0.0)
        state.ints[layout.STARTS] -= 1
        become_ready(state, pod, 0.0)
    state.ints[layout.WANTED] = pods
    state.world[layout.NEXT_SCRAPE] = phase
