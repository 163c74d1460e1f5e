"""Events inside a pod: runs start, call the provider, use memory and CPU, and end."""

from __future__ import annotations

import numpy as np

from agentscaler_cli.simulate.engine import state as c
from agentscaler_cli.simulate.engine.breaker import record_call
from agentscaler_cli.simulate.engine.caches import look_up
from agentscaler_cli.simulate.engine.cohorts import note_admission
from agentscaler_cli.simulate.engine.compiled import compiled, inlined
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


@inlined
def outage_share(s: State, t: float) -> float:
    """Return the share of calls sent at `t` that fail."""
    at = np.searchsorted(s.outage_begin, t, side="right") - 1
    return float(s.outage_share[at]) if at >= 0 and t < s.outage_end[at] else 0.0


@inlined
def note_wait(s: State, seconds: float) -> None:
    """Record a queue wait, however it ended."""
    s.queue_counters[c.QUEUE_WAIT + np.searchsorted(c.BOUNDS, seconds)] += 1
    s.queue_counters[c.WAIT_SUM] += seconds


@inlined
def call_outcome(s: State, r: int, t: float) -> int:
    """Return the outcome of the provider call of request `r`, sent at `t`."""
    if s.fail_draw[r] < outage_share(s, t):
        s.ints[c.WASTED_CALLS] += 1
        return c.SERVER_ERROR if s.kind_draw[r] < 0.5 else c.HANGS
    calls, tokens = s.constants[c.CALLS_PER_MINUTE], s.constants[c.TOKENS_PER_MINUTE]
    if calls == np.inf and tokens == np.inf:
        return c.OK
    minutes = (t - s.world[c.REFILLED_AT]) / 60.0
    s.world[c.REFILLED_AT] = t
    if calls < np.inf:
        s.world[c.REQUEST_TOKENS] = min(calls, s.world[c.REQUEST_TOKENS] + calls * minutes)
    if tokens < np.inf:
        s.world[c.MODEL_TOKENS] = min(tokens, s.world[c.MODEL_TOKENS] + tokens * minutes)
    if s.world[c.REQUEST_TOKENS] < 1.0 or s.world[c.MODEL_TOKENS] < s.tokens[r]:
        return c.THROTTLED
    s.world[c.REQUEST_TOKENS] -= 1.0
    s.world[c.MODEL_TOKENS] -= s.tokens[r]
    return c.OK


@inlined
def _set_times(s: State, p: int, k: int) -> None:
    """Schedule the events of a new run on its pod's clock."""
    constants = s.constants
    now = s.pods[p, c.CLOCK]
    r, outcome = s.slot_ints[p, k, c.REQUEST], s.slot_ints[p, k, c.OUTCOME]
    if outcome == c.OK:
        spared = look_up(s, p, r)
        s.world[c.TOKENS_FRESH] += s.input_tokens[r] - spared
        s.world[c.TOKENS_CACHED] += spared
        longer = constants[c.SECONDS_PER_TOKEN] * (s.base_cached[r] - spared)
        service, share = max(s.service[r] + longer, MIN_SECONDS), s.peak_start[r]
        s.slot_times[p, k, c.REPLY] = now + min(s.reply[r], service)
        s.slot_times[p, k, c.PEAK_ON] = now + share * service
        s.slot_times[p, k, c.PEAK_OFF] = now + (share + constants[c.PEAK_SHARE]) * service
        s.slot_times[p, k, c.END] = now + service
        return
    after = constants[c.ERROR_AFTER]
    if outcome == c.HANGS:
        after = constants[c.HANG_AFTER]
    elif outcome == c.THROTTLED:
        after = constants[c.THROTTLED_AFTER]
    s.slot_times[p, k, c.REPLY] = now + after
    s.slot_times[p, k, c.PEAK_ON] = np.inf
    s.slot_times[p, k, c.PEAK_OFF] = np.inf
    s.slot_times[p, k, c.END] = now + after


@inlined
def _activate(s: State, p: int, k: int, t: float) -> None:
    """Give run `k` a place in the agent's pool: it calls the provider and uses CPU from now on."""
    r = s.slot_ints[p, k, c.REQUEST]
    s.slot_ints[p, k, c.OUTCOME] = call_outcome(s, r, t)
    s.slot_began[p, k] = t
    _set_times(s, p, k)
    s.pods[p, c.CPU] += s.cores[r]
    s.pod_ints[p, c.ACTIVE] += 1
    s.ints[c.ACTIVE_N] += 1


