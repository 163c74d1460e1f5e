"""The time since the agent was last used, which decides when its service may sleep."""

from __future__ import annotations

from collections.abc import Callable

from prometheus_client import CollectorRegistry, Gauge

from agentscaler_gate.standby_messages import IDLE_METRIC
from agentscaler_gate.work.tracker import Work


class Activity:
    """Counts the open requests that are not quiet.

    Args:
        registry: The registry of the gate's metrics.
        work: The work of the agent outside of requests.
        has_session: Returns whether a session that was last used this many seconds ago may still be live.
    """

    def __init__(self, registry: CollectorRegistry, work: Work, has_session: Callable[[float], bool]) -> None:
        self._work = work
        self._has_session = has_session
        self._open = 0
        self._ended_at = work.clock()
        text = "Time since the last request or background work, without quiet requests. 0 while a session is live."
        Gauge(IDLE_METRIC, text, registry=registry).set_function(self.idle_seconds)

    def began(self) -> None:
        """Record that a request has arrived."""
        self._open += 1

    def ended(self) -> None:
        """Record that its response has ended."""
        self._open -= 1
        self._ended_at = self._work.clock()

    def idle_seconds(self) -> float:
        """Return the time for which the pod has been unused, or 0 if stopping it now could lose something."""
        seconds = self._work.clock() - max(self._ended_at, self._work.busy_until())
        return 0.0 if self._open or seconds < 0 or self._has_session(seconds) else seconds
