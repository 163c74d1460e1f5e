"""Judgment of one phase against the manifest's objectives, from the load generator's records and process memory.

Latency, errors and memory do not come from Prometheus or the operator. The operator supplies only its decisions.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

from agentscaler.core.model.policy import Policy
from demo.observed import Json, Observations
from demo.plan import Phase
from harness.load_generator import Record

MEMORY_GRACE_SECONDS = 20.0
"""How long a phase may exceed the memory objective. The operator has to observe the excess before it can react."""
IN_PROGRESS_SECONDS = 10.0
"""A decision based on the last samples may still be being written when the metrics disappear."""
SETTINGS = ("replicas", "workers", "cache", "circuitBreaker", "ceiling")


@dataclass(frozen=True)
class Span:
    """A phase with its actual start and end, in Unix seconds."""

    phase: Phase
    began: float
    ended: float
    reached: bool | None = None
    """Whether the phase reached its goal. None if it has none, or if there is no operator."""


@dataclass(frozen=True)
class Verdict:
    """The results of one phase."""

    requests: int
    late_share: float
    own_errors: int
    """Errors, rejections, lost runs and timeouts that a provider outage did not cause."""
    provider_errors: int
    lost: int
    worst_memory_ratio: float
    memory_over_seconds: float
    oom_kills: int
    broken: tuple[str, ...]
    """A description of each missed objective or goal. Empty if all were met."""


@dataclass(frozen=True)
class Changes:
    """The settings that changed in one phase, and why."""

    paths: dict[str, str]
    """The values of each setting that changed, such as `2 -> 6 -> 8`."""
    whys: tuple[str, ...]
    hpa: tuple[int, int] | None
    """Minimum and maximum replica count that the HPA formula would have requested."""
    replicas: tuple[int, int]
    """Minimum and maximum of the actual replica count."""


def verdict(
    policy: Policy,
    span: Span,
    records: Iterable[Record],
    observed: Observations,
    limit_bytes: int,
    *,
    outages: Sequence[tuple[float, float]] = (),
) -> Verdict:
    """Judge a phase by the runs that were sent during it. `outages` lists the start and end of each provider outage."""
    runs = [record for record in records if span.began <= record.sent_at < span.ended]
    wait, errors, memory = policy.objectives.queue_wait, policy.objectives.error_ratio, policy.objectives.memory_ratio
    assert wait is not None
    assert errors is not None
    assert memory is not None
    counts = Counter(record.status for record in runs)
    failed = sum(record.status != "ok" for record in runs)
    provider_errors = sum(_caused_by_provider(record, outages) for record in runs)
    late = sum(is_late(record, wait.target_seconds, outages) for record in runs)
    late_share = late / len(runs) if runs else 0.0
    pods = [sample for sample in observed.pods if span.began <= sample.at < span.ended]
    worst = max((sample.worst_rss_bytes for sample in pods), default=0) / limit_bytes
    over = sum(b.at - a.at for a, b in pairwise(pods) if a.worst_rss_bytes > memory * limit_bytes)
    kills = pods[-1].oom_kills - pods[0].oom_kills if pods else 0
    broken = []
    if not span.phase.backlog and late_share > 1 - wait.quantile + 1e-9:
        broken.append(f"queueWait: {late_share:.1%} of runs waited longer than {wait.target_seconds:g} s")
    if runs and (failed - provider_errors) / len(runs) > errors:
        broken.append(f"errorRate: {(failed - provider_errors) / len(runs):.1%} of runs failed")
    if over > MEMORY_GRACE_SECONDS or kills:
        broken.append(f"memory: above {memory:.0%} for {over:.0f} s, {kills} OOMKilled")
    if counts["lost"]:
        broken.append(f"lost runs: {counts['lost']}")
    if span.phase.without_metrics and (reductions := _reductions(span, observed)):
        broken.append(f"reductions of replicas or workers without metrics: {reductions}")
    if span.reached is False:
        broken.append(f"goal not reached: {span.phase.goal}")
    return Verdict(
        requests=len(runs),
        late_share=late_share,
        own_errors=failed - provider_errors,
        provider_errors=provider_errors,
        lost=counts["lost"],
        worst_memory_ratio=worst,
        memory_over_seconds=over,
        oom_kills=kills,
        broken=tuple(broken),
    )


def _reductions(span: Span, observed: Observations) -> int:
    """Return how often replicas or workers were reduced in a phase, after the metrics had disappeared."""
    since = max(span.began, observed.metrics_missing_since + IN_PROGRESS_SECONDS)
    replicas = [b.at for a, b in pairwise(observed.sizes) if b.replicas < a.replicas]
    workers = [b.at for a, b in pairwise(observed.settings_writes) if _workers(b.settings) < _workers(a.settings)]
    return sum(since <= at < span.ended for at in (*replicas, *workers))


def _caused_by_provider(record: Record, outages: Sequence[tuple[float, float]]) -> bool:
    """Return whether a run failed during a provider outage. A lost run never counts, as a provider cannot lose it."""
    overlaps = any(record.sent_at < until and record.finished_at >= since for since, until in outages)
    return overlaps and record.status in {"error", "rejected", "timeout"}


def is_late(record: Record, target_seconds: float, outages: Sequence[tuple[float, float]]) -> bool:
    """Return whether a run missed the queue-wait target. A timeout is a miss, and an immediate rejection is not."""
    if record.status == "timeout":
        return not _caused_by_provider(record, outages)
    return record.queue_wait_seconds is not None and record.queue_wait_seconds > target_seconds


def changes_in(span: Span, observed: Observations) -> Changes:
    """Return what changed in a phase according to the API server, and why according to the operator's records."""
    start = observed.replicas_at(span.began)
    sizes = [start.replicas] if start else []
    sizes += [size.replicas for size in observed.sizes if span.began < size.at <= span.ended]
    settings = [observed.settings_at(span.began)]
    settings += [each.settings for each in observed.settings_writes if span.began < each.at <= span.ended]
    ceilings = [each.runs or "none" for each in observed.ceilings if span.began < each.at <= span.ended]
    paths = {
        "replicas": _path(sizes),
        "workers": _path([_workers(each) for each in settings if each]),
        "cache": _path([_cache(each) for each in settings if each]),
        "circuitBreaker": _path([_breaker(each) for each in settings if each]),
        "ceiling": _path([observed.ceiling_at(span.began) or "none", *ceilings]),
    }
    within = [record for at, record in sorted(observed.records.items()) if span.began <= at < span.ended]
    hpa_counts = [record["decision"]["hpa_replicas"] for record in within]
    known = [each for each in hpa_counts if each is not None]
    whys = [
        f"{decision['diagnosis']}: {decision['reason']}"
        for record in within
        if changed_settings(decision := record["decision"])
    ]
    return Changes(
        paths={setting: path for setting, path in paths.items() if " -> " in path},
        whys=tuple(dict.fromkeys(whys)),
        hpa=(min(known), max(known)) if known else None,
        replicas=(min(sizes, default=0), max(sizes, default=0)),
    )


