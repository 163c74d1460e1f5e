"""The record of a dry run, as stretches of time in which the operator's finding did not change.

Invariant: both pod-hours cover exactly the same time. A time without a scrape, or without a recommendation, counts for
neither.

Example: the service has 4 pods for three hours. The operator recommends 6 in the first hour, is down in the second, and
recommends 3 in the third. That is 8 actual and 9 recommended pod-hours, in two compared hours.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import chain, pairwise
from typing import Final, NamedTuple

HOUR_SECONDS: Final = 3600.0
MAX_PAUSE_SECONDS: Final = 120
"""The longest time between two scrapes that is not a gap. It covers slow scrapes and a change of the leader."""


class Finding(NamedTuple):
    """What one scrape of the operator says about a service."""

    actual: int
    recommended: int | None
    """None if the load was unknown."""
    is_work_visible: bool


class Scrape(NamedTuple):
    """A finding, with the start of the step in which Prometheus scraped it."""

    at: float
    finding: Finding


class Stretch(NamedTuple):
    """A time in which both counts are known and constant."""

    start: float
    end: float
    actual: int
    recommended: int
    """At least `actual` while the work is not visible, because unseen work is never a saving."""
    is_work_visible: bool

    @property
    def seconds(self) -> float:
        """The length."""
        return self.end - self.start

    @property
    def extra_pod_hours(self) -> float:
        """The pod-hours that the recommendation adds. A saving is negative."""
        return (self.recommended - self.actual) * self.seconds / HOUR_SECONDS


@dataclass(frozen=True, slots=True)
class Record:
    """What is known about a period. Times are Unix seconds."""

    start: float
    end: float
    stretches: tuple[Stretch, ...]
    """The compared time, oldest first."""
    unknown_load_seconds: float
    """The time that is recorded, but has no recommendation."""
    recorded_until: float | None
    """None if nothing is recorded."""

    @property
    def seconds(self) -> float:
        """The length of the period."""
        return self.end - self.start

    @property
    def compared_seconds(self) -> float:
        """The time in which both counts are known."""
        return sum(each.seconds for each in self.stretches)

    @property
    def unseen_work_seconds(self) -> float:
        """The part of the compared time in which the work was not visible."""
        return sum(each.seconds for each in self.stretches if not each.is_work_visible)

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


def record_of(scrapes: Iterable[Scrape], start: float, end: float, step_seconds: float) -> Record:
    """Build the record of a period.

    Args:
        scrapes: At most one for each step, oldest first. They may begin before `start`.
        start: The start of the period.
        end: Its end.
        step_seconds: The time for which the last scrape before a gap counts.
    """
    stretches: list[Stretch] = []
    unknown_load_seconds = 0.0
    recorded_until = None
    for since, until, finding in _with_periods(scrapes, start, end, step_seconds):
        recorded_until = until
        if finding.recommended is None:
            unknown_load_seconds += until - since
            continue
        counted = finding.recommended if finding.is_work_visible else max(finding.recommended, finding.actual)
        stretch = Stretch(since, until, finding.actual, counted, finding.is_work_visible)
        if stretches and _continues(stretches[-1], stretch):
            stretch = stretch._replace(start=stretches.pop().start)
        stretches.append(stretch)
    return Record(start, end, tuple(stretches), unknown_load_seconds, recorded_until)


def _with_periods(
    scrapes: Iterable[Scrape], start: float, end: float, step_seconds: float
) -> Iterator[tuple[float, float, Finding]]:
    """Yield each finding with the part of the period for which it holds: until the next scrape, unless that is late."""
    end_of_period = Scrape(end, Finding(0, None, is_work_visible=False))
    for scrape, following in pairwise(chain(scrapes, [end_of_period])):
        is_followed_soon = following.at - scrape.at <= MAX_PAUSE_SECONDS
        until = following.at if is_followed_soon else scrape.at + step_seconds
        if until > start:
            yield max(scrape.at, start), until, scrape.finding


def _continues(earlier: Stretch, later: Stretch) -> bool:
    has_same_counts = earlier.actual == later.actual and earlier.recommended == later.recommended
    return earlier.end == later.start and has_same_counts and earlier.is_work_visible == later.is_work_visible
