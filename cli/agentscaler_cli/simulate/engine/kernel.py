"""The event loop: processes arrivals, queues, pods, setting changes and scrapes in the order of virtual time."""

from __future__ import annotations

import numpy as np

from agentscaler_cli.simulate.engine import state as layout
from agentscaler_cli.simulate.engine.breaker import admits, breaker_state
from agentscaler_cli.simulate.engine.caches import shrink_cache
from agentscaler_cli.simulate.engine.cohorts import change_horizon, scrape_cohorts
from agentscaler_cli.simulate.engine.compiled import compiled
from agentscaler_cli.simulate.engine.lane import AS_RUN, TAKE_PLACE, WAIT, may_use_lane, runs_in, treatment
from agentscaler_cli.simulate.engine.lifecycle import conclude, pass_time, share_dependency
from agentscaler_cli.simulate.engine.memory import reported_memory
from agentscaler_cli.simulate.engine.overload import accepted_concurrency, queue_room
from agentscaler_cli.simulate.engine.pods import note_wait, outage_share, pod_event, start_request, start_run
from agentscaler_cli.simulate.engine.routing import NO_POD, REJECT, ready_pods, receiving_pod, route
from agentscaler_cli.simulate.engine.state import SHARED, State


@compiled
def push(state: State, queue: int, request: int) -> None:
    """Insert a request into a queue by arrival time. A rerouted request can be older than those already queued."""
    before = -1
    after = -1
    if state.queue_length[queue] > 0:
        if state.arrival[state.queue_tail[queue]] <= state.arrival[request]:
            before = state.queue_tail[queue]
        else:
            after = state.queue_head[queue]
            while state.arrival[after] <= state.arrival[request]:
                before = after
                after = state.behind[after]
    state.behind[request] = after
    if before < 0:
        state.queue_head[queue] = request
    else:
        state.behind[before] = request
    if after < 0:
        state.queue_tail[queue] = request
    state.queue_length[queue] += 1
    state.ints[layout.QUEUED_N] += queue < layout.LANE_QUEUES


@compiled
def pop(state: State, queue: int) -> int:
    """Remove and return the first request of a queue."""
    request = state.queue_head[queue]
    state.queue_head[queue] = state.behind[request]
    state.queue_length[queue] -= 1
    state.ints[layout.QUEUED_N] -= queue < layout.LANE_QUEUES
    return int(request)


@compiled
def _reject(state: State, request: int, now: float) -> None:
    """End a request without a run. A request that was queued has counted as an arrival, so its wait is recorded."""
    if now > state.arrival[request]:
        note_wait(state, now - state.arrival[request])
    conclude(state, request, layout.REFUSED)


@compiled
def refuse(state: State, request: int, now: float) -> None:
    """Reject a request because of an open circuit breaker."""
    state.queue_counters[layout.REJECTED_BREAKER] += 1
    if outage_share(state, now) == 0.0:
        state.ints[layout.HEALTHY_REFUSALS] += 1
    _reject(state, request, now)


@compiled
def overflow(state: State, request: int, now: float) -> None:
    """Reject a request because the queue is full."""
    state.queue_counters[layout.REJECTED] += 1
    _reject(state, request, now)


@compiled
def give_up(state: State, queue: int, now: float) -> None:
    """Time out the first request of a queue."""
    request = pop(state, queue)
    state.wait[request] = now - state.arrival[request]
    note_wait(state, now - state.arrival[request])
    conclude(state, request, layout.TIMED_OUT)


@compiled
def serve_own(state: State, pod: int, now: float) -> None:
    """Start requests from a pod's own queue while it has free workers."""
    while state.queue_length[pod] > 0 and state.pod_ints[pod, layout.STATUS] == layout.READY:
        if runs_in(state, pod) >= state.ints[layout.WORKERS]:
            return
        request = pop(state, pod)
        if admits(state, pod, now):
            start_run(state, pod, request, now)
        else:
            refuse(state, request, now)
    while state.queue_length[pod] > 0 and state.pod_ints[pod, layout.STATUS] != layout.READY:
        push(state, SHARED, pop(state, pod))  # The pod was killed, and its clients retry.


@compiled
def serve(state: State, now: float) -> None:
    """Route the requests in the shared queue to pods, until no pod can take one."""
    while state.queue_length[SHARED] > 0:
        pod = route(state, state.queue_head[SHARED], now)
        if pod == NO_POD:
            return
        request = pop(state, SHARED)
        if pod == REJECT:
            refuse(state, request, now)
        elif runs_in(state, pod) < state.ints[layout.WORKERS]:
            start_run(state, pod, request, now)
        elif state.queue_length[pod] < state.constants[layout.QUEUE_SIZE] or state.queue_length[pod] < queue_room(
            state, ready_pods(state), now
        ):
            push(state, pod, request)
        else:
            overflow(state, request, now)


@compiled
def submit(state: State, request: int, now: float) -> None:
    """Start or queue the request as a run, unless the queue is full."""
    queued = state.queue_length[SHARED]
    size = state.constants[layout.QUEUE_SIZE]
    if queued >= size and queued >= queue_room(state, ready_pods(state), now) * ready_pods(state):
        overflow(state, request, now)
        return
    push(state, SHARED, request)
    serve(state, now)


