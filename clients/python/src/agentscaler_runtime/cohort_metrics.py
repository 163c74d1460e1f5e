"""The export of the cohort counters. A scrape sees a run in all three counters or in none."""

import fcntl
import os
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from prometheus_client import Counter
from prometheus_client.metrics_core import CounterMetricFamily, Metric
from prometheus_client.registry import Collector

from agentscaler_runtime.cohorts import LEVELS, Cohorts, Sums

_RUNS: Final = ("agent_cohort_runs", "Runs whose horizon has passed, by the concurrency at their admission.")
_LOG_SPEED: Final = ("agent_cohort_log_speed", "Sum of ln(horizon / duration) of those runs.")
_SQUARES: Final = ("agent_cohort_log_speed_squares", "Sum of the squares of ln(horizon / duration) of those runs.")
_LABELS: Final = ("concurrency",)
_LOCK_FILE: Final = "agentscaler-cohorts"


class CohortCollector(Collector):
    """The counters of one process, evaluated at each scrape."""

    def __init__(self, cohorts: Cohorts) -> None:
        self._cohorts = cohorts

    def collect(self) -> Iterable[Metric]:
        """Return the three counters."""
        totals = self._cohorts.totals()
        for described, values in ((_RUNS, totals.runs), (_LOG_SPEED, totals.log_speed)):
            family = CounterMetricFamily(*described, labels=_LABELS)
            for level, value in zip(LEVELS, values, strict=True):
                family.add_metric([str(level)], value)
            yield family
        yield CounterMetricFamily(*_SQUARES, value=totals.squares)


class SharedCohortCounters:
    """The counters of one of several processes, in the files of the client library's multiprocess mode."""

    def __init__(self, cohorts: Cohorts, directory: Path) -> None:
        self._cohorts = cohorts
        self._lock_file = directory / _LOCK_FILE
        runs, log_speed = (Counter(*each, _LABELS, registry=None) for each in (_RUNS, _LOG_SPEED))
        self._levels = [(runs.labels(level), log_speed.labels(level)) for level in LEVELS]
        self._squares = Counter(*_SQUARES, registry=None)
        self._written = Sums()

    def write(self) -> None:
        """Write the runs that have become due. During a scrape, they are left for the next call."""
        totals, written = self._cohorts.totals(), self._written
        if totals == written:
            return
        with suppress(BlockingIOError), self._locked(fcntl.LOCK_EX | fcntl.LOCK_NB):
            for level, (runs, log_speed) in enumerate(self._levels):
                runs.inc(totals.runs[level] - written.runs[level])
                log_speed.inc(totals.log_speed[level] - written.log_speed[level])
            self._squares.inc(totals.squares - written.squares)
            self._written = totals

    @contextmanager
    def reading(self) -> Iterator[None]:
        """Keep all processes from writing for the duration of the context."""
        with self._locked(fcntl.LOCK_SH):
            yield

    @contextmanager
    def _locked(self, how: int) -> Iterator[None]:
        # Opened each time, because forked processes would share the lock of an inherited descriptor.
        file = os.open(self._lock_file, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o666)
        try:
            fcntl.flock(file, how)
            yield
        finally:
            os.close(file)
