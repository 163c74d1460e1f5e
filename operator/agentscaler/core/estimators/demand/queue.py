"""How many jobs does a queue worker have, and can those numbers be trusted?

A *queue worker* is a service whose pods take their jobs from a message broker instead of receiving requests. In this
file, the *queue* is that of the broker, and not that of a gate. The user configures Prometheus queries for the broker's
metrics in `externalDemand`. They give the service's *external demand*:

    demand = waiting jobs + running jobs

The waiting jobs alone are not enough, because there are none whenever the pods keep up, even if all of them are busy.
The running jobs can come from the broker, from the pods' own metrics, or from gates. A gate cannot see a job, but it
estimates the running jobs from the provider calls that pass through it. If nothing counts them, `full_pods` infers them
from a queue that does not empty.

This module also says when a busy pod may be removed. `queue_conditions` reports on the queue in the status.

Invariant: a service is without pods only while its queue is known to be empty.

Example: no job waits, and 38 jobs are running. The demand is 38, so a target of 10 jobs per pod keeps 4 pods. If the
query of the waiting jobs fails, the demand is unknown and not 0.
"""

from __future__ import annotations

from itertools import accumulate
from math import inf

from agentscaler.api.grace import GATE_GRACE_SECONDS, KUBERNETES_GRACE_SECONDS
from agentscaler.core.estimators.demand import background, full_pods
from agentscaler.core.estimators.startup import overdue_after_seconds
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.full_pods import FullPods
from agentscaler.core.model.observation import Health, Observation, SignalName
from agentscaler.core.model.policy import PodMetrics, Policy, RunningJobs
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Target

# Whether scaling follows the queue alone


def is_only_source(policy: Policy, target: Target, observation: Observation, state: ControllerState) -> bool:
    """Return whether the service is scaled on its queue alone, because no metrics of the pods are expected.

    Many queue workers export no metrics of their own, and must still scale in. But if pods should export their runs and
    do not, that is a failure, which has to stop scale-in. This function tells the two cases apart.
    """
    queue = policy.replicas.queue
    if queue is None:
        return False
    # The pods' metrics come from a gate that the jobs do not pass through, so they say nothing about the jobs.
    gate_only_forwards_calls = target.worker_gate
    if queue.pod_metrics is PodMetrics.IGNORED or gate_only_forwards_calls:
        return True

    # No metrics are expected without pods, or just after a service that scales to zero has got its first pods.
    # If some pod reports runs all the same, they count.
    scales_to_zero = queue.idles
    has_no_scraped_pods = target.replicas == 0 or (
        scales_to_zero and is_waking(target.replicas, state, observation.evaluated_at)
    )
    if has_no_scraped_pods:
        return observation.at_least(SignalName.IN_FLIGHT) is None

    # Metrics are expected if the spec implies them, or if pods with the same image have exported them before.
    expects_pod_metrics = queue.pod_metrics is PodMetrics.REQUIRED or state.reporting_image == target.image
    # The health Empty means that the query has worked, and found no pod that exports its runs.
    return not expects_pod_metrics and observation.signal(SignalName.IN_FLIGHT).health is Health.EMPTY


def is_waking(replicas: int, state: ControllerState, now: float) -> bool:
    """Return whether the service had no pods so recently that its first ones need not be ready and scraped yet.

    For example, the service has 3 replicas, and its recent changes were +1 and then +2. They add up to 3, so it had no
    pods before them. Changes count as recent for as long as a pod may take to start, which is at least 120 s.
    """
    since = now - overdue_after_seconds(state.startup)
    newest_changes_first = [change.amount for change in reversed(state.changes) if change.at > since]
    # If the last few changes add up to the current replicas, the service had none before them.
    return replicas > 0 and replicas in accumulate(newest_changes_first)


def reporting_image(ctx: DecisionContext) -> str | None:
    """Return the last container image whose pods have exported their runs in flight.

    If pods with that image export nothing later, `is_only_source` knows that their metrics have failed.
    """
    exports_runs = ctx.policy.replicas.queue is not None and ctx.value(SignalName.IN_FLIGHT) is not None
    # During a rollout, the metrics may come from the pods of the old image.
    if exports_runs and not ctx.target.rolling_out:
        return ctx.target.image
    return ctx.state.reporting_image


