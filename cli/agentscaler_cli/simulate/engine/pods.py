"""Events inside a pod: runs start, call the provider, use memory and CPU, and end."""

from __future__ import annotations

import numpy as np

from agentscaler_cli.simulate.engine import state as layout
from agentscaler_cli.simulate.engine.breaker import record_call
from agentscaler_cli.simulate.engine.caches import look_up
from agentscaler_cli.simulate.engine.cohorts import note_admission
from agentscaler_cli.simulate.engine.compiled import compiled
from agentscaler_cli.simulate.engine.lane import may_use_lane, note_duration, overdue_at
from agentscaler_cli.simulate.engine.lifecycle import (
    become_ready,
    conclude,
    free_slot,
    lose_runs,
    next_timeout,
    oldest_waiting,
    oom_kill,
    pass_time,
    plan,
    remove_pod,
)
from agentscaler_cli.simulate.engine.memory import is_crowded, update_memory
from agentscaler_cli.simulate.engine.overload import REFUSAL_SECONDS, note_refusal, note_start, pool_size
from agentscaler_cli.simulate.engine.routing import close_if_queued
from agentscaler_cli.simulate.engine.state import State

MIN_SECONDS = 0.05


@compiled
def outage_share(state: State, now: float) -> float:
    """Return the share of calls sent at `now` that fail."""
    at = np.searchsorted(state.outage_begin, now, side="right") - 1
    return float(state.outage_share[at]) if at >= 0 and now < state.outage_end[at] else 0.0


@compiled
def note_wait(state: State, seconds: float) -> None:
    """Record a queue wait, however it ended."""
    state.queue_counters[layout.QUEUE_WAIT + np.searchsorted(layout.BOUNDS, seconds)] += 1
    state.queue_counters[layout.WAIT_SUM] += seconds


@compiled
def call_outcome(state: State, request: int, now: float) -> int:
    """Return the outcome of the provider call of the request, sent at `now`."""
    if state.fail_draw[request] < outage_share(state, now):
        state.ints[layout.WASTED_CALLS] += 1
        return layout.SERVER_ERROR if state.kind_draw[request] < 0.5 else layout.HANGS
    calls = state.constants[layout.CALLS_PER_MINUTE]
    tokens = state.constants[layout.TOKENS_PER_MINUTE]
    if calls == np.inf and tokens == np.inf:
        return layout.OK
    minutes = (now - state.world[layout.REFILLED_AT]) / 60.0
    state.world[layout.REFILLED_AT] = now
    if calls < np.inf:
        state.world[layout.REQUEST_TOKENS] = min(calls, state.world[layout.REQUEST_TOKENS] + calls * minutes)
    if tokens < np.inf:
        state.world[layout.MODEL_TOKENS] = min(tokens, state.world[layout.MODEL_TOKENS] + tokens * minutes)
    if state.world[layout.REQUEST_TOKENS] < 1.0 or state.world[layout.MODEL_TOKENS] < state.tokens[request]:
        return layout.THROTTLED
    state.world[layout.REQUEST_TOKENS] -= 1.0
    state.world[layout.MODEL_TOKENS] -= state.tokens[request]
    return layout.OK


@compiled
def _set_times(state: State, pod: int, slot: int) -> None:
    """Schedule the events of a new run on its pod's clock."""
    constants = state.constants
    clock = state.pods[pod, layout.CLOCK]
    request = state.slot_ints[pod, slot, layout.REQUEST]
    outcome = state.slot_ints[pod, slot, layout.OUTCOME]
    if outcome == layout.OK:
        spared = look_up(state, pod, request)
        state.world[layout.TOKENS_FRESH] += state.input_tokens[request] - spared
        state.world[layout.TOKENS_CACHED] += spared
        longer = constants[layout.SECONDS_PER_TOKEN] * (state.base_cached[request] - spared)
        service = max(state.service[request] + longer, MIN_SECONDS)
        share = state.peak_start[request]
        state.slot_times[pod, slot, layout.REPLY] = clock + min(state.reply[request], service)
        state.slot_times[pod, slot, layout.PEAK_ON] = clock + share * service
        state.slot_times[pod, slot, layout.PEAK_OFF] = clock + (share + constants[layout.PEAK_SHARE]) * service
        state.slot_times[pod, slot, layout.END] = clock + service
        return
    after = constants[layout.ERROR_AFTER]
    if outcome == layout.HANGS:
        after = constants[layout.HANG_AFTER]
    elif outcome == layout.THROTTLED:
        after = constants[layout.THROTTLED_AFTER]
    state.slot_times[pod, slot, layout.REPLY] = clock + after
    state.slot_times[pod, slot, layout.PEAK_ON] = np.inf
    state.slot_times[pod, slot, layout.PEAK_OFF] = np.inf
    state.slot_times[pod, slot, layout.END] = clock + after


