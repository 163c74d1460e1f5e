"""Turns the query results of one object into signals, each with a health and an explanation."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from math import inf, isfinite, isnan
from typing import Final

from agentscaler.api.conditions import Reason
from agentscaler.core.model.observation import Health, Observation, Signal, SignalName
from agentscaler.signals.client.errors import QueryError, TimedOut, Unreachable, is_rejected
from agentscaler.signals.evaluation.cross_checks import (
    JUMPING_COUNTERS,
    Evidence,
    uncounted_requests,
    withdraw_impossible,
)
from agentscaler.signals.evaluation.derived import derive
from agentscaler.signals.evaluation.quick_requests import Split, count_only_runs
from agentscaler.signals.evaluation.readings import Assessment, Reading
from agentscaler.signals.query.plan import PRESET
from agentscaler.signals.query.request import FIELDS
from agentscaler.signals.query.templates import COPIES, JOBS

ENOUGH: Final = 100
"""Below this number of observations, a quantile's detail states the number."""
TOLERANCE: Final = 1e-9
WIDE: Final = 2.5
"""A bucket whose upper bound exceeds its lower bound by more than this factor is too wide to evaluate an objective."""
SCRAPES_FAIL: Final = "scrapes of some pods have started to fail"
TERMINATING: Final = "terminating pods can no longer be scraped"
"""Such pods may still have runs, so the signals are Partial and prevent scale-in. It is not reported as a problem."""
LOAD_NOT_SCRAPED: Final = (
    "Prometheus has the counters of the gates, but not their gauge agent_inflight_requests, so the load is unknown. "
    "Check that the scrape job whose name ends in -load is running, and that no relabel rule drops that series."
)

_REASONS: Final[Mapping[Health, tuple[Reason, str]]] = {
    Health.STALE: (
        Reason.SIGNALS_STALE,
        "The samples of {} are too old. Check that Prometheus still scrapes the pods.",
    ),
    Health.EMPTY: (
        Reason.SIGNALS_EMPTY,
        (
            "Prometheus has no series for {}. Check that it scrapes the pods at least every 2 minutes, with namespace "
            "and pod labels, and that the agent exports the expected metric names."
        ),
    ),
    Health.INVALID: (
        Reason.SIGNALS_INVALID,
        "The value of {} is NaN, infinite or out of range. Check the underlying metric.",
    ),
    Health.PARTIAL: (Reason.SIGNALS_PARTIAL, "The data for {} is incomplete. Check for pods whose scrapes fail."),
}
_TOO_SPARSE: Final = (
    "Prometheus has samples of the pods, but returns no value for {}. A rate needs two scrapes. If this lasts, check "
    "the metric names."
)
_NO_DEMAND: Final = (
    "The query of spec.tuning.replicas.externalDemand.{} returned no usable value. Check the parameters, and that "
    "Prometheus scrapes the broker's exporter. A built-in template looks for it in this object's namespace."
)
_DEMAND_FIELDS: Final = {SignalName.EXTERNAL_DEMAND: "template", SignalName.EXTERNAL_RUNNING: "runningTemplate"}


@dataclass(frozen=True, slots=True)
class Limits:
    """Sample ages, in seconds, beyond which a signal is stale."""

    stale_after: float
    memory_stale_after: float


