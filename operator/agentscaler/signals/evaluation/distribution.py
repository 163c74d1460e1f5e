"""Parses the distribution of run durations from classic bucket rows or a native histogram."""

from __future__ import annotations

from collections.abc import Iterable
from math import inf, isfinite
from typing import Any, Final

from agentscaler.catalog.metrics import Metric
from agentscaler.signals.query.item import BUCKETS
from agentscaler.signals.query.promql import OBJECT, SIGNAL

ROW: Final = BUCKETS

Shares = tuple[tuple[float, float], ...]
"""Pairs of an upper bound, in the metric's unit, and the share of observations at or below it, in ascending order."""
Counts = tuple[tuple[float, float], ...]
"""The same with the observations per second instead of their share. The last bound is infinite."""


def parse(result: Iterable[Any], namespace_label: str) -> dict[tuple[str, str], Shares]:
    """Return the distribution of every object in a response, from its rows of `ROW`."""
    rows = (row for row in result if row["metric"].get(SIGNAL) == ROW)
    return {key: shares for key, found in counts(rows, namespace_label).items() if (shares := _shares(found))}


def counts(result: Iterable[Any], namespace_label: str) -> dict[tuple[str, str], Counts]:
    """Return the buckets of every object in the rows of one histogram. Objects without observations are omitted.

    So is an object with a bound that is not a number. Its agent chose that label, so the other objects are unaffected.

    Args:
        result: Rows of an instant query.
        namespace_label: The label that contains the namespace.
    """
    classic: dict[tuple[str, str], list[tuple[float, float]]] = {}
    native: dict[tuple[str, str], Counts] = {}
    unreadable: set[tuple[str, str]] = set()
    for row in result:
        labels = row["metric"]
        key = (labels.get(namespace_label, ""), labels.get(OBJECT, ""))
        if "histogram" in row:
            native[key] = _of_native(row["histogram"][1])
        elif "le" in labels:
            try:
                classic.setdefault(key, []).append((float(labels["le"]), float(row["value"][1])))
            except ValueError:
                unreadable.add(key)
    readable = {key: tuple(sorted(rows)) for key, rows in classic.items() if key not in unreadable}
    return {key: found for key, found in (native | readable).items() if found[-1][0] == inf and found[-1][1] > 0}


def in_seconds(buckets: Shares, metric: Metric | None) -> Shares:
    """Convert the bounds from the unit of their metric."""
    scale = metric.scale if metric is not None else 1.0
    return buckets if scale == 1.0 else tuple((bound * scale, share) for bound, share in buckets)


def _shares(found: Counts) -> Shares:
    total = found[-1][1]
    return tuple((bound, min(1.0, count / total)) for bound, count in found[:-1])


def _of_native(histogram: Any) -> Counts:
    found: list[tuple[float, float]] = []
    below = 0.0
    for _, left, right, count in histogram.get("buckets", ()):
        if float(left) > (found[-1][0] if found else 0.0):  # The response omits empty buckets.
            found.append((float(left), below))
        below += float(count)
        if isfinite(float(right)):
            found.append((float(right), below))
    return (*found, (inf, float(histogram["count"])))
