"""The event loop: processes arrivals, queues, pods, setting changes and scrapes in the order of virtual time."""

from __future__ import annotations

import numpy as np

from agentscaler_cli.simulate.engine import state as c
from agentscaler_cli.simulate.engine.breaker import admits, breaker_state
from agentscaler_cli.simulate.engine.caches import shrink_cache
from agentscaler_cli.simulate.engine.cohorts import change_horizon, scrape_cohorts
from agentscaler_cli.simulate.engine.compiled import compiled, inlined
from agentscaler_cli.simulate.engine.lane import AS_RUN, TAKE_PLACE, WAIT, may_use_lane, runs_in, treatment
from agentscaler_cli.simulate.engine.lifecycle import conclude, pass_time, share_dependency
from agentscaler_cli.simulate.engine.memory import reported_memory
from agentscaler_cli.simulate.engine.overload import accepted_concurrency, queue_room
from agentscaler_cli.simulate.engine.pods import note_wait, outage_share, pod_event, start_request, start_run
from agentscaler_cli.simulate.engine.routing import NO_POD, REJECT, ready_pods, receiving_pod, route
from agentscaler_cli.simulate.engine.state import SHARED, State


@inlined
def push(s: State, q: int, r: int) -> None:
    """Insert a request into a queue by arrival time. A rerouted request can be older than those already queued."""
    before, after = -1, -1
    if s.queue_length[q] > 0:
        if s.arrival[s.queue_tail[q]] <= s.arrival[r]:
            before = s.queue_tail[q]
        else:
            after = s.queue_head[q]
            while s.arrival[after] <= s.arrival[r]:
                before, after = after, s.behind[after]
    s.behind[r] = after
    if before < 0:
        s.queue_head[q] = r
    else:
        s.behind[before] = r
    if after < 0:
        s.queue_tail[q] = r
    s.queue_length[q] += 1
    s.ints[c.QUEUED_N] += q < c.LANE_QUEUES


@inlined
def pop(s: State, q: int) -> int:
    """Remove and return the first request of a queue."""
    r = s.queue_head[q]
    s.queue_head[q] = s.behind[r]
    s.queue_length[q] -= 1
    s.ints[c.QUEUED_N] -= q < c.LANE_QUEUES
    return int(r)


@compiled
def refuse(s: State, r: int, t: float) -> None:
    """Reject a request because of an open circuit breaker."""
    s.queue_counters[c.REJECTED_BREAKER] += 1
    if outage_share(s, t) == 0.0:
        s.ints[c.HEALTHY_REFUSALS] += 1
    if t > s.arrival[r]:
        note_wait(s, t - s.arrival[r])
    conclude(s, r, c.REFUSED)


@compiled
def overflow(s: State, r: int) -> None:
    """Reject a request because the queue is full."""
    s.queue_counters[c.REJECTED] += 1
    conclude(s, r, c.REFUSED)


@compiled
def give_up(s: State, q: int, t: float) -> None:
    """Time out the first request of a queue."""
    r = pop(s, q)
    s.wait[r] = t - s.arrival[r]
    note_wait(s, t - s.arrival[r])
    conclude(s, r, c.TIMED_OUT)


@compiled
def serve_own(s: State, p: int, t: float) -> None:
    """Start requests from a pod's own queue while it has free workers."""
    while s.queue_length[p] > 0 and s.pod_ints[p, c.STATUS] == c.READY:
        if runs_in(s, p) >= s.ints[c.WORKERS]:
            return
        r = pop(s, p)
        if admits(s, p, t):
            start_run(s, p, r, t)
        else:
            refuse(s, r, t)
    while s.queue_length[p] > 0 and s.pod_ints[p, c.STATUS] != c.READY:
        push(s, SHARED, pop(s, p))  # The pod was killed, and its clients retry.


@compiled
def serve(s: State, t: float) -> None:
    """Route the requests in the shared queue to pods, until no pod can take one."""
    while s.queue_length[SHARED] > 0:
        p = route(s, s.queue_head[SHARED], t)
        if p == NO_POD:
            return
        r = pop(s, SHARED)
        if p == REJECT:
            refuse(s, r, t)
        elif runs_in(s, p) < s.ints[c.WORKERS]:
            start_run(s, p, r, t)
        elif s.queue_length[p] < s.constants[c.QUEUE_SIZE] or s.queue_length[p] < queue_room(s, ready_pods(s), t):
            push(s, p, r)
        else:
            overflow(s, r)