@compiled
def _activate(state: State, pod: int, slot: int, now: float) -> None:
    """Give the run a place in the agent's pool: it calls the provider and uses CPU from now on."""
    request = state.slot_ints[pod, slot, layout.REQUEST]
    state.slot_ints[pod, slot, layout.OUTCOME] = call_outcome(state, request, now)
    state.slot_began[pod, slot] = now
    _set_times(state, pod, slot)
    state.pods[pod, layout.CPU] += state.cores[request]
    state.pod_ints[pod, layout.ACTIVE] += 1
    state.ints[layout.ACTIVE_N] += 1


@compiled
def _enter_agent(state: State, pod: int, slot: int, now: float) -> None:
    """Let the agent start the new run, keep it waiting for its pool, or refuse it."""
    request = state.slot_ints[pod, slot, layout.REQUEST]
    pooled = state.service[request] > state.constants[layout.UNPOOLED_SECONDS]
    outcome = layout.OK
    if 1.0 - state.fail_draw[request] < state.constants[layout.QUOTA_SHARE]:
        pooled = False
        outcome = layout.ANSWERS_429
    elif pooled and state.pod_ints[pod, layout.ACTIVE] >= pool_size(state, pod, now):
        outcome = int(state.constants[layout.FULL_OUTCOME])
        if outcome != layout.NOT_SENT:
            pooled = False
            note_refusal(state, pod, now)
    state.slot_ints[pod, slot, layout.POOLED] = pooled
    state.slot_ints[pod, slot, layout.OUTCOME] = outcome
    state.slot_began[pod, slot] = now
    if pooled and outcome == layout.OK:
        _activate(state, pod, slot, now)
        return
    for column in range(layout.SLOT_TIMES):
        state.slot_times[pod, slot, column] = np.inf
    if not pooled:
        state.pod_ints[pod, layout.UNPOOLED] += 1
        state.slot_times[pod, slot, layout.END] = state.pods[pod, layout.CLOCK] + (
            state.service[request] if outcome == layout.OK else REFUSAL_SECONDS
        )


@compiled
def _count_start(state: State, pod: int, wait: float, now: float) -> None:
    note_wait(state, wait)
    note_start(state, now)
    state.counters[pod, layout.STARTED] += 1


@compiled
def _count_end(state: State, pod: int, seconds: float, fate: int) -> None:
    bucket = np.searchsorted(layout.BOUNDS, seconds)
    state.counters[pod, layout.COMPLETED] += 1
    state.counters[pod, layout.DURATION_SUM] += seconds
    state.counters[pod, layout.DURATION + bucket] += 1
    if fate in (layout.DONE, layout.DECLINED):
        state.counters[pod, layout.SUCCESS_DURATION + bucket] += 1
        state.counters[pod, layout.SUCCESS_SUM] += seconds
    else:
        state.counters[pod, layout.ERRORS] += 1


@compiled
def _leave_lane(state: State, pod: int, now: float) -> None:
    """Turn the overdue calls in the pod's quick lane into runs."""
    pass_time(state, pod, now)
    for slot in range(state.pod_ints[pod, layout.BUSY]):
        request = state.slot_ints[pod, slot, layout.REQUEST]
        if state.slot_ints[pod, slot, layout.IN_LANE] == 1 and overdue_at(state, request) <= now:
            state.slot_ints[pod, slot, layout.IN_LANE] = 0
            state.pod_ints[pod, layout.LANE_CALLS] -= 1
            _count_start(state, pod, np.float64(state.wait[request]), now)


@compiled
def start_run(state: State, pod: int, request: int, now: float) -> None:
    """Give the request a worker of the pod."""
    start_request(
        state, pod, request, now, bool(np.False_)
    )  # For a literal, numba would compile the function a second time.


