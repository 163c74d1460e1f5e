"""The query that finds the pods whose cohort counters have moved, and the selectors that read only those.

A query costs as much as the series that it reads. Each pod has 74 cohort series, and most of them stand still: the pod
is idle, stays at low levels or has no quick runs. This query may find a pod too many, but it misses no increase.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from enum import IntFlag, auto
from functools import lru_cache
from typing import Final

from agentscaler.catalog.metrics import NEGATED, CohortMetrics, Metric
from agentscaler.catalog.signals import CONTRACT
from agentscaler.core.model.cohort import LEVELS
from agentscaler.signals.query.promql import Dialect, one_of, tagged, union
from agentscaler.signals.query.scrapes import UP

LEVEL: Final = "concurrency"
"""The label that contains the level."""
MOVED: Final = "cohortMoved"
"""Row for each pod whose counters may have moved: its `Movement`."""
EXPORTING: Final = "cohortPods"
"""Row for each object with a scraped pod: the number of pods that export the counters."""
LOOKBACK_SECONDS: Final = 300
"""The value at the start of a window can come from a sample that is this much older."""
MAX_LOW_LEVEL: Final = 8
"""The levels up to this one are read for every moving pod. The others are read only for the pods that reach them."""
MAX_LISTED_PODS: Final = 500
"""The most pod names in one selector. With long names, a query then has about half a megabyte."""
MAX_LISTED_SHARE: Final = 0.75
"""A list of more than this share of all pods would cost more than it saves."""

_LOW_LEVELS: Final = one_of(tuple(str(level) for level in LEVELS if level <= MAX_LOW_LEVEL))
_LOW: Final = (LEVEL, f"~{_LOW_LEVELS}")
_HIGH: Final = (LEVEL, f"{NEGATED}{_LOW_LEVELS}")
_POD_NAME: Final = re.compile(r"[a-z0-9.-]{1,253}")


class Movement(IntFlag):
    """Which counters of a pod may have moved."""

    ANY = auto()
    HIGH_LEVELS = auto()
    QUICK_RUNS = auto()


Pod = tuple[str, str]
"""A namespace and a name."""
Names = tuple[str, ...] | None
"""The sorted names of some pods. None: all pods."""


@dataclass(frozen=True, slots=True)
class Scope:
    """The pods whose counters a query reads."""

    moving: Names
    at_high_levels: Names
    with_quick_runs: Names

    def unlisted(self) -> Scope:
        """Return a wider scope that names no pod."""
        return Scope(*(None if pods != () else () for pods in (self.moving, self.at_high_levels, self.with_quick_runs)))

    def by_level(self, metric: Metric, d: Dialect) -> list[Metric]:
        """Return the parts of a metric with levels that can have moved. No series is in two parts."""
        if self.at_high_levels == self.moving:
            return [of_pods(metric, d, self.moving)]
        low = _matching(of_pods(metric, d, self.moving), _LOW)
        if self.at_high_levels == ():
            return [low]
        return [low, _matching(of_pods(metric, d, self.at_high_levels), _HIGH)]


def scope_of(movements: Mapping[Pod, Movement], exporting_pods: float) -> Scope:
    """Return the scope for some moving pods, out of all pods that export the counters."""
    max_pods = min(MAX_LISTED_PODS, MAX_LISTED_SHARE * exporting_pods)

    def names(wanted: Movement) -> Names:
        found = [name for (_, name), movement in movements.items() if wanted in movement]
        # A label can contain any text, and an invalid expression would fail the query for all namespaces.
        if len(found) > max_pods or not all(map(_POD_NAME.fullmatch, found)):
            return None
        return tuple(sorted(set(found)))

    return Scope(names(Movement.ANY), names(Movement.HIGH_LEVELS), names(Movement.QUICK_RUNS))


def of_pods(metric: Metric, d: Dialect, pods: Names) -> Metric:
    """Restrict a metric to some pods."""
    return metric if pods is None else _matching(metric, (d.server.pod_label, f"~{one_of(pods)}"))


@lru_cache(maxsize=32)  # Most passes have the same window, and building the text takes milliseconds.
def query(m: CohortMetrics, d: Dialect, seconds: int) -> str:
    """Build the query for the window of `seconds` that ends at the evaluation time."""
    assert CONTRACT.in_flight is not None
    assert CONTRACT.requests is not None
    pod = f"{d.pod_labels},agent_deployment"

    def positive(function: str, metric: Metric) -> str:
        return f"({d.over(function, metric, seconds + LOOKBACK_SECONDS)} > 0)"

    def differs(metric: Metric) -> str:
        # Unlike `changes`, this also finds a counter that stays NaN.
        return f"({d.merged(d.select(metric))} != {d.merged(f'{d.select(metric)} offset {seconds}s')})"

    def flag(movement: Movement, *evidence: str) -> str:
        return tagged(str(movement.name), f"{movement.value} * group by ({pod})({' or '.join(evidence)})")

    # Open calls are counted only during a run, which a scrape then shows as in flight or as ended.
    has_runs = (positive("max_over_time", CONTRACT.in_flight), positive("changes", CONTRACT.requests))
    flags = [
        flag(Movement.ANY, positive("changes", _matching(m.runs, _LOW)), differs(m.squares), *has_runs),
        flag(Movement.HIGH_LEVELS, positive("changes", _matching(m.runs, _HIGH))),
        flag(Movement.QUICK_RUNS, differs(m.quick_squares)),
    ]
    moved = d.with_object(f"sum by ({pod})({union(flags)})")
    exporting = d.per_object("count", d.per_pod(d.select(m.squares)))
    scraped = d.per_object("count", d.per_pod(f"{d.select(UP)} == 1"))
    return union([tagged(MOVED, moved), tagged(EXPORTING, f"({exporting} or 0 * {scraped})")])


def _matching(metric: Metric, matcher: tuple[str, str]) -> Metric:
    return replace(metric, matchers=(*metric.matchers, matcher))
