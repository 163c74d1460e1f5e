"""The periods in which the recommendation differed most from the real count.

A *difference* is a period in which the operator would have used only more pods, or only fewer. Its size is its
pod-hours. The largest ones of each direction are listed, so that long savings do not hide a short shortage.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from heapq import nlargest
from typing import Final

from agentscaler_cli.compare.record import Record, Stretch
from agentscaler_cli.compare.usage import HOUR_SECONDS

LISTED_IN_EACH_DIRECTION: Final = 3
MAX_AGREEMENT_SECONDS: Final = 300.0
"""A difference continues after the counts have agreed for this long. Two autoscalers rarely move at the same moment."""
MAX_SECONDS: Final = 6 * HOUR_SECONDS
"""A longer difference is divided. The latency of a whole week would say nothing about its busy hours."""


@dataclass(frozen=True, slots=True)
class Difference:
    """A period in which the recommendation was only above, or only below, the real count."""

    stretches: tuple[Stretch, ...]
    """Those in which the counts differ, oldest first."""

    @property
    def start(self) -> float:
        """Unix seconds."""
        return self.stretches[0].start

    @property
    def end(self) -> float:
        """Unix seconds."""
        return self.stretches[-1].end

    @property
    def extra_pod_hours(self) -> float:
        """The pod-hours that the recommendation adds. A saving is negative."""
        return sum(each.extra_pod_hours for each in self.stretches)

    @property
    def is_work_visible(self) -> bool:
        """Whether the metrics showed the work throughout."""
        return all(each.is_work_visible for each in self.stretches)


def largest_differences(record: Record) -> list[Difference]:
    """Return the largest differences with more pods, and then those with fewer. Each kind begins with its largest."""
    differences = list(_differences(record.stretches))
    more = (each for each in differences if each.extra_pod_hours > 0)
    fewer = (each for each in differences if each.extra_pod_hours < 0)
    return [
        difference
        for direction in (more, fewer)
        for difference in nlargest(LISTED_IN_EACH_DIRECTION, direction, key=lambda each: abs(each.extra_pod_hours))
    ]


def _differences(stretches: Iterable[Stretch]) -> Iterator[Difference]:
    current: list[Stretch] = []
    for stretch in _divided(each for each in stretches if each.recommended != each.actual):
        if current and not _belongs_to(current, stretch):
            yield Difference(tuple(current))
            current = []
        current.append(stretch)
    if current:
        yield Difference(tuple(current))


def _divided(stretches: Iterable[Stretch]) -> Iterator[Stretch]:
    for stretch in stretches:
        start = stretch.start
        while start < stretch.end:
            yield stretch._replace(start=start, end=min(start + MAX_SECONDS, stretch.end))
            start += MAX_SECONDS


def _belongs_to(earlier: list[Stretch], stretch: Stretch) -> bool:
    has_same_direction = (earlier[-1].extra_pod_hours > 0) == (stretch.extra_pod_hours > 0)
    follows_soon = stretch.start - earlier[-1].end <= MAX_AGREEMENT_SECONDS
    return has_same_direction and follows_soon and stretch.end - earlier[0].start <= MAX_SECONDS