@compiled
def serve_lane(state: State, pod: int, now: float) -> None:
    """Pass on the quick calls that have reached the pod, until one has to wait for a place."""
    queue = layout.LANE_QUEUES + pod
    while state.queue_length[queue] > 0:
        how = (
            treatment(state, pod, now)
            if state.pod_ints[pod, layout.STATUS] == layout.READY and admits(state, pod, now)
            else AS_RUN
        )
        if now - state.arrival[state.queue_head[queue]] > state.constants[layout.GIVE_UP_AFTER]:
            give_up(state, queue, now)
        elif how == WAIT:
            return
        elif how == AS_RUN:
            submit(state, pop(state, queue), now)
        else:
            start_request(state, pod, pop(state, queue), now, how == TAKE_PLACE)


@compiled
def reroute(state: State, pod: int, now: float) -> None:
    """Move the queue of a pod that no longer accepts runs to other pods."""
    while state.queue_length[pod] > 0:
        push(state, SHARED, pop(state, pod))
    serve(state, now)


@compiled
def _exported_runs(state: State, pod: int) -> int:
    """Return the value of the pod's in-flight gauge."""
    if state.constants[layout.HIDES_WAIT] > 0:
        return int(state.pod_ints[pod, layout.ACTIVE] + state.pod_ints[pod, layout.UNPOOLED])
    return runs_in(state, pod)


@compiled
def _scrape_counters(state: State, pod: int) -> None:
    """Add the increase of a pod's counters to the totals. Its first scrape shows no increase."""
    seen = state.pod_ints[pod, layout.EXPORTED] == 1
    for column in range(layout.POD_COUNTERS):
        if seen:
            state.totals[column] += state.counters[pod, column] - state.exported[pod, column]
        state.exported[pod, column] = state.counters[pod, column]
    state.pod_ints[pod, layout.EXPORTED] = 1


@compiled
def _complete_row(state: State, here: int) -> None:
    """Write the running sums of the gauges, and the counters, into the row of this scrape."""
    before = (state.ints[layout.SCRAPES] - 1) % state.rows.shape[0]
    row = state.rows[here]
    for column in range(layout.N_GAUGES):
        row[layout.N_GAUGES + column] = row[column] + (
            state.rows[before, layout.N_GAUGES + column] if state.ints[layout.SCRAPES] > 0 else 0.0
        )
    for column in range(layout.POD_COUNTERS):
        row[layout.POD_PART + column] = state.totals[column]
    for column in range(layout.QUEUE_COUNTERS):
        row[layout.QUEUE_PART + column] = state.queue_counters[column]


@compiled
def scrape(state: State, now: float) -> None:
    """Record what Prometheus reads from all pods that have started."""
    here = state.ints[layout.SCRAPES] % state.rows.shape[0]
    row = state.rows[here]
    busy = 0.0
    serving = 0.0
    fullest = 0.0
    worst = 0.0
    memory = 0.0
    cache = 0.0
    pods = 0
    serving_pods = 0
    worst_breaker = 0
    accepted = np.inf
    for position in range(state.ints[layout.LIVE]):
        pod = state.live[position]
        if state.pod_ints[pod, layout.STATUS] == layout.STARTING:
            continue
        pass_time(state, pod, now)
        scrape_cohorts(state, pod, now)
        runs = _exported_runs(state, pod)
        pods += 1
        busy += runs
        if state.pod_ints[pod, layout.STATUS] == layout.READY:
            serving += runs
            serving_pods += 1
        fullest = max(fullest, runs)
        used = reported_memory(state, pod)
        memory += used
        worst = max(worst, used)
        cache = max(cache, state.pods[pod, layout.CACHE_MB])
        worst_breaker = max(worst_breaker, breaker_state(state, pod, now))
        accepted = min(accepted, accepted_concurrency(state, pod, now))
        _scrape_counters(state, pod)
        state.pod_ints[pod, layout.BUSY_BEFORE] = state.pod_ints[pod, layout.BUSY_SCRAPED]
        state.pod_ints[pod, layout.BUSY_SCRAPED] = runs
    # The columns follow `layout.GAUGES`.
    row[0] = busy
    row[1] = serving
    row[2] = fullest
    row[3] = state.ints[layout.QUEUED_N]
    row[4] = pods
    row[5] = worst
    row[6] = memory / pods if pods > 0 else 0.0
    row[7] = state.ints[layout.WORKERS]
    row[8] = worst_breaker
    row[9] = cache
    row[10] = state.ints[layout.LIVE]
    row[11] = serving_pods
    row[12] = accepted if accepted < np.inf else 0.0
    _complete_row(state, here)
    state.ints[layout.SCRAPES] += 1
    state.world[layout.NEXT_SCRAPE] += state.constants[layout.SCRAPE_EVERY]