@inlined
def submit(s: State, r: int, t: float) -> None:
    """Start or queue request `r` as a run, unless the queue is full."""
    queued, size = s.queue_length[SHARED], s.constants[c.QUEUE_SIZE]
    if queued >= size and queued >= queue_room(s, ready_pods(s), t) * ready_pods(s):
        overflow(s, r)
        return
    push(s, SHARED, r)
    serve(s, t)


@compiled
def serve_lane(s: State, p: int, t: float) -> None:
    """Pass on the quick calls that have reached pod `p`, until one has to wait for a place."""
    q = c.LANE_QUEUES + p
    while s.queue_length[q] > 0:
        how = treatment(s, p, t) if s.pod_ints[p, c.STATUS] == c.READY and admits(s, p, t) else AS_RUN
        if t - s.arrival[s.queue_head[q]] > s.constants[c.GIVE_UP_AFTER]:
            give_up(s, q, t)
        elif how == WAIT:
            return
        elif how == AS_RUN:
            submit(s, pop(s, q), t)
        else:
            start_request(s, p, pop(s, q), t, how == TAKE_PLACE)


@compiled
def reroute(s: State, p: int, t: float) -> None:
    """Move the queue of a pod that no longer accepts runs to other pods."""
    while s.queue_length[p] > 0:
        push(s, SHARED, pop(s, p))
    serve(s, t)


@inlined
def _exported_runs(s: State, p: int) -> int:
    """Return the value of the pod's in-flight gauge."""
    if s.constants[c.HIDES_WAIT] > 0:
        return int(s.pod_ints[p, c.ACTIVE] + s.pod_ints[p, c.UNPOOLED])
    return runs_in(s, p)


@compiled
def scrape(s: State, t: float) -> None:
    """Record what Prometheus reads from all pods that have started."""
    here = s.ints[c.SCRAPES] % s.rows.shape[0]
    before = (s.ints[c.SCRAPES] - 1) % s.rows.shape[0]
    row = s.rows[here]
    busy, serving, fullest, worst, memory, cache = 0.0, 0.0, 0.0, 0.0, 0.0, 0.0
    pods, serving_pods, state, accepted = 0, 0, 0, np.inf
    for j in range(s.ints[c.LIVE]):
        p = s.live[j]
        if s.pod_ints[p, c.STATUS] == c.STARTING:
            continue
        pass_time(s, p, t)
        scrape_cohorts(s, p, t)
        runs = _exported_runs(s, p)
        pods += 1
        busy += runs
        if s.pod_ints[p, c.STATUS] == c.READY:
            serving += runs
            serving_pods += 1
        fullest = max(fullest, runs)
        held = reported_memory(s, p)
        memory += held
        worst = max(worst, held)
        cache = max(cache, s.pods[p, c.CACHE_MB])
        state = max(state, breaker_state(s, p, t))
        accepted = min(accepted, accepted_concurrency(s, p, t))
        seen = s.pod_ints[p, c.EXPORTED] == 1
        for n in range(c.POD_COUNTERS):
            if seen:
                s.totals[n] += s.counters[p, n] - s.exported[p, n]
            s.exported[p, n] = s.counters[p, n]
        s.pod_ints[p, c.EXPORTED] = 1
        s.pod_ints[p, c.BUSY_BEFORE] = s.pod_ints[p, c.BUSY_SCRAPED]
        s.pod_ints[p, c.BUSY_SCRAPED] = runs
    row[0], row[1], row[2], row[3], row[4] = busy, serving, fullest, s.ints[c.QUEUED_N], pods
    row[5], row[6], row[7] = worst, memory / pods if pods > 0 else 0.0, s.ints[c.WORKERS]
    row[8], row[9], row[10], row[11] = state, cache, s.ints[c.LIVE], serving_pods
    row[12] = accepted if accepted < np.inf else 0.0
    for n in range(c.N_GAUGES):
        row[c.N_GAUGES + n] = row[n] + (s.rows[before, c.N_GAUGES + n] if s.ints[c.SCRAPES] > 0 else 0.0)
    for n in range(c.POD_COUNTERS):
        row[c.POD_PART + n] = s.totals[n]
    for n in range(c.QUEUE_COUNTERS):
        row[c.QUEUE_PART + n] = s.queue_counters[n]
    s.ints[c.SCRAPES] += 1
    s.world[c.NEXT_SCRAPE] += s.constants[c.SCRAPE_EVERY]