def idles(ctx: DecisionContext) -> bool:
    """Return whether the service has no pods while its queue is empty: its minimum outside of schedules is zero."""
    return ctx.policy.replicas.queue is not None and ctx.policy.replicas.queue.idles


# How much of the demand is known


def is_known(policy: Policy, observation: Observation) -> bool:
    """Return whether every configured demand query has a trusted value."""
    return all(observation.value(name) is not None for name in demand_signals(policy))


def has_lower_bound(policy: Policy, observation: Observation) -> bool:
    """Return whether every configured demand query has at least a partial value."""
    return all(observation.at_least(name) is not None for name in demand_signals(policy))


def is_partial(ctx: DecisionContext) -> bool:
    """Return whether scaling follows the queue alone, and only a lower bound of its demand is known."""
    follows_queue_alone = ctx.knowledge is Knowledge.EXTERNAL
    return follows_queue_alone and not is_known(ctx.policy, ctx.observation)


def is_blind(ctx: DecisionContext) -> bool:
    """Return whether the queries of the queue have failed, so that a new job could go unnoticed."""
    if ctx.policy.replicas.queue is None or is_known(ctx.policy, ctx.observation):
        return False
    # Incomplete data, which gives a lower bound, is tolerated for a short time, as after one failed query.
    # `core.coverage` sets `known_since` to None once the data has been incomplete for longer.
    was_complete_recently = ctx.state.known_since is not None
    is_brief_gap = has_lower_bound(ctx.policy, ctx.observation) and was_complete_recently
    return not is_brief_gap


def demand_signals(policy: Policy) -> tuple[SignalName, ...]:
    """Return the signals that the demand consists of."""
    if _source_of_running_jobs(policy) is RunningJobs.SEPARATE:
        return (SignalName.EXTERNAL_DEMAND, SignalName.EXTERNAL_RUNNING)
    return (SignalName.EXTERNAL_DEMAND,)


def _source_of_running_jobs(policy: Policy) -> RunningJobs:
    """Return how the broker reports the running jobs: in one number with the waiting ones, separately, or never."""
    return policy.replicas.queue.running if policy.replicas.queue else RunningJobs.UNKNOWN


def may_omit_running_jobs(policy: Policy) -> bool:
    """Return whether jobs can run that the broker's numbers do not include."""
    queue = policy.replicas.queue
    return queue is not None and (queue.running is RunningJobs.UNKNOWN or queue.is_running_unconfirmed)


# The demand


def track_full_pods(ctx: DecisionContext) -> FullPods | None:
    """Return the evidence on full pods, or None if the running jobs are counted or waiting jobs show nothing."""
    queue = ctx.policy.replicas.queue
    if queue is None or queue.waits_beside_idle_pods or not may_omit_running_jobs(ctx.policy):
        return None
    pods_report_their_jobs = ctx.work is not None
    return None if pods_report_their_jobs else full_pods.track(ctx)


def demand(ctx: DecisionContext) -> float | None:
    """Return the waiting jobs plus those that are seen or inferred to run, or None if the waiting ones are unknown.

    The gates' estimate is a lower bound of the same running jobs that the broker or the pods report, so the higher
    number counts, and not the sum. For example, 10 jobs wait, the broker reports 4 running jobs, and the gates see 6.
    The demand is 16.
    """
    reported = ctx.observation.at_least(SignalName.EXTERNAL_DEMAND)
    if reported is None:
        return None

    seen_by_gates = background.runs(ctx)
    source = _source_of_running_jobs(ctx.policy)
    if source is RunningJobs.INCLUDED:  # The reported number has the running jobs already, so none are added.
        return max(reported, seen_by_gates)

    if source is RunningJobs.SEPARATE:
        running = min(ctx.observation.at_least(SignalName.EXTERNAL_RUNNING) or 0.0, _max_counted_running_jobs(ctx))
    elif ctx.has_only_gauge:
        # The broker does not know the running jobs, but the pods export that number, and no other metric of their runs.
        running = ctx.observation.at_least(SignalName.IN_FLIGHT) or 0.0
    else:
        running = 0.0
    return max(reported + max(running, seen_by_gates), full_pods.demand(ctx))


