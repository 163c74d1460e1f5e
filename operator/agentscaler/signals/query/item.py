"""Named result rows, and the fallback from one set of metric names to the next."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import wraps
from typing import Concatenate, Final, ParamSpec

from agentscaler.catalog.metrics import Metric, Metrics
from agentscaler.core.model.observation import SignalName as S
from agentscaler.signals.query.promql import OBJECT, Dialect, tagged

P = ParamSpec("P")

BUCKETS: Final = "buckets"
"""Row with the distribution of run durations."""
LATENCY_BUCKETS: Final = "latencyBuckets"
"""Prefix of the rows with the buckets of the latency histogram over a metrics window."""


@dataclass(frozen=True, slots=True)
class Item:
    """An expression that yields one result row for each object."""

    row: str
    """Value of the `signal` label in the results."""
    fields: frozenset[str]
    """The fields of `Metrics` that the expression uses."""
    promql: str
    optional: frozenset[str] = frozenset()
    """Those fields that an agent need not export."""
    is_check: bool = False
    """Whether the row only checks other rows, so that a query can do without it."""

    @property
    def needed(self) -> frozenset[str]:
        """The fields whose samples must be fresh."""
        return self.fields - self.optional

    @property
    def tagged(self) -> str:
        """The expression, labeled with its row name."""
        return tagged(self.row, self.promql)


def quantile_row(signal: S, quantile: float, window: int) -> str:
    """Return the row name of a quantile. For the late ratio, `quantile` is the objective in seconds."""
    return f"{signal.value}:{quantile!r}:{window}"


def window_row(name: str, window: int) -> str:
    """Return the row name of a value over a window."""
    return f"{name}:{window}"


def latency_buckets_row(metric: Metric, window: int) -> str:
    """Return the row name of a latency histogram's buckets. Each unit has its own row, so that bounds are not mixed."""
    return f"{LATENCY_BUCKETS}:{metric.scale!r}:{window}"


def along(
    make: Callable[Concatenate[Metrics, Dialect, P], list[Item]],
) -> Callable[Concatenate[Metrics, Dialect, P], list[Item]]:
    """Extend a template to a preset's alternative metric names. An object without a row falls back to the next set.

    Each row is queried once, whatever the number of sets. A row that uses two fields takes both from the same set.
    """

    @wraps(make)
    def whole(m: Metrics, d: Dialect, /, *args: P.args, **kwargs: P.kwargs) -> list[Item]:
        items = {item.row: item for item in make(m, d, *args, **kwargs)}
        scale = m.duration.scale if m.duration else 1.0
        for other in m.chain[1:]:
            for item in make(other, d, *args, **kwargs):
                first = items.get(item.row)
                if first is None:
                    items[item.row] = item
                elif first.promql != item.promql:
                    if item.row == BUCKETS and (other.duration is None or other.duration.scale != scale):
                        continue  # Bounds in two different units would be mixed.
                    items[item.row] = _first_or(d, first, item)
        return list(items.values())

    return whole


def _first_or(d: Dialect, first: Item, other: Item) -> Item:
    # An object has several bucket rows, which must all come from one histogram.
    if first.row.startswith((BUCKETS, LATENCY_BUCKETS)):
        names = f"{d.server.namespace_label},{OBJECT}"
        promql = f"({first.promql} or ({other.promql} unless on ({names}) {first.promql}))"
    else:
        promql = f"({first.promql} or {other.promql})"
    return Item(first.row, first.fields | other.fields, promql, first.optional | other.optional)
