"""Exports the time since the agent was last used, from which the operator decides when the service may sleep.

A service *sleeps* when the operator has scaled it to zero pods until the next request. Probes, scrapes and other
*quiet* requests (see `protocols.quiet`) do not count as use, or no service would ever sleep.

Example: the last request ends at 100 s, and a provider call of the agent ends at 130 s. At 200 s, the pod has been idle
for 70 s, however many probes it has answered meanwhile.
"""

from __future__ import annotations

from collections.abc import Callable

from prometheus_client import CollectorRegistry, Gauge

from agentscaler_gate.standby_messages import IDLE_METRIC
from agentscaler_gate.work.tracker import Work


class Activity:
    """Measures the idle time. The proxy calls `began` and `ended` for each request that is not quiet.

    Args:
        registry: The registry of the gate's metrics.
        work: The work of the agent outside of requests.
        has_session: Returns whether a session that was last used this many seconds ago may still be live.
    """

    def __init__(self, registry: CollectorRegistry, work: Work, has_session: Callable[[float], bool]) -> None:
        self._work = work
        self._has_session = has_session
        self._open_requests = 0
        self._ended_at = work.clock()
        text = "Time since the last request or background work, without quiet requests. 0 while a session is live."
        Gauge(IDLE_METRIC, text, registry=registry).set_function(self.idle_seconds)

    def began(self) -> None:
        """Record that a request has arrived."""
        self._open_requests += 1

    def ended(self) -> None:
        """Record that its response has ended."""
        self._open_requests -= 1
        self._ended_at = self._work.clock()

    def idle_seconds(self) -> float:
        """Return the time for which the pod has been unused, or 0 if stopping it now could lose something."""
        seconds = self._work.clock() - max(self._ended_at, self._work.busy_until())
        has_background_work = seconds < 0  # its end is still in the future
        is_in_use = self._open_requests or has_background_work or self._has_session(seconds)
        return 0.0 if is_in_use else seconds
