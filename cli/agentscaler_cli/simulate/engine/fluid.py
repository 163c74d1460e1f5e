"""A pool of workers in steps of one second: the inner loop of the clairvoyant search."""

from __future__ import annotations

import numpy as np

from agentscaler_cli.simulate.engine.compiled import entry_point
from agentscaler_cli.simulate.engine.state import Floats, Ints


@entry_point
def pool_late(
    arrival: Floats, service: Floats, pods: tuple[Ints, Ints, Ints, int], limits: tuple[float, float], max_late: int
) -> tuple[int, float]:
    """Serve requests from one pool in FIFO order.

    A scale-in interrupts nothing: runs continue, and whole pods are billed for them until they end.

    Args:
        arrival: sorted arrival times.
        service: how long each request uses a worker.
        pods: ready pods and billed pods in each second, a zeroed scratch array (two longer), and workers per pod.
        limits: the waits in seconds after which a request is late, and after which it times out.
        max_late: the number of late requests at which to stop.

    Returns:
        The number of late or timed-out requests, and the billed pod-seconds, which are infinite after an early stop.
    """
    late_after, give_up_after = limits
    ready, ordered, ends, workers = pods
    seconds = len(ready)
    requests = len(arrival)
    longest = seconds + 1
    first = 0
    arrived = 0
    running = 0
    late = 0
    billed = 0.0
    for second in range(seconds):
        running -= ends[second]
        while arrived < requests and arrival[arrived] < second + 1:
            arrived += 1
        while first < arrived and second + 1 - arrival[first] > give_up_after:
            first += 1
            late += 1
        free = ready[second] * workers - running
        while free > 0 and first < arrived:
            # Started as soon as a slot is free in this second.
            wait = max(0.0, second - arrival[first])
            late += wait > late_after
            end = int(max(arrival[first], float(second)) + service[first] + 0.5)
            ends[min(max(end, second + 1), longest)] += 1
            first += 1
            running += 1
            free -= 1
        billed += max(ordered[second], -(-running // workers))
        if late > max_late:
            return late, np.inf
    return late + (arrived - first), billed


@entry_point
def in_service(arrival: Floats, service: Floats, load: Floats) -> None:
    """Add to `load` the mean concurrency in each second, assuming that every request starts on arrival."""
    seconds = len(load)
    for request in range(len(arrival)):
        begin = arrival[request]
        end = min(arrival[request] + service[request], float(seconds))
        first = int(begin)
        last = int(end)
        if first >= seconds:
            continue
        if first == last:
            load[first] += end - begin
            continue
        load[first] += first + 1 - begin
        for second in range(first + 1, last):
            load[second] += 1.0
        if last < seconds:
            load[last] += end - last