@dataclass(slots=True)
class View:
    """The rows of one object and the freshness of their sources.

    Pairs are indexed by scope: 0 for the preset's metrics and 1 for the object's overrides.
    """

    now: float
    limits: Limits
    rows: tuple[Mapping[str, float], Mapping[str, float]]
    slow: tuple[Mapping[str, float], Mapping[str, float]]
    blind: tuple[str, str]
    """For each scope, why its freshness is unknown (the query failed), or ""."""
    has_freshness: bool
    """Whether the preset has a metric whose sample age can be queried."""
    latency_bounds: tuple[float, ...] = ()
    """Upper bounds of the latency histogram's buckets, in ascending order. Empty if unknown."""
    refused: QueryError | None = None
    """Why the object's overrides were not queried at all."""
    missing_pods: str = ""
    """`SCRAPES_FAIL`, `TERMINATING`, or empty if every pod that had been scraped and still exists is scraped."""
    was_leaking: bool = False
    """Whether the in-flight gauge was found to leak in the last pass."""
    restarted_pods: int = 0
    """The pods in which a container has recently restarted, according to the API server."""
    is_recognized: bool = False
    """Whether the operator has chosen the object's metrics."""
    split: Split | None = None
    """The latency histogram without its quick requests. None if it has none."""
    has_gate: bool = False
    """Whether the pods have the gate sidecar, which always exports its runs in flight."""
    _states: dict[str, tuple[Health | None, str, float | None]] = field(default_factory=dict)

    def state(self, source: str) -> tuple[Health | None, str, float | None]:
        """Return a source's health (None if it is in order), the explanation, and the time of its newest sample."""
        if source not in self._states:
            self._states[source] = self._of_memory() if source == "memory" else self._assess(source)
        return self._states[source]

    @property
    def only_terminating(self) -> bool:
        """Whether terminating pods are the only cause of Partial among the sources that have been assessed."""
        return {detail for health, detail, _ in self._states.values() if health is Health.PARTIAL} == {TERMINATING}

    def _assess(self, source: str) -> tuple[Health | None, str, float | None]:
        scope = 1 if source else 0
        if self.blind[scope]:
            return Health.ERROR, self.blind[scope], None
        if not source and not self.has_freshness:
            return self._lost(None)
        suffix = f":{source}" if source else ""
        newest, oldest = (self.rows[scope].get(name + suffix) for name in ("newest", "oldest"))
        if newest is None or oldest is None:
            return Health.STALE, "the series have ended; the value comes from older samples in the window", None
        limit = self.limits.stale_after
        if self.now - newest > limit:
            return Health.STALE, f"no sample for more than {limit:g} s", newest
        if self.now - oldest > limit:
            return Health.PARTIAL, f"no sample from some pods for more than {limit:g} s", newest
        return self._lost(newest)

    def _lost(self, newest: float | None) -> tuple[Health | None, str, float | None]:
        if self.missing_pods:
            return Health.PARTIAL, self.missing_pods, newest
        return None, "", newest

    def _of_memory(self) -> tuple[Health | None, str, float | None]:
        scope = 1 if "memoryNewest" in self.rows[1] else 0
        newest = self.rows[scope].get("memoryNewest")
        if newest is None or self.now - newest > self.limits.memory_stale_after:
            return Health.STALE, f"no sample for more than {self.limits.memory_stale_after:g} s", newest
        if self.rows[scope].get("memoryPods", 0.0) < self.rows[0].get(SignalName.TARGETS, 0.0):
            return self._lost(newest)
        return None, "", newest


def read(view: View, readings: tuple[Reading, ...]) -> tuple[dict[SignalName, Signal], list[tuple[str, str]]]:
    """Read all signals of one object.

    Returns:
        The signals, and the problems as pairs of reason and message. A message is stable while its cause persists.
    """
    signals: dict[SignalName, Signal] = {}
    problems: list[tuple[str, str]] = []
    wrong, _, observed_at = view.state(PRESET)
    preset, fresh = view.rows[0], Health.FRESH
    # Most signals of an object are zero or absent. They share their values, because creating one takes long.
    zero: dict[str, Signal] = {}
    absent: dict[str, Signal] = {}
    for reading in readings:
        is_simple = reading.simple and wrong is None
        value = preset.get(reading.row) if is_simple else None
        if value == 0:
            if (signal := zero.get(reading.note)) is None:
                signal = zero[reading.note] = Signal(0.0, fresh, observed_at, reading.note)
        elif value is not None and 0 < value <= reading.max_value:  # NaN fails this.
            signal = Signal(value, fresh, observed_at, reading.note)
        elif is_simple and value is None and not (reading.scope or reading.count_rows or reading.doubts):
            if (signal := absent.get(reading.absent)) is None:
                signal = absent[reading.absent] = Signal(None, Health.EMPTY, observed_at, reading.absent)
        else:
            signal = _read(view, reading, problems)
        signals[reading.signal] = signal
    return signals, problems


