"""Constraints on a decision: every answer to "why did it not scale?", each with its reason and message.

A guard inspects the scene, independently of other guards, and yields lower or upper bounds with their cause. `explain`,
conditions and decision records all take their text from here. To add a cause, add a member to `Cause`, write a guard,
and list the guard in `GUARDS`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from enum import Enum
from typing import NamedTuple

from agentscaler.api.conditions import Reason
from agentscaler.core import provider, trials
from agentscaler.core.behavior import allowed
from agentscaler.core.capacity import consolidation_floor, worker_cap
from agentscaler.core.drain import cut_runs, idle_pods
from agentscaler.core.fit import fit, is_memory_fixed
from agentscaler.core.objectives import budget_burns
from agentscaler.core.observation import SignalName
from agentscaler.core.pods import late_pod
from agentscaler.core.policy import Mode
from agentscaler.core.routing import reached_replicas
from agentscaler.core.scene import Knowledge, Scene
from agentscaler.core.schedules import window
from agentscaler.core.settings import Knob, in_mebibytes, size_of

ILL_GROWTH = 4
"""Factor by which replicas may grow during a partial provider outage, in which hanging calls occupy workers."""


class Cause(Enum):
    """A named reason why a setting differs from what the load needs.

    Each member has a condition reason and a clause, which is joined into decision summaries and `explain`. A cause that
    can appear in the ScalingLimited condition also has a full message, free of numbers that change on every pass.
    Member names become the labels that `explain` prints and decision records store: do not rename them.
    """

    RARE_RUN = (
        Reason.MEMORY_LIMITED,
        "pods are sized for {runs} concurrent runs to leave memory for an occasional large run",
    )
    RECENT_WORK = (
        Reason.STABILIZED,
        "stabilization keeps the count at {least}, which was needed or already running in the last {seconds:.0f} s",
    )
    WAITING_RUNS = Reason.STABILIZED, "runs are still queued, so the replicas requested for them are kept"
    SPARE_SLOTS = Reason.WITHIN_TOLERANCE, "fewer than {least} replicas would leave no headroom for recent peak load"
    SMALL_CHANGE = Reason.WITHIN_TOLERANCE, "the change is within the scaling tolerance"
    STILL_FITS = Reason.WITHIN_TOLERANCE, "the load still fits, and scale-out starts when almost all workers are busy"
    CONSOLIDATION = (
        Reason.CONSOLIDATING,
        "pods are removed in steps, and each step waits until runs are seen to keep their speed",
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
    CEILING = Reason.CONCURRENCY_CEILING, "a pod only gets slower above {ceiling} concurrent runs"
    RETEST = Reason.CAPACITY_TRIAL, "the operator is retesting the concurrency ceiling of {ceiling} with {most} workers"
    RUNNING_RUNS = (
        Reason.DRAINING,
        "removing a busy pod would interrupt about {runs:.3g} runs (terminationGracePeriodSeconds is {grace:.0f})",
    )
    UNKNOWN_DEMAND = Reason.HOLDING_UNKNOWN, "load metrics are missing or incomplete, so capacity is not reduced"
    UNKNOWN_BACKLOG = Reason.HOLDING_UNKNOWN, "the external demand metric is unavailable, so scale-in is blocked"
    UNKNOWN_TARGET = (
        Reason.HOLDING_UNKNOWN,
        "the Deployment cannot be read from the API server, so capacity is not reduced",
    )
    SHORT_HISTORY = Reason.HOLDING_RECOVERY, "capacity is reduced only after {seconds} s of uninterrupted metrics"
    ROLLOUT = Reason.HOLDING_ROLLOUT, "a rollout is in progress, so capacity is not reduced"
    FALLBACK = (
        Reason.FALLBACK,
        "load metrics were missing in {times} consecutive observations, so the fallback of {least} replicas applies",
    )
    MISSING_PODS = (
        Reason.PODS_NOT_COMING,
        "scale-out is blocked because requested pods are not becoming ready ({problem})",
        "Scale-out is blocked because requested pods are not becoming ready ({kind}).",
    )
    BEHAVIOR = (
        Reason.POLICY_LIMITED,
        "the scaling policies currently allow {replicas} replicas",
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
        "scale-in waits until the in-flight runs of every ready pod are known, so that the idlest pods go first",
        "Scale-in waits until the in-flight runs of every ready pod are known. Check that Prometheus scrapes all pods.",
    )
    PAUSED_SCALE_IN = Reason.PAUSED, "scale-in is paused"
    PAUSED_SCALE_OUT = Reason.PAUSED, "scale-out is paused", "Scale-out is paused."
    MEMORY = Reason.MEMORY_LIMITED, "a pod has enough memory for {runs} concurrent runs"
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
        "memory that runs do not cause fills most of the memory objective",
        (
            "Memory that runs do not cause fills most of the memory objective, so fewer workers would not help. "
            "Raise the container's memory limit or spec.objectives.memory.targetPercent, or check for a leak."
        ),
    )
    PAUSED = Reason.PAUSED, "tuning is paused"
    SCHEDULE = (
        Reason.SCHEDULED,
        "schedule {names} allows {low} to {high} replicas",
        "The load needs more than the {high} replicas that schedule {names} allows.",
    )
    MINIMUM = Reason.BOUNDED_MIN, "the minimum is {least}"
    MAXIMUM = (
        Reason.BOUNDED_MAX,
        "the maximum is {most}",
        "The load needs more than the maximum of {most} replicas. Raise spec.tuning.replicas.max to allow more.",
    )
    OTHER_WRITER = Reason.HOLDING_CONFLICT, "another controller or user is setting the replica count"
    MODE = Reason.RECOMMEND_ONLY, "the mode is {mode}, so the recommendation is not applied"

    def __init__(self, reason: Reason, words: str, steady_words: str = "") -> None:
        self.reason = reason
        self.words = words
        self.steady_words = steady_words or words
        self.label = self.name.lower().replace("_", "-")


class Limit(NamedTuple):
    """A bound on replicas, workers or cache size. The circuit breaker is bounded only by the user's ranges."""

    cause: Cause
    least: int | None = None
    most: int | None = None
    knob: Knob = Knob.REPLICAS
    numbers: Mapping[str, object] = {}
    """Values for the message placeholders, in addition to `least` and `most`."""
    tells: bool = False
    """Whether the ScalingLimited condition reports this limit when it changes a value."""

    @property
    def why(self) -> str:
        """The clause for summaries and `explain`, with current numbers."""
        return self._filled(self.cause.words)

    @property
    def condition(self) -> str:
        """The condition message. It is stable across passes, because every change causes a status write."""
        return self._filled(self.cause.steady_words)

    def _filled(self, words: str) -> str:
        shown = in_mebibytes if self.knob is Knob.CACHE else str
        return words.format(least=shown(self.least), most=shown(self.most), **self.numbers)


