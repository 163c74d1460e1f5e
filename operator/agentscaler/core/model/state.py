"""What the operator remembers about one object from one decision to the next.

Start with `ControllerState`, near the end of this file. The classes before it are its parts. Most parts belong to one
*estimator*, a function that learns one fact about the service from its metrics. The docstring of each part names the
module that explains it. All parts are plain values, so that they can be stored in the object's status.

Fields that end in `_at`, `_since` or `_until`, and those named `at`, are Unix times in seconds. A *decayed sum* is
multiplied by a factor below 1 before each addition, so that old samples lose their weight.

Terms:

- A *pass* is one round of the operator's loop for one service: it reads the metrics and makes a decision.
- A *concurrency ceiling* is the number of concurrent runs above which a pod only gets slower.
- The *trusted runs* are the number of concurrent runs that one pod is known or assumed to serve at full speed.
- A *level* is a range of concurrent runs in one pod, named by its upper end. For example, level 8 covers 7 and 8 runs.
- A *cohort* is a group of runs that started at about the same time. Comparing their durations shows whether fuller pods
  are slower.
- The *cohort counters* are metrics of the gate and the client libraries. They record how long runs took at each
  concurrency, from which the operator measures how many runs a pod can serve.
- The *horizon* is the fixed time after the start of a run at which the pod adds that run to its cohort counters. The
  operator lengthens it for a service with long runs.
- A *slot* is one worker of one pod, and holds one run. 15 pods with 8 workers each have 120 slots.
- The *version* of the pods stands for their pod template and their resource limits. A release changes it.
- A *quick* run is one that takes a tiny part of the horizon, such as a cache hit.
- *Upstream* is the model provider.
"""

from __future__ import annotations

from dataclasses import dataclass

from agentscaler.core.model.cohort import Cohort, Level
from agentscaler.core.model.experiment import UNTESTED, Experiment, Miss
from agentscaler.core.model.leak import NO_CLIMB, Climb, Leak, Replacement
from agentscaler.core.model.open_calls import NO_CALLS, Knee
from agentscaler.core.model.own_metrics import NO_PEAK, NOTHING_SERVED, Peak, ScrapeTimeouts, ServedLoad
from agentscaler.core.model.settings import Breaker, Cache, Settings
from agentscaler.core.model.usage import UNMEASURED, Usage
from agentscaler.core.model.values import replace

RECENT_SECONDS = 900.0
"""The time for which an event counts as recent. Many rules share it.

It is longer than the window of any signal, so the event has then left the metrics. A condition that lasts longer is
taken to be the normal state, such as a provider that fails a part of its calls.
"""

LONG_TERM_SECONDS = 3600.0
"""The approximate time over which long-term sums decay, such as the error budget and the memory model.

A longer time would average out more noise, and a shorter one would follow a changed service sooner.
"""


@dataclass(frozen=True, slots=True)
class Change:
    """One applied change of the replica count."""

    at: float
    amount: int
    """The number of pods that were added. It is negative for a scale-in."""


@dataclass(frozen=True, slots=True)
class Sample:
    """A value with its timestamp. The field that holds a sample says what both mean."""

    at: float
    value: float


@dataclass(frozen=True, slots=True)
class Moments:
    """The sums of samples (x, y) that a least-squares line needs. Statistics calls them *moments*.

    The sums decay. They give the line and its uncertainty, so the samples themselves need not be stored.
    """

    n: float = 0.0
    """The number of samples."""
    x: float = 0.0
    """The sum of x."""
    y: float = 0.0
    """The sum of y."""
    xx: float = 0.0
    """The sum of x * x."""
    xy: float = 0.0
    """The sum of x * y."""
    yy: float = 0.0
    """The sum of y * y."""


@dataclass(frozen=True, slots=True)
class Lateness:
    """How many runs waited longer than the queue-wait target, as sums that decay over about a day.

    See `estimators.slo.lateness`.
    """

    runs: float = 0.0
    """All runs."""
    late: float = 0.0
    """The runs that waited too long."""
    seconds: float = 0.0
    """The time in which these runs were counted."""
    episodes: float = 0.0
    """The number of separate times at which more runs were late than the objective allows."""
    late_at: float = 0.0
    """When too many runs were last late."""


