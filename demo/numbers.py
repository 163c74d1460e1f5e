"""The checks of a demo run, each with a measured value and a target."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from statistics import median

from demo.judge import CEILING_RANGE, Span, Verdict, changed_settings
from demo.observed import Observations, SettingsWrite
from demo.plan import POOL_SIZE, RUN_SECONDS, Event
from harness.load_generator import Record, summarize

REACTION_TARGET_SECONDS = 15.0
DELIVERY_TARGET_SECONDS = 5.0
EARLY_SECONDS = 20.0
LATENCY_WINDOW_SECONDS = 20.0
RECOVERED_FACTOR = 2.0
"""Latency has recovered when its median is at most this multiple of the median in the phase before the saturation."""
IN_PROGRESS_SECONDS = 1.0
"""A decision based on the last samples may still be being written when the metrics disappear."""
EXPECTED_CAUSES = {
    "replicas": ("Demand", "WorkerBound", "ReplicaBound", "MemoryLimited"),
    "workers": ("Economy", "MemoryPressure"),
    "cache": ("MemoryBound", "MemoryLimited"),
    "circuitBreaker": ("DependencyBound",),
}
"""The expected causes for a change of each setting: the decision's diagnosis, or the reason of the rule that changed
it. Both count because a decision has only one diagnosis, and a recent outage can mask memory pressure."""


@dataclass(frozen=True)
class Check:
    """One check. `good` is None if there is no target or nothing to compare."""

    what: str
    value: str
    bar: str
    good: bool | None


def numbers(
    observed: Observations,
    spans: Sequence[Span],
    verdicts: Sequence[Verdict],
    wasted_off_per_minute: float | None,
    records: Sequence[Record] = (),
) -> list[Check]:
    """Return the checks of a run with the operator. Omit those of phases that did not run, as in a trace replay."""
    spike = next((span for span in spans if span.phase.rate >= 5 and not span.phase.curve), None)
    outage = next((span for span in spans if span.phase.provider_outage), None)
    saturation = next((pair for pair in pairwise(spans) if pair[1].phase.saturates), None)
    scripted = not any(span.phase.curve for span in spans)
    return [
        *((_reaction(observed, spike),) if spike else ()),
        _delivery(observed, needed=scripted),
        *(_reductions_without_metrics(observed, spans) if any(span.phase.without_metrics for span in spans) else ()),
        *(_outage(observed, outage, wasted_off_per_minute) if outage else ()),
        *(_saturation(observed, records, *saturation) if saturation else ()),
        *(_causes(observed) if scripted else ()),
        _count("requests lost", sum(verdict.lost for verdict in verdicts)),
        _count("pods OOMKilled", sum(verdict.oom_kills for verdict in verdicts)),
    ]


def wasted_per_minute(observed: Observations, began: float, ended: float) -> float | None:
    """Return the failed provider calls per minute."""
    inside = [sample for sample in observed.upstream if began <= sample.at <= ended]
    if len(inside) < 2:
        return None
    return 60.0 * (inside[-1].failed - inside[0].failed) / (inside[-1].at - inside[0].at)


def recovered_at(span: Span) -> float:
    """Return the time at which the provider recovered."""
    return span.began + next(at for at, event in span.phase.events if event is Event.PROVIDER_RECOVERS)


def _reaction(observed: Observations, spike: Span) -> Check:
    """Measure the time until enough capacity was requested. It is 0 if there was enough before the spike."""
    runs = spike.phase.runs_per_second(0.0) * RUN_SECONDS

    def has_capacity(at: float) -> bool:
        size, settings = observed.replicas_at(at), observed.settings_at(at)
        return bool(size and settings and size.replicas * settings["workers"]["maxConcurrent"] >= runs)

    moments = (spike.began, *(each.at for each in observed.sizes), *(each.at for each in observed.settings_writes))
    delays = min(
        (at - spike.began for at in moments if spike.began <= at < spike.ended and has_capacity(at)), default=None
    )
    return _seconds("spike: time until enough capacity was requested", delays, REACTION_TARGET_SECONDS)


def _workers(write: SettingsWrite) -> int:
    return int(write.settings["workers"]["maxConcurrent"])


def _delivery(observed: Observations, *, needed: bool) -> Check:
    what = "time until all agents applied a new worker limit (max; median)"
    if not needed and not _worker_writes(observed):
        return Check(what, "the limit did not change", f"<= {DELIVERY_TARGET_SECONDS:g} s", good=None)
    delays = [
        seconds
        for write in _worker_writes(observed)
        if (seconds := _seconds_until_applied(observed, write)) is not None
    ]
    if not delays:
        return Check(what, "never observed", f"<= {DELIVERY_TARGET_SECONDS:g} s", good=False)
    value = f"{max(delays):.1f} s; {median(delays):.1f} s of {len(delays)} writes"
    return Check(what, value, f"<= {DELIVERY_TARGET_SECONDS:g} s", max(delays) <= DELIVERY_TARGET_SECONDS)


def _worker_writes(observed: Observations) -> list[SettingsWrite]:
    changes = pairwise(observed.settings_writes)
    return [after for before, after in changes if before.settings.get("workers") != after.settings.get("workers")]


def _seconds_until_applied(observed: Observations, write: SettingsWrite) -> float | None:
    """Return the seconds until all agents that were serving applied a write. Ignore those that terminated first."""
    serving = {sample.pod for sample in observed.agents if write.at - 1.5 <= sample.at <= write.at}
    delays = []
    for pod in serving:
        after = [sample for sample in observed.agents if sample.pod == pod and sample.at > write.at]
        first = next((sample.at for sample in after if sample.generation >= write.generation), None)
        if first is not None:
            delays.append(first - write.at)
        elif after and after[-1].at - write.at > DELIVERY_TARGET_SECONDS:
            delays.append(after[-1].at - write.at)  # it never applied the write
    return max(delays) if delays else None


def _reductions_without_metrics(observed: Observations, spans: Sequence[Span]) -> list[Check]:
    since = observed.metrics_missing_since + IN_PROGRESS_SECONDS
    until = max(span.ended for span in spans if span.phase.without_metrics)
    replicas = sum(since <= b.at < until and b.replicas < a.replicas for a, b in pairwise(observed.sizes))
    workers = sum(since <= b.at < until and _workers(b) < _workers(a) for a, b in pairwise(observed.settings_writes))
    what = "reductions while metrics were unavailable"
    return [_count(f"{what}: replicas", replicas), _count(f"{what}: workers", workers)]


def _outage(observed: Observations, outage: Span, wasted_off_per_minute: float | None) -> list[Check]:
    recovered = recovered_at(outage)
    changed = sum(outage.began <= b.at < recovered and a.replicas != b.replicas for a, b in pairwise(observed.sizes))
    breakers = [
        (a.settings.get("circuitBreaker"), b.settings.get("circuitBreaker"))
        for a, b in pairwise(observed.settings_writes)
        if outage.began <= b.at < outage.ended
    ]
    changes_made = sum(before != after for before, after in breakers)
    early = wasted_per_minute(observed, outage.began, outage.began + EARLY_SECONDS)
    late = wasted_per_minute(observed, outage.began + EARLY_SECONDS, recovered)
    overall = wasted_per_minute(observed, outage.began, recovered)
    # Shown without a target, because it comes from another demo run with a different number of requests.
    without = "" if wasted_off_per_minute is None else f"; without the operator {wasted_off_per_minute:.0f}"
    fell = early is not None and late is not None and late < early
    return [
        _count("replica changes during the outage and the 429s", changed),
        Check("circuit breaker changes during the outage", str(changes_made), ">= 1", changes_made >= 1),
        Check(
            f"failed provider calls per minute (first {EARLY_SECONDS:g} s, later, overall)",
            f"{early or 0:.0f}, {late or 0:.0f}, {overall or 0:.0f}{without}",
            "later < first",
            fell,
        ),
    ]


def _saturation(observed: Observations, records: Sequence[Record], before: Span, span: Span) -> list[Check]:
    detected = [each for each in observed.ceilings if each.runs is not None]
    first = next((each.at - span.began for each in detected if span.began <= each.at <= span.ended), None)
    ceiling = observed.ceiling_at(span.ended)

    def median_latency(since: float, until: float) -> float:
        return summarize(records, since=since, until=until).latency_seconds.p50 or 0.0

    count = int((span.ended - span.began) / LATENCY_WINDOW_SECONDS)
    ends = [span.ended - n * LATENCY_WINDOW_SECONDS for n in range(count)]
    windows = [median_latency(end - LATENCY_WINDOW_SECONDS, end) for end in ends]
    baseline, last = median_latency(before.began, before.ended), windows[0]
    return [
        _count("ceilings detected before the agent saturated", sum(each.at < span.began for each in detected)),
        Check(
            f"saturation: concurrency ceiling for a pool of {POOL_SIZE}",
            "none detected" if ceiling is None or first is None else f"{ceiling}, first detected after {first:.0f} s",
            f"{CEILING_RANGE[0]} to {CEILING_RANGE[-1]}",
            first is not None and ceiling in CEILING_RANGE,
        ),
        Check(
            f"saturation: median latency (before, worst and last {LATENCY_WINDOW_SECONDS:g} s)",
            f"{baseline:.1f} s, {max(windows):.1f} s, {last:.1f} s",
            f"last <= {RECOVERED_FACTOR:g} x before",
            0 < last <= RECOVERED_FACTOR * baseline,
        ),
    ]


def _causes(observed: Observations) -> list[Check]:
    found: dict[str, set[str]] = {setting: set() for setting in EXPECTED_CAUSES}
    tuned = {name for write in observed.settings_writes for name in write.settings}
    for record in observed.records.values():
        for setting in changed_settings(record["decision"]):
            found[setting].add(record["decision"]["diagnosis"])
            found[setting] |= {
                step["reason"] for step in record["decision"].get("steps", ()) if step["knob"] == setting
            }
    return [
        Check(
            f"{setting} changed because of {' or '.join(expected)}",
            "yes" if found[setting] & set(expected) else f"no ({', '.join(sorted(found[setting])) or 'unchanged'})",
            "yes",
            bool(found[setting] & set(expected)),
        )
        for setting, expected in EXPECTED_CAUSES.items()
        if setting != "cache" or setting in tuned  # a gate has no cache
    ]


def _seconds(what: str, value: float | None, bar: float) -> Check:
    shown = "never" if value is None else f"{value:.1f} s"
    return Check(what, shown, f"<= {bar:g} s", value is not None and value <= bar)


def _count(what: str, value: int) -> Check:
    return Check(what, str(value), "0", value == 0)
