"""Constraints on a decision.

A guard inspects the context, and yields lower or upper bounds with their cause. To add a constraint,
add a member to `Cause`, write a guard, and list the guard in `GUARDS`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from math import ceil
from typing import NamedTuple

from agentscaler.core.constraints.behavior import allowed
from agentscaler.core.constraints.causes import Cause
from agentscaler.core.constraints.schedules import window
from agentscaler.core.estimators import provider, scrapes
from agentscaler.core.estimators.concurrency import bottleneck
from agentscaler.core.estimators.concurrency.capacity import lowest_ceiling, most_workers, worker_cap
from agentscaler.core.estimators.demand import background, queue, sleep
from agentscaler.core.estimators.demand.admission import burst_workers
from agentscaler.core.estimators.demand.routing import reached_replicas
from agentscaler.core.estimators.memory import crowding
from agentscaler.core.estimators.memory.fit import fit, is_memory_fixed
from agentscaler.core.estimators.memory.leak import fit_of_kept_pod, restorable_workers
from agentscaler.core.estimators.own_metrics import steps
from agentscaler.core.estimators.removal.drain import (
    cut_runs,
    drainable_pods,
    idle_pods,
    is_share_measured,
    leaving_pods,
    unstarted_replicas,
)
from agentscaler.core.estimators.slo import experiment
from agentscaler.core.estimators.slo.objectives import budget_burns
from agentscaler.core.estimators.startup import is_rollout_stalled, late_pod
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.settings import SettingName, in_mebibytes, size_of, whole_size
from agentscaler.core.model.wording import pluralized, rounded

DEGRADED_GROWTH = 4
"""Factor by which replicas may grow during a partial provider outage, in which hanging calls occupy workers."""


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


def _started_replicas(ctx: DecisionContext) -> int:
    """Return the replicas to keep so that no started pod is removed."""
    return ctx.target.replicas - (0 if ctx.target.ignores_readiness else unstarted_replicas(ctx))


def unknown_capacity(ctx: DecisionContext) -> Iterator[Limit]:
    """Scale in by small steps if only the agent's own metrics show its capacity, and undo a step that does harm."""
    if fewest := steps.fewest_replicas(ctx):
        yield Limit(Cause.SMALL_STEPS, min=fewest)
    if step := steps.undone_step(ctx):
        yield Limit(Cause.UNDONE_STEP, min=step.replicas_before, numbers={"harm": step.harm})


def scrape_timeouts(ctx: DecisionContext) -> Iterator[Limit]:
    """Add pods while most scrapes time out. The load is then unknown, so nothing else would add any."""
    if replicas := scrapes.trial_replicas(ctx):
        yield Limit(Cause.SCRAPE_TIMEOUTS, min=replicas)


def useless_pods(ctx: DecisionContext) -> Iterator[Limit]:
    """Do not keep pods that get no traffic or add no throughput, even while runs fail."""
    if is_rollout_stalled(ctx):
        return  # these limits count serving pods, and many replicas then have none
    if (reached := reached_replicas(ctx)) is not None:
        yield Limit(Cause.UNEVEN_LOAD, max=reached, reported=True)
    shared = bottleneck.is_shared(ctx)
    if (replicas := bottleneck.replica_cap(ctx)) is not None:
        yield Limit(Cause.SHARED_BOTTLENECK if shared else Cause.TRIAL, max=replicas, reported=shared)


def new_pods(ctx: DecisionContext) -> Iterator[Limit]:
    """Leave a burst in the shared queue, if the other guards allow enough pods to take it."""
    if ctx.work is None or (workers := burst_workers(ctx)) is None:
        return
    others = (limit for guard in GUARDS if guard is not new_pods for limit in guard(ctx))
    replicas = min(each.max for each in others if each.knob is SettingName.REPLICAS and each.max is not None)
    if replicas > ctx.serving_pods:
        yield Limit(Cause.NEW_PODS, max=max(workers, ceil(ctx.work.load / replicas)), knob=SettingName.WORKERS)


def useless_workers(ctx: DecisionContext) -> Iterator[Limit]:
    """Divide the limit on total concurrency among the pods, and restore the workers at once when it ends."""
    backlog = ctx.state.backlog
    if backlog is None:
        return
    cause = Cause.SHARED_BOTTLENECK if backlog.is_shared else Cause.FEWER_RUNS if backlog.limit else Cause.LIMIT_ENDED
    if (workers := bottleneck.worker_share(ctx)) is not None:
        yield Limit(cause, workers, workers, SettingName.WORKERS)
    elif backlog.is_shared:
        yield Limit(cause, max=ctx.current.workers, knob=SettingName.WORKERS)


