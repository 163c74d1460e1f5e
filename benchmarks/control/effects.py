"""The effect of switching a mechanism off: differences between paired seeds, their noise, and a verdict."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from math import inf, sqrt
from statistics import fmean, stdev

from agentscaler_cli.simulate.score import Row

T_QUANTILES = (12.71, 4.30, 3.18, 2.78, 2.57, 2.45, 2.36, 2.31, 2.26, 2.23)
"""Student's t for a 95 % interval, from one degree of freedom on. The last value errs high for more than ten."""


@dataclass(frozen=True, slots=True)
class Figure:
    """A result for which lower is better."""

    name: str
    unit: str
    of: Callable[[Row], float]
    margin: float
    """A smaller difference does not justify a mechanism."""
    relative: bool = False
    """Whether differences are in percent of the full core's mean."""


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
    """Compare rows of the same seeds, in the same order."""
    found, seeds = [], len(full)
    for figure in FIGURES:
        scale = 100.0 / (fmean(map(figure.of, full)) or 1.0) if figure.relative else 1.0
        paired = [scale * (figure.of(off) - figure.of(on)) for on, off in zip(full, without, strict=True)]
        noise = T_QUANTILES[min(seeds - 1, len(T_QUANTILES)) - 1] * stdev(paired) / sqrt(seeds) if seeds > 1 else inf
        found.append(Difference(figure, fmean(paired), noise))
    return found


def verdict(found: Sequence[Difference]) -> Verdict:
    """Judge a mechanism by its differences on any number of loads."""
    clear = [each.mean for each in found if each.is_clear]
    if any(mean > 0 for mean in clear):
        return Verdict.TRADE_OFF if min(clear) < 0 else Verdict.HELPS
    if any(each.mean + each.noise > each.figure.margin for each in found):
        return Verdict.UNCLEAR
    return Verdict.NO_BENEFIT if any(each.mean or each.noise for each in found) else Verdict.NO_EFFECT
