"""What the operator remembers about missed objectives.

An *objective* is a target that the user sets, such as a p95 latency of 20 s. A *miss* is a period in which the measured
value, the objective's *signal*, is above that target. `estimators.slo.misses` updates these values. All points in time
are Unix times in seconds.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum


class Objective(StrEnum):
    """The fields of `spec.objectives`."""

    LATENCY = "latency"
    ERROR_RATE = "errorRate"
    MEMORY = "memory"
    QUEUE_WAIT = "queueWait"


@dataclass(frozen=True)
class Measurement:
    """The mean value of an objective's signal over some runs."""

    objective: Objective
    value: float
    """The mean in the unit of the signal: seconds, bytes, or the share of failed runs."""
    runs: float
    """The number of runs behind the mean. It determines the noise."""


@dataclass(frozen=True)
class Miss:
    """A period in which a signal is above the target of its objective."""

    measured: Measurement
    """The mean of the signal since `changed_at`."""
    since: float
    """When the miss began."""
    seen_at: float
    """When the signal was last above the target."""
    changed_at: float
    """When the miss began, or last became clearly worse or better."""
    replicas: int
    """The replicas when the miss began."""
    is_clear: bool = False
    """Whether chance has been ruled out. Only a clear miss is reported."""