@compiled
def apply_settings(s: State, t: float) -> None:
    """Apply the pending settings to all pods."""
    s.world[c.SETTINGS_AT] = np.inf
    s.ints[c.WORKERS] = s.ints[c.NEW_WORKERS]
    s.ints[c.PREFERRED_RUNS] = s.ints[c.NEW_PREFERRED_RUNS]
    s.ints[c.TRIAL_RUNS] = s.ints[c.NEW_TRIAL_RUNS]
    change_horizon(s, t)
    for n in range(c.BREAKER_FIELDS):
        s.breaker[n] = s.new_breaker[n]
    s.world[c.CACHE_LIMIT_MB] = s.world[c.NEW_CACHE_MB]
    for j in range(s.ints[c.LIVE] - 1, -1, -1):
        p = s.live[j]
        if s.pod_ints[p, c.STATUS] != c.STARTING:
            shrink_cache(s, p)
            serve_own(s, p, t)
    serve(s, t)


@inlined
def arrive(s: State, t: float) -> None:
    """Process the arrival of the next request."""
    r = s.ints[c.ARRIVED]
    s.ints[c.ARRIVED] += 1
    p = receiving_pod(s, r, t) if may_use_lane(s, r) else NO_POD
    if p < 0:
        submit(s, r, t)
    else:
        push(s, c.LANE_QUEUES + p, r)
        serve_lane(s, p, t)


@inlined
def _next_pod(s: State) -> tuple[float, int]:
    """Return the time of the next pod event, and the pod."""
    at, pod = np.inf, -1
    for j in range(s.ints[c.LIVE]):
        p = s.live[j]
        due = min(s.pods[p, c.NEXT], s.pods[p, c.DEADLINE])
        if due < at:
            at, pod = due, p
    return at, pod


@inlined
def _next_give_up(s: State) -> tuple[float, int]:
    """Return the time of the next queue timeout, and the queue."""
    if s.ints[c.QUEUED_N] == 0:
        return np.inf, SHARED
    at, queue = np.inf, SHARED
    if s.queue_length[SHARED] > 0:
        at = s.arrival[s.queue_head[SHARED]]
    if s.constants[c.ROUTING] != c.ROUTE_SHARED:
        for j in range(s.ints[c.LIVE]):
            p = s.live[j]
            if s.queue_length[p] > 0 and s.arrival[s.queue_head[p]] < at:
                at, queue = s.arrival[s.queue_head[p]], p
    return max(at + s.constants[c.GIVE_UP_AFTER], s.world[c.NOW]), queue


@inlined
def _on_pod_event(s: State, p: int, t: float) -> None:
    """Process a pod event, and give the capacity that it frees to queued requests."""
    pod_event(s, p, t)
    if s.pod_ints[p, c.STATUS] != c.READY and s.queue_length[p] > 0:
        reroute(s, p, t)
    if s.ints[c.QUEUED_N] > 0:
        serve_own(s, p, t)
        serve(s, t)
    if s.queue_length[c.LANE_QUEUES + p] > 0:
        serve_lane(s, p, t)


@compiled
def _on_timer(s: State, t: float) -> None:
    """Process a timer: pending settings, a scrape, or the per-second statistics."""
    if t == s.world[c.SETTINGS_AT]:
        apply_settings(s, t)
    elif t == s.world[c.NEXT_SCRAPE]:
        scrape(s, t)
    else:
        s.seconds[s.ints[c.SECONDS_LIVE] % c.SECONDS_KEPT] = s.world[c.INTEGRAL]
        s.ints[c.SECONDS_LIVE] += 1
        s.world[c.NEXT_SECOND] += 1.0


@inlined
def _in_system(s: State) -> int:
    """Count the requests that Knative's activator and the proxies of ready pods see, without draining pods."""
    return int(s.ints[c.RUNNING_N] - s.ints[c.LEAVING_RUNS] + s.ints[c.QUEUED_N])


@compiled
def advance(s: State, until: float) -> None:
    """Run the simulation up to the given time."""
    while True:
        if s.constants[c.DEPENDENCY_LIMIT] < np.inf:
            share_dependency(s)
        pod_at, pod = _next_pod(s)
        queue_at, queue = _next_give_up(s)
        clock_at = min(s.world[c.SETTINGS_AT], s.world[c.NEXT_SCRAPE], s.world[c.NEXT_SECOND])
        request = s.ints[c.ARRIVED]
        arrival_at = s.arrival[request] if request < len(s.arrival) else np.inf
        t = min(pod_at, queue_at, clock_at, arrival_at)
        now = min(t, until)
        s.world[c.INTEGRAL] += (now - s.world[c.NOW]) * _in_system(s)
        s.world[c.NOW] = now
        if t > until:
            return
        if t == pod_at:
            _on_pod_event(s, pod, t)
        elif t == clock_at:
            _on_timer(s, t)
        elif t == queue_at:
            give_up(s, queue, t)
        else:
            arrive(s, t)
