"""Lets the number of runs in flight grow only slowly after a provider's rate limit. Pure: the caller supplies the time.

While a model provider's rate limit delays the agent's calls, the gate keeps new runs (agent requests) in its queue. If
it started the whole queue as soon as the delays end, every run would be slow. A short *ramp* prevents this.

Question: does the rate limit, or the ramp after it, allow another run?

Invariant: a run that ends can be replaced as soon as the rate limit has ended. The ramp limits only the growth.

Example: 6 runs are in flight when the gate last sees the rate limit. It allows 7 after 1 s, and 8 after 2 s. After 5 s,
only the worker limit applies. If the rate limit returns, the ramp begins again.
"""

from __future__ import annotations

import math
from typing import Final

RAMP_SECONDS: Final = 5.0
"""The duration of the ramp. A longer one would keep workers idle for longer after a rate limit that has passed."""
RAMP_RUNS_PER_SECOND: Final = 1.0
"""The rate at which the runs in flight may grow during the ramp."""


class Ramp:
    """The ramp after the latest rate limit."""

    def __init__(self) -> None:
        self._began_at = -math.inf
        self._initial_runs = 0

    def begin(self, now: float, runs_in_flight: int) -> None:
        """Record that the rate limit delays calls now. As long as that is repeated, the ramp allows no growth."""
        self._began_at = now
        self._initial_runs = runs_in_flight

    def is_in_progress(self, now: float) -> bool:
        """Return whether the rate limit was seen within the last `RAMP_SECONDS`."""
        return now - self._began_at < RAMP_SECONDS

    def forbids_another_run(self, now: float, runs_in_flight: int) -> bool:
        """Return whether the pod already has as many runs as the ramp allows."""
        elapsed_seconds = now - self._began_at
        if elapsed_seconds >= RAMP_SECONDS:
            return False
        allowed_runs = self._initial_runs + int(RAMP_RUNS_PER_SECOND * elapsed_seconds)
        return runs_in_flight >= allowed_runs