@compiled
def apply_settings(state: State, now: float) -> None:
    """Apply the pending settings to all pods."""
    state.world[layout.SETTINGS_AT] = np.inf
    state.ints[layout.WORKERS] = state.ints[layout.NEW_WORKERS]
    state.ints[layout.PREFERRED_RUNS] = state.ints[layout.NEW_PREFERRED_RUNS]
    state.ints[layout.TRIAL_RUNS] = state.ints[layout.NEW_TRIAL_RUNS]
    change_horizon(state, now)
    for column in range(layout.BREAKER_FIELDS):
        state.breaker[column] = state.new_breaker[column]
    state.world[layout.CACHE_LIMIT_MB] = state.world[layout.NEW_CACHE_MB]
    for position in range(state.ints[layout.LIVE] - 1, -1, -1):
        pod = state.live[position]
        if state.pod_ints[pod, layout.STATUS] != layout.STARTING:
            shrink_cache(state, pod)
            serve_own(state, pod, now)
    serve(state, now)


@compiled
def arrive(state: State, now: float) -> None:
    """Process the arrival of the next request."""
    request = state.ints[layout.ARRIVED]
    state.ints[layout.ARRIVED] += 1
    pod = receiving_pod(state, request, now) if may_use_lane(state, request) else NO_POD
    if pod < 0:
        submit(state, request, now)
    else:
        push(state, layout.LANE_QUEUES + pod, request)
        serve_lane(state, pod, now)


@compiled
def _next_pod(state: State) -> tuple[float, int]:
    """Return the time of the next pod event, and the pod."""
    at = np.inf
    next_pod = -1
    for position in range(state.ints[layout.LIVE]):
        pod = state.live[position]
        due = min(state.pods[pod, layout.NEXT], state.pods[pod, layout.DEADLINE])
        if due < at:
            at = due
            next_pod = pod
    return at, next_pod


@compiled
def _next_give_up(state: State) -> tuple[float, int]:
    """Return the time of the next queue timeout, and the queue."""
    if state.ints[layout.QUEUED_N] == 0:
        return np.inf, SHARED
    at = np.inf
    next_queue = SHARED
    if state.queue_length[SHARED] > 0:
        at = state.arrival[state.queue_head[SHARED]]
    if state.constants[layout.ROUTING] != layout.ROUTE_SHARED:
        for position in range(state.ints[layout.LIVE]):
            pod = state.live[position]
            if state.queue_length[pod] > 0 and state.arrival[state.queue_head[pod]] < at:
                at = state.arrival[state.queue_head[pod]]
                next_queue = pod
    return max(at + state.constants[layout.GIVE_UP_AFTER], state.world[layout.NOW]), next_queue


@compiled
def _on_pod_event(state: State, pod: int, now: float) -> None:
    """Process a pod event, and give the capacity that it frees to queued requests."""
    pod_event(state, pod, now)
    if state.pod_ints[pod, layout.STATUS] != layout.READY and state.queue_length[pod] > 0:
        reroute(state, pod, now)
    if state.ints[layout.QUEUED_N] > 0:
        serve_own(state, pod, now)
        serve(state, now)
    if state.queue_length[layout.LANE_QUEUES + pod] > 0:
        serve_lane(state, pod, now)


@compiled
def _on_timer(state: State, now: float) -> None:
    """Process a timer: pending settings, a scrape, or the per-second statistics."""
    if now == state.world[layout.SETTINGS_AT]:
        apply_settings(state, now)
    elif now == state.world[layout.NEXT_SCRAPE]:
        scrape(state, now)
    else:
        state.seconds[state.ints[layout.SECONDS_LIVE] % layout.SECONDS_KEPT] = state.world[layout.INTEGRAL]
        state.ints[layout.SECONDS_LIVE] += 1
        state.world[layout.NEXT_SECOND] += 1.0


@compiled
def _in_system(state: State) -> int:
    """Count the requests that Knative's activator and the proxies of ready pods see, without draining pods."""
    return int(state.ints[layout.RUNNING_N] - state.ints[layout.LEAVING_RUNS] + state.ints[layout.QUEUED_N])


@compiled
def advance(state: State, until: float) -> None:
    """Run the simulation up to the given time."""
    while True:
        if state.constants[layout.DEPENDENCY_LIMIT] < np.inf:
            share_dependency(state)
        pod_at, pod = _next_pod(state)
        queue_at, queue = _next_give_up(state)
        clock_at = min(
            state.world[layout.SETTINGS_AT], state.world[layout.NEXT_SCRAPE], state.world[layout.NEXT_SECOND]
        )
        request = state.ints[layout.ARRIVED]
        arrival_at = state.arrival[request] if request < len(state.arrival) else np.inf
        event_at = min(pod_at, queue_at, clock_at, arrival_at)
        now = min(event_at, until)
        state.world[layout.INTEGRAL] += (now - state.world[layout.NOW]) * _in_system(state)
        state.world[layout.NOW] = now
        if event_at > until:
            return
        if event_at == pod_at:
            _on_pod_event(state, pod, event_at)
        elif event_at == clock_at:
            _on_timer(state, event_at)
        elif event_at == queue_at:
            give_up(state, queue, event_at)
        else:
            arrive(state, event_at)