@compiled
def start_request(state: State, pod: int, request: int, now: float, in_lane: bool) -> None:
    """Give the request a worker of the pod, or a place in its quick lane."""
    pass_time(state, pod, now)
    wait = now - state.arrival[request]
    state.wait[request] = wait
    if not in_lane:
        _count_start(state, pod, wait, now)
    if wait > state.constants[layout.LATE_AFTER]:
        state.ints[layout.LATE] += 1
        if not state.doomed[request]:
            state.ints[layout.VIOLATIONS] += 1
    state.fate[request] = layout.RUNNING
    state.ints[layout.RUNNING_N] += 1
    state.ints[layout.SENT_N] += 1
    slot = state.pod_ints[pod, layout.BUSY]
    state.pod_ints[pod, layout.BUSY] = slot + 1
    note_admission(state, pod, request)
    state.pod_ints[pod, layout.LANE_CALLS] += in_lane
    state.slot_ints[pod, slot, layout.REQUEST] = request
    state.slot_ints[pod, slot, layout.IN_LANE] = in_lane
    _enter_agent(state, pod, slot, now)
    trial = (
        state.pod_ints[pod, layout.BREAKER] != layout.CLOSED and state.slot_ints[pod, slot, layout.POOLED] == 1
    )  # Other runs make no call.
    if trial:
        state.pod_ints[pod, layout.TRIALS_SENT] += 1
    state.slot_ints[pod, slot, layout.TRIAL] = trial
    state.slot_mem[pod, slot] = state.constants[layout.MEM_RUN]
    state.pods[pod, layout.MEM] += state.constants[layout.MEM_RUN]
    state.ints[layout.CROWDED_N] += is_crowded(state, pod)
    if update_memory(state, pod):
        oom_kill(state, pod, now)
    else:
        plan(state, pod)


@compiled
def reply_to(state: State, pod: int, slot: int, now: float) -> None:
    """End the provider call of the run."""
    outcome = state.slot_ints[pod, slot, layout.OUTCOME]
    state.slot_times[pod, slot, layout.REPLY] = np.inf
    state.counters[pod, layout.CALLS_SENT] += 1
    if outcome == layout.SERVER_ERROR:
        state.counters[pod, layout.CALLS_5XX] += 1
    elif outcome == layout.HANGS:
        state.counters[pod, layout.CALLS_TIMEOUT] += 1
    elif outcome == layout.THROTTLED:
        state.counters[pod, layout.CALLS_429] += 1
    record_call(state, pod, now, outcome != layout.OK, state.slot_ints[pod, slot, layout.TRIAL] == 1)


@compiled
def end_run(state: State, pod: int, slot: int, now: float, fate: int) -> None:
    """End the run with this fate, and pass its place in the agent's pool to the next run."""
    request = state.slot_ints[pod, slot, layout.REQUEST]
    seconds = now - state.arrival[request]
    hides_wait = state.constants[layout.HIDES_WAIT] > 0
    is_unseen = hides_wait and state.slot_ints[pod, slot, layout.OUTCOME] == layout.NOT_SENT
    if state.slot_ints[pod, slot, layout.IN_LANE] == 0 and not is_unseen:
        _count_end(state, pod, now - state.slot_began[pod, slot] if hides_wait else seconds, fate)
        state.counters[pod, layout.OWN_SUM] += seconds - state.wait[request]
    if may_use_lane(state, request):
        note_duration(state, pod, seconds - state.wait[request])
    state.world[layout.BUSY_SECONDS] += seconds - state.wait[request]
    has_client_left = hides_wait and seconds > state.constants[layout.TIMEOUT]
    if fate == layout.DONE and not has_client_left:
        state.fate[request] = layout.DONE
        state.latency[request] = seconds
        state.ints[layout.DONE_N] += 1
    else:
        conclude(state, request, layout.ABANDONED if has_client_left else fate)
    state.pods[pod, layout.PAGE_CACHE_MB] += state.constants[layout.PAGE_CACHE_PER_RUN]
    close_if_queued(state, pod, request)
    free_slot(state, pod, slot)
    while state.pod_ints[pod, layout.ACTIVE] < min(
        state.pod_ints[pod, layout.BUSY] - state.pod_ints[pod, layout.UNPOOLED], pool_size(state, pod, now)
    ):
        _activate(state, pod, oldest_waiting(state, pod), now)


