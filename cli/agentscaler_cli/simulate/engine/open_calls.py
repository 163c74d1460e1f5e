"""The time that runs spend in a pod, and the time that their provider calls are open.

Each run follows its own stretch of one long sequence of calls and tool waits, at the pace of its pod's clock. The time
that a run loses in a slow or contended pod therefore passes between its calls.
"""

from __future__ import annotations

from agentscaler_cli.simulate.engine import state as c
from agentscaler_cli.simulate.engine.compiled import compiled, inlined
from agentscaler_cli.simulate.engine.state import State


@inlined
def _call_seconds(s: State, r: int, progress_seconds: float) -> float:
    """Return the call time in the sequence up to the point that request `r` has reached."""
    size = len(s.call_sums) - 1
    at = s.kind_draw[r] * size + max(progress_seconds - s.constants[c.SET_UP_SECONDS], 0.0) / s.constants[c.CALL_GRID]
    laps, index = divmod(int(at), size)
    within = (at - int(at)) * (s.call_sums[index + 1] - s.call_sums[index])
    return float(laps * s.call_sums[size] + s.call_sums[index] + within)


@compiled
def count_open_calls(s: State, p: int, seconds: float) -> None:
    """Count the next `seconds` of pod `p`, in which neither its runs nor its speed change."""
    ready_at = s.pods[p, c.READY_AT]
    if ready_at > 0 and s.pods[p, c.SEEN] < ready_at + s.constants[c.UNCOUNTED_SECONDS]:
        return
    runs, failing, working = s.pod_ints[p, c.BUSY] - s.pod_ints[p, c.LANE_CALLS], 0.0, 0.0
    for k in range(s.pod_ints[p, c.BUSY]):
        r, outcome = s.slot_ints[p, k, c.REQUEST], s.slot_ints[p, k, c.OUTCOME]
        is_silent = s.kind_draw[r] < s.constants[c.SILENT_SHARE] or s.service[r] <= s.constants[c.QUICK_SECONDS]
        if is_silent or outcome >= c.NOT_SENT:
            continue
        if outcome == c.OK:
            done = s.service[r] - (s.slot_times[p, k, c.END] - s.pods[p, c.CLOCK])
            working += _call_seconds(s, r, done + seconds * s.pods[p, c.SPEED]) - _call_seconds(s, r, done)
        else:
            failing += seconds
    working *= s.constants[c.CALL_FACTOR] * (1.0 - s.pods[p, c.RESOURCE_SHARE])
    if s.constants[c.DEPENDENCY_IS_PROVIDER] > 0:
        working /= s.world[c.DEPENDENCY_SPEED]
    s.open_calls[runs, c.RUN_SECONDS] += runs * seconds
    s.open_calls[runs, c.CALL_SECONDS] += working + failing
