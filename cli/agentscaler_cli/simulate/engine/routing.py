"""Load balancing: which pod receives a run."""

from __future__ import annotations

import numpy as np

from agentscaler_cli.simulate.engine import state as layout
from agentscaler_cli.simulate.engine.breaker import admits
from agentscaler_cli.simulate.engine.caches import is_cached
from agentscaler_cli.simulate.engine.compiled import compiled
from agentscaler_cli.simulate.engine.draws import next_draw, pod_draw, request_draw
from agentscaler_cli.simulate.engine.lane import runs_in
from agentscaler_cli.simulate.engine.state import State

NO_POD, REJECT = -1, -2
"""Results of `route` that are not pods: the run has to wait, or a circuit breaker rejects it."""


@compiled
def _least_loaded(state: State, now: float, queued: bool) -> int:
    """Return the least loaded pod that can start a run now. With `queued`, a pod without a free worker qualifies."""
    best = NO_POD
    lowest = np.inf
    ready = False
    admitting = False
    for position in range(state.ints[layout.LIVE]):
        pod = state.live[position]
        if state.pod_ints[pod, layout.STATUS] != layout.READY:
            continue
        ready = True
        if not admits(state, pod, now):
            continue
        admitting = True
        load = runs_in(state, pod) + (state.queue_length[pod] if queued else 0)
        if load < lowest and (queued or load < state.ints[layout.WORKERS]):
            best = pod
            lowest = load
    return REJECT if best == NO_POD and ready and not admitting else best


@compiled
def ready_pods(state: State) -> int:
    """Count the pods that receive runs."""
    ready = 0
    for position in range(state.ints[layout.LIVE]):
        ready += state.pod_ints[state.live[position], layout.STATUS] == layout.READY
    return ready


@compiled
def _random_ready(state: State, uniform: float) -> int:
    """Return the ready pod that a uniform draw selects."""
    skip = int(uniform * ready_pods(state))
    for position in range(state.ints[layout.LIVE]):
        if state.pod_ints[state.live[position], layout.STATUS] == layout.READY:
            if skip == 0:
                return int(state.live[position])
            skip -= 1
    return NO_POD


@compiled
def _scout(state: State, now: float) -> int:
    """Return the ready pod that tries a higher concurrency. It is drawn again in each horizon."""
    turn = 1 + int(now / state.world[layout.HORIZON])
    scout = NO_POD
    highest = -1.0
    for position in range(state.ints[layout.LIVE]):
        pod = state.live[position]
        if state.pod_ints[pod, layout.STATUS] == layout.READY and pod_draw(state, pod, turn) > highest:
            scout = pod
            highest = pod_draw(state, pod, turn)
    return scout


@compiled
def _among_peers(state: State, least: int, request: int, now: float) -> int:
    """Return the pod that starts the request: the scout, the random pod that receives it, or the least loaded one."""
    pod = _random_ready(state, request_draw(state, request))
    runs = runs_in(state, pod)
    preferred = state.ints[layout.PREFERRED_RUNS]
    full = runs >= state.ints[layout.WORKERS] or not admits(state, pod, now)
    chosen = least if full or runs_in(state, least) < preferred <= runs else pod
    if state.ints[layout.TRIAL_RUNS] > 0 and now == state.arrival[request]:
        scout = _scout(state, now)
        if runs_in(state, scout) < min(state.ints[layout.TRIAL_RUNS], state.ints[layout.WORKERS]) and admits(
            state, scout, now
        ):
            chosen = scout
    if chosen != pod:
        state.counters[chosen, layout.SHARED_RUNS] += 1
    return chosen


@compiled
def _connection(state: State, request: int) -> int:
    """Return the keep-alive connection that carries the request."""
    return int(request_draw(state, request) * len(state.connections))


@compiled
def _connected_pod(state: State, request: int) -> int:
    """Return the pod at the other end of the request's connection, reconnecting if that pod is no longer ready."""
    connection = _connection(state, request)
    pod = state.connections[connection]
    if pod == NO_POD or state.pod_ints[pod, layout.STATUS] != layout.READY:
        state.connections[connection] = _random_ready(state, next_draw(state))
    return int(state.connections[connection])


@compiled
def close_if_queued(state: State, pod: int, request: int) -> None:
    """Answer the request with `Connection: close` if the gate of the pod has a queue and is configured to do so."""
    if (
        state.constants[layout.CLOSE_WHEN_QUEUED] > 0
        and state.queue_length[pod] > 0
        and state.connections[_connection(state, request)] == pod
    ):
        state.connections[_connection(state, request)] = NO_POD


@compiled
def drop_connections(state: State, pod: int) -> None:
    """Drop the connections to an earlier container that had the index of this pod."""
    for connection in range(len(state.connections)):
        if state.connections[connection] == pod:
            state.connections[connection] = NO_POD


@compiled
def _session_pod(state: State, default: int, request: int, now: float) -> int:
    """Return the pod that caches the request's session if it has a free worker, and `default` otherwise."""
    for position in range(state.ints[layout.LIVE]):
        pod = state.live[position]
        free = state.pod_ints[pod, layout.STATUS] == layout.READY and runs_in(state, pod) < state.ints[layout.WORKERS]
        if free and is_cached(state, pod, request) and admits(state, pod, now):
            return int(pod)
    return default


@compiled
def receiving_pod(state: State, request: int, now: float) -> int:
    """Return the pod whose gate receives the request from the load balancer, `NO_POD` or `REJECT`."""
    if state.constants[layout.ROUTING] == layout.ROUTE_LEAST_LOADED:
        return _least_loaded(state, now, True)
    return (
        _connected_pod(state, request)
        if state.constants[layout.ROUTING] == layout.ROUTE_PINNED
        else _random_ready(state, request_draw(state, request))
    )


@compiled
def route(state: State, request: int, now: float) -> int:
    """Return the pod for the request, `NO_POD` or `REJECT`."""
    routing = state.constants[layout.ROUTING]
    if routing <= layout.ROUTE_LEAST_LOADED:
        pod = _least_loaded(state, now, routing == layout.ROUTE_LEAST_LOADED)
        if pod >= 0 and state.constants[layout.PEERS] > 0:
            pod = _among_peers(state, pod, request, now)
    else:
        pod = receiving_pod(state, request, now)
        # A Service does not know about circuit breakers, so it does not try another pod.
        if pod != NO_POD and not admits(state, pod, now):
            pod = REJECT
    return _session_pod(state, pod, request, now) if pod >= 0 and state.constants[layout.STICKY] > 0 else pod