@dataclass(frozen=True, slots=True)
class Ended:
    """How many runs have ended and failed, as sums that decay over about an hour.

    See `estimators.slo.error_budget`.
    """

    runs: float = 0.0
    """All runs that have ended, including those that failed."""
    failed: float = 0.0
    """The runs that failed."""
    usual_seconds: Sample | None = None
    """The mean run time before a bottleneck that all pods share, such as a database, made runs slow. It is kept while
    those slow runs still distort the measured mean.
    """


@dataclass(frozen=True)
class Work:
    """The load of the whole service at one scrape, in runs. Each run occupies one worker.

    See `estimators.demand.load`.
    """

    running: float
    """The runs that have a worker."""
    queued: float
    """The runs that wait for a worker. They include recently rejected runs, because clients retry those."""
    sustained_load: float
    """The load that is expected to last: the mean of the last scrapes, or a higher value after a significant jump. It
    excludes the long queue of a `surge`, which is gone once new pods have worked it off.
    """
    forecast_load: float
    """The load that is forecast for the time when new pods are ready. It exceeds `sustained_load` only during a surge
    and while the runs of the surge last."""
    surge: bool
    """Whether there is a *surge*: the queue takes longer to drain than the queue-wait objective allows."""
    certain: bool
    """Whether all of the load was reported. If not, the values are lower bounds, which justify only a scale-out."""
    at: float = 0.0
    """The time of the scrape."""
    pods: float = 1.0
    """The number of pods that reported these runs."""
    busiest: float = 0.0
    """Runs in flight in the busiest pod, or 0 if that is unknown."""
    jumped: bool = False
    """Whether the arrivals have suddenly risen. `sustained_load` is then the load that they will cause."""

    @property
    def load(self) -> float:
        """The running and queued runs."""
        return self.running + self.queued


@dataclass(frozen=True, slots=True)
class MemoryResponse:
    """How strongly a pod's memory follows its runs from one scrape to the next.

    If runs start and end while memory stays the same, fewer workers would free no memory. The ratio of `byte_squares`
    to `run_squares` shows that. See `estimators.memory.response`.
    """

    samples: float = 0.0
    """The decayed number of changes that have been measured."""
    run_squares: float = 0.0
    """The decayed sum of the squared changes in the runs of the busiest pod."""
    byte_squares: float = 0.0
    """The decayed sum of the squared changes in the memory of the largest pod."""
    last: tuple[float, float, float] | None = None
    """The previous sample: its time, the runs of the busiest pod, and the bytes of the largest one."""
    peak_runs: float = 0.0
    """The highest recent concurrency of any pod."""
    collected_at: float = 0.0
    """When memory last fell steeply without a fall in concurrency, as in a garbage collection."""


@dataclass(frozen=True)
class Startup:
    """How long pods take to start. See `estimators.startup`."""

    seconds: float = 30.0
    """The time from a pod's creation until it is ready. The estimate moves slowly and errs high."""
    seen_at: float = 0.0
    """When the newest pod that has been counted became ready."""


@dataclass(frozen=True)
class Footprint:
    """The memory model of a pod: a straight line, with a base plus an amount per run.

    See `estimators.memory.footprint`.
    """

    moments: Moments = Moments()
    """The samples to which the line is fitted: x is the runs per pod, and y the bytes per pod without its cache."""
    run_bytes: float = 0.0
    """The last estimate of the memory per run, used while the load is too steady to measure it; 0 if unknown."""
    excess_bytes: float = 0.0
    """How far the largest pod has been above the line, for example during one large run. It decays slowly."""
    response: MemoryResponse = MemoryResponse()
    """A second measure of the memory per run, which shows when the line is misleading."""


@dataclass(frozen=True)
class PodLimit:
    """The cap on workers that OOM kills have caused. See `estimators.memory.kills`."""

    max_workers: float = 1000.0
    """The cap. Kills lower it by a share, and completed runs raise it again. The default stands for no cap."""
    kill_budget_runs: float = 0.0
    """The runs that OOM kills may still abort before the cap is lowered. A rare kill thus costs no workers."""
    killed_at: float = 0.0
    """The time of the last kill that has been counted; 0 if there was none."""
    cut_at: float = 0.0
    """The time of the last kill that lowered the cap; 0 if none did."""
    version: str = ""
    """The version of the pods at the kill that lowered the cap."""


