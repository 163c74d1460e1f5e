"""Load balancing: which pod receives a run."""

from __future__ import annotations

import numpy as np

from agentscaler_cli.simulate.engine import state as c
from agentscaler_cli.simulate.engine.breaker import admits
from agentscaler_cli.simulate.engine.caches import holds
from agentscaler_cli.simulate.engine.compiled import compiled, inlined
from agentscaler_cli.simulate.engine.draws import next_draw, pod_draw, request_draw
from agentscaler_cli.simulate.engine.lane import runs_in
from agentscaler_cli.simulate.engine.state import State

NO_POD, REJECT = -1, -2
"""Results of `route` that are not pods: the run has to wait, or a circuit breaker rejects it."""


@inlined
def _least_loaded(s: State, t: float, queued: bool) -> int:
    """Return the least loaded pod that can start a run now. With `queued`, a pod without a free worker qualifies."""
    best, lowest, ready, admitting = NO_POD, np.inf, False, False
    for j in range(s.ints[c.LIVE]):
        p = s.live[j]
        if s.pod_ints[p, c.STATUS] != c.READY:
            continue
        ready = True
        if not admits(s, p, t):
            continue
        admitting = True
        load = runs_in(s, p) + (s.queue_length[p] if queued else 0)
        if load < lowest and (queued or load < s.ints[c.WORKERS]):
            best, lowest = p, load
    return REJECT if best == NO_POD and ready and not admitting else best


@inlined
def ready_pods(s: State) -> int:
    """Count the pods that receive runs."""
    ready = 0
    for j in range(s.ints[c.LIVE]):
        ready += s.pod_ints[s.live[j], c.STATUS] == c.READY
    return ready


@inlined
def _random_ready(s: State, uniform: float) -> int:
    """Return the ready pod that a uniform draw selects."""
    skip = int(uniform * ready_pods(s))
    for j in range(s.ints[c.LIVE]):
        if s.pod_ints[s.live[j], c.STATUS] == c.READY:
            if skip == 0:
                return int(s.live[j])
            skip -= 1
    return NO_POD


@inlined
def _scout(s: State, t: float) -> int:
    """Return the ready pod that tries a higher concurrency. It is drawn again in each horizon."""
    turn, scout, highest = 1 + int(t / s.world[c.HORIZON]), NO_POD, -1.0
    for j in range(s.ints[c.LIVE]):
        p = s.live[j]
        if s.pod_ints[p, c.STATUS] == c.READY and pod_draw(s, p, turn) > highest:
            scout, highest = p, pod_draw(s, p, turn)
    return scout


@compiled
def _among_peers(s: State, least: int, r: int, t: float) -> int:
    """Return the pod that starts request `r`: the scout, the random pod that receives it, or the least loaded one."""
    p = _random_ready(s, request_draw(s, r))
    runs, preferred = runs_in(s, p), s.ints[c.PREFERRED_RUNS]
    full = runs >= s.ints[c.WORKERS] or not admits(s, p, t)
    chosen = least if full or runs_in(s, least) < preferred <= runs else p
    if s.ints[c.TRIAL_RUNS] > 0 and t == s.arrival[r]:
        scout = _scout(s, t)
        if runs_in(s, scout) < min(s.ints[c.TRIAL_RUNS], s.ints[c.WORKERS]) and admits(s, scout, t):
            chosen = scout
    if chosen != p:
        s.counters[chosen, c.SHARED_RUNS] += 1
    return chosen


@inlined
def _connection(s: State, r: int) -> int:
    """Return the keep-alive connection that carries request `r`."""
    return int(request_draw(s, r) * len(s.connections))


@compiled
def _connected_pod(s: State, r: int) -> int:
    """Return the pod at the other end of the request's connection, reconnecting if that pod is no longer ready."""
    connection = _connection(s, r)
    p = s.connections[connection]
    if p == NO_POD or s.pod_ints[p, c.STATUS] != c.READY:
        s.connections[connection] = _random_ready(s, next_draw(s))
    return int(s.connections[connection])


@inlined
def close_if_queued(s: State, p: int, r: int) -> None:
    """Answer request `r` with `Connection: close` if the gate of pod `p` has a queue and is configured to do so."""
    if s.constants[c.CLOSE_WHEN_QUEUED] > 0 and s.queue_length[p] > 0 and s.connections[_connection(s, r)] == p:
        s.connections[_connection(s, r)] = NO_POD


@compiled
def drop_connections(s: State, p: int) -> None:
    """Drop the connections to an earlier container that had the index `p`."""
    for connection in range(len(s.connections)):
        if s.connections[connection] == p:
            s.connections[connection] = NO_POD


@compiled
def _session_pod(s: State, default: int, r: int, t: float) -> int:
    """Return the pod that caches the request's session if it has a free worker, and `default` otherwise."""
    for j in range(s.ints[c.LIVE]):
        p = s.live[j]
        free = s.pod_ints[p, c.STATUS] == c.READY and runs_in(s, p) < s.ints[c.WORKERS]
        if free and holds(s, p, r) and admits(s, p, t):
            return int(p)
    return default


@inlined
def receiving_pod(s: State, r: int, t: float) -> int:
    """Return the pod whose gate receives request `r` from the load balancer, `NO_POD` or `REJECT`."""
    if s.constants[c.ROUTING] == c.ROUTE_LEAST_LOADED:
        return _least_loaded(s, t, True)
    return _connected_pod(s, r) if s.constants[c.ROUTING] == c.ROUTE_PINNED else _random_ready(s, request_draw(s, r))


@inlined
def route(s: State, r: int, t: float) -> int:
    """Return the pod for request `r`, `NO_POD` or `REJECT`."""
    routing = s.constants[c.ROUTING]
    if routing <= c.ROUTE_LEAST_LOADED:
        p = _least_loaded(s, t, routing == c.ROUTE_LEAST_LOADED)
        if p >= 0 and s.constants[c.PEERS] > 0:
            p = _among_peers(s, p, r, t)
    else:
        p = receiving_pod(s, r, t)
        # A Service does not know about circuit breakers, so it does not try another pod.
        if p != NO_POD and not admits(s, p, t):
            p = REJECT
    return _session_pod(s, p, r, t) if p >= 0 and s.constants[c.STICKY] > 0 else p