def _max_counted_running_jobs(ctx: DecisionContext) -> float:
    """Return the most running jobs that count as demand.

    Some brokers report a job as running when a pod has only reserved it, such as a Celery task that is to start later.
    New pods could not take over those jobs. The running jobs therefore count only up to the target of the current pods:
    enough to keep those pods, but not to add any.

    For example, 2 pods with a target of 10 jobs each have reserved 500 jobs. Only 20 count, so the service keeps 2 pods
    instead of growing to 50.
    """
    replicas = ctx.policy.replicas
    if replicas.queue is None or not replicas.queue.counts_reserved:
        return inf
    # Only ready pods count. If starting pods did, each scale-out would raise this limit. The same waiting jobs would
    # then be added on top of it, and cause another scale-out in every decision.
    pods_with_jobs = max(min(ctx.target.ready_replicas, ctx.target.replicas), 1)
    jobs_per_pod = replicas.external_target or 1.0
    return jobs_per_pod * pods_with_jobs


def explain_demand(ctx: DecisionContext) -> str:
    """Name the demand for a decision summary, with both of its parts if they are known."""
    waiting = ctx.value(SignalName.EXTERNAL_DEMAND)
    running = ctx.value(SignalName.EXTERNAL_RUNNING)
    seen_by_gates = background.runs(ctx)
    if seen_by_gates and _source_of_running_jobs(ctx.policy) is not RunningJobs.INCLUDED:
        running = max(running or 0.0, seen_by_gates)
    inferred = full_pods.demand(ctx) - (waiting or 0.0)
    if waiting is not None and inferred > (running or 0.0):
        return f"external demand ({waiting:.0f} waiting, {inferred:.0f} assumed to run in full pods)"
    if waiting is None or running is None:
        return "external demand"
    return f"external demand ({waiting:.0f} waiting, {running:.0f} running)"


# Which pods may be removed


def running_jobs(ctx: DecisionContext) -> float | None:
    """Return an upper bound of the running jobs according to the broker, or None if it is unknown."""
    source = _source_of_running_jobs(ctx.policy)
    if source is RunningJobs.SEPARATE:
        running = ctx.value(SignalName.EXTERNAL_RUNNING)
        return None if running == 0 and may_omit_running_jobs(ctx.policy) else running
    if source is RunningJobs.INCLUDED:
        return ctx.value(SignalName.EXTERNAL_DEMAND)  # Any of these jobs may be running.
    return None


def finishes_jobs(ctx: DecisionContext) -> bool:
    """Return whether a busy pod can be removed without losing a job, according to the user.

    The user must state that a pod finishes its jobs after SIGTERM (`spec.jobs.finishOnSigterm`), and how long that
    takes. Either the longest job (`spec.jobs.maxDurationSeconds`) fits into the grace period, or the user has chosen a
    longer grace period. A default period says nothing about the jobs.
    """
    jobs = ctx.policy.jobs
    grace_seconds = ctx.target.grace_seconds
    if jobs.max_seconds is not None:
        return jobs.finish_on_sigterm and jobs.max_seconds <= grace_seconds
    is_default_of_gate = ctx.target.worker_gate and grace_seconds == GATE_GRACE_SECONDS
    return jobs.finish_on_sigterm and grace_seconds > KUBERNETES_GRACE_SECONDS and not is_default_of_gate


def max_busy_pods(ctx: DecisionContext) -> int | None:
    """Return the most pods that would lose a job if they were removed.

    The result is None if the gates do not show which pods those are, or if no pod would lose a job anyway.
    """
    return None if finishes_jobs(ctx) else background.max_busy_pods(ctx, running_jobs(ctx))
