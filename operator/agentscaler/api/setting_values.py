"""The single list of settings delivered to pods. `tuning.json`, its schema, the status and the gauges derive from it.

To add a setting, follow these steps, and then run `make generate`:

1. Add a field to `Cache` or `Breaker` in `core/model/settings.py`. Add it to `__str__` if decision summaries should
   show it.
2. Compute it in `core/sizing/cache.py` or `core/sizing/breaker.py`.
3. Add a row to `SETTING_VALUES` below. The schemas, the status and the metrics follow from it.
4. Read the new key in each library in `clients/`. Their tests fail until you do, because they use the schema.

If users should be able to bound the setting, add a field to the resource. To write it to a framework's settings file,
add a `Feed`, which names the tuned value behind a key of that file, in `frameworks/adapter.py`.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final


@dataclass(frozen=True, slots=True)
class Gauge:
    """The per-object gauge under which the operator exports a setting."""

    name: str
    """The metric name after the prefix `agentscaler_object_`, including the unit."""
    text: str
    label: str
    """The label value in `agentscaler_object_knob`, which exports the setting without unit conversion."""
    divisor: float = 1
    """Converts the setting to the unit in `name`."""


@dataclass(frozen=True, slots=True)
class SettingValue:
    """One integer setting in `tuning.json`."""

    section: str
    key: str
    field: str
    """Its attribute path in `core.model.settings.Settings` or, for a hint, in `stored.settings_file.Hints`."""
    unit: str
    bounds: tuple[int, int]
    meaning: str
    gauge: Gauge | None = None


SETTING_VALUES: Final = (
    SettingValue(
        section="workers",
        key="maxConcurrent",
        field="workers",
        unit="runs",
        bounds=(1, 10_000),
        meaning="Maximum number of runs that this pod executes concurrently.",
        gauge=Gauge("workers", "Concurrency limit per pod", "workers"),
    ),
    SettingValue(
        section="cache",
        key="maxBytes",
        field="cache.max_bytes",
        unit="bytes",
        bounds=(0, 2**40),
        meaning="Maximum size of the cache. 0 disables caching.",
        gauge=Gauge("cache_bytes", "Maximum cache size per pod", "cacheBytes"),
    ),
    SettingValue(
        section="cache",
        key="ttlSeconds",
        field="cache.ttl_seconds",
        unit="seconds",
        bounds=(1, 604_800),
        meaning="Time to live of a cache entry, in seconds.",
        gauge=Gauge("cache_ttl_seconds", "Time to live of cache entries", "cacheTtlSeconds"),
    ),
    SettingValue(
        section="circuitBreaker",
        key="failureRateThresholdPercent",
        field="breaker.failure_rate_threshold_percent",
        unit="percent",
        bounds=(1, 100),
        meaning="The breaker opens when at least this percentage of the calls in the window failed.",
        gauge=Gauge(
            "breaker_failure_threshold_ratio",
            "Share of failed calls, from 0 to 1, that opens the circuit breaker",
            "failureRateThresholdPercent",
            divisor=100,
        ),
    ),
    SettingValue(
        section="circuitBreaker",
        key="waitDurationInOpenStateSeconds",
        field="breaker.wait_duration_in_open_state_seconds",
        unit="seconds",
        bounds=(1, 3600),
        meaning="Seconds that the breaker stays open before it allows trial calls.",
        gauge=Gauge(
            "breaker_wait_seconds",
            "Time for which an open circuit breaker rejects calls",
            "waitDurationInOpenStateSeconds",
        ),
    ),
    SettingValue(
        section="circuitBreaker",
        key="slidingWindowSeconds",
        field="breaker.sliding_window_seconds",
        unit="seconds",
        bounds=(1, 3600),
        meaning="Seconds of completed calls to evaluate, limited to the latest 30 calls.",
    ),
    SettingValue(
        section="circuitBreaker",
        key="minimumNumberOfCalls",
        field="breaker.minimum_number_of_calls",
        unit="calls",
        bounds=(1, 10_000),
        meaning="Calls needed in the window before the breaker can open, capped at 30.",
    ),
    SettingValue(
        section="circuitBreaker",
        key="permittedCallsInHalfOpenState",
        field="breaker.permitted_calls_in_half_open_state",
        unit="calls",
        bounds=(1, 1000),
        meaning="Number of trial calls after the wait. The breaker opens again if their failure rate reaches the "
        "threshold, and closes otherwise.",
    ),
    SettingValue(
        section="providers",
        key="maxConcurrentCalls",
        field="calls",
        unit="calls",
        bounds=(1, 10_000),
        meaning="Maximum concurrent calls from this pod to all model providers together: its share of the account's "
        "limit. Further calls wait in order. An agent without such a limit ignores the key.",
    ),
)
HINT_VALUES: Final = (
    SettingValue(
        section="workers",
        key="preferredConcurrent",
        field="preferred_runs",
        unit="runs",
        bounds=(1, 10_000),
        meaning="A hint. From this concurrency, a gate with a shared queue offers new runs to its peers. It still "
        "admits runs up to maxConcurrent. An agent without a shared queue ignores the key.",
    ),
    SettingValue(
        section="workers",
        key="trialConcurrent",
        field="trial_runs",
        unit="runs",
        bounds=(1, 10_000),
        meaning="A hint. Gates with a shared queue send new runs to one pod, the scout, until it has this many. "
        "maxConcurrent still applies. An agent without a shared queue ignores the key.",
    ),
    SettingValue(
        section="workers",
        key="maxExtraRuns",
        field="extra_runs",
        unit="runs",
        bounds=(0, 4),
        meaning="A hint. The most runs that a gate starts above maxConcurrent to end a deadlock of nested runs. The "
        "default is 4. It also bounds the quick requests that pass the runs at once. "
        "An agent that does neither ignores the key.",
    ),
    SettingValue(
        section="workers",
        key="unlimited",
        field="unlimited",
        unit="flag",
        bounds=(0, 1),
        meaning="A hint. With 1, a gate applies no concurrency limit. The operator writes it only without "
        "maxConcurrent. An agent ignores the key, and keeps its own limit.",
    ),
    SettingValue(
        section="workers",
        key="keepRuns",
        field="keep_runs",
        unit="flag",
        bounds=(0, 1),
        meaning="A hint. With 1, gates with a shared queue move no run to a free pod, because an affinity keeps each "
        "client on one pod. They still route sessions. An agent without a shared queue ignores the key.",
    ),
    SettingValue(
        section="workers",
        key="waitIsOutage",
        field="wait_is_outage",
        unit="flag",
        bounds=(0, 1),
        meaning="A hint. With 1, no other pod serves while this one terminates, so a gate's drain waits only for work "
        "that it sees. The key overrides the gate's variable AGENTSCALER_WAIT_IS_OUTAGE. An agent ignores it.",
    ),
    SettingValue(
        section="measurement",
        key="horizonSeconds",
        field="horizon_seconds",
        unit="seconds",
        bounds=(1, 86_400),
        meaning="A hint. Seconds after its admission at which a run is added to the cohort counters. The default is "
        "60. An agent without those counters ignores the key.",
    ),
)
"""The keys that change without a new generation. They appear in neither status nor gauges."""
SECTIONS: Final = {
    section: tuple(value for value in (*SETTING_VALUES, *HINT_VALUES) if value.section == section)
    for section in dict.fromkeys(value.section for value in (*SETTING_VALUES, *HINT_VALUES))
}
"""The settings and hints by section, in file order."""
