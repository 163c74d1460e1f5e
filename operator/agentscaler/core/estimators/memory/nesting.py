"""How many runs may a gate start above its workers, to end a deadlock of nested runs?

The *workers* are the runs that the gate, the sidecar proxy of a pod, admits at a time. A run is *nested* if another run
of the same service has requested it and waits for it. If such waiting runs occupy all workers, the nested runs stay in
the queue, and nothing can finish. The gate then starts a few *extra runs* above its workers.

This module checks that the pod has memory for them. Workers are sized for the memory objective, such as 80 % of the
container's limit. Extra runs are rare and brief, so they may use the rest, up to the limit. The size of a run comes
from the *memory line*, which models a pod's memory as a base plus an amount per run.

Invariant: workers and extra runs together stay within three bounds, as far as each is known: the memory limit, the cap
that earlier OOM kills have put on the workers, and the concurrency above which the agent refuses runs.

Example: a pod has a limit of 1 GiB, and the memory line is 490 MiB plus 80 MiB per run. It has 4 workers.
(1,024 - 490) / 80 = 6.7 runs fit below the limit, so the gate may start 2 extra runs.
"""

from __future__ import annotations

from agentscaler.core.estimators.memory.footprint import current_line, min_cache_bytes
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
    if max_runs >= workers + MAX_EXTRA_RUNS:
        return None
    return max(int(max_runs - workers), 0)


def _max_runs_in_pod(ctx: DecisionContext, workers: int) -> float:
    """Return the most runs that a pod can take for a short time without failing."""
    # Start from the cap that OOM kills have caused. Without kills, it is 1,000.
    max_runs = ctx.state.pod_limit.max_workers

    # If the agent has been seen to refuse runs above some number, a nested run above that number would fail.
    refusal = ctx.state.capacity.accepted
    if refusal is not None:
        most_accepted_runs = refusal.value
        max_runs = min(max_runs, most_accepted_runs)

    line = current_line(ctx)
    limit = ctx.target.memory_limit_bytes
    if line is not None and limit is not None:
        bytes_for_runs = limit - line.base - min_cache_bytes(ctx)
        return min(max_runs, bytes_for_runs / line.run)
    if ctx.bytes_above_objective > 0:
        # The size of a run is unknown, and little memory is left. One extra run is the least that can end a deadlock.
        return min(max_runs, workers + 1)
    return max_runs
