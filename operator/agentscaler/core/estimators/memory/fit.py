"""How many concurrent runs fit into a pod's memory?

The answer is the *fit*. It is an upper bound for the *workers*, the runs that a pod admits at a time:

    fit = (memory objective - base - smallest cache) / bytes per run

The base and the bytes per run come from the *memory line* (see `footprint`), as `line.base` and `line.run`. There is no
line until the load has varied, and `fit_without_line` answers until then. `fitted_line` is the line through about an
hour of samples. `current_line` has the same base, but a larger size per run while runs have suddenly grown (see
`growth`). The fit uses `current_line`, so that the workers fall as soon as runs grow.

The *objective* is the memory that the user wants a pod to stay below. The *limit* is the container's memory limit, at
which the pod is OOMKilled. Such kills set a *worker cap* (see `kills`), which the fit never exceeds.

There are two estimates. The *best* one uses the line as it was fitted. The *conservative* one also uses the steepest
line that is plausible, given the noise of the measurements.

Invariant: workers and cache grow only up to the conservative estimate, and shrink only if the best estimate requires
it. The gap keeps noise from moving them back and forth.

Example: a pod has a limit of 1 GiB and an objective of 80 %, which is 819 MiB. The line is 490 MiB plus 40 MiB per run,
and there is no cache. (819 - 490) / 40 rounds down to 8 runs.
"""

from __future__ import annotations

from math import ceil

from agentscaler.core.estimators.concurrency.capacity import present_workers
from agentscaler.core.estimators.memory.fit_without_line import fit_without_line
from agentscaler.core.estimators.memory.footprint import (
    Line,
    current_line,
    fitted_line,
    grown_run_bytes,
    min_cache_bytes,
    steepest_line,
)
from agentscaler.core.estimators.memory.response import unresponsive_run_bytes
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName

RUN_SHARE = 0.33
"""The share of the memory between an idle pod and the limit that runs may always use, even if that exceeds the
objective. Without it, workers would fall to one as an idle pod approaches the objective."""

MAX_RETURN_FACTOR = 1.25
"""Workers that were lowered in vain return by at most this factor at a time. A larger factor would restore them sooner,
and overfill the pods further if the reduction was needed after all."""


def fit(ctx: DecisionContext, *, conservative: bool = False) -> int | None:
    """Return the most runs that fit into a pod once the cache has shrunk, or None while that is unknown."""
    estimated_runs = _estimated_fit(ctx, conservative=conservative)
    if estimated_runs is None:
        return None
    # The estimate is too low if it blames the runs for memory that they do not use. Past runs per pod correct that.
    seen_runs = _seen_to_fit(ctx)
    if conservative:
        # `seen_runs` relies on memory that stayed the same with fewer runs. That also happens if runs became larger
        # just as the workers were lowered, and the old workers would then no longer fit. So they return gradually.
        seen_runs = min(seen_runs, ceil(MAX_RETURN_FACTOR * present_workers(ctx)))
    return max(estimated_runs, seen_runs)


def _estimated_fit(ctx: DecisionContext, *, conservative: bool) -> int | None:
    """Estimate the fit from the memory line, or without it if there is none."""
    line = current_line(ctx)
    allowed_bytes = tolerated_bytes(ctx)
    if allowed_bytes is None or line is None:
        return fit_without_line(ctx)

    smallest_cache = min_cache_bytes(ctx)
    available_bytes = allowed_bytes - smallest_cache
    runs = min((available_bytes - base) / run_bytes for base, run_bytes in _lines(ctx, line, conservative=conservative))

    bytes_below_objective = (ctx.memory_budget_bytes or 0.0) - smallest_cache - line.base
    one_run_exceeds_objective = bytes_below_objective < line.run
    if one_run_exceeds_objective:
        # No number of workers meets the objective, so giving up nearly all of them would cost capacity in vain.
        runs = max(runs, _runs_if_objective_is_unreachable(ctx, line), 1.0)
    worker_cap = ctx.state.pod_limit.max_workers
    return max(int(min(worker_cap, runs)), 0)


def _runs_if_objective_is_unreachable(ctx: DecisionContext, line: Line) -> float:
    """Return the runs that a pod keeps if not even one run meets the objective.

    Fewer workers would need more pods, and would still miss the objective. The pod therefore keeps half of
    `workers.initial`, or its current workers without that setting, as far as they fit below the limit.
    """
    initial_workers = ctx.policy.workers.initial
    kept_workers = initial_workers / 2 if initial_workers else present_workers(ctx)
    # A cache that is not full may use less than its smallest allowed size. Only the memory in use counts here.
    cache = min(min_cache_bytes(ctx), ctx.amount(SignalName.CACHE_BYTES))
    bytes_below_limit = (ctx.target.memory_limit_bytes or 0) - line.base - cache
    return min(kept_workers, bytes_below_limit / line.run)