@dataclass(frozen=True, slots=True)
class Point:
    """One point of the curve that `explain` shows: the recent runs that started at one level of concurrency."""

    concurrency: int
    """One of `cohort.LEVELS`."""
    runs: float
    """The decayed number of runs."""
    log_slowdown: float
    """The mean logarithm of their duration, relative to runs that started at the same time below the ceiling."""


@dataclass(frozen=True, slots=True)
class Curve:
    """The evidence on how the duration of a run depends on the concurrency in its pod.

    The *ceiling* is the concurrency above which runs only get slower. See `estimators.concurrency.curve`.
    """

    scores: tuple[float, ...] = ()
    """For each of `cohort.LEVELS`, the log likelihood that it is the ceiling, relative to the likeliest level. The last
    level stands for no ceiling. The tuple is empty before the first cohort."""
    squares: float = 3.0
    """The decayed sum of the squared residuals of the log durations."""
    freedom: float = 3.0
    """The degrees of freedom of that sum. `squares / freedom` is the variance of a log duration, which starts at 1."""
    points: tuple[Point, ...] = ()
    """The curve as `explain` shows it. It does not affect scaling."""


@dataclass(frozen=True)
class Utilization:
    """How busy a resource is that the runs of a pod share, such as its CPU limit or its event loop.

    One measurement averages several passes. See `estimators.concurrency.utilization`.
    """

    weight: float = 0.0
    """The share of the current measurement that is done, from 0 to 1."""
    runs: float = 0.0
    """The weighted sum of the runs per pod in the current measurement."""
    busy: float = 0.0
    """The weighted sum of the utilization in the current measurement. A utilization of 1 is a full resource."""
    lowest: float | None = None
    """The utilization that runs do not cause: about the lowest one that has been measured."""
    blamed: tuple[float, float] | None = None
    """The runs per pod and the utilization at the time when pods were added to relieve this resource. They are kept
    until the effect of those pods is known, which shows whether the runs were really the cause.
    """
    full_at: float | None = None
    """The runs per pod that would use all of the resource; None unless that is within reach."""


@dataclass(frozen=True)
class Capacity:
    """How many concurrent runs a pod can serve at full speed.

    The ceilings bound that number from above, and the proven concurrency from below. See
    `estimators.concurrency.capacity`.
    """

    image: str = ""
    """The image of the agent that this was learned for."""
    proven_concurrency: float = 0.0
    """The highest concurrency that has been shown to be harmless; 0 before the first observation of the load."""
    proof: tuple[float, ...] = ()
    """For each of `cohort.LEVELS`, the evidence that runs above it are no slower, as a log likelihood ratio. A positive
    value speaks for that, and a negative one against it.
    """
    assumed_concurrency: float | None = None
    """The concurrency that is trusted without proof; None for the default."""
    doubted_at: float = 0.0
    """Unused. It remains a key of the stored state and of decision records."""
    mixed_until: float = 0.0
    """After a release, the time until which cohorts may contain runs of the previous version, and are ignored. It stays
    set afterwards, and is 0 unless a release has replaced pods whose capacity had been measured.
    """
    ceiling: int | None = None
    """The concurrency ceiling that the run durations in `curve` and `long_curve` show; None if they show none."""
    curve: Curve = Curve()
    """How the duration of all runs depends on concurrency."""
    long_curve: Curve = Curve()
    """The same without the quick runs, which can hide a ceiling. It is empty until there have been quick runs."""
    knee: Knee = NO_CALLS
    """What the open provider calls show about the ceiling. Their number stops rising with the runs at that point."""
    pause: Sample | None = None
    """When the operator last stopped trying a higher concurrency (`at`), and for how many seconds (`value`)."""
    accepted: Sample | None = None
    """When a gate last reported that its agent refuses runs (`at`), and above how many concurrent runs (`value`)."""
    accepted_seconds: float = 0.0
    """For how long `accepted` stays valid after its last report."""
    cpu: Utilization = Utilization()
    """How much of its CPU limit a pod uses."""
    probes: Utilization = Utilization()
    """How many of a pod's readiness probes are slow, which shows a blocked event loop."""
    has_cohort_counters: bool | None = None
    """Whether the pods export the cohort counters, as gates and client libraries do; None until that is known."""
    horizon_seconds: int | None = None
    """The horizon that the pods should use; None for their default."""
    version: str = ""
    """The `Target.version` that this was learned for. Older operators stored only the image."""


