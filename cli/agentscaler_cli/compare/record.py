"""The record of a dry run, as stretches of time in which the operator's finding did not change.

Invariant: both pod-hours cover exactly the same time. A time without a scrape, or without a recommendation, counts for
neither.

Example: the service has 4 pods for three hours. The operator recommends 6 in the first hour, is down in the second, and
recommends 3 in the third. That is 8 actual and 9 recommended pod-hours, in two compared hours.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import NamedTuple

from agentscaler_cli.compare.readings import MAX_PAUSE_SECONDS, Reading
from agentscaler_cli.compare.usage import HOUR_SECONDS, Usage, mean_pod_hour


class Stretch(NamedTuple):
    """A time in which both counts are known and constant."""

    start: float
    end: float
    actual: int
    recommended: int
    """At least `actual` while the work is not visible, because unseen work is never a saving."""
    needed: int | None
    """The count before any bound or delay. It is None if it is not recorded, or the work is not visible."""
    is_work_visible: bool
    is_objective_missed: bool

    @property
    def seconds(self) -> float:
        """The length."""
        return self.end - self.start

    @property
    def extra_pod_hours(self) -> float:
        """The pod-hours that the recommendation adds. A saving is negative."""
        return (self.recommended - self.actual) * self.seconds / HOUR_SECONDS


class Blind(NamedTuple):
    """A recorded time in which the load was unknown."""

    start: float
    end: float
    actual: int


@dataclass(frozen=True, slots=True)
class Record:
    """What is known about a period. Times are Unix seconds."""

    start: float
    end: float
    stretches: tuple[Stretch, ...]
    """The compared time, oldest first."""
    blind: tuple[Blind, ...]
    """Oldest first."""
    pod_hour: Usage
    """What the mean pod uses in an hour."""
    is_anonymous: bool
    """Whether a part is from release 0.8.0, which recorded neither the need nor the objectives."""

    @property
    def seconds(self) -> float:
        """The length of the period."""
        return self.end - self.start

    @property
    def recorded_until(self) -> float | None:
        """None if nothing is recorded."""
        return max((parts[-1].end for parts in (self.stretches, self.blind) if parts), default=None)

    @property
    def newest(self) -> Stretch | None:
        """The end of the record, unless the load was unknown then."""
        return self.stretches[-1] if self.stretches and self.stretches[-1].end == self.recorded_until else None

    @property
    def compared_seconds(self) -> float:
        """The time in which both counts are known."""
        return sum(each.seconds for each in self.stretches)

    @property
    def unseen_work_seconds(self) -> float:
        """The part of the compared time in which the work was not visible."""
        return sum(each.seconds for each in self.stretches if not each.is_work_visible)

    @property
    def unknown_load_seconds(self) -> float:
        """The time that is recorded, but has no recommendation."""
        return sum((each.end - each.start for each in self.blind), 0.0)

    @property
    def unrecorded_seconds(self) -> float:
        """The time without scrapes."""
        return self.seconds - self.compared_seconds - self.unknown_load_seconds

    @property
    def actual_pod_hours(self) -> float:
        """The pod-hours that the service used in the compared time."""
        return sum(each.actual * each.seconds for each in self.stretches) / HOUR_SECONDS

    @property
    def recommended_pod_hours(self) -> float:
        """The pod-hours that the operator recommended in the compared time."""
        return sum(each.recommended * each.seconds for each in self.stretches) / HOUR_SECONDS


def record_of(readings: Sequence[Reading], start: float, end: float, step_seconds: float) -> Record:
    """Build the record of a period.

    Args:
        readings: At most one for each step, oldest first. They may begin before `start`.
        start: The start of the period.
        end: Its end.
        step_seconds: The time for which the last reading before a gap counts.
    """
    of_dry_run = [each for each in readings if each.is_dry_run]
    stretches: list[Stretch] = []
    blind: list[Blind] = []
    for since, until, reading in with_periods(of_dry_run, start, end, step_seconds):
        actual = int(reading.replicas)
        if reading.recommended is None:
            blind.append(Blind(since, until, actual))
            continue
        is_visible = reading.work_visible == 1
        counted = int(reading.recommended if is_visible else max(reading.recommended, actual))
        needed = int(reading.needed) if is_visible and reading.needed is not None else None
        finding = (actual, counted, needed, is_visible, reading.objectives_met == 0)
        continues = bool(stretches) and stretches[-1].end == since and stretches[-1][2:] == finding
        stretches.append(Stretch(stretches.pop().start if continues else since, until, *finding))
    pod_hour = mean_pod_hour(each for each in of_dry_run if each.recommended is not None)
    return Record(start, end, tuple(stretches), tuple(blind), pod_hour, any(each.info is None for each in of_dry_run))


def with_periods(
    readings: Sequence[Reading], start: float, end: float, step_seconds: float
) -> Iterator[tuple[float, float, Reading]]:
    """Yield each reading with the part of the period for which it holds: until the next one, unless that is late."""
    for reading, following in pairwise([*readings, Reading(end, None, 0)]):
        is_followed_soon = following.at - reading.at <= MAX_PAUSE_SECONDS
        since = max(reading.at, start)
        until = min(following.at if is_followed_soon else reading.at + step_seconds, end)
        if until > since:
            yield since, until, reading
