"""Detection of scrape intervals from the timestamps of samples.

Each object is measured separately, because the jobs of one server may have different intervals. Results are rounded
to a few values so that objects can share queries. A failed measurement changes nothing. No result depends on the series
of another namespace.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from math import inf
from typing import Final

from agentscaler.catalog.metrics import Metrics
from agentscaler.catalog.signals import CONTRACT
from agentscaler.core.model.observation import Health, Observation, SignalName
from agentscaler.frameworks.preset import Preset
from agentscaler.signals.client.errors import InvalidOverride
from agentscaler.signals.client.prometheus import QueryResponse
from agentscaler.signals.client.servers import DEFAULT_INTERVAL_SECONDS
from agentscaler.signals.endpoint import Endpoint, instant
from agentscaler.signals.evaluation.rows import MALFORMED, Key
from agentscaler.signals.query import containers
from agentscaler.signals.query.fair_share import in_turns
from agentscaler.signals.query.plan import Overrides, with_overrides
from agentscaler.signals.query.promql import OBJECT, Dialect, as_label
from agentscaler.signals.query.request import SignalRequest, listed_pods
from agentscaler.signals.query.scrapes import UP
from agentscaler.signals.side_queries import SideQueries, SideQuery, Task

INTERVALS_SECONDS: Final = (DEFAULT_INTERVAL_SECONDS, 30, 60, 120)
"""The values that measurements are rounded up to. Each has its own shortest rate window."""
TOLERANCE: Final = 1.2
"""A measurement may exceed an interval by this factor and still be rounded down to it: scrapes have jitter."""
LOOKBACK_SECONDS: Final = 300
"""Length of the history in which the gaps between samples are measured."""
REFRESH_SECONDS: Final = 300.0
"""Time between two measurements of an object whose signals are in order."""
RECHECK_SECONDS: Final = 60.0
"""Time between two measurements while samples exist but look too old or too sparse for the known interval."""
RETRY_SECONDS: Final = 10.0
"""Time between two attempts while samples exist and the interval is not known yet."""
MAX_MEASUREMENTS: Final = 8
"""Limit on the groups of objects that are measured, per server and pass. Namespaces take turns."""

_logger = logging.getLogger(__name__)


@dataclass(slots=True)
class _Measurement:
    """The scrape interval of one object, or of the containers of one namespace. Times are monotonic seconds."""

    seconds: float | None = None
    attempted_at: float = -inf
    pause_seconds: float = REFRESH_SECONDS


class ScrapeIntervals:
    """The scrape intervals of the objects of one server. A configured interval turns detection off.

    Args:
        endpoint: The server.
        queries: Sends the queries.
        presets: Framework presets by name.
        clock: Monotonic seconds.
    """

    def __init__(
        self, endpoint: Endpoint, queries: SideQueries, presets: Mapping[str, Preset], clock: Callable[[], float]
    ) -> None:
        self._endpoint = endpoint
        self._queries = queries
        self._presets = presets
        self._clock = clock
        self._objects: dict[tuple[str, str, bool], _Measurement] = {}
        self._kubelet: dict[str, _Measurement] = {}
        """By namespace, because a tenant can export series with the names of the kubelet's."""
        self._forgotten_at = -inf

    def of(self, request: SignalRequest) -> int:
        """Return the interval, in seconds, from which an object's rate windows and staleness limit follow."""
        return self._endpoint.server.scrape_interval_seconds or rounded_interval(self._measured(request))

    def gap_of(self, request: SignalRequest) -> int:
        """Return the seconds within which an object's next sample is due, even above the supported maximum."""
        return max(self.of(request), round(self._measured(request) or 0))

    def of_containers(self, namespace: str) -> int:
        """Return the interval of the kubelet's container metrics, which come from a separate job."""
        known = self._kubelet.get(namespace)
        return self._endpoint.server.scrape_interval_seconds or rounded_interval(known.seconds if known else None)

    def advice(self, request: SignalRequest) -> str:
        """Describe the interval in use, for the message about an object whose samples are too old or too sparse."""
        server, measured = self._endpoint.server, self._measured(request)
        setting = f"prometheus.{server.name}.scrapeIntervalSeconds"
        if server.scrape_interval_seconds is not None:
            return (
                f"The operator expects a scrape interval of {server.scrape_interval_seconds} s ({setting}). "
                "If Prometheus scrapes less often, correct that setting, or remove it to have the interval detected."
            )
        if measured is None:
            return (
                f"The scrape interval has not been detected yet, so the operator assumes {DEFAULT_INTERVAL_SECONDS} s. "
                f"If Prometheus scrapes less often and this message persists, set {setting}."
            )
        if measured > TOLERANCE * INTERVALS_SECONDS[-1]:
            return (
                f"The detected scrape interval is longer than the supported maximum of {INTERVALS_SECONDS[-1]} s. "
                f"Set the scrape interval of the job to {DEFAULT_INTERVAL_SECONDS} s."
            )
        return f"The detected scrape interval is {rounded_interval(measured)} s or less."

    async def measure(
        self, requests: Sequence[SignalRequest], at: float, timeout_seconds: float, patience_seconds: float | None
    ) -> None:
        """Measure the intervals that are due.

        Args:
            requests: This server's objects in the current pass.
            at: Evaluation time, Unix seconds.
            timeout_seconds: Limit for each query. They run concurrently.
            patience_seconds: How long to wait for those that are not shared. Later passes use slower results.
        """
        if self._endpoint.server.scrape_interval_seconds is not None or not self._endpoint.available:
            return
        now = self._clock()
        self._forget(now)
        queries = [self._measure_objects(batch, at, timeout_seconds) for batch in self._due(requests, now)]
        started = await asyncio.gather(*queries, self._measure_kubelet(requests, at, timeout_seconds))
        if tasks := [task for each in started for task in each]:
            await asyncio.wait(tasks, timeout=patience_seconds)

    def review(self, request: SignalRequest, observation: Observation) -> None:
        """Bring the next measurement of an object forward if its signals suggest that the interval is wrong."""
        known = self._objects.get(_key(request))
        if known is None:
            return
        demand = [observation.signal(name) for name in (SignalName.IN_FLIGHT, SignalName.REQUEST_RATE_60)]
        sampled = [signal for signal in demand if signal.observed_at is not None]
        if known.seconds is None and (sampled or observation.value(SignalName.TARGETS)):
            known.pause_seconds = RETRY_SECONDS
        elif any(signal.health in {Health.STALE, Health.EMPTY, Health.PARTIAL} for signal in sampled):
            known.pause_seconds = RECHECK_SECONDS

    def _measured(self, request: SignalRequest) -> float | None:
        known = self._objects.get(_key(request))
        return known.seconds if known is not None else None

    def _due(self, requests: Iterable[SignalRequest], now: float) -> list[list[SignalRequest]]:
        """Group the objects to measure, one group per query.

        A query returns whole namespaces, so every object that shares a namespace with a due one is measured with it.
        """
        groups: dict[tuple[str, Overrides, str], list[tuple[float, SignalRequest]]] = {}
        for request in requests:
            known = self._objects.setdefault(_key(request), _Measurement())
            due_at = known.attempted_at + known.pause_seconds
            apart = "" if request.pods is None else request.uid  # Its query names its pods.
            groups.setdefault((request.preset, request.overrides, apart), []).append((due_at, request))
        batches: list[list[SignalRequest]] = []
        for group in sorted(groups.values(), key=lambda members: min(due_at for due_at, _ in members)):
            namespaces = {request.namespace for due_at, request in group if due_at <= now}
            batches.append([request for _, request in group if request.namespace in namespaces])
        ordered = in_turns(filter(None, batches), lambda batch: frozenset(request.namespace for request in batch))
        return ordered[:MAX_MEASUREMENTS]

    async def _measure_objects(self, batch: Sequence[SignalRequest], at: float, timeout_seconds: float) -> list[Task]:
        first, dialect = batch[0], replace(self._dialect(), pods=listed_pods(batch))
        measurements = {request.key: self._objects[_key(request)] for request in batch}
        for known in measurements.values():
            known.attempted_at, known.pause_seconds = self._clock(), REFRESH_SECONDS
        try:
            metrics = with_overrides(self._presets[first.preset].metrics, first.overrides, dialect)
        except InvalidOverride:
            return []  # The object's own signals report the error.

        def take(namespaces: frozenset[str], response: QueryResponse) -> None:
            for key, seconds in self._parsed(namespaces, response).items():
                if (known := measurements.get(key)) is None:
                    continue
                if rounded_interval(seconds) != rounded_interval(known.seconds):
                    message = "Detected a scrape interval of %.0f s for workload %s/%s on Prometheus server %s."
                    _logger.info(message, seconds, *key, dialect.server.name)
                known.seconds = seconds

        subject = ("intervals", first.preset, first.overrides, first.pods is not None and first.uid)
        promql, call = objects_query(metrics, dialect), partial(instant, at=at)
        query = SideQuery(subject, promql, dialect, timeout_seconds, call, take, has_overrides=bool(first.overrides))
        return await self._queries.ask(query, (request.namespace for request in batch))

    async def _measure_kubelet(
        self, requests: Sequence[SignalRequest], at: float, timeout_seconds: float
    ) -> list[Task]:
        now, dialect = self._clock(), self._dialect()
        due: dict[str, _Measurement] = {}
        for namespace in {request.namespace for request in requests}:
            known = self._kubelet.setdefault(namespace, _Measurement())
            if now - known.attempted_at >= (RECHECK_SECONDS if known.seconds is None else REFRESH_SECONDS):
                known.attempted_at, due[namespace] = now, known
        if not due:
            return []

        def take(namespaces: frozenset[str], response: QueryResponse) -> None:
            for (namespace, _), seconds in self._parsed(namespaces, response).items():
                # The few series of one namespace vary more than the tolerance, and each change regroups its objects.
                if (
                    rounded_interval(seconds * TOLERANCE) != rounded_interval(due[namespace].seconds)
                    or due[namespace].seconds is None
                ):
                    due[namespace].seconds = seconds

        members = [request for request in requests if request.namespace in due]
        promql = kubelet_query(dialect, containers.names_of(dialect.server, (each.container for each in members)))
        query = SideQuery("kubelet interval", promql, dialect, timeout_seconds, partial(instant, at=at), take)
        return await self._queries.ask(query, (request.namespace for request in members))

    def _parsed(self, namespaces: frozenset[str], response: QueryResponse) -> dict[Key, float]:
        """Return the measured seconds by object, or nothing if the response is incomplete."""
        label = self._endpoint.server.namespace_label
        try:
            found = {
                (row["metric"].get(label, ""), row["metric"].get(OBJECT, "")): float(row["value"][1])
                for row in ([] if response.partial else response.result)
            }
        except MALFORMED:
            return {}
        return {key: seconds for key, seconds in found.items() if key[0] in namespaces and 0 < seconds < inf}

    def _dialect(self) -> Dialect:
        return Dialect(self._endpoint.server, capabilities=self._endpoint.capabilities)

    def _forget(self, now: float) -> None:
        """Drop the measurements of deleted objects and namespaces, which no pass has requested for a long time."""
        if now - self._forgotten_at < REFRESH_SECONDS:
            return
        self._forgotten_at, oldest = now, now - 12 * REFRESH_SECONDS
        self._objects = {key: each for key, each in self._objects.items() if not -inf < each.attempted_at < oldest}
        self._kubelet = {key: each for key, each in self._kubelet.items() if each.attempted_at >= oldest}


