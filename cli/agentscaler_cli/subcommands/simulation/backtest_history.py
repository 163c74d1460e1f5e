"""Read the history of one AgentDeployment in the form that the simulator needs."""

from __future__ import annotations

from typing import Final

import numpy as np

from agentscaler.core.model.observation import SignalName
from agentscaler.signals.query import scrapes
from agentscaler_cli.access.archive import Archive, Period
from agentscaler_cli.access.outcomes import Outcomes
from agentscaler_cli.simulate.backtest import Bools, History

WAITING_SCRAPE_SECONDS: Final = 1.0
"""Scrapes that take this much longer than the quickest one have waited for a worker."""
_SIGNALS: Final = {
    "completed": SignalName.REQUEST_RATE_60,
    "completed_600": SignalName.REQUEST_RATE_600,
    "in_flight": SignalName.IN_FLIGHT,
    "queued": SignalName.QUEUE_DEPTH,
    "refused": SignalName.REJECTED_RATE,
    "refused_by_breaker": SignalName.REJECTED_BREAKER_RATE,
    "service_seconds": SignalName.SERVICE_TIME,
    "workers": SignalName.WORKER_LIMIT,
    "busiest_pod": SignalName.IN_FLIGHT_MAX,
    "memory_mean_bytes": SignalName.MEMORY_MEAN_BYTES,
    "memory_max_bytes": SignalName.MEMORY_MAX_BYTES,
}


def read_history(archive: Archive, outcomes: Outcomes) -> History:
    """Read the load of the period in which the service had these outcomes.

    Raises:
        CliError: A query failed.
    """
    when = outcomes.when
    signals = archive.signals(_SIGNALS.values(), when)
    observed = {name: np.array(signals[signal]) for name, signal in _SIGNALS.items()}
    queued = observed.pop("queued")
    if np.isnan(observed["busiest_pod"]).all():  # Without a gauge, an idle service has no runs to derive one from.
        observed["in_flight"][(observed["completed"] == 0) & np.isnan(observed["in_flight"])] = 0.0
    return History(
        name=f"{archive.request.namespace}/{archive.request.workload}",
        started_at=when.start,
        step_seconds=float(when.step_seconds),
        durations=archive.shares(archive.metrics.duration, when),
        waits=archive.shares(archive.metrics.queue_wait, when),
        queued=None if np.isnan(queued).all() else queued,
        pods=np.array(outcomes.pods),
        error_ratios=np.array(outcomes.error_ratios),
        scrapes_wait=_scrapes_wait(archive, when),
        **observed,
    )


def _scrapes_wait(archive: Archive, when: Period) -> Bools:
    (waits,) = scrapes.waits(archive.dialect, [when.step_seconds])
    seconds = np.array(archive.values(waits.promql, when))
    timed_out = np.array(archive.values(scrapes.timed_out(archive.dialect).promql, when))
    return (seconds >= WAITING_SCRAPE_SECONDS) | (timed_out > 0)
