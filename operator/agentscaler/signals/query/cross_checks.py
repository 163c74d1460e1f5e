"""The rows with which `evaluation.cross_checks` finds impossible metrics. Only objects without a gate need them."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from agentscaler.catalog.exporters import EXPORTERS, PATH_LABELS
from agentscaler.catalog.metrics import NEGATED, Metric, MetricKind, Metrics, counter, gauge
from agentscaler.core.model.observation import RATE_SECONDS
from agentscaler.signals.query.item import Item, along
from agentscaler.signals.query.promql import Dialect
from agentscaler.signals.query.scrapes import SCRAPE_DURATION, TIMED_OUT_SECONDS, UP

JUMPING_PODS: Final = "jumpingPods"
"""Row with the number of pods whose counter of runs has jumped backwards without a sign of a restart."""
IN_FLIGHT_FLOOR: Final = "inFlightFloor"
"""Row with the runs that the gauges have shown throughout the last `CHECKED_SECONDS`."""
OTHER_WORK: Final = "otherWork"
"""Row with the mean number of open requests whose method is not that of runs."""
NEW_SERIES: Final = "newSeries"
"""Row with the series of runs that have appeared in the last `CHECKED_SECONDS`, in pods that have many new ones."""
FIRST_RUNS: Final = "firstRuns"
"""Row with the completed runs of the last `CHECKED_SECONDS` that no rate counts, because each began a series."""
OTHER_WORK_SECONDS: Final = 300
"""The window of `OTHER_WORK`. It is that of the rate with which the row is compared."""
MANY_SERIES: Final = 10
"""A pod gains fewer series than this from its usual routes and status codes."""
CHECKED_SECONDS: Final = 600
"""The seconds that the checks look back. It is the window of the longest rate, which one jump distorts."""
REPEATED_JUMPS: Final = 3
"""This many jumps without any sign of a restart are no restarts. The kubelet delays a third restart by 20 s."""
JUMPS_PER_OUTAGE: Final = 3
"""The jumps that one series of refused scrapes explains. In a crash loop, some restarts fall between two scrapes."""
RESTARTED_SHARE: Final = 0.3
"""A counter that keeps more than this share of its highest value has not restarted, or lived for three scrapes."""
FEW_RUNS: Final = 3
"""A restarted process can complete this many runs before its first scrape, whatever it completed before."""
_METHOD_LABELS: Final = frozenset(each.method_label for each in EXPORTERS)
"""The labels in which the known exporters record a request's method."""
_ROUTE_LABELS: Final = _METHOD_LABELS | set(PATH_LABELS)
_PROCESS_START: Final = gauge("process_start_time_seconds")
"""The Unix time at which the scraped process started. Most exporters have it."""


def jumping_pods(m: Metrics, d: Dialect) -> list[Item]:
    """Build the row for the pods in which several processes answer the scrapes, each with its own counters.

    `rate` takes each jump backwards for a restart, and counts the whole value after it as new runs. After a true
    restart that value is small. One jump to a large value is therefore enough, and it is the one that inflates a rate.
    """
    alternatives = dict.fromkeys(each.requests for each in m.chain)
    counters = [each for each in alternatives if each is not None and each.kind is not MetricKind.GAUGE]
    if not counters:
        return []
    resets = _over(d, "resets", counters, CHECKED_SECONDS)
    histograms = [each for each in counters if each.kind is MetricKind.HISTOGRAM]
    if histograms:
        resets = d.either(resets, _over(d, "resets", histograms, CHECKED_SECONDS, suffix=""))
    outages = _refusals(d)
    jumps = f"({d.per_pod(resets, within='max')} - {JUMPS_PER_OUTAGE} * {d.per_pod(outages, within='max')})"
    windows = sorted({d.server.window(int(RATE_SECONDS)), CHECKED_SECONDS})
    stayed_high = d.per_pod(" or ".join(_stayed_high(d, counters, window) for window in windows), within="max")
    needed_jumps = f"((0 * {stayed_high} + 1) or (0 * {d.per_pod(outages, within='max')} + {REPEATED_JUMPS}))"
    pods = f"(({jumps} >= {needed_jumps}) unless {d.per_pod(_restarted(d), within='max')})"
    return [Item(JUMPING_PODS, frozenset({"requests"}), d.per_object("count", pods))]