def running_runs(ctx: DecisionContext) -> Iterator[Limit]:
    """Limit scale-in to the budget of interrupted runs. Removing a pod without runs costs nothing."""
    if each := cut_runs(ctx):
        minimum = ctx.current.replicas - idle_pods(ctx) - int(min(ctx.state.cut_tokens / each, ctx.current.replicas))
        risk = (
            f"would interrupt {rounded(each)} run(s) on average"
            if is_share_measured(ctx)
            else "might interrupt runs, because too few have ended to show that they finish in time"
        )
        yield Limit(Cause.RUNNING_RUNS, min=minimum, numbers={"risk": risk, "grace": ctx.target.grace_seconds})


def running_jobs(ctx: DecisionContext) -> Iterator[Limit]:
    """Keep started pods while any of them may have a job that it would lose. Totals do not show which pods are busy."""
    if ctx.knowledge is not Knowledge.EXTERNAL and not ctx.target.worker_gate:
        return
    started = min(ctx.current.replicas, _started_replicas(ctx))
    jobs = queue.running_jobs(ctx)
    if jobs is None and background.has_failed(ctx):  # the running jobs are then missing from the demand
        yield Limit(Cause.UNKNOWN_DEMAND, min=ctx.current.replicas)
    elif (busy := queue.busy_workers(ctx)) is not None:
        yield Limit(Cause.BUSY_WORKERS, min=min(started, busy), reported=True)
    elif ctx.knowledge is Knowledge.EXTERNAL and not queue.finishes_jobs(ctx) and jobs != 0:
        yield Limit(Cause.UNKNOWN_JOBS if jobs is None else Cause.RUNNING_JOBS, min=started, reported=True)


def failures(ctx: DecisionContext) -> Iterator[Limit]:
    """Hold capacity while provider failures distort the load, or until pods are tested against failing runs."""
    before, current = ctx.state.replicas_before_outage, ctx.current.replicas
    if before and provider.hides_demand(ctx):
        cause = Cause.THROTTLED if provider.is_throttled(ctx) else Cause.FAILING_PROVIDER
        # 429s arrive in waves as breakers open and close, so removed pods would be needed again between waves.
        yield Limit(cause, min=current if cause is Cause.THROTTLED else min(before, current))
        grows = provider.most_calls_succeed(ctx) and not provider.runs_wait(ctx)
        yield Limit(cause, max=max(before * (DEGRADED_GROWTH if grows else 1), current), reported=True)
        yield Limit(cause, max=ctx.current.workers, knob=SettingName.WORKERS)
    elif before:  # it is unknown whether the outage has ended, which does not block scale-out
        yield Limit(Cause.UNKNOWN_DEMAND, min=min(before, current))
    elif budget_burns(ctx):
        yield Limit(Cause.FAILING_RUNS, min=experiment.held_replicas(ctx))


def saturation(ctx: DecisionContext) -> Iterator[Limit]:
    """Cap workers a little above the concurrency ceiling, even while runs time out. Take back an unused reserve."""
    if (most := most_workers(ctx)) < ctx.policy.workers.max and ctx.current.replicas < ctx.policy.replicas.max:
        yield Limit(Cause.MAXIMUM, max=most, knob=SettingName.WORKERS)
    if ctx.policy.workers.mode is not Mode.OFF and (maximum := worker_cap(ctx)) is not None:
        numbers = {"ceiling": found.runs if (found := lowest_ceiling(ctx.state.capacity)) else maximum}
        yield Limit(Cause.CEILING, max=maximum, knob=SettingName.WORKERS, numbers=numbers)


def unknown(ctx: DecisionContext) -> Iterator[Limit]:
    """Forbid reductions while data is missing, before a full metrics window has passed, and during a rollout.

    A service without pods starts one if its queue is unknown.
    """
    policy, fallback = ctx.policy, ctx.policy.replicas.fallback
    # A later limit takes precedence as the reason. While data is still missing, nothing is recovering yet.
    if ctx.known_for_seconds < policy.window_seconds:
        yield from _no_reduction(ctx, Cause.SHORT_HISTORY, seconds=policy.window_seconds)
    if ctx.knowledge not in {Knowledge.KNOWN, Knowledge.EXTERNAL}:
        yield from _no_reduction(ctx, Cause.UNKNOWN_DEMAND)
    if policy.replicas.external_target is not None and not queue.is_known(policy, ctx.observation):
        yield Limit(Cause.UNKNOWN_BACKLOG, min=ctx.current.replicas)
    if not ctx.current.replicas and queue.is_blind(ctx):
        yield Limit(Cause.UNKNOWN_QUEUE, min=1)
    if ctx.target.remembered:
        yield from _no_reduction(ctx, Cause.UNKNOWN_TARGET)
    if is_rollout_stalled(ctx):
        yield Limit(Cause.STALLED_ROLLOUT, min=min(ctx.target.unavailable_replicas + 1, ctx.current.replicas))
    elif ctx.target.rolling_out:
        yield from _no_reduction(ctx, Cause.ROLLOUT)
    if fallback is not None and ctx.state.blind_observations >= fallback.failure_threshold:
        yield Limit(Cause.FALLBACK, min=fallback.replicas, numbers={"times": fallback.failure_threshold})