def observe(
    view: View,
    readings: tuple[Reading, ...],
    required: frozenset[SignalName],
    buckets: tuple[tuple[float, float], ...],
    server: str,
    *,
    unavailable: Mapping[str, str],
    interval_advice: str,
    rate_seconds: float,
) -> Observation:
    """Build the observation of one object, including every problem that makes a signal untrustworthy."""
    signals, problems = read(view, readings)
    by_signal = {reading.signal: reading for reading in readings}
    problems += _derive_or_report_load(view, signals, by_signal)
    count_only_runs(signals, view.split)
    if view.refused is not None:
        problems.append((view.refused.reason.value, f"Prometheus server {server}: {view.refused}."))
    problems += [
        (error.reason.value, f"Prometheus server {server}: {str(error).rstrip('.')}.{_remedy(view, reading)}")
        for reading in readings
        if (error := reading.error) is not None
    ]
    problems += [
        (_REASONS[signals[name].health][0], _NO_DEMAND.format(field_name))
        for name, field_name in _DEMAND_FIELDS.items()
        if name in signals and signals[name].health in {Health.EMPTY, Health.INVALID}
        if all(signals[name].detail != message for _, message in problems)
    ]
    up, known = view.rows[0].get(SignalName.TARGETS_UP), view.rows[0].get(SignalName.TARGETS)
    if known and up == 0:
        message = "Prometheus cannot scrape any pod. Check that the agents are running and listen on the metrics port."
        problems.append((Reason.TARGETS_DOWN, message))
    lacking: dict[Health, list[SignalName]] = {}
    absent = {each.signal for each in readings if each.signal in unavailable and _has_no_rows(view, each)}
    for name in required:
        health = signals[name].health if name in signals else Health.EMPTY
        if health is Health.EMPTY and name in absent:
            problems.append((Reason.SIGNALS_EMPTY, f"{name.value} has no series. {unavailable[name]}"))
        elif health in _REASONS:
            lacking.setdefault(health, []).append(name)
    if Health.PARTIAL in lacking and view.only_terminating and not any(each.partial for each in readings):
        del lacking[Health.PARTIAL]
    for health, names in sorted(lacking.items()):
        reason, template = _REASONS[health]
        # A scrape interval that is too long makes samples look old and leaves rates without a value.
        sampled = any(signals[name].observed_at is not None for name in names if name in signals)
        if health is Health.EMPTY:
            template = _TOO_SPARSE if sampled else template
        message = template.format(", ".join(sorted(names)))
        hint = sampled and health in {Health.EMPTY, Health.STALE}
        problems.append((reason, f"{message} {interval_advice}" if hint else message))
    evidence = Evidence(view.rows, by_signal, view.was_leaking, view.restarted_pods, view.is_recognized)
    if cause := withdraw_impossible(signals, evidence):
        problems.insert(0, (Reason.SIGNALS_INVALID, cause))
        buckets = () if cause == JUMPING_COUNTERS else buckets
    # Warnings come last, because the first problem becomes the reason of the condition.
    problems += [*uncounted_requests(signals, evidence), *_duplicates(view, server)]
    distinct = tuple(dict.fromkeys((str(reason), text) for reason, text in problems))
    return Observation(view.now, signals, buckets, distinct, rate_seconds=rate_seconds)


def _derive_or_report_load(
    view: View, signals: dict[SignalName, Signal], readings: Mapping[SignalName, Reading]
) -> list[tuple[str, str]]:
    """Derive a missing load, or return a problem if it is that of gates. A derived load would omit their queues."""
    is_missing = readings[SignalName.IN_FLIGHT].scope == 0 and signals[SignalName.IN_FLIGHT].health is Health.EMPTY
    if view.has_gate and is_missing and "newest" in view.rows[0]:
        return [(Reason.NOT_SCRAPED, LOAD_NOT_SCRAPED)]
    derive(signals, readings)
    return []


def _duplicates(view: View, server: str) -> list[tuple[str, str]]:
    if view.rows[0].get(COPIES):
        message = (
            "Prometheus has several copies of the series of one scrape target, so the load is overestimated. This "
            "usually means that HA replicas are not deduplicated. Add the label that distinguishes the copies to "
            f"prometheus.{server}.targetLabels, for example [job, instance, replica]."
        )
    elif view.rows[0].get(JOBS):
        message = (
            "More than one job scrapes the same pods. Each pod is counted once, but you can remove the extra jobs."
        )
    else:
        return []
    return [(Reason.DUPLICATE_SCRAPE, message)]


