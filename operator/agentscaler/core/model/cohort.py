"""Runs that were admitted at about the same time, grouped by the concurrency that they met in their pod.

A pod counts each run one *horizon* after it admitted it, so the increase of its counters is such a cohort. The *speed*
of a run is the horizon divided by its duration. A run that failed or outlasted the horizon has the speed 1.
"""

from __future__ import annotations

from dataclasses import dataclass

LEVELS = (1, 2, 3, 4, 5, 6, 8, 10, 12, 16, 20, 24, 32, 40, 48, 64, 96, 128)
"""The upper bounds of the concurrency levels. The last level includes every higher concurrency."""
DEFAULT_HORIZON_SECONDS = 60
"""The horizon of a pod whose settings file has none."""
MAX_SPEED = 1000.0
"""A faster run counts with this speed."""


@dataclass(frozen=True, slots=True)
class Level:
    """The runs of a cohort that met one level of concurrency."""

    concurrency: int
    """One of `LEVELS`."""
    runs: float
    log_speed: float
    """The sum of the natural logarithms of their speeds."""


@dataclass(frozen=True, slots=True)
class Cohort:
    """The increase of the counters of all pods between two Unix times."""

    start: float
    end: float
    levels: tuple[Level, ...] = ()
    """The levels that have runs, in ascending order."""
    squares: float = 0.0
    """The sum of the squared logarithms of all speeds."""

    def joined(self, later: Cohort) -> Cohort:
        """Return the runs of this cohort and a later one together."""
        sums: dict[int, Level] = {}
        for level in (*self.levels, *later.levels):
            old = sums.get(level.concurrency, Level(level.concurrency, 0.0, 0.0))
            sums[level.concurrency] = Level(level.concurrency, old.runs + level.runs, old.log_speed + level.log_speed)
        return Cohort(self.start, later.end, tuple(sums[each] for each in sorted(sums)), self.squares + later.squares)
