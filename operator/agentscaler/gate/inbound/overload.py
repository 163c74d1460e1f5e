"""Measures and exports the direct signs that the agent is full: its refusals and its slow probes."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

from prometheus_client.metrics_core import GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from agentscaler.gate.inbound.probes import Probes
from agentscaler.gate.inbound.refusals import Refusals, Ticket
from agentscaler.gate.transport.http import REFUSAL_STATUSES
from agentscaler.gate.work.tracker import Work
from agentscaler_runtime import Runtime

_ACCEPTED: Final = ("agent_accepted_concurrency", "Number of concurrent runs above which the agent refuses runs.")


class Overload(Collector):
    """The signs of one agent."""

    def __init__(self, runtime: Runtime, work: Work, listens: Callable[[], bool]) -> None:
        self._work = work
        self._refusals = Refusals(work.clock)
        self.probes = Probes(runtime.metrics.registry, lambda: runtime.ready and listens())
        runtime.metrics.registry.register(self)

    def run_started(self) -> Ticket:
        """Record the admission of a run."""
        return self._refusals.start()

    def run_ended(self, ticket: Ticket, status: int | None) -> None:
        """Record the end of a run, with the agent's status code, or None if it did not respond."""
        # A provider's limit on concurrent calls depends on the load too, but more pods do not raise it.
        passed_on = self._work.call_refused_at >= ticket.started_at
        self._refusals.finish(ticket, refused=status in REFUSAL_STATUSES and not passed_on)

    def accepted_concurrency(self) -> int | None:
        """Return the number of concurrent runs above which the agent refuses runs, if it is known."""
        return self._refusals.accepted_concurrency

    def collect(self) -> Iterable[Metric]:
        """Return the accepted concurrency, if it is known."""
        if (runs := self.accepted_concurrency()) is not None:
            yield GaugeMetricFamily(*_ACCEPTED, value=runs)
