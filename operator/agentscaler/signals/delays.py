"""Measures how late the samples of each object reach the server, as they do with remote write.

The queries of such an object are evaluated that much earlier. Otherwise its rates would be too low, and the runs of a
cohort would arrive after their window has been read. Old samples alone are no delay, because scraping may have
stopped. Samples are late if the missing ones then arrive with old timestamps.

The sample times are those of the in-flight gauge. A gate's gauge has a quicker scrape job than its counters, so it is
overdue sooner than the object's scrape interval suggests. Its own interval is therefore queried with the times.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from math import ceil, inf
from typing import Final

from agentscaler.api.conditions import Reason
from agentscaler.core.model.observation import Health, Observation
from agentscaler.signals.client.errors import InvalidResponse
from agentscaler.signals.client.prometheus import QueryResponse
from agentscaler.signals.endpoint import instant
from agentscaler.signals.evaluation import rows
from agentscaler.signals.query import templates
from agentscaler.signals.query.plan import Overrides, Plan
from agentscaler.signals.query.promql import union
from agentscaler.signals.query.request import SignalRequest
from agentscaler.signals.side_queries import SideQueries, SideQuery, Task

LAG_SECONDS: Final = 5
"""A sample that is stored within this time is not late."""
MAX_DELAY_SECONDS: Final = 60
"""A longer delay is reported, and followed only this far."""
STEP_SECONDS: Final = 10
"""Delays are rounded up to a multiple of this, so that objects can share queries."""
RETENTION_SECONDS: Final = 300.0
"""The longest delay of this period applies, because delays vary and each change regroups the object."""
TIMEOUT_SHARE: Final = 0.4
"""Share of the server's timeout that a measurement may use. The pass waits for it."""
TOO_LATE: Final = (
    str(Reason.SIGNALS_STALE),
    (
        f"Samples reach Prometheus more than {MAX_DELAY_SECONDS} s late, so the operator does not reduce "
        "capacity. Check remote write and the clocks, or query the Prometheus that scrapes the pods."
    ),
)
_TIMES: Final = ("oldest", "newest")
_ROWS: Final = (*_TIMES, templates.LOAD_GAP)
_NOTHING: Final = templates.Wanted((), (), (), ())


def _as_lower_bounds(seen: Observation) -> Observation:
    signals = {
        name: replace(each, health=Health.PARTIAL) if each.health is Health.FRESH else each
        for name, each in seen.signals.items()
    }
    return replace(seen, signals=signals)


@dataclass(slots=True)
class _Delay:
    """The measurements of one object. Times are Unix seconds."""

    measured_at: float = -inf
    due_at: float = inf
    """The time of the first scrape that was missing then."""
    newest: float = inf
    """The time of the newest sample that had arrived then."""
    gap_seconds: float = inf
    """The most time between two samples, if the samples themselves have shown it."""
    seen: tuple[tuple[int, float], ...] = ()
    """Recent delays, each with the time when it was last seen."""

    @property
    def seconds(self) -> int:
        return max((seconds for seconds, _ in self.seen), default=0)

    @property
    def overdue_seconds(self) -> float:
        return self.measured_at - self.due_at

    def add(self, now: float, oldest: float, newest: float, interval_seconds: float) -> None:
        seen = {seconds: at for seconds, at in self.seen if 0 <= now - at < RETENTION_SECONDS}
        # The last sample of a removed pod is overdue too, so only a sample that has just arrived is evidence.
        # It was already missing at the last measurement, or its successor is overdue too.
        late_before = max(self.measured_at, now - interval_seconds) - LAG_SECONDS
        is_late = any(self.newest < at < late_before for at in (oldest, newest))
        if is_late and self.overdue_seconds > LAG_SECONDS:
            seen[STEP_SECONDS * ceil(self.overdue_seconds / STEP_SECONDS)] = now
        self.measured_at, self.due_at, self.newest = now, oldest + interval_seconds, newest
        self.seen = tuple(seen.items())


