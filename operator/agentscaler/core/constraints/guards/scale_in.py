"""Guards that keep a scale-in from losing the runs, the jobs or the state of the pods that it removes."""

from __future__ import annotations

from collections.abc import Iterator

from agentscaler.core.constraints.causes import Cause
from agentscaler.core.constraints.limits import Limit
from agentscaler.core.estimators.demand import background, queue
from agentscaler.core.estimators.removal.drain import (
    cut_runs,
    drainable_pods,
    idle_pods,
    is_share_measured,
    leaving_pods,
    unstarted_replicas,
)
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.wording import rounded


def running_runs(ctx: DecisionContext) -> Iterator[Limit]:
    """Limit a scale-in to the budget of interrupted runs. Removing a pod without runs costs nothing.

    For example, of 10 pods, 2 are idle. If removing a busy one interrupts 0.5 runs and the budget is 1.2 runs, 2 busy
    pods may go as well, so at least 6 stay.
    """
    interrupted_runs_per_pod = cut_runs(ctx)
    if not interrupted_runs_per_pod:
        return
    current = ctx.current.replicas
    affordable_busy_pods = int(min(ctx.state.cut_budget_runs / interrupted_runs_per_pod, current))
    minimum = current - idle_pods(ctx) - affordable_busy_pods
    if is_share_measured(ctx):
        risk = f"would interrupt {rounded(interrupted_runs_per_pod)} run(s) on average"
    else:
        risk = "might interrupt runs, because too few have ended to show that they finish in time"
    yield Limit(Cause.RUNNING_RUNS, min=minimum, numbers={"risk": risk, "grace": ctx.target.grace_seconds})


def running_jobs(ctx: DecisionContext) -> Iterator[Limit]:
    """Keep the started pods of a queue worker while any of them may have a job that it would lose.

    The broker's totals do not show which pods are busy. The model calls that pass through the pods' gates can.
    """
    follows_queue_alone = ctx.knowledge is Knowledge.EXTERNAL
    if not follows_queue_alone and not ctx.target.worker_gate:
        return
    jobs = queue.running_jobs(ctx)
    if jobs is None and background.has_failed(ctx):  # The running jobs are then missing from the demand.
        yield Limit(Cause.UNKNOWN_DEMAND, min=ctx.current.replicas)
        return

    started_replicas = min(ctx.current.replicas, _started_replicas(ctx))
    busy_pods = queue.max_busy_pods(ctx)
    if busy_pods is not None:
        yield Limit(Cause.BUSY_WORKERS, min=min(started_replicas, busy_pods), reported=True)
    elif follows_queue_alone and jobs != 0 and not queue.finishes_jobs(ctx):
        cause = Cause.UNKNOWN_JOBS if jobs is None else Cause.RUNNING_JOBS
        yield Limit(cause, min=started_replicas, reported=True)


def state_in_memory(ctx: DecisionContext) -> Iterator[Limit]:
    """Keep pods that hold state in memory, unless the user removes them by spec.replicas, a bound or a schedule."""
    if not ctx.policy.state_in_memory:
        return
    minimum = ctx.current.replicas
    requested_replicas = ctx.state.pending_replica_request
    if requested_replicas is not None:
        minimum = min(minimum, requested_replicas)
    yield Limit(Cause.STATE, min=minimum)


def preconditions(ctx: DecisionContext) -> Iterator[Limit]:
    """Keep the started replicas while the remaining pods could not take over, or the idlest pods cannot be chosen."""
    if ctx.target.workers_pending:
        yield Limit(Cause.WAITING_FOR_REPORT, min=_started_replicas(ctx))
    if ctx.target.pod_runs_unknown:
        yield Limit(Cause.UNKNOWN_POD_RUNS, min=_started_replicas(ctx))


def removal_order(ctx: DecisionContext) -> Iterator[Limit]:
    """Remove only pods that are idle or can drain, if the workload's controller chooses them, as a StatefulSet does."""
    removal = ctx.target.removal
    if removal is None:
        return
    replicas = ctx.target.replicas
    pods_in_order = leaving_pods(removal)

    if removal.one_at_a_time:
        # While one pod drains, the next keeps taking runs, so its current load says nothing about its removal. A
        # scale-in therefore ends with the first busy pod, and the next one waits until that pod has gone.
        idle_pods_in_front = next((index for index, pod in enumerate(pods_in_order) if pod.runs), len(pods_in_order))
        removable_pods = 0 if removal.in_progress else idle_pods_in_front + 1
        yield Limit(Cause.PREVIOUS_ORDINAL, min=replicas - removable_pods)

    drainable = drainable_pods(ctx, removal)
    if drainable < len(pods_in_order):
        busy_pod = pods_in_order[drainable]
        numbers = {
            "pod": busy_pod.name,
            "work": "sessions" if busy_pod.has_sessions else "runs",
            "grace": ctx.target.grace_seconds,
        }
        cause = Cause.BUSY_ORDINAL if removal.ordered else Cause.BUSY_POD
        yield Limit(cause, min=replicas - drainable, numbers=numbers)


def _started_replicas(ctx: DecisionContext) -> int:
    """Return the replicas to keep so that no started pod is removed."""
    if ctx.target.ignores_readiness:  # This workload may remove a ready pod before one that has not started.
        return ctx.target.replicas
    return ctx.target.replicas - unstarted_replicas(ctx)
