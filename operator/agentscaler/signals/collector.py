"""Collects the observations of many objects in one reconcile pass."""

from __future__ import annotations

import asyncio
import time
from collections import ChainMap, Counter
from collections.abc import Callable, Collection, Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import takewhile
from math import inf
from typing import Any, Final, NamedTuple

from agentscaler.catalog.inventory import Inventory, Selection
from agentscaler.catalog.metrics import Metric, Metrics
from agentscaler.core.model.observation import Health, Observation, Signal, SignalName
from agentscaler.core.model.runs import NO_RUNS, ReleaseRuns
from agentscaler.frameworks.preset import Preset
from agentscaler.signals.arrival_reader import OnRate, read_arrivals
from agentscaler.signals.client.errors import QueryError, UnknownServer
from agentscaler.signals.client.servers import Server
from agentscaler.signals.cohort_reader import CohortReader
from agentscaler.signals.delays import IngestionDelays
from agentscaler.signals.endpoint import PASS_TIMEOUTS, Endpoint, OfObject, Owned, instant
from agentscaler.signals.evaluation import cross_checks, derived
from agentscaler.signals.evaluation.cohorts import Counted
from agentscaler.signals.evaluation.continuity import Continuity
from agentscaler.signals.evaluation.departures import NO_DEPARTURES, Departures
from agentscaler.signals.evaluation.readings import Reading
from agentscaler.signals.evaluation.rows import MALFORMED
from agentscaler.signals.evaluation.silence import Silence, has_ended_idle, silence_of
from agentscaler.signals.evaluation.slow import SlowResults
from agentscaler.signals.evaluation.tick import Tick
from agentscaler.signals.history import History, OnRead, Past
from agentscaler.signals.intervals import ScrapeIntervals
from agentscaler.signals.inventory_reader import InventoryReader
from agentscaler.signals.object_rows import rows_of_object
from agentscaler.signals.pod_memory import lowest_memory
from agentscaler.signals.quarantine import Quarantine, SharedQuery
from agentscaler.signals.query import batches, templates
from agentscaler.signals.query import silence as silence_rows
from agentscaler.signals.query.item import Item
from agentscaler.signals.query.parts import Owner, Owners, divided
from agentscaler.signals.query.plan import Plan, plan
from agentscaler.signals.query.promql import OBJECT, SIGNAL, Dialect, union
from agentscaler.signals.query.request import Override, SignalRequest
from agentscaler.signals.release_runs import release_runs
from agentscaler.signals.sender import Pending, Sender
from agentscaler.signals.side_queries import SideQueries
from agentscaler.signals.survey import Survey, SurveyError, survey
from agentscaler.signals.turns import send_in_turns

GONE_SECONDS: Final = 900.0
"""An object that was not requested for this long is dropped from the plan. The longest reconcile interval is 300 s."""
HISTORY_TIMEOUT_FACTOR: Final = 4.0
"""The range queries after a restart may together take this many times the server's timeout."""
DETECTION_SHARE: Final = 0.4
"""Share of the server's timeout that interval detection may use. The pass waits for it."""
PATIENCE_SECONDS: Final = 0.25
"""How long a pass waits for the intervals and cohorts that are queried apart from the shared ones."""
NO_SERVER: Final = (
    "No Prometheus server is configured. Set prometheus.main.url in the Helm values or the operator's settings."
)

PendingDepartures = asyncio.Future[Mapping[str, Departures]]
"""Departures by the UID of the object. A future, because every group of objects awaits it."""


class Late(NamedTuple):
    """Objects that still wait for queries of their own."""

    requests: Sequence[SignalRequest]
    observations: asyncio.Task[dict[str, Observation]]
    """By UID."""


class _GroupKey(NamedTuple):
    """What the objects of one plan have in common."""

    server: str
    preset: str
    interval_seconds: int
    container_interval_seconds: int
    delay_seconds: int
    batch: batches.Batch


@dataclass(slots=True)
class _Member:
    request: SignalRequest
    seen_at: float
    queried_at: float = -inf
    continuity: Continuity = field(default_factory=Continuity)


