"""Did the latency and the errors of a period miss their objectives?

A histogram shows only the bucket that contains a quantile. If the objective lies inside that bucket, the answer is
unknown.

Example: the buckets end at 10 s and 60 s, and the interpolated p95 is 25 s. An objective of 60 s is met, one of 10 s is
missed, and one of 30 s is unknown.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from math import inf
from typing import Final

from agentscaler.core.model.policy import QuantileObjective

DEFAULT_QUANTILE: Final = 0.95
"""The quantile to show for a service without a latency objective."""


class Verdict(StrEnum):
    """How a measured value relates to its objective."""

    MET = "met"
    MISSED = "missed"
    UNKNOWN = "unknown"
    NO_OBJECTIVE = "no objective"


@dataclass(frozen=True, slots=True)
class Measured:
    """A latency in seconds or an error ratio, with its verdict."""

    value: float | None
    """None if no run ended, or the metrics do not show it."""
    verdict: Verdict
    is_lower_bound: bool = False
    """Whether the latency is above the highest finite bucket, whose bound is then the value."""


def judge_latency(
    seconds: float | None, bounds: Sequence[float], objective: QuantileObjective | None, *, is_work_visible: bool
) -> Measured:
    """Judge a quantile that was interpolated in a histogram with these bucket bounds."""
    if seconds is None:
        return Measured(None, Verdict.UNKNOWN)
    highest_bound = max((bound for bound in bounds if bound < inf), default=0.0)
    is_lower_bound = seconds >= highest_bound
    if objective is None:
        return Measured(seconds, Verdict.NO_OBJECTIVE, is_lower_bound)
    above = seconds if is_lower_bound else max((bound for bound in bounds if bound < seconds), default=0.0)
    at_most = inf if is_lower_bound else min(bound for bound in bounds if bound >= seconds)
    # A bound that was scaled from milliseconds can be off by a rounding error.
    if round(above, 9) >= objective.target_seconds:
        return Measured(seconds, Verdict.MISSED, is_lower_bound)
    is_met = is_work_visible and round(at_most, 9) <= objective.target_seconds
    return Measured(seconds, Verdict.MET if is_met else Verdict.UNKNOWN, is_lower_bound)


def judge_errors(ratio: float | None, target_ratio: float | None, *, is_work_visible: bool) -> Measured:
    """Judge the share of failed runs. Work that is not visible can fail unnoticed."""
    if ratio is None:
        return Measured(None, Verdict.UNKNOWN)
    if target_ratio is None:
        return Measured(ratio, Verdict.NO_OBJECTIVE)
    if round(ratio, 9) > target_ratio:
        return Measured(ratio, Verdict.MISSED)
    return Measured(ratio, Verdict.MET if is_work_visible else Verdict.UNKNOWN)
