"""Does one measurement differ from another by more than chance explains?

The operator compares an error rate or a latency quantile with its target, or with its value before pods were added. If
the value comes from few runs, it is noisy, and acting on the noise would add and remove pods for nothing.

A difference is *significant* if it exceeds two standard deviations (`NOISE_SIGMAS`). The standard deviation of both
kinds of values depends on the value itself. This module therefore first converts them to a *common scale*, on which a
measurement of n runs always has a standard deviation of 1 / sqrt(n).

Invariant: a measurement of fewer than `MIN_RUNS` runs never differs from anything.

For example, the objective allows 1 % of the runs to fail. Among 120 runs, an error rate of 5 % is significantly above
that, but one of 3 % is not. The rate of 3 % becomes significant once it has lasted for about 180 runs.
"""

from __future__ import annotations

from math import asin, inf, log, sqrt

from agentscaler.core.model.misses import Measurement, Objective
from agentscaler.core.model.observation import NOISE_SIGMAS
from agentscaler.core.model.values import replace

MIN_RUNS = 10.0
"""The fewest runs that can show a difference. With fewer, one slow or failed run decides the measurement."""

QUANTILE_NOISE = 1.2
"""The relative standard deviation of a high quantile of n run times is about this number, divided by sqrt(n).

It is one fixed assumption for all services and quantiles, and is not learned. With 100 runs, it gives 12 %. A higher
value would need more runs before a latency counts as different, and a lower one would act on noise more often.
"""

MIN_SECONDS = 1e-6
"""A shorter duration counts as this long, so that it has a logarithm."""


def exceeds(high: Measurement, low: Measurement) -> bool:
    """Return whether the first measurement is significantly above the second.

    For example, 5 % of 120 runs are 0.45 on the common scale, and 1 % of 120 runs are 0.20. The variances of both add
    up, so the difference has a standard deviation of sqrt(1 / 120 + 1 / 120) = 0.13. The difference of 0.25 is less
    than twice that, and is not significant. Against an exact target of 1 %, it would be.
    """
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
        # A share p of n runs has a standard deviation of sqrt(p * (1 - p) / n). The arcsine transformation, a standard
        # one for proportions, removes the dependence on p.
        return 2.0 * asin(sqrt(failed_share))
    # The noise of a duration is proportional to the duration, so the noise of its logarithm is the same for any
    # duration: `QUANTILE_NOISE` / sqrt(n).
    return log(max(measurement.value, MIN_SECONDS)) / QUANTILE_NOISE