class _Group:
    """The objects of one plan, with the state that is kept between passes."""

    def __init__(self) -> None:
        self.plan: Plan | None = None
        self.readings: dict[Any, tuple[Reading, ...]] = {}
        self.slow = SlowResults()
        self.members: dict[str, _Member] = {}
        """By UID, in the order in which they were last seen."""

    @property
    def requests(self) -> list[SignalRequest]:
        return [member.request for member in self.members.values()]

    def saw(self, requests: Sequence[SignalRequest], clock: float) -> bool:
        """Record the objects of a pass and return whether the plan must be rebuilt."""
        changed = False
        for request in requests:
            member = self.members.pop(request.uid, None)
            if member is None or (member.request is not request and member.request != request):
                changed = True
                if member is None or replace(member.request, pods=request.pods) != request:
                    member = _Member(request, clock)
            member.request, member.seen_at = request, clock
            self.members[request.uid] = member
        return changed

    def expire(self, clock: float) -> list[str]:
        """Drop the objects that are no longer requested, and return their UIDs."""
        gone = list(takewhile(lambda uid: clock - self.members[uid].seen_at > GONE_SECONDS, self.members))
        for uid in gone:
            del self.members[uid]
            self.plan = None
        return gone


class Collector:
    """Queries the servers and assesses the results. Use it from one event loop, one `collect` at a time.

    Args:
        servers: Servers by name. No other server is ever queried.
        presets: Framework presets by name.
        clock: Monotonic seconds, for schedules and backoff.
        on_progress: Called when a shared query of a pass has ended, with any result.

    Attributes:
        last_tick_queries: Number of signal queries that the last `collect` sent, by server and preset.
    """

    def __init__(
        self,
        servers: Mapping[str, Server],
        presets: Mapping[str, Preset],
        *,
        clock: Callable[[], float] = time.monotonic,
        on_progress: Callable[[], None] = lambda: None,
    ) -> None:
        self._presets = presets
        self._clock = clock
        self._endpoints = {name: Endpoint(server, clock, on_progress) for name, server in servers.items()}
        self._quarantines = {name: Quarantine(each, clock) for name, each in self._endpoints.items()}
        self._sides = {name: SideQueries(each, self._quarantines[name]) for name, each in self._endpoints.items()}
        self._intervals = {
            name: ScrapeIntervals(each, self._sides[name], presets, clock) for name, each in self._endpoints.items()
        }
        self._delays = {name: IngestionDelays(self._sides[name], each.gap_of) for name, each in self._intervals.items()}
        self._groups: dict[_GroupKey, _Group] = {}
        self._batches = batches.Batches()
        self._cohorts = CohortReader()
        self._leaking: set[str] = set()
        """The UIDs of the objects whose in-flight gauge leaks."""
        self._late: set[asyncio.Task[dict[str, Observation]]] = set()
        self.last_tick_queries: dict[tuple[str, str], int] = {}

    @property
    def queries(self) -> int:
        """The number of HTTP queries sent since startup."""
        return sum(endpoint.usage.queries for endpoint in self._endpoints.values())

    @property
    def failures(self) -> int:
        """The number of failed queries since startup."""
        return sum(endpoint.usage.failures for endpoint in self._endpoints.values())

    @property
    def seconds(self) -> float:
        """The time spent in queries since startup. Concurrent queries are added up."""
        return sum(endpoint.usage.seconds for endpoint in self._endpoints.values())

    def lacking(self) -> str:
        """Describe the configuration that is missing before all servers can be queried. Return "" if there is none."""
        if not self._endpoints:
            return NO_SERVER
        return "; ".join(dict.fromkeys(problem for each in self._endpoints.values() if (problem := each.lacking())))

    async def collect(
        self,
        requests: Sequence[SignalRequest],
        now: float,
        departures: PendingDepartures | None = None,
        with_cohort: Collection[str] = (),
        on_late: Callable[[Late], None] | None = None,
    ) -> dict[str, Observation]:
        """Return the observations of some objects.

        A server failure never raises. The affected signals have the health Error, and `problems` gives the cause.

        Args:
            requests: One for each object.
            now: Unix seconds. Queries are evaluated at this time, less the delay with which samples arrive.
            departures: Terminating and deleted pods. It is awaited after the queries, so both can run concurrently.
            with_cohort: The UIDs of the objects whose next cohort is read. Each cohort is returned only once.
            on_late: Receives the objects that have queries of their own, which are then neither awaited nor returned.
                Do not request them again before their observations have arrived. With it, a pass that runs out of time
                also omits some objects. They are first when they are requested again.

        Returns:
            Observations by UID.
        """
        groups, observations = self._grouped(requests, now)
        self.last_tick_queries = {}
        self._expire(now)
        await self._learn(groups, now, None if on_late is None else PATIENCE_SECONDS)
        for result in await asyncio.gather(
            *(
                self._collect_preset(key, members, now, departures, with_cohort, on_late=on_late)
                for key, members in groups.items()
            )
        ):
            observations.update(result)
        return observations

    async def arrivals(self, uids: Container[str], now: float, on_rate: OnRate) -> None:
        """Report the recent arrival rate of those of these objects that have been collected and have arrivals."""
        reads = []
        for key, group in self._groups.items():
            if group.plan is not None and self._endpoints[key.server].available:
                requests = [member.request for uid, member in group.members.items() if uid in uids]
                reads.append(
                    read_arrivals(self._sides[key.server], group.plan, requests, now - key.delay_seconds, on_rate)
                )
        await asyncio.gather(*reads)

    async def history(
        self,
        requests: Sequence[SignalRequest],
        now: float,
        seconds: int = 600,
        step_seconds: int = 15,
        on_read: OnRead = lambda _uids, _history: None,
    ) -> History:
        """Read past observations from Prometheus, to refill the controller's windows after a restart.

        Args:
            requests: One for each object.
            now: End of the period, Unix seconds.
            seconds: Length of the period.
            step_seconds: Time between two observations.
            on_read: Receives the history of some objects before that of the others is complete.

        Returns:
            Observations by UID, oldest first, and none for objects whose server does not respond. They contain only the
                demand, load and memory signals that were fresh at the time. Each lookup builds them again.
        """
        groups, unknown = self._grouped(requests, now)
        await self._learn(groups, now, None)
        parts: list[History] = [dict.fromkeys(unknown, ())]
        began = self._clock()

        def seconds_left(server: Server) -> float:
            return began + server.timeout_seconds * HISTORY_TIMEOUT_FACTOR - self._clock()

        by_plan = [part for key, members in groups.items() for part in self._by_plan(key, members).items()]
        async with asyncio.TaskGroup() as tasks:
            for key, members in by_plan:
                endpoint = self._endpoints[key.server]
                query_plan = self._plan(key, members)
                objects = Counter(request.namespace for request in members)
                for namespaces in divided(objects, objects):
                    its = [request for request in members if request.namespace in namespaces]
                    past = Past(query_plan, its, start=now - seconds, end=now, step_seconds=step_seconds)
                    parts.append(past)
                    left = partial(seconds_left, endpoint.server)
                    task = tasks.create_task(past.read(endpoint, self._quarantines[key.server], left, on_read))
                    # One after the other, because the responses are large, but a slow one must not use up the time.
                    await asyncio.wait([task], timeout=endpoint.server.timeout_seconds / 2)
        return ChainMap(*(dict(parts[0]), *parts[1:]))  # type: ignore[arg-type]  # it is read only

    async def pods_in_flight(  # noqa: PLR0917 (the order that callers use)
        self,
        server: str,
        preset: str,
        namespace: str,
        workload: str,
        now: float,
        overrides: tuple[Override, ...] = (),
        pods: str | None = None,
        is_idle: bool = False,
    ) -> dict[str, float]:
        """Return the runs in flight by pod, for pods with fresh samples.

        The value is infinite for a pod whose first run would not be visible yet.

        Args:
            server: Name of the server.
            preset: Name of the framework preset.
            namespace: Namespace of the object.
            workload: Name of the Deployment.
            now: Unix seconds.
            overrides: The overrides of the object's `SignalRequest`.
            pods: Its `pods`.
            is_idle: Whether the service is known to be idle, although no pod has a series of runs.

        Returns:
            An empty mapping if nothing is known.
        """
        request = SignalRequest("", namespace, workload, server, preset, overrides=overrides, gated=True, pods=pods)
        found, late = await self._by_pod(request, now, templates.work_by_pod)
        return derived.work_by_pod(found, late=late, is_idle=is_idle)

    async def oldest_runs(self, request: SignalRequest, now: float) -> dict[str, float]:
        """Return the age of each pod's oldest open run in seconds. Pods without a current gate are omitted."""
        found, _ = await self._by_pod(replace(request, gated=True), now, templates.oldest_run_by_pod)
        return found.get(templates.OLDEST_RUN, {})

    async def _by_pod(
        self, request: SignalRequest, now: float, build: Callable[[Metrics, Dialect], list[Item]]
    ) -> tuple[dict[str, dict[str, float]], bool]:
        """Return the values of some rows by pod, and whether the in-flight gauge appears only with a first run."""
        if (query_plan := self._plan_alone(request)) is None:
            return {}, False
        endpoint = self._endpoints[request.server]
        namespace, workload = request.key
        own = query_plan.own.get(request.overrides)
        metrics = own.metrics if own else query_plan.preset
        if (own is not None and own.error is not None) or not (rows := build(metrics, query_plan.dialect)):
            return {}, False
        text = query_plan.dialect.narrowed(union([item.tagged for item in rows]), [namespace])
        kind = Owned if own else OfObject
        at = now - self._delays[request.server].of(request)
        response = await endpoint.ask(text, kind(frozenset([namespace]), instant(text, at)))
        if isinstance(response, QueryError) or response.partial:
            return {}, False
        pod = endpoint.server.pod_label
        found: dict[str, dict[str, float]] = {item.row: {} for item in rows}
        try:
            for row in response.result:
                if row["metric"].get(OBJECT) == workload and pod in row["metric"]:
                    found[row["metric"][SIGNAL]][row["metric"][pod]] = float(row["value"][1])
        except MALFORMED:
            return {}, False
        return found, any(each.in_flight is not None and each.in_flight.late for each in metrics.chain)

    async def silence(self, request: SignalRequest, names: Collection[str], now: float) -> Silence | None:
        """Return what pods without series of runs show instead, or None if the query fails.

        Args:
            request: The object.
            names: The names of the metrics that its pods export.
            now: Unix seconds.
        """
        rows = await self._of_object(request, now, partial(silence_rows.present, names=names))
        return None if rows is None else silence_of(rows)

    async def has_ended_idle(self, request: SignalRequest, now: float) -> bool | None:
        """Return whether earlier pods had series of runs, which ended while they were idle. None if the query fails."""
        rows = await self._of_object(request, now, silence_rows.past)
        return None if rows is None else has_ended_idle(rows, self._intervals[request.server].of(request))

    async def _of_object(
        self, request: SignalRequest, now: float, build: Callable[[Metrics, Dialect], list[Item]]
    ) -> dict[str, float] | None:
        """Return some rows of one object, or None if they are unknown."""
        if (query_plan := self._plan_alone(request)) is None:
            return None
        at = now - self._delays[request.server].of(request)
        found = await rows_of_object(self._endpoints[request.server], query_plan, request, at, build)
        return None if found is None else found.values.get(request.key, {})

    async def release_runs(self, request: SignalRequest, since: float, now: float) -> ReleaseRuns:
        """Return what the request's `pods` show of their runs since a Unix time. A query that fails shows none."""
        if (query_plan := self._plan_alone(request)) is None:
            return NO_RUNS
        at = now - self._delays[request.server].of(request)
        return await release_runs(self._endpoints[request.server], query_plan, request, since=since, at=at)

    async def memory_by_pod(self, request: SignalRequest, at: float) -> dict[str, float]:
        """Return the lowest memory of each pod in the minute before `at`, in Unix seconds. Unknown pods are omitted."""
        if (query_plan := self._plan_alone(request)) is None:
            return {}
        at -= self._delays[request.server].of(request)
        return await lowest_memory(self._endpoints[request.server], query_plan, request, at)

    def _plan_alone(self, request: SignalRequest) -> Plan | None:
        """Return the plan for the queries about one object's pods, or None if its server or preset is unknown."""
        if request.server not in self._endpoints or request.preset not in self._presets:
            return None
        endpoint, intervals = self._endpoints[request.server], self._intervals[request.server]
        scraped = replace(endpoint.server, scrape_interval_seconds=intervals.of(request))
        metrics = self._presets[request.preset].metrics
        return plan(scraped, metrics, [request], endpoint.capabilities, intervals.of_containers(request.namespace))

    async def agent_names(self, request: SignalRequest, now: float) -> frozenset[str] | None:
        """Return the names of the application metrics that an object's pods export, or None if the query fails.

        Args:
            request: The object.
            now: Unix seconds.
        """
        endpoint = self._endpoints.get(request.server)
        if endpoint is None:
            return None
        dialect = Dialect(endpoint.server, capabilities=endpoint.capabilities)
        text = dialect.names(request.namespace, request.workload, request.pods)
        response = await endpoint.ask(text, OfObject(frozenset([request.namespace]), instant(text, now)))
        if isinstance(response, QueryError):
            return None
        try:
            return frozenset(str(row["metric"]["__name__"]) for row in response.result)
        except MALFORMED:
            return None

    async def inventory(self, request: SignalRequest, now: float) -> Inventory | None:
        """Return the series of known exporters that the request's `pods` have, or None if the query fails."""
        reader = self._inventory_reader(request, now)
        return None if reader is None else await reader.exporters()

    async def selections(
        self, request: SignalRequest, overrides: Mapping[str, Metric], now: float
    ) -> dict[str, Selection] | None:
        """Return what some overrides select among the series of the request's `pods`, or None if the query fails."""
        reader = self._inventory_reader(request, now)
        return None if reader is None else await reader.selections(overrides)

    async def survey(self, request: SignalRequest, now: float) -> Survey:
        """Return what an object's pods and the brokers of its namespace export.

        Raises:
            SurveyError: The server is unknown, or a query failed.
        """
        endpoint = self._endpoints.get(request.server)
        if endpoint is None:
            raise SurveyError(f"no Prometheus server named {request.server!r} is configured")
        await endpoint.learn(now)
        return await survey(endpoint, request, now - self._delays[request.server].of(request))

    def _inventory_reader(self, request: SignalRequest, now: float) -> InventoryReader | None:
        endpoint = self._endpoints.get(request.server)
        if endpoint is None:
            return None
        return InventoryReader(endpoint, request, now - self._delays[request.server].of(request))

    async def close(self) -> None:
        """Stop the threads and close the connections."""
        for task in self._late:
            task.cancel()
        for queries in self._sides.values():
            queries.close()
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

    async def _learn(
        self, groups: Mapping[tuple[str, str], Sequence[SignalRequest]], now: float, patience_seconds: float | None
    ) -> None:
        """Detect the capabilities of the servers and the scrape intervals of the objects, if that is due."""

        async def learn(name: str) -> None:
            endpoint = self._endpoints[name]
            await endpoint.learn(now)
            requests = [request for key, members in groups.items() if key[0] == name for request in members]
            timeout_seconds = endpoint.server.timeout_seconds * DETECTION_SHARE
            await self._intervals[name].measure(requests, now, timeout_seconds, patience_seconds)

        await asyncio.gather(*(learn(name) for name in {server for server, _ in groups}))

    def _by_plan(self, key: tuple[str, str], requests: Iterable[SignalRequest]) -> dict[_GroupKey, list[SignalRequest]]:
        """Split the objects of a server and preset by batch, delay and scrape interval, which sets the windows."""
        intervals, delays = self._intervals[key[0]], self._delays[key[0]]
        size = batches.MAX_OBJECTS if self._endpoints[key[0]].capabilities.long_queries else 1
        groups: dict[tuple[int, int, int, batches.Batch], list[SignalRequest]] = {}
        for request in requests:
            seconds = intervals.of(request)
            # A shorter interval of the container metrics changes no query, so it must not split a group.
            of_containers = max(seconds, intervals.of_containers(request.namespace))
            batch = self._batches.of(request, size)
            groups.setdefault((seconds, of_containers, delays.of(request), batch), []).append(request)
        server, preset = key
        return {_GroupKey(server, preset, *rest): members for rest, members in groups.items()}

    def _expire(self, now: float) -> None:
        for delays in self._delays.values():
            delays.expire(now - GONE_SECONDS)
        clock = self._clock()
        gone = {uid for group in self._groups.values() for uid in group.expire(clock)}
        if gone:
            self._groups = {key: group for key, group in self._groups.items() if group.members}
            # An object that has moved to another group is not deleted.
            deleted = gone.difference(*(group.members for group in self._groups.values()))
            self._batches.forget(deleted)
            self._cohorts.forget(deleted)
            self._leaking -= deleted

    def _plan(self, key: _GroupKey, requests: Sequence[SignalRequest]) -> Plan:
        """Return the plan for all recently seen objects, so that queries do not depend on which objects are due."""
        name, preset, interval_seconds, container_interval_seconds, *_ = key
        group = self._groups.setdefault(key, _Group())
        endpoint = self._endpoints[name]
        changed = group.saw(requests, self._clock())
        if changed or group.plan is None or group.plan.dialect.capabilities != endpoint.capabilities:
            server = replace(endpoint.server, scrape_interval_seconds=interval_seconds)
            metrics = self._presets[preset].metrics
            group.plan = plan(server, metrics, group.requests, endpoint.capabilities, container_interval_seconds)
            group.readings = {}
        return group.plan

    async def _collect_preset(
        self,
        key: tuple[str, str],
        requests: Sequence[SignalRequest],
        now: float,
        departures: PendingDepartures | None,
        with_cohort: Collection[str],
        *,
        on_late: Callable[[Late], None] | None,
    ) -> dict[str, Observation]:
        """Query and assess the objects of one server and preset."""
        endpoint = self._endpoints[key[0]]
        before = endpoint.usage.queries
        groups = {
            sender: group_key
            for group_key, members in self._by_plan(key, requests).items()
            for sender in self._senders(group_key, members, now - group_key.delay_seconds)
        }

        def queried_at(sender: Sender) -> float:
            return max(self._groups[groups[sender]].members[each.uid].queried_at for each in sender.tick.requests)

        until = inf if on_late is None else self._clock() + PASS_TIMEOUTS * endpoint.server.timeout_seconds
        awaited = sorted((each for each in groups if not each.is_quarantined), key=queried_at)
        shared = await send_in_turns(awaited, lambda: self._clock() > until)
        counted: dict[str, Counted] = {}

        async def count(sender: Sender, patience_seconds: float | None) -> None:
            counted.update(await self._count(groups[sender], sender.tick, with_cohort, now, patience_seconds))

        async def send_alone(sender: Sender) -> None:
            await sender.send()
            await count(sender, None)  # only its own objects wait

        # Cohorts are read last, so that they never take a connection from a signal.
        await asyncio.gather(*(count(sender, None if on_late is None else PATIENCE_SECONDS) for sender in shared))
        leaving = await departures if departures is not None else {}
        observations: dict[str, Observation] = {}
        late: list[Late] = []
        alone = {each: (asyncio.create_task(send_alone(each)),) for each in groups if each.is_quarantined}
        for sender in (*shared, *alone):
            assess = partial(self._assess, groups[sender], sender.tick, now=now, leaving=leaving, counted=counted)
            for pending, members in sender.send_apart(alone.get(sender, ())).items():
                if pending:
                    late.append(self._later(members, pending, partial(assess, members)))
                else:
                    observations |= assess(members)
        for each in late:
            if on_late is None:
                observations |= await each.observations
            else:
                on_late(each)
        self.last_tick_queries[key] = endpoint.usage.queries - before
        return observations

    async def _count(
        self, key: _GroupKey, tick: Tick, uids: Collection[str], now: float, patience_seconds: float | None
    ) -> dict[str, Counted]:
        """Measure the delay of the samples, and read the cohorts. A window stays open until its samples are stored."""
        delays, sides, at = self._delays[key.server], self._sides[key.server], now - key.delay_seconds
        if key.delay_seconds:
            await delays.measure(tick.plan, tick.requests, now, patience_seconds)
        else:
            delays.note((each for each in tick.requests if not each.overrides), tick.rows[0], now)
        complete = [each for each in tick.countable(uids) if delays.is_complete(each, key.delay_seconds)]
        return await self._cohorts.read(sides, tick.plan, complete, now=at, patience_seconds=patience_seconds)

    def _later(
        self, requests: Sequence[SignalRequest], pending: Pending, assess: Callable[[], dict[str, Observation]]
    ) -> Late:
        task = asyncio.create_task(_after(pending, assess))
        self._late.add(task)
        task.add_done_callback(self._late.discard)
        return Late(requests, task)

    def _assess(
        self,
        key: _GroupKey,
        tick: Tick,
        requests: Sequence[SignalRequest],
        *,
        now: float,
        leaving: Mapping[str, Departures],
        counted: Mapping[str, Counted],
    ) -> dict[str, Observation]:
        """Return the observations of objects whose queries have all ended."""
        group, intervals = self._groups[key], self._intervals[key.server]
        available, clock = self._endpoints[key.server].available, self._clock()
        observations = tick.observations(
            requests, group.slow, now - key.delay_seconds, intervals.advice, leaving, leaking=self._leaking
        )
        for request in requests:
            member = group.members[request.uid]
            seen, continuity, member.queried_at = observations[request.uid], member.continuity, clock
            if key.delay_seconds:
                seen = replace(seen, evaluated_at=now)
            elif request.overrides:  # Their queries end after `_count`.
                self._delays[key.server].note([request], {request.key: tick.mapped_sample_times(request)}, now)
            intervals.review(request, seen)
            self._note_leak(request.uid, seen)
            # An outage of the whole server is not bridged, so that a fallback starts on time.
            if not available:
                seen = continuity.complete(seen)
            elif tick.has_failed(request):
                seen = continuity.bridged(seen, request.required)
            else:
                pods = leaving.get(request.uid, NO_DEPARTURES)
                seen = continuity.without_gap(seen, request.required, pods_left=pods.listed <= pods.terminating)
            if found := counted.get(request.uid):
                seen = replace(seen, cohort=found.cohort, counts_cohorts=found.counts_cohorts, calls=found.calls)
            observations[request.uid] = self._delays[key.server].qualified(request, seen, key.delay_seconds)
        return observations

    def _note_leak(self, uid: str, seen: Observation) -> None:
        """Remember whether an object's gauge leaks. A pass in which the gauge is unknown changes nothing."""
        if any(message == cross_checks.LEAKING_GAUGE for _, message in seen.problems):
            self._leaking.add(uid)
        elif uid in self._leaking and seen.value(SignalName.IN_FLIGHT) is not None:
            self._leaking.remove(uid)

    def _senders(self, key: _GroupKey, requests: Sequence[SignalRequest], now: float) -> list[Sender]:
        """Return a sender for each part of one group. Each quarantined namespace is a part."""
        query_plan, group = self._plan(key, requests), self._groups[key]
        endpoint, quarantine = self._endpoints[key.server], self._quarantines[key.server]
        members: dict[Owner, list[SignalRequest]] = {}
        for each in requests:
            members.setdefault(Owner(each.namespace), []).append(each)

        def can_narrow(namespaces: Collection[str]) -> bool:
            return all(query_plan.dialect.can_narrow(query.promql, namespaces) for query in query_plan.quick)

        def sender(part: Owners, *, is_quarantined: bool) -> Sender:
            tick = Tick(query_plan, [each for owner in sorted(part) for each in members[owner]], group.readings)
            return Sender(
                endpoint, quarantine, tick, group.slow, now=now, clock=self._clock, is_quarantined=is_quarantined
            )

        objects = Counter(each.namespace for each in requests)
        shared, apart = quarantine.divide(SharedQuery(key, can_narrow), members, objects)
        return [sender(part, is_quarantined=part in apart) for part in shared + apart]


async def _after(pending: Pending, assess: Callable[[], dict[str, Observation]]) -> dict[str, Observation]:
    await asyncio.gather(*pending)
    return assess()
