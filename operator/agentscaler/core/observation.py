"""What one tick saw of one object: each signal with its health, never a bare number."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum

RATE_SECONDS = 60.0
"""So far the shortest rates look back."""
NOISE_SIGMAS = 2.0
"""So many standard deviations of what is measured may be chance."""
MAX_VALUE = 1e15
"""No real service has a signal above this value, or between zero and its inverse. Arithmetic would overflow."""


class Health(StrEnum):
    """How far a signal can be trusted."""

    FRESH = "Fresh"
    """A finite value from a recent sample."""
    IDLE = "Idle"
    """No traffic, and the targets are up: there is nothing to measure, which is not the same as not knowing."""
    STALE = "Stale"
    """The newest sample is older than the freshness limit."""
    EMPTY = "Empty"
    """No series. Unknown: it may hold or raise capacity, never lower it."""
    INVALID = "Invalid"
    """NaN or Inf while there is traffic, or a value outside of what the signal can be."""
    PARTIAL = "Partial"
    """The server warned that data is missing, or truncated its answer, or some targets of the object are down."""
    ERROR = "Error"
    """The query failed."""


class SignalName(StrEnum):
    """Every signal, as status and records call it. `frameworks.catalogue` says what each one is."""

    QUEUE_WAIT = "queueWait"
    LATE_RATIO = "lateRatio"
    LATENCY = "latency"
    ERROR_RATIO = "errorRatio"
    REQUEST_RATE_60 = "requestRate60"
    REQUEST_RATE_120 = "requestRate120"
    REQUEST_RATE_300 = "requestRate300"
    REQUEST_RATE_600 = "requestRate600"
    REJECTED_BREAKER_RATE = "rejectedBreakerRate"
    REJECTED_RATE = "rejectedRate"
    SERVICE_TIME = "serviceTime"
    IN_FLIGHT = "inFlight"
    IN_FLIGHT_MAX = "inFlightMax"
    QUEUE_DEPTH = "queueDepth"
    EXTERNAL_DEMAND = "externalDemand"
    WORKER_LIMIT = "workerLimit"
    CACHE_BYTES = "cacheBytes"
    CACHE_ENTRIES = "cacheEntries"
    CACHE_HIT_RATIO = "cacheHitRatio"
    CACHE_EVICTION_RATE = "cacheEvictionRate"
    CACHE_EXPIRED_RATE = "cacheExpiredRate"
    CACHE_MISS_RATE = "cacheMissRate"
    BREAKER_STATE = "breakerState"
    UPSTREAM_429_RATE = "upstream429Rate"
    UPSTREAM_5XX_RATE = "upstream5xxRate"
    UPSTREAM_TIMEOUT_RATE = "upstreamTimeoutRate"
    UPSTREAM_CALL_RATE = "upstreamCallRate"
    BYPASSING = "bypassing"
    PROVIDER_CALL_RATE = "providerCallRate"
    OUTSIDE_CALL_RATE = "outsideCallRate"
    MEMORY_MAX_BYTES = "memoryMaxBytes"
    MEMORY_MEAN_BYTES = "memoryMeanBytes"
    CPU_CORES = "cpuCores"
    APPLIED_GENERATION = "appliedGeneration"
    PODS_REPORTING = "podsReporting"
    TARGETS_UP = "targetsUp"
    TARGETS = "targets"


@dataclass(frozen=True, slots=True)
class Signal:
    """One measured quantity of one object.

    `value` is None unless health is Fresh, Stale or Partial. A Stale one is for display, a Partial one a lower bound by
    which capacity may grow; else the core goes by `Observation.value`, which answers for trusted signals alone.
    `observed_at` is the Unix time of the newest sample.
    """

    value: float | None
    health: Health
    observed_at: float | None = None
    detail: str = ""
    derived: bool = False
    """Made of runs that have ended, for lack of a gauge: it may raise capacity at once, and lower it late."""


UNKNOWN = Signal(None, Health.EMPTY)
_FRESH, _IDLE = Health.FRESH, Health.IDLE


@dataclass(frozen=True, slots=True)
class Observation:
    """All signals of one object in one tick."""

    evaluated_at: float
    """The one evaluation time of all queries, Unix seconds."""
    signals: Mapping[SignalName, Signal] = field(default_factory=dict)
    service_buckets: tuple[tuple[float, float], ...] = ()
    """Run durations as (upper bound in seconds, share of runs at or below it), rising; empty when not known."""
    problems: tuple[tuple[str, str], ...] = ()
    """(reason, message) of what makes signals untrusted, for the condition MetricsAvailable; reasons are `Reason`s."""
    rate_seconds: float = RATE_SECONDS
    """The window of the shortest rates, which is longer than usual if Prometheus scrapes rarely."""

    def plausible(self) -> Observation:
        """Return the observation with absurdly large signals marked Invalid, and absurdly small ones set to zero."""
        absurd = {
            name: replace(each, value=0.0) if abs(each.value) < 1 else Signal(None, Health.INVALID, each.observed_at)
            for name, each in self.signals.items()
            if each.value and not 1 / MAX_VALUE < abs(each.value) < MAX_VALUE
        }
        return replace(self, signals={**self.signals, **absurd}) if absurd else self

    def signal(self, name: SignalName) -> Signal:
        """The signal, or an Empty one."""
        return self.signals.get(name, UNKNOWN)

    def value(self, name: SignalName) -> float | None:
        """The value if it can be trusted: that of a Fresh signal, 0.0 for an Idle one, else None."""
        # Asked a hundred times a decision: no call, and no look-up in an enum, more than it takes.
        signal = self.signals.get(name, UNKNOWN)
        return signal.value if signal.health is _FRESH else 0.0 if signal.health is _IDLE else None

    def at_least(self, name: SignalName) -> float | None:
        """The value, or the part of it that was told: enough to grow, and never to shrink."""
        signal = self.signal(name)
        return signal.value if signal.health is Health.PARTIAL else self.value(name)
