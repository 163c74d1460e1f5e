"""How many runs a gate may start above its workers to end a deadlock of nested runs.

Workers are sized for the memory objective. Extra runs are rare and brief, so they may use the memory between the
objective and the limit.
"""

from __future__ import annotations

from agentscaler.core.estimators.memory.fit import min_cache_bytes
from agentscaler.core.estimators.memory.footprint import fitted_line, grown_run_bytes
from agentscaler.core.model.context import DecisionContext

MAX_EXTRA_RUNS = 4
"""The gate's default."""


def extra_runs(ctx: DecisionContext, workers: int | None) -> int | None:
    """Return the extra runs that fit into a pod, or None if nothing shows that fewer than all do."""
    if ctx.policy.workers.max == 1:  # the agent may be unable to execute two runs at once
        return 0
    line, limit = fitted_line(ctx.state.footprint), ctx.target.memory_limit_bytes
    fits, workers = ctx.state.pod_limit.most_workers, workers or ctx.applied_workers
    if (accepted := ctx.state.capacity.accepted) is not None:  # the agent would refuse more, and the run would fail
        fits = min(fits, accepted.value)
    if line is not None and limit is not None:
        fits = min(fits, (limit - line.base - min_cache_bytes(ctx)) / max(line.run, grown_run_bytes(ctx)))
    elif ctx.bytes_above_objective > 0:  # the size of a run is unknown, and little memory is left
        fits = min(fits, workers + 1)
    return max(int(fits - workers), 0) if workers and fits < workers + MAX_EXTRA_RUNS else None