@compiled
def _abandon(state: State, pod: int, now: float) -> None:
    """Cancel the run that has timed out."""
    pass_time(state, pod, now)
    _, slot = next_timeout(state, pod)
    unanswered = (
        state.slot_ints[pod, slot, layout.OUTCOME] == layout.NOT_SENT
        or state.slot_times[pod, slot, layout.REPLY] < np.inf
    )
    if unanswered and state.slot_ints[pod, slot, layout.TRIAL] == 1 and state.pod_ints[pod, layout.TRIALS_SENT] > 0:
        state.pod_ints[pod, layout.TRIALS_SENT] -= 1  # Otherwise a half-open breaker would wait for this trial forever.
    end_run(state, pod, slot, now, layout.ABANDONED)


@compiled
def _to_peak(state: State, pod: int, slot: int) -> None:
    """Raise the memory of the run to its peak."""
    more = state.peak[state.slot_ints[pod, slot, layout.REQUEST]] - state.slot_mem[pod, slot]
    state.slot_times[pod, slot, layout.PEAK_ON] = np.inf
    state.slot_mem[pod, slot] += more
    state.pods[pod, layout.MEM] += more


@compiled
def _from_peak(state: State, pod: int, slot: int) -> None:
    """Lower the memory of the run to its usual level."""
    state.slot_times[pod, slot, layout.PEAK_OFF] = np.inf
    state.pods[pod, layout.MEM] += state.constants[layout.MEM_RUN] - state.slot_mem[pod, slot]
    state.slot_mem[pod, slot] = state.constants[layout.MEM_RUN]


@compiled
def _next_in_pod(state: State, pod: int, now: float) -> tuple[int, int]:
    """Advance the pod's clock to its next event, and return the run and the kind of that event."""
    pass_time(state, pod, now)
    first = np.inf
    run = 0
    kind = 0
    for slot in range(state.pod_ints[pod, layout.BUSY]):
        for column in range(layout.SLOT_TIMES):
            if state.slot_times[pod, slot, column] < first:
                first = state.slot_times[pod, slot, column]
                run = slot
                kind = column
    state.pods[pod, layout.CLOCK] = max(state.pods[pod, layout.CLOCK], first)
    return run, kind


@compiled
def _run_event(state: State, pod: int, now: float) -> None:
    """Process the next event of the pod's runs."""
    slot, kind = _next_in_pod(state, pod, now)
    if kind == layout.REPLY:
        reply_to(state, pod, slot, now)
    elif kind == layout.PEAK_ON:
        _to_peak(state, pod, slot)
    elif kind == layout.PEAK_OFF:
        _from_peak(state, pod, slot)
    elif state.slot_ints[pod, slot, layout.OUTCOME] == layout.ANSWERS_429:
        end_run(state, pod, slot, now, layout.DECLINED)
    else:
        end_run(
            state,
            pod,
            slot,
            now,
            layout.DONE if state.slot_ints[pod, slot, layout.OUTCOME] == layout.OK else layout.FAILED,
        )


@compiled
def pod_event(state: State, pod: int, now: float) -> None:
    """Process the pod's event that is due at `now`."""
    if state.pod_ints[pod, layout.STATUS] == layout.STARTING:
        become_ready(state, pod, now)
        return
    if now >= state.pods[pod, layout.DEADLINE]:
        lose_runs(state, pod, now)
        remove_pod(state, pod, now)
        return
    if now >= state.pods[pod, layout.WARMS_AT]:
        pass_time(state, pod, now)
        state.pods[pod, layout.WARMS_AT] = np.inf
    elif now >= state.pods[pod, layout.OVERDUE_AT]:
        _leave_lane(state, pod, now)
    elif now >= state.pods[pod, layout.ABANDON_AT]:
        _abandon(state, pod, now)
    else:
        _run_event(state, pod, now)
    if update_memory(state, pod):
        oom_kill(state, pod, now)
    elif state.pod_ints[pod, layout.STATUS] == layout.DRAINING and state.pod_ints[pod, layout.BUSY] == 0:
        remove_pod(state, pod, now)
    else:
        plan(state, pod)