@inlined
def _enter_agent(s: State, p: int, k: int, t: float) -> None:
    """Let the agent start the new run `k`, keep it waiting for its pool, or refuse it."""
    r = s.slot_ints[p, k, c.REQUEST]
    pooled, outcome = s.service[r] > s.constants[c.UNPOOLED_SECONDS], c.OK
    if 1.0 - s.fail_draw[r] < s.constants[c.QUOTA_SHARE]:
        pooled, outcome = False, c.ANSWERS_429
    elif pooled and s.pod_ints[p, c.ACTIVE] >= pool_size(s, p, t):
        outcome = int(s.constants[c.FULL_OUTCOME])
        if outcome != c.NOT_SENT:
            pooled = False
            note_refusal(s, p, t)
    s.slot_ints[p, k, c.POOLED], s.slot_ints[p, k, c.OUTCOME] = pooled, outcome
    s.slot_began[p, k] = t
    if pooled and outcome == c.OK:
        _activate(s, p, k, t)
        return
    for e in range(c.SLOT_TIMES):
        s.slot_times[p, k, e] = np.inf
    if not pooled:
        s.pod_ints[p, c.UNPOOLED] += 1
        s.slot_times[p, k, c.END] = s.pods[p, c.CLOCK] + (s.service[r] if outcome == c.OK else REFUSAL_SECONDS)


@inlined
def _count_start(s: State, p: int, wait: float, t: float) -> None:
    note_wait(s, wait)
    note_start(s, t)
    s.counters[p, c.STARTED] += 1


@inlined
def _count_end(s: State, p: int, seconds: float, fate: int) -> None:
    bucket = np.searchsorted(c.BOUNDS, seconds)
    s.counters[p, c.COMPLETED] += 1
    s.counters[p, c.DURATION_SUM] += seconds
    s.counters[p, c.DURATION + bucket] += 1
    if fate in (c.DONE, c.DECLINED):
        s.counters[p, c.SUCCESS_DURATION + bucket] += 1
        s.counters[p, c.SUCCESS_SUM] += seconds
    else:
        s.counters[p, c.ERRORS] += 1


@compiled
def _leave_lane(s: State, p: int, t: float) -> None:
    """Turn the overdue calls in the pod's quick lane into runs."""
    pass_time(s, p, t)
    for k in range(s.pod_ints[p, c.BUSY]):
        r = s.slot_ints[p, k, c.REQUEST]
        if s.slot_ints[p, k, c.IN_LANE] == 1 and overdue_at(s, r) <= t:
            s.slot_ints[p, k, c.IN_LANE] = 0
            s.pod_ints[p, c.LANE_CALLS] -= 1
            _count_start(s, p, np.float64(s.wait[r]), t)


@inlined
def start_run(s: State, p: int, r: int, t: float) -> None:
    """Give request `r` a worker of pod `p`."""
    start_request(s, p, r, t, bool(np.False_))  # For a literal, numba would compile the function a second time.


@compiled
def start_request(s: State, p: int, r: int, t: float, in_lane: bool) -> None:
    """Give request `r` a worker of pod `p`, or a place in its quick lane."""
    pass_time(s, p, t)
    wait = t - s.arrival[r]
    s.wait[r] = wait
    if not in_lane:
        _count_start(s, p, wait, t)
    if wait > s.constants[c.LATE_AFTER]:
        s.ints[c.LATE] += 1
        if not s.doomed[r]:
            s.ints[c.VIOLATIONS] += 1
    s.fate[r] = c.RUNNING
    s.ints[c.RUNNING_N] += 1
    s.ints[c.SENT_N] += 1
    k = s.pod_ints[p, c.BUSY]
    s.pod_ints[p, c.BUSY] = k + 1
    note_admission(s, p, r)
    s.pod_ints[p, c.LANE_CALLS] += in_lane
    s.slot_ints[p, k, c.REQUEST], s.slot_ints[p, k, c.IN_LANE] = r, in_lane
    _enter_agent(s, p, k, t)
    trial = s.pod_ints[p, c.BREAKER] != c.CLOSED and s.slot_ints[p, k, c.POOLED] == 1  # Other runs make no call.
    if trial:
        s.pod_ints[p, c.TRIALS_SENT] += 1
    s.slot_ints[p, k, c.TRIAL] = trial
    s.slot_mem[p, k] = s.constants[c.MEM_RUN]
    s.pods[p, c.MEM] += s.constants[c.MEM_RUN]
    s.ints[c.CROWDED_N] += is_crowded(s, p)
    if update_memory(s, p):
        oom_kill(s, p, t)
    else:
        plan(s, p)


@inlined
def reply_to(s: State, p: int, k: int, t: float) -> None:
    """End the provider call of run `k`."""
    outcome = s.slot_ints[p, k, c.OUTCOME]
    s.slot_times[p, k, c.REPLY] = np.inf
    s.counters[p, c.CALLS_SENT] += 1
    if outcome == c.SERVER_ERROR:
        s.counters[p, c.CALLS_5XX] += 1
    elif outcome == c.HANGS:
        s.counters[p, c.CALLS_TIMEOUT] += 1
    elif outcome == c.THROTTLED:
        s.counters[p, c.CALLS_429] += 1
    record_call(s, p, t, outcome != c.OK, s.slot_ints[p, k, c.TRIAL] == 1)


