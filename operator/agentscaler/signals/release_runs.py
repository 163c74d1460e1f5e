"""Queries what the pods of one release show of their runs. See `core.estimators.demand.first_run`."""

from __future__ import annotations

from functools import partial
from typing import Final

from agentscaler.catalog.metrics import Metrics
from agentscaler.catalog.signals import CATALOGUE
from agentscaler.core.model.observation import SignalName as S
from agentscaler.core.model.runs import NO_RUNS, ReleaseRuns
from agentscaler.signals.endpoint import Endpoint
from agentscaler.signals.evaluation.distribution import in_seconds
from agentscaler.signals.object_rows import metrics_of, rows_of_object
from agentscaler.signals.query import run_time
from agentscaler.signals.query.item import BUCKETS, Item, along
from agentscaler.signals.query.plan import Plan
from agentscaler.signals.query.promql import Dialect
from agentscaler.signals.query.request import SignalRequest
from agentscaler.signals.query.templates import single

CLOCK_MARGIN_SECONDS: Final = 5
"""The API server rounds the creation of a pod down to a second, and its clock differs from that of Prometheus."""


async def release_runs(
    endpoint: Endpoint, query_plan: Plan, request: SignalRequest, *, since: float, at: float
) -> ReleaseRuns:
    """Return the runs of the request's `pods` between two Unix times. A query that fails shows no runs."""
    longest_window = query_plan.dialect.server.window(CATALOGUE[S.SERVICE_TIME].window)
    window = min(int(at - since) - CLOCK_MARGIN_SECONDS, longest_window)
    if window <= 0:
        return NO_RUNS
    found = await rows_of_object(endpoint, query_plan, request, at, partial(_rows, window=window))
    if found is None:
        return NO_RUNS
    values = found.values.get(request.key, {})
    return ReleaseRuns(
        mean_seconds=values.get(S.SERVICE_TIME, 0.0),
        buckets=in_seconds(found.buckets.get(request.key, ()), metrics_of(query_plan, request).duration),
        open_requests=values.get(S.IN_FLIGHT, 0.0),
        background_runs=values.get(S.BACKGROUND_RUNS, 0.0),
    )


@along
def _rows(m: Metrics, d: Dialect, window: int) -> list[Item]:
    """Build the rows. None of them reads a sample that is older than the window."""
    read_gauge = partial(d.fresh, within_seconds=min(window, d.server.stale_after_seconds))
    items = single(m, d, (S.IN_FLIGHT, S.BACKGROUND_RUNS), read_gauge)
    items += run_time.mean_over(m, d, S.SERVICE_TIME, window)
    if m.duration:
        items.append(Item(BUCKETS, frozenset({"duration"}), d.either(*d.buckets(m.duration, window))))
    return items
