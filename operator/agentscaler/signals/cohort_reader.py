"""Reads the cohorts of the objects that are decided in a pass, over windows that neither overlap nor leave gaps."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from math import floor
from typing import Final

from agentscaler.signals.delays import LAG_SECONDS, MAX_DELAY_SECONDS
from agentscaler.signals.endpoint import Call
from agentscaler.signals.evaluation.cohorts import Counted, parse
from agentscaler.signals.evaluation.rows import Key
from agentscaler.signals.query import cohorts
from agentscaler.signals.query.fair_share import fair_share
from agentscaler.signals.query.plan import Plan
from agentscaler.signals.query.request import SignalRequest
from agentscaler.signals.side_queries import SideQueries, SideQuery

FIRST_SECONDS: Final = 15
"""The length of an object's first window."""
MAX_SECONDS: Final = 330
"""After a longer pause, an object starts again with a first window. The longest reconcile interval is 300 s."""
MAX_WINDOWS: Final = 3
"""Limit on the different windows of one plan in one pass. Each needs its own query."""
TIMEOUT_SHARE: Final = 0.5
"""Share of the server's timeout that a cohort query may use. The pass waits for it."""


class CohortReader:
    """Remembers where the last window of each object ended. The next one starts there."""

    def __init__(self) -> None:
        self._ends: dict[str, int] = {}
        """Unix seconds, by UID."""

    async def read(
        self,
        queries: SideQueries,
        query_plan: Plan,
        requests: Sequence[SignalRequest],
        *,
        now: float,
        patience_seconds: float | None,
    ) -> dict[str, Counted]:
        """Return what is known about some objects of one plan, by UID. A failed query leaves a gap and never raises.

        So does the query of a namespace that has failed before, if it takes longer than `patience_seconds`.
        """
        if query_plan.preset.cohorts is None:
            return {request.uid: Counted(None, counts_cohorts=False) for request in requests}
        end = floor(now) - LAG_SECONDS
        found: dict[Key, Counted] = {}
        started = await asyncio.gather(
            *(
                queries.ask(_query(query_plan, members, start, end, found), (each.namespace for each in members))
                for start, members in self._windows(requests, end).items()
            )
        )
        if tasks := [task for each in started for task in each]:
            await asyncio.wait(tasks, timeout=patience_seconds)
        return {each.uid: counted for each in requests if (counted := found.get(each.key))}

    def forget(self, uids: Iterable[str]) -> None:
        """Drop the state of deleted objects."""
        for uid in uids:
            self._ends.pop(uid, None)

    def _windows(self, requests: Sequence[SignalRequest], end: int) -> dict[int, list[SignalRequest]]:
        """Group objects by the start of their window, and record its end."""
        starts: dict[str, int] = {}
        for request in requests:
            last = self._ends.get(request.uid)
            # A longer delay moves the end back, and the object waits. Beyond that, the clock has moved backwards.
            if last is None or not -MAX_DELAY_SECONDS <= end - last <= MAX_SECONDS:
                last = end - FIRST_SECONDS
            starts[request.uid], self._ends[request.uid] = last, max(last, end)
        shared = _shared_starts([(each.namespace, starts[each.uid]) for each in requests if starts[each.uid] < end])
        windows: dict[int, list[SignalRequest]] = {}
        for request in requests:
            if starts[request.uid] < end:
                windows.setdefault(shared[starts[request.uid]], []).append(request)
        return windows


def _shared_starts(claims: Sequence[tuple[str, int]]) -> dict[int, int]:
    """Map each start to one of at most `MAX_WINDOWS`. The others move to a later one, which only leaves a gap.

    Args:
        claims: The namespace and the start of each object. Namespaces take turns.
    """
    starts = {start for _, start in claims}
    if len(starts) <= MAX_WINDOWS:
        return {start: start for start in starts}
    kept = {max(starts), *fair_share(claims, MAX_WINDOWS - 1)}
    return {start: min(each for each in kept if each >= start) for start in starts}


def _query(
    query_plan: Plan, requests: Sequence[SignalRequest], start: int, end: int, found: dict[Key, Counted]
) -> SideQuery[dict[Key, Counted]]:
    """Build the query for one window. It adds its results to `found`."""
    assert query_plan.preset.cohorts is not None
    dialect, objects = query_plan.dialect, {request.key for request in requests}

    def call(text: str) -> Call[dict[Key, Counted]]:
        return lambda client, timeout_seconds: parse(
            client.instant(text, end, timeout_seconds), dialect.server, objects, float(start), float(end)
        )

    subject = ("cohorts", requests[0].preset, tuple(workload for workload, _ in dialect.pods))
    promql = cohorts.increase(query_plan.preset.cohorts, dialect, end - start)
    timeout_seconds = dialect.server.timeout_seconds * TIMEOUT_SHARE
    return SideQuery(subject, promql, dialect, timeout_seconds, call, lambda _, result: found.update(result))
