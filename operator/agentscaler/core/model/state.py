"""The state that `decide` carries between passes for one object, as plain values that can be serialized."""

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

RECENT_SECONDS, LASTING_SECONDS = 900.0, 3600.0
"""The horizon of recent events, and the approximate time over which long-term sums decay. A partial provider failure
counts as normal after the first. Failed runs are weighed against the error budget of the second."""


@dataclass(frozen=True, slots=True)
class Change:
    """One applied change of the replica count. The amount is positive for a scale-out."""

    at: float
    amount: int


@dataclass(frozen=True, slots=True)
class Sample:
    """A value with its timestamp."""

    at: float
    value: float


@dataclass(frozen=True, slots=True)
class Moments:
    """Exponentially decayed sums of pairs (x, y), from which a regression line and its variance follow."""

    n: float = 0.0
    x: float = 0.0
    y: float = 0.0
    xx: float = 0.0
    xy: float = 0.0
    yy: float = 0.0


@dataclass(frozen=True, slots=True)
class Lateness:
    """Started runs, and those that missed the queue-wait target, as sums that decay over about a day."""

    runs: float = 0.0
    late: float = 0.0
    seconds: float = 0.0
    episodes: float = 0.0
    """The number of separate times at which too many runs were late."""
    late_at: float = 0.0
    """When that was last the case."""


@dataclass(frozen=True, slots=True)
class Ended:
    """Completed runs, and those that failed, as sums that decay over about an hour."""

    runs: float = 0.0
    failed: float = 0.0
    usual_seconds: Sample | None = None
    """The run time before a shared bottleneck, while its slow runs still distort the mean."""


@dataclass(frozen=True)
class Work:
    """The load at one scrape, in runs. Each run occupies one worker."""

    running: float
    queued: float
    lasting: float
    """The sustained load: the mean of the last scrapes, or a significant jump above it. It excludes the backlog of a
    surge, which new pods clear."""
    ahead: float
    """The load expected when new pods are ready. It exceeds `lasting` only during a surge and while its runs last."""
    surge: bool
    """Whether the queue takes longer to drain than the queue-wait objective allows."""
    certain: bool
    """False if part of the load was not reported. The values are then lower bounds, and only justify scale-out."""
    at: float = 0.0
    pods: float = 1.0
    """The pods that reported these runs."""
    busiest: float = 0.0
    """Runs in flight in the busiest pod, or 0 if that is unknown."""
    jumped: bool = False
    """Whether arrivals have jumped. `lasting` is then the load that they will cause."""

    @property
    def load(self) -> float:
        """The running and queued runs."""
        return self.running + self.queued


@dataclass(frozen=True, slots=True)
class MemoryResponse:
    """How far the highest memory use moves between scrapes when the highest concurrency does, as decayed sums."""

    samples: float = 0.0
    run_squares: float = 0.0
    byte_squares: float = 0.0
    last: tuple[float, float, float] | None = None
    """The previous sample: its time, the runs of the busiest pod, and the bytes of the largest one."""
    peak_runs: float = 0.0
    """The highest recent concurrency of any pod."""
    collected_at: float = 0.0
    """When memory last fell steeply without a fall in concurrency, as in a garbage collection."""


@dataclass(frozen=True)
class Startup:
    """How long pods take to start."""

    seconds: float = 30.0
    """Time from a pod's creation until it is ready. The estimate moves slowly and errs high."""
    seen_at: float = 0.0
    """Ready time of the newest pod that has been counted."""


@dataclass(frozen=True)
class Footprint:
    """The memory that a pod uses."""

    moments: Moments = Moments()
    """x: runs in flight per pod, y: bytes per pod without its cache."""
    run_bytes: float = 0.0
    """The last estimate of the memory per run, used while the load is too steady to measure it; 0 if unknown."""
    excess_bytes: float = 0.0
    """The tail: a slowly decaying maximum of how far the largest pod was above the memory line."""
    response: MemoryResponse = MemoryResponse()


@dataclass(frozen=True)
class PodLimit:
    """The worker cap that OOM kills have caused."""

    most_workers: float = 1000.0
    """The cap. Each kill lowers it by a share, and completed runs raise it again."""
    may_lose: float = 0.0
    """The kill budget: the runs that OOM kills may still cost before the cap is lowered."""
    killed_at: float = 0.0
    cut_at: float = 0.0
    """`killed_at` is the time of the last counted kill, and `cut_at` that of the last kill that lowered the cap."""
    version: str = ""
    """The version of the pods at that kill."""


