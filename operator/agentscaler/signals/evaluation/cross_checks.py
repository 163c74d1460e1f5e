"""Compares the signals of an object without a gate with each other, and withdraws the values that are impossible.

A withdrawn signal is Invalid, or Partial if a lower bound is certain. It then neither adds nor removes pods.

There are three checks, whose rows come from `query.cross_checks`:

- A counter of runs falls without a restart, because several processes answer the scrapes in turn. A real restart shows
  in the pod's status, in a refused scrape, or in a new `process_start_time_seconds`.
- The in-flight gauge *leaks*: it stays far above the concurrency that the completed runs imply.
- Each run creates a new series, because the path label contains IDs. `rate()` cannot see the first request of a series,
  so it misses those runs.

Example: completed runs imply 20 runs in flight. The gauge leaks if it stays above 1.5 * 20 + 5 = 35 for 10 minutes,
while runs keep completing. Until it has fallen, the load is the derived 20 runs, as a lower bound.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Final

from agentscaler.api.conditions import Reason
from agentscaler.catalog.signals import BUSIEST_POD_LOADS, CATALOGUE, carried_by
from agentscaler.core.model.observation import Health, Signal
from agentscaler.core.model.observation import SignalName as S
from agentscaler.signals.evaluation.derived import running_work
from agentscaler.signals.evaluation.readings import Reading
from agentscaler.signals.query.cross_checks import (
    CHECKED_SECONDS,
    FIRST_RUNS,
    IN_FLIGHT_FLOOR,
    JUMPING_PODS,
    NEW_SERIES,
    OTHER_WORK,
)

JUMPING_COUNTERS: Final = (
    "The counters of a pod jump backwards without a restart, so rates, errors and latency are unknown. Several worker "
    "processes probably answer the scrapes in turn. Run one process in each pod, or enable the exporter's multiprocess "
    "mode: PROMETHEUS_MULTIPROC_DIR in Python, or the cluster metrics of prom-client in Node.js."
)
LEAKING_GAUGE: Final = (
    "For 10 minutes, the gauge of in-flight runs has been far above what the completed runs explain, so the load is "
    "known only in part. The agent probably fails to lower the gauge after some runs, or some runs never end. Lower it "
    "on errors and cancellations too, give runs a timeout, or remove spec.signals.overrides.inFlight."
)
OTHER_METHOD: Final = (
    "The pods spend more time in other requests, such as GET streams, than in the POST requests that count as runs. "
    "Idle streams need no action. If those requests are runs, add spec.gate, or run `agentscaler status NAME "
    "--overrides`, select their method and path in its output, and apply it."
)
UNBOUNDED_LABEL: Final = (
    "Many requests create a series of their own, which no rate counts, so the load is known only in part. The path "
    "label probably contains IDs. Record the route instead, such as /threads/:id, or drop that label in the exporter. "
    'For prometheus-flask-exporter, pass group_by="url_rule" to PrometheusMetrics().'
)

BUSY_SHARE: Final = 0.1
"""A pod that spends more than this share of its time in requests does work. Probes and scrapes take far less."""
ENOUGH_RUNS: Final = 20
"""The runs that must have completed in `CHECKED_SECONDS` before their durations refute anything."""
INSTANT_SECONDS: Final = 0.05
"""A run that takes fewer seconds has called no model."""
UNCOUNTED_SHARE: Final = 0.2
"""New series may be at most this share of the counted requests. Each hides a run, and the counted ones may be quick."""
LONGEST_MEAN_SECONDS: Final = 120.0
"""If runs take more seconds on average, many outlast `CHECKED_SECONDS`, so completed ones do not explain a gauge."""
LEAK_FACTOR: Final = 1.5
"""A gauge leaks if its lowest value is this many times the mean concurrency. An honest one is below the mean."""
LEAK_RUNS: Final = 5.0
"""The runs by which a gauge may exceed that limit. A few long runs are no fault."""
OPEN_SHARE: Final = 0.2
"""If the gauge grows by more than this share of the completed runs, the runs are piling up and not leaking."""
STEADY_SHARE: Final = 0.75
"""Runs keep completing while the last minute's rate is at least this share of the rate over `CHECKED_SECONDS`."""

