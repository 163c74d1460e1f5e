"""Single pods as scrape targets: what each one exports, and how long a request would wait for one of its threads."""

from __future__ import annotations

from dataclasses import dataclass
from heapq import heapify, heapreplace
from math import inf

from agentscaler_cli.simulate.engine import state as layout
from agentscaler_cli.simulate.engine.state import Floats, State

SCRAPE_TIMEOUT_SECONDS = 10.0
"""Prometheus' default. A longer wait for a thread makes no difference to a scrape."""


@dataclass(frozen=True, slots=True, eq=False)
class PodSample:
    """One pod at the time of a scrape."""

    ordinal: int
    """The number of pods that were created before it."""
    is_listening: bool
    """False while its container starts."""
    is_terminating: bool
    restarts: int
    in_flight: int
    counters: Floats
    """The `POD_COUNTERS` since the start of its container."""
    thread_wait_seconds: float
    """How long a run that arrives now would wait for a thread. Infinite from `SCRAPE_TIMEOUT_SECONDS` on."""


def sample_pods(state: State) -> list[PodSample]:
    """Return all pods, oldest first. The kernel must have scraped them at this time."""
    hides_wait = state.constants[layout.HIDES_WAIT] > 0
    samples = []
    for pod in state.live[: state.ints[layout.LIVE]].tolist():
        ints = state.pod_ints[pod].tolist()
        is_listening = ints[layout.STATUS] != layout.STARTING
        is_full = hides_wait and ints[layout.ACTIVE] >= state.pods[pod, layout.POOL]
        samples.append(
            PodSample(
                ordinal=ints[layout.ORDINAL],
                is_listening=is_listening,
                is_terminating=ints[layout.STATUS] == layout.DRAINING,
                restarts=ints[layout.RESTARTS],
                in_flight=ints[layout.BUSY_SCRAPED] if is_listening else 0,
                counters=state.counters[pod].copy(),
                thread_wait_seconds=_thread_wait(state, pod) if is_full else 0.0,
            )
        )
    return samples


def _thread_wait(state: State, pod: int) -> float:
    """Pass the threads of a full pod to its waiting runs in turn, and return when one is left over."""
    runs = state.pod_ints[pod, layout.BUSY]
    slots = state.slot_ints[pod, :runs]
    speed = float(state.pods[pod, layout.SPEED])
    is_waiting = slots[:, layout.OUTCOME] == layout.NOT_SENT
    has_thread = ~is_waiting & (slots[:, layout.POOLED] == 1)
    free_after: list[float] = (
        (state.slot_times[pod, :runs, layout.END][has_thread] - state.pods[pod, layout.CLOCK]) / speed
    ).tolist()
    heapify(free_after)
    patience = min(state.constants[layout.TIMEOUT], state.constants[layout.POOL_TIMEOUT])
    for request in sorted(slots[is_waiting, layout.REQUEST].tolist()):
        if free_after[0] >= SCRAPE_TIMEOUT_SECONDS:
            break
        if state.world[layout.NOW] + free_after[0] < state.arrival[request] + patience:
            heapreplace(free_after, free_after[0] + _busy_seconds(state, request) / speed)
    return free_after[0] if free_after[0] < SCRAPE_TIMEOUT_SECONDS else inf


def _busy_seconds(state: State, request: int) -> float:
    """Return how long the request will use its thread, if the provider stays as it was at its arrival."""
    if not state.doomed[request]:
        return float(state.service[request])
    return float(state.constants[layout.ERROR_AFTER if state.kind_draw[request] < 0.5 else layout.HANG_AFTER])
