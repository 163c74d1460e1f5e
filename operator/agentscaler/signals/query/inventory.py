"""The rows that show which metrics and labels the pods of one object have.

Every selector has an exact metric name, because some managed services reject any other.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Final

from agentscaler.catalog.exporters import LABELS_OF_CALLS, PATH_LABELS, Exporter
from agentscaler.catalog.metrics import Metric, MetricKind, counter, gauge, histogram
from agentscaler.frameworks.recognition import CONTRACT_COUNTER, CONTRACT_SERIES
from agentscaler.signals.query.item import Item
from agentscaler.signals.query.promql import Dialect, as_label, is_classic

SERIES: Final = "series"
"""Kind of row with one result for each label set of a metric."""
BOUNDS: Final = "bounds"
"""Kind of row with one result for each bucket of a histogram, or one without `le` for a native histogram."""
LOWEST: Final = "lowest"
"""Kind of row with the lowest recent value of a gauge."""
COUNTS: Final = "counts"
"""Kind of row with the requests of each method."""
SUMS: Final = "sums"
"""Kind of row with the sum of the durations of each method."""
BUCKETS: Final = "buckets"
"""Kind of row with the buckets of each method. A native histogram has one without `le`, for its quick requests."""
SELECTED: Final = "selected"
"""Kind of row that exists if an override, or one matcher of it, selects a series."""
VALUES: Final = "values"
"""Kind of row with one result for each value of a matcher's label."""
SIMILAR: Final = "similar"
"""Kind of row that exists if the pods export an override's metric under a similar name."""

MAX_LABEL_SETS: Final = 500
"""Limit on the results of one row. A label with the path of each request can have any number of values."""
LOWEST_SECONDS: Final = 600
"""The seconds in which a gauge that counts only runs is expected to have been 0 in a quiet pod."""
_NOTHING: Final[frozenset[str]] = frozenset()


def row(kind: str, *subject: str) -> str:
    """Return the name of a row. Names of metrics, labels and inputs contain no space."""
    return " ".join((kind, *subject))


def of_exporters(d: Dialect, exporters: Iterable[Exporter]) -> list[Item]:
    """Build the rows for the metrics of some exporters, and for those of the agent contract."""
    labels: dict[Metric, set[str]] = {counter(name): set() for name in (*CONTRACT_SERIES, CONTRACT_COUNTER)}
    for each in exporters:
        of_interest = {each.status_label, each.method_label, *each.other_status_labels, *dict(each.matchers)}
        of_interest.update(
            each.identified_by or (), PATH_LABELS if each.method_label else (), LABELS_OF_CALLS if each.is_guess else ()
        )
        metrics = (
            *map(histogram, (*each.histograms, each.plain_histogram)),
            *map(counter, (*each.counters, each.marker)),
            *map(gauge, each.gauges),
        )
        for metric in metrics:
            if metric.name and _is_supported(d, metric.name):
                labels.setdefault(metric, set()).update(name for name in of_interest if name and _is_supported(d, name))
    return [item for metric, its_labels in labels.items() for item in _of_metric(d, metric, its_labels)]


def of_timings(d: Dialect, metric: Metric, method_label: str, quick_bound: float) -> list[Item]:
    """Build the rows for the durations of each method in a histogram.

    The other methods of a route that also takes POST requests have one common result, without a method.

    Args:
        d: The dialect.
        metric: The histogram. If it has a label for the route, that is the label of its only matcher.
        method_label: Its label for the method.
        quick_bound: The limit of quick requests, in the histogram's unit.
    """
    native = d.select(metric)
    count = f"histogram_count({native})"
    parts = {
        COUNTS: ("_count", count),
        SUMS: ("_sum", f"histogram_sum({native})"),
        BUCKETS: ("_bucket", f"({count} * histogram_fraction(0, {quick_bound!r}, {native}) >= 0)"),
    }
    posts = _requests(d, replace(metric, matchers=(*metric.matchers, (method_label, "~post|POST"))))
    method = as_label(method_label)
    items: list[Item] = []
    for kind, (suffix, of_native) in parts.items():
        series = d.either(d.select(metric, suffix), of_native)
        by_method = f"sum by ({method},le)({series})"
        for route_label, _ in metric.matchers:
            beside_posts = f"(({series} unless on ({method}) {posts}) and on ({as_label(route_label)}) {posts})"
            by_method = f"sum by ({method},le)({series} unless {beside_posts}) or sum by (le)({beside_posts})"
        items.append(Item(row(kind, metric.name), _NOTHING, f"topk({MAX_LABEL_SETS}, {by_method})"))
    return items


def _requests(d: Dialect, metric: Metric) -> str:
    """Return the number of requests in each series of a classic or native histogram."""
    return d.either(d.select(metric, "_count"), f"histogram_count({d.select(metric)})")


def of_overrides(d: Dialect, overrides: Mapping[str, Metric]) -> list[Item]:
    """Build the rows that show what each override and each of its matchers selects.

    Raises:
        InvalidOverride: A name or a label is invalid.
    """
    rows: dict[str, str] = {}
    for name, metric in overrides.items():
        whole = replace(metric, matchers=())
        rows[row(SELECTED, name)] = _label_sets(d, metric, ())
        rows[row(SERIES, name)] = _label_sets(d, whole, ())
        for label, value in metric.matchers:
            rows[row(SELECTED, name, label)] = _label_sets(d, replace(metric, matchers=((label, value),)), ())
            rows[row(VALUES, name, label)] = _label_sets(d, whole, (label,))
        for similar in _similar_names(metric):
            rows[row(SIMILAR, name, similar)] = _label_sets(d, replace(whole, name=similar), ())
    return [Item(name, _NOTHING, promql) for name, promql in rows.items()]


def _of_metric(d: Dialect, metric: Metric, labels: Iterable[str]) -> Iterator[Item]:
    yield Item(row(SERIES, metric.name), _NOTHING, _label_sets(d, metric, labels))
    if metric.kind is MetricKind.HISTOGRAM:
        yield Item(row(BOUNDS, metric.name), _NOTHING, _label_sets(d, metric, ("le",), part="_bucket"))
    if metric.kind is MetricKind.GAUGE:
        yield Item(row(LOWEST, metric.name), _NOTHING, f"min({d.lowest(metric, LOWEST_SECONDS)})")


def _label_sets(d: Dialect, metric: Metric, labels: Iterable[str], part: str = "_count") -> str:
    series = d.select(metric, part)
    if metric.kind is MetricKind.HISTOGRAM:
        series = d.either(series, f"histogram_count({d.select(metric)})")
    return f"topk({MAX_LABEL_SETS}, group by ({','.join(map(as_label, sorted(labels)))})({series}))"


def _similar_names(metric: Metric) -> list[str]:
    """Return the names that a user may have meant: a histogram has no suffix, and most counters have one."""
    if metric.kind is MetricKind.HISTOGRAM:
        return [metric.name.removesuffix(suffix) for suffix in ("_count", "_sum") if metric.name.endswith(suffix)]
    return [f"{metric.name}_total"] if metric.kind is MetricKind.COUNTER else []


def _is_supported(d: Dialect, name: str) -> bool:
    return d.capabilities.quoted_names or is_classic(name)
