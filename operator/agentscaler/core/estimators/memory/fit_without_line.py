"""How many concurrent runs fit into a pod while the memory per run is unknown?

`fit` normally takes the memory per run from the *memory line* (see `footprint`). There is no line until the load has
varied. Until then, this module charges all of a pod's memory to its runs, including what an idle pod uses. That
overstates a run, so the number of runs that follows from it is *safe*.

The *objective* is the memory that the user wants a pod to stay below. The *workers* are the runs that a pod admits at a
time, and OOM kills set a *worker cap* on them (see `kills`).

Invariant: while pods meet the objective on average, only the worker cap puts the result below the current workers. The
estimate is too rough to take workers away from pods that are fine.

Example: a pod with 4 runs uses 400 MiB, and the objective is 800 MiB. A run needs at most 100 MiB, so 8 runs are safe.
"""

from __future__ import annotations

from math import sqrt

from agentscaler.core.estimators.concurrency.capacity import present_workers
from agentscaler.core.estimators.memory.footprint import (
    load_varies,
)
from agentscaler.core.estimators.memory.kills import NO_CAP
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.policy import Mode


def fit_without_line(ctx: DecisionContext) -> int | None:
    """Return the most runs that a pod may admit, or None if nothing is known about that."""
    objective_bytes = ctx.memory_budget_bytes
    worker_cap = ctx.state.pod_limit.max_workers
    safe_runs = ctx.policy.workers.max if objective_bytes is None else _safe_runs(ctx, objective_bytes)

    exceeds_objective = objective_bytes is not None and ctx.amount(SignalName.MEMORY_MEAN_BYTES) > objective_bytes
    if exceeds_objective and safe_runs:
        # It is unknown whether runs are the cause. If they are not, each reduction would lead to another one. So the
        # workers fall to no less than half of the most runs that a pod has recently had. That bound never adds any.
        peak_runs = ctx.state.footprint.response.peak_runs
        half_of_peak = min(peak_runs / 2, present_workers(ctx))
        return int(min(worker_cap, max(safe_runs, half_of_peak)))

    initial_workers = ctx.policy.workers.initial or 0
    has_set_workers = bool(ctx.live.workers)
    if safe_runs and has_set_workers:
        # Memory may have pushed the workers below their initial value. They return only as far as they safely fit.
        initial_workers = min(initial_workers, safe_runs)

    # The pods keep the workers that they have, and get more only if they have a use for them.
    useful_runs = safe_runs if _has_use_for_more_workers(ctx) else 0
    runs = max(initial_workers, present_workers(ctx), useful_runs)
    is_known = runs or worker_cap < NO_CAP
    return int(min(worker_cap, runs)) if is_known else None


def _safe_runs(ctx: DecisionContext, objective_bytes: float) -> int:
    """Scale the mean runs per pod by the ratio of the objective to the mean memory. Return 0 if that is unknown."""
    mean_bytes = ctx.amount(SignalName.MEMORY_MEAN_BYTES)
    if not mean_bytes:
        return 0
    runs = objective_bytes * ctx.amount(SignalName.IN_FLIGHT) / ctx.serving_pods / mean_bytes
    return int(min(runs, ctx.policy.workers.max))


def _has_use_for_more_workers(ctx: DecisionContext) -> bool:
    """Return whether workers should grow although there is no memory line.

    The estimate without a line changes with every scrape. If workers always grew with it, each scrape with a little
    less memory would add a worker that nobody needs. They therefore grow only if runs are queued, a pod could be saved,
    the busiest pod is nearly full, or the load varies.

    If the operator only recommends workers, only queued runs count, because the recommendation would otherwise change
    with every scrape. The same rule applies without a memory objective or limit.
    """
    if ctx.work is not None and ctx.work.queued > 0:
        return True
    if ctx.memory_budget_bytes is None or ctx.policy.workers.mode is not Mode.AUTO:
        return False
    busiest_runs = ctx.amount(SignalName.IN_FLIGHT_MAX)
    may_save_pod = ctx.current.replicas > max(ctx.policy.replicas.min, 1)
    return may_save_pod or _may_fill(busiest_runs, ctx.applied_workers) or load_varies(ctx.state.footprint.moments)


def _may_fill(runs: float, workers: int) -> bool:
    """Return whether one standard deviation of the runs would fill the workers."""
    return runs + sqrt(runs) >= workers
