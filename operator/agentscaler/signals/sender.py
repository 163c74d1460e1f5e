"""Sends the queries of one group of objects in one pass: in parts, with one retry, and using recording rules."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import partial

from agentscaler.signals.client.errors import QueryError, is_rejected, is_too_heavy
from agentscaler.signals.client.prometheus import PrometheusClient
from agentscaler.signals.endpoint import THREADS, Call, Endpoint, Owned
from agentscaler.signals.evaluation import rows
from agentscaler.signals.evaluation.slow import Slow, SlowResults
from agentscaler.signals.evaluation.tick import Tick
from agentscaler.signals.heavy_namespaces import HeavyNamespaces
from agentscaler.signals.query import demand_parts
from agentscaler.signals.query.demand_parts import Suspects
from agentscaler.signals.query.parts import MAX_CAUSES, Part, Parts, divided
from agentscaler.signals.query.plan import Query, Recorded
from agentscaler.signals.query.request import SignalRequest
from agentscaler.signals.query.templates import COPIES

Result = tuple[Part, rows.Rows | QueryError]
Pending = tuple[asyncio.Task[None], ...]
"""The queries that an object still waits for."""


class Sender:
    """Fills one `Tick`.

    The queries whose cost a tenant has chosen are sent apart, so that only their own objects wait for them. These are
    overrides, suspected demand queries, and the part of a failed query that has only one namespace left.
    A heavy namespace has a sender of its own, which sends everything apart.

    Args:
        endpoint: The server.
        tick: The plan and the objects that are due. It receives the results.
        parts: How the group's queries are divided.
        suspects: The objects whose demand is queried separately.
        heavy: The group's heavy namespaces.
        now: The evaluation time, Unix seconds.
        clock: The start of the pass, monotonic seconds.
    """

    def __init__(
        self,
        endpoint: Endpoint,
        tick: Tick,
        parts: Parts,
        suspects: Suspects,
        *,
        heavy: HeavyNamespaces,
        now: float,
        clock: float,
    ) -> None:
        self._endpoint = endpoint
        self._tick = tick
        self._plan = tick.plan
        self._parts = parts
        self._suspects = suspects
        self._heavy = heavy
        self._now = now
        self._clock = self._began = clock
        self._objects = Counter(request.namespace for request in tick.requests)
        self._agents = {(request.namespace, request.workload): request.container for request in tick.requests}
        self._apart: list[Part] = []
        self._is_sending_apart = self._is_alone = False
        self._suspected: set[tuple[str, str]] = set()
        self._narrowing_left = demand_parts.MAX_NARROWING_QUERIES

    async def send(self, slow: SlowResults, *, is_decisive: bool = True) -> None:
        """Send the shared queries, including the slow ones that are due, and store the results.

        Args:
            slow: The group's results of slow queries.
            is_decisive: Whether these queries decide if the server is down.
        """
        query_plan, recorded = self._plan, self._plan.recorded
        # Only the namespaces of due objects are queried. A query without any such namespace is skipped.
        namespaces = query_plan.namespaces(self._tick.requests)
        quick = (*recorded.others, recorded.query) if recorded else query_plan.quick
        probe, *others = [(query, namespaces[query.scope]) for query in quick if query.scope in namespaces]
        due = slow.due(query_plan.slow, namespaces, self._clock)[: query_plan.slow_slots]
        parts = self._divided([probe])
        # Slow queries start early, so that none runs alone at the end.
        for part in (*self._divided([*due, *others]), *self._demands()):
            (self._apart if self._is_apart(part) else parts).append(part)
        narrow = [self._call(Part(probe[0], frozenset({each}))) for each in (min(probe[1]), max(probe[1]))]
        was_available = self._endpoint.available
        if is_decisive:
            results = await self._endpoint.ask_pass(
                self._calls(parts), self._clock, narrow if len(probe[1]) > 1 else ()
            )
        else:
            results = await self._ask_more(parts)
        if was_available and not self._is_alone:
            self._heavy.review(parts, results)
        of_rules = await self._take(parts, results, slow)
        if recorded:
            await self._take_recorded(recorded, of_rules)

    def send_apart(self, slow: SlowResults, clock: float) -> dict[Pending, list[SignalRequest]]:
        """Start the queries that `send` has left, and group all objects by those that they wait for.

        Their time limit starts at `clock`, because slow shared queries may have used up that of the pass.
        """
        if not self._apart:
            return {(): list(self._tick.requests)}
        self._is_sending_apart, self._began = True, clock

        async def send(parts: Sequence[Part]) -> None:
            await self._take(parts, await self._ask_more(parts), slow)

        demands = [part for part in self._apart if part.query.objects]
        of_suspects = (asyncio.create_task(send(demands)),) if demands else ()
        tasks: dict[tuple[int, str], Pending] = {}
        for part in self._apart:
            if not part.query.objects:
                task = asyncio.create_task(send([part]))
                for key in ((part.query.scope, namespace) for namespace in part.namespaces):
                    tasks[key] = (*tasks.get(key, ()), task)
        groups: dict[Pending, list[SignalRequest]] = {}
        for request in self._tick.requests:
            pending = tasks.get((0, request.namespace), ()) + (of_suspects if request.key in self._suspected else ())
            if request.overrides:
                pending += tasks.get((self._plan.own[request.overrides].scope, request.namespace), ())
            groups.setdefault(pending, []).append(request)
        return groups

    async def send_alone(self, slow: SlowResults, clock: Callable[[], float]) -> None:
        """Send all queries of one heavy namespace apart. Their time limit starts now."""
        self._is_sending_apart, self._is_alone, self._began = True, True, clock()
        await self.send(slow, is_decisive=False)
        await asyncio.gather(*{task for pending in self.send_apart(slow, clock()) for task in pending})
        (namespace,) = self._objects
        if self._tick.is_answered(namespace):
            self._heavy.release(namespace)

    def _is_apart(self, part: Part) -> bool:
        query, recorded = part.query, self._plan.recorded
        if query.objects:
            return query.objects <= self._suspected
        if query.scope:
            return True
        # These results select further queries of the pass.
        is_awaited = not query.rows.isdisjoint(("newest", COPIES)) or (recorded and query is recorded.query)
        return part.splits > 0 and len(part.namespaces) == 1 and not is_awaited

    async def _take(
        self, parts: Sequence[Part], results: Sequence[rows.Rows | QueryError], slow: SlowResults
    ) -> list[Result]:
        """Retry and narrow what has failed, and store the results. Those of the recording rules are returned."""
        recorded = self._plan.recorded
        of_rules: list[Result] = []
        for part, result in await self._narrowed(await self._retried(parts, results)):
            if recorded and part.query is recorded.query:
                of_rules.append((part, result))
            elif part.query not in self._plan.slow:
                self._tick.take(part.query, part.namespaces, result)
            elif isinstance(result, QueryError):
                slow.failed(part.query, self._clock)
            else:
                slow.take(part.query, part.namespaces, Slow(self._clock, result.values, result.buckets))
        return of_rules

    async def _take_recorded(self, recorded: Recorded, results: Iterable[Result]) -> None:
        """Use the results of the rules, and query the agents' series for namespaces with an object that they miss."""
        missed: set[str] = set()
        reporting = self._tick.reporting()
        for part, result in results:
            if isinstance(result, QueryError):
                missed |= part.namespaces
                continue
            missed.update(
                key[0]
                for key in reporting
                if key[0] in part.namespaces and not recorded.markers <= result.values.get(key, {}).keys()
            )
            self._tick.take(part.query, part.namespaces - missed, result)
        if missed:
            parts = self._divided((query, missed) for query in recorded.replaced)
            for part, result in await self._retried(parts, await self._ask_more(parts)):
                self._tick.take(part.query, part.namespaces, result)

    def _divided(self, queries: Iterable[tuple[Query, Collection[str]]]) -> list[Part]:
        return [
            part
            for query, namespaces in queries
            for part in self._parts.of(query, namespaces, self._objects, self._plan.dialect, self._clock)
        ]

    def _demands(self) -> list[Part]:
        """Build the queries for external demand. They name each object, so each part has its own text."""
        if not (templates := self._plan.demand_templates):
            return []
        build = partial(
            demand_parts.parts_of, self._endpoint.server, templates, capabilities=self._endpoint.capabilities
        )
        others, groups = self._suspects.separated(self._tick.requests)
        self._suspected = {request.key for group in groups for request in group}
        parts: list[Part] = []
        for namespaces in divided(self._objects, self._objects):
            parts += build([request for request in others if request.namespace in namespaces])
        return [*parts, *(demand_parts.apart(part) for group in groups for part in build(group))]

    async def _narrowed(self, results: Sequence[Result]) -> list[Result]:
        """Halve each failed demand query until only the objects that cause the failure lack a result."""
        done: list[Result] = []
        endpoint = self._endpoint
        has_waited = False
        while results and endpoint.available:
            halves: list[Part] = []
            failed = {part: why for part, why in results if _is_divisible(part, why)}
            if has_waited:  # Each further round could delay all objects by a timeout.
                failed = {part: why for part, why in failed.items() if is_rejected(why)}
            left = self._narrowing_left
            # All namespaces are separated before the search goes on within one.
            chosen = ([part for part in failed if len(part.namespaces) > 1] or [*failed])[: max(left, 0) // 2]
            has_waited |= any(not is_rejected(failed[part]) for part in chosen)
            waiting: list[Result] = []
            for part, result in results:
                if part in chosen:
                    halves += demand_parts.halves(part, endpoint.server, self._tick.requests, endpoint.capabilities)
                else:
                    (waiting if chosen and part in failed else done).append((part, result))
            self._narrowing_left -= len(halves)
            results = [*waiting, *zip(halves, await self._ask_more(halves), strict=True)]
        if endpoint.available:  # Otherwise the failures say nothing about any object.
            self._suspects.update(done, self._clock)
        return [*done, *results]

    async def _retried(self, parts: Sequence[Part], results: Sequence[rows.Rows | QueryError]) -> list[Result]:
        """Send each part again that has just begun to fail, divided if it may have been too large."""
        done: list[Result] = []
        again: list[list[Part]] = []
        searches: dict[Part, list[Part]] = {}
        failures = Counter(x.query.key for x, why in zip(parts, results, strict=True) if isinstance(why, QueryError))
        for part, result in zip(parts, results, strict=True):
            if isinstance(result, QueryError) and self._endpoint.available:
                if _is_divisible(part, result) or (part.query.objects and is_rejected(result)):  # see `_narrowed`
                    done.append((part, result))
                    continue
                smaller, is_cause = [part], failures[part.query.key] <= MAX_CAUSES
                # Each round takes a timeout, so halves are too few. More failures are left to `HeavyNamespaces`.
                if is_too_heavy(result) and failures.total() < THREADS and self._endpoint.may_retry(part.key):
                    smaller = searches[part] = self._parts.in_pieces(part, self._plan.dialect, self._clock)
                elif result.of_size:
                    smaller = self._parts.halved(part, self._plan.dialect, self._clock, is_cause=is_cause)
                if self._endpoint.may_retry(part.key):
                    again.append(smaller)
                    continue
            done.append((part, result))
        done += await self._resent(again)
        if searches:
            self._conclude(searches, dict(done))
        return done

    async def _resent(self, again: list[list[Part]]) -> list[Result]:
        """Send the pieces of some failed parts. A half that is refused alone is divided further."""
        done: list[Result] = []
        while again:
            sent = [part for halves in again for part in halves]
            found = dict(zip(sent, await self._ask_more(sent), strict=True))
            causes = [cause for halves in again if (cause := _only_refused(halves, found))]
            again = []
            for cause in causes:  # A refusal is quick, so the search ends within this pass.
                if len(halves := self._parts.halved(cause, self._plan.dialect, self._clock, is_cause=True)) > 1:
                    again.append(halves)
                    del found[cause]
            done += found.items()
        return done

    def _conclude(self, searches: Mapping[Part, Sequence[Part]], results: Mapping[Part, object]) -> None:
        """Choose the parts of later passes from the results of the pieces."""
        for part, pieces in searches.items():
            failed = [piece for piece in pieces if isinstance(results.get(piece), QueryError)]
            if not failed:  # No single namespace is the cause, so fewer queries may do.
                self._parts.halved(part, self._plan.dialect, self._clock, is_cause=True)
            elif len(failed) < min(len(pieces), THREADS):
                for piece in failed:
                    self._parts.in_pieces(piece, self._plan.dialect, self._clock)

    async def _ask_more(self, parts: Sequence[Part]) -> list[rows.Rows | QueryError]:
        return await self._endpoint.ask_more(self._calls(parts), self._began) if parts else []

    def _calls(self, parts: Iterable[Part]) -> list[tuple[object, Call[rows.Rows]]]:
        return [(part.key, self._call(part)) for part in parts]

    def _call(self, part: Part) -> Call[rows.Rows]:
        dialect, slow = self._plan.dialect, part.query in self._plan.slow

        def call(client: PrometheusClient, timeout_seconds: float) -> rows.Rows:
            response = client.instant(dialect.narrowed(part.query.promql, part.namespaces), self._now, timeout_seconds)
            if slow:
                return rows.parse_slow(response, dialect.server)
            return rows.parse(response, dialect.server, self._agents)

        return Owned(part.namespaces, call, is_patient=self._is_alone) if self._is_sending_apart else call


def _only_refused(halves: Sequence[Part], results: Mapping[Part, object]) -> Part | None:
    """Return the half that was refused for its size, if the other one has succeeded."""
    failed = [(part, why) for part in halves if isinstance(why := results[part], QueryError)]
    if (len(halves), len(failed)) != (2, 1):
        return None
    ((part, why),) = failed
    return part if is_rejected(why) and why.of_size else None


def _is_divisible(part: Part, result: object) -> bool:
    return len(part.query.objects) > 1 and demand_parts.is_suspect(part, result)
