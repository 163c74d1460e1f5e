"""Constraints on a decision: every answer to "why did it not scale?", each with its reason and message.

A guard inspects the context, independently of other guards, and yields lower or upper bounds with their cause.
`explain`, conditions and decision records all take their text from here. To add a cause, add a member to `Cause`, write
a guard, and list the guard in `GUARDS`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from enum import Enum
from typing import NamedTuple

from agentscaler.api.conditions import Reason
from agentscaler.core.constraints.behavior import allowed
from agentscaler.core.constraints.schedules import window
from agentscaler.core.estimators import background, provider, queue, trials
from agentscaler.core.estimators.capacity import consolidation_floor, worker_cap
from agentscaler.core.estimators.drain import cut_runs, drainable_pods, idle_pods, leaving_pods, unstarted_replicas
from agentscaler.core.estimators.fit import fit, is_memory_fixed
from agentscaler.core.estimators.objectives import budget_burns
from agentscaler.core.estimators.routing import reached_replicas
from agentscaler.core.estimators.startup import late_pod
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.settings import SettingName, in_mebibytes, size_of
from agentscaler.core.model.wording import pluralized, rounded

DEGRADED_GROWTH = 4
"""Factor by which replicas may grow during a partial provider outage, in which hanging calls occupy workers."""


class Cause(Enum):
    """A named reason why a setting differs from what the load needs.

    Each member has a condition reason and a clause, which is joined into decision summaries and `explain`. A cause that
    can appear in the ScalingLimited condition also has a full message, free of numbers that change on every pass.
    A noun that ends in `(s)` agrees with the number before it.
    Member names become the labels that `explain` prints and decision records store: do not rename them.
    """

    RARE_RUN = (
        Reason.MEMORY_LIMITED,
        "pods are sized for {runs} concurrent run(s) to leave memory for an occasional large run",
    )
    RECENT_WORK = (
        Reason.STABILIZED,
        "stabilization keeps the count at {min}, which was needed or already running in the last {seconds:.0f} s",
    )
    WAITING_RUNS = Reason.STABILIZED, "runs are still queued, so the replicas requested for them are kept"
    SPARE_SLOTS = Reason.WITHIN_TOLERANCE, "fewer than {min} replica(s) would leave no headroom for recent peak load"
    SMALL_CHANGE = Reason.WITHIN_TOLERANCE, "the change is within the scaling tolerance"
    STILL_FITS = Reason.WITHIN_TOLERANCE, "scale-out waits until almost all workers are busy"
    CONSOLIDATION = (
        Reason.CONSOLIDATING,
        "pods are removed in steps, to check after each step that runs have not slowed down",
    )
    FAILING_PROVIDER = (
        Reason.HOLDING_DEPENDENCY,
        "the model provider is failing, so the measured load is unreliable",
        "Scale-out is limited because the model provider is failing and the measured load is unreliable.",
    )
    THROTTLED = (
        Reason.RATE_LIMITED,
        "the model provider is returning HTTP 429, and more pods would only send it more calls",
        "Scale-out is limited because the model provider is returning HTTP 429. Raise your quota or reduce the load.",
    )
    FAILING_RUNS = Reason.HOLDING_ERRORS, "more runs fail than the error objective allows, so capacity is not reduced"
    UNEVEN_LOAD = (
        Reason.PINNED_CLIENTS,
        "runs are queued at some pods while others are idle, so more pods would get no traffic",
        "Scale-out is limited because some pods get no traffic. The UnevenLoad condition lists the remedies.",
    )
    SHARED_BOTTLENECK = (
        Reason.SHARED_BOTTLENECK,
        "more pods did not complete more runs, so a dependency that they share is the bottleneck",
        (
            "Scale-out is limited because more pods did not complete more runs. "
            "Check the dependencies that all pods share, such as a database or the model provider."
        ),
    )
    TRIAL = Reason.CAPACITY_TRIAL, "runs are slow, so the operator is testing whether more pods make them faster"
    CEILING = Reason.CONCURRENCY_CEILING, "above {ceiling} concurrent run(s), a pod adds latency but no throughput"
    RETEST = (
        Reason.CAPACITY_TRIAL,
        "the operator is retesting the concurrency ceiling of {ceiling} with {max} worker(s)",
    )
    RUNNING_RUNS = (
        Reason.DRAINING,
        "removing a busy pod would interrupt {runs} run(s) on average (terminationGracePeriodSeconds is {grace:.0f})",
    )
    RUNNING_JOBS = (
        Reason.DRAINING,
        "jobs are running, and it is unknown in which pods",
        (
            "Scale-in waits until no job is running. To remove busy pods, set spec.jobs.finishOnSigterm and a "
            "terminationGracePeriodSeconds that covers the longest job."
        ),
    )
    BUSY_WORKERS = (
        Reason.DRAINING,
        "up to {min} pod(s) may be busy, according to their model calls",
        (
            "Scale-in removes only pods that make no model calls. To remove busy pods, set spec.jobs.finishOnSigterm "
            "and a terminationGracePeriodSeconds that covers the longest job."
        ),
    )
    UNKNOWN_JOBS = (
        Reason.HOLDING_UNKNOWN,
        "it is unknown whether jobs are running, so no pod is removed",
        (
            "Scale-in is blocked because it is unknown whether jobs are running. Set "
            "spec.tuning.replicas.externalDemand.runningTemplate, or set spec.jobs.finishOnSigterm and a "
            "terminationGracePeriodSeconds that covers the longest job."
        ),
    )
    UNKNOWN_DEMAND = Reason.HOLDING_UNKNOWN, "load metrics are missing or incomplete, so capacity is not reduced"
    UNKNOWN_BACKLOG = Reason.HOLDING_UNKNOWN, "the external demand metric is unavailable, so scale-in is blocked"
    UNKNOWN_TARGET = (
        Reason.HOLDING_UNKNOWN,
        "the workload cannot be read from the API server, so capacity is not reduced",
    )
    SHORT_HISTORY = Reason.HOLDING_RECOVERY, "capacity is reduced only after {seconds} s of uninterrupted metrics"
    ROLLOUT = Reason.HOLDING_ROLLOUT, "a rollout is in progress, so capacity is not reduced"
    FALLBACK = (
        Reason.FALLBACK,
        "load metrics were missing in {times} consecutive observation(s), so the fallback of {min} replica(s) applies",
    )
    MISSING_PODS = (
        Reason.PODS_NOT_COMING,
        "scale-out is blocked because requested pods are not becoming ready ({problem})",
        "Scale-out is blocked because requested pods are not becoming ready ({kind}).",
    )
    BEHAVIOR = (
        Reason.POLICY_LIMITED,
        "the scaling policies currently allow {replicas} replica(s)",
        "The scaling policies in spec.tuning.replicas.behavior limit how fast the replica count changes.",
    )
    STATE = Reason.HOLDING_STATE, "pods keep state in memory, so automatic scale-in is disabled"
    NAMED_SIZE = (
        Reason.DEMAND,
        "spec.replicas requests fewer replicas than the load needs",
        "spec.replicas requests fewer replicas than are running. They are removed as soon as the load allows.",
    )
    WAITING_FOR_REPORT = (
        Reason.WAITING_FOR_REPORT,
        "scale-in waits until the pods report their new worker count",
        "Scale-in waits until the pods report their new worker count.",
    )
    UNKNOWN_POD_RUNS = (
        Reason.HOLDING_UNKNOWN,
        "scale-in waits until the in-flight runs of every ready pod are known, so that the idlest are removed first",
        "Scale-in waits until the in-flight runs of every ready pod are known. Check that Prometheus scrapes all pods.",
    )
    BUSY_ORDINAL = (
        Reason.DRAINING,
        "the StatefulSet would remove pod {pod} next, and its {work} may outlast the grace period of {grace:.0f} s",
        "Scale-in waits until the pod with the highest ordinal is idle or can drain within its grace period.",
    )
    PREVIOUS_ORDINAL = (
        Reason.DRAINING,
        "the StatefulSet stops one pod at a time, so the next pod is checked after the previous one has terminated",
        "Scale-in waits until the pod that the StatefulSet removed last has terminated.",
    )
    BUSY_POD = (
        Reason.DRAINING,
        "the workload may remove any pod, and the {work} of pod {pod} may outlast the grace period of {grace:.0f} s",
        "Scale-in waits until every pod is idle or can drain, because the workload may remove any of them.",
    )
    PAUSED_SCALE_IN = Reason.PAUSED, "scale-in is paused"
    PAUSED_SCALE_OUT = Reason.PAUSED, "scale-out is paused", "Scale-out is paused."
    MEMORY = Reason.MEMORY_LIMITED, "a pod has enough memory for {runs} concurrent run(s)"
    KILLS = Reason.MEMORY_PRESSURE, "pods were OOMKilled or low on memory, so workers are capped at {runs} for now"
    LEAST_WORKERS = (
        Reason.MEMORY_PRESSURE,
        "a pod has too little memory for the minimum number of workers (raise its memory limit)",
        "A pod has too little memory for the minimum number of workers. Raise the container's memory limit.",
    )
    MEMORY_PRESSURE = (
        Reason.MEMORY_PRESSURE,
        "memory use is above the objective, so the cache shrinks and no workers are added",
        "Memory use is above the objective. Raise the memory limit, lower the minimum cache size, or check for a leak.",
    )
    FIXED_MEMORY = (
        Reason.MEMORY_PRESSURE,
        "most of the memory objective is used regardless of load",
        (
            "Most of the memory objective is used regardless of load, so fewer workers would not help. "
            "Raise the container's memory limit or spec.objectives.memory.targetPercent, or check for a leak."
        ),
    )
    RESTART_INTERVAL = (
        Reason.STABILIZED,
        "a new worker count needs a restart, which delivery.minRestartIntervalSeconds delays",
    )
    PAUSED = Reason.PAUSED, "tuning is paused"
    SCHEDULE = (
        Reason.SCHEDULED,
        "schedule {names} allows {low} to {high} replica(s)",
        "The load needs more than the {high} replica(s) that schedule {names} allows.",
    )
    MINIMUM = Reason.BOUNDED_MIN, "the minimum is {min}"
    MAXIMUM = (
        Reason.BOUNDED_MAX,
        "the maximum is {max}",
        "The load needs more than the maximum of {max} replica(s). Raise spec.tuning.replicas.max to allow more.",
    )
    OTHER_WRITER = Reason.HOLDING_CONFLICT, "another controller or user is setting the replica count"
    MODE = Reason.RECOMMEND_ONLY, "the mode is {mode}, so the recommendation is not applied"

    def __init__(self, reason: Reason, clause: str, message: str = "") -> None:
        self.reason = reason
        self.clause = clause
        self.message = message or clause
        self.label = self.name.lower().replace("_", "-")


class Limit(NamedTuple):
    """A bound on replicas, workers or cache size. The circuit breaker is bounded only by the user's ranges."""

    cause: Cause
    min: int | None = None
    max: int | None = None
    knob: SettingName = SettingName.REPLICAS
    numbers: Mapping[str, object] = {}
    """Values for the message placeholders, in addition to `min` and `max`."""
    reported: bool = False
    """Whether the ScalingLimited condition reports this limit when it changes a value."""

    @property
    def why(self) -> str:
        """The clause for summaries and `explain`, with current numbers."""
        return self._format(self.cause.clause)

    @property
    def condition(self) -> str:
        """The condition message. It is stable across passes, because every change causes a status write."""
        return self._format(self.cause.message)

    def _format(self, template: str) -> str:
        shown = in_mebibytes if self.knob is SettingName.CACHE else str
        return pluralized(template.format(min=shown(self.min), max=shown(self.max), **self.numbers))


