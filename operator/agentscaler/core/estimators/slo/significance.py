"""Does one measurement differ from another by more than chance explains?

An error rate or a latency quantile that comes from few runs is noisy. This module converts both to a scale on which a
measurement of n runs has a standard deviation of 1 / sqrt(n). A difference is *significant* if it exceeds
`NOISE_SIGMAS` standard deviations on that scale.

Invariant: a measurement of fewer than `MIN_RUNS` runs never differs from anything.

For example, the objective allows 1 % of the runs to fail. Among 120 runs, an error rate of 5 % is significantly above
that, but one of 3 % is not. The rate of 3 % becomes significant once it has lasted for about 180 runs.
"""

from __future__ import annotations

from math import asin, inf, log, sqrt

from agentscaler.core.model.experiment import Measurement, Objective
from agentscaler.core.model.observation import NOISE_SIGMAS
from agentscaler.core.model.values import replace

MIN_RUNS = 10.0
"""The fewest runs that can show a difference. With fewer, one slow or failed run decides the measurement."""

QUANTILE_NOISE = 1.2
"""The relative standard deviation of a high quantile of n run times is about this number, divided by sqrt(n)."""

MIN_SECONDS = 1e-6
"""A shorter duration counts as this long, so that it has a logarithm."""


def exceeds(high: Measurement, low: Measurement) -> bool:
    """Return whether the first measurement is significantly above the second."""
    if min(high.runs, low.runs) < MIN_RUNS:
        return False
    difference = _on_common_scale(high) - _on_common_scale(low)
    standard_deviation = sqrt(1.0 / high.runs + 1.0 / low.runs)
    return difference > NOISE_SIGMAS * standard_deviation


def is_above(measurement: Measurement, target: float) -> bool:
    """Return whether a measurement is significantly above a target."""
    target_without_noise = replace(measurement, value=target, runs=inf)
    return exceeds(measurement, target_without_noise)


def _on_common_scale(measurement: Measurement) -> float:
    """Return the value on a scale on which the standard deviation of n runs is 1 / sqrt(n), whatever the value."""
    if measurement.objective is Objective.ERROR_RATE:
        failed_share = min(max(measurement.value, 0.0), 1.0)
        return 2.0 * asin(sqrt(failed_share))  # the arcsine transformation of a proportion
    # The noise of a duration is proportional to the duration, so that of its logarithm is constant.
    return log(max(measurement.value, MIN_SECONDS)) / QUANTILE_NOISE