def objects_query(metrics: Metrics, dialect: Dialect) -> str:
    """Build the query for the scrape interval of each object.

    It measures the metrics that carry demand, because pushed metrics have no `up` series and a pod may have further
    targets with other intervals. The counters come first, because the windows of their rates depend on the result, and
    a gate's runs in flight are scraped more often. The fastest target of a pod counts, and then the slowest pod.
    """
    counters = dict.fromkeys(each.requests for each in metrics.chain if each.requests)
    gauges = dict.fromkeys(each.in_flight for each in metrics.chain if each.in_flight)
    sample_times = (" or ".join(map(dialect.sample_time, sources)) for sources in (counters, gauges, [UP]))
    by_object = (
        dialect.per_object("max", dialect.per_pod(_shortest_gap(times), within="min", across="min"))
        for times in sample_times
        if times
    )
    return " or ".join(by_object)


def kubelet_query(dialect: Dialect, container_names: tuple[str, ...]) -> str:
    """Build the query for the interval of each namespace's container metrics: the median, since timestamps vary."""
    memory, namespace = containers.narrowed(CONTRACT.memory[0], container_names), dialect.server.namespace_label
    return f"quantile by ({as_label(namespace)})(0.5, {_shortest_gap(dialect.sample_time(memory))})"


def _shortest_gap(sample_times: str) -> str:
    """Build the expression for the shortest time between two samples of each series.

    Unlike a count of samples, it is not affected by failed scrapes, by a restart of Prometheus or by a young series.
    Intervals below the step of the subquery read as the step or less. The upper bound is for VictoriaMetrics, whose
    `idelta` returns the value itself for the first point of a series.
    """
    step = DEFAULT_INTERVAL_SECONDS
    gaps = f"idelta(({sample_times})[{2 * step}s:{step}s]) > 0 < {2 * LOOKBACK_SECONDS}"
    return f"min_over_time(({gaps})[{LOOKBACK_SECONDS}s:{step}s])"


def rounded_interval(seconds: float | None) -> int:
    """Return the interval to use for a result of `objects_query`, or the default if there is none."""
    if seconds is None:
        return DEFAULT_INTERVAL_SECONDS
    return next((each for each in INTERVALS_SECONDS if seconds <= TOLERANCE * each), INTERVALS_SECONDS[-1])


def _key(request: SignalRequest) -> tuple[str, str, bool]:
    return request.namespace, request.workload, request.pods is None