@dataclass(frozen=True, slots=True)
class Point:
    """The recent runs that met one level of concurrency."""

    concurrency: int
    runs: float
    log_slowdown: float
    """The mean logarithm of their duration, relative to a run of the same moment below the ceiling."""


@dataclass(frozen=True, slots=True)
class Curve:
    """The evidence on how the duration of a run depends on concurrency."""

    scores: tuple[float, ...] = ()
    """The score of each candidate ceiling in `LEVELS`; empty before the first cohort."""
    squares: float = 3.0
    freedom: float = 3.0
    """The decayed squared residuals and their degrees of freedom. Their ratio is the variance of a log duration."""
    points: tuple[Point, ...] = ()
    """The curve as `explain` shows it. It does not affect scaling."""


@dataclass(frozen=True)
class Utilization:
    """How busy a resource is that the runs of a pod share, such as its CPU limit or its event loop."""

    weight: float = 0.0
    runs: float = 0.0
    busy: float = 0.0
    """The measurement in progress: the share that is done, and the weighted sums of runs per pod and utilization."""
    lowest: float | None = None
    """The utilization that runs do not cause: about the lowest one that has been measured."""
    blamed: tuple[float, float] | None = None
    """The runs per pod and the utilization for which pods were added, until the effect of those pods is known."""
    full_at: float | None = None
    """The runs per pod that would use all of the resource; None unless that is within reach."""


@dataclass(frozen=True)
class Capacity:
    """How many concurrent runs a pod can serve at full speed."""

    image: str = ""
    """The image of the agent that this was learned for."""
    proven_concurrency: float = 0.0
    """The highest concurrency that has been shown to be harmless; 0 before the first observation of the load."""
    proof: tuple[float, ...] = ()
    """For each of `LEVELS`, the evidence that runs above it are no slower."""
    assumed_concurrency: float | None = None
    """The concurrency that is trusted without proof; None for the default."""
    doubted_at: float = 0.0
    """Unused. It remains a key of the stored state and of decision records."""
    mixed_until: float = 0.0
    """Cohorts that start earlier contain runs of the previous image; 0 if nothing was learned about one."""
    ceiling: int | None = None
    """The concurrency above which a pod only gets slower, according to the curves."""
    curve: Curve = Curve()
    long_curve: Curve = Curve()
    """The curve without the quick runs. It is empty until there have been some."""
    knee: Knee = NO_CALLS
    pause: Sample | None = None
    """When the exploration of a higher concurrency last stopped, and for how many seconds."""
    accepted: Sample | None = None
    """When a gate last reported that its agent refuses runs, and above which concurrency."""
    accepted_seconds: float = 0.0
    """How long that report holds."""
    cpu: Utilization = Utilization()
    probes: Utilization = Utilization()
    counted: bool | None = None
    """Whether the pods export the cohort counters; None until that is known."""
    horizon_seconds: int | None = None
    """The horizon with which the pods count cohorts; None for their default."""
    version: str = ""
    """The version that this was learned for. Earlier operators stored only the image."""


@dataclass(frozen=True, slots=True)
class LatencyLimit:
    """The mean concurrency that an earlier version found for the latency objective. `Experiment` takes it over."""

    concurrency: float
    at: float = 0.0


@dataclass(frozen=True)
class Backlog:
    """The throughput of a service that does not keep up."""

    at: float
    """The start of the current wait: for a first measurement, for the effect of added pods or of the limit, or for the
    next attempt."""
    load: float
    usual_errors: float
    """The load at which the backlog began, and the share of runs that failed before it."""
    pods: float = 0.0
    """The pods at the last measurement; 0 before the first one."""
    goodput: float = 0.0
    """The successful runs per second to compare with."""
    is_shared: bool = False
    """Whether more pods than `pods` were seen to complete no more runs."""
    running: float = 0.0
    """The runs in flight at the last measurement."""
    usual_seconds: float = 0.0
    """The mean run time before the backlog; 0 if it is unknown, or if a limit that followed from it cost throughput."""
    usual_pods: float = 0.0
    """The pods before the backlog."""
    usual_goodput: float = 0.0
    """The successful runs per second that a lower concurrency achieved; 0 if that is unknown."""
    limit: float = 0.0
    """The most concurrent runs in all pods together; 0 without a limit."""
    workers: int = 0
    """The workers before the limit. They return when it ends."""
    patience_seconds: float = 0.0
    """How long clients waited when runs began to time out; 0 if none has."""


@dataclass(frozen=True)
class Routing:
    """What is known about how the load balancer spreads runs."""

    stranded_share: float = 0.0
    """Of recent scrapes with a full pod next to idle workers, the share in which a queue grew."""
    stuck: Sample | None = None
    """Since when a long queue has stood next to idle pods, and its length at that time."""
    uneven: bool = False
    """Whether that has lasted too long to be chance."""
    scraped_at: float = 0.0