def limits(s: Scene) -> tuple[Limit, ...]:
    """Return all current limits, lowest priority first. If two conflict, the later one wins."""
    return tuple(limit for guard in GUARDS for limit in guard(s))


def _nothing_less(s: Scene, cause: Cause, **numbers: object) -> Iterator[Limit]:
    """Forbid reducing replicas and workers. The cache may still shrink, because that interrupts no run."""
    yield Limit(cause, least=s.current.replicas, numbers=numbers)
    yield Limit(cause, least=s.current.workers, knob=Knob.WORKERS, numbers=numbers)


def consolidation(s: Scene) -> Iterator[Limit]:
    """Remove pods in steps, because a pod may saturate at a concurrency that it has not had yet."""
    yield Limit(Cause.CONSOLIDATION, least=consolidation_floor(s))


def useless_pods(s: Scene) -> Iterator[Limit]:
    """Do not keep pods that get no traffic or add no throughput, even while runs fail."""
    if (reached := reached_replicas(s)) is not None:
        yield Limit(Cause.UNEVEN_LOAD, most=reached, tells=True)
    if (replicas := s.memory.capacity.bottleneck) is not None:
        yield Limit(Cause.SHARED_BOTTLENECK, most=replicas, tells=True)
        yield Limit(Cause.SHARED_BOTTLENECK, most=s.current.workers, knob=Knob.WORKERS)


