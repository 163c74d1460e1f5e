"""What `decide` remembers of one object from tick to tick: a plain value that can be written down and read back."""

from __future__ import annotations

from dataclasses import dataclass, field

from agentscaler.core.settings import Settings


@dataclass(frozen=True, slots=True)
class Change:
    """One applied change of the replica count; the HPA's rate policies count these."""

    at: float
    amount: int
    """Positive: pods added; negative: pods removed."""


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


@dataclass(frozen=True)
class Lateness:
    """Runs that began, and those of them that began too late, in decayed sums of about a day."""

    runs: float = 0.0
    late: float = 0.0
    seconds: float = 0.0


@dataclass(frozen=True)
class Learned:
    """What holds for the service and not for the moment. Stands in status and survives a restart."""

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


@dataclass(frozen=True, slots=True)
class Ended:
    """Runs that ended within about an hour, in exponentially decayed sums."""

    runs: float = 0.0
    failed: float = 0.0


@dataclass(frozen=True)
class LastMinutes:
    """Work of the last minutes: a restart rebuilds it from Prometheus."""

    work: tuple[Sample, ...] = ()
    """Runs in the system, running and waiting, at the last scrapes."""
    peaks: tuple[Sample, ...] = ()
    """Slots that the work needed; each holds from its time to that of the next one."""
    surged_at: float = 0.0
    """When a queue last was too long."""
    called_at: float = 0.0
    """When a call to the provider last ended."""
    opened_at: float = 0.0
    """When workers were last added to the pods."""
    grown_since: float = 0.0
    """Since when pods have held more than their runs explain; 0 while they do not."""
    grown_run_bytes: float = 0.0
    """What a run holds while runs are larger than what has been learned; 0 while they are not."""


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
class Memory:
    """Carried from one decision to the next."""

    settings: Settings | None = None
    """What the last decision set; None before the first one."""
    decided_at: float = 0.0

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
    """Since when demand has been known without a break; None while it is not."""
    partial_since: float | None = None
    """Since when demand has been known in part only."""
    blind_observations: int = 0
    """How many in a row have not told the demand, not even in part."""

    learned: Learned = field(default_factory=Learned)
    last_minutes: LastMinutes = field(default_factory=LastMinutes)
    pod_limit: PodLimit = field(default_factory=PodLimit)
    needs: tuple[Sample, ...] = ()
    """Sizes that hold like needs of the work: of external demand, of calls that hang, or there or named at a start."""
    changes: tuple[Change, ...] = ()
    """Applied changes of replicas, for rate policies. Stands in status."""
    cut_tokens: float = 0.0
    """Runs that scale-in may cut now."""
    ended: Ended = Ended()
    """What became of the runs of the last hour: the long window of the error budget."""

    replicas_before_outage: int = 0
    """The pods that work kept before a failing provider began to hide it; 0 while none does."""
    upstream_bad_since: float | None = None
    """Since when the provider has been failing; None while it is well."""
    upstream_calm_since: float | None = None
    """Since when it has been well after a failure; None when nothing is to be taken back."""
    breaker_tripped: bool = False
    """Whether a breaker was seen open in this outage."""
    cache_changed_at: float = 0.0