def limits(ctx: DecisionContext) -> tuple[Limit, ...]:
    """Return all current limits, lowest priority first. If two conflict, the later one wins."""
    return tuple(limit for guard in GUARDS for limit in guard(ctx))


def _no_reduction(ctx: DecisionContext, cause: Cause, **numbers: object) -> Iterator[Limit]:
    """Forbid reducing replicas and workers. The cache may still shrink, because that interrupts no run."""
    yield Limit(cause, min=ctx.current.replicas, numbers=numbers)
    yield Limit(cause, min=ctx.current.workers, knob=SettingName.WORKERS, numbers=numbers)


def consolidation(ctx: DecisionContext) -> Iterator[Limit]:
    """Remove pods in steps, because a pod may saturate at a concurrency that it has not had yet."""
    if not ctx.has_only_gauge:  # without completed runs, no step could be verified
        yield Limit(Cause.CONSOLIDATION, min=consolidation_floor(ctx))


def useless_pods(ctx: DecisionContext) -> Iterator[Limit]:
    """Do not keep pods that get no traffic or add no throughput, even while runs fail."""
    if (reached := reached_replicas(ctx)) is not None:
        yield Limit(Cause.UNEVEN_LOAD, max=reached, reported=True)
    if (replicas := ctx.state.capacity.bottleneck) is not None:
        yield Limit(Cause.SHARED_BOTTLENECK, max=replicas, reported=True)
        yield Limit(Cause.SHARED_BOTTLENECK, max=ctx.current.workers, knob=SettingName.WORKERS)


