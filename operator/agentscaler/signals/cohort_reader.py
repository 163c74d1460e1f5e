"""Reads the cohorts of the objects that are decided in a pass, over windows that neither overlap nor leave gaps.

The cohort counters have many series per pod, and most of those rarely change. Each window therefore takes two queries.
The first finds the pods whose counters have moved (see `query.moving_pods`). The second reads only those pods.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from math import floor
from typing import Final

from agentscaler.signals.delays import LAG_SECONDS, MAX_DELAY_SECONDS
from agentscaler.signals.endpoint import Call
from agentscaler.signals.evaluation.cohorts import Counted, Survey, parse_increase, parse_survey
from agentscaler.signals.evaluation.rows import Key
from agentscaler.signals.query import cohorts, moving_pods
from agentscaler.signals.query.fair_share import fair_share
from agentscaler.signals.query.plan import Plan
from agentscaler.signals.query.request import SignalRequest
from agentscaler.signals.side_queries import SideQueries, SideQuery

FIRST_SECONDS: Final = 15
"""The length of an object's first window."""
MAX_SECONDS: Final = 330
"""After a longer pause, an object starts again with a first window. The longest reconcile interval is 300 s."""
MAX_WINDOWS: Final = 3
"""Limit on the different windows of one plan in one pass. Each needs its own queries."""
TIMEOUT_SHARE: Final = 0.5
"""Share of the server's timeout that each of the two cohort queries may use. The pass waits for them."""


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
) -> SideQuery[Survey]:
    """Build the queries for one window: the first finds the moving pods, and the second reads their counters.

    They add their results to `found`.
    """
    assert query_plan.preset.cohorts is not None
    metrics = query_plan.preset.cohorts
    dialect = query_plan.dialect
    objects = {request.key for request in requests}

    def find_moving_pods(text: str) -> Call[Survey]:
        return lambda client, timeout_seconds: parse_survey(
            client.instant(text, end, timeout_seconds), dialect.server, objects, float(start), float(end)
        )

    def read_counters(survey: Survey) -> Call[Survey] | None:
        if not survey.movements:
            return None
        scope = moving_pods.scope_of(survey.movements, survey.exporting_pods)
        namespaces = {namespace for namespace, _ in survey.movements}
        text = cohorts.increase(metrics, dialect, end - start, scope, namespaces)
        return lambda client, timeout_seconds: parse_increase(
            client.instant(text, end, timeout_seconds), dialect.server, survey
        )

    return SideQuery(
        subject=("cohorts", requests[0].preset, tuple(workload for workload, _ in dialect.pods)),
        promql=moving_pods.query(metrics, dialect, end - start),
        dialect=dialect,
        timeout_seconds=dialect.server.timeout_seconds * TIMEOUT_SHARE,
        call=find_moving_pods,
        take=lambda _, survey: found.update(survey.counted),
        follow_up=read_counters,
    )
