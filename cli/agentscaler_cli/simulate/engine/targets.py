"""Single pods as scrape targets: what each one exports, and how long a request would wait for one of its threads."""

from __future__ import annotations

from dataclasses import dataclass
from heapq import heapify, heapreplace
from math import inf

from agentscaler_cli.simulate.engine import state as c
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


def sample_pods(s: State) -> list[PodSample]:
    """Return all pods, oldest first. The kernel must have scraped them at this time."""
    hides_wait = s.constants[c.HIDES_WAIT] > 0
    samples = []
    for p in s.live[: s.ints[c.LIVE]].tolist():
        ints = s.pod_ints[p].tolist()
        is_listening = ints[c.STATUS] != c.STARTING
        is_full = hides_wait and ints[c.ACTIVE] >= s.pods[p, c.POOL]
        samples.append(
            PodSample(
                ordinal=ints[c.ORDINAL],
                is_listening=is_listening,
                is_terminating=ints[c.STATUS] == c.DRAINING,
                restarts=ints[c.RESTARTS],
                in_flight=ints[c.BUSY_SCRAPED] if is_listening else 0,
                counters=s.counters[p].copy(),
                thread_wait_seconds=_thread_wait(s, p) if is_full else 0.0,
            )
        )
    return samples


def _thread_wait(s: State, p: int) -> float:
    """Pass the threads of a full pod to its waiting runs in turn, and return when one is left over."""
    runs = s.pod_ints[p, c.BUSY]
    slots = s.slot_ints[p, :runs]
    speed = float(s.pods[p, c.SPEED])
    is_waiting = slots[:, c.OUTCOME] == c.NOT_SENT
    has_thread = ~is_waiting & (slots[:, c.POOLED] == 1)
    free_after: list[float] = ((s.slot_times[p, :runs, c.END][has_thread] - s.pods[p, c.CLOCK]) / speed).tolist()
    heapify(free_after)
    patience = min(s.constants[c.TIMEOUT], s.constants[c.POOL_TIMEOUT])
    for r in sorted(slots[is_waiting, c.REQUEST].tolist()):
        if free_after[0] >= SCRAPE_TIMEOUT_SECONDS:
            break
        if s.world[c.NOW] + free_after[0] < s.arrival[r] + patience:
            heapreplace(free_after, free_after[0] + _held_seconds(s, r) / speed)
    return free_after[0] if free_after[0] < SCRAPE_TIMEOUT_SECONDS else inf


def _held_seconds(s: State, r: int) -> float:
    """Return how long request `r` will hold its thread, if the provider stays as it was at its arrival."""
    if not s.doomed[r]:
        return float(s.service[r])
    return float(s.constants[c.ERROR_AFTER if s.kind_draw[r] < 0.5 else c.HANG_AFTER])