def running_runs(ctx: DecisionContext) -> Iterator[Limit]:
    """Limit scale-in to the budget of interrupted runs. Removing a pod without runs costs nothing."""
    if each := cut_runs(ctx):
        minimum = ctx.current.replicas - idle_pods(ctx) - int(min(ctx.state.cut_tokens / each, ctx.current.replicas))
        yield Limit(Cause.RUNNING_RUNS, min=minimum, numbers={"runs": rounded(each), "grace": ctx.target.grace_seconds})


def running_jobs(ctx: DecisionContext) -> Iterator[Limit]:
    """Keep started pods while any of them may have a job that it would lose. Totals do not show which pods are busy."""
    if ctx.knowledge is not Knowledge.EXTERNAL and not ctx.target.worker_gate:
        return
    unstarted = 0 if ctx.target.ignores_readiness else unstarted_replicas(ctx)
    started = min(ctx.current.replicas, ctx.target.replicas - unstarted)
    jobs = queue.running_jobs(ctx)
    if jobs is None and background.has_failed(ctx):  # the running jobs are then missing from the demand
        yield Limit(Cause.UNKNOWN_DEMAND, min=ctx.current.replicas)
    elif (busy := queue.busy_workers(ctx)) is not None:
        yield Limit(Cause.BUSY_WORKERS, min=min(started, busy), reported=True)
    elif ctx.knowledge is Knowledge.EXTERNAL and not queue.finishes_jobs(ctx) and jobs != 0:
        yield Limit(Cause.UNKNOWN_JOBS if jobs is None else Cause.RUNNING_JOBS, min=started, reported=True)


