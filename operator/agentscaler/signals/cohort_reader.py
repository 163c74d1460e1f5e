"""Reads the cohorts of the objects that are decided in a pass, over windows that neither overlap nor leave gaps."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from math import floor
from typing import Final

from agentscaler.signals.client.errors import QueryError
from agentscaler.signals.client.prometheus import PrometheusClient
from agentscaler.signals.endpoint import Endpoint
from agentscaler.signals.evaluation.cohorts import Counted, parse
from agentscaler.signals.evaluation.rows import Key
from agentscaler.signals.query import cohorts
from agentscaler.signals.query.parts import divided
from agentscaler.signals.query.plan import Plan
from agentscaler.signals.query.request import SignalRequest

LAG_SECONDS: Final = 5
"""A window ends this long before its pass, so that its samples are stored. The runs of a later sample are lost."""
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
        self, endpoint: Endpoint, query_plan: Plan, requests: Sequence[SignalRequest], now: float
    ) -> dict[str, Counted]:
        """Return what is known about some objects of one plan, by UID. A failed query leaves a gap and never raises."""
        if query_plan.preset.cohorts is None:
            return {request.uid: Counted(None, counts_cohorts=False) for request in requests}
        end = floor(now) - LAG_SECONDS
        reads = []
        for start, members in self._windows(requests, end).items():
            promql = cohorts.increase(query_plan.preset.cohorts, query_plan.dialect, end - start)
            objects = Counter(request.namespace for request in members)
            parts = divided(objects, objects)
            if not all(query_plan.dialect.can_narrow(promql, part) for part in parts):
                parts = [frozenset(objects)]  # Each part would read all namespaces.
            for part in parts:
                its = [request for request in members if request.namespace in part]
                reads.append(_read(endpoint, query_plan.dialect.narrowed(promql, part), its, start, end))
        return {uid: counted for found in await asyncio.gather(*reads) for uid, counted in found.items()}

    def forget(self, uids: Iterable[str]) -> None:
        """Drop the state of deleted objects."""
        for uid in uids:
            self._ends.pop(uid, None)

    def _windows(self, requests: Sequence[SignalRequest], end: int) -> dict[int, list[SignalRequest]]:
        """Group objects by the start of their window, and record its end."""
        starts: dict[str, int] = {}
        for request in requests:
            last = self._ends.get(request.uid)
            # An end in the future means that the clock has moved backwards.
            starts[request.uid] = last if last is not None and 0 <= end - last <= MAX_SECONDS else end - FIRST_SECONDS
            self._ends[request.uid] = end
        shared = _shared_starts(Counter(start for start in starts.values() if start < end))
        windows: dict[int, list[SignalRequest]] = {}
        for request in requests:
            if starts[request.uid] < end:
                windows.setdefault(shared[starts[request.uid]], []).append(request)
        return windows


def _shared_starts(objects: Counter[int]) -> dict[int, int]:
    """Map each start to one of at most `MAX_WINDOWS`. A rare start moves to a later one, which only leaves a gap."""
    if len(objects) <= MAX_WINDOWS:
        return {start: start for start in objects}
    kept = {max(objects), *(start for start, _ in objects.most_common(MAX_WINDOWS - 1))}
    return {start: min(each for each in kept if each >= start) for start in objects}


async def _read(
    endpoint: Endpoint, promql: str, requests: Sequence[SignalRequest], start: int, end: int
) -> Mapping[str, Counted]:
    objects = {(request.namespace, request.workload) for request in requests}

    def call(client: PrometheusClient, timeout_seconds: float) -> dict[Key, Counted]:
        response = client.instant(promql, end, timeout_seconds)
        return parse(response, endpoint.server, objects, float(start), float(end))

    key = (cohorts.RUNS, min(objects))
    found = await endpoint.ask(key, call, endpoint.server.timeout_seconds * TIMEOUT_SHARE)
    if isinstance(found, QueryError):
        return {}
    return {each.uid: counted for each in requests if (counted := found.get((each.namespace, each.workload)))}