@dataclass(frozen=True, slots=True)
class LatencyLimit:
    """The state that older operators stored for the latency objective. `Experiment` takes it over in the first pass."""

    concurrency: float
    """The mean runs per pod to which such an operator limited the service."""
    at: float = 0.0


@dataclass(frozen=True)
class Backlog:
    """The test of whether more pods help a service whose runs have become slow and pile up, which is a *backlog*.

    More pods do not help if all pods share the bottleneck, such as a database. The operator therefore adds pods, and
    checks whether the *goodput*, the number of successful runs per second, rises. It may also set a *limit* on the
    concurrent runs of all pods together, to relieve that bottleneck. See `estimators.concurrency.bottleneck`.
    """

    at: float
    """When the current wait began. The operator waits for a first measurement, for the effect of added pods or of the
    limit, or for its next attempt."""
    load: float
    """The load at which the backlog began."""
    usual_errors: float
    """The share of runs that failed before the backlog."""
    pods: float = 0.0
    """The pods at the last measurement; 0 before the first one."""
    goodput: float = 0.0
    """The goodput at the last measurement, which added pods have to exceed."""
    is_shared: bool = False
    """Whether more pods than `pods` were seen to complete no more runs."""
    running: float = 0.0
    """The runs in flight at the last measurement."""
    usual_seconds: float = 0.0
    """The mean run time before the backlog; 0 if it is unknown, or if a limit that followed from it cost throughput."""
    usual_pods: float = 0.0
    """The pods before the backlog."""
    usual_goodput: float = 0.0
    """The goodput that a lower concurrency achieved; 0 if that is unknown."""
    limit: float = 0.0
    """The most concurrent runs in all pods together; 0 without a limit."""
    workers: int = 0
    """The workers per pod before the limit, which return when it ends; 0 if there was no limit."""
    patience_seconds: float = 0.0
    """How long clients waited when runs began to time out; 0 if none has."""


@dataclass(frozen=True)
class Routing:
    """What is known about how the load balancer spreads runs. See `estimators.demand.routing`."""

    stranded_share: float = 0.0
    """How often a queue grew in the recent scrapes that showed a full pod next to idle workers, from 0 to 1. A high
    share means that each pod has its own queue."""
    stuck: Sample | None = None
    """Since when there has been a long queue next to idle pods, and its length at that time; None if there is none."""
    uneven: bool = False
    """Whether that queue has lasted too long to be chance. More pods would then get no traffic."""
    scraped_at: float = 0.0
    """The time of the last scrape that has been counted, so that none counts twice."""


@dataclass(frozen=True)
class InitialValues:
    """The values with which the spec lets the cache and the circuit breaker start."""

    cache: Cache
    breaker: Breaker


