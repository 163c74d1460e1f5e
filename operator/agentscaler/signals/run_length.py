"""Finds the longest run that a service's metrics show, so that a command can recommend a grace period."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from agentscaler.catalog.metrics import Metric
from agentscaler.catalog.signals import CONTRACT
from agentscaler.signals.client.errors import QueryError
from agentscaler.signals.endpoint import Endpoint, OfObject, instant
from agentscaler.signals.evaluation import distribution
from agentscaler.signals.evaluation.rows import MALFORMED
from agentscaler.signals.query.promql import SIGNAL, Dialect, tagged, union
from agentscaler.signals.query.request import SignalRequest, listed_pods

WINDOW_SECONDS: Final = 24 * 3600
_ALL: Final = 1 - 1e-9
"""The share of a bucket that contains every run, less the rounding error of its rate."""


@dataclass(frozen=True, slots=True)
class RunLength:
    """The length of the longest run."""

    seconds: float
    is_lower_bound: bool = False
    """Whether the run may be much longer, because it lies beyond the last bucket of a histogram."""


def from_histogram(buckets: distribution.Shares, mean_seconds: float) -> RunLength | None:
    """Return the bound of the highest bucket with a run, or None without runs. The bounds are in seconds.

    The buckets of many exporters end at 10 s. If half of the runs are longer and the mean is 100 s, those runs take at
    least 190 s on average.
    """
    if not buckets:
        return None
    if bounds := [bound for bound, share in buckets if share >= _ALL]:
        return RunLength(bounds[0])
    last_bound, share = buckets[-1]
    mean_of_longer_runs = (mean_seconds - share * last_bound) / (1 - share)
    return RunLength(max(last_bound, mean_of_longer_runs), is_lower_bound=True)


async def longest_run(endpoint: Endpoint, request: SignalRequest, durations: Metric, at: float) -> RunLength | None:
    """Return the longest run of the last day, or None if there was none or the query fails.

    Args:
        endpoint: The server.
        request: The workload, with its pods.
        durations: The histogram of its successful runs. The gauge of a gate takes precedence.
        at: The evaluation time, Unix seconds.
    """
    dialect = Dialect(endpoint.server, (request.namespace,), endpoint.capabilities, pods=listed_pods([request]))
    assert CONTRACT.longest_run is not None
    seconds, runs = (f"sum({dialect.histogram_part(durations, part, WINDOW_SECONDS)})" for part in ("sum", "count"))
    queries = {
        "gate": f"(max({dialect.over('max_over_time', CONTRACT.longest_run, WINDOW_SECONDS)}) > 0)",
        "mean": f"({seconds} / ({runs} > 0))",
        distribution.ROW: dialect.either(*dialect.buckets(durations, WINDOW_SECONDS)),
    }
    text = union([tagged(name, promql) for name, promql in queries.items()])
    response = await endpoint.ask(text, OfObject(frozenset([request.namespace]), instant(text, at)))
    if isinstance(response, QueryError):
        return None
    try:
        values = {row["metric"][SIGNAL]: float(row["value"][1]) for row in response.result if "value" in row}
        buckets = distribution.parse(response.result, endpoint.server.namespace_label).get(request.key, ())
    except MALFORMED:
        return None
    if "gate" in values:
        return RunLength(values["gate"])
    return from_histogram(tuple((bound * durations.scale, share) for bound, share in buckets), values.get("mean", 0.0))
