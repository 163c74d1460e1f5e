"""Reads the past from Prometheus. For the signals of a service, it uses the operator's own queries."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from math import ceil, nan
from statistics import fmean
from typing import Any, Final, Self

from agentscaler.catalog.metrics import Metric, Metrics
from agentscaler.core.model.observation import SignalName
from agentscaler.frameworks.registry import PRESETS
from agentscaler.signals.client import capabilities
from agentscaler.signals.client.errors import QueryError
from agentscaler.signals.client.prometheus import PrometheusClient, QueryResponse
from agentscaler.signals.client.servers import Server
from agentscaler.signals.evaluation import distribution
from agentscaler.signals.history import Past
from agentscaler.signals.intervals import objects_query, rounded_interval
from agentscaler.signals.query.plan import plan
from agentscaler.signals.query.promql import OBJECT, Dialect, tagged
from agentscaler.signals.query.request import SignalRequest
from agentscaler_cli.terminal.errors import CliError

POINTS_IN_QUERY: Final = 10_000
"""Prometheus returns at most 11,000 points per series."""
DAY_SECONDS: Final = 86_400.0


@dataclass(frozen=True, slots=True)
class Period:
    """A time range in Unix seconds that consists of whole steps. A step has the values at its end."""

    start: float
    end: float
    step_seconds: int

    @property
    def steps(self) -> int:
        """The number of steps."""
        return round((self.end - self.start) / self.step_seconds)

    def step_ending(self, at: float) -> int:
        """Return the index of the step that ends at this time."""
        return round((at - self.start) / self.step_seconds) - 1


def period(server: Server, end: float, seconds: float) -> Period:
    """Return the period that ends at `end`. Its step equals the rate window, so that each event counts once."""
    step = server.window(60)
    last = end - end % step
    return Period(last - step * max(1, int(seconds // step)), last, step)


class History:
    """Queries one server for the past. Use it as a context manager.

    Entering it and every query raise `CliError` if the server does not answer.
    """

    def __init__(self, server: Server) -> None:
        self.server = server
        self.remarks: dict[str, None] = {}
        """The server's warnings about missing data, without duplicates."""

    def __enter__(self) -> Self:
        """Detect the server's features."""
        with self._explained():
            self._client = PrometheusClient(self.server)
            self._capabilities = capabilities.detect(self._client, time.time(), self.server.timeout_seconds)
        self._client.exact_time = self._capabilities.exact_time
        return self

    def __exit__(self, *_: object) -> None:
        self._client.close()

    def series(self, promql: str, when: Period) -> Iterator[tuple[Mapping[str, str], dict[int, Any]]]:
        """Yield the labels of each series of a query, and its values by step. A partial response yields nothing.

        A value is the text of a number, or a native histogram. A series of a long period comes in several parts.
        """
        steps = range(when.steps)
        for first, last in _ranges(when):
            with self._explained():
                response = self._client.range(promql, first, last, when.step_seconds, self.server.timeout_seconds)
            self._note_warning(response)
            for row in () if response.partial else response.result:
                points = (*row.get("values", ()), *row.get("histograms", ()))
                yield row["metric"], {step: value for at, value in points if (step := when.step_ending(at)) in steps}

    def _instant(self, promql: str, at: float) -> QueryResponse:
        return self._send(lambda client, timeout_seconds: client.instant(promql, at, timeout_seconds))

    def _send(self, call: Callable[[PrometheusClient, float], QueryResponse]) -> QueryResponse:
        with self._explained():
            response = call(self._client, self.server.timeout_seconds)
        self._note_warning(response)
        return response

    def _note_warning(self, response: QueryResponse) -> None:
        if response.partial:
            self.remarks[response.partial] = None

    @contextmanager
    def _explained(self) -> Iterator[None]:
        try:
            yield
        except QueryError as error:
            raise CliError(
                f"Cannot read the history from {self.server.url}: {error}. If the query timed out or its result was "
                "too large, use a shorter --since."
            ) from error


