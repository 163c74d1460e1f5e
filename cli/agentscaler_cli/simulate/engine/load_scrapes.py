"""The frequent scrapes of the few series that show a gate's load."""

from __future__ import annotations

from collections import deque
from typing import NamedTuple

from agentscaler_cli.simulate.engine import state as layout
from agentscaler_cli.simulate.engine.state import State

KEPT_SCRAPES = 64
"""They cover a minute at any interval from 1 s."""


class LoadScrape(NamedTuple):
    """The load of all pods at one time."""

    at: float
    arrivals: float
    """The runs that have started or joined a queue since the simulation began."""
    in_flight: float
    in_flight_max: float
    queue_depth: float
    pods: float


class LoadScrapes:
    """The recent scrapes. Unlike Prometheus, they miss no arrival at a pod that has just started."""

    def __init__(self) -> None:
        self._scrapes: deque[LoadScrape] = deque(maxlen=KEPT_SCRAPES)

    @property
    def newest(self) -> LoadScrape | None:
        """The last scrape, or None if there is none or no pod has responded to it."""
        return self._scrapes[-1] if self._scrapes and self._scrapes[-1].pods else None

    def add(self, state: State) -> None:
        """Scrape all pods that have started."""
        pods = state.pod_ints[state.live[: state.ints[layout.LIVE]]].tolist()
        runs = [pod[layout.BUSY] - pod[layout.LANE_CALLS] for pod in pods if pod[layout.STATUS] != layout.STARTING]
        queued = float(state.ints[layout.QUEUED_N])
        # Each run has a recorded wait once it has started, or has left the queue in another way.
        ended_waits = float(state.queue_counters[layout.QUEUE_WAIT :].sum())
        now = float(state.world[layout.NOW])
        self._scrapes.append(LoadScrape(now, ended_waits + queued, sum(runs), max(runs, default=0), queued, len(runs)))

    def arrival_rate(self, window_seconds: float) -> float | None:
        """Return the rate between the scrapes in a window, or else between the last two. None with fewer than two."""
        if self.newest is None or len(self._scrapes) == 1:
            return None
        last = self._scrapes[-1]
        first = self._scrapes[-2]
        for scrape in reversed(self._scrapes):
            if last.at - scrape.at >= window_seconds:
                break
            first = min(first, scrape)
        return (last.arrivals - first.arrivals) / (last.at - first.at)
