"""Observations of many objects in one tick."""

from __future__ import annotations

import asyncio
import time
from collections import ChainMap
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final

from agentscaler.core.observation import Health, Observation, Signal, SignalName
from agentscaler.frameworks.preset import Preset
from agentscaler.signals import derived, external, templates
from agentscaler.signals.departures import Departures
from agentscaler.signals.endpoint import Endpoint, instant
from agentscaler.signals.errors import QueryError, UnknownServer
from agentscaler.signals.history import Past
from agentscaler.signals.intervals import ScrapeIntervals
from agentscaler.signals.plan import Plan, plan
from agentscaler.signals.promql import OBJECT, SIGNAL, Dialect, union
from agentscaler.signals.request import Override, SignalRequest
from agentscaler.signals.servers import Server
from agentscaler.signals.slow import SlowResults
from agentscaler.signals.tick import MALFORMED, Tick

GONE_SECONDS: Final = 900.0
"""An object that was not asked for during this time takes part in no query; the longest interval is 300 s."""
HISTORY_TIMEOUT_FACTOR: Final = 4.0
"""Range queries are asked once after a start; together they may take this many times longer than a tick's."""
DETECTION_SHARE: Final = 0.4
"""Share of a pass's timeout that interval detection may use. The rest is reserved for the signals."""
NO_SERVER: Final = (
    "No Prometheus server is configured. Set prometheus.default.url in the Helm values or the operator's settings."
)

PendingDepartures = asyncio.Future[Mapping[str, Departures]]
"""Departures by the UID of the object. A future, because every group of objects awaits it."""


class _Group:
    """The objects of one server, preset and scrape interval, and what is kept from tick to tick."""

    def __init__(self) -> None:
        self.plan: Plan | None = None
        self.slow = SlowResults()
        self._seen: dict[str, tuple[SignalRequest, float]] = {}

    @property
    def requests(self) -> list[SignalRequest]:
        return [request for request, _ in self._seen.values()]

    def saw(self, requests: Sequence[SignalRequest], clock: float) -> bool:
        """Note the objects of a tick; whether the plan has to change."""
        changed = False
        for request in requests:
            known = self._seen.get(request.uid)
            changed = changed or known is None or known[0] != request
            self._seen[request.uid] = (request, clock)
        gone = [uid for uid, (_, at) in self._seen.items() if clock - at > GONE_SECONDS]
        for uid in gone:
            del self._seen[uid]
        return changed or bool(gone)


