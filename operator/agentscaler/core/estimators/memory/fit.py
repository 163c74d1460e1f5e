"""How many concurrent runs fit into a pod's memory?

The answer is the *fit*. It is an upper bound for the *workers*, the runs that a pod admits at a time:

    fit = (memory objective - base - smallest cache) / bytes per run, up to the worker cap from OOM kills

There are two estimates. The *best* one uses the memory line as it was fitted. The *conservative* one also uses the
steepest line that is plausible, given the noise of the measurements.

A reserve for an occasional large run is separate, in `fit_with_outlier`. It adds pods instead of removing workers,
because the other pods need their workers to take over the load of a pod that such a run kills.

Terms:

- The *objective* is the memory that the user wants a pod to stay below, `budget` in the code. The *limit* is the
  container's memory limit, at which the pod is OOMKilled.
- The *memory line* is a regression of a pod's memory on its runs (see `footprint`). `line.base` is the memory of an
  idle pod, and `line.run` the bytes per run. There is no line until the load has varied.
- The *worker cap*, `pod_limit.max_workers`, is lowered by OOM kills (see `kills`).
- Memory *follows the runs* if it rises and falls when runs start and end (see `response`).
- Runs have *grown* if all pods are suddenly well above the line (see `growth`).
- The *excess* is the most that one pod has recently been above the line, usually because of one large run.

Invariant: workers and cache grow only up to the conservative estimate, and shrink only if the best estimate requires
it. The gap keeps noise from moving them back and forth.

Example: a pod has a limit of 1 GiB and an objective of 80 %, which is 819 MiB. The line is 490 MiB plus 40 MiB per run,
and there is no cache. (819 - 490) / 40 rounds down to 8 runs.
"""

from __future__ import annotations

from math import ceil, sqrt

from agentscaler.core.estimators.memory.footprint import (
    GROWN_FACTOR,
    Line,
    fitted_line,
    grown_run_bytes,
    load_varies,
    steepest_line,
)
from agentscaler.core.estimators.memory.kills import NO_CAP
from agentscaler.core.estimators.memory.response import unresponsive_run_bytes
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.policy import Mode

RUN_SHARE = 0.33
"""The share of the memory between an idle pod and the limit that runs may always use, even if that exceeds the
objective. Without it, workers would fall to one as an idle pod approaches the objective."""
TAIL_FACTOR = 2.25
"""A large run is assumed to need up to this multiple of the largest excess memory seen so far. Scrapes miss most peaks,
so the next one can be higher. A larger factor trades more pods for fewer OOM kills."""
TAIL_SHARE = 0.62
"""The reserve for a large run takes at most this share of the memory that is free for runs, unless a larger excess has
been seen. That bounds the pods that a mere assumption costs."""
TAIL_WARM_UP_SECONDS = 1800.0
"""The typical time until the first large run appears. A new service starts with the full reserve, which falls to zero
over this time. It is therefore not packed into a few pods that its first large runs would all kill."""


def fit(ctx: DecisionContext, *, conservative: bool = False) -> int | None:
    """Return the most runs that fit into a pod once the cache has shrunk, or None while that is unknown."""
    estimated = _estimated_fit(ctx, conservative=conservative)
    if estimated is None:
        return None
    seen = _seen_to_fit(ctx)
    if conservative:
        # `seen` rests on memory that stayed the same with fewer runs. That also happens if runs became larger just as
        # the workers were lowered, and the old workers would then no longer fit. They therefore return by only a
        # quarter at a time.
        seen = min(seen, ceil(GROWN_FACTOR * ctx.applied_workers))
    return max(estimated, seen)


def _seen_to_fit(ctx: DecisionContext) -> int:
    """Return the most runs that a pod has recently held, if memory does not follow the runs. Otherwise return 0.

    The line may have lowered the workers for memory that runs do not use, such as a heap that never shrinks. For
    example, a pod held 20 runs, now has 5 workers, and uses as much memory as before. The reduction has gained nothing,
    so 20 runs count as fitting, as far as the memory limit and the worker cap permit.
    """
    largest_bytes = ctx.value(SignalName.MEMORY_MAX_BYTES)
    limit = ctx.target.memory_limit_bytes
    if largest_bytes is None or limit is None:
        return 0

    line = _current_line(ctx)
    peak_runs = ctx.state.footprint.response.peak_runs
    expected_run_bytes = line.run if line else largest_bytes / max(peak_runs, 1.0)
    seen_run_bytes = unresponsive_run_bytes(ctx, expected_run_bytes)
    if seen_run_bytes is None:
        return 0

    runs_within_limit = ctx.amount(SignalName.IN_FLIGHT_MAX) + (limit - largest_bytes) / seen_run_bytes
    # The peak decays continuously, so it is rounded to the nearest whole run.
    runs = min(peak_runs + 0.5, runs_within_limit, ctx.state.pod_limit.max_workers)
    return int(max(runs, 0.0))


