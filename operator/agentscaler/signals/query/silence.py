"""The rows that show why scraped pods have no series of runs: no run has arrived, or the mapping misses the runs."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from agentscaler.catalog.metrics import Metric, MetricKind, Metrics, counter
from agentscaler.signals.query.item import Item
from agentscaler.signals.query.promql import Dialect, is_classic
from agentscaler.signals.query.scrapes import UP

HALF_SCRAPED_PODS: Final = "halfScrapedPods"
"""Row with the number of pods that one job scrapes and another cannot. The missing series may be in the latter."""
RESTARTED_PODS: Final = "restartedPods"
"""Row with the number of pods that had series of runs a moment ago. A restart has erased them."""
WORK: Final = "work:"
"""Prefix of a row with the highest mean concurrency of a pod according to one metric, whose name follows."""
LAST_SEEN: Final = "lastSeen"
"""Row with the last time at which any pod had a series of runs."""
LAST_BUSY: Final = "lastBusy"
"""Row with the last time at which those series showed a run."""
FIRST_TARGET: Final = "firstTarget"
"""Row with the first time at which one of the current pods was a scrape target."""

WORK_SECONDS: Final = 120
"""The seconds over which the work of a pod is measured. A longer window would hide the work of a new pod."""
PAST_SECONDS: Final = 3600
"""The seconds in which the mapping must have worked. A scale-in takes less."""
MAX_TIMERS: Final = 20
"""Limit on the unmapped histograms that are read for one object, which bounds the length of the query."""

_TIMER: Final = re.compile(r".*(seconds|duration|latency|time|_ms_).*(?<=_)sum")
_IN_MILLISECONDS: Final = re.compile(r".*_(ms|millis|milliseconds)_sum")
_NOTHING: Final[frozenset[str]] = frozenset()


def present(m: Metrics, d: Dialect, names: Iterable[str]) -> list[Item]:
    """Build the rows for the work that the pods' timers record, whatever their labels.

    Args:
        m: The object's metrics.
        d: The dialect.
        names: The names of all metrics that the pods export.
    """
    window = d.server.window(WORK_SECONDS)
    mapped = _without_matchers(metric for each in m.chain for metric in (each.duration, each.successful_duration))
    work = {_first_name(each): d.per_pod(d.histogram_part(each, "sum", window)) for each in mapped}
    for timer in _other_timers(names, mapped):
        work[timer.name.removesuffix("_sum")] = d.per_pod(d.rate(timer, window))
    for each in _without_matchers(each.in_flight for each in m.chain):
        # An open stream is in no histogram yet. One request is the scrape itself.
        work[_first_name(each)] = f"({d.per_pod(d.lowest(each, window))} - 1)"
    up = d.fresh(UP, d.server.stale_after_seconds)
    scraped = f"({d.per_pod(up, within='max')} > 0)"  # The rates of replaced pods outlive them.
    items = [
        Item(f"{WORK}{name}", _NOTHING, d.per_object("max", f"{pods} and {scraped}")) for name, pods in work.items()
    ]
    if counters := _counters(m):
        earlier = " or ".join(d.per_pod(d.over("count_over_time", each, window)) for each in counters)
        items.append(Item(RESTARTED_PODS, _NOTHING, d.per_object("count", f"({earlier}) and {scraped}")))
    half_scraped = f"({scraped} > {d.per_pod(up, within='min', across='min')})"
    return [*items, Item(HALF_SCRAPED_PODS, _NOTHING, d.per_object("count", half_scraped))]


def past(m: Metrics, d: Dialect) -> list[Item]:
    """Build the rows for how the object's series of runs have ended. Times are Unix seconds, in steps of a scrape."""
    step = d.server.interval_seconds
    gauges = [d.value(each) for each in dict.fromkeys(each.in_flight for each in m.chain) if each]
    changes = [f"({d.value(each)} != bool {d.earlier(each, step)})" for each in _counters(m)]
    if not gauges and not changes:
        return []
    runs = " or ".join(d.per_object("max", d.with_object(each)) for each in (*gauges, *changes))
    steps = f"[{PAST_SECONDS}s:{step}s]"
    targets = f"(0 * {d.per_pod(d.value(UP))} + time())"
    first_times = f"((min_over_time({targets}{steps}) and {targets}) or {targets})"
    return [
        Item(LAST_SEEN, _NOTHING, f"max_over_time((0 * ({runs}) + time()){steps})"),
        Item(LAST_BUSY, _NOTHING, f"max_over_time((0 * (({runs}) > 0) + time()){steps})"),
        Item(FIRST_TARGET, _NOTHING, d.per_object("min", first_times)),
    ]


def _other_timers(names: Iterable[str], mapped: Iterable[Metric]) -> list[Metric]:
    """Return the sums of the other histograms and summaries whose names say that they measure time."""
    known = {f"{name.removesuffix('_bucket')}_sum" for each in mapped for name in each.name.split("|")}
    timers = sorted(name for name in names if _TIMER.fullmatch(name) and name not in known and is_classic(name))
    return [
        replace(counter(name), scale=0.001 if _IN_MILLISECONDS.fullmatch(name) else 1.0) for name in timers[:MAX_TIMERS]
    ]


def _without_matchers(metrics: Iterable[Metric | None]) -> list[Metric]:
    return list(dict.fromkeys(replace(each, matchers=()) for each in metrics if each))


def _first_name(metric: Metric) -> str:
    return metric.name.partition("|")[0].removesuffix("_bucket")


def _counters(m: Metrics) -> list[Metric]:
    return [_count(each) for each in dict.fromkeys(each.requests for each in m.chain) if each]


def _count(metric: Metric) -> Metric:
    """Return the counter of a classic histogram's observations, or any other metric unchanged."""
    if metric.kind is not MetricKind.HISTOGRAM:
        return metric
    names = (f"{name.removesuffix('_bucket')}_count" for name in metric.name.split("|"))
    return counter("|".join(names), *metric.matchers)
