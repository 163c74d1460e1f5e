"""What `decide` remembers of one object from tick to tick: a plain value that can be written down and read back."""

from __future__ import annotations

from dataclasses import dataclass

from agentscaler.core.measurement import Measurement
from agentscaler.core.settings import Settings
from agentscaler.core.values import replace

RECENT_SECONDS, LASTING_SECONDS = 900.0, 3600.0
"""So far back the last minutes reach; and what is summed up of a service fades within about so long."""


@dataclass(frozen=True, slots=True)
class Change:
    """One applied change of the replica count; positive where pods were added."""

    at: float
    amount: int


@dataclass(frozen=True, slots=True)
class Sample:
    """A value and its time, for windows."""

    at: float
    value: float


@dataclass(frozen=True, slots=True)
class Moments:
    """Exponentially decayed sums of pairs (x, y): enough for a regression line and its spread."""

    n: float = 0.0
    x: float = 0.0
    y: float = 0.0
    xx: float = 0.0
    xy: float = 0.0
    yy: float = 0.0


@dataclass(frozen=True, slots=True)
class Lateness:
    """Runs that began, and those of them that began too late, in decayed sums of about a day."""

    runs: float = 0.0
    late: float = 0.0
    seconds: float = 0.0


@dataclass(frozen=True, slots=True)
class Ended:
    """Runs that ended, and those of them that failed, in decayed sums of about an hour."""

    runs: float = 0.0
    failed: float = 0.0


@dataclass(frozen=True, slots=True)
class Work:
    """The work at one scrape, counted in runs that each hold one worker."""

    running: float
    queued: float
    lasting: float
    """Mean of the last scrapes, or what has surely jumped above it. A queue does not last: it goes when pods come."""
    ahead: float
    """What is expected when new pods are ready; above `lasting` only in a surge, and while its runs go on."""
    surge: bool
    """Whether the queue would take longer than was promised."""
    certain: bool
    """False where a part was not reported: then it is a lower bound, good for growing only."""
    at: float = 0.0
    pods: float = 1.0
    """The pods that reported these runs."""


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


@dataclass(frozen=True)
class Learned:
    """What holds for the service and not for the moment."""

    start_up_seconds: float = 30.0
    """From a pod's creation to Ready: a slow-moving high estimate."""
    start_up_seen_at: float = 0.0
    """Ready time of the newest pod that has been counted."""
    lateness: Lateness = Lateness()
    memory: Moments = Moments()
    """x: runs in flight per pod, y: bytes per pod without its cache."""
    run_bytes: float = 0.0
    """What a run holds, as last learned, for while the load is too steady to tell it; 0 while it is not known."""
    memory_excess_bytes: float = 0.0
    """How far the worst pod stood above the line through memory: a slowly decaying maximum (the tail)."""
    memory_response: MemoryResponse = MemoryResponse()


@dataclass(frozen=True)
class PodLimit:
    """What kills for memory have taught."""

    most_workers: float = 1000.0
    """Runs of a pod that they allow: each kill takes a part of it, runs that end give it back."""
    may_lose: float = 0.0
    """Runs that kills may take before workers go."""
    killed_at: float = 0.0
    cut_at: float = 0.0
    """The last kill that has been counted, and the last one that took workers."""


@dataclass(frozen=True)
class Trial:
    """Pods that were added to a slow service to see whether they help."""

    before: Measurement
    replicas: int
    started_at: float
    replicas_before: int = 0
    """The replicas before this trial and those that led to it."""
    unprovoked: bool = False
    """Whether runs became slow although the pods had no more load than just before."""
    workers: int | None = None
    """A temporary cap that makes the gate queue, and so close the connections of clients that avoid the new pods."""
    ready_at: float = 0.0
    best_goodput: float = 0.0
    """The most successful runs per second that a pod delivered before this trial and those that led to it."""


