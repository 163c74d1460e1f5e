"""What the pods of one object export: the input of exporter recognition and of the check of overrides."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

Labels = Mapping[str, str]

BESIDE_POSTS = ""
"""Stands for the method of a protocol's return channel, such as an MCP notification stream or a Socket.IO poll."""


@dataclass(frozen=True, slots=True)
class Timings:
    """The requests of one method that a histogram has recorded since its pods started, apart from probes."""

    count: float
    total: float
    """The sum of their durations, in the histogram's unit."""
    long_count: float
    """The requests that the buckets show not to be quick. 0 if no bucket shows it."""


@dataclass(frozen=True, slots=True)
class Inventory:
    """The series of some metrics, reduced to the labels of interest. A metric without series is absent."""

    series: Mapping[str, tuple[Labels, ...]] = field(default_factory=dict)
    """The distinct label sets, by metric name. A histogram has its base name."""
    highest_bounds: Mapping[str, float] = field(default_factory=dict)
    """The highest finite bucket bound of each histogram that has one, in its own unit. Infinite for a native one."""
    lowest_values: Mapping[str, float] = field(default_factory=dict)
    """The lowest recent value of each gauge."""
    timings: Mapping[str, Mapping[str, Timings]] = field(default_factory=dict)
    """By histogram, and then by method. Empty without a latency target.

    The key `BESIDE_POSTS` has the requests of other methods to a route that also takes POST requests.
    """

    def values(self, metric: str, label: str) -> set[str]:
        """Return the values that a label has in the series of a metric."""
        return {labels[label] for labels in self.series.get(metric, ()) if label in labels}


@dataclass(frozen=True, slots=True)
class Selection:
    """What one override selects."""

    has_series: bool
    """Whether any series satisfies all its matchers."""
    values: Mapping[str, tuple[str, ...]] | None
    """The existing values of each matcher's label. None if the metric has no series at all."""
    unmatched_labels: tuple[str, ...] = ()
    """The labels whose matcher selects nothing even without the others."""
    existing_name: str = ""
    """A similar name under which the pods do export a metric, such as the name without `_count`."""
