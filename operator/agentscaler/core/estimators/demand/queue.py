"""Workers that take their jobs from a queue: the demand that the broker reports, and when a pod may be removed.

    demand = waiting jobs + running jobs

The backlog alone is not enough, because it is empty whenever the workers keep up, even if all of them are busy.

Invariant: a service is without pods only while its queue is known to be empty.
"""

from __future__ import annotations

from itertools import accumulate
from math import inf

from agentscaler.api.conditions import Condition, ConditionType, Reason
from agentscaler.core.estimators.demand import background
from agentscaler.core.estimators.startup import overdue_after_seconds
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.observation import Health, Observation, SignalName
from agentscaler.core.model.policy import PodMetrics, Policy, RunningJobs
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Target


def is_only_source(policy: Policy, target: Target, observation: Observation, state: ControllerState) -> bool:
    """Return whether the queue is all there is to scale on, as opposed to pod metrics that have gone missing."""
    queue = policy.replicas.queue
    if queue is None:
        return False
    if queue.pod_metrics is PodMetrics.IGNORED or target.worker_gate:
        return True
    if target.replicas == 0 or (queue.idles and is_waking(target.replicas, state, observation.evaluated_at)):
        return observation.at_least(SignalName.IN_FLIGHT) is None
    expected = queue.pod_metrics is PodMetrics.REQUIRED or state.reporting_image == target.image
    return not expected and observation.signal(SignalName.IN_FLIGHT).health is Health.EMPTY


def is_waking(replicas: int, state: ControllerState, now: float) -> bool:
    """Return whether the service had no pods so recently that its first ones need not be ready and scraped yet."""
    since = now - overdue_after_seconds(state.startup)
    recent = [change.amount for change in reversed(state.changes) if change.at > since]
    return replicas > 0 and replicas in accumulate(recent)


def reporting_image(ctx: DecisionContext) -> str | None:
    """Return the image whose pods have exported their runs. From then on, their silence is a failure."""
    # During a rollout, the metrics may come from the pods of the old image.
    if ctx.policy.replicas.queue is None or ctx.value(SignalName.IN_FLIGHT) is None or ctx.target.rolling_out:
        return ctx.state.reporting_image
    return ctx.target.image


def is_known(policy: Policy, observation: Observation) -> bool:
    """Return whether every configured demand query has a trusted value."""
    return None not in map(observation.value, _signals(policy))


def has_lower_bound(policy: Policy, observation: Observation) -> bool:
    """Return whether every configured demand query has at least a partial value."""
    return None not in map(observation.at_least, _signals(policy))


def is_partial(ctx: DecisionContext) -> bool:
    """Return whether scaling follows the queue, of which only a lower bound is known."""
    return ctx.knowledge is Knowledge.EXTERNAL and not is_known(ctx.policy, ctx.observation)


def is_blind(ctx: DecisionContext) -> bool:
    """Return whether a new job could go unnoticed. A lower bound is tolerated briefly, as after one failed query."""
    policy, observation = ctx.policy, ctx.observation
    if policy.replicas.queue is None or is_known(policy, observation):
        return False
    return not has_lower_bound(policy, observation) or ctx.state.known_since is None


def _signals(policy: Policy) -> tuple[SignalName, ...]:
    separate = _source_of_running(policy) is RunningJobs.SEPARATE
    return (SignalName.EXTERNAL_DEMAND, *((SignalName.EXTERNAL_RUNNING,) if separate else ()))


def demand(ctx: DecisionContext) -> float | None:
    """Return a lower bound of the waiting and running jobs, or None if the waiting ones are unknown."""
    waiting, source = ctx.observation.at_least(SignalName.EXTERNAL_DEMAND), _source_of_running(ctx.policy)
    if waiting is None:
        return None
    seen = background.runs(ctx)
    if source is RunningJobs.INCLUDED:
        return max(waiting, seen)
    if source is RunningJobs.SEPARATE:
        running = ctx.observation.at_least(SignalName.EXTERNAL_RUNNING) or 0.0
        return waiting + max(min(running, _most_running(ctx)), seen)
    return waiting + max((ctx.observation.at_least(SignalName.IN_FLIGHT) or 0.0) if ctx.has_only_gauge else 0.0, seen)


def _most_running(ctx: DecisionContext) -> float:
    """Return how many of the reported running jobs count. Reserved ones keep pods, but new pods could not take them."""
    replicas = ctx.policy.replicas
    if replicas.queue is None or not replicas.queue.counts_reserved:
        return inf
    # Pods that are starting hold no jobs. Counting them would add the same waiting jobs on top in every decision.
    return (replicas.external_target or 1.0) * max(min(ctx.target.ready_replicas, ctx.target.replicas), 1)


