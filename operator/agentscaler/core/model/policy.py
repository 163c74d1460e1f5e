"""The effective policy of one object: its spec with every default filled in, in the core's units.

The units are seconds, bytes and ratios from 0 to 1. Percentages are integers, and are used only where resilience4j and
autoscaling/v2 use them.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from agentscaler.core.model.settings import SettingName

USUAL_WORKERS, LIVE_WORKERS = 64, 250
"""The default maximum of workers, and the same for workers that change without a restart. The difference is a reserve,
which keeps the default from failing runs while pods have room."""

DEFAULT_QUEUE_SIZE = 100
"""The runs that can always wait in one gate, unless the user sets a size."""


class Mode(StrEnum):
    """What the operator may do with one setting."""

    AUTO = "Auto"
    RECOMMEND = "Recommend"
    OFF = "Off"


class PolicyType(StrEnum):
    """Unit of a scaling policy's value, as in autoscaling/v2."""

    PODS = "Pods"
    PERCENT = "Percent"


class SelectPolicy(StrEnum):
    """Which of several scaling policies applies, as in autoscaling/v2."""

    MAX = "Max"
    MIN = "Min"
    DISABLED = "Disabled"


@dataclass(frozen=True, slots=True)
class ScalingPolicy:
    """At most `value` pods or percent within any `period_seconds`."""

    type: PolicyType
    value: int
    period_seconds: int


@dataclass(frozen=True, slots=True)
class ScalingRules:
    """The rules for one direction, as in the HPA. Without policies, there is no rate limit."""

    stabilization_window_seconds: int = 0
    select_policy: SelectPolicy = SelectPolicy.MAX
    policies: tuple[ScalingPolicy, ...] = ()
    tolerance: float | None = None


@dataclass(frozen=True, slots=True)
class Behavior:
    """`behavior` of autoscaling/v2."""

    scale_up: ScalingRules
    scale_down: ScalingRules


@dataclass(frozen=True, slots=True)
class QuantileObjective:
    """The `quantile` of a duration stays at or below `target_seconds`."""

    quantile: float
    target_seconds: float


@dataclass(frozen=True, slots=True)
class Objectives:
    """The user's SLOs. The operator does not act on an objective that is None."""

    queue_wait: QuantileObjective | None = None
    latency: QuantileObjective | None = None
    error_ratio: float | None = None
    memory_ratio: float | None = None
    """The target for the working set of the largest pod, as a share of its memory limit."""


@dataclass(frozen=True, slots=True)
class Schedule:
    """Replica bounds that apply between two times of day. If the end is not after the start, it is on the next day."""

    name: str
    """The name that appears in messages."""
    days: tuple[int, ...]
    """The weekdays on which the window starts. Monday is 0."""
    start_minute: int
    """The first minute of the window, from 0 to 1439."""
    end_minute: int
    """The first minute after the window, from 0 to 1440."""
    time_zone: str
    min: int | None = None
    """If this or `max` is None, the regular bound applies."""
    max: int | None = None


@dataclass(frozen=True, slots=True)
class Fallback:
    """Run at least `replicas` pods after `failure_threshold` consecutive observations without load metrics."""

    failure_threshold: int
    replicas: int


class RunningJobs(StrEnum):
    """How the broker reports the jobs that workers have taken and not yet finished."""

    UNKNOWN = "Unknown"
    SEPARATE = "Separate"
    """They have their own signal."""
    INCLUDED = "Included"
    """They are part of the external demand."""


class PodMetrics(StrEnum):
    """What the spec implies about the runs that the pods of a queue worker export."""

    OPTIONAL = "Optional"
    """They are used if they exist."""
    REQUIRED = "Required"
    """Their absence is a failure, for which the queue cannot make up."""
    IGNORED = "Ignored"
    """They come from a gate that the jobs do not pass through."""


@dataclass(frozen=True, slots=True)
class QueuePolicy:
    """The queue from which the pods take their jobs."""

    running: RunningJobs = RunningJobs.UNKNOWN
    pod_metrics: PodMetrics = PodMetrics.OPTIONAL
    idles: bool = False
    """The regular minimum is zero. `ReplicaPolicy.min` does not show that while a schedule replaces it."""
    counts_reserved: bool = False
    """The running jobs include those that a worker only holds, such as tasks with a countdown."""


@dataclass(frozen=True, slots=True)
class SleepPolicy:
    """A service that has no pods while it gets no requests."""

    idle_seconds: int
    drain_seconds: int = 0
    """How long the user's load balancer takes to follow a change of pods."""


