"""Reads the recent past of every object with range queries, so that the controller's windows survive a restart."""

from __future__ import annotations

import asyncio
from array import array
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from itertools import chain
from math import ceil, isfinite, isnan, nan
from typing import Final

from agentscaler.catalog.metrics import Metrics
from agentscaler.catalog.signals import CATALOGUE
from agentscaler.core.model.observation import Health, Observation, Signal, SignalName
from agentscaler.signals.client.errors import QueryError, is_divisible
from agentscaler.signals.client.prometheus import QueryResponse
from agentscaler.signals.endpoint import Call, Endpoint, Owned
from agentscaler.signals.evaluation.derived import running_work
from agentscaler.signals.evaluation.rows import MALFORMED, Key
from agentscaler.signals.quarantine import Quarantine, SharedQuery
from agentscaler.signals.query import containers, templates
from agentscaler.signals.query.item import Item, along
from agentscaler.signals.query.parts import Owner, Owners, namespaces_of
from agentscaler.signals.query.plan import Plan, Query
from agentscaler.signals.query.promql import OBJECT, SIGNAL, Dialect, union
from agentscaler.signals.query.request import SignalRequest
from agentscaler.signals.query.templates import Wanted

ROWS_IN_QUERY: Final = 3
"""Kept small, because a response has a point for every step of every object."""
_ROUNDING_SECONDS: Final = 0.01
"""Covers the rounding of timestamps to milliseconds."""
_PAST: Final = tuple(name for name, source in CATALOGUE.items() if source.past)

History = Mapping[str, tuple[Observation, ...]]
"""Observations by UID, oldest first."""
OnRead = Callable[[Collection[str], History], None]
"""Receives the UIDs of objects whose queries have all ended, and a history that contains them."""


