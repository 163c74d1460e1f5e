"""The first row of a backtest, which says what happened, and the test of whether a simulation agrees with it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from math import inf
from typing import Any, Final

from agentscaler_cli.access.outcomes import Outcomes
from agentscaler_cli.simulate.backtest import History, Span
from agentscaler_cli.simulate.report.ranking import LOWER_BOUNDS
from agentscaler_cli.simulate.score import ROW_FIELDS

RECORDED: Final = "recorded"
QUANTILE: Final = 0.95
TOLERANCE_FACTOR: Final = 1.5
"""Two figures agree if neither exceeds this multiple of the other by more than its margin."""
MARGIN_SECONDS: Final = 1.0
MARGIN_PERCENT: Final = 1.0


@dataclass(frozen=True, slots=True)
class Recorded:
    """What the metrics show for the simulated spans. An unknown figure is None."""

    replica_hours: float
    mean_pods: float
    late_percent: float | None
    failed_percent: float | None
    p95_seconds: float | None
    p95_bucket: tuple[float, float]
    """The bounds of the histogram's bucket in which that latency lies."""
    misses_waits: bool = False
    """Whether the metrics omit waits, and the runs that failed in them. Latency and failures are then lower bounds."""

    def row(self, trace: str) -> dict[str, Any]:
        """Return the published row."""
        figures = ("replica_hours", "mean_pods", "late_percent", "failed_percent", "p95_seconds")
        is_lower_bound = {
            "p95_seconds": self.misses_waits or self.p95_bucket[1] == inf,
            "failed_percent": self.misses_waits,
        }
        return {
            **dict.fromkeys(ROW_FIELDS),
            "trace": trace,
            "policy": RECORDED,
            **{name: getattr(self, name) for name in figures},
            LOWER_BOUNDS: [name for name, is_so in is_lower_bound.items() if is_so and getattr(self, name) is not None],
        }

    def disagreement(self, replayed: Mapping[str, Any]) -> str:
        """Say how a simulation with the recorded pods differs from what happened. Return "" if it agrees."""
        failed = replayed["failed_percent"]
        if self.failed_percent is not None:
            if self._is_above(failed, self.failed_percent, MARGIN_PERCENT):
                return "more runs fail than did"
            if self.failed_percent > TOLERANCE_FACTOR * failed + MARGIN_PERCENT:
                return "fewer runs fail than did"
        p95_seconds = replayed["p95_seconds"] or inf
        if self.p95_seconds is not None:
            lower, upper = self.p95_bucket
            if p95_seconds > upper and upper < inf and self._is_above(p95_seconds, self.p95_seconds, MARGIN_SECONDS):
                return "runs take longer than they did"
            if p95_seconds < lower and self.p95_seconds > TOLERANCE_FACTOR * p95_seconds + MARGIN_SECONDS:
                return "runs are quicker than they were"
        return ""

    def _is_above(self, simulated: float, recorded: float, margin: float) -> bool:
        return not self.misses_waits and simulated > TOLERANCE_FACTOR * recorded + margin


def recorded(history: History, outcomes: Outcomes, spans: Sequence[Span], late_after_seconds: float) -> Recorded:
    """Summarize the spans. As in a simulation, quick requests count, and a run rejected for lack of room has failed."""
    steps = [step for span in spans for step in range(span.first, span.last)]
    replica_hours = outcomes.replica_hours(steps)
    ended = outcomes.requests(steps)
    refused = history.refusals(spans)
    error_ratio = outcomes.error_ratio(steps)
    counts = outcomes.histogram(steps)
    bounds_below = [bound for bound, count in counts if count < QUANTILE * counts[-1][1]]
    bounds_above = [bound for bound, _ in counts[len(bounds_below) :]]
    return Recorded(
        replica_hours=replica_hours,
        mean_pods=replica_hours / (len(steps) * history.step_seconds / 3600.0),
        late_percent=history.waited_longer_percent(late_after_seconds),
        failed_percent=None if error_ratio is None else 100.0 * (error_ratio * ended + refused) / (ended + refused),
        p95_seconds=outcomes.latency_seconds(QUANTILE, steps),
        p95_bucket=(max(bounds_below, default=0.0), min(bounds_above, default=inf)),
    )
