"""Queries rows for one object, apart from the shared queries of a pass."""

from __future__ import annotations

from collections.abc import Callable

from agentscaler.catalog.metrics import Metrics
from agentscaler.signals.client.errors import QueryError
from agentscaler.signals.endpoint import Endpoint, OfObject, Owned, instant
from agentscaler.signals.evaluation import rows
from agentscaler.signals.query.item import Item
from agentscaler.signals.query.plan import Plan, fitting
from agentscaler.signals.query.promql import Dialect, union
from agentscaler.signals.query.request import SignalRequest


async def rows_of_object(
    endpoint: Endpoint,
    query_plan: Plan,
    request: SignalRequest,
    at: float,
    build: Callable[[Metrics, Dialect], list[Item]],
) -> rows.Rows | None:
    """Return some rows at a Unix time, or None if a response is missing or incomplete."""
    own, dialect = query_plan.own.get(request.overrides), query_plan.dialect
    if own is not None and own.error is not None:
        return None
    kind = Owned if own else OfObject
    found = rows.Rows()
    for items in filter(None, fitting(dialect, build(metrics_of(query_plan, request), dialect))):
        text = dialect.narrowed(union([item.tagged for item in items]), [request.namespace])
        response = await endpoint.ask(text, kind(frozenset([request.namespace]), instant(text, at)))
        if isinstance(response, QueryError) or response.partial:
            return None
        try:
            values = rows.parse(response, dialect.server, {request.key: ""}).values.get(request.key, {})
        except QueryError:
            return None
        found.values.setdefault(request.key, {}).update(values)
        found.buckets |= rows.parse_slow(response, dialect.server).buckets
    return found


def metrics_of(query_plan: Plan, request: SignalRequest) -> Metrics:
    """Return the metrics of an object, with its overrides."""
    own = query_plan.own.get(request.overrides)
    return own.metrics if own else query_plan.preset
