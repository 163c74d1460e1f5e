"""Decides which queued runs have waited too long for a model provider. Pure: the caller supplies the time.

During a provider's outage or rate limit, the gate keeps new runs (agent requests) in its queue. It checks that queue at
a fixed interval, the *tick*, and rejects the runs that arrived at or before a time that is called the *cutoff*.

Question: what is the cutoff now?

Usually it lies the maximum wait (`--max-run-wait-seconds`) in the past. There are three exceptions:

1. A short outage or rate limit does not reject a run that has spent most of its wait behind other runs.
2. In an outage, a run is rejected sooner if it could no longer finish before its client gives up.
3. Under a rate limit, runs wait for at most 20 s if the queue is too long to clear in that time.

Example: the maximum wait is 60 s, and a run has waited for a worker for 58 s when an outage begins. The run is not
rejected 2 s later, but only if the outage lasts for 30 s.
"""

from __future__ import annotations

import math
from collections import deque
from typing import Final, NamedTuple

TICK_SECONDS: Final = 0.25
"""The time between two checks of the queue, and so the precision of the maximum wait."""
RATE_LIMIT_SECONDS: Final = 20.0
"""The maximum wait under a rate limit if more runs are queued than have started in this time.

A longer wait would not let more runs through the rate limit, and would only make every run slower. With fewer queued
runs, the queue is about to clear, so its runs may wait for the full time.
"""


class Cutoff(NamedTuple):
    """The arrival times up to which queued runs are rejected. Minus infinity rejects none.

    Attributes:
        general: The cutoff for all runs, with the following exception.
        for_light_clients: The cutoff for a client that has fewer runs than another client with a queue. It applies only
            if the workers are shared fairly between clients, and is never later than `general`.
    """

    general: float
    for_light_clients: float


class Cutoffs:
    """Computes the cutoff. The caller asks for one at each tick at which runs are waiting for a provider."""

    def __init__(self, max_wait_seconds: float) -> None:
        self._outage = _MaxWait(max_wait_seconds)
        self._rate_limit = _MaxWait(max_wait_seconds)
        self._rate_limit_with_long_queue = _MaxWait(min(max_wait_seconds, RATE_LIMIT_SECONDS))
        self._recent_starts: deque[float] = deque()
        """The start times of the runs in the last `RATE_LIMIT_SECONDS`."""

    def run_started(self, now: float) -> None:
        """Record the start of a run that may need the provider."""
        self._recent_starts.append(now)

    def forget_old_starts(self, now: float) -> None:
        """Drop the starts that no longer count. Call this at every tick, even if no provider is failing."""
        while self._recent_starts and self._recent_starts[0] < now - RATE_LIMIT_SECONDS:
            self._recent_starts.popleft()

    def during_outage(self, now: float, useful_wait_seconds: float) -> Cutoff:
        """Return the cutoff, given how long a run can wait and still finish before its client gives up."""
        # The agent would execute a run that starts too late anyway, and then the client's retry as well. Its side
        # effects would happen twice, so the gate rejects it even before the maximum wait.
        cutoff = max(self._outage.tick(now), now - useful_wait_seconds)
        return Cutoff(general=cutoff, for_light_clients=cutoff)

    def during_rate_limit(self, now: float, queued_runs: int) -> Cutoff:
        """Return the cutoff. A long queue shortens the wait, but not for the clients that have added little to it."""
        full_wait_cutoff = self._rate_limit.tick(now)
        short_wait_cutoff = self._rate_limit_with_long_queue.tick(now)
        is_queue_long = queued_runs > len(self._recent_starts)
        general = max(full_wait_cutoff, short_wait_cutoff) if is_queue_long else full_wait_cutoff
        return Cutoff(general, for_light_clients=full_wait_cutoff)


class _MaxWait:
    """A maximum wait that applies only if runs have waited for the provider during half of that time (exception 1)."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        ticks_in_half_of_wait = max(1, math.ceil(seconds / 2 / TICK_SECONDS))
        self._ticks: deque[float] = deque(maxlen=ticks_in_half_of_wait)
        """The times of the latest ticks at which runs were waiting for the provider."""

    def tick(self, now: float) -> float:
        """Record that runs are waiting for the provider now, and return the cutoff."""
        self._ticks.append(now)
        has_enough_ticks = len(self._ticks) == self._ticks.maxlen
        has_waited_half = has_enough_ticks and now - self._ticks[0] <= self._seconds
        return now - self._seconds if has_waited_half else -math.inf