@dataclass(frozen=True)
class Capacity:
    """What the pods have been seen to deliver. A time or duration of 0 means none."""

    image: str = ""
    """The image of the agent that this was learned for."""
    baseline_seconds: float = 0.0
    """Mean time of a run that does not wait inside the agent."""
    dispersion: float = 1.0
    """The variance of measured run time, as a multiple of what steady random arrivals would cause."""
    doubtful: bool = False
    """Whether the service was overloaded before the baseline was known, so that the baseline may include waiting."""
    proven_concurrency: float = 0.0
    """The highest mean concurrency of a pod at which runs kept that speed."""
    verified_at: float = 0.0
    """Start of the last measurement in which runs kept that speed."""
    verified_goodput: float = 0.0
    """Successful runs per second and pod in that measurement."""
    ceiling: int | None = None
    """The concurrency above which a pod only gets slower."""
    latency_concurrency: float | None = None
    """The mean concurrency that pods are sized for to meet the latency objective."""
    bottleneck: int | None = None
    """The replica count beyond which pods added no throughput, while that lasts."""
    unreachable: bool = False
    """Whether more pods were seen not to help a missed latency objective."""
    trial: Trial | None = None
    released: Sample | None = None
    """When a trial ended without effect, and the replicas before it. Failing runs do not keep the added pods."""
    trial_at: float = 0.0
    """The earliest time of the next trial for slow runs."""
    latency_trial_at: float = 0.0
    """The earliest time of the next trial for the latency objective."""
    latency_pause: float = 0.0
    retest_at: float = 0.0
    retest_interval: float = 0.0
    retesting: bool = False
    """Whether the ceiling and the latency concurrency are relaxed, which lasts until runs get slow again."""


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
class ControllerState:
    """Carried from one decision to the next. It stands in status, but for the fields of `LAST_MINUTES`."""

    settings: Settings | None = None
    """What the last decision set; None before the first one."""
    decided_at: float = 0.0
    tuned_at: float = 0.0
    """When workers were last added, or the cache was changed: pods take a while to show what that does."""
    changes: tuple[Change, ...] = ()
    learned: Learned = Learned()
    pod_limit: PodLimit = PodLimit()
    capacity: Capacity = Capacity()
    routing: Routing = Routing()
    ended: Ended = Ended()
    cut_tokens: float = 0.0
    """Runs that scale-in may cut now."""

    manual_replicas: int | None = None
    """`spec.replicas` as last heeded: a change of it restarts from that size once."""
    manual_is_law: bool = False
    """Whether somebody wrote `spec.replicas` for a mode that is not Auto. What the API server filled in, or what stood
    there while the operator decided, is nobody's order: whoever switches the mode keeps the pods that there are."""
    open_order: int | None = None
    """A smaller size that a person named for pods with state, and that demand has not let them go down to yet."""
    stopped: bool = False
    """Whether somebody scaled the Deployment itself to zero, where it stays until somebody writes another size."""

    known_since: float | None = None
    partial_since: float | None = None
    """Since when demand has been known without a break, and since when in part only; None while it is not so."""
    recalled_since: float | None = None
    """Since when Prometheus had counted runs at a restart, which makes no rate young; None after the next break."""
    blind_observations: int = 0
    """How many in a row have not told the demand, not even in part."""
    upstream_bad_since: float | None = None
    upstream_calm_since: float | None = None
    """Since when the provider has been failing, and since when it has been seen well; None while it is not so."""
    replicas_before_outage: int = 0
    """The pods that work kept before a failing provider began to hide it; 0 while none does."""

    work: tuple[Work, ...] = ()
    peaks: tuple[Sample, ...] = ()
    """Slots that the work needed; each holds from its time to that of the next one."""
    needs: tuple[Sample, ...] = ()
    """Sizes that hold like needs of the work: of external demand, of calls that hang, or there or named at a start."""
    called_at: float = 0.0
    """When a call to the provider last ended."""
    grown: Sample | None = None
    """Since when pods have held more than their runs explain, and the bytes of a run once that is sure; else 0."""
    starting_pods: tuple[str, ...] = ()
    """Names of the pods that had never been ready at the last decision."""
    measurement: Measurement | None = None
    """The measurement of capacity that is in progress."""


TRANSIENT_FIELDS = (
    "known_since",
    "recalled_since",
    "work",
    "peaks",
    "needs",
    "called_at",
    "grown",
    "starting_pods",
    "measurement",
)
"""What a restart reads from Prometheus again, or begins anew."""


def with_transient_fields(memory: ControllerState, source: ControllerState) -> ControllerState:
    """The memory with the last minutes of another one."""
    return replace(memory, **{name: getattr(source, name) for name in TRANSIENT_FIELDS})