@dataclass(frozen=True, slots=True)
class JobPolicy:
    """What the user declares about jobs whose pod terminates."""

    finish_on_sigterm: bool = False
    max_seconds: int | None = None


@dataclass(frozen=True)
class ReplicaPolicy:
    """The policy for replicas.

    `manual` is `spec.replicas`. Outside Auto mode, it is applied as is. In Auto mode, scaling restarts from it when it
    changes.
    """

    mode: Mode = Mode.AUTO
    min: int = 1
    max: int = 10
    manual: int = 1
    behavior: Behavior | None = None
    schedules: tuple[Schedule, ...] = ()
    fallback: Fallback | None = None
    external_target: float | None = None
    """The external demand that one replica handles; None if no external demand is configured."""
    queue: QueuePolicy | None = None
    """Set with `external_target`. Without it, as in older decision records, external demand only scales out."""
    sleep: SleepPolicy | None = None
    """Set if the regular minimum is zero, and the service gets its work through a gate."""
    assumed_max: int | None = None
    """The default maximum, if the user has adopted a workload without stating any."""


@dataclass(frozen=True)
class WorkerPolicy:
    """The policy for workers, the concurrency limit per pod."""

    mode: Mode = Mode.AUTO
    min: int = 1
    max: int = USUAL_WORKERS
    initial: int | None = None

    @property
    def usual_max(self) -> int:
        """The maximum while pods can be added. Only the default has a reserve above it."""
        return max(USUAL_WORKERS, self.min, self.initial or 0) if self.max == LIVE_WORKERS else self.max


@dataclass(frozen=True, slots=True)
class Range:
    """The bounds and the initial value of a setting. In Off mode, `initial` is the value that pods receive."""

    min: int
    max: int
    initial: int | None = None

    def clamped(self, value: int) -> int:
        """Return the value clamped to this range."""
        return min(max(value, self.min), self.max)

    def start(self, otherwise: int) -> int:
        """Return `initial`, or the clamped default if it is not set."""
        return self.clamped(otherwise) if self.initial is None else self.initial


@dataclass(frozen=True)
class CachePolicy:
    """The policy for each pod's cache size and TTL. A value without a range is never sent to the pods."""

    mode: Mode = Mode.AUTO
    max_bytes: Range | None = None
    ttl_seconds: Range | None = None
    in_sidecar: bool = False
    """The cache is in the gate's container, so it neither uses nor frees the memory of the agent's."""


@dataclass(frozen=True)
class BreakerPolicy:
    """The policy for the circuit breaker. A value without a range is never sent to the pods."""

    mode: Mode = Mode.AUTO
    failure_rate_threshold_percent: Range | None = None
    wait_duration_in_open_state_seconds: Range | None = None
    in_sidecar: bool = False
    """The breaker is the gate's, which holds calls or lets the agent fall back. Any other breaker rejects calls."""


@dataclass(frozen=True)
class Policy:
    """The parts of the resource that `decide` uses."""

    interval_seconds: int = 15
    window_seconds: int = 120
    objectives: Objectives = Objectives()
    replicas: ReplicaPolicy = ReplicaPolicy()
    workers: WorkerPolicy = WorkerPolicy()
    cache: CachePolicy = CachePolicy()
    breaker: BreakerPolicy = BreakerPolicy()
    state_in_memory: bool = False
    """Pods hold state that is lost when they terminate, so automatic scale-in is disabled."""
    replaces_leaking_pods: bool = False
    paused_scale_in: bool = False
    """No setting changes toward less capacity, except to protect memory."""
    paused_scale_out: bool = False
    """No setting changes toward more capacity. `paused: true` sets both flags."""
    jobs: JobPolicy = JobPolicy()
    counts_runs: bool = True
    """Whether the pods must export a count of completed runs in addition to the runs in flight."""
    unconfirmed: tuple[SettingName, ...] = ()
    """Settings that the workload may not have. They get their first value once a pod exports a metric about them."""
    has_short_queue: bool = False
    """Whether the user has made the gate's queue shorter than its default."""

    @property
    def modes(self) -> dict[SettingName, Mode]:
        """The mode of each setting."""
        return {
            SettingName.REPLICAS: self.replicas.mode,
            SettingName.WORKERS: self.workers.mode,
            SettingName.CACHE: self.cache.mode,
            SettingName.CIRCUIT_BREAKER: self.breaker.mode,
        }
