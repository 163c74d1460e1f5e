"""How well does each possible ceiling explain the durations of one group of runs?

A pod's *ceiling* is the number of concurrent runs above which runs wait for each other. Below the ceiling, the duration
of a run does not depend on the concurrency in its pod. Above it, the duration grows in proportion. This module fits
that model by least squares, once for each *candidate* for the ceiling. `curve` and `proof_evidence` compare the errors.

The runs are a *cohort*: they started at about the same time. Pods report them in this form (see `model.cohort`):

- A *level* is a range of concurrencies, named after its upper bound. `LEVELS` is 1, 2, 3, 4, 5, 6, 8, 10 and so on. A
  run belongs to the level that its pod was at when the run started. Each level is also a candidate.
- A pod reports a run a fixed time after its start, the *horizon*, 60 s by default.
- It reports the *log speed*, which is log(horizon / duration). A run of 10 s has the log speed log(6) = 1.8. A run that
  fails or outlasts the horizon has the log speed 0.

Invariant: each cohort gets its own *baseline*, the log speed of a run below the ceiling. Runs that are all slow
therefore do not look like a ceiling.

Example: runs take 10 s at the concurrencies 2 and 4, and 15 s at 6. The candidate 4 predicts exactly that, so its error
is 0. Every other candidate has a larger error.
"""

from __future__ import annotations

from itertools import pairwise
from math import inf, log
from typing import NamedTuple

from agentscaler.core.model.cohort import LEVELS, Cohort, Level

_LOG_TYPICAL_CONCURRENCY = {level: log((below + 1 + level) / 2) for below, level in pairwise((0, *LEVELS))}
"""The logarithm of the middle of each level. For example, level 8 covers the concurrencies 7 and 8, so it has 7.5."""


class Fit(NamedTuple):
    """How well one candidate explains a cohort."""

    error: float
    """The sum of the squared differences between the measured and the predicted log speeds."""
    baseline: float
    """The mean log speed of a run below the ceiling."""


def fit_all_candidates(cohort: Cohort) -> list[Fit]:
    """Return how well each of `LEVELS` explains a cohort if it is the ceiling.

    A ceiling that no run has exceeded slows no run. All such candidates therefore share the fit of "no ceiling".
    """
    highest_concurrency = max((level.concurrency for level in cohort.levels), default=0)
    flat_fit = _fit(cohort, LEVELS[-1])  # The highest level stands for "no ceiling".
    return [_fit(cohort, candidate) if candidate < highest_concurrency else flat_fit for candidate in LEVELS]


def candidate_errors(levels: tuple[Level, ...]) -> list[float]:
    """Return how badly each candidate explains some runs. Only the differences between candidates have a meaning."""
    return [fit.error for fit in fit_all_candidates(Cohort(start=0.0, end=0.0, levels=levels))]


def _fit(cohort: Cohort, candidate: int) -> Fit:
    """Assume that `candidate` is the ceiling. Return the baseline that then fits the cohort best, and its error.

    The candidate fixes how much slower the runs of each level are, so the baseline is the only unknown:

        log slowdown        = max(log(concurrency / candidate), 0)
        predicted log speed = max(baseline - log slowdown, 0)

    Without the second `max`, least squares would be simple: add each run's log slowdown back to its log speed, and take
    the mean. But a pod reports the log speed 0 for every run that outlasts the horizon, however slow it is. The
    prediction has to stop at 0 too. Otherwise a pod that is so overloaded that every run outlasts the horizon would
    seem to have a flat curve.

    Runs that are predicted at 0 must stay out of the mean, and which runs those are depends on the baseline. The loop
    therefore tries each case: only the lowest level ends within the horizon, then the lowest two, and so on. The case
    with the smallest error wins.

    Example: the horizon is 60 s, and the candidate is 2. Ten runs at concurrency 2 take 30 s, which is the log speed
    0.69. Ten runs at concurrency 6 outlast the horizon, and their log slowdown is log(6 / 2) = 1.10.

    - If only level 2 ends within the horizon, the baseline is 0.69. Level 6 is predicted at max(0.69 - 1.10, 0) = 0, as
      measured. The error is 0, so this case wins.
    - If both levels end within the horizon, the baseline has to be at least 1.10. That predicts too high a speed for
      level 2, and the error is 10 * (1.10 - 0.69) ** 2 = 1.6.
    """
    log_slowdowns = [
        max(_LOG_TYPICAL_CONCURRENCY.get(level.concurrency, 0.0) - log(candidate), 0.0) for level in cohort.levels
    ]
    # The first case is that every run is predicted at 0. The error is then the sum of the squared log speeds, which is
    # `cohort.squares`. `cohort.levels` has only the levels with runs, in ascending order, so the slowdowns never fall.
    best = Fit(error=cohort.squares, baseline=0.0)

    # A run within the horizon adds (log speed + slowdown - baseline) ** 2 to the error, and any other run adds its
    # squared log speed. Multiplied out, the error is a parabola in the baseline, which three sums describe. It equals
    # `constant_term - 2 * baseline * corrected_speeds + baseline ** 2 * runs`.
    runs = 0.0
    corrected_speeds = 0.0  # the sum of the log speeds that the runs would have had without the slowdown
    constant_term = cohort.squares
    for level, (slowdown, next_slowdown) in zip(cohort.levels, pairwise([*log_slowdowns, inf]), strict=True):
        # Count the runs of this level as ending within the horizon. `level.log_speed` is the sum over those runs.
        runs += level.runs
        corrected_speeds = corrected_speeds + level.log_speed + level.runs * slowdown
        constant_term += slowdown * (level.runs * slowdown + 2.0 * level.log_speed)

        # The parabola is lowest at the mean of the corrected speeds. The case assumes that this level ends within the
        # horizon and the next one does not, so the baseline has to lie between the slowdowns of the two.
        baseline = min(max(corrected_speeds / runs, slowdown), next_slowdown)
        error = constant_term - baseline * (2.0 * corrected_speeds - baseline * runs)
        if error < best.error:
            best = Fit(error, baseline)
    return best