@dataclass(frozen=True)
class InitialValues:
    """The values from which the spec lets tuning start."""

    cache: Cache
    breaker: Breaker


@dataclass(frozen=True)
class ControllerState:
    """The state carried from one decision to the next. It is stored in status, except for `TRANSIENT_FIELDS`.

    Field names are stored too, so renaming one needs its released key in `stored/state_layout.py`.
    """

    settings: Settings | None = None
    """The settings of the last decision; None before the first one."""
    decided_at: float = 0.0
    tuned_at: float = 0.0
    """When workers were last added or the cache was changed. The pods take a while to show the effect."""
    changes: tuple[Change, ...] = ()
    startup: Startup = Startup()
    footprint: Footprint = Footprint()
    lateness: Lateness = Lateness()
    pod_limit: PodLimit = PodLimit()
    leak: Leak | None = None
    replacement: Replacement | None = None
    usage: Usage = UNMEASURED
    capacity: Capacity = Capacity()
    peak: Peak = NO_PEAK
    served: ServedLoad = NOTHING_SERVED
    scrape_timeouts: ScrapeTimeouts | None = None
    latency_limit: LatencyLimit | None = None
    misses: tuple[Miss, ...] = ()
    experiment: Experiment = UNTESTED
    backlog: Backlog | None = None
    routing: Routing = Routing()
    ended: Ended = Ended()
    cut_tokens: float = 0.0
    """The number of runs that scale-in may currently interrupt."""

    manual_replicas: int | None = None
    """The last processed `spec.replicas`. When that field changes, scaling restarts once from the new count."""
    manual_takes_precedence: bool = False
    """Whether the user wrote `spec.replicas` for a mode other than Auto, so that it is applied as is. The API server's
    default and a value left over from Auto mode do not count, so switching the mode keeps the current pods."""
    open_order: int | None = None
    """A lower replica count that the user requested for stateful pods, and that the load has not allowed yet."""
    stopped: bool = False
    """Whether the Deployment was scaled to zero by hand. It stays there until the user sets another count."""
    initial: InitialValues | None = None
    """The last processed initial values. When one changes, tuning restarts once from it."""
    reporting_image: str | None = None
    """The image of a queue worker whose pods have exported their runs; None if they never have."""

    known_since: float | None = None
    partial_since: float | None = None
    """Since when the load has been known without interruption (`known_since`), or only in part; otherwise None."""
    recalled_since: float | None = None
    """Since when Prometheus had data at the last restart, which shows that rates cover their full window. It is None
    after the next gap."""
    blind_observations: int = 0
    """The number of consecutive observations without even a lower bound of the load."""
    upstream_bad_since: float | None = None
    upstream_calm_since: float | None = None
    """Since when the provider has been failing (`upstream_bad_since`), or has been seen healthy; otherwise None."""
    replicas_before_outage: int = 0
    """The replicas that the load needed before a failing provider began to distort it; 0 without an outage."""

    work: tuple[Work, ...] = ()
    peaks: tuple[Sample, ...] = ()
    """The worker slots that the load needed. Each sample applies until the time of the next one."""
    needs: tuple[Sample, ...] = ()
    """Replica counts that are stabilized like `peaks`. They come from external demand, the objectives, hanging
    calls, a changed `spec.replicas`, or the count found at startup."""
    called_at: float = 0.0
    """When a call to the provider last completed."""
    crashed_at: float = 0.0
    """When a pod was last seen down because its agent had crashed."""
    grown: Sample | None = None
    """Since when pods have used more memory than their runs explain, and the bytes per run (0 until confirmed)."""
    climb: Climb = NO_CLIMB
    starting_pods: tuple[str, ...] = ()
    """Names of the pods that had never been ready at the last decision."""
    cohort: Cohort | None = None
    """The cohort that is being gathered."""
    recent_runs: tuple[Level, ...] = ()
    """The runs of the last few cohorts, without the quick ones, as decayed sums."""


TRANSIENT_FIELDS = (
    "known_since",
    "recalled_since",
    "work",
    "peaks",
    "needs",
    "called_at",
    "crashed_at",
    "grown",
    "climb",
    "starting_pods",
    "cohort",
    "recent_runs",
)
"""The fields that are not stored. After a restart, they are rebuilt from Prometheus or start empty."""


def with_transient_fields(state: ControllerState, source: ControllerState) -> ControllerState:
    """Return `state` with the transient fields of `source`."""
    return replace(state, **{name: getattr(source, name) for name in TRANSIENT_FIELDS})
