"""How many pod-hours would mode Auto have used in the compared time?

A dry run cannot tell exactly. Each recommendation is only one step from the actual count, and the need assumes what a
pod can serve. In mode Auto, the operator measures that in fuller pods, and finds more or less. It also tests whether
more pods help, and keeps pods for a while after a peak. The answer is therefore a range around those two counts.

The factors are calibrated with `python -m benchmarks.compare.forecast --tuning`. On the 200 other random agents of that
benchmark, the range contains 94 % of the outcomes, and promises too much for 4 %. The margins were widened once after
those agents had shown 6 %, so they are not an independent test.

Example: a service has 20 pods and a minimum of 1. The operator recommends 6, and the load needs 4. The lowest count is
2. The highest is 6 + 0.5 * 5 = 8.5, plus 0.7 of the other 11.5 pods, which is 16.55.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from agentscaler.core.model.policy import ReplicaPolicy
from agentscaler_cli.compare.record import Record, Stretch
from agentscaler_cli.compare.usage import HOUR_SECONDS

LOWEST_SHARE: Final = 0.5
"""The part of the need that remains if pods turn out to serve more than is known."""
MARGIN: Final = 0.5
"""The pods that mode Auto may add, for each pod above the minimum."""
KEPT_SHARE: Final = 0.7
"""The part of the remaining saving that mode Auto may not achieve."""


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
        fewest, most = _counts(stretch, min(needed, maximum), bounds.min, maximum)
        lowest += hours * fewest
        highest += hours * most
        hidden += hours * max(bounds.min - max(needed, 1), 0) if stretch.needed is not None else 0.0
        denied += hours * max(min(needed, stretch.actual) - maximum, 0)
    return Forecast(lowest, highest, hidden, denied)


def _counts(stretch: Stretch, needed: int, minimum: int, maximum: int) -> tuple[float, float]:
    """Return the lowest and the highest mean count."""
    if not stretch.is_work_visible:
        return stretch.recommended, stretch.recommended
    # While there is work, a service that may have no pods still has one.
    floor = min(max(minimum, 1), stretch.recommended)
    lowest = max(LOWEST_SHARE * min(needed, stretch.recommended, stretch.actual), floor)
    cautious = max(needed, stretch.recommended)
    with_margin = cautious + MARGIN * (cautious - floor)
    return lowest, min(with_margin + KEPT_SHARE * max(stretch.actual - with_margin, 0), maximum)
