"""The effect of switching a mechanism off: differences between paired results, their noise, and a verdict."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from math import exp, inf, log, sqrt
from statistics import fmean, stdev

from agentscaler_cli.simulate.score import Row

T_QUANTILES = {1: 12.71, 2: 4.30, 3: 3.18, 4: 2.78, 5: 2.57, 7: 2.36, 9: 2.26, 19: 2.09, 29: 2.05, 59: 2.00}
"""Student's t for a 95 % interval, by the degrees of freedom. Between two entries, the higher value applies."""


@dataclass(frozen=True, slots=True)
class Figure:
    """A result for which lower is better."""

    name: str
    unit: str
    of: Callable[[Row], float]
    margin: float
    """A smaller difference does not justify a mechanism."""
    relative: bool = False
    """Whether pairs are compared by their ratio, so that large services and long runs do not dominate."""


FIGURES = (
    Figure("pods", "%", lambda row: row.mean_pods, 2.0, relative=True),
    Figure("violations", "points", lambda row: row.violation_percent, 0.1),
    Figure("p95", "%", lambda row: row.p95_seconds or 0.0, 3.0, relative=True),
    Figure("changes", "per hour", lambda row: row.actions_per_hour + row.worker_changes_per_hour, 2.0),
    Figure("crowded runs", "points", lambda row: row.crowded_percent, 1.0),
    Figure("wasted calls", "points", lambda row: row.wasted_calls_percent, 1.0),
    Figure("tokens billed", "points", lambda row: row.tokens_billed_percent or 0.0, 1.0),
)


class Verdict(StrEnum):
    """What the runs on all its loads show about a mechanism. The first verdict that applies counts."""

    TRADE_OFF = "trade-off"
    HELPS = "helps"
    UNCLEAR = "unclear"
    NO_BENEFIT = "no benefit"
    NO_EFFECT = "no effect"


@dataclass(frozen=True, slots=True)
class Difference:
    """The mean of a figure without the mechanism minus that with it, and half the width of its 95 % interval."""

    figure: Figure
    mean: float
    noise: float

    def __str__(self) -> str:
        digits = 2 if self.figure.margin < 1 else 1
        text = f"{self.mean:+.{digits}f} ± {self.noise:.{digits}f}" if self.mean or self.noise else "0"
        return f"**{text}**" if self.is_clear else text

    @property
    def is_clear(self) -> bool:
        """Whether the difference exceeds both the noise and the margin."""
        return abs(self.mean) > max(self.noise, self.figure.margin)


def differences(full: Sequence[Row], without: Sequence[Row]) -> list[Difference]:
    """Compare rows of the same agents and seeds, in the same order."""
    rows = list(zip(full, without, strict=True))
    return [_difference(figure, [(figure.of(on), figure.of(off)) for on, off in rows]) for figure in FIGURES]


def _difference(figure: Figure, pairs: Sequence[tuple[float, float]]) -> Difference:
    if not figure.relative:
        return Difference(figure, *_mean_and_noise([off - on for on, off in pairs]))
    # A figure is 0 if the load does not have it.
    mean, noise = _mean_and_noise([log(off / on) if on and off else 0.0 for on, off in pairs])
    return Difference(figure, 100.0 * (exp(mean) - 1.0), 100.0 * exp(mean) * noise)


def _mean_and_noise(values: Sequence[float]) -> tuple[float, float]:
    """Return the mean, and half the width of its 95 % interval."""
    if len(values) == 1:
        return values[0], inf
    quantile = min(quantile for degrees, quantile in T_QUANTILES.items() if degrees < len(values))
    return fmean(values), quantile * stdev(values) / sqrt(len(values))


def verdict(found: Sequence[Difference]) -> Verdict:
    """Judge a mechanism by its differences on any number of loads."""
    clear = [each.mean for each in found if each.is_clear]
    if any(mean > 0 for mean in clear):
        return Verdict.TRADE_OFF if min(clear) < 0 else Verdict.HELPS
    if any(each.mean + each.noise > each.figure.margin for each in found):
        return Verdict.UNCLEAR
    return Verdict.NO_BENEFIT if any(each.mean or each.noise for each in found) else Verdict.NO_EFFECT
