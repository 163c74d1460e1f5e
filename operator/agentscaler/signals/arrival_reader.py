"""Reads only the recent arrival rate of objects, which is cheap enough to do between their decisions."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from agentscaler.signals.client.prometheus import QueryResponse
from agentscaler.signals.endpoint import instant
from agentscaler.signals.evaluation.rows import MALFORMED
from agentscaler.signals.query.arrivals import recent_rate
from agentscaler.signals.query.plan import Plan
from agentscaler.signals.query.promql import OBJECT
from agentscaler.signals.query.request import SignalRequest
from agentscaler.signals.side_queries import SideQueries, SideQuery

TIMEOUT_SHARE: Final = 0.5
"""Share of the server's timeout that the query may use."""

OnRate = Callable[[str, float], None]
"""Receives the UID of an object, and its arriving runs per second."""


async def read_arrivals(
    queries: SideQueries, query_plan: Plan, requests: Sequence[SignalRequest], at: float, on_rate: OnRate
) -> None:
    """Report each object of one plan that has arrivals at a Unix time. A failed query reports none and never raises."""
    dialect, arrivals = query_plan.dialect, query_plan.preset.arrivals
    if arrivals is None or not requests:
        return
    uids = {request.key: request.uid for request in requests}

    def take(_: frozenset[str], response: QueryResponse) -> None:
        with suppress(*MALFORMED):
            for row in response.result:
                labels = row["metric"]
                if uid := uids.get((labels.get(dialect.server.namespace_label, ""), labels.get(OBJECT, ""))):
                    on_rate(uid, float(row["value"][1]))

    subject = ("arrivals", requests[0].preset, tuple(workload for workload, _ in dialect.pods))
    timeout_seconds = dialect.server.timeout_seconds * TIMEOUT_SHARE
    promql = f"{recent_rate(arrivals, dialect)} > 0"
    query = SideQuery(subject, promql, dialect, timeout_seconds, partial(instant, at=at), take)
    await queries.ask(query, (request.namespace for request in requests))
