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
QUICK_SPEED = 50.0
"""A run with at least this speed is *quick*, such as a cache hit or a listing of tools."""
_ROUNDING = 0.01
"""The most by which the difference of two counters may be off."""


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
    quick: tuple[Level, ...] = ()
    quick_squares: float = 0.0
    """The part of `levels` and `squares` that comes from quick runs. Not all pods export it."""

    def joined(self, later: Cohort) -> Cohort:
        """Return the runs of this cohort and a later one together."""
        return Cohort(
            self.start,
            later.end,
            _sum(self.levels, later.levels),
            self.squares + later.squares,
            _sum(self.quick, later.quick),
            self.quick_squares + later.quick_squares,
        )

    def only_quick_runs(self) -> Cohort:
        """Return the runs that `without_quick_runs` leaves out."""
        return Cohort(self.start, self.end, self.quick, self.quick_squares)

    def without_quick_runs(self) -> Cohort:
        """Return the runs that take most of the worker time."""
        levels = _sum(self.levels, self.quick, -1.0)
        timed = sum(level.log_speed for level in levels) > _ROUNDING
        return Cohort(self.start, self.end, levels, max(self.squares - self.quick_squares, 0.0) if timed else 0.0)


def _sum(first: tuple[Level, ...], second: tuple[Level, ...], sign: float = 1.0) -> tuple[Level, ...]:
    sums = {level.concurrency: level for level in first}
    for concurrency, runs, log_speed in ((each.concurrency, each.runs, each.log_speed) for each in second):
        old = sums.get(concurrency, Level(concurrency, 0.0, 0.0))
        sums[concurrency] = Level(concurrency, old.runs + sign * runs, old.log_speed + sign * log_speed)
    return tuple(sums[each] for each in sorted(sums) if sums[each].runs > 0)