_KNOWN: Final = {Health.FRESH, Health.PARTIAL}
_OF_COUNTERS: Final = (
    S.QUEUE_WAIT,
    S.LATE_RATIO,
    S.LATENCY,
    S.ERROR_RATIO,
    S.RUN_SHARE,
    *(name for name, source in CATALOGUE.items() if source.window and name is not S.CPU_CORES),
)
"""The signals that come from the rate of one of the agent's counters."""
_OF_GAUGES: Final = (S.IN_FLIGHT, S.IN_FLIGHT_MAX, *carried_by("queue_depth"))
"""The signals that show the load of the process that has answered the scrape."""
_OF_TIMER: Final = (S.IN_FLIGHT, S.IN_FLIGHT_MAX, S.SERVICE_TIME, S.SERVICE_TIME_120, *BUSIEST_POD_LOADS)
"""The signals that omit the runs that no rate counts."""


@dataclass(frozen=True, slots=True)
class Evidence:
    """What the checks need besides the signals."""

    rows: tuple[Mapping[str, float], Mapping[str, float]]
    """The rows of the preset's metrics, and those of the overrides."""
    readings: Mapping[S, Reading]
    was_leaking: bool
    """Whether the gauge was found to leak in the last pass."""
    restarted_pods: int
    """The pods in which a container has recently restarted. A crash loop can look like several processes."""
    is_recognized: bool
    """Whether the operator has chosen the metrics. A user who names them has stated which requests are runs."""

    def row(self, name: str, like: S) -> float | None:
        """Return a row that comes from the same metric as a signal."""
        return self.rows[self.readings[like].scope].get(name)


def withdraw_impossible(signals: dict[S, Signal], evidence: Evidence) -> str:
    """Replace the signals that cannot be true. Return the cause with its remedy, or "" if all signals agree."""
    if S.SCRAPE_WAIT not in signals:  # The gate is one process, and times whole runs.
        return ""
    if (evidence.row(JUMPING_PODS, like=S.REQUEST_RATE_60) or 0) > evidence.restarted_pods:
        withdraw_counters(signals)
        return JUMPING_COUNTERS
    in_flight, durations = evidence.readings[S.IN_FLIGHT], evidence.readings[S.SERVICE_TIME]
    if in_flight.scope > durations.scope and not signals[S.IN_FLIGHT].derived:
        return ""  # The user's gauge may count other work than the preset's requests, such as background runs.
    new_series = evidence.row(NEW_SERIES, like=S.SERVICE_TIME) or 0.0
    if evidence.is_recognized and new_series > UNCOUNTED_SHARE * _completed_runs(signals):
        _withdraw_durations(signals, "the mapped series omit much of the work")
        return UNBOUNDED_LABEL
    if _leaks(signals, evidence):
        _withdraw_gauge(signals)
        return LEAKING_GAUGE
    return ""


def uncounted_requests(signals: Mapping[S, Signal], evidence: Evidence) -> list[tuple[str, str]]:
    """Return a warning if the requests of other methods take more time than the runs. They may be idle streams."""
    if not evidence.is_recognized:
        return []
    seen_work = (_value(signals, S.REQUEST_RATE_300) or 0.0) * (_value(signals, S.SERVICE_TIME) or 0.0)
    idle_work = BUSY_SHARE * (_value(signals, S.TARGETS) or 1.0)
    other_work = evidence.row(OTHER_WORK, like=S.SERVICE_TIME) or 0.0
    return [(Reason.UNCOUNTED_REQUESTS, OTHER_METHOD)] if other_work > max(seen_work, idle_work) else []