class Archive(History):
    """The past of one service.

    Args:
        server: The server to query. Unless it states a scrape interval, `server` has the detected one after entering.
        request: The service and its metrics.
        moments: The times at which to detect that interval, until the service has metrics at one. Default: now.

    Raises:
        CliError: The object's signal overrides are invalid.
    """

    def __init__(self, server: Server, request: SignalRequest, moments: Sequence[float] = ()) -> None:
        super().__init__(server)
        self.request = request
        self._moments = moments
        self._plan = plan(server, PRESETS[request.preset].metrics, [request])
        own = self._plan.own.get(request.overrides)
        if own is not None and own.error is not None:
            raise CliError(str(own.error), exit_code=2)
        self.metrics: Metrics = own.metrics if own is not None else self._plan.preset
        """The metrics of the preset, with the object's overrides."""

    def __enter__(self) -> Self:
        """Adapt the queries to the server's features and to the scrape interval."""
        super().__enter__()
        self._adapt_plan()
        if self.server.scrape_interval_seconds is None:
            self.server = replace(self.server, scrape_interval_seconds=rounded_interval(self._measured_interval()))
            self._adapt_plan()
        return self

    def _adapt_plan(self) -> None:
        self._plan = plan(self.server, PRESETS[self.request.preset].metrics, [self.request], self._capabilities)

    def _measured_interval(self) -> float | None:
        text = self.dialect.narrowed(objects_query(self.metrics, self.dialect), [self.request.namespace])
        for at in self._moments or [time.time()]:
            for row in self._instant(text, at).result:
                if self.is_own(row["metric"]):
                    return float(row["value"][1])
        return None

    @property
    def dialect(self) -> Dialect:
        """Writes PromQL for this server."""
        return self._plan.dialect

    def signals(self, names: Collection[SignalName], when: Period) -> dict[SignalName, list[float]]:
        """Return the values of signals that the catalogue marks as `past`, one for each step. Unknown is NaN."""
        values = {name: [nan] * when.steps for name in names}
        for first, last in _ranges(when):
            past = Past(self._plan, [self.request], start=first, end=last, step_seconds=when.step_seconds)
            for query in past.queries:
                past.take(query, self._send(past.call(query)))
            for observation in past[self.request.uid]:
                for name in names:
                    if (value := observation.value(name)) is not None:
                        values[name][when.step_ending(observation.evaluated_at)] = value
        return values

    def samples(self, promql: str, when: Period) -> Iterator[tuple[int, Mapping[str, str], Any]]:
        """Yield the step, the labels and the value of every sample of a query in the service's namespace."""
        for labels, values in self.series(self.dialect.narrowed(promql, [self.request.namespace]), when):
            for step, value in values.items():
                yield step, labels, value

    def values(self, promql: str, when: Period) -> list[float]:
        """Return the service's value in each step, from an expression of `Dialect.per_object`. Unknown is NaN."""
        found = [nan] * when.steps
        for step, labels, value in self.samples(promql, when):
            if self.is_own(labels):
                found[step] = float(value)
        return found

    def is_own(self, labels: Mapping[str, str]) -> bool:
        """Return whether a row of `Dialect.per_object` belongs to this service."""
        return (labels.get(self.server.namespace_label), labels.get(OBJECT)) == self.request.key

    def shares(self, metric: Metric | None, when: Period) -> distribution.Shares:
        """Return the distribution of a histogram, in seconds. If its buckets changed, use only the newest layout."""
        if metric is None:
            return ()
        days = max(1, round((when.end - when.start) / DAY_SECONDS))
        length = ceil((when.end - when.start) / days)
        rows = tagged(distribution.ROW, self.dialect.either(*self.dialect.buckets(metric, length)))
        text = self.dialect.narrowed(rows, [self.request.namespace])
        found = []
        for day in range(days):
            response = self._instant(text, when.end - day * length)
            if shares := distribution.parse(response.result, self.server.namespace_label).get(self.request.key):
                found.append(dict(shares))
        if not found:
            return ()
        alike = [each for each in found if each.keys() == found[0].keys()]
        return tuple((bound * metric.scale, fmean(each[bound] for each in alike)) for bound in found[0])


def _ranges(when: Period) -> Iterator[tuple[float, float]]:
    """Split the period into ranges that fit one query. Yield the first and the last evaluation time of each."""
    for first in range(0, when.steps, POINTS_IN_QUERY):
        last = min(first + POINTS_IN_QUERY, when.steps)
        yield when.start + (first + 1) * when.step_seconds, when.start + last * when.step_seconds