def _has_no_rows(view: View, reading: Reading) -> bool:
    """Return whether the preset's metric has no series at all, in which case the preset's explanation applies."""
    return reading.scope == 0 and all(row not in view.rows[scope] for scope, row in reading.count_rows[:1])


def _remedy(view: View, reading: Reading) -> str:
    """Return the sentence that says how to fix a failed query, if the error itself does not."""
    if isinstance(reading.error, Unreachable):
        return " Check that the server is running and that the operator can reach its url."
    if isinstance(reading.error, TimedOut) and reading.signal in _DEMAND_FIELDS:
        return " Check the load on the server, and how many series spec.tuning.replicas.externalDemand selects."
    if isinstance(reading.error, TimedOut):
        return " Check the load on the server, or raise its timeoutSeconds."
    if reading.signal in _DEMAND_FIELDS and is_rejected(reading.error):
        return " Check spec.tuning.replicas.externalDemand.parameters, and the template."
    own = [source for source in reading.sources if source != PRESET] if reading.scope == 1 else []
    if reading.error is None or reading.error.reason is not Reason.QUERY_REFUSED or not own or view.is_recognized:
        return ""
    names = {field: name for name, field in FIELDS.items()}
    return f" Correct {' or '.join(f'spec.signals.overrides.{names.get(source, source)}' for source in own)}."


def _read(view: View, reading: Reading, problems: list[tuple[str, str]]) -> Signal:
    if reading.error is not None:
        return Signal(None, Health.ERROR, None, str(reading.error))
    value = view.rows[reading.scope].get(reading.row)
    if reading.doubts and (index := view.rows[0].get(reading.doubt_row)) is not None:
        reason, message = reading.doubts[int(index)]
        problems.insert(0, (reason, message))  # It matters more than any problem of the pods' own metrics.
        if value is not None and 0 < value < inf:
            return Signal(value, Health.PARTIAL, None, message)
        return Signal(None, Health.EMPTY, None, message)
    if value is None or not isfinite(value):
        return _without_value(view, reading, value)
    health, detail, observed_at = _source_state(view, reading)
    if value < -TOLERANCE or value > reading.max_value + TOLERANCE:
        return Signal(None, Health.INVALID, observed_at, f"{value:g} is out of range")
    value = max(value, 0.0)  # Rounding can leave a value below zero, and the core takes square roots.
    if reading.partial and health is not Health.STALE:
        health, detail = Health.PARTIAL, reading.partial
    if health is None:
        health, detail = Health.FRESH, reading.note
        if reading.kind is Assessment.QUANTILE:
            value, health, detail = _assess_quantile(view, reading, value, problems)
    return Signal(None if health in {Health.INVALID, Health.ERROR} else value, health, observed_at, detail)


def _source_state(view: View, reading: Reading) -> tuple[Health | None, str, float | None]:
    if reading.kind is Assessment.TARGETS:
        return None, "", view.now
    if len(reading.sources) == 1:
        return view.state(reading.sources[0])
    worst: tuple[Health | None, str, float | None] = (None, "", None)
    times: list[float] = []
    for source in reading.sources:
        state = view.state(source)
        if state[2] is not None:
            times.append(state[2])
        if worst[0] is None or state[0] in {Health.ERROR, Health.STALE}:
            worst = state
    return worst[0], worst[1], min(times, default=None)


def _without_value(view: View, reading: Reading, value: float | None) -> Signal:
    """Classify a signal without a finite value as idle, unknown or invalid."""
    health, detail, observed_at = _source_state(view, reading)
    idle, why = _is_idle(view, reading)
    if idle:
        if health is None and reading.partial:
            return Signal(None, Health.PARTIAL, observed_at, reading.partial)
        if health is None:
            return Signal(None, Health.IDLE, observed_at, "no traffic")
        return Signal(
            None, Health.EMPTY if health is Health.STALE and observed_at is None else health, observed_at, detail
        )
    if value is not None and not why:
        return Signal(None, Health.INVALID, observed_at, "not a number" if isnan(value) else "infinite")
    if health is Health.ERROR:
        return Signal(None, health, observed_at, detail)
    if health is Health.STALE and observed_at is not None:
        return Signal(None, health, observed_at, detail)
    return Signal(None, Health.EMPTY, observed_at, why or reading.absent)