@dataclass(frozen=True)
class ControllerState:
    """The state carried from one decision to the next. It is stored in status, except for `TRANSIENT_FIELDS`.

    Field names are stored too, so renaming one needs an entry in `stored.state_layout.RELEASED_KEYS`.
    """

    settings: Settings | None = None
    """The settings of the last decision; None before the first one."""
    decided_at: float = 0.0
    """The time of the last decision; 0 before the first one."""
    tuned_at: float = 0.0
    """When workers were last added or the cache was changed. The pods take a while to show the effect."""
    changes: tuple[Change, ...] = ()
    """The replica changes of the last half hour, oldest first."""
    startup: Startup = Startup()
    footprint: Footprint = Footprint()
    lateness: Lateness = Lateness()
    pod_limit: PodLimit = PodLimit()
    leak: Leak | None = None
    """The memory leak that the pods are believed to have; None if there is none."""
    replacement: Replacement | None = None
    """The replacement of leaking pods that is in progress; None if there is none."""
    usage: Usage = UNMEASURED
    capacity: Capacity = Capacity()
    peak: Peak = NO_PEAK
    served: ServedLoad = NOTHING_SERVED
    scrape_timeouts: ScrapeTimeouts | None = None
    """The current episode of scrapes that time out; None if there is none."""
    latency_limit: LatencyLimit | None = None
    misses: tuple[Miss, ...] = ()
    """The objectives that are missed, with at most one entry for each."""
    experiment: Experiment = UNTESTED
    backlog: Backlog | None = None
    """The test for a shared bottleneck; None while the service keeps up."""
    routing: Routing = Routing()
    ended: Ended = Ended()
    cut_budget_runs: float = 0.0
    """The *cut budget*: the runs that scale-in may interrupt. Completed runs add to it, and removed pods spend it."""

    manual_replicas: int | None = None
    """The last processed `spec.replicas`. When that field changes, scaling restarts once from the new count."""
    manual_takes_precedence: bool = False
    """Whether the user wrote `spec.replicas` for a mode other than Auto, so that it is applied as is. The API server's
    default and a value left over from Auto mode do not count, so switching the mode keeps the current pods."""
    pending_replica_request: int | None = None
    """A lower replica count that the user has requested for pods that keep state in memory, and that the load has not
    allowed yet.
    """
    stopped: bool = False
    """Whether the Deployment was scaled to zero by hand. It stays there until the user sets another count."""
    initial: InitialValues | None = None
    """The last processed initial values. When one changes, tuning restarts once from it."""
    reporting_image: str | None = None
    """For pods that take jobs from a message broker, the image with which they have exported their runs; None if they
    never have. If pods with this image stop exporting runs, their metrics count as missing.
    """

    known_since: float | None = None
    """Since when the load has been known without interruption; None if it is not known now."""
    partial_since: float | None = None
    """Since when only a part of the load has been known; None if that is not the case now."""
    recalled_since: float | None = None
    """After a restart, the time since which the replayed metrics from Prometheus show the load without a gap. A rate
    over several minutes is reliable only if the metrics are at least that old. It is None after the next gap.
    """
    blind_observations: int = 0
    """The number of consecutive observations without even a lower bound of the load."""
    upstream_bad_since: float | None = None
    """Since when the provider has been failing; None if it is not known to fail."""
    upstream_calm_since: float | None = None
    """Since when the provider has been seen to be healthy; None if it fails, or if its health is unknown."""
    replicas_before_outage: int = 0
    """The replicas that the load needed before a failing provider began to distort it; 0 without an outage."""

    work: tuple[Work, ...] = ()
    """The load at the scrapes of about the last minute, oldest first."""
    slot_history: tuple[Sample, ...] = ()
    """The history of the worker slots that the load needed, for the stabilization windows. Each sample applies until
    the time of the next one."""
    replica_history: tuple[Sample, ...] = ()
    """The same history for needs that are counted in replicas. They come from external demand, the objectives, hanging
    calls, a changed `spec.replicas`, or the count that the operator found when it started."""
    called_at: float = 0.0
    """When a call to the provider last completed."""
    crashed_at: float = 0.0
    """When a pod was last seen down because its agent had crashed."""
    grown: Sample | None = None
    """Since when pods have used more memory than their runs explain, and the bytes per run (0 until confirmed)."""
    climb: Climb = NO_CLIMB
    """The history of the largest pod's memory, in which a leak would show."""
    starting_pods: tuple[str, ...] = ()
    """Names of the pods that had never been ready at the last decision."""
    cohort: Cohort | None = None
    """The runs that are being gathered for the next update of `capacity`."""
    recent_runs: tuple[Level, ...] = ()
    """The runs of the last few cohorts, without the quick ones, as decayed sums."""


TRANSIENT_FIELDS = (
    "known_since",
    "recalled_since",
    "work",
    "slot_history",
    "replica_history",
    "called_at",
    "crashed_at",
    "grown",
    "climb",
    "starting_pods",
    "cohort",
    "recent_runs",
)
"""The *transient* fields, which are not stored. After a restart, they are rebuilt from Prometheus or start empty."""


def with_transient_fields(state: ControllerState, source: ControllerState) -> ControllerState:
    """Return `state` with the transient fields of `source`."""
    return replace(state, **{name: getattr(source, name) for name in TRANSIENT_FIELDS})
