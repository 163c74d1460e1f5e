"""Decides what it means that scraped pods have no series of runs. Many exporters create those with the first run.

Missing series can mean that the pods are idle, or that the operator reads the wrong metric. If some pods have the
series, the metric is right, and the others are idle. If none has them, the first evidence that applies decides:

- Another duration histogram shows that the pods are busy. The mapping then misses their work.
- Earlier pods had the series, and were idle when they ended. The mapping is then known to work, so the pods are idle.
- Without either, the service is probably new, and its load stays unknown.

Invariant: a wrong metric never makes a busy service look idle.

A wrong mapping shows only under load. Missing series therefore never count as idle after a release has replaced busy
pods, or for two minutes after a container has restarted.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Final

from agentscaler.api.conditions import Reason
from agentscaler.catalog.signals import BUSIEST_POD_LOADS, QUEUE_SIGNALS, carried_by
from agentscaler.core.model.observation import Health, Observation, Signal
from agentscaler.core.model.observation import SignalName as S
from agentscaler.signals.query import silence

BUSY_RUNS: Final = 0.1
"""A pod whose timer shows a higher mean concurrency is doing work. Probes and scrapes take far less time."""
QUIET_SECONDS: Final = 180.0
"""Series that showed no run for this many seconds before they ended were idle. A draining pod is quiet for less."""
NO_RUNS_YET: Final = (
    "Prometheus scrapes the pods, but they have not recorded a run yet. No pod is removed until they do. If the "
    "service has served runs, check spec.framework, spec.signals.overrides, and the port and the path that Prometheus "
    "scrapes."
)
_NO_RUN: Final = "the pods are scraped, and have recorded no run"
_ZERO: Final = (*carried_by("requests"), *BUSIEST_POD_LOADS)
"""The signals that are 0 without a run."""
_IDLE: Final = (S.QUEUE_WAIT, S.LATE_RATIO, S.LATENCY, S.ERROR_RATIO, S.SERVICE_TIME)
"""The signals that have no value without a run."""
_OF_MISSING_SERIES: Final = {Reason.SIGNALS_EMPTY, Reason.SIGNALS_STALE}


@dataclass(frozen=True, slots=True)
class Silence:
    """What the pods of an object without series of runs show instead."""

    busy_metrics: tuple[str, ...] = ()
    """The metrics that record work, which the mapping therefore misses."""
    is_half_scraped: bool = False
    """Whether a job fails to scrape a pod that another job scrapes."""
    has_restarted: bool = False
    """Whether a restart has just erased the series. The mapping is then right, and the pods may be far from idle."""


def silence_of(rows: Mapping[str, float]) -> Silence:
    """Interpret the rows of `query.silence.present`."""
    if silence.RESTARTED_PODS in rows:
        return Silence(has_restarted=True)
    work = {row.removeprefix(silence.WORK): runs for row, runs in rows.items() if row.startswith(silence.WORK)}
    return Silence(
        tuple(sorted(name for name, runs in work.items() if runs > BUSY_RUNS)),
        silence.HALF_SCRAPED_PODS in rows,
    )


def has_ended_idle(rows: Mapping[str, float], step_seconds: float) -> bool:
    """Return whether the mapping has worked, and showed no run when its last pods were replaced or removed.

    Series that end under load are no evidence, because the new pods may have lost their instrumentation.

    Args:
        rows: The rows of `query.silence.past`.
        step_seconds: The resolution of their times.
    """
    last_seen, last_busy = rows.get(silence.LAST_SEEN), rows.get(silence.LAST_BUSY)
    if last_seen is None or silence.FIRST_TARGET not in rows:
        return False
    if last_busy is None:
        return True
    before_replacement = min(rows[silence.FIRST_TARGET] - step_seconds, last_seen)
    return last_busy < before_replacement or last_seen - last_busy >= QUIET_SECONDS


def has_no_runs(seen: Observation) -> bool:
    """Return whether pods are scraped, but none has a current series that shows a run."""
    rate = seen.signal(S.REQUEST_RATE_60)
    if not seen.value(S.TARGETS_UP) or not _lacks_series(rate) or rate.observed_at is not None:
        return False
    return _has_idle_gauge(seen) or _lacks_series(seen.signal(S.IN_FLIGHT))


def is_idle(seen: Observation, found: Silence, *, ended_idle: bool) -> bool:
    """Return whether there is evidence that an object for which `has_no_runs` holds is idle.

    Recorded probes and a gauge of 0 are no evidence. They look the same if the work is on a WebSocket or in a task.
    """
    may_hide_runs = found.busy_metrics or found.is_half_scraped or seen.value(S.TARGETS_TIMED_OUT)
    return ended_idle and not may_hide_runs


def as_idle(seen: Observation) -> Observation:
    """Return the observation of a service whose scraped pods have no runs."""
    at = seen.signal(S.TARGETS_UP).observed_at
    zero = Signal(0.0, Health.FRESH, at, _NO_RUN)
    signals = dict(seen.signals)
    signals |= {name: zero for name in _ZERO if name in signals}
    signals |= {name: Signal(None, Health.IDLE, at, _NO_RUN) for name in _IDLE if name in signals}
    signals |= {name: zero for name in QUEUE_SIGNALS if name in signals and _lacks_series(signals[name])}
    if seconds := seen.signal(S.SERVICE_TIME).value:  # The runs of earlier pods show how long a first run may take.
        signals[S.SERVICE_TIME] = Signal(seconds, Health.FRESH, at)
    if not _has_idle_gauge(seen):
        signals[S.IN_FLIGHT] = replace(zero, derived=True)  # A first run may be visible only after it has ended.
        signals[S.PODS_REPORTING] = seen.signal(S.TARGETS_UP)
    return replace(seen, signals=signals, problems=_other_problems(seen))


def awaiting_runs(seen: Observation) -> Observation:
    """Return the observation of a service that is probably new. Its load stays unknown, so it keeps its pods."""
    return replace(seen, problems=(*_other_problems(seen), (str(Reason.NO_RUNS_YET), NO_RUNS_YET)))


def _other_problems(seen: Observation) -> tuple[tuple[str, str], ...]:
    return tuple(each for each in seen.problems if each[0] not in _OF_MISSING_SERIES)


def _has_idle_gauge(seen: Observation) -> bool:
    return seen.value(S.IN_FLIGHT) == 0 and not seen.signal(S.IN_FLIGHT).derived


def _lacks_series(signal: Signal) -> bool:
    return signal.health is Health.EMPTY or (signal.health is Health.STALE and signal.observed_at is None)
