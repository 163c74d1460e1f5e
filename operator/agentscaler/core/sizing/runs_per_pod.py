"""How many concurrent runs may the operator count on in one pod?

The module `replicas` divides the load by this number. There are three answers, each at most the one before it:

- `effective_workers` are the runs that a full pod serves without slowing down: its workers, up to its concurrency
  ceiling. They size the replicas for a short peak.
- `sustained_workers` leave out the additional workers that a pod gets only during a burst.
- `planned_runs` also leave memory for an occasional large run. They size the replicas for a load that lasts.

Example: a burst has raised the workers to 100, and no concurrency ceiling is known. All 100 are effective, and the
usual maximum of 64 are sustained. If only 40 runs leave memory for a large one, a pod is planned for 40.

Terms:

- A *concurrency ceiling* is the number of concurrent runs above which a pod only gets slower.
- A pod's *capacity* is the number of concurrent runs that it is known or assumed to serve at full speed.
- The *cohort counters* are metrics of the gate and the client libraries. They record how long runs took at each
  concurrency, from which the operator measures how many runs a pod can serve.
- Each setting has a *mode*. In Auto mode, the operator applies the value that it computes. In Recommend mode, it only
  reports that value. In Off mode, it does not tune the setting.
"""

from __future__ import annotations

from agentscaler.core.estimators.concurrency.capacity import DEFAULT_WORKERS, ceiling, pod_capacity
from agentscaler.core.estimators.memory.outliers import fit_with_outlier
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.values import last_result


def effective_workers(ctx: DecisionContext, workers: int | None) -> int:
    """Return the runs that make progress in a full pod: its workers, up to the concurrency ceiling."""
    workers_in_pods = _workers_in_pods(ctx, workers)
    return min(workers_in_pods, ceiling(ctx) or workers_in_pods)


def sustained_workers(ctx: DecisionContext, workers: int | None) -> int:
    """Return the effective workers without those that were added for a burst.

    The operator takes those workers back when the burst ends. If it had removed pods because of the additional workers,
    it would have to add those pods again at once.
    """
    effective = effective_workers(ctx, workers)
    policy = ctx.policy.workers
    if policy.mode is Mode.AUTO:
        return min(effective, policy.usual_max)
    return effective


@last_result
def planned_runs(ctx: DecisionContext, workers: int | None) -> int:
    """Return the runs per pod that a sustained load is sized for: the workers, or fewer if that may be unsafe."""
    policy = ctx.policy.workers
    runs = sustained_workers(ctx, workers)
    if not ctx.pods_report_run_times:
        # With run times, `exploration.replicas_for_capacity` keeps the pods within their capacity instead.
        runs = min(runs, pod_capacity(ctx))
    if policy.mode is not Mode.AUTO:
        return runs
    runs_beside_large_run = fit_with_outlier(ctx)
    if runs_beside_large_run is None:
        return runs
    # The size of a large run comes from the memory of a single pod, so it is uncertain. It therefore never lowers the
    # result below `workers.initial`. If that value is too high, OOM kills will lower the workers.
    return min(runs, max(runs_beside_large_run, policy.initial or DEFAULT_WORKERS, policy.min))


def background_runs_per_pod(ctx: DecisionContext) -> int:
    """Return how many runs that continue after their response one pod is sized for.

    Such a run no longer occupies a worker, so the tuned number of workers says nothing about these runs. Neither do
    run times, which omit its wait inside the agent. If the user has stated no number, open model calls can show one.
    """
    policy = ctx.policy.workers
    assumed_runs = max(DEFAULT_WORKERS, ctx.state.capacity.knee.runs)
    return max(min(policy.initial or assumed_runs, policy.max), 1)


def _workers_in_pods(ctx: DecisionContext, workers: int | None) -> int:
    """Return the workers that the pods have. An increase counts only once the pods report it."""
    # The first known value counts: the proposed workers, the present ones, the user's initial value, or an assumption.
    proposed = workers if _counts_on_proposed_workers(ctx) else None
    expected = proposed or ctx.applied_workers or ctx.policy.workers.initial or _assumed_workers(ctx)
    reported = ctx.value(SignalName.WORKER_LIMIT)
    return max(min(expected, int(reported or expected)), 1)


def _counts_on_proposed_workers(ctx: DecisionContext) -> bool:
    """Return whether the replicas are sized for the proposed workers.

    Replicas that are applied must not rely on workers that are only recommended.
    """
    mode = ctx.policy.workers.mode
    if mode is Mode.RECOMMEND:
        return ctx.policy.replicas.mode is not Mode.AUTO
    return mode is not Mode.OFF


def _assumed_workers(ctx: DecisionContext) -> int:
    """Return the workers of a pod for which neither the user nor the pod states a limit."""
    # If only the agent's own metrics show a pod's capacity, it follows the load that the pod has served well.
    # Pods that admit every run have no workers to count either.
    return pod_capacity(ctx) if ctx.has_unknown_capacity or ctx.is_unlimited else DEFAULT_WORKERS
