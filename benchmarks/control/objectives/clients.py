"""What the clients of an agent see over time, whatever its metrics say."""

from __future__ import annotations

from dataclasses import dataclass, field

import numpy as np

from agentscaler_cli.simulate.engine import state
from agentscaler_cli.simulate.engine.state import Floats, State
from agentscaler_cli.simulate.engine.world import World
from agentscaler_cli.simulate.run import Timeline
from benchmarks.control.objectives.agents import ERROR_RATIO, FIRST_TOKEN_SECONDS, QUANTILE

PERIOD_SECONDS = 300
"""The length of the periods whose failed runs are compared."""
PERIOD_STEP_SECONDS = 15
"""The time between the starts of two such periods."""
WINDOW_PASSES = 8
"""The passes in one window of a clear miss. They take two minutes, like the operator's own window."""
CLEAR_ERROR_RATIO = 2 * ERROR_RATIO
"""A higher share of failed runs clearly misses the error objective."""
CLEAR_LATENCY_FACTOR = 1.25
"""A p95 above this multiple of its target clearly misses the latency objective."""
CLEAR_RUNS = 3
"""Fewer failed or slow runs in a window can be chance."""
_FAILURES = [state.TIMED_OUT_N, state.FAILED_N, state.KILLED_N, state.REFUSED_N, state.ABANDONED_N]


@dataclass(frozen=True, slots=True, eq=False)
class Ended:
    """The runs that ended in some window."""

    failed: int
    latencies: Floats
    """Of the successful runs."""

    @property
    def failed_ratio(self) -> float:
        return self.failed / max(self.failed + len(self.latencies), 1)

    @property
    def p95_seconds(self) -> float:
        return float(np.quantile(self.latencies, QUANTILE)) if len(self.latencies) else np.nan

    def clearly_miss(self, latency_seconds: float) -> bool:
        """Return whether these runs clearly miss the error objective or this latency objective."""
        slow = int((self.latencies > CLEAR_LATENCY_FACTOR * latency_seconds).sum())
        are_slow = slow >= CLEAR_RUNS and slow > (1 - QUANTILE) * len(self.latencies)
        return are_slow or (self.failed >= CLEAR_RUNS and self.failed_ratio > CLEAR_ERROR_RATIO)


@dataclass(slots=True)
class ClientTimeline(Timeline):
    """A timeline that also tells how the runs ended."""

    unsuccessful: list[int] = field(default_factory=list)
    """Cumulative. It includes all causes."""
    times_first_token: bool = False
    """Whether a latency ends with the first token of a run."""
    _state: State | None = None

    def note(self, world: World, ready: int) -> None:
        """Record the current state."""
        Timeline.note(self, world, ready)
        self.unsuccessful.append(int(world.state.ints[_FAILURES].sum()))
        self._state = world.state

    def latencies(self) -> Floats:
        """Return the latency that the objective limits, for each request. It is NaN unless the run succeeded."""
        assert self._state is not None
        whole_runs = self._state.latency.astype(np.float64)
        return whole_runs - self._state.service + FIRST_TOKEN_SECONDS if self.times_first_token else whole_runs

    def windows(self) -> list[Ended]:
        """Return, for each pass, the runs that ended in the `WINDOW_PASSES` before it."""
        assert self._state is not None
        succeeded = self._state.fate == state.DONE
        ends = self._state.arrival[succeeded] + self._state.latency[succeeded]
        order = np.argsort(ends)
        latencies = self.latencies()[succeeded][order]
        successful = np.searchsorted(ends[order], self.seconds, side="right")
        windows = []
        for last in range(len(self.seconds)):
            first = max(last - WINDOW_PASSES, 0)
            failed = self.unsuccessful[last] - self.unsuccessful[first]
            windows.append(Ended(failed, latencies[successful[first] : successful[last]]))
        return windows


def clear_misses(timeline: ClientTimeline, latency_seconds: float) -> list[bool]:
    """Return, for each pass, whether the clients clearly missed an objective in both of the last two windows.

    The earlier window gives the metrics time to show the miss. The later one shows that it has not ended.
    """
    misses = [window.clearly_miss(latency_seconds) for window in timeline.windows()]
    earlier = [False] * WINDOW_PASSES + misses
    return [now and before for now, before in zip(misses, earlier, strict=False)]


def failed_ratios(ended: State, seconds: float) -> list[float]:
    """Return, for each period of a load of this duration, the failed share of the runs that arrived in it."""
    starts = np.arange(0, seconds - PERIOD_SECONDS + 1, PERIOD_STEP_SECONDS)
    first, last = np.searchsorted(ended.arrival, [starts, starts + PERIOD_SECONDS])
    failed = np.concatenate([[0], np.cumsum(ended.fate != state.DONE)])
    ratios: list[float] = ((failed[last] - failed[first]) / np.maximum(last - first, 1)).tolist()
    return ratios
