"""The answer of `agentscaler compare`, with the limits of what it shows."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from agentscaler.core.model.policy import Objectives
from agentscaler_cli.compare.differences import Difference
from agentscaler_cli.compare.fleet import DryRun, Prospect, Switched
from agentscaler_cli.compare.forecast import Forecast
from agentscaler_cli.compare.objectives import DEFAULT_QUANTILE, Measured, Verdict
from agentscaler_cli.compare.readiness import Missing
from agentscaler_cli.compare.record import Record
from agentscaler_cli.compare.switch import Change, Load
from agentscaler_cli.compare.usage import DAY_SECONDS, HOUR_SECONDS

NOTABLE_SHARE: Final = 0.05
"""The part of the pod-hours from which the effect of a bound is reported."""
_SHORT_PERIOD: Final = "A period of less than a day cannot show the daily peak, the quiet hours or scheduled jobs."


@dataclass(frozen=True, slots=True)
class JudgedDifference:
    """A difference, with what the clients saw in it."""

    difference: Difference
    latency: Measured
    errors: Measured

    @property
    def has_miss(self) -> bool:
        """Whether an objective was missed."""
        return Verdict.MISSED in {self.latency.verdict, self.errors.verdict}


@dataclass(frozen=True, slots=True)
class Result:
    """Everything that the command reports about one service."""

    namespace: str
    name: str
    record: Record
    objectives: Objectives
    differences: tuple[JudgedDifference, ...]
    missing: tuple[Missing, ...]
    forecast: Forecast
    change: Change | None = None
    """None unless the operator sets the count."""
    server_warnings: tuple[str, ...] = ()
    missed_objective: str | None = None

    @property
    def label(self) -> str:
        """NAMESPACE/NAME."""
        return f"{self.namespace}/{self.name}"

    @property
    def is_ready(self) -> bool:
        """Whether nothing is missing for a switch."""
        return not self.missing

    @property
    def latency_quantile(self) -> float:
        """The quantile that the differences show."""
        return self.objectives.latency.quantile if self.objectives.latency else DEFAULT_QUANTILE

    @property
    def prospect(self) -> Prospect | None:
        """None if nothing was compared."""
        if not self.record.stretches:
            return None
        actual = self.record.actual_pod_hours
        outcomes = (self.forecast.highest, self.forecast.lowest, self.record.recommended_pod_hours)
        pod_hour = self.record.pod_hour
        return Prospect(pod_hour.times(actual), *(pod_hour.times(actual - each) for each in outcomes))

    def summary(self) -> DryRun | Switched:
        """Return the part that a list of many services needs. It does not keep the record in memory."""
        if self.change is not None:
            return Switched(self.label, self.change)
        hours = self.record.compared_seconds / HOUR_SECONDS
        return DryRun(self.label, hours, self.prospect, self.missing, self._is_notable(self.forecast.hidden_by_minimum))

    def notes(self) -> Iterator[str]:
        """Yield what the user has to know to read the figures correctly."""
        yield from self._notes_on_dry_run() if self.change is None else _notes_on_change(self.change)
        for warning in self.server_warnings:
            yield f"Some data is left out, because {warning}."

    def _is_notable(self, pod_hours: float) -> bool:
        return pod_hours > NOTABLE_SHARE * self.record.actual_pod_hours

    def _notes_on_dry_run(self) -> Iterator[str]:
        savings = [each for each in self.differences if each.difference.extra_pod_hours < 0]
        if self.differences:
            yield (
                "The latency and the errors are those of the actual pods. A dry run cannot show what "
                f"{'fewer or more' if savings else 'more'} pods would have done."
            )
        if self._is_notable(self.forecast.hidden_by_minimum):
            yield (
                f"The minimum hides a further saving of up to {self.forecast.hidden_by_minimum:.1f} pod-hours. To "
                "allow it, lower spec.tuning.replicas.min."
            )
        if self.forecast.denied_by_maximum:
            yield (
                f"The maximum would remove {self.forecast.denied_by_maximum:.1f} pod-hours that the load needed. To "
                "keep them, raise spec.tuning.replicas.max."
            )
        if self.record.is_anonymous:
            yield "Release 0.8.0 did not record the need, so the minimum may hide a further saving."
        if any(each.has_miss for each in savings):
            yield (
                "An objective was missed in a period for which the operator recommends fewer pods. Find the cause "
                "before you count on that saving."
            )
        if self.missed_objective:
            yield (
                "The service is missing an objective now, which can keep pods that the load does not need, also after "
                f"the switch. {self.missed_objective} Fix the cause, or relax spec.objectives."
            )
        if self.record.unseen_work_seconds:
            yield "While the work was not visible, a recommendation below the actual count is not counted as a saving."
        if self.record.seconds < DAY_SECONDS:
            yield f"{_SHORT_PERIOD} For a production service, compare a week."


def _notes_on_change(change: Change) -> Iterator[str]:
    if change.before is None:
        yield "Prometheus has no record of the time before the switch, so the saving is unknown."
        return
    if change.load is Load.DIFFERENT:
        yield "The loads of the two periods differ too much to attribute the change to the switch."
    if change.load is Load.UNKNOWN:
        yield "The runs of a period are not recorded, so a different load may explain the change."
    if min(change.before.hours, change.after.hours) * HOUR_SECONDS < DAY_SECONDS:
        yield _SHORT_PERIOD
