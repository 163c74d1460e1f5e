"""Records the runs (agent requests) that have reached the agent, and tells whose results no client will get. No I/O.

During a model provider's outage, the egress proxy delays and retries the agent's calls, so that their runs survive.
That is harmful if a run's client gives up and sends the run again, because both runs would then act.

Question: does this provider call belong to a run whose client has left, or will leave before the run can finish?

The gate cannot see which run makes a call. It knows only that the run was open when the call began.

Example: run A reaches the agent at 0 s, and a call begins at 1 s. A's client leaves at 30 s without a response. If no
other run that was open at 1 s is still open, the call is *orphaned*: no client is waiting for it.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable
from typing import Final

from agentscaler_gate.work.patience import Patience

RUN_TIME_MARGIN: Final = 1.5
"""The factor on a measured run duration when it predicts another run, which may take longer."""
_RECENT_RUNS: Final = 100
"""The number of successful runs, and of abandoned ones, that the gate remembers."""
_TOGETHER_SECONDS: Final = 0.1
"""Runs that reach the agent within this time count as having left the queue together."""


class RunRecord:
    """The open runs, and the latest ones that have succeeded or were abandoned.

    Args:
        waited_seconds: Returns the time since a run arrived at the gate, including its time in the queue.
        clock: A monotonic clock, in seconds.

    Attributes:
        started_at: The open runs, with the time at which each reached the agent. The oldest is first.
        durations: The seconds that the latest successful runs took.
    """

    def __init__(self, waited_seconds: Callable[[object], float], clock: Callable[[], float]) -> None:
        self._waited_seconds = waited_seconds
        self._clock = clock
        self.started_at: dict[object, float] = {}
        self.durations: deque[float] = deque(maxlen=_RECENT_RUNS)
        self._abandoned: deque[tuple[float, float]] = deque(maxlen=_RECENT_RUNS)
        """For each run that a client left without a response: when it reached the agent, and when the client left."""
        self._patience = Patience()

    def oldest_started_at(self, default: float) -> float:
        """Return when the oldest open run reached the agent, or `default` if no run is open."""
        return next(iter(self.started_at.values()), default)

    def client_left(self, run: object, seconds_in_agent: float, now: float) -> None:
        """Record that a run's client has left without a response."""
        self._abandoned.append((now - seconds_in_agent, now))
        self._patience.client_left(now, self._waited_seconds(run))

    def is_orphaned(self, call_began_at: float) -> bool:
        """Return whether all runs that could have made a call have ended, and a client has abandoned one of them."""
        may_belong_to_open_run = self.oldest_started_at(default=math.inf) <= call_began_at
        if may_belong_to_open_run:
            return False
        return any(started_at <= call_began_at <= left_at for started_at, left_at in self._abandoned)

    def is_overdue(self, call_began_at: float) -> bool:
        """Return whether the run that has made a call can no longer finish before its client leaves.

        Any open run that had started when the call began may be the one. The gate assumes the one that started last,
        which has the most time left. If several left the queue together, it cannot tell them apart even by their start,
        and assumes the one whose client has waited longest.

        Example: runs can usefully wait for 45 s. Run A started at 0 s, run B at 20 s, and neither was queued. A call
        that began at 10 s can only be A's, and is overdue after 45 s. One that began at 25 s is overdue after 65 s.
        """
        useful_seconds = self.useful_wait_seconds()
        if useful_seconds == math.inf:
            return False
        earlier_starts = (started_at for started_at in self.started_at.values() if started_at <= call_began_at)
        together_since = max(earlier_starts, default=call_began_at) - _TOGETHER_SECONDS
        assumed_runs = (
            run for run, started_at in self.started_at.items() if together_since < started_at <= call_began_at
        )
        return any(self._waited_seconds(run) > useful_seconds for run in assumed_runs)

    def useful_wait_seconds(self) -> float:
        """Return for how long a run can wait and still finish before its client leaves. Infinity if that is unknown.

        Example: with a client timeout of 60 s and a median run of 10 s, it is 60 - 1.5 * 10 = 45 s.
        """
        # A client that is still waiting can disprove the timeout that `Patience` has inferred from those that left.
        oldest_run = next(iter(self.started_at), None)
        self._patience.client_waits(self._waited_seconds(oldest_run))
        timeout_seconds = self._patience.seconds(self._clock())
        if timeout_seconds == math.inf:
            return math.inf
        durations = sorted(self.durations) or [math.inf]
        median_seconds = durations[len(durations) // 2]
        # If runs are long, or none has succeeded yet, the subtraction leaves no time, and even the shortest outage
        # would fail every run. Half of the timeout therefore always remains for the wait.
        return max(timeout_seconds / 2, timeout_seconds - RUN_TIME_MARGIN * median_seconds)