def _estimated_fit(ctx: DecisionContext, *, conservative: bool) -> int | None:
    """Estimate the fit from the memory line, or without it if there is none."""
    line = _current_line(ctx)
    allowed_bytes = tolerated_bytes(ctx)
    if allowed_bytes is None or line is None:
        return _fit_without_line(ctx)

    smallest_cache = min_cache_bytes(ctx)
    available_bytes = allowed_bytes - smallest_cache
    runs = min((available_bytes - base) / run_bytes for base, run_bytes in _lines(ctx, line, conservative=conservative))

    bytes_below_objective = (ctx.memory_budget_bytes or 0.0) - smallest_cache - line.base
    if bytes_below_objective < line.run:
        runs = max(runs, _runs_if_objective_is_unreachable(ctx, line), 1.0)
    return max(int(min(ctx.state.pod_limit.max_workers, runs)), 0)


def _runs_if_objective_is_unreachable(ctx: DecisionContext, line: Line) -> float:
    """Return the runs that a pod keeps if not even one run meets the objective.

    Fewer workers can then only keep the pod below its memory limit. It keeps half of `workers.initial`, or without that
    setting as many of its current workers as fit below the limit.
    """
    initial_workers = ctx.policy.workers.initial
    if initial_workers:
        return initial_workers / 2
    cache = min(min_cache_bytes(ctx), ctx.amount(SignalName.CACHE_BYTES))
    bytes_below_limit = (ctx.target.memory_limit_bytes or 0) - line.base - cache
    return min(ctx.applied_workers, bytes_below_limit / line.run)


def _fit_without_line(ctx: DecisionContext) -> int | None:
    """Estimate the fit while the bytes per run are unknown, by charging all of a pod's memory to its runs.

    That overstates a run, so the result is safe. For example, a pod with 4 runs uses 400 MiB, and the objective is
    800 MiB. A run needs at most 100 MiB, so 8 runs are safe. While pods meet the objective on average, this rough
    estimate never lowers the current workers.

    Without a memory objective or limit, only OOM kills cap the fit.
    """
    policy = ctx.policy.workers
    budget = ctx.memory_budget_bytes
    kill_cap = ctx.state.pod_limit.max_workers

    safe_runs = policy.max if budget is None else _runs_if_all_memory_is_theirs(ctx, budget)
    if budget is not None and safe_runs and ctx.amount(SignalName.MEMORY_MEAN_BYTES) > budget:
        # Pods exceed the objective, but it is unknown whether runs are the cause. Until a line shows that, this
        # estimate lowers the workers to no less than half of the most runs that a pod has recently held.
        half_of_peak = min(ctx.state.footprint.response.peak_runs / 2, ctx.applied_workers)
        return int(min(kill_cap, max(safe_runs, half_of_peak)))

    initial_workers = policy.initial or 0
    if safe_runs and ctx.live.workers:
        # Memory may have pushed the workers below their initial value. They return only as far as they safely fit.
        initial_workers = min(initial_workers, safe_runs)

    runs = max(initial_workers, ctx.applied_workers, safe_runs if _has_use_for_more_workers(ctx) else 0)
    is_known = runs or kill_cap < NO_CAP
    return int(min(kill_cap, runs)) if is_known else None


def _runs_if_all_memory_is_theirs(ctx: DecisionContext, budget: float) -> int:
    """Scale the mean runs per pod by the ratio of the objective to the mean memory. Return 0 if that is unknown."""
    mean_bytes = ctx.amount(SignalName.MEMORY_MEAN_BYTES)
    if not mean_bytes:
        return 0
    runs = budget * ctx.amount(SignalName.IN_FLIGHT) / ctx.serving_pods / mean_bytes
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