def _is_idle(view: View, reading: Reading) -> tuple[bool, str]:
    """Return whether a missing value means that there was no traffic and, if it does not, the reason if known."""
    if not reading.count_rows:
        return False, ""
    for scope, row in reading.count_rows:
        count = view.rows[scope].get(row)
        if count is None:
            return False, ""
        if count > 0:
            return False, reading.uncounted if row != reading.count_rows[0][1] else ""
    scope, row = reading.busy_row
    if row and view.rows[scope].get(row, 0.0) > 0:
        waiting = reading.waiting_row
        if not waiting[1] or view.rows[waiting[0]].get(waiting[1], 0.0) > 0:
            return False, "runs were in flight throughout the window, but none was recorded"
    return True, ""


def _assess_quantile(
    view: View, reading: Reading, value: float, problems: list[tuple[str, str]]
) -> tuple[float, Health, str]:
    """Return a quantile with its health and detail. If the buckets cannot locate it, the value is a lower bound."""
    scope, row = reading.count_rows[0]
    count = view.rows[scope].get(row, 0.0)
    mean = view.rows[scope].get(reading.sum_row, 0.0) / count if count > 0 else 0.0
    split = view.split
    if reading.signal is SignalName.LATENCY and split is not None and split.slow_quantile is not None:
        value = split.slow_quantile
        mean = (mean * count / split.window_seconds - split.quick_work) / split.slow_rate
        count = split.slow_rate * split.window_seconds
    target = reading.target or 0.0
    if (bound := _exceeded_bound(view, reading, value, problems)) is not None:
        where = f"above the highest bucket ({bound:g} s)"
    elif bucket := _wide_bucket(view, reading, value, problems):
        bound, mean = bucket[0], min(mean, bucket[1])
        where = f"in the bucket from {bound:g} to {bucket[1]:g} s"
    else:
        few = f"n = {count:.0f}" if count < ENOUGH else ""
        return value, Health.FRESH, "; ".join(filter(None, (reading.note, few)))
    # The mean does not depend on the buckets, so it shows a plain miss, and whether that miss shrinks.
    if max(bound, target) < mean < inf:
        return mean, Health.FRESH, f"at least the mean duration; {where}"
    if bound < target:
        return value, Health.INVALID, f"{where}; the objective cannot be evaluated"
    return value, Health.FRESH, f"at least {bound:g} s, the highest bucket"


def _exceeded_bound(view: View, reading: Reading, value: float, problems: list[tuple[str, str]]) -> float | None:
    """Return the highest finite bucket bound if the quantile is above it. Prometheus then returns that bound."""
    bound = view.slow[reading.scope].get(f"saturated:{reading.row}")
    if reading.signal is SignalName.LATENCY and view.latency_bounds[-1:] == (value,):
        bound = value  # The slow row can be a minute late.
    if bound is None or value < bound:
        return None
    message = (
        f"{reading.signal.value} is above the highest histogram bucket ({bound:g} s), so only a lower bound is known. "
        "Add larger buckets."
    )
    problems.append((Reason.HISTOGRAM_SATURATED, message))
    return bound


def _wide_bucket(
    view: View, reading: Reading, value: float, problems: list[tuple[str, str]]
) -> tuple[float, float] | None:
    """Return the bounds of a wide bucket that contains both the objective and the quantile.

    Within a bucket, a quantile is a linear interpolation. Comparing it with a bucket's bound is exact.
    """
    target = reading.target
    above = next((bound for bound in view.latency_bounds if target is not None and bound >= target), None)
    if target is None or above is None or above == target:
        return None
    below = max((bound for bound in view.latency_bounds if bound < target), default=0.0)
    if above <= WIDE * below:
        return None
    bucket = f"from {below:g} to {above:g} s"
    message = (
        f"The {reading.signal.value} histogram bucket {bucket} is too wide to evaluate an objective of {target:g} s. "
        "Add buckets near the objective."
    )
    problems.append((Reason.HISTOGRAM_COARSE, message))
    return (below, above) if below < value < above else None
