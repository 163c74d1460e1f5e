"""What a policy could read from Prometheus and the API server, with their delay and resolution."""

from __future__ import annotations

from dataclasses import dataclass
from math import ceil, floor, inf, nan

import numpy as np

from agentscaler.core.model.cohort import LEVELS
from agentscaler.core.model.target import Pod
from agentscaler_cli.simulate.engine import state as c
from agentscaler_cli.simulate.engine.state import Floats, State
from agentscaler_cli.simulate.engine.targets import PodSample, sample_pods

COUNTERS = {
    "requests": c.POD_PART + c.COMPLETED,
    "started": c.POD_PART + c.STARTED,
    "errors": c.POD_PART + c.ERRORS,
    "upstream_calls": c.POD_PART + c.CALLS_SENT,
    "upstream_429": c.POD_PART + c.CALLS_429,
    "upstream_5xx": c.POD_PART + c.CALLS_5XX,
    "upstream_timeout": c.POD_PART + c.CALLS_TIMEOUT,
    "cpu": c.POD_PART + c.CPU_SECONDS,
    "duration_sum": c.POD_PART + c.DURATION_SUM,
    "latency_sum": c.POD_PART + c.SUCCESS_SUM,
    "cache_hits": c.POD_PART + c.CACHE_HITS,
    "cache_misses": c.POD_PART + c.CACHE_MISSES,
    "cache_evictions": c.POD_PART + c.CACHE_EVICTIONS,
    "probes": c.POD_PART + c.PROBES,
    "slow_probes": c.POD_PART + c.SLOW_PROBES,
    "shared_runs": c.POD_PART + c.SHARED_RUNS,
    "rejected_by_breaker": c.QUEUE_PART + c.REJECTED_BREAKER,
    "rejected": c.QUEUE_PART + c.REJECTED,
    "wait_sum": c.QUEUE_PART + c.WAIT_SUM,
}
"""Columns of a scrape's row, by the name that `View.rate` takes. Names follow the fields of `Metrics`."""
HISTOGRAMS = {
    "queue_wait": c.QUEUE_PART + c.QUEUE_WAIT,
    "duration": c.POD_PART + c.DURATION,
    "latency": c.POD_PART + c.SUCCESS_DURATION,
}
"""First bucket's column; `latency` counts successful runs only."""
_GAUGE = {name: column for column, name in enumerate(c.GAUGES)}
_LEVEL_STARTS = np.array([0, *(level + 1 for level in LEVELS[:-1])])
SAME_TIME_SECONDS = 1e-6
"""Times that differ by less than this are equal, apart from rounding."""
EXTRAPOLATED = 1.1
"""Prometheus extrapolates a rate to the edge of its window if that is within this many sample intervals."""


@dataclass(frozen=True, slots=True)
class LiveStats:
    """The per-second statistics that KPA reads from its queue proxies. No other policy may use them."""

    concurrency: Floats
    """Requests in the system, queue included, averaged over each of the last whole seconds, oldest first."""


