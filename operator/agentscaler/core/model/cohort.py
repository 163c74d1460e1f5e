"""The data from which the operator learns whether runs get slower in fuller pods.

Runs also get slower when the model provider does. To tell the two causes apart, the operator compares only runs that
started at about the same time, which it calls a *cohort*. These runs all met the same provider, so if those in fuller
pods were slower, the pods are the cause.

Each pod has Prometheus counters for each *level*, which is a range of the number of runs that the pod had when a run
started. A pod does not count a run when it ends, but a fixed time after it started, the *horizon*. The runs that are
counted between two scrapes have therefore started at about the same time, and form a cohort. The *agent contract*
(docs/reference/agent-contract.md) specifies these counters for the gate and the client libraries.

The counters record speeds instead of durations. The *speed* of a run is the horizon divided by its duration, and the
counters add up its logarithm. A run that failed or outlasted the horizon has the speed 1, whose logarithm is 0.

For example, the horizon is 60 s. A run starts at 12:00:00 beside 6 others, and takes 15 s, so its speed is 4. At
12:01:00, its pod adds one run and ln(4) to the counters of level 8, which covers the concurrencies 7 and 8.
"""

from __future__ import annotations

from dataclasses import dataclass

LEVELS = (1, 2, 3, 4, 5, 6, 8, 10, 12, 16, 20, 24, 32, 40, 48, 64, 96, 128)
"""The upper bounds of the concurrency levels. The last level includes every higher concurrency.

The levels widen as they rise, so that few counters cover a wide range. The agent contract fixes them.
"""

DEFAULT_HORIZON_SECONDS = 60
"""The horizon of a pod to which the operator has not sent another one. The agent contract fixes it."""

MAX_SPEED = 1000.0
"""A faster run counts with this speed, so that no instant response dominates a sum. The agent contract fixes it."""

QUICK_SPEED = 50.0
"""A run with at least this speed is *quick*, such as a cache hit or a listing of tools.

That is at most 1.2 s with the default horizon. The agent contract fixes it.
"""

_ROUNDING_ERROR = 0.01
"""The most by which the difference of two sums of log speeds may be off through rounding."""


@dataclass(frozen=True, slots=True)
class Level:
    """The runs of a cohort that met one level of concurrency."""

    concurrency: int
    """One of `LEVELS`."""
    runs: float
    """The number of runs."""
    log_speed: float
    """The sum of the natural logarithms of their speeds."""


@dataclass(frozen=True, slots=True)
class Cohort:
    """The runs that all pods together have counted between two times."""

    start: float
    """The Unix time of the earlier reading of the counters."""
    end: float
    """The Unix time of the later reading."""
    levels: tuple[Level, ...] = ()
    """The levels that have runs, in ascending order."""
    squares: float = 0.0
    """The sum of the squared logarithms of all speeds, from which their variance follows."""
    quick: tuple[Level, ...] = ()
    """The part of `levels` that comes from quick runs. Not all pods export it."""
    quick_squares: float = 0.0
    """The part of `squares` that comes from quick runs."""

    def joined(self, later: Cohort) -> Cohort:
        """Return the runs of this cohort and a later one together."""
        return Cohort(
            start=self.start,
            end=later.end,
            levels=_add_levels(self.levels, later.levels),
            squares=self.squares + later.squares,
            quick=_add_levels(self.quick, later.quick),
            quick_squares=self.quick_squares + later.quick_squares,
        )

    def only_quick_runs(self) -> Cohort:
        """Return a cohort of only the quick runs."""
        return Cohort(start=self.start, end=self.end, levels=self.quick, squares=self.quick_squares)

    def without_quick_runs(self) -> Cohort:
        """Return a cohort of only the other runs, which take most of the worker time."""
        levels = _add_levels(self.levels, self.quick, sign=-1.0)
        # If all remaining runs failed or outlasted the horizon, their logarithms are all zero. The subtraction would
        # then leave only rounding errors in `squares`, which must not be taken for a real variance.
        has_known_durations = sum(level.log_speed for level in levels) > _ROUNDING_ERROR
        squares = max(self.squares - self.quick_squares, 0.0) if has_known_durations else 0.0
        return Cohort(start=self.start, end=self.end, levels=levels, squares=squares)


def _add_levels(first: tuple[Level, ...], second: tuple[Level, ...], sign: float = 1.0) -> tuple[Level, ...]:
    """Add the sums of equal levels, or subtract them if `sign` is -1. Return the levels with runs, lowest first."""
    by_concurrency = {level.concurrency: level for level in first}
    for added in second:
        concurrency = added.concurrency
        existing = by_concurrency.get(concurrency, Level(concurrency, runs=0.0, log_speed=0.0))
        by_concurrency[concurrency] = Level(
            concurrency,
            runs=existing.runs + sign * added.runs,
            log_speed=existing.log_speed + sign * added.log_speed,
        )
    ascending = (by_concurrency[concurrency] for concurrency in sorted(by_concurrency))
    return tuple(level for level in ascending if level.runs > 0)
