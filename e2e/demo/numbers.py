"""The checks of a demo run, each with a measured value and a target."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from statistics import median

from e2e.demo.judge import CEILING_RANGE, Span, Verdict, moved_knobs
from e2e.demo.plan import POOL_SIZE, RUN_SECONDS, Act
from e2e.demo.world import Delivered, World
from e2e.harness.load_generator import Record, summarize

REACTION_BAR_SECONDS = 15.0
DELIVERY_BAR_SECONDS = 5.0
EARLY_SECONDS = 20.0
LATENCY_WINDOW_SECONDS = 20.0
RECOVERED_FACTOR = 2.0
"""Latency has recovered when its median is at most this multiple of the median in the phase before the saturation."""
UNDER_WAY_SECONDS = 1.0
"""A decision based on the last samples may still be being written when the metrics disappear."""
RIGHT = {
    "replicas": ("Demand", "WorkerBound", "ReplicaBound", "MemoryLimited"),
    "workers": ("Economy", "MemoryPressure"),
    "cache": ("MemoryBound", "MemoryLimited"),
    "circuitBreaker": ("DependencyBound",),
}
"""The expected causes for a change of each setting: the decision's diagnosis, or the reason of the rule that changed
it. Both count because a decision has only one diagnosis, and a recent outage can mask memory pressure."""


@dataclass(frozen=True)
class Number:
    """One check. `good` is None if there is no target or nothing to compare."""

    what: str
    value: str
    bar: str
    good: bool | None


def numbers(
    world: World,
    spans: Sequence[Span],
    verdicts: Sequence[Verdict],
    wasted_off_per_minute: float | None,
    records: Sequence[Record] = (),
) -> list[Number]:
    """Return the checks of a run with the operator. Omit those of phases that did not run, as in a trace replay."""
    spike = next((span for span in spans if span.phase.rate >= 5 and not span.phase.curve), None)
    outage = next((span for span in spans if span.phase.provider_ill), None)
    saturation = next((pair for pair in pairwise(spans) if pair[1].phase.saturates), None)
    scripted = not any(span.phase.curve for span in spans)
    return [
        *((_reaction(world, spike),) if spike else ()),
        _delivery(world, needed=scripted),
        *(_blind(world, spans) if any(span.phase.blind for span in spans) else ()),
        *(_outage(world, outage, wasted_off_per_minute) if outage else ()),
        *(_saturation(world, records, *saturation) if saturation else ()),
        *(_knobs(world) if scripted else ()),
        _count("requests lost", sum(verdict.lost for verdict in verdicts)),
        _count("pods OOMKilled", sum(verdict.oom_kills for verdict in verdicts)),
    ]


def wasted_per_minute(world: World, began: float, ended: float) -> float | None:
    """Return the failed provider calls per minute."""
    inside = [sample for sample in world.upstream if began <= sample.at <= ended]
    if len(inside) < 2:
        return None
    return 60.0 * (inside[-1].failed - inside[0].failed) / (inside[-1].at - inside[0].at)


def ill_until(span: Span) -> float:
    """Return the time at which the provider recovered."""
    return span.began + next(at for at, act in span.phase.acts if act is Act.PROVIDER_WELL)


def _reaction(world: World, spike: Span) -> Number:
    """Measure the time until enough capacity was requested. It is 0 if there was enough before the spike."""
    runs = spike.phase.runs_per_second(0.0) * RUN_SECONDS

    def are_enough(at: float) -> bool:
        size, settings = world.size_at(at), world.settings_at(at)
        return bool(size and settings and size.replicas * settings["workers"]["maxConcurrent"] >= runs)

    moments = (spike.began, *(each.at for each in world.sizes), *(each.at for each in world.deliveries))
    took = min((at - spike.began for at in moments if spike.began <= at < spike.ended and are_enough(at)), default=None)
    return _seconds("spike: time until enough capacity was requested", took, REACTION_BAR_SECONDS)


def _workers(delivered: Delivered) -> int:
    return int(delivered.settings["workers"]["maxConcurrent"])


def _delivery(world: World, *, needed: bool) -> Number:
    what = "time until all agents applied a new worker limit (max; median)"
    if not needed and not _worker_writes(world):
        return Number(what, "the limit did not change", f"<= {DELIVERY_BAR_SECONDS:g} s", good=None)
    took = [seconds for write in _worker_writes(world) if (seconds := _in_force_after(world, write)) is not None]
    if not took:
        return Number(what, "never observed", f"<= {DELIVERY_BAR_SECONDS:g} s", good=False)
    value = f"{max(took):.1f} s; {median(took):.1f} s of {len(took)} writes"
    return Number(what, value, f"<= {DELIVERY_BAR_SECONDS:g} s", max(took) <= DELIVERY_BAR_SECONDS)


def _worker_writes(world: World) -> list[Delivered]:
    changes = pairwise(world.deliveries)
    return [after for before, after in changes if before.settings.get("workers") != after.settings.get("workers")]


def _in_force_after(world: World, write: Delivered) -> float | None:
    """Return the seconds until all agents that were serving applied a write. Ignore those that terminated first."""
    serving = {sample.pod for sample in world.agents if write.at - 1.5 <= sample.at <= write.at}
    took = []
    for pod in serving:
        after = [sample for sample in world.agents if sample.pod == pod and sample.at > write.at]
        first = next((sample.at for sample in after if sample.generation >= write.generation), None)
        if first is not None:
            took.append(first - write.at)
        elif after and after[-1].at - write.at > DELIVERY_BAR_SECONDS:
            took.append(after[-1].at - write.at)  # it never applied the write
    return max(took) if took else None


def _blind(world: World, spans: Sequence[Span]) -> list[Number]:
    since = world.blind_since + UNDER_WAY_SECONDS
    until = max(span.ended for span in spans if span.phase.blind)
    replicas = sum(since <= b.at < until and b.replicas < a.replicas for a, b in pairwise(world.sizes))
    workers = sum(since <= b.at < until and _workers(b) < _workers(a) for a, b in pairwise(world.deliveries))
    what = "reductions while metrics were unavailable"
    return [_count(f"{what}: replicas", replicas), _count(f"{what}: workers", workers)]


def _outage(world: World, outage: Span, wasted_off_per_minute: float | None) -> list[Number]:
    well = ill_until(outage)
    changed = sum(outage.began <= b.at < well and a.replicas != b.replicas for a, b in pairwise(world.sizes))
    breakers = [
        (a.settings.get("circuitBreaker"), b.settings.get("circuitBreaker"))
        for a, b in pairwise(world.deliveries)
        if outage.began <= b.at < outage.ended
    ]
    moved = sum(before != after for before, after in breakers)
    early = wasted_per_minute(world, outage.began, outage.began + EARLY_SECONDS)
    late = wasted_per_minute(world, outage.began + EARLY_SECONDS, well)
    whole = wasted_per_minute(world, outage.began, well)
    # Shown without a target, because it comes from another demo run with a different number of requests.
    without = "" if wasted_off_per_minute is None else f"; without the operator {wasted_off_per_minute:.0f}"
    fell = early is not None and late is not None and late < early
    return [
        _count("replica changes during the outage and the 429s", changed),
        Number("circuit breaker changes during the outage", str(moved), ">= 1", moved >= 1),
        Number(
            f"failed provider calls per minute (first {EARLY_SECONDS:g} s, later, overall)",
            f"{early or 0:.0f}, {late or 0:.0f}, {whole or 0:.0f}{without}",
            "later < first",
            fell,
        ),
    ]


def _saturation(world: World, records: Sequence[Record], before: Span, span: Span) -> list[Number]:
    detected = [each for each in world.ceilings if each.runs is not None]
    first = next((each.at - span.began for each in detected if span.began <= each.at <= span.ended), None)
    ceiling = world.ceiling_at(span.ended)

    def median_latency(since: float, until: float) -> float:
        return summarize(records, since=since, until=until).latency_seconds.p50 or 0.0

    ends = [span.ended - n * LATENCY_WINDOW_SECONDS for n in range(int(span.phase.seconds / LATENCY_WINDOW_SECONDS))]
    windows = [median_latency(end - LATENCY_WINDOW_SECONDS, end) for end in ends]
    usual, last = median_latency(before.began, before.ended), windows[0]
    return [
        _count("ceilings detected before the agent saturated", sum(each.at < span.began for each in detected)),
        Number(
            f"saturation: concurrency ceiling for a pool of {POOL_SIZE}",
            "none detected" if ceiling is None or first is None else f"{ceiling}, first detected after {first:.0f} s",
            f"{CEILING_RANGE[0]} to {CEILING_RANGE[-1]}",
            first is not None and ceiling in CEILING_RANGE,
        ),
        Number(
            f"saturation: median latency (before, worst and last {LATENCY_WINDOW_SECONDS:g} s)",
            f"{usual:.1f} s, {max(windows):.1f} s, {last:.1f} s",
            f"last <= {RECOVERED_FACTOR:g} x before",
            0 < last <= RECOVERED_FACTOR * usual,
        ),
    ]


def _knobs(world: World) -> list[Number]:
    found: dict[str, set[str]] = {knob: set() for knob in RIGHT}
    tuned = {name for delivered in world.deliveries for name in delivered.settings}
    for record in world.records.values():
        for knob in moved_knobs(record["decision"]):
            found[knob].add(record["decision"]["diagnosis"])
            found[knob] |= {step["reason"] for step in record["decision"].get("steps", ()) if step["knob"] == knob}
    return [
        Number(
            f"{knob} changed because of {' or '.join(right)}",
            "yes" if found[knob] & set(right) else f"no ({', '.join(sorted(found[knob])) or 'unchanged'})",
            "yes",
            bool(found[knob] & set(right)),
        )
        for knob, right in RIGHT.items()
        if knob != "cache" or knob in tuned  # a gate has no cache
    ]


def _seconds(what: str, value: float | None, bar: float) -> Number:
    shown = "never" if value is None else f"{value:.1f} s"
    return Number(what, shown, f"<= {bar:g} s", value is not None and value <= bar)


def _count(what: str, value: int) -> Number:
    return Number(what, str(value), "0", value == 0)