class View:
    """The service as Prometheus and the API server report it at `now`.

    Values come from the newest scrape that is at least one scrape interval old. Windows end at that scrape too.
    """

    def __init__(self, state: State, phase: float, *, live: bool) -> None:
        self._s = state
        self._phase = phase
        self._step = float(state.constants[c.SCRAPE_EVERY])
        self._kept = state.rows.shape[0]
        self._live = live
        self._pods: tuple[Pod, ...] = ()
        self._version = -1
        self._last = -1
        self.now = 0.0
        self.observed_at = 0.0
        self.changed = False
        self._names: dict[tuple[int, int], Pod] = {}

    def at(self, now: float) -> View:
        """Move the view to the time to which the world has been advanced."""
        self.now = now
        # The tolerance is needed because decisions and scrapes fall on the same grid.
        self._last = min(floor((now - self._phase) / self._step + 1e-6) - 1, int(self._s.ints[c.SCRAPES]) - 1)
        self.observed_at = self._phase + self._last * self._step
        version = int(self._s.ints[c.VERSION])
        self.changed = version != self._version
        if self.changed:
            self._version = version
            self._pods = self._list_pods()
        return self

    @property
    def replicas(self) -> int:
        """The replica count in the target's spec."""
        return int(self._s.ints[c.WANTED])

    @property
    def ready_replicas(self) -> int:
        """The current number of ready pods among `pods`."""
        return sum(pod.ready_at is not None for pod in self._pods)

    @property
    def image(self) -> int:
        """The number of rollouts that have begun."""
        return int(self._s.ints[c.IMAGE])

    @property
    def old_ready_replicas(self) -> int:
        """The ready pods that a rollout has yet to replace."""
        if not self.image:
            return 0
        ints = self._s.pod_ints[self._s.live[: self._s.ints[c.LIVE]]]
        return int(((ints[:, c.STATUS] == c.READY) & (ints[:, c.POD_IMAGE] != self.image)).sum())

    @property
    def pods(self) -> tuple[Pod, ...]:
        """The pods of the current image that are not terminating, oldest first."""
        return self._pods

    @property
    def seen(self) -> bool:
        """Whether any scrape is old enough to be seen."""
        return self._last >= 0

    def gauge(self, name: str) -> float | None:
        """Return the latest value, or None if there is no scrape yet or no pod responded to it."""
        if self._last < 0:
            return None
        row = self._s.rows[self._last % self._kept]
        if name not in {"queue_depth", "targets", "pods", "serving_pods"} and row[_GAUGE["pods"]] == 0:
            return None
        return float(row[_GAUGE[name]])

    def waits(self, window_seconds: float) -> Floats:
        """Return by how many seconds each run that succeeded in the window exceeded its own duration."""
        ended_at = self._s.arrival + self._s.latency
        is_in_window = (ended_at > self.observed_at - window_seconds) & (ended_at <= self.observed_at)
        return np.asarray(self._s.latency[is_in_window] - self._s.service[is_in_window])

    def mean(self, name: str, window_seconds: float) -> float | None:
        """Return the mean of the samples in the window, like `avg_over_time`."""
        first = self._first(window_seconds)
        if self._last < 0:
            return None
        sums = c.N_GAUGES + _GAUGE[name]
        before = self._s.rows[(first - 1) % self._kept, sums] if first > 0 else 0.0
        return float((self._s.rows[self._last % self._kept, sums] - before) / (self._last - first + 1))

    def rate(self, name: str, window_seconds: float) -> float | None:
        """Return the per-second rate with Prometheus' extrapolation, or None with fewer than two samples."""
        factor, first = self._factor(window_seconds)
        if factor is None:
            return None
        column = COUNTERS[name]
        rows = self._s.rows
        start = rows[first % self._kept, column]
        return float((rows[self._last % self._kept, column] - start) * factor)

    def increases(self, histogram: str, window_seconds: float) -> Floats | None:
        """Return the increase of each histogram bucket within the window, without extrapolation."""
        factor, first = self._factor(window_seconds)
        if factor is None:
            return None
        start = HISTOGRAMS[histogram]
        part = slice(start, start + c.N_BUCKETS)
        rows = self._s.rows
        return np.asarray(rows[self._last % self._kept, part] - rows[first % self._kept, part])

    def quantile(self, histogram: str, q: float, window_seconds: float) -> float | None:
        """Compute `histogram_quantile`. Return NaN without observations, and None with fewer than two samples."""
        counts = self.increases(histogram, window_seconds)
        return None if counts is None else histogram_quantile(q, counts)

    def pod_samples(self) -> list[PodSample]:
        """Return what each pod would answer to a scrape now. Unlike the other values, these have no delay.

        Raises:
            ValueError: no scrape falls on this time.
        """
        if abs(self._s.world[c.NEXT_SCRAPE] - self._step - self.now) > SAME_TIME_SECONDS:
            raise ValueError("Samples of single pods exist only at the time of a scrape. Decide at those times.")
        return sample_pods(self._s)

    def cohort_counters(self, *, quick: bool = False) -> Floats:
        """Return the cohort counters of all pods, with one row for each of the `LEVELS`; with `quick`, of quick runs.

        Unlike the other values, they are between zero and one scrape interval old, depending on the pod.
        """
        return np.add.reduceat(self._s.cohorts[c.QUICK_RUNS if quick else c.ALL_RUNS], _LEVEL_STARTS)

    def call_counters(self) -> Floats:
        """Return the current counters of open calls of all pods, with one row for each of the `LEVELS`."""
        return np.add.reduceat(self._s.open_calls, _LEVEL_STARTS)

    @property
    def live(self) -> LiveStats | None:
        """Per-second statistics, for a policy that reads its own proxies."""
        if not self._live:
            return None
        n = int(self._s.ints[c.SECONDS_LIVE])
        kept = min(n, c.SECONDS_KEPT)
        at = np.arange(n - kept, n) % c.SECONDS_KEPT
        return LiveStats(np.diff(self._s.seconds[at], prepend=0.0 if kept == n else nan)[0 if kept == n else 1 :])

    def _first(self, window_seconds: float) -> int:
        """Return the oldest sample in the window, which is open on the left."""
        return max(0, self._last - ceil(window_seconds / self._step - 1e-9) + 1)

    def _factor(self, window_seconds: float) -> tuple[float | None, int]:
        first = self._first(window_seconds)
        if self._last - first < 1:
            return None, first
        span = (self._last - first) * self._step
        before = window_seconds - span
        if before >= EXTRAPOLATED * self._step:
            before = self._step / 2  # the series is younger than the window
        return (span + before) / span / window_seconds, first

    def _list_pods(self) -> tuple[Pod, ...]:
        s = self._s
        found = []
        for p in s.live[: s.ints[c.LIVE]]:
            ints = s.pod_ints[p]
            if ints[c.STATUS] == c.DRAINING or ints[c.POD_IMAGE] != self.image:
                continue
            ready = float(s.pods[p, c.READY_AT]) if ints[c.STATUS] == c.READY else None
            found.append(
                Pod(
                    name=f"pod-{ints[c.ORDINAL]}",
                    created_at=float(s.pods[p, c.CREATED]),
                    ready_at=ready,
                    restarted=bool(ints[c.RESTARTS]),
                    killed_at=float(s.pods[p, c.KILLED_AT]) if ints[c.RESTARTS] else None,
                )
            )
        return tuple(found)


def histogram_quantile(q: float, counts: Floats, bounds: tuple[float, ...] = c.BUCKETS) -> float:
    """Compute a quantile as Prometheus does: linear within a bucket, and capped at the highest finite bound."""
    total = float(counts.sum())
    if total <= 0:
        return nan
    rank = q * total
    below = 0.0
    for i, count in enumerate(counts):
        if below + count >= rank:
            if i == len(counts) - 1:
                return bounds[-1]
            low = bounds[i - 1] if i else 0.0
            return float(low + (bounds[i] - low) * (rank - below) / count) if count else low
        below += float(count)
    return inf
