"""Queries the memory of each pod of one object."""

from __future__ import annotations

from math import isfinite

from agentscaler.core.model.observation import RATE_SECONDS
from agentscaler.signals.client.errors import QueryError
from agentscaler.signals.endpoint import Endpoint, OfObject, instant
from agentscaler.signals.evaluation.rows import MALFORMED
from agentscaler.signals.query import containers
from agentscaler.signals.query.plan import Plan
from agentscaler.signals.query.promql import OBJECT
from agentscaler.signals.query.request import SignalRequest


async def lowest_memory(endpoint: Endpoint, query_plan: Plan, request: SignalRequest, at: float) -> dict[str, float]:
    """Return the lowest memory of each pod's agent container in the minute before `at`. Unknown pods are omitted.

    The minimum hides a large run, and garbage that is about to be collected.
    """
    own, d = query_plan.own.get(request.overrides), query_plan.dialect
    metrics = next((each.memory for each in (own.metrics if own else query_plan.preset).chain if each.memory), ())
    if not metrics or (own is not None and own.error is not None):
        return {}
    window = d.container_window(int(RATE_SECONDS))
    names = containers.names_of(d.server, [request.container])
    # The series of a container that has restarted stays in the window, but is no longer fresh.
    pods = containers.of_pods(
        d, metrics, names, lambda one: f"({d.lowest(one, window)} and {containers.used_memory(d, one)})", "max"
    )
    text = d.narrowed(pods, [request.namespace])
    response = await endpoint.ask(text, OfObject(frozenset([request.namespace]), instant(text, at)))
    if isinstance(response, QueryError) or response.partial:
        return {}
    try:
        found = {
            row["metric"][d.server.pod_label]: float(row["value"][1])
            for row in response.result
            if row["metric"].get(OBJECT) == request.workload
            and row["metric"].get(d.server.namespace_label) == request.namespace
            and containers.container_of(row["metric"]) in {"", request.container}
        }
    except MALFORMED:
        return {}
    return {pod: used for pod, used in found.items() if isfinite(used) and used > 0}
