"""The cohort counters of a pod, which count each run one horizon after its admission."""

from __future__ import annotations

from math import log

import numpy as np

from agentscaler_cli.simulate.engine import state as layout
from agentscaler_cli.simulate.engine.compiled import compiled
from agentscaler_cli.simulate.engine.overload import REFUSAL_SECONDS
from agentscaler_cli.simulate.engine.state import State

MAX_WAIT_SHARE = 0.25
"""As in the gate, a run that has queued for more than this share of the horizon is not counted."""
GOLDEN_RATIO = 0.6180339887498949
"""The fractions of its multiples spread evenly over the unit interval."""


@compiled
def note_admission(state: State, pod: int, request: int) -> None:
    """Append the request, which the pod has just admitted, to the pod's uncounted runs."""
    state.met[request] = state.pod_ints[pod, layout.BUSY]
    if state.pod_ints[pod, layout.UNCOUNTED] == 0:
        state.pod_ints[pod, layout.UNCOUNTED_HEAD] = request
    else:
        state.behind[state.pod_ints[pod, layout.UNCOUNTED_TAIL]] = request
    state.pod_ints[pod, layout.UNCOUNTED_TAIL] = request
    state.pod_ints[pod, layout.UNCOUNTED] += 1


@compiled
def _count(state: State, kind: int, request: int, log_speed: float) -> None:
    state.cohorts[kind, state.met[request], layout.COHORT_RUNS] += 1
    state.cohorts[kind, state.met[request], layout.COHORT_LOGS] += log_speed
    state.cohorts[kind, state.met[request], layout.COHORT_SQUARES] += log_speed * log_speed


@compiled
def count_runs(state: State, pod: int, now: float) -> None:
    """Count the runs that the pod admitted at least one horizon before `now`."""
    horizon = state.world[layout.HORIZON]
    while state.pod_ints[pod, layout.UNCOUNTED] > 0:
        request = state.pod_ints[pod, layout.UNCOUNTED_HEAD]
        if state.arrival[request] + state.wait[request] + horizon > now:
            return
        state.pod_ints[pod, layout.UNCOUNTED_HEAD] = state.behind[request]
        state.pod_ints[pod, layout.UNCOUNTED] -= 1
        if state.wait[request] > MAX_WAIT_SHARE * horizon:
            continue
        seconds = horizon
        if state.fate[request] == layout.DONE:
            # The compiled kernel subtracts in single precision, so the interpreted one must round too.
            seconds = float(np.float32(state.latency[request] - state.wait[request]))
        elif state.fate[request] == layout.DECLINED:
            seconds = REFUSAL_SECONDS
        speed = horizon / min(max(seconds, horizon / state.constants[layout.MAX_SPEED]), horizon)
        _count(state, layout.ALL_RUNS, request, log(speed))
        if speed >= state.constants[layout.QUICK_SPEED]:
            _count(state, layout.QUICK_RUNS, request, log(speed))


@compiled
def scrape_cohorts(state: State, pod: int, now: float) -> None:
    """Read the pod's counters as they were at its own offset in the scrape interval that ends at `now`.

    Prometheus scrapes each pod at another time. A cohort therefore mixes runs of slightly different moments, which can
    make a change in the provider's speed look like an effect of concurrency.
    """
    age = (state.pod_ints[pod, layout.ORDINAL] + 1) * GOLDEN_RATIO % 1.0 * state.constants[layout.SCRAPE_EVERY]
    count_runs(state, pod, now - age)


@compiled
def change_horizon(state: State, now: float) -> None:
    """Apply the pending horizon. If it is shorter, the pods drop the runs that they have not counted yet."""
    if state.world[layout.NEW_HORIZON] == state.world[layout.HORIZON]:
        return
    for position in range(state.ints[layout.LIVE]):
        count_runs(state, state.live[position], now)
        if state.world[layout.NEW_HORIZON] < state.world[layout.HORIZON]:
            state.pod_ints[state.live[position], layout.UNCOUNTED] = 0
    state.world[layout.HORIZON] = state.world[layout.NEW_HORIZON]