def running_runs(s: Scene) -> Iterator[Limit]:
    """Limit scale-in to the budget of interrupted runs. Removing a pod without runs costs nothing."""
    if each := cut_runs(s):
        least = s.current.replicas - idle_pods(s) - int(min(s.memory.cut_tokens / each, s.current.replicas))
        yield Limit(Cause.RUNNING_RUNS, least=least, numbers={"runs": each, "grace": s.target.grace_seconds})


def failures(s: Scene) -> Iterator[Limit]:
    """Hold capacity while provider failures distort the load, or while the error budget is being exceeded."""
    before, now = s.memory.replicas_before_outage, s.current.replicas
    if before and provider.hides_demand(s):
        cause = Cause.THROTTLED if provider.is_throttled(s) else Cause.FAILING_PROVIDER
        # 429s arrive in waves as breakers open and close, so removed pods would be needed again between waves.
        yield Limit(cause, least=now if cause is Cause.THROTTLED else min(before, now))
        yield Limit(cause, most=max(before * (ILL_GROWTH if provider.most_calls_succeed(s) else 1), now), tells=True)
        yield Limit(cause, most=s.current.workers, knob=Knob.WORKERS)
    elif before:  # it is unknown whether the outage has ended, which does not block scale-out
        yield Limit(Cause.UNKNOWN_DEMAND, least=min(before, now))
    elif budget_burns(s):
        released = s.memory.capacity.released  # the pods of a trial were seen not to help
        yield Limit(Cause.FAILING_RUNS, least=min(now, int(released.value)) if released else now)
        yield Limit(Cause.FAILING_RUNS, least=s.current.workers, knob=Knob.WORKERS)


def saturation(s: Scene) -> Iterator[Limit]:
    """Keep the pods of a trial, and cap workers at the concurrency ceiling, even while runs time out."""
    capacity = s.memory.capacity
    if capacity.trial is not None:
        yield Limit(Cause.TRIAL, capacity.trial.replicas, trials.replica_cap(s, capacity.trial))
        yield Limit(Cause.TRIAL, most=capacity.trial.workers, knob=Knob.WORKERS)
    if s.policy.workers.mode is not Mode.OFF and (most := worker_cap(s)) is not None:
        cause = Cause.RETEST if capacity.retesting else Cause.CEILING
        yield Limit(cause, most=most, knob=Knob.WORKERS, numbers={"ceiling": capacity.ceiling})


def unknown(s: Scene) -> Iterator[Limit]:
    """Forbid reductions while data is missing, before a full metrics window has passed, and during a rollout."""
    p, fallback = s.policy, s.policy.replicas.fallback
    if s.knowledge is not Knowledge.KNOWN:
        yield from _nothing_less(s, Cause.UNKNOWN_DEMAND)
    if p.replicas.external_target is not None and s.value(SignalName.EXTERNAL_DEMAND) is None:
        yield Limit(Cause.UNKNOWN_BACKLOG, least=s.current.replicas)
    if s.target.remembered:
        yield from _nothing_less(s, Cause.UNKNOWN_TARGET)
    if s.known_for_seconds < p.window_seconds:
        yield from _nothing_less(s, Cause.SHORT_HISTORY, seconds=p.window_seconds)
    if s.target.rolling_out:
        yield from _nothing_less(s, Cause.ROLLOUT)
    if fallback is not None and s.memory.blind_observations >= fallback.failure_threshold:
        yield Limit(Cause.FALLBACK, least=fallback.replicas, numbers={"times": fallback.failure_threshold})


def missing_pods(s: Scene) -> Iterator[Limit]:
    """Block scale-out while requested pods fail to become ready.

    A rollout is exempt, because the old, working ReplicaSet receives most of the additional replicas.
    """
    if not s.target.old_ready_replicas and (late := late_pod(s)):
        numbers = {"problem": late.problem, "kind": late.problem_kind}
        yield Limit(Cause.MISSING_PODS, most=s.current.replicas, numbers=numbers, tells=True)


def behavior(s: Scene) -> Iterator[Limit]:
    """Apply the `behavior` policies as the HPA does. Without `behavior` there is no rate limit."""
    if (given := s.policy.replicas.behavior) is not None:
        least = allowed(s.current.replicas, given.scale_down, s.memory.changes, s.now, up=False)
        most = allowed(s.current.replicas, given.scale_up, s.memory.changes, s.now, up=True)
        yield Limit(Cause.BEHAVIOR, least=least, numbers={"replicas": least}, tells=True)
        yield Limit(Cause.BEHAVIOR, most=most, numbers={"replicas": most}, tells=True)