class IngestionDelays:
    """The delays of the objects of one server. An object whose samples are on time costs no query and no state.

    Args:
        queries: Sends the queries.
        interval_of: Returns the scrape interval of an object, in seconds.
    """

    def __init__(self, queries: SideQueries, interval_of: Callable[[SignalRequest], int]) -> None:
        self._queries = queries
        self._interval_of = interval_of
        self._objects: dict[rows.Key, _Delay] = {}

    def of(self, request: SignalRequest) -> int:
        """Return how many seconds before the pass an object's queries are evaluated."""
        known = self._objects.get(request.key)
        return min(known.seconds, MAX_DELAY_SECONDS) if known else 0

    def qualified(self, request: SignalRequest, seen: Observation, delay_seconds: int) -> Observation:
        """Turn the signals into lower bounds if their windows lack the newest samples of every pod.

        That happens if a delay is too long to follow. For pods that count their arrivals, it is also noticed while a
        new or longer delay has not been measured yet. A lower bound removes no capacity, and the return to the true
        rate does not look like a burst.

        Args:
            request: The object.
            seen: Its observation.
            delay_seconds: How much earlier its queries were evaluated.
        """
        known = self._objects.get(request.key)
        if known is None:
            return seen
        if known.seconds > MAX_DELAY_SECONDS:
            return replace(_as_lower_bounds(seen), problems=(TOO_LATE, *seen.problems))
        missing_seconds = known.measured_at - delay_seconds - (known.newest + known.gap_seconds)
        return _as_lower_bounds(seen) if missing_seconds > LAG_SECONDS else seen

    def is_complete(self, request: SignalRequest, delay_seconds: int) -> bool:
        """Return whether no sample is overdue for a query that is evaluated this much earlier."""
        known = self._objects.get(request.key)
        return known is None or known.overdue_seconds - delay_seconds <= LAG_SECONDS

    def note(
        self, requests: Iterable[SignalRequest], found: Mapping[rows.Key, Mapping[str, float]], now: float
    ) -> None:
        """Take the sample times from rows that were evaluated at `now`, the time of the pass."""
        for request in requests:
            its = found.get(request.key, {})
            gap_seconds = its.get(templates.LOAD_GAP, inf)
            interval = min(self._interval_of(request), gap_seconds)
            oldest, newest = (its.get(row, inf) for row in _TIMES)
            # A pod that is far behind the others has ended without a staleness marker.
            oldest = oldest if newest - oldest <= 2 * interval else newest
            if now - (oldest + interval) > LAG_SECONDS or request.key in self._objects:
                known = self._objects.setdefault(request.key, _Delay())
                known.add(now, oldest, newest, interval)
                known.gap_seconds = gap_seconds
                if not known.seen and known.overdue_seconds <= LAG_SECONDS:
                    del self._objects[request.key]

    async def measure(
        self, query_plan: Plan, requests: Sequence[SignalRequest], now: float, patience_seconds: float | None
    ) -> None:
        """Query the sample times of delayed objects. Their other queries cannot show that the delay has ended."""
        groups: dict[Overrides, list[SignalRequest]] = {}
        for request in requests:
            groups.setdefault(request.overrides, []).append(request)
        started = await asyncio.gather(*(self._ask(query_plan, members, now) for members in groups.values()))
        if tasks := [task for each in started for task in each]:
            await asyncio.wait(tasks, timeout=patience_seconds)

    async def _ask(self, query_plan: Plan, requests: Sequence[SignalRequest], now: float) -> list[Task]:
        dialect, overrides = query_plan.dialect, requests[0].overrides
        own = query_plan.own.get(overrides)
        metrics = own.metrics if own and own.error is None else query_plan.preset

        def take(namespaces: frozenset[str], response: QueryResponse) -> None:
            its = [each for each in requests if each.namespace in namespaces and not response.partial]
            with suppress(InvalidResponse):
                self.note(its, rows.parse(response, dialect.server, {each.key: "" for each in its}).values, now)

        items = [each for each in templates.targets(metrics, dialect, _NOTHING) if each.row in _ROWS]
        if not items:  # The object has changed to a framework without such metrics.
            self.note(requests, {}, now)
            return []
        promql, timeout_seconds = union([each.tagged for each in items]), dialect.server.timeout_seconds * TIMEOUT_SHARE
        subject = ("delays", requests[0].preset, overrides, tuple(workload for workload, _ in dialect.pods))
        query = SideQuery(subject, promql, dialect, timeout_seconds, partial(instant, at=now), take, bool(overrides))
        return await self._queries.ask(query, (each.namespace for each in requests))

    def expire(self, before: float) -> None:
        """Drop the objects that have not been measured since a Unix time."""
        self._objects = {key: each for key, each in self._objects.items() if each.measured_at >= before}
