"""The query for the exact increase of the cohort counters between two times.

`increase` would extrapolate, and would miss the step between two windows. This query subtracts the values at both ends,
so the increases of successive windows add up to the counter.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from functools import lru_cache
from typing import Final

from agentscaler.catalog.metrics import CohortMetrics, Metric
from agentscaler.signals.client.capabilities import LONG_BYTES
from agentscaler.signals.query.moving_pods import LEVEL, Scope, of_pods
from agentscaler.signals.query.promql import SIGNAL, Dialect, tagged, union

RUNS: Final = "cohortRuns"
LOG_SPEED: Final = "cohortLogSpeed"
SQUARES: Final = "cohortSquares"
QUICK_RUNS: Final = "cohortQuickRuns"
QUICK_LOG_SPEED: Final = "cohortQuickLogSpeed"
QUICK_SQUARES: Final = "cohortQuickSquares"
RUN_SECONDS: Final = "openRunSeconds"
CALL_SECONDS: Final = "openCallSeconds"


def increase(m: CohortMetrics, d: Dialect, seconds: int, scope: Scope, namespaces: Collection[str]) -> str:
    """Build the query for the window of `seconds` that ends at the evaluation time. An increase of 0 has no row."""
    text = d.narrowed(_increase(m, d, seconds, scope), namespaces)
    if d.capabilities.long_queries or len(text.encode()) <= LONG_BYTES:
        return text
    return d.narrowed(_increase(m, d, seconds, scope.unlisted()), namespaces)


@lru_cache(maxsize=8)  # Building the text takes milliseconds.
def _increase(m: CohortMetrics, d: Dialect, seconds: int, scope: Scope) -> str:
    pod = d.pod_labels
    runs = scope.by_level(m.runs, d)
    squares = [of_pods(m.squares, d, scope.moving)]

    def now(parts: Sequence[Metric], keep: str) -> str:
        return d.merged(" or ".join(map(d.select, parts)), keep=keep)

    def before(parts: Sequence[Metric], keep: str) -> str:
        return d.merged(" or ".join(f"{d.select(part)} offset {seconds}s" for part in parts), keep=keep)

    def lowest(parts: Sequence[Metric]) -> str:
        return d.merged(" or ".join(d.over("min_over_time", part, seconds) for part in parts), "min")

    def grown(row: str, parts: Sequence[Metric], keep: str) -> str:
        # Duplicate scrapes are merged at each end. Their highest increase would count some runs in two windows.
        return tagged(row, f"({now(parts, keep)} - {before(parts, keep)} != 0)")

    def grown_from_zero(row: str, parts: Sequence[Metric]) -> str:
        # A series that was missing is new only if its pod was scraped then.
        is_new = f"{now(parts, LEVEL)} and on ({pod}) {before(squares, '')}"
        return tagged(row, f"(({now(parts, LEVEL)} - {before(parts, LEVEL)} or {is_new}) != 0)")

    # Compared by pod and not by series, because a pod of a StatefulSet returns with another address.
    # The squares alone do not show a reset of a pod whose runs all had the speed 1.
    fell = [f"({lowest(each)} < {before(each, '')})" for each in (runs, squares)]
    reset = " or ".join([*fell, f"({d.over('resets', squares[0], seconds)} > 0)"])
    rows = [
        grown(RUNS, runs, LEVEL),
        grown(LOG_SPEED, scope.by_level(m.log_speed, d), LEVEL),
        grown(SQUARES, squares, ""),
        # Open calls reach a level before its runs are counted, so all of their levels are read.
        grown_from_zero(RUN_SECONDS, [of_pods(m.run_seconds, d, scope.moving)]),
        grown_from_zero(CALL_SECONDS, [of_pods(m.call_seconds, d, scope.moving)]),
    ]
    if scope.with_quick_runs != ():
        rows += [
            grown(row, [of_pods(metric, d, scope.with_quick_runs)], keep)
            for row, metric, keep in (
                (QUICK_RUNS, m.quick_runs, LEVEL),
                (QUICK_LOG_SPEED, m.quick_log_speed, LEVEL),
                (QUICK_SQUARES, m.quick_squares, ""),
            )
        ]
    of_pods_without_reset = f"({union(rows)}) unless on ({pod}) ({reset})"
    return d.per_object("sum", d.with_object(of_pods_without_reset), keep=f"{SIGNAL},{LEVEL}")
