"""How many pod-hours would mode Auto have used in the compared time?

Each recommendation is only one step from the actual count, and the need is where further steps lead. The answer is a
range between the two.
"""

from __future__ import annotations

from typing import NamedTuple

from agentscaler.core.model.policy import ReplicaPolicy
from agentscaler_cli.compare.record import Record
from agentscaler_cli.compare.usage import HOUR_SECONDS


class Forecast(NamedTuple):
    """A range of pod-hours."""

    lowest: float
    highest: float
    hidden_by_minimum: float
    """The pod-hours that the load did not need, and that the minimum keeps."""
    denied_by_maximum: float
    """The pod-hours that the service had and needed, and that the maximum would remove."""


def forecast(record: Record, bounds: ReplicaPolicy) -> Forecast:
    """Return the range for a record."""
    lowest = highest = hidden = denied = 0.0
    for stretch in record.stretches:
        hours = stretch.seconds / HOUR_SECONDS
        needed = stretch.recommended if stretch.needed is None else stretch.needed
        # A schedule, or the size of the workload, can raise the maximum.
        maximum = max(bounds.max, stretch.recommended)
        allowed = min(max(needed, bounds.min), maximum)
        lowest += hours * min(allowed, stretch.recommended)
        highest += hours * max(allowed, stretch.recommended)
        hidden += hours * max(bounds.min - max(needed, 1), 0)
        denied += hours * max(min(needed, stretch.actual) - maximum, 0)
    return Forecast(lowest, highest, hidden, denied)
