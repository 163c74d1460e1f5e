"""The time that runs spend in a pod, and the time that their provider calls are open.

Each run follows its own stretch of one long sequence of calls and tool waits, at the pace of its pod's clock. The time
that a run loses in a slow or contended pod therefore passes between its calls.
"""

from __future__ import annotations

from agentscaler_cli.simulate.engine import state as layout
from agentscaler_cli.simulate.engine.compiled import compiled
from agentscaler_cli.simulate.engine.state import State


@compiled
def _call_seconds(state: State, request: int, progress_seconds: float) -> float:
    """Return the call time in the sequence up to the point that the request has reached."""
    size = len(state.call_sums) - 1
    at = (
        state.kind_draw[request] * size
        + max(progress_seconds - state.constants[layout.SET_UP_SECONDS], 0.0) / state.constants[layout.CALL_GRID]
    )
    laps, index = divmod(int(at), size)
    within = (at - int(at)) * (state.call_sums[index + 1] - state.call_sums[index])
    return float(laps * state.call_sums[size] + state.call_sums[index] + within)


@compiled
def count_open_calls(state: State, pod: int, seconds: float) -> None:
    """Count the next `seconds` of the pod, in which neither its runs nor its speed change."""
    ready_at = state.pods[pod, layout.READY_AT]
    if ready_at > 0 and state.pods[pod, layout.SEEN] < ready_at + state.constants[layout.UNCOUNTED_SECONDS]:
        return
    runs = state.pod_ints[pod, layout.BUSY] - state.pod_ints[pod, layout.LANE_CALLS]
    failing = 0.0
    working = 0.0
    for slot in range(state.pod_ints[pod, layout.BUSY]):
        request = state.slot_ints[pod, slot, layout.REQUEST]
        outcome = state.slot_ints[pod, slot, layout.OUTCOME]
        is_silent = (
            state.kind_draw[request] < state.constants[layout.SILENT_SHARE]
            or state.service[request] <= state.constants[layout.QUICK_SECONDS]
        )
        if is_silent or outcome >= layout.NOT_SENT:
            continue
        if outcome == layout.OK:
            done = state.service[request] - (state.slot_times[pod, slot, layout.END] - state.pods[pod, layout.CLOCK])
            working += _call_seconds(state, request, done + seconds * state.pods[pod, layout.SPEED]) - _call_seconds(
                state, request, done
            )
        else:
            failing += seconds
    working *= state.constants[layout.CALL_FACTOR] * (1.0 - state.pods[pod, layout.RESOURCE_SHARE])
    if state.constants[layout.DEPENDENCY_IS_PROVIDER] > 0:
        working /= state.world[layout.DEPENDENCY_SPEED]
    state.open_calls[runs, layout.RUN_SECONDS] += runs * seconds
    state.open_calls[runs, layout.CALL_SECONDS] += working + failing
