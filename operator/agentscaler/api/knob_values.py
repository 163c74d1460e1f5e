"""Every value that pods are told, once. `tuning.json`, its schema and its page, status and the gauges follow from here.

To add one: a field of `core.settings`, a row below, then `make generate`.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final


@dataclass(frozen=True, slots=True)
class Gauge:
    """How the operator's own metrics show a value of each object."""

    name: str
    """After `agentscaler_object_`, with the unit."""
    text: str
    label: str
    """In `agentscaler_object_knob`, which has the value in its own unit."""
    divisor: float = 1
    """What makes the unit of `name` of it."""


@dataclass(frozen=True, slots=True)
class KnobValue:
    """One whole number of `tuning.json`."""

    section: str
    key: str
    field: str
    """Its place in `core.settings.Settings`."""
    unit: str
    bounds: tuple[int, int]
    meaning: str
    gauge: Gauge | None = None


KNOB_VALUES: Final = (
    KnobValue(
        section="workers",
        key="maxConcurrent",
        field="workers",
        unit="runs",
        bounds=(1, 10_000),
        meaning="Runs that this pod carries out at a time.",
        gauge=Gauge("workers", "Runs at a time in one pod", "workers"),
    ),
    KnobValue(
        section="cache",
        key="maxBytes",
        field="cache.max_bytes",
        unit="bytes",
        bounds=(0, 2**40),
        meaning="What the cache may hold at most. 0: it stores nothing.",
        gauge=Gauge("cache_bytes", "Largest size of a pod's cache", "cacheBytes"),
    ),
    KnobValue(
        section="cache",
        key="ttlSeconds",
        field="cache.ttl_seconds",
        unit="seconds",
        bounds=(1, 604_800),
        meaning="Age in seconds at which an entry is no longer used.",
        gauge=Gauge("cache_ttl_seconds", "Lifetime in the cache", "cacheTtlSeconds"),
    ),
    KnobValue(
        section="circuitBreaker",
        key="failureRateThresholdPercent",
        field="breaker.failure_rate_threshold_percent",
        unit="percent",
        bounds=(1, 100),
        meaning="The breaker opens when at least this share of the calls in the window failed.",
        gauge=Gauge(
            "breaker_failure_threshold_ratio",
            "Share of failed calls, from 0 to 1, that opens the circuit breaker",
            "failureRateThresholdPercent",
            divisor=100,
        ),
    ),
    KnobValue(
        section="circuitBreaker",
        key="waitDurationInOpenStateSeconds",
        field="breaker.wait_duration_in_open_state_seconds",
        unit="seconds",
        bounds=(1, 3600),
        meaning="How long an open breaker refuses before it tries again.",
        gauge=Gauge(
            "breaker_wait_seconds",
            "Time for which an open circuit breaker lets no call through",
            "waitDurationInOpenStateSeconds",
        ),
    ),
    KnobValue(
        section="circuitBreaker",
        key="slidingWindowSeconds",
        field="breaker.sliding_window_seconds",
        unit="seconds",
        bounds=(1, 3600),
        meaning="Age up to which finished calls count, the latest 30 at most.",
    ),
    KnobValue(
        section="circuitBreaker",
        key="minimumNumberOfCalls",
        field="breaker.minimum_number_of_calls",
        unit="calls",
        bounds=(1, 10_000),
        meaning="Fewer calls than this in the window never open the breaker; of more than 30, 30 count.",
    ),
    KnobValue(
        section="circuitBreaker",
        key="permittedCallsInHalfOpenState",
        field="breaker.permitted_calls_in_half_open_state",
        unit="calls",
        bounds=(1, 1000),
        meaning="Trial calls after the wait. Their failure rate, against the same threshold, closes the breaker or "
        "opens it again.",
    ),
    KnobValue(
        section="providers",
        key="maxConcurrentCalls",
        field="calls",
        unit="calls",
        bounds=(1, 10_000),
        meaning="Calls to model providers that this pod has under way at a time, over all of them: its share of what "
        "the account allows. Others wait in order. An agent without such a limit ignores the key.",
    ),
)
SECTIONS: Final = {
    section: tuple(value for value in KNOB_VALUES if value.section == section)
    for section in dict.fromkeys(value.section for value in KNOB_VALUES)
}
"""In the order of the file."""
