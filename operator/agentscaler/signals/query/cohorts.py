"""The query for the exact increase of the cohort counters between two times.

`increase` would extrapolate, and would miss the step between two windows. This query subtracts the values at both ends,
so the increases of successive windows add up to the counter.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Final

from agentscaler.catalog.metrics import CohortMetrics, Metric
from agentscaler.signals.query.promql import SIGNAL, Dialect, tagged, union
from agentscaler.signals.query.scrapes import UP

LEVEL: Final = "concurrency"
"""The label that holds the level."""
RUNS: Final = "cohortRuns"
LOG_SPEED: Final = "cohortLogSpeed"
SQUARES: Final = "cohortSquares"
QUICK_RUNS: Final = "cohortQuickRuns"
QUICK_LOG_SPEED: Final = "cohortQuickLogSpeed"
QUICK_SQUARES: Final = "cohortQuickSquares"
RUN_SECONDS: Final = "openRunSeconds"
CALL_SECONDS: Final = "openCallSeconds"
EXPORTING: Final = "cohortPods"
"""Row for each object with a scraped pod: the number of pods that export the counters."""


@lru_cache(maxsize=32)  # Most passes have the same window, and building the text takes milliseconds.
def increase(m: CohortMetrics, d: Dialect, seconds: int) -> str:
    """Build the query for the window of `seconds` that ends at the evaluation time. An increase of 0 has no row."""
    pod = d.pod_labels

    def before(metric: Metric, keep: str) -> str:
        return d.merged(f"{d.select(metric)} offset {seconds}s", keep=keep)

    def grown(row: str, metric: Metric, keep: str) -> str:
        # Duplicate scrapes are merged at each end. Their highest increase would count some runs in two windows.
        return tagged(row, f"({d.merged(d.select(metric), keep=keep)} - {before(metric, keep)} != 0)")

    def grown_from_zero(row: str, metric: Metric) -> str:
        # A series that was missing is new only if its pod was scraped then.
        now = d.merged(d.select(metric), keep=LEVEL)
        is_new = f"{now} and on ({pod}) {before(m.squares, '')}"
        return tagged(row, f"(({now} - {before(metric, LEVEL)} or {is_new}) != 0)")

    # Compared by pod and not by series, because a pod of a StatefulSet returns with another address.
    # The squares alone do not show a reset of a pod whose runs all had the speed 1.
    fell = [
        f"({d.merged(d.over('min_over_time', each, seconds), 'min')} < {before(each, '')})"
        for each in (m.runs, m.squares)
    ]
    reset = " or ".join([*fell, f"({d.over('resets', m.squares, seconds)} > 0)"])
    rows = union(
        [
            grown(RUNS, m.runs, LEVEL),
            grown(LOG_SPEED, m.log_speed, LEVEL),
            grown(SQUARES, m.squares, ""),
            grown(QUICK_RUNS, m.quick_runs, LEVEL),
            grown(QUICK_LOG_SPEED, m.quick_log_speed, LEVEL),
            grown(QUICK_SQUARES, m.quick_squares, ""),
            grown_from_zero(RUN_SECONDS, m.run_seconds),
            grown_from_zero(CALL_SECONDS, m.call_seconds),
        ]
    )
    sums = d.per_object("sum", d.with_object(f"({rows}) unless on ({pod}) ({reset})"), keep=f"{SIGNAL},{LEVEL}")
    exporting = d.per_object("count", d.per_pod(d.select(m.squares)))
    scraped = d.per_object("count", d.per_pod(f"{d.select(UP)} == 1"))
    return union([sums, tagged(EXPORTING, f"({exporting} or 0 * {scraped})")])
