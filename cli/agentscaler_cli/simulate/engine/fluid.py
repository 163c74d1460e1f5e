"""A pool of workers in steps of one second: the inner loop of the clairvoyant search."""

from __future__ import annotations

import numpy as np

from agentscaler_cli.simulate.engine.compiled import compiled
from agentscaler_cli.simulate.engine.state import Floats, Ints


@compiled
def pool_late(
    arrival: Floats, service: Floats, pods: tuple[Ints, Ints, Ints, int], limits: tuple[float, float], max_late: int
) -> tuple[int, float]:
    """Serve requests from one pool in FIFO order.

    A scale-in interrupts nothing: runs continue, and whole pods are billed for them until they end.

    Args:
        arrival: sorted arrival times.
        service: how long each request holds a worker.
        pods: ready pods and billed pods in each second, a zeroed scratch array (two longer), and workers per pod.
        limits: the waits in seconds after which a request is late, and after which it times out.
        max_late: the number of late requests at which to stop.

    Returns:
        The number of late or timed-out requests, and the billed pod-seconds, which are infinite after an early stop.
    """
    late_after, give_up_after = limits
    ready, ordered, ends, workers = pods
    seconds = len(ready)
    n = len(arrival)
    longest = seconds + 1
    first, nxt, running, late, billed = 0, 0, 0, 0, 0.0
    for t in range(seconds):
        running -= ends[t]
        while nxt < n and arrival[nxt] < t + 1:
            nxt += 1
        while first < nxt and t + 1 - arrival[first] > give_up_after:
            first += 1
            late += 1
        free = ready[t] * workers - running
        while free > 0 and first < nxt:
            # Started as soon as a slot is free in this second.
            wait = max(0.0, t - arrival[first])
            late += wait > late_after
            end = int(max(arrival[first], float(t)) + service[first] + 0.5)
            ends[min(max(end, t + 1), longest)] += 1
            first += 1
            running += 1
            free -= 1
        billed += max(ordered[t], -(-running // workers))
        if late > max_late:
            return late, np.inf
    return late + (nxt - first), billed


@compiled
def in_service(arrival: Floats, service: Floats, load: Floats) -> None:
    """Add to `load` the mean concurrency in each second, assuming that every request starts on arrival."""
    seconds = len(load)
    for i in range(len(arrival)):
        begin, end = arrival[i], min(arrival[i] + service[i], float(seconds))
        a, b = int(begin), int(end)
        if a >= seconds:
            continue
        if a == b:
            load[a] += end - begin
            continue
        load[a] += a + 1 - begin
        for t in range(a + 1, b):
            load[t] += 1.0
        if b < seconds:
            load[b] += end - b