def state(s: Scene) -> Iterator[Limit]:
    """Keep pods that hold state in memory, unless the user removes them by spec.replicas, a bound or a schedule."""
    if s.policy.state_in_memory:
        order, now = s.memory.open_order, s.current.replicas
        yield Limit(Cause.STATE, least=now if order is None else min(now, order))


def scale_in_preconditions(s: Scene) -> Iterator[Limit]:
    """Keep the live replicas while the remaining pods could not take over, or the idlest pods cannot be chosen."""
    if s.target.workers_pending:
        yield Limit(Cause.WAITING_FOR_REPORT, least=s.target.replicas)
    if s.target.pod_runs_unknown:
        yield Limit(Cause.UNKNOWN_POD_RUNS, least=s.target.replicas)


def pause_of_one_direction(s: Scene) -> Iterator[Limit]:
    """Apply a scale-in or scale-out pause. The memory guard has higher priority and can override it."""
    if s.policy.paused_scale_in:
        yield from _nothing_less(s, Cause.PAUSED_SCALE_IN)
    if s.policy.paused_scale_out:
        for knob in _SIZES:
            yield Limit(Cause.PAUSED_SCALE_OUT, most=size_of(s.current, knob), knob=knob, tells=knob is not Knob.CACHE)


def memory(s: Scene) -> Iterator[Limit]:
    """Cap workers at what fits in memory, overriding any hold, and shrink the cache above the memory objective."""
    if s.policy.workers.mode is not Mode.OFF and (fits := fit(s)) is not None:
        cause = Cause.KILLS if fits >= int(s.memory.pod_limit.most_workers) else Cause.MEMORY
        least = max(s.policy.workers.min, 1)
        yield Limit(cause, most=fits, knob=Knob.WORKERS, numbers={"runs": max(fits, least)})
        yield Limit(Cause.LEAST_WORKERS, least=least, knob=Knob.WORKERS, tells=True)
    if excess := s.bytes_above_objective:
        if not is_memory_fixed(s):
            yield Limit(Cause.MEMORY_PRESSURE, most=s.current.workers, knob=Knob.WORKERS)
        if (held := s.value(SignalName.CACHE_BYTES)) is not None:
            yield Limit(Cause.MEMORY_PRESSURE, most=max(int(held - excess), 0), knob=Knob.CACHE)


def full_pause(s: Scene) -> Iterator[Limit]:
    """Freeze all settings when both directions are paused. This overrides the memory guard, too."""
    for knob in _SIZES if s.is_paused else ():
        yield Limit(Cause.PAUSED, size_of(s.current, knob), size_of(s.current, knob), knob)


def bounds(s: Scene) -> Iterator[Limit]:
    """Keep every setting within the user's bounds, naming the schedule if one sets them."""
    p, found = s.policy.replicas, window(s.policy.replicas, s.now)
    numbers = {"names": ", ".join(found.names), "low": p.min, "high": p.max} if found else {}
    yield Limit(Cause.SCHEDULE if found else Cause.MINIMUM, least=p.min, numbers=numbers)
    yield Limit(Cause.SCHEDULE if found else Cause.MAXIMUM, most=p.max, numbers=numbers, tells=True)
    for knob, given in ((Knob.WORKERS, s.policy.workers), (Knob.CACHE, s.policy.cache.max_bytes)):
        if given is not None:
            yield Limit(Cause.MINIMUM, least=given.min, knob=knob)
            yield Limit(Cause.MAXIMUM, most=given.max, knob=knob)


_SIZES = (Knob.REPLICAS, Knob.WORKERS, Knob.CACHE)
GUARDS: tuple[Callable[[Scene], Iterator[Limit]], ...] = (
    consolidation,
    failures,
    useless_pods,
    saturation,
    running_runs,
    unknown,
    missing_pods,
    behavior,
    state,
    scale_in_preconditions,
    pause_of_one_direction,
    memory,
    full_pause,
    bounds,
)
"""In order of rising priority."""
