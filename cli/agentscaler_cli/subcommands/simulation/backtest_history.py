"""Read the history of one AgentDeployment from Prometheus, with the operator's own queries."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from math import nan
from typing import Final

import numpy as np

from agentscaler.catalog.metrics import Metric
from agentscaler.core.model.observation import Observation, SignalName
from agentscaler.frameworks.registry import PRESETS
from agentscaler.signals.client import capabilities
from agentscaler.signals.client.errors import QueryError
from agentscaler.signals.client.prometheus import PrometheusClient, QueryResponse
from agentscaler.signals.client.servers import Server
from agentscaler.signals.evaluation import distribution
from agentscaler.signals.history import Past
from agentscaler.signals.query.plan import Plan, plan
from agentscaler.signals.query.promql import tagged
from agentscaler.signals.query.request import SignalRequest
from agentscaler_cli.common.cluster import CliError
from agentscaler_cli.simulate.backtest import History
from agentscaler_cli.simulate.engine.state import Floats

POINTS_IN_QUERY: Final = 10_000
"""Prometheus returns at most 11,000 points per series."""
DAY_SECONDS: Final = 86_400.0
_SIGNALS: Final = {
    "completed": SignalName.REQUEST_RATE_60,
    "in_flight": SignalName.IN_FLIGHT,
    "queued": SignalName.QUEUE_DEPTH,
    "refused": SignalName.REJECTED_RATE,
    "refused_by_breaker": SignalName.REJECTED_BREAKER_RATE,
    "service_seconds": SignalName.SERVICE_TIME,
    "workers": SignalName.WORKER_LIMIT,
    "pods": SignalName.PODS_REPORTING,
    "memory_mean_bytes": SignalName.MEMORY_MEAN_BYTES,
    "memory_max_bytes": SignalName.MEMORY_MAX_BYTES,
}


@dataclass(frozen=True, slots=True)
class Period:
    """A time range in Unix seconds that consists of whole steps."""

    start: float
    end: float
    step_seconds: int

    @property
    def steps(self) -> int:
        """The number of steps."""
        return round((self.end - self.start) / self.step_seconds)


def period(server: Server, end: float, seconds: float) -> Period:
    """Return the period that ends at `end`. Its step equals the rate window, so that each event counts once."""
    step = server.window(60)
    last = end - end % step
    return Period(last - step * max(1, int(seconds // step)), last, step)


class Archive:
    """Queries one server for the history of one object.

    Args:
        server: The server to query.
        request: The object and its metrics.

    Raises:
        CliError: The object's signal overrides are invalid.
    """

    def __init__(self, server: Server, request: SignalRequest) -> None:
        self._server, self._request = server, request
        self._plan: Plan = plan(server, PRESETS[request.preset].metrics, [request])
        own = self._plan.own.get(request.overrides)
        if own is not None and own.error is not None:
            raise CliError(str(own.error), exit_code=2)
        self._metrics = own.metrics if own is not None else self._plan.preset
        self.remarks: dict[str, None] = {}
        """The server's warnings about missing data, without duplicates."""

    def parts(self, when: Period) -> int:
        """Return the number of queries that `read` sends."""
        return sum(len(past.queries) for past in self._pasts(when)) + 2 * len(self._moments(when))

    def read(self, when: Period, advance: Callable[[], None]) -> History:
        """Read the whole history.

        Args:
            when: The period to read.
            advance: Called after each query.

        Raises:
            CliError: A query failed.
        """
        client = PrometheusClient(self._server)
        try:
            self._learn(client)
            observed = self._observed(client, when, advance)
            durations = self._shares(client, self._metrics.duration, when, advance)
            waits = self._shares(client, self._metrics.queue_wait, when, advance)
        except QueryError as error:
            raise CliError(
                f"Cannot read the history from {self._server.url}: {error}. If the query timed out or its result was "
                "too large, use a shorter --since."
            ) from error
        finally:
            client.close()
        exported = self._metrics.queue_depth is not None
        return History(
            name=f"{self._request.namespace}/{self._request.workload}",
            started_at=when.start,
            step_seconds=float(when.step_seconds),
            durations=durations,
            waits=waits,
            **{name: observed[name] for name in _SIGNALS if name != "queued"},
            queued=observed["queued"] if exported else None,
        )

    def _learn(self, client: PrometheusClient) -> None:
        """Detect the server's features, and adapt the queries to them."""
        found = capabilities.detect(client, time.time(), self._server.timeout_seconds)
        client.exact_time = found.exact_time
        self._plan = plan(self._server, PRESETS[self._request.preset].metrics, [self._request], found)

    def _observed(self, client: PrometheusClient, when: Period, advance: Callable[[], None]) -> dict[str, Floats]:
        arrays = {name: np.full(when.steps, nan) for name in _SIGNALS}
        for past in self._pasts(when):
            for query in past.queries:
                response = past.call(query)(client, self._server.timeout_seconds)
                self._remark(response)
                past.take(query, response)
                advance()
            for observation in past[self._request.uid]:
                self._fill(arrays, observation, when)
        return arrays

    def _fill(self, arrays: dict[str, Floats], observation: Observation, when: Period) -> None:
        step = round((observation.evaluated_at - when.start) / when.step_seconds) - 1
        for name, signal in _SIGNALS.items():
            value = observation.value(signal)
            if value is not None:
                arrays[name][step] = value

    def _pasts(self, when: Period) -> Iterator[Past]:
        """Split the period into ranges that fit one query. Each step gets the values at its end."""
        length = POINTS_IN_QUERY * when.step_seconds
        first = when.start + when.step_seconds
        while first <= when.end:
            last = min(first + length - when.step_seconds, when.end)
            yield Past(self._plan, [self._request], start=first, end=last, step_seconds=when.step_seconds)
            first = last + when.step_seconds

    def _moments(self, when: Period) -> list[tuple[float, int]]:
        """Return (end, length in seconds) of the histogram queries: whole days, or one shorter range."""
        count = max(1, round((when.end - when.start) / DAY_SECONDS))
        length = int((when.end - when.start) / count)
        return [(when.end - index * length, length) for index in range(count)]

    def _shares(
        self, client: PrometheusClient, metric: Metric | None, when: Period, advance: Callable[[], None]
    ) -> distribution.Shares:
        """Return the distribution of a histogram. If its buckets changed, use only the newest layout."""
        found = []
        for end, length in self._moments(when):
            if metric is not None:
                classic, native = self._plan.dialect.buckets(metric, length)
                text = tagged(distribution.ROW, self._plan.dialect.either(classic, native))
                response = client.instant(
                    self._plan.dialect.narrowed(text, [self._request.namespace]), end, self._server.timeout_seconds
                )
                self._remark(response)
                shares = distribution.parse(response.result, self._server.namespace_label)
                key = (self._request.namespace, self._request.workload)
                found += [shares[key]] if key in shares else []
            advance()
        if metric is None or not found:
            return ()
        bounds = [bound for bound, _ in found[0]]
        alike = [each for each in found if [bound for bound, _ in each] == bounds]
        means = np.mean([[share for _, share in each] for each in alike], axis=0)
        return tuple((bound * metric.scale, float(share)) for bound, share in zip(bounds, means, strict=True))

    def _remark(self, query_response: QueryResponse) -> None:
        if query_response.partial:
            self.remarks[query_response.partial] = None