def killed_pods(ctx: DecisionContext) -> Iterator[Limit]:
    """Keep or add pods after OOM kills that fewer workers cannot prevent."""
    if replicas := crowding.replicas_after_kills(ctx):
        yield Limit(Cause.KILLED_PODS, min=replicas)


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


def reachability(ctx: DecisionContext) -> Iterator[Limit]:
    """Keep or start one pod of a service that sleeps, unless the standby stands in for it and holds nothing.

    Like a minimum, this overrides a pause. Otherwise pausing a sleeping service would take it down.
    """
    if ctx.policy.replicas.sleep is None:
        return
    if sleep.standby(ctx).request:
        yield Limit(Cause.HELD_REQUEST, min=1)
    elif sleep.obstacle(ctx):
        yield Limit(Cause.CANNOT_SLEEP, min=1)
    elif not sleep.is_covered(ctx):
        yield Limit(Cause.NO_STANDBY, min=1)


def state(ctx: DecisionContext) -> Iterator[Limit]:
    """Keep pods that hold state in memory, unless the user removes them by spec.replicas, a bound or a schedule."""
    if ctx.policy.state_in_memory:
        requested, current = ctx.state.open_order, ctx.current.replicas
        yield Limit(Cause.STATE, min=current if requested is None else min(current, requested))


def scale_in_preconditions(ctx: DecisionContext) -> Iterator[Limit]:
    """Keep the started replicas while the remaining pods could not take over, or the idlest pods cannot be chosen."""
    started = _started_replicas(ctx)
    if ctx.target.workers_pending:
        yield Limit(Cause.WAITING_FOR_REPORT, min=started)
    if ctx.target.pod_runs_unknown:
        yield Limit(Cause.UNKNOWN_POD_RUNS, min=started)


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
    fits = min((each for each in (fit(ctx), fit_of_kept_pod(ctx)) if each is not None), default=None)
    if ctx.policy.workers.mode is not Mode.OFF and fits is not None:
        cause = Cause.KILLS if fits >= int(ctx.state.pod_limit.most_workers) else Cause.MEMORY
        minimum = max(ctx.policy.workers.min, 1)
        yield Limit(cause, max=fits, knob=SettingName.WORKERS, numbers={"runs": max(fits, minimum)})
        yield Limit(Cause.LEAST_WORKERS, min=minimum, knob=SettingName.WORKERS, reported=True)
    if excess := ctx.bytes_above_objective:
        if not is_memory_fixed(ctx):
            most = ctx.current.workers and max(ctx.current.workers, restorable_workers(ctx))
            yield Limit(Cause.MEMORY_PRESSURE, max=most, knob=SettingName.WORKERS)
        if not ctx.policy.cache.in_sidecar and (held := ctx.value(SignalName.CACHE_BYTES)) is not None:
            yield Limit(Cause.MEMORY_PRESSURE, max=whole_size(max(int(held - excess), 0)), knob=SettingName.CACHE)


def restart_interval(ctx: DecisionContext) -> Iterator[Limit]:
    """Keep the workers until pods may be restarted again, so that replicas are sized for what the pods really have."""
    if ctx.target.restart_due_at is not None and ctx.now < ctx.target.restart_due_at:
        yield Limit(Cause.RESTART_INTERVAL, ctx.current.workers, ctx.current.workers, SettingName.WORKERS)


def full_pause(ctx: DecisionContext) -> Iterator[Limit]:
    """Freeze all settings when both directions are paused. This overrides the memory guard, too."""
    for setting in _SIZES if ctx.is_paused else ():
        yield Limit(Cause.PAUSED, size_of(ctx.current, setting), size_of(ctx.current, setting), setting)


def unstated_maximum(ctx: DecisionContext) -> Iterator[Limit]:
    """Keep the pods of a workload that exceeds the default maximum, because they could not return after a scale-in."""
    if is_above_assumed_maximum(ctx):
        yield Limit(Cause.UNSTATED_MAXIMUM, min=ctx.current.replicas)


def is_above_assumed_maximum(ctx: DecisionContext) -> bool:
    """Return whether the workload is larger than a maximum that the user has not stated."""
    bounds = ctx.policy.replicas
    return bounds.mode is Mode.AUTO and bounds.assumed_max is not None and ctx.target.replicas > bounds.assumed_max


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
    unknown_capacity,
    failures,
    useless_pods,
    new_pods,
    useless_workers,
    saturation,
    running_runs,
    running_jobs,
    unknown,
    killed_pods,
    scrape_timeouts,
    missing_pods,
    behavior,
    state,
    scale_in_preconditions,
    removal_order,
    pause_of_one_direction,
    memory,
    restart_interval,
    full_pause,
    reachability,
    unstated_maximum,
    bounds,
)
"""In order of rising priority."""