def failures(ctx: DecisionContext) -> Iterator[Limit]:
    """Hold capacity while provider failures distort the load, or while the error budget is being exceeded."""
    before, current = ctx.state.replicas_before_outage, ctx.current.replicas
    if before and provider.hides_demand(ctx):
        cause = Cause.THROTTLED if provider.is_throttled(ctx) else Cause.FAILING_PROVIDER
        # 429s arrive in waves as breakers open and close, so removed pods would be needed again between waves.
        yield Limit(cause, min=current if cause is Cause.THROTTLED else min(before, current))
        yield Limit(
            cause,
            max=max(before * (DEGRADED_GROWTH if provider.most_calls_succeed(ctx) else 1), current),
            reported=True,
        )
        yield Limit(cause, max=ctx.current.workers, knob=SettingName.WORKERS)
    elif before:  # it is unknown whether the outage has ended, which does not block scale-out
        yield Limit(Cause.UNKNOWN_DEMAND, min=min(before, current))
    elif budget_burns(ctx):
        released = ctx.state.capacity.released  # the pods of a trial were seen not to help
        yield Limit(Cause.FAILING_RUNS, min=min(current, int(released.value)) if released else current)
        yield Limit(Cause.FAILING_RUNS, min=ctx.current.workers, knob=SettingName.WORKERS)


def saturation(ctx: DecisionContext) -> Iterator[Limit]:
    """Keep the pods of a trial, and cap workers at the concurrency ceiling, even while runs time out."""
    capacity = ctx.state.capacity
    if capacity.trial is not None:
        yield Limit(Cause.TRIAL, capacity.trial.replicas, trials.replica_cap(ctx, capacity.trial))
        yield Limit(Cause.TRIAL, max=capacity.trial.workers, knob=SettingName.WORKERS)
    if ctx.policy.workers.mode is not Mode.OFF and (maximum := worker_cap(ctx)) is not None:
        cause = Cause.RETEST if capacity.retesting else Cause.CEILING
        yield Limit(cause, max=maximum, knob=SettingName.WORKERS, numbers={"ceiling": capacity.ceiling})


