"""Describes the metrics from which signals are computed."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

NEGATED: Final = "!~"
"""The prefix of a matcher that selects the series whose label does not match a regular expression."""


class MetricKind(StrEnum):
    """How a metric is read."""

    HISTOGRAM = "Histogram"  # classic (`_bucket`, `_sum`, `_count`) or native, detected automatically
    COUNTER = "Counter"
    GAUGE = "Gauge"


@dataclass(frozen=True, slots=True)
class Metric:
    """One metric of the agent.

    `matchers` are exact label values. A value that starts with `~` is a regular expression, and one that starts with
    `!~` is a negated regular expression.
    """

    name: str
    """Alternative spellings are separated by `|`. An agent exports the metric under one of them."""
    kind: MetricKind
    matchers: tuple[tuple[str, str], ...] = ()
    scale: float = 1.0
    """The factor that converts it to the signal's unit, for example 0.001 for milliseconds."""
    late: bool = False
    """Whether the series appears only with the first run. A pod without it is then idle, not unknown."""
    shared: bool = False
    """Whether every pod reports the same value, that of the whole service."""
    counts_scrape: bool = False
    """Whether a gauge can include the scrape that reads it. One is then subtracted, unless it has recently been 0."""
    at_least: Metric | None = None
    """A gauge of partly the same runs. Their sum would count those twice, so the higher one applies in each pod."""


def counter(name: str, *matchers: tuple[str, str]) -> Metric:
    """Describe a counter that is already in the signal's unit."""
    return Metric(name, MetricKind.COUNTER, matchers)


def gauge(name: str, *matchers: tuple[str, str], scale: float = 1.0) -> Metric:
    """Describe a gauge."""
    return Metric(name, MetricKind.GAUGE, matchers, scale)


def histogram(name: str, *matchers: tuple[str, str], scale: float = 1.0) -> Metric:
    """Describe a classic or native histogram."""
    return Metric(name, MetricKind.HISTOGRAM, matchers, scale)


@dataclass(frozen=True, slots=True)
class CohortMetrics:
    """The counters whose increase is a cohort of runs. The first two have one series for each concurrency level."""

    runs: Metric
    log_speed: Metric
    squares: Metric
    quick_runs: Metric
    quick_log_speed: Metric
    quick_squares: Metric
    """The same three counters for the quick runs alone. Not all pods export them."""
    run_seconds: Metric
    call_seconds: Metric
    """The counters of open calls, which are read in the same windows. A level has series once it has been reached."""


OF_PEERS: Final = frozenset(
    {"ready_peers", "unreachable_peers", "incompatible_peers", "failing_discovery", "shared_runs"}
)
"""The fields of `Metrics` that only a gate with a shared queue exports."""
OF_GATES: Final = OF_PEERS | {
    "bypassing",
    "provider_calls",
    "provider_wait",
    "tokens",
    "outside_calls",
    "background_work",
    "oldest_run",
    "longest_run",
    "draining",
    "background_runs",
    "routing_peers",
    "sessions",
    "created_sessions",
    "idle_time",
    "accepted_concurrency",
    "probes",
    "slow_probes",
    "extra_runs",
    "rejected_in_deadlock",
    "spare_workers",
    "top_caller_queue",
    "throttled_time",
}
"""The fields of `Metrics` that only the gate exports, for any framework."""
OF_RUNS: Final = frozenset({"in_flight", "requests", "duration"})
"""The fields of `Metrics` that define what a run is."""
OF_CONTAINERS: Final = frozenset({"memory", "cpu"})
"""The fields of `Metrics` that every process and container has."""


@dataclass(frozen=True, slots=True)
class Metrics:
    """The metric for each quantity. None means that the framework does not export it, so the signal is unavailable."""

    requests: Metric | None = None
    """Completed runs: a counter, a histogram's count, or a gauge of runs per second."""
    failed_requests: Metric | None = None
    duration: Metric | None = None
    successful_duration: Metric | None = None
    queue_wait: Metric | None = None
    arrivals: Metric | None = None
    """Runs that have started or joined a queue."""
    run_seconds: Metric | None = None
    """The summed durations of the completed runs, without their waits in a queue."""
    in_flight: Metric | None = None
    queue_depth: Metric | None = None
    rejected_by_breaker: Metric | None = None
    rejected: Metric | None = None
    worker_limit: Metric | None = None
    cache_bytes: Metric | None = None
    cache_hits: Metric | None = None
    cache_misses: Metric | None = None
    cache_evictions: Metric | None = None
    cache_expired: Metric | None = None
    breaker_state: Metric | None = None
    upstream_429: Metric | None = None
    upstream_5xx: Metric | None = None
    upstream_timeout: Metric | None = None
    upstream_calls: Metric | None = None
    applied_generation: Metric | None = None
    memory: tuple[Metric, ...] = ()
    """For each pod, the first that exists is used: the container's working set, then the process's resident memory."""
    cpu: tuple[Metric, ...] = ()
    successful_requests: Metric | None = None
    """The fallback if failed runs are not counted: every run that did not succeed has failed."""
    status_labels: tuple[str, ...] = ()
    """The labels that `requests` must have for a missing series of `failed_requests` to mean no failures."""
    success_ratio: Metric | None = None
    """A gauge of the share of successful runs, the fallback if there are no counters."""
    mean_duration: Metric | None = None
    """A gauge of the mean run duration, the fallback if there is no histogram. It provides no quantiles."""
    cache_entries: Metric | None = None
    bypassing: Metric | None = None
    provider_calls: Metric | None = None
    provider_wait: Metric | None = None
    tokens: Metric | None = None
    outside_calls: Metric | None = None
    early_responses: Metric | None = None
    """Without it, they are the `requests` with status 202 in the label that selects the `failed_requests`."""
    background_work: Metric | None = None
    oldest_run: Metric | None = None
    longest_run: Metric | None = None
    draining: Metric | None = None
    background_runs: Metric | None = None
    ready_peers: Metric | None = None
    unreachable_peers: Metric | None = None
    incompatible_peers: Metric | None = None
    failing_discovery: Metric | None = None
    shared_runs: Metric | None = None
    routing_peers: Metric | None = None
    sessions: Metric | None = None
    created_sessions: Metric | None = None
    idle_time: Metric | None = None
    accepted_concurrency: Metric | None = None
    probes: Metric | None = None
    slow_probes: Metric | None = None
    extra_runs: Metric | None = None
    rejected_in_deadlock: Metric | None = None
    spare_workers: Metric | None = None
    top_caller_queue: Metric | None = None
    throttled_time: Metric | None = None
    cohorts: CohortMetrics | None = None
    otherwise: Metrics | None = None
    """Alternative metrics. They are used, signal by signal, for an object that has no series of the ones above."""
    unavailable: Mapping[str, str] = field(default_factory=dict)
    """The signals that the framework's metrics cannot provide, each with the reason and the remedy."""

    @property
    def chain(self) -> tuple[Metrics, ...]:
        """These metrics and their alternatives, in order of precedence."""
        return (self, *(self.otherwise.chain if self.otherwise is not None else ()))
