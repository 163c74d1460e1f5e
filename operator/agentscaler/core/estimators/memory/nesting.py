"""How many runs may a gate start above its workers, to end a deadlock of nested runs?

A run is *nested* if another run of the same service has requested it and waits for it. If such waiting runs hold all
workers, nothing can finish. The gate then starts a few *extra runs* above its limit. Workers are sized for the memory
objective. Extra runs are rare and brief, so they may use the memory between the objective and the limit.

Invariant: workers and extra runs together stay within the memory limit, the worker cap from OOM kills, and the
concurrency that the agent accepts, as far as each is known.

Example: a pod has a limit of 1 GiB, and the memory line is 490 MiB plus 80 MiB per run. It has 4 workers.
(1,024 - 490) / 80 = 6.7 runs fit below the limit, so the gate may start 2 extra runs.
"""

from __future__ import annotations

from agentscaler.core.estimators.memory.fit import min_cache_bytes
from agentscaler.core.estimators.memory.footprint import fitted_line, grown_run_bytes
from agentscaler.core.model.context import DecisionContext

MAX_EXTRA_RUNS = 4
"""The extra runs that a gate allows by default. The operator only ever lowers that number."""


def extra_runs(ctx: DecisionContext, workers: int | None) -> int | None:
    """Return the extra runs that fit beside the workers, or None if nothing speaks against the gate's default."""
    if ctx.policy.workers.max == 1:  # The agent may be unable to execute two runs at once.
        return 0
    workers = workers or ctx.applied_workers
    if not workers:
        return None
    max_runs = _max_runs_in_pod(ctx, workers)
    return max(int(max_runs - workers), 0) if max_runs < workers + MAX_EXTRA_RUNS else None


def _max_runs_in_pod(ctx: DecisionContext, workers: int) -> float:
    """Return the most runs that a pod can hold for a short time without failing."""
    max_runs = ctx.state.pod_limit.max_workers

    accepted = ctx.state.capacity.accepted
    if accepted is not None:  # The agent would refuse more, and the nested run would fail.
        max_runs = min(max_runs, accepted.value)

    line = fitted_line(ctx.state.footprint)
    limit = ctx.target.memory_limit_bytes
    if line is not None and limit is not None:
        bytes_for_runs = limit - line.base - min_cache_bytes(ctx)
        run_bytes = max(line.run, grown_run_bytes(ctx))
        return min(max_runs, bytes_for_runs / run_bytes)
    if ctx.bytes_above_objective > 0:  # The size of a run is unknown, and little memory is left.
        return min(max_runs, workers + 1)
    return max_runs
