"""Long-term counts of the runs that waited too long, and of those that failed.

The latency and error metrics cover only a few minutes. These counts show whether the service meets its objectives over
hours. They *decay*: each is multiplied by a factor below 1 before new runs are added, so that old runs lose their
weight. For example, a steady rate of 1 run per second gives `Ended.runs` of about 3,600.

All points in time are Unix times in seconds.
"""

from __future__ import annotations

from dataclasses import dataclass

from agentscaler.core.model.sample import Sample


@dataclass(frozen=True, slots=True)
class Lateness:
    """How many runs waited longer than the queue-wait target, as sums that decay over about a day.

    See `estimators.slo.lateness`.
    """

    runs: float = 0.0
    """All runs."""
    late: float = 0.0
    """The runs that waited too long."""
    seconds: float = 0.0
    """The time in which these runs were counted."""
    episodes: float = 0.0
    """The number of separate times at which more runs were late than the objective allows."""
    late_at: float = 0.0
    """When too many runs were last late."""


@dataclass(frozen=True, slots=True)
class Ended:
    """How many runs have ended and failed, as sums that decay over about an hour.

    See `estimators.slo.error_budget`.
    """

    runs: float = 0.0
    """All runs that have ended, including those that failed."""
    failed: float = 0.0
    """The runs that failed."""
    usual_seconds: Sample | None = None
    """The mean run time before a bottleneck that all pods share, such as a database, made runs slow. It is kept while
    those slow runs still distort the measured mean.
    """


NONE_LATE = Lateness()
"""The counts of late runs before the first decision."""

NONE_ENDED = Ended()
"""The counts of ended runs before the first decision."""
