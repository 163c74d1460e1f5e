"""What happened to a service in a period: its pods, and the latency and the failures that its clients saw."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import accumulate, pairwise
from math import isfinite, nan
from typing import Any, Final

from agentscaler.catalog.exporters import EXPORTERS
from agentscaler.catalog.metrics import Metrics
from agentscaler.core.model.observation import Health, Signal, SignalName
from agentscaler.signals.evaluation import distribution, quick_requests
from agentscaler.signals.evaluation.distribution import Counts
from agentscaler.signals.query import templates
from agentscaler.signals.query.item import Item, along
from agentscaler.signals.query.promql import Dialect
from agentscaler.signals.query.scrapes import UP
from agentscaler_cli.access.archive import Archive, Period

_WINDOW_SECONDS: Final = 60
"""The window of `SignalName.REQUEST_RATE_60`. The totals of a period are passed on as if they were its rates."""
_FINER_HISTOGRAMS: Final = frozenset(each.plain_histogram for each in EXPORTERS)
"""The histograms in which an exporter records the same durations with more buckets."""


@dataclass(frozen=True, slots=True)
class Outcomes:
    """One value for each step of a period. An unknown value is NaN.

    Each method summarizes the given steps, or else all of them. Requests that take at most `quick_seconds` are not runs
    (see `core.model.runs`), and are left out as the operator leaves them out.
    """

    when: Period
    pods: Sequence[float]
    """The pods that Prometheus scraped, tried to scrape, or received metrics from."""
    ended: Sequence[float]
    """Requests that ended, per second."""
    error_ratios: Sequence[float]
    """The share of those that failed."""
    latencies: Sequence[Counts]
    """The latency histogram, with bounds in seconds and cumulative rates. It is empty if no request is known."""
    latency_has_failures: bool = False
    """Whether that histogram also records the requests that fail."""

    def replica_hours(self, steps: Iterable[int] | None = None) -> float:
        """Return the replica-hours in those steps in which the pods are known."""
        return _known_sum(self.pods[step] for step in self._or_all(steps)) * self.when.step_seconds / 3600.0

    def requests(self, steps: Iterable[int] | None = None) -> float:
        """Return the number of requests that ended."""
        return _known_sum(self.ended[step] for step in self._or_all(steps)) * self.when.step_seconds

    def histogram(self, steps: Iterable[int] | None = None) -> Counts:
        """Return the latency histogram with cumulative numbers of requests. It is empty if no request is known."""
        in_bucket: dict[float, float] = defaultdict(float)
        for step in self._or_all(steps):
            for (_, below), (bound, within) in pairwise([(0.0, 0.0), *self.latencies[step]]):
                in_bucket[bound] += max(within - below, 0.0) * self.when.step_seconds
        bounds = sorted(in_bucket)
        return tuple(zip(bounds, accumulate(in_bucket[bound] for bound in bounds), strict=True))

    def latency_seconds(
        self, quantile: float, steps: Iterable[int] | None = None, quick_seconds: float = 0.0
    ) -> float | None:
        """Return a quantile of the latency, or None. Above the highest finite bound, the result is that bound."""
        counts = self.histogram(steps)
        if not counts:
            return None
        if (split := self._split(counts, quick_seconds, quantile)) is not None:
            return split.slow_quantile
        return quick_requests.quantile_of(((0.0, 0.0), *counts), quantile)

    def error_ratio(self, steps: Iterable[int] | None = None, quick_seconds: float = 0.0) -> float | None:
        """Return the share of the runs that failed, or None if no run ended or the metrics do not show failures."""
        known = [step for step in self._or_all(steps) if isfinite(self.error_ratios[step] * self.ended[step])]
        requests = self.requests(known)
        if not requests:
            return None
        failed = sum(self.error_ratios[step] * self.ended[step] for step in known) * self.when.step_seconds
        signals = {
            SignalName.REQUEST_RATE_60: Signal(requests, Health.FRESH),
            SignalName.ERROR_RATIO: Signal(failed / requests, Health.FRESH),
        }
        quick_requests.count_only_runs(signals, self._split(self.histogram(known), quick_seconds, 1.0))
        return signals[SignalName.ERROR_RATIO].value

    def _split(self, counts: Counts, quick_seconds: float, quantile: float) -> quick_requests.Split | None:
        has_failures = self.latency_has_failures
        return quick_requests.split(counts, quick_seconds, quantile, _WINDOW_SECONDS, has_failures=has_failures)

    def _or_all(self, steps: Iterable[int] | None) -> Iterable[int]:
        return range(self.when.steps) if steps is None else steps


def read_outcomes(archive: Archive, when: Period, *, whole_runs: bool = False) -> Outcomes:
    """Read what happened, with about four range queries for each week.

    Args:
        archive: The service and its server.
        when: The period to read.
        whole_runs: Whether to read the durations of runs if the latency objective has another histogram, such as one
            of first tokens.

    Raises:
        CliError: A query failed.
    """
    metrics = archive.metrics
    dialect = archive.dialect

    def values(items: Sequence[Item]) -> list[float]:
        return archive.values(items[0].promql, when) if items else [nan] * when.steps

    latencies, has_failures = _latencies(archive, when, whole_runs=whole_runs)
    return Outcomes(
        when,
        pods=archive.values(_pods(metrics, dialect), when),
        ended=values(_ended(metrics, dialect)),
        error_ratios=values(templates.errors(metrics, dialect, templates.Wanted(windows=(when.step_seconds,)))),
        latencies=latencies,
        latency_has_failures=has_failures,
    )


def _pods(metrics: Metrics, dialect: Dialect) -> str:
    """Count the pods. One that starts or is overloaded has only `up`, and one that pushes its metrics has no `up`."""
    signs = [UP, *(each for names in metrics.chain for each in (names.in_flight, names.requests) if each)]
    is_recent = f"> time() - {dialect.server.stale_after_seconds:g}"
    pods = dict.fromkeys(dialect.per_pod(f"({dialect.sample_time(each)} {is_recent})", within="max") for each in signs)
    return dialect.per_object("count", " or ".join(pods))


@along
def _ended(metrics: Metrics, dialect: Dialect) -> list[Item]:
    return templates.single(metrics, dialect, [SignalName.REQUEST_RATE_60], dialect.value)


def _latencies(archive: Archive, when: Period, *, whole_runs: bool) -> tuple[list[Counts], bool]:
    """Read the first latency histogram that has requests. Also return whether it records the failed ones."""
    dialect = archive.dialect
    for names in archive.metrics.chain:
        metric = names.successful_duration or names.duration
        if metric is None:
            continue
        if whole_runs and names.duration is not None and metric.name not in {names.duration.name, *_FINER_HISTOGRAMS}:
            metric = names.duration
        rows: list[list[dict[str, Any]]] = [[] for _ in range(when.steps)]
        for step, labels, value in archive.samples(dialect.either(*dialect.buckets(metric, when.step_seconds)), when):
            if archive.is_own(labels):
                rows[step].append({"metric": labels, "value" if isinstance(value, str) else "histogram": (0, value)})
        parsed = (distribution.counts(each, archive.server.namespace_label) for each in rows)
        found = [
            tuple((bound * metric.scale, rate) for bound, rate in each.get(archive.request.key, ())) for each in parsed
        ]
        if any(found):
            return found, names.duration is None or set(metric.matchers) <= set(names.duration.matchers)
    return [()] * when.steps, False


def _known_sum(values: Iterable[float]) -> float:
    return sum(value for value in values if isfinite(value))