def running_jobs(ctx: DecisionContext) -> float | None:
    """Return an upper bound of the running jobs according to the broker, or None if it is unknown."""
    source = _source_of_running(ctx.policy)
    if source is RunningJobs.UNKNOWN:
        return None
    return ctx.value(SignalName.EXTERNAL_RUNNING if source is RunningJobs.SEPARATE else SignalName.EXTERNAL_DEMAND)


def _source_of_running(policy: Policy) -> RunningJobs:
    return policy.replicas.queue.running if policy.replicas.queue else RunningJobs.UNKNOWN


def finishes_jobs(ctx: DecisionContext) -> bool:
    """Return whether a busy pod can be removed without losing a job, according to the user."""
    jobs = ctx.policy.jobs
    return jobs.finish_on_sigterm and (jobs.max_seconds or 0) <= ctx.target.grace_seconds


def busy_workers(ctx: DecisionContext) -> int | None:
    """Return the most pods that would lose a job if removed, or None unless the gates show which pods those are."""
    return None if finishes_jobs(ctx) else background.busy_workers(ctx, running_jobs(ctx))


def idles(ctx: DecisionContext) -> bool:
    """Return whether the regular minimum is zero, so that the service has no pods while its queue is empty."""
    return ctx.policy.replicas.queue is not None and ctx.policy.replicas.queue.idles


def explain_demand(ctx: DecisionContext) -> str:
    """Name the demand for a decision summary, with both of its parts if the broker reports them."""
    waiting, running = ctx.value(SignalName.EXTERNAL_DEMAND), ctx.value(SignalName.EXTERNAL_RUNNING)
    if _source_of_running(ctx.policy) is not RunningJobs.INCLUDED and background.runs(ctx):
        running = max(running or 0.0, background.runs(ctx))
    if waiting is None or running is None:
        return "external demand"
    return f"external demand ({waiting:.0f} waiting, {running:.0f} running)"


def metrics_available(ctx: DecisionContext) -> Condition | None:
    """Return the MetricsAvailable condition if the queue is unknown or the only source of demand, else None."""
    kind = ConditionType.METRICS_AVAILABLE
    if is_blind(ctx):
        # The problems of the pods' own metrics say nothing about the queue.
        details = {ctx.observation.signal(name).detail for name in _signals(ctx.policy)}
        problems = [each for each in ctx.observation.problems if each[1] in details]
        if has_lower_bound(ctx.policy, ctx.observation):
            why = "Prometheus has returned incomplete data for externalDemand for a while, so capacity is not reduced."
            problems.append((Reason.SIGNALS_PARTIAL, why))
        problems += [each for each in ctx.observation.problems if each[0] != Reason.WRONG_FRAMEWORK]
        reason, why = next(
            iter(problems), (Reason.SIGNALS_EMPTY, "A query of externalDemand returned no usable value.")
        )
        return Condition(kind, False, Reason(reason), why)
    if ctx.knowledge is not Knowledge.EXTERNAL:
        return None
    why = "The queue's metrics are available. No pod exports its own load, so scaling follows the queue."
    return Condition(kind, True, Reason.SIGNALS_FRESH, why)


def grace_period(ctx: DecisionContext) -> Condition | None:
    """Return the GracePeriodTooShort condition, or None if there is nothing to say about the jobs."""
    kind, jobs, grace = ConditionType.GRACE_PERIOD_TOO_SHORT, ctx.policy.jobs, ctx.target.grace_seconds
    measured = ctx.amount(SignalName.SERVICE_TIME) if ctx.policy.replicas.queue or jobs.finish_on_sigterm else 0.0
    if max(jobs.max_seconds or 0, measured) > grace:
        jobs_take = (
            f"Jobs take up to {jobs.max_seconds} s (spec.jobs.maxDurationSeconds)"
            if (jobs.max_seconds or 0) > grace
            else "The average job takes longer than the grace period"
        )
        why = (
            f"{jobs_take}, and Kubernetes kills a terminating pod after {grace:.0f} s. Scale-in avoids busy pods, but "
            "rollouts and evictions interrupt jobs. Raise terminationGracePeriodSeconds in the pod template."
        )
        return Condition(kind, True, Reason.JOBS_OUTLAST_GRACE_PERIOD, why)
    if jobs.max_seconds is not None:
        why = "The longest job ends within the termination grace period."
        return Condition(kind, False, Reason.JOBS_FIT_GRACE_PERIOD, why)
    if jobs.finish_on_sigterm:
        why = (
            f"Scale-in removes busy pods, and Kubernetes kills them after {grace:.0f} s. Set "
            "spec.jobs.maxDurationSeconds, so that the operator can check that this is long enough."
        )
        return Condition(kind, None, Reason.JOB_DURATION_UNKNOWN, why)
    return None