def fit_with_outlier(ctx: DecisionContext) -> int | None:
    """Return the most runs that leave room below the memory limit for one large run, or None while that is unknown.

    The reserve for that run is the largest of three amounts: the excess that has been seen, a bounded multiple of it
    for the next large run, and a reserve that fades during the first half hour of a new service.

    For example, 500 MiB are free for runs of 40 MiB, and the excess is 100 MiB. After the first half hour, the reserve
    is 2.25 * 100 = 225 MiB, so (500 - 225) / 40 rounds down to 6 runs.
    """
    line = _current_line(ctx)
    limit = ctx.target.memory_limit_bytes
    if line is None or limit is None or ctx.memory_budget_bytes is None:
        return None

    footprint = ctx.state.footprint
    bytes_for_runs = limit - line.base - min_cache_bytes(ctx)
    full_reserve = TAIL_SHARE * bytes_for_runs
    # The line gets one sample with each decision, so the number of samples tells how new the service is.
    observed_seconds = footprint.moments.n * ctx.policy.interval_seconds
    reserve_while_new = full_reserve * (1.0 - observed_seconds / TAIL_WARM_UP_SECONDS)
    reserve_for_next_peak = min(TAIL_FACTOR * footprint.excess_bytes, full_reserve)
    reserve = max(footprint.excess_bytes, reserve_for_next_peak, reserve_while_new)
    return int(max(bytes_for_runs - reserve, 0.0) / line.run)


def free_bytes(ctx: DecisionContext, workers: int, *, conservative: bool) -> int | None:
    """Return the bytes that this many runs leave of the memory objective for the cache, or None if that is unknown."""
    line = fitted_line(ctx.state.footprint)
    budget = ctx.memory_budget_bytes
    if line is None or budget is None:
        return None

    # If runs have grown, only the runs now in flight count with the larger size, and not all workers. The growth may
    # come from a single run. Shrinking the cache for a whole pod of such runs would evict entries that return only
    # slowly.
    runs_in_flight = min(ctx.amount(SignalName.IN_FLIGHT_MAX), workers)
    used_by_grown_runs = line.base + runs_in_flight * grown_run_bytes(ctx)
    used_by_full_pod = (base + workers * run_bytes for base, run_bytes in _lines(ctx, line, conservative=conservative))
    return int(budget - max(used_by_grown_runs, *used_by_full_pod))


def tolerated_bytes(ctx: DecisionContext) -> float | None:
    """Return the memory that workers are sized for: the objective, or more if an idle pod leaves too little of it."""
    budget = ctx.memory_budget_bytes
    limit = ctx.target.memory_limit_bytes
    line = fitted_line(ctx.state.footprint)
    if budget is None or line is None or limit is None:
        return budget
    return max(budget, line.base + RUN_SHARE * (limit - line.base))


def is_memory_fixed(ctx: DecisionContext) -> bool:
    """Return whether fewer workers cannot bring memory down to the objective, because runs do not cause it."""
    budget = ctx.memory_budget_bytes
    if budget is None:
        return False
    ignores_runs = _seen_to_fit(ctx) > 0
    return ignores_runs or (tolerated_bytes(ctx) or 0.0) > budget


def is_sized_above_objective(ctx: DecisionContext) -> bool:
    """Return whether a full pod exceeds the objective by design. Unlike measured memory, that does not fluctuate."""
    budget = ctx.memory_budget_bytes
    line = fitted_line(ctx.state.footprint)
    if budget is None or line is None:
        return False
    full_pod_bytes = line.base + ctx.applied_workers * line.run
    return min(tolerated_bytes(ctx) or 0.0, full_pod_bytes) > budget


def min_cache_bytes(ctx: DecisionContext) -> float:
    """Return the cache memory that cannot be freed for runs: its minimum if it is tuned, else its current size."""
    policy = ctx.policy.cache
    if policy.in_sidecar:
        return 0.0
    has_cache = SignalName.CACHE_BYTES in ctx.observation.signals
    if has_cache and policy.mode is Mode.AUTO and policy.max_bytes:
        return policy.max_bytes.min
    return ctx.amount(SignalName.CACHE_BYTES)


def _current_line(ctx: DecisionContext) -> Line | None:
    """Return the memory line, with the current size of a run if runs have grown."""
    line = fitted_line(ctx.state.footprint)
    return None if line is None else Line(line.base, max(line.run, grown_run_bytes(ctx)))


def _lines(ctx: DecisionContext, line: Line, *, conservative: bool) -> tuple[Line, ...]:
    """Return the lines that an estimate has to satisfy.

    The two lines cross at the mean runs per pod. Below that mean, the steepest line predicts less memory than the
    fitted one, so a conservative estimate needs both.
    """
    return (line, steepest_line(ctx, line)) if conservative else (line,)