def unknown(ctx: DecisionContext) -> Iterator[Limit]:
    """Forbid reductions while data is missing, before a full metrics window has passed, and during a rollout."""
    policy, fallback = ctx.policy, ctx.policy.replicas.fallback
    if ctx.knowledge not in {Knowledge.KNOWN, Knowledge.EXTERNAL}:
        yield from _no_reduction(ctx, Cause.UNKNOWN_DEMAND)
    if policy.replicas.external_target is not None and not queue.is_known(policy, ctx.observation):
        yield Limit(Cause.UNKNOWN_BACKLOG, min=ctx.current.replicas)
    if ctx.target.remembered:
        yield from _no_reduction(ctx, Cause.UNKNOWN_TARGET)
    if ctx.known_for_seconds < policy.window_seconds:
        yield from _no_reduction(ctx, Cause.SHORT_HISTORY, seconds=policy.window_seconds)
    if ctx.target.rolling_out:
        yield from _no_reduction(ctx, Cause.ROLLOUT)
    if fallback is not None and ctx.state.blind_observations >= fallback.failure_threshold:
        yield Limit(Cause.FALLBACK, min=fallback.replicas, numbers={"times": fallback.failure_threshold})


def missing_pods(ctx: DecisionContext) -> Iterator[Limit]:
    """Block scale-out while requested pods fail to become ready.

    A rollout is exempt, because the old, working ReplicaSet receives most of the additional replicas.
    """
    if not ctx.target.old_ready_replicas and (late := late_pod(ctx)):
        numbers = {"problem": late.problem, "kind": late.problem_kind}
        yield Limit(Cause.MISSING_PODS, max=ctx.current.replicas, numbers=numbers, reported=True)


def behavior(ctx: DecisionContext) -> Iterator[Limit]:
    """Apply the `behavior` policies as the HPA does. Without `behavior` there is no rate limit."""
    if (given := ctx.policy.replicas.behavior) is not None:
        minimum = allowed(ctx.current.replicas, given.scale_down, ctx.state.changes, ctx.now, up=False)
        maximum = allowed(ctx.current.replicas, given.scale_up, ctx.state.changes, ctx.now, up=True)
        yield Limit(Cause.BEHAVIOR, min=minimum, numbers={"replicas": minimum}, reported=True)
        yield Limit(Cause.BEHAVIOR, max=maximum, numbers={"replicas": maximum}, reported=True)


def state(ctx: DecisionContext) -> Iterator[Limit]:
    """Keep pods that hold state in memory, unless the user removes them by spec.replicas, a bound or a schedule."""
    if ctx.policy.state_in_memory:
        requested, current = ctx.state.open_order, ctx.current.replicas
        yield Limit(Cause.STATE, min=current if requested is None else min(current, requested))


def scale_in_preconditions(ctx: DecisionContext) -> Iterator[Limit]:
    """Keep the live replicas while the remaining pods could not take over, or the idlest pods cannot be chosen."""
    if ctx.target.workers_pending:
        yield Limit(Cause.WAITING_FOR_REPORT, min=ctx.target.replicas)
    if ctx.target.pod_runs_unknown:
        yield Limit(Cause.UNKNOWN_POD_RUNS, min=ctx.target.replicas)


def removal_order(ctx: DecisionContext) -> Iterator[Limit]:
    """Remove only pods that are idle or can drain, if the workload's controller chooses them."""
    removal, replicas = ctx.target.removal, ctx.target.replicas
    if removal is None:
        return
    pods, count = leaving_pods(removal), drainable_pods(ctx, removal)
    if removal.one_at_a_time:
        # While one pod drains, the next keeps taking runs, so its current load says nothing about its removal.
        first_busy = next((index for index, pod in enumerate(pods) if pod.runs), len(pods))
        yield Limit(Cause.PREVIOUS_ORDINAL, min=replicas - (0 if removal.in_progress else first_busy + 1))
    if count < len(pods):
        pod = pods[count]
        numbers = {"pod": pod.name, "work": "sessions" if pod.has_sessions else "runs"}
        cause = Cause.BUSY_ORDINAL if removal.ordered else Cause.BUSY_POD
        yield Limit(cause, min=replicas - count, numbers={**numbers, "grace": ctx.target.grace_seconds})