def _leaks(signals: Mapping[S, Signal], evidence: Evidence) -> bool:
    """Return whether the gauge has stayed far above the concurrency that follows from Little's law.

    Without completions, a leak looks like a provider that hangs. So a leak is found only while runs keep completing,
    and is then assumed until the gauge is explained.
    """
    floor = evidence.row(IN_FLIGHT_FLOOR, like=S.IN_FLIGHT)
    in_flight = _value(signals, S.IN_FLIGHT)
    if floor is None or in_flight is None:
        return False
    seconds = _value(signals, S.SERVICE_TIME) or 0.0
    recent_rate = _value(signals, S.REQUEST_RATE_60) or 0.0
    lasting_rate = _value(signals, S.REQUEST_RATE_600) or 0.0
    uncounted_rate = (evidence.row(FIRST_RUNS, like=S.REQUEST_RATE_600) or 0.0) / CHECKED_SECONDS
    explained = (max(recent_rate, lasting_rate) + uncounted_rate) * seconds
    if evidence.was_leaking:
        return floor > explained + LEAK_RUNS
    completed = _completed_runs(signals)
    if completed < ENOUGH_RUNS or not INSTANT_SECONDS <= seconds <= LONGEST_MEAN_SECONDS:
        return False
    keeps_completing = recent_rate >= STEADY_SHARE * lasting_rate
    piles_up = in_flight - floor > explained + OPEN_SHARE * completed
    # The histogram may omit failed runs, and each of them may have lasted for the whole window.
    failed = (_value(signals, S.ERROR_RATIO) or 0.0) * (_value(signals, S.RUN_SHARE) or 1.0) * completed
    return keeps_completing and not piles_up and floor > LEAK_FACTOR * explained + LEAK_RUNS + failed


def withdraw_counters(signals: dict[S, Signal]) -> None:
    """Replace the signals that are wrong if several processes answer the scrapes in turn."""
    why = "the counters of a pod jump backwards"
    from_counters = [*_OF_COUNTERS, *([S.IN_FLIGHT] if signals[S.IN_FLIGHT].derived else [])]
    for name in from_counters:
        if name in signals and signals[name].health not in {Health.EMPTY, Health.ERROR}:
            signals[name] = Signal(None, Health.INVALID, signals[name].observed_at, why)
    _mark_as_lower_bounds(signals, _OF_GAUGES, "each scrape shows only one of a pod's processes")


def _withdraw_durations(signals: dict[S, Signal], why: str) -> None:
    if S.LATENCY in signals:
        signals[S.LATENCY] = Signal(None, Health.INVALID, signals[S.LATENCY].observed_at, why)
    if signals[S.IN_FLIGHT].health is Health.IDLE:
        signals[S.IN_FLIGHT] = replace(signals[S.IN_FLIGHT], value=0.0, health=Health.PARTIAL, detail=why)
    _mark_as_lower_bounds(signals, _OF_TIMER, why)


def _withdraw_gauge(signals: dict[S, Signal]) -> None:
    why = "the gauge leaks"
    observed_at = signals[S.IN_FLIGHT].observed_at
    work = running_work(signals)
    runs = work.value if work is not None else 0.0
    signals[S.IN_FLIGHT] = Signal(runs, Health.PARTIAL, observed_at, f"{why}; from completed runs", derived=True)
    signals[S.IN_FLIGHT_MAX] = Signal(None, Health.INVALID, observed_at, why)


def _mark_as_lower_bounds(signals: dict[S, Signal], names: Iterable[S], why: str) -> None:
    for name in names:
        if _value(signals, name) is not None:
            signals[name] = replace(signals[name], health=Health.PARTIAL, detail=why)


def _completed_runs(signals: Mapping[S, Signal]) -> float:
    return (_value(signals, S.REQUEST_RATE_600) or 0.0) * CHECKED_SECONDS


def _value(signals: Mapping[S, Signal], name: S) -> float | None:
    signal = signals.get(name)
    return signal.value if signal is not None and signal.health in _KNOWN else None