class Collector:
    """Asks the servers and judges what they say. For one event loop; ticks do not overlap.

    Args:
        servers: By name; no other server is ever asked.
        presets: By name.
        clock: Monotonic seconds, for paces and back-off.

    Attributes:
        last_tick_queries: Queries sent by the last `collect`, by (server, preset).
    """

    def __init__(
        self,
        servers: Mapping[str, Server],
        presets: Mapping[str, Preset],
        *,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._presets = presets
        self._clock = clock
        self._endpoints = {name: Endpoint(server, clock) for name, server in servers.items()}
        self._intervals = {name: ScrapeIntervals(each, presets, clock) for name, each in self._endpoints.items()}
        self._groups: dict[tuple[str, str, int], _Group] = {}
        self.last_tick_queries: dict[tuple[str, str], int] = {}

    @property
    def queries(self) -> int:
        """HTTP queries sent since the start."""
        return sum(endpoint.usage.queries for endpoint in self._endpoints.values())

    @property
    def failures(self) -> int:
        """Queries without an answer since the start."""
        return sum(endpoint.usage.failures for endpoint in self._endpoints.values())

    @property
    def seconds(self) -> float:
        """Time spent in queries since the start, concurrent ones added up."""
        return sum(endpoint.usage.seconds for endpoint in self._endpoints.values())

    def lacking(self) -> str:
        """What the administrator has to set before all servers can be asked; empty when nothing is."""
        if not self._endpoints:
            return NO_SERVER
        return "; ".join(dict.fromkeys(problem for each in self._endpoints.values() if (problem := each.lacking())))

    async def collect(
        self, requests: Sequence[SignalRequest], now: float, departures: PendingDepartures | None = None
    ) -> dict[str, Observation]:
        """One observation for each object.

        Never raises for a server: what cannot be read has health Error, and `problems` say why.

        Args:
            requests: One for each object.
            now: The one evaluation time of all queries, Unix seconds.
            departures: Terminating and deleted pods. It is awaited after the queries, so both can run concurrently.

        Returns:
            By uid.
        """
        groups, observations = self._grouped(requests, now)
        self.last_tick_queries = {}
        began = self._clock()
        await self._learn(groups, now)
        spent = self._clock() - began
        for result in await asyncio.gather(
            *(self._collect_preset(key, members, now, spent, departures) for key, members in groups.items())
        ):
            observations.update(result)
        return observations

    async def history(
        self, requests: Sequence[SignalRequest], now: float, seconds: int = 600, step_seconds: int = 15
    ) -> Mapping[str, tuple[Observation, ...]]:
        """What was observed before, out of Prometheus, to fill the windows after a start.

        Args:
            requests: One for each object.
            now: End, Unix seconds.
            seconds: How far back.
            step_seconds: Between two observations.

        Returns:
            By uid, oldest first; empty for objects whose server does not answer. Only demand, load and memory
            signals are in it, and only where they were fresh at that time: in a gap none. Each lookup makes it anew.
        """
        groups, unknown = self._grouped(requests, now)
        await self._learn(groups, now)
        parts: list[Mapping[str, tuple[Observation, ...]]] = [dict.fromkeys(unknown, ())]
        by_interval = [part for key, members in groups.items() for part in self._by_interval(key, members).items()]
        for key, members in by_interval:
            endpoint = self._endpoints[key[0]]
            made = self._plan(key, members)
            past = Past(made, members, start=now - seconds, end=now, step_seconds=step_seconds)
            parts.append(past)
            deadline = self._clock() + endpoint.server.timeout_seconds * HISTORY_TIMEOUT_FACTOR
            for query in past.queries:  # one after the other: the answers are large
                left = deadline - self._clock()
                (answer,) = await endpoint.ask([(query.promql, past.call(query))], left)
                if not isinstance(answer, QueryError):
                    await asyncio.to_thread(past.take, query, answer)
        return ChainMap(*(dict(parts[0]), *parts[1:]))  # type: ignore[arg-type]  # it is read only

    async def pods_in_flight(  # noqa: PLR0917 (the callers' order)
        self,
        server: str,
        preset: str,
        namespace: str,
        workload: str,
        now: float,
        overrides: tuple[Override, ...] = (),
    ) -> dict[str, float]:
        """Runs in flight by pod, of pods with fresh samples only; infinite where a first run would not show yet.

        Args:
            server: Its name.
            preset: Its name.
            namespace: Of the object.
            workload: Name of the Deployment.
            now: Unix seconds.
            overrides: Those of the object's `SignalRequest`.

        Returns:
            Empty when nothing is known.
        """
        request = SignalRequest("", namespace, workload, server, preset, overrides=overrides)
        groups, _ = self._grouped([request], now)
        if not groups:
            return {}
        endpoint = self._endpoints[server]
        scraped = replace(endpoint.server, scrape_interval_seconds=self._intervals[server].of(request))
        made = plan(scraped, self._presets[preset].metrics, [request], endpoint.abilities)
        own = made.own.get(request.overrides)
        if own is not None and own.error is not None:
            return {}
        metrics = own.metrics if own else made.preset
        rows = templates.work_by_pod(metrics, made.dialect)
        text = made.dialect.narrowed(union([item.tagged for item in rows]), [namespace])
        (answer,) = await endpoint.ask([(text, instant(text, now))])
        if isinstance(answer, QueryError) or answer.partial:
            return {}
        pod = endpoint.server.pod_label
        found: dict[str, dict[str, float]] = {item.row: {} for item in rows}
        try:
            for row in answer.result:
                if row["metric"].get(OBJECT) == workload and pod in row["metric"]:
                    found[row["metric"][SIGNAL]][row["metric"][pod]] = float(row["value"][1])
        except MALFORMED:
            return {}
        late = any(each.in_flight is not None and each.in_flight.late for each in metrics.chain)
        return derived.work_by_pod(found, late=late)

    async def agent_names(self, request: SignalRequest, now: float) -> frozenset[str] | None:
        """Names of the series of an object's pods that look like an agent's own; None when nobody can tell.

        Args:
            request: The object.
            now: Unix seconds.
        """
        endpoint = self._endpoints.get(request.server)
        if endpoint is None:
            return None
        text = Dialect(endpoint.server, abilities=endpoint.abilities).names(request.namespace, request.workload)
        (answer,) = await endpoint.ask([(text, instant(text, now))])
        if isinstance(answer, QueryError):
            return None
        try:
            return frozenset(str(row["metric"]["__name__"]) for row in answer.result)
        except MALFORMED:
            return None

    async def close(self) -> None:
        """End threads and connections."""
        for endpoint in self._endpoints.values():
            endpoint.close()

    def _grouped(
        self, requests: Sequence[SignalRequest], now: float
    ) -> tuple[dict[tuple[str, str], list[SignalRequest]], dict[str, Observation]]:
        groups: dict[tuple[str, str], list[SignalRequest]] = {}
        unknown: dict[str, Observation] = {}
        for request in requests:
            if request.server in self._endpoints and request.preset in self._presets:
                groups.setdefault((request.server, request.preset), []).append(request)
                continue
            if request.server in self._endpoints:
                error = UnknownServer(f"This operator does not know the framework {request.preset!r}. Upgrade it.")
            else:
                names = ", ".join(sorted(self._endpoints))
                unconfigured = f"No Prometheus server named {request.server!r} is configured."
                error = UnknownServer(f"{unconfigured} Set spec.prometheus to one of: {names}." if names else NO_SERVER)
            signal = Signal(None, Health.ERROR, None, str(error))
            unknown[request.uid] = Observation(
                now, dict.fromkeys(SignalName, signal), problems=((error.reason.value, str(error)),)
            )
        return groups, unknown

    async def _learn(self, groups: Mapping[tuple[str, str], Sequence[SignalRequest]], now: float) -> None:
        """Detect the capabilities of the servers and the scrape intervals of the objects, if that is due."""

        async def learn(name: str) -> None:
            endpoint, began = self._endpoints[name], self._clock()
            await endpoint.learn(now)
            requests = [request for key, members in groups.items() if key[0] == name for request in members]
            left = endpoint.server.timeout_seconds - (self._clock() - began)
            await self._intervals[name].measure(requests, now, left * DETECTION_SHARE)

        await asyncio.gather(*(learn(name) for name in {server for server, _ in groups}))

    def _by_interval(
        self, key: tuple[str, str], requests: Iterable[SignalRequest]
    ) -> dict[tuple[str, str, int], list[SignalRequest]]:
        """Split the objects of a server and preset by scrape interval: each interval needs its own rate windows."""
        groups: dict[tuple[str, str, int], list[SignalRequest]] = {}
        for request in requests:
            groups.setdefault((*key, self._intervals[key[0]].of(request)), []).append(request)
        return groups

    def _plan(self, key: tuple[str, str, int], requests: Sequence[SignalRequest]) -> Plan:
        """The plan of all objects seen lately: not all are due in each tick, and queries must not change with them."""
        name, preset, interval_seconds = key
        group = self._groups.setdefault(key, _Group())
        endpoint = self._endpoints[name]
        detected = (endpoint.abilities, self._intervals[name].container_seconds)
        changed = group.saw(requests, self._clock())
        dialect = group.plan.dialect if group.plan is not None else None
        if changed or dialect is None or (dialect.abilities, dialect.kubelet_interval_seconds) != detected:
            server = replace(endpoint.server, scrape_interval_seconds=interval_seconds)
            group.plan = plan(server, self._presets[preset].metrics, group.requests, *detected)
        assert group.plan is not None
        return group.plan

    async def _collect_preset(
        self,
        key: tuple[str, str],
        requests: Sequence[SignalRequest],
        now: float,
        spent: float,
        departures: PendingDepartures | None,
    ) -> dict[str, Observation]:
        """Query the objects of one server and preset, within the timeout that is left after `spent` seconds."""
        usage = self._endpoints[key[0]].usage
        before = usage.queries
        groups = self._by_interval(key, requests)
        ticks = await asyncio.gather(*(self._query(*group, now, spent) for group in groups.items()))
        self.last_tick_queries[key] = usage.queries - before
        leaving = await departures if departures is not None else {}
        intervals = self._intervals[key[0]]
        observations: dict[str, Observation] = {}
        for group, tick in zip(groups, ticks, strict=True):
            observations |= tick.observations(self._groups[group].slow, now, intervals.advice, leaving)
        for request in requests:
            intervals.review(request, observations[request.uid])
        return observations

    async def _query(
        self, key: tuple[str, str, int], requests: Sequence[SignalRequest], now: float, spent: float
    ) -> Tick:
        """Ask for the objects of one group, in what is left of the tick's time after `spent` seconds."""
        made = self._plan(key, requests)
        endpoint = self._endpoints[key[0]]
        slow = self._groups[key].slow
        clock = self._clock()
        # Only the namespaces of objects that are due are asked for; what has none of them is not asked at all.
        namespaces = made.namespaces(requests)
        probe, *others = [(query, namespaces[query.scope]) for query in made.quick if query.scope in namespaces]
        due = slow.due(made.slow, namespaces, clock)[: made.slow_slots]
        everywhere = set[str]()
        demands = external.queries(endpoint.server, made.demand_templates, requests, endpoint.abilities)
        others += [(query, everywhere) for query in demands]
        queries = [probe, *due, *others]  # the longest come early, so that none is left over at the end
        # Back-off knows a query by its text without namespaces, since those change from tick to tick.
        answers = await endpoint.ask(
            [
                (query.name or query.promql, instant(made.dialect.narrowed(query.promql, only), now))
                for query, only in queries
            ],
            endpoint.server.timeout_seconds - spent,
        )
        tick = Tick(made, requests)
        for (query, only), answer in zip(queries, answers, strict=True):
            if query not in made.slow:
                tick.take(query, answer)
            elif not isinstance(answer, QueryError):
                slow.take(query, only, tick.parse_slow(answer, clock))
        return tick
