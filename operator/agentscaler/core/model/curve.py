"""How the duration of a run depends on the number of concurrent runs in its pod.

Up to some number of runs, the *concurrency ceiling*, a pod serves each at full speed. Above it, runs only get slower.
For example, runs take 10 s in a pod with 2 or 4 runs, and 20 s in a pod with 8, so the ceiling is 4.
`estimators.concurrency.run_times.curve` finds the ceiling, and keeps its evidence in these values.

Terms:

- A *level* is a range of concurrent runs in one pod, named by its upper end. For example, level 8 covers 7 and 8 runs.
- A *cohort* is a group of runs that started at about the same time, and therefore met the same model provider. Only the
  runs of one cohort are compared with each other.
- A *decayed* sum is multiplied by a factor below 1 before each addition, so that old samples lose their weight.
- A *residual* is the difference between a measured value and the one that the curve predicts.
"""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Point:
    """One point of the curve that `explain` shows: the recent runs that started at one level of concurrency."""

    concurrency: int
    """One of `cohort.LEVELS`."""
    runs: float
    """The decayed number of runs."""
    log_slowdown: float
    """The mean logarithm of their duration, relative to runs that started at the same time below the ceiling."""


@dataclass(frozen=True, slots=True)
class Curve:
    """The evidence on how the duration of a run depends on the concurrency in its pod."""

    scores: tuple[float, ...] = ()
    """For each of `cohort.LEVELS`, the log likelihood that it is the ceiling, relative to the likeliest level. The last
    level stands for no ceiling. The tuple is empty before the first cohort."""
    squares: float = 3.0
    """The decayed sum of the squared residuals of the log durations."""
    freedom: float = 3.0
    """The degrees of freedom of that sum. `squares / freedom` is the variance of a log duration, which starts at 1."""
    points: tuple[Point, ...] = ()
    """The curve as `explain` shows it. It does not affect scaling."""


NO_CURVE = Curve()
"""The curve before any cohort has been measured."""