def _seen_to_fit(ctx: DecisionContext) -> int:
    """Return the most runs that a pod has recently had, if its memory hardly changes when runs start and end; else 0.

    The line may have lowered the workers for memory that runs do not use, such as a heap that never shrinks. For
    example, a pod had 20 runs, now has 5 workers, and uses as much memory as before. The reduction has gained nothing,
    so 20 runs count as fitting, as far as the memory limit and the worker cap permit.
    """
    largest_bytes = ctx.value(SignalName.MEMORY_MAX_BYTES)
    limit = ctx.target.memory_limit_bytes
    if largest_bytes is None or limit is None:
        return 0

    line = current_line(ctx)
    peak_runs = ctx.state.footprint.response.peak_runs
    # Without a line, the workers were sized as if runs used all of a pod's memory, so that is the expectation to check.
    expected_run_bytes = line.run if line else largest_bytes / max(peak_runs, 1.0)
    seen_run_bytes = unresponsive_run_bytes(ctx, expected_run_bytes)
    if seen_run_bytes is None:  # Runs use about as much as expected, or nothing is known.
        return 0

    # Runs still use a little memory. The busiest pod can add only as many as fill the rest of the limit.
    runs_within_limit = ctx.amount(SignalName.IN_FLIGHT_MAX) + (limit - largest_bytes) / seen_run_bytes
    worker_cap = ctx.state.pod_limit.max_workers
    # The peak decays continuously, so it is rounded to the nearest whole run.
    runs = min(peak_runs + 0.5, runs_within_limit, worker_cap)
    return int(max(runs, 0.0))


def _lines(ctx: DecisionContext, line: Line, *, conservative: bool) -> tuple[Line, ...]:
    """Return the lines that an estimate has to satisfy.

    The two lines cross at the mean runs per pod. Below that mean, the steepest line predicts less memory than the
    fitted one, so a conservative estimate needs both.
    """
    return (line, steepest_line(ctx, line)) if conservative else (line,)


# What the runs leave of the objective, and whether the objective can be met. The `line` here is the `fitted_line`,
# which has the usual size of a run. `free_bytes` accounts for grown runs separately.


def free_bytes(ctx: DecisionContext, workers: int, *, conservative: bool) -> int | None:
    """Return the bytes that this many runs leave of the memory objective for the cache, or None if that is unknown."""
    line = fitted_line(ctx.state.footprint)
    objective_bytes = ctx.memory_budget_bytes
    if line is None or objective_bytes is None:
        return None

    # The cache has to leave room for a full pod, and for runs that have suddenly grown (see `growth`). Only the runs
    # now in flight count with the larger size, and not all workers, because the growth may come from a single run.
    # Shrinking the cache for a whole pod of such runs would evict entries that return only slowly.
    runs_in_flight = min(ctx.amount(SignalName.IN_FLIGHT_MAX), workers)
    used_by_grown_runs = line.base + runs_in_flight * grown_run_bytes(ctx)
    used_by_full_pod = (base + workers * run_bytes for base, run_bytes in _lines(ctx, line, conservative=conservative))
    return int(objective_bytes - max(used_by_grown_runs, *used_by_full_pod))


def tolerated_bytes(ctx: DecisionContext) -> float | None:
    """Return the memory that workers are sized for: the objective, or more if an idle pod leaves too little of it.

    For example, the limit is 1,000 MiB, the objective is 800 MiB, and an idle pod uses 790 MiB. Runs may use a third of
    the remaining 210 MiB (`RUN_SHARE`), so the result is about 860 MiB.
    """
    objective_bytes = ctx.memory_budget_bytes
    limit = ctx.target.memory_limit_bytes
    line = fitted_line(ctx.state.footprint)
    if objective_bytes is None or line is None or limit is None:
        return objective_bytes
    return max(objective_bytes, line.base + RUN_SHARE * (limit - line.base))


def is_memory_fixed(ctx: DecisionContext) -> bool:
    """Return whether fewer workers cannot bring memory down to the objective, because runs do not cause it."""
    objective_bytes = ctx.memory_budget_bytes
    if objective_bytes is None:
        return False
    memory_ignores_runs = _seen_to_fit(ctx) > 0
    if memory_ignores_runs:
        return True
    # More than the objective is tolerated only if the objective leaves runs too little memory beside an idle pod.
    return (tolerated_bytes(ctx) or 0.0) > objective_bytes


def is_sized_above_objective(ctx: DecisionContext) -> bool:
    """Return whether a full pod exceeds the objective by design. Unlike measured memory, that does not fluctuate."""
    objective_bytes = ctx.memory_budget_bytes
    line = fitted_line(ctx.state.footprint)
    if objective_bytes is None or line is None:
        return False
    full_pod_bytes = line.base + ctx.applied_workers * line.run
    # A full pod is above the objective by design only if that is tolerated. Otherwise it just has too many workers.
    return min(tolerated_bytes(ctx) or 0.0, full_pod_bytes) > objective_bytes