def changed_settings(decision: Json) -> tuple[str, ...]:
    """Return the settings that a decision changes."""
    before, after = decision["current"], decision["settings"]
    names = {"replicas": "replicas", "workers": "workers", "cache": "cache", "circuitBreaker": "breaker"}
    return tuple(setting for setting, name in names.items() if before[name] != after[name])


def _path(values: Sequence[Any]) -> str:
    """Format a sequence of values without repetitions. A long sequence is reduced to its turning points."""
    steps = [value for i, value in enumerate(values) if value is not None and (i == 0 or values[i - 1] != value)]
    if len(steps) > 4 and all(isinstance(step, int) for step in steps):
        turns = [b for a, b, c in zip(steps, steps[1:], steps[2:], strict=False) if (b - a) * (c - b) < 0]
        steps = [steps[0], *turns, steps[-1]]
    shown = [str(step) for step in steps]
    return " -> ".join(shown if len(shown) <= 6 else [*shown[:3], "...", *shown[-2:]])


def _workers(settings: Json) -> Any:
    return settings.get("workers", {}).get("maxConcurrent")


def _cache(settings: Json) -> Any:
    size = settings.get("cache", {}).get("maxBytes")
    return None if size is None else f"{size / 2**10:.0f}Ki"


def _breaker(settings: Json) -> Any:
    breaker = settings.get("circuitBreaker", {})
    threshold, wait = breaker.get("failureRateThresholdPercent"), breaker.get("waitDurationInOpenStateSeconds")
    return None if threshold is None else f"{threshold}%/{wait}s"
