"""How many runs leave room in a pod for an occasional run that needs far more memory than the others?

Such a run is an *outlier*. The workers are sized for runs of the usual size (see `fit`), so an outlier in a full pod
can cause an OOM kill. This module keeps a *reserve* below the container's memory limit, and counts the runs that fit
beside it.

The operator applies the result by adding pods, so that each has fewer runs. It does not remove workers for it,
because the other pods need their workers to take over the load of a pod that an outlier kills.

The evidence for outliers is the *excess*: the most by which one pod has recently used more memory than its number of
runs explains. `regression` measures it.

Invariant: the reserve is never smaller than the excess.

Example: 500 MiB are free for runs of 40 MiB, and the excess is 100 MiB. After the first half hour, the reserve is
2.25 * 100 = 225 MiB, so (500 - 225) / 40 rounds down to 6 runs.
"""

from __future__ import annotations

from agentscaler.core.estimators.memory.footprint import (
    current_line,
    min_cache_bytes,
)
from agentscaler.core.model.context import DecisionContext

EXCESS_FACTOR = 2.25
"""The next outlier is assumed to need up to this multiple of the excess. Scrapes miss most peaks, so it can be larger
than any that was seen. A larger factor trades more pods for fewer OOM kills."""
MAX_ASSUMED_SHARE = 0.62
"""A reserve for outliers that have not been seen takes at most this share of the memory that is free for runs. That
bounds the pods that a mere assumption costs."""
WARM_UP_SECONDS = 1800.0
"""The typical time until the first outlier appears. A new service starts with the largest assumed reserve, which falls
to zero over this time. It is therefore not packed into a few pods that its first outliers would all kill."""


def fit_with_outlier(ctx: DecisionContext) -> int | None:
    """Return the most runs that leave room below the memory limit for one outlier, or None while that is unknown."""
    line = current_line(ctx)
    limit = ctx.target.memory_limit_bytes
    has_memory_objective = ctx.memory_budget_bytes is not None
    if line is None or limit is None or not has_memory_objective:
        return None
    bytes_for_runs = limit - line.base - min_cache_bytes(ctx)
    return int(max(bytes_for_runs - _reserve_bytes(ctx, bytes_for_runs), 0.0) / line.run)


def _reserve_bytes(ctx: DecisionContext, bytes_for_runs: float) -> float:
    """Return the memory to keep free: enough for the outliers seen so far, for the next one, and for the first one."""
    footprint = ctx.state.footprint
    max_assumed_bytes = MAX_ASSUMED_SHARE * bytes_for_runs
    for_next_outlier = min(EXCESS_FACTOR * footprint.excess_bytes, max_assumed_bytes)

    # The memory model gets one sample with each decision, so the number of samples shows how new the service is.
    sample_count = footprint.moments.n
    observed_seconds = sample_count * ctx.policy.interval_seconds
    for_first_outlier = max_assumed_bytes * (1.0 - observed_seconds / WARM_UP_SECONDS)
    return max(footprint.excess_bytes, for_next_outlier, for_first_outlier)