class Past(History):
    """Observations by UID, oldest first. They are built on lookup, because those of all objects together are large.

    Args:
        made: The plan that contains the requests.
        requests: The objects.
        start: First evaluation time, Unix seconds.
        end: Last evaluation time.
        step_seconds: Time between two evaluations.
    """

    def __init__(
        self, query_plan: Plan, requests: Sequence[SignalRequest], *, start: float, end: float, step_seconds: int
    ) -> None:
        self._plan = query_plan
        self._requests = {request.uid: request for request in requests}
        self._keys = {(request.namespace, request.workload) for request in requests}
        self._start, self._end, self._step = start, end, step_seconds
        self._shift = 0.0
        """How much earlier than requested the server evaluated each step."""
        self._steps = int((end - start) // step_seconds) + 1
        self._containers = {(request.namespace, request.workload): request.container for request in requests}
        self._samples: dict[tuple[int, Key], dict[SignalName, array[float]]] = {}
        self.queries = self._queries()

    async def read(
        self, endpoint: Endpoint, quarantine: Quarantine, seconds_left: Callable[[], float], on_read: OnRead
    ) -> None:
        """Send the queries. Namespaces that share a slow one are separated, so that the others get their history."""

        async def send(owners: Owners) -> QueryError | None:
            namespaces = namespaces_of(owners)
            requests = [each for each in self._requests.values() if each.namespace in namespaces]
            scopes = {0, *(self._plan.own[each.overrides].scope for each in requests if each.overrides)}
            # A single namespace goes on after a failure. Range queries cost more, so theirs is no cause for quarantine.
            may_divide = len(namespaces) > 1 and can_narrow([min(namespaces)])
            for query in (each for each in self.queries if each.scope in scopes):  # The responses are large.
                if (left := seconds_left()) <= 0:
                    break
                limit = min(endpoint.server.timeout_seconds, left / 2) if may_divide else left
                call = Owned(namespaces, self.call(query, namespaces))
                response = await endpoint.ask((query.promql, namespaces), call, limit)
                if not isinstance(response, QueryError):
                    await asyncio.to_thread(self.take, query, response)
                elif may_divide and is_divisible(response):
                    return response
            on_read([each.uid for each in requests], self)
            return None

        def can_narrow(namespaces: Collection[str]) -> bool:
            return all(self._plan.dialect.can_narrow(query.promql, namespaces) for query in self.queries)

        async def read_part(owners: Owners) -> None:
            if error := await send(owners):
                failed = namespaces_of(chain.from_iterable(await quarantine.search(history, owners, error, send)))
                on_read([each.uid for each in self._requests.values() if each.namespace in failed], self)

        history, objects = SharedQuery("history", can_narrow), Counter(namespace for namespace, _ in self._keys)
        shared, apart = quarantine.divide(history, [Owner(namespace) for namespace in objects], objects)
        await asyncio.gather(*map(read_part, shared + apart))

    def call(self, query: Query, namespaces: Collection[str] = ()) -> Call[QueryResponse]:
        """Return the call that sends one of `queries` for some namespaces, or else for all."""
        text = self._plan.dialect.narrowed(query.promql, namespaces or {namespace for namespace, _ in self._keys})
        return lambda client, timeout_seconds: client.range(text, self._start, self._end, self._step, timeout_seconds)

    def take(self, query: Query, query_response: QueryResponse) -> None:
        """Store the samples of one response. A partial response is ignored, so its signals stay unknown."""
        if query_response.partial:
            return
        namespace = self._plan.dialect.server.namespace_label
        for row in query_response.result:
            try:
                labels = row["metric"]
                key = (labels.get(namespace, ""), labels.get(OBJECT, ""))
                if key not in self._keys or containers.container_of(labels) not in {"", self._containers[key]}:
                    continue
                # Some pods may have container metrics and others only process metrics.
                series = self._samples.setdefault((query.scope, key), {})
                name, points = SignalName(labels[SIGNAL]), self._points(row["values"])
                series[name] = _highest(series[name], points) if name in series else points
            except MALFORMED:
                continue

    def __getitem__(self, uid: str) -> tuple[Observation, ...]:
        request = self._requests[uid]
        key = (request.namespace, request.workload)
        series = dict(self._samples.get((0, key), {}))
        if request.overrides:
            own = self._plan.own[request.overrides]
            series = {name: points for name, points in series.items() if name not in own.sources}
            series |= self._samples.get((own.scope, key), {})
        return tuple(self._observations(series, may_derive=not request.gated))

    def __iter__(self) -> Iterator[str]:
        return iter(self._requests)

    def __len__(self) -> int:
        return len(self._requests)

    def _observations(self, series: Mapping[SignalName, array[float]], *, may_derive: bool) -> Iterator[Observation]:
        in_flight, begun = series.get(SignalName.IN_FLIGHT), False
        rate_seconds = self._plan.rate_seconds
        for step in range(self._steps):
            at = self._start - self._shift + step * self._step
            # A rate outlives its series by its window, so it counts only while the gauge was fresh.
            fresh = in_flight is None or isfinite(in_flight[step])
            values = {
                name: Signal(points[step], Health.FRESH, at)
                for name, points in series.items()
                if (fresh or CATALOGUE[name].metric == "memory") and isfinite(points[step]) and points[step] >= 0
            }
            if may_derive and SignalName.IN_FLIGHT not in values and (work := running_work(values)) is not None:
                values[SignalName.IN_FLIGHT] = work
            if begun := begun or bool(values):  # Gaps are included: the rates after a gap are too low.
                yield Observation(at, values, rate_seconds=rate_seconds)

    def _points(self, values: Sequence[tuple[float, str]]) -> array[float]:
        """Return one value for each step. Thanos Query Frontend moves a range back to a multiple of its step."""
        points = array("d", [nan]) * self._steps
        for at, value in values:
            step = ceil((at - self._start - _ROUNDING_SECONDS) / self._step)
            if 0 <= step < self._steps:
                points[step] = float(value)
                if (shift := self._start + step * self._step - at) > _ROUNDING_SECONDS:
                    self._shift = shift
        return points

    def _queries(self) -> list[Query]:
        wanted = Wanted(containers=containers.names_of(self._plan.dialect.server, self._containers.values()))
        items = _items(self._plan.preset, self._plan.dialect, wanted)
        queries = [_query(0, items[first : first + ROWS_IN_QUERY]) for first in range(0, len(items), ROWS_IN_QUERY)]
        used = {request.overrides for request in self._requests.values()}  # The plan also has those of other objects.
        for overrides, own in self._plan.own.items():
            if overrides in used and own.error is None:
                chosen = [item for item in _items(own.metrics, self._plan.dialect, wanted) if own.sources.get(item.row)]
                queries += [_query(own.scope, chosen)] if chosen else []
        return queries


def _highest(one: array[float], other: array[float]) -> array[float]:
    """Return the higher of two values for each step, ignoring missing values."""
    return array("d", (b if isnan(a) or b > a else a for a, b in zip(one, other, strict=True)))


def _query(scope: int, items: Sequence[Item]) -> Query:
    return Query(scope, frozenset(item.row for item in items), union([item.tagged for item in items]))


def _items(m: Metrics, d: Dialect, wanted: Wanted) -> list[Item]:
    others = [*templates.service(m, d, wanted), *templates.memory(m, d, wanted)]
    return [*_single(m, d), *(item for item in others if item.row in _PAST)]


@along
def _single(m: Metrics, d: Dialect) -> list[Item]:
    """Build the rows that come from one metric. Gauges must be fresh, because PromQL looks back for minutes."""
    return templates.single(m, d, _PAST, lambda metric: d.fresh(metric, d.server.stale_after_seconds))