@along
def in_flight_floor(m: Metrics, d: Dialect) -> list[Item]:
    """Build the row for the sum of each gauge's lowest value. Only gauges that exist for the whole window count."""
    if not m.in_flight or not m.duration:
        return []
    lowest = d.lowest(m.in_flight, CHECKED_SECONDS)
    lasting = f"({lowest} and {d.value(m.in_flight)} and {d.earlier(m.in_flight, CHECKED_SECONDS)})"
    return [Item(IN_FLIGHT_FLOOR, frozenset({"in_flight"}), d.per_object("sum", d.per_pod(lasting)))]


def unseen_runs(m: Metrics, d: Dialect) -> list[Item]:
    """Build the rows for the work that a recognized exporter records, but that its mapping does not show.

    The mapping assumes the method of runs. And `rate` misses the first run of each series, which is every run if a
    label has a new value for each request.

    A histogram without a method and a path has other reasons for new series, such as one for each API key. The runs
    that `rate` counts are then a fair sample. If a gauge shows the load, only the completions are too low.
    """
    if m.duration is None:
        return []
    if m.in_flight and m.requests and _ROUTE_LABELS.isdisjoint(dict(m.duration.matchers)):
        return [Item(FIRST_RUNS, frozenset({"requests"}), d.per_object("sum", _new_series(m.requests, d)))]
    fields = frozenset({"duration"})
    items = [Item(NEW_SERIES, fields, d.per_object("sum", f"({_new_series(m.duration, d)} >= {MANY_SERIES})"))]
    other_methods = tuple(
        (label, NEGATED + value.removeprefix("~") if label in _METHOD_LABELS else value)
        for label, value in m.duration.matchers
    )
    if other_methods != m.duration.matchers:
        work = d.histogram_part(replace(m.duration, matchers=other_methods), "sum", d.server.window(OTHER_WORK_SECONDS))
        items.append(Item(OTHER_WORK, fields, d.per_object("sum", d.per_pod(work))))
    return items


def _new_series(metric: Metric, d: Dialect) -> str:
    """Return how many series of a counter or a histogram have appeared in each pod in the last `CHECKED_SECONDS`."""
    counts = counter(f"{metric.name}_count", *metric.matchers) if metric.kind is MetricKind.HISTOGRAM else metric
    return d.per_pod(f"({d.value(counts)} unless {d.earlier(counts, CHECKED_SECONDS)})", within="count")


def _refusals(d: Dialect) -> str:
    """Return how often each target has stopped answering, or 0 if it has timed out.

    A process that restarts refuses a scrape at once. One that lets a scrape time out is overloaded, and still runs.
    """
    outages = d.over("resets", UP, CHECKED_SECONDS)
    timed_out = f"({d.over('max_over_time', SCRAPE_DURATION, CHECKED_SECONDS)} >= {TIMED_OUT_SECONDS})"
    return f"(({outages} unless {timed_out}) or (0 * {outages}))"


def _stayed_high(d: Dialect, counters: list[Metric], window: int) -> str:
    """Return the series that have jumped backwards in a window, but not to a value near zero."""
    lowest = _over(d, "min_over_time", counters, window)
    highest = _over(d, "max_over_time", counters, window)
    return f"(({lowest} > {FEW_RUNS} > {RESTARTED_SHARE} * {highest}) and ({_over(d, 'resets', counters, window)} > 0))"


def _restarted(d: Dialect) -> str:
    """Return the targets whose process was replaced in the window. The start times of several processes alternate."""
    is_young = f"({d.value(_PROCESS_START)} > time() - {CHECKED_SECONDS + d.server.stale_after_seconds:g})"
    changes = d.over("changes", _PROCESS_START, CHECKED_SECONDS)
    alternations = d.over("resets", _PROCESS_START, CHECKED_SECONDS)
    return f"({is_young} and ({changes} > 0) and ({alternations} == 0))"


def _over(d: Dialect, function: str, counters: list[Metric], window: int, suffix: str = "_count") -> str:
    """Apply a range function to the series of all alternative counters. The suffix applies only to histograms."""
    return f"({' or '.join(d.over(function, each, window, suffix) for each in counters)})"