def pause_of_one_direction(ctx: DecisionContext) -> Iterator[Limit]:
    """Apply a scale-in or scale-out pause. The memory guard has higher priority and can override it."""
    if ctx.policy.paused_scale_in:
        yield from _no_reduction(ctx, Cause.PAUSED_SCALE_IN)
    if ctx.policy.paused_scale_out:
        for setting in _SIZES:
            yield Limit(
                Cause.PAUSED_SCALE_OUT,
                max=size_of(ctx.current, setting),
                knob=setting,
                reported=setting is not SettingName.CACHE,
            )


def memory(ctx: DecisionContext) -> Iterator[Limit]:
    """Cap workers at what fits in memory, overriding any hold, and shrink the cache above the memory objective."""
    if ctx.policy.workers.mode is not Mode.OFF and (fits := fit(ctx)) is not None:
        cause = Cause.KILLS if fits >= int(ctx.state.pod_limit.most_workers) else Cause.MEMORY
        minimum = max(ctx.policy.workers.min, 1)
        yield Limit(cause, max=fits, knob=SettingName.WORKERS, numbers={"runs": max(fits, minimum)})
        yield Limit(Cause.LEAST_WORKERS, min=minimum, knob=SettingName.WORKERS, reported=True)
    if excess := ctx.bytes_above_objective:
        if not is_memory_fixed(ctx):
            yield Limit(Cause.MEMORY_PRESSURE, max=ctx.current.workers, knob=SettingName.WORKERS)
        if not ctx.policy.cache.in_sidecar and (held := ctx.value(SignalName.CACHE_BYTES)) is not None:
            yield Limit(Cause.MEMORY_PRESSURE, max=max(int(held - excess), 0), knob=SettingName.CACHE)


def restart_interval(ctx: DecisionContext) -> Iterator[Limit]:
    """Keep the workers until pods may be restarted again, so that replicas are sized for what the pods really have."""
    if ctx.target.restart_due_at is not None and ctx.now < ctx.target.restart_due_at:
        yield Limit(Cause.RESTART_INTERVAL, ctx.current.workers, ctx.current.workers, SettingName.WORKERS)


def full_pause(ctx: DecisionContext) -> Iterator[Limit]:
    """Freeze all settings when both directions are paused. This overrides the memory guard, too."""
    for setting in _SIZES if ctx.is_paused else ():
        yield Limit(Cause.PAUSED, size_of(ctx.current, setting), size_of(ctx.current, setting), setting)


def bounds(ctx: DecisionContext) -> Iterator[Limit]:
    """Keep every setting within the user's bounds, naming the schedule if one sets them."""
    replicas, found = ctx.policy.replicas, window(ctx.policy.replicas, ctx.now)
    numbers = {"names": ", ".join(found.names), "low": replicas.min, "high": replicas.max} if found else {}
    yield Limit(Cause.SCHEDULE if found else Cause.MINIMUM, min=replicas.min, numbers=numbers)
    yield Limit(Cause.SCHEDULE if found else Cause.MAXIMUM, max=replicas.max, numbers=numbers, reported=True)
    for setting, given in ((SettingName.WORKERS, ctx.policy.workers), (SettingName.CACHE, ctx.policy.cache.max_bytes)):
        if given is not None:
            yield Limit(Cause.MINIMUM, min=given.min, knob=setting)
            yield Limit(Cause.MAXIMUM, max=given.max, knob=setting)


_SIZES = (SettingName.REPLICAS, SettingName.WORKERS, SettingName.CACHE)
GUARDS: tuple[Callable[[DecisionContext], Iterator[Limit]], ...] = (
    consolidation,
    failures,
    useless_pods,
    saturation,
    running_runs,
    running_jobs,
    unknown,
    missing_pods,
    behavior,
    state,
    scale_in_preconditions,
    removal_order,
    pause_of_one_direction,
    memory,
    restart_interval,
    full_pause,
    bounds,
)
"""In order of rising priority."""