@compiled
def end_run(s: State, p: int, k: int, t: float, fate: int) -> None:
    """End run `k` with this fate, and pass its place in the agent's pool to the next run."""
    r = s.slot_ints[p, k, c.REQUEST]
    seconds = t - s.arrival[r]
    hides_wait = s.constants[c.HIDES_WAIT] > 0
    is_unseen = hides_wait and s.slot_ints[p, k, c.OUTCOME] == c.NOT_SENT
    if s.slot_ints[p, k, c.IN_LANE] == 0 and not is_unseen:
        _count_end(s, p, t - s.slot_began[p, k] if hides_wait else seconds, fate)
    if may_use_lane(s, r):
        note_duration(s, p, seconds - s.wait[r])
    s.world[c.BUSY_SECONDS] += seconds - s.wait[r]
    has_client_left = hides_wait and seconds > s.constants[c.TIMEOUT]
    if fate == c.DONE and not has_client_left:
        s.fate[r] = c.DONE
        s.latency[r] = seconds
        s.ints[c.DONE_N] += 1
    else:
        conclude(s, r, c.ABANDONED if has_client_left else fate)
    s.pods[p, c.PAGE_CACHE_MB] += s.constants[c.PAGE_CACHE_PER_RUN]
    close_if_queued(s, p, r)
    free_slot(s, p, k)
    while s.pod_ints[p, c.ACTIVE] < min(s.pod_ints[p, c.BUSY] - s.pod_ints[p, c.UNPOOLED], pool_size(s, p, t)):
        _activate(s, p, oldest_waiting(s, p), t)


@compiled
def _abandon(s: State, p: int, t: float) -> None:
    """Cancel the run that has timed out."""
    pass_time(s, p, t)
    _, k = next_timeout(s, p)
    unanswered = s.slot_ints[p, k, c.OUTCOME] == c.NOT_SENT or s.slot_times[p, k, c.REPLY] < np.inf
    if unanswered and s.slot_ints[p, k, c.TRIAL] == 1 and s.pod_ints[p, c.TRIALS_SENT] > 0:
        s.pod_ints[p, c.TRIALS_SENT] -= 1  # Otherwise a half-open breaker would wait for this trial forever.
    end_run(s, p, k, t, c.ABANDONED)


@inlined
def _to_peak(s: State, p: int, k: int) -> None:
    """Raise the memory of run `k` to its peak."""
    more = s.peak[s.slot_ints[p, k, c.REQUEST]] - s.slot_mem[p, k]
    s.slot_times[p, k, c.PEAK_ON] = np.inf
    s.slot_mem[p, k] += more
    s.pods[p, c.MEM] += more


@inlined
def _from_peak(s: State, p: int, k: int) -> None:
    """Lower the memory of run `k` to its usual level."""
    s.slot_times[p, k, c.PEAK_OFF] = np.inf
    s.pods[p, c.MEM] += s.constants[c.MEM_RUN] - s.slot_mem[p, k]
    s.slot_mem[p, k] = s.constants[c.MEM_RUN]


@inlined
def _next_in_pod(s: State, p: int, t: float) -> tuple[int, int]:
    """Advance the pod's clock to its next event, and return the run and the kind of that event."""
    pass_time(s, p, t)
    first, run, kind = np.inf, 0, 0
    for k in range(s.pod_ints[p, c.BUSY]):
        for e in range(c.SLOT_TIMES):
            if s.slot_times[p, k, e] < first:
                first, run, kind = s.slot_times[p, k, e], k, e
    s.pods[p, c.CLOCK] = max(s.pods[p, c.CLOCK], first)
    return run, kind


@inlined
def _run_event(s: State, p: int, t: float) -> None:
    """Process the next event of the pod's runs."""
    k, kind = _next_in_pod(s, p, t)
    if kind == c.REPLY:
        reply_to(s, p, k, t)
    elif kind == c.PEAK_ON:
        _to_peak(s, p, k)
    elif kind == c.PEAK_OFF:
        _from_peak(s, p, k)
    elif s.slot_ints[p, k, c.OUTCOME] == c.ANSWERS_429:
        end_run(s, p, k, t, c.DECLINED)
    else:
        end_run(s, p, k, t, c.DONE if s.slot_ints[p, k, c.OUTCOME] == c.OK else c.FAILED)


@inlined
def pod_event(s: State, p: int, t: float) -> None:
    """Process the pod's event that is due at `t`."""
    if s.pod_ints[p, c.STATUS] == c.STARTING:
        become_ready(s, p, t)
        return
    if t >= s.pods[p, c.DEADLINE]:
        lose_runs(s, p, t)
        remove_pod(s, p, t)
        return
    if t >= s.pods[p, c.WARMS_AT]:
        pass_time(s, p, t)
        s.pods[p, c.WARMS_AT] = np.inf
    elif t >= s.pods[p, c.OVERDUE_AT]:
        _leave_lane(s, p, t)
    elif t >= s.pods[p, c.ABANDON_AT]:
        _abandon(s, p, t)
    else:
        _run_event(s, p, t)
    if update_memory(s, p):
        oom_kill(s, p, t)
    elif s.pod_ints[p, c.STATUS] == c.DRAINING and s.pod_ints[p, c.BUSY] == 0:
        remove_pod(s, p, t)
    else:
        plan(s, p)
