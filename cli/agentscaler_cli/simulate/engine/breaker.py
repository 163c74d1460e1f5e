"""The circuit breaker of each pod, as the agent contract specifies it."""

from __future__ import annotations

from agentscaler_cli.simulate.engine import state as layout
from agentscaler_cli.simulate.engine.compiled import compiled
from agentscaler_cli.simulate.engine.state import State


@compiled
def admits(state: State, pod: int, now: float) -> bool:
    """Return whether the pod's breaker admits a run. An open breaker whose wait is over becomes half-open."""
    if state.pod_ints[pod, layout.BREAKER] == layout.CLOSED:
        return True
    if state.pod_ints[pod, layout.BREAKER] == layout.OPEN:
        if now < state.pods[pod, layout.OPEN_UNTIL]:
            return False
        state.pod_ints[pod, layout.BREAKER] = layout.HALF_OPEN
        state.pod_ints[pod, layout.TRIALS_SENT] = 0
        state.pod_ints[pod, layout.TRIALS_DONE] = 0
        state.pod_ints[pod, layout.TRIALS_BAD] = 0
    return bool(state.pod_ints[pod, layout.TRIALS_SENT] < state.breaker[layout.TRIALS])


@compiled
def breaker_state(state: State, pod: int, now: float) -> int:
    """Return the state that the pod exports. An open breaker whose wait is over counts as half-open."""
    if state.pod_ints[pod, layout.BREAKER] == layout.OPEN and now >= state.pods[pod, layout.OPEN_UNTIL]:
        return layout.HALF_OPEN
    return int(state.pod_ints[pod, layout.BREAKER])


@compiled
def reset_breaker(state: State, pod: int) -> None:
    """Close the breaker and clear its window."""
    state.pod_ints[pod, layout.BREAKER] = layout.CLOSED
    state.pod_ints[pod, layout.CALLS] = 0
    state.pod_ints[pod, layout.CALLS_BAD] = 0


@compiled
def open_breaker(state: State, pod: int, now: float) -> None:
    """Open the breaker for the configured wait."""
    reset_breaker(state, pod)
    state.pod_ints[pod, layout.BREAKER] = layout.OPEN
    state.pods[pod, layout.OPEN_UNTIL] = now + state.breaker[layout.OPEN_FOR]


@compiled
def _forget(state: State, pod: int) -> None:
    oldest = (state.pod_ints[pod, layout.CALLS_HEAD] - state.pod_ints[pod, layout.CALLS]) % layout.CALL_WINDOW
    state.pod_ints[pod, layout.CALLS_BAD] -= state.call_bad[pod, oldest]
    state.pod_ints[pod, layout.CALLS] -= 1


@compiled
def record_call(state: State, pod: int, now: float, bad: bool, trial: bool) -> None:
    """Record a finished call."""
    if state.breaker[layout.THRESHOLD] <= 0:
        return
    current = state.pod_ints[pod, layout.BREAKER]
    if current == layout.HALF_OPEN and trial:
        state.pod_ints[pod, layout.TRIALS_DONE] += 1
        state.pod_ints[pod, layout.TRIALS_BAD] += bad
        if state.pod_ints[pod, layout.TRIALS_DONE] >= state.breaker[layout.TRIALS]:
            if (
                100.0 * state.pod_ints[pod, layout.TRIALS_BAD]
                >= state.breaker[layout.THRESHOLD] * state.pod_ints[pod, layout.TRIALS_DONE]
            ):
                open_breaker(state, pod, now)
            else:
                reset_breaker(state, pod)
    if current != layout.CLOSED:
        return
    by_count = state.breaker[layout.WINDOW] <= 0
    most = min(int(state.breaker[layout.MIN_CALLS]), layout.CALL_WINDOW) if by_count else layout.LATEST_CALLS
    while state.pod_ints[pod, layout.CALLS] >= most:
        _forget(state, pod)
    while not by_count and state.pod_ints[pod, layout.CALLS] > 0:
        oldest = (state.pod_ints[pod, layout.CALLS_HEAD] - state.pod_ints[pod, layout.CALLS]) % layout.CALL_WINDOW
        if state.call_times[pod, oldest] > now - state.breaker[layout.WINDOW]:
            break
        _forget(state, pod)
    head = state.pod_ints[pod, layout.CALLS_HEAD] % layout.CALL_WINDOW
    state.call_times[pod, head] = now
    state.call_bad[pod, head] = bad
    state.pod_ints[pod, layout.CALLS_HEAD] = (head + 1) % layout.CALL_WINDOW
    state.pod_ints[pod, layout.CALLS] += 1
    state.pod_ints[pod, layout.CALLS_BAD] += bad
    calls = state.pod_ints[pod, layout.CALLS]
    if (
        calls >= min(int(state.breaker[layout.MIN_CALLS]), most)
        and 100.0 * state.pod_ints[pod, layout.CALLS_BAD] >= state.breaker[layout.THRESHOLD] * calls
    ):
        open_breaker(state, pod, now)
