"""`spec.objectives`: the service level objectives (SLOs)."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from agentscaler.api.rules import Model
from agentscaler.api.values import ErrorPercent, MemoryPercent, Quantile


class QuantileObjective(Model):
    """An upper bound on a quantile of a duration."""

    quantile: Quantile
    """Fraction of runs that must meet the target, as a string between 0 and 1, such as "0.99"."""
    target_milliseconds: Annotated[int, Field(ge=1, le=86_400_000)]
    """Maximum duration at that quantile, in milliseconds."""


class ErrorObjective(Model):
    """An upper bound on the share of failed runs."""

    target_percent: ErrorPercent
    """Maximum percentage of completed runs that may fail, above 0 and below 100, such as 1 or "0.5"."""


class MemoryObjective(Model):
    """An upper bound on the memory use of every pod."""

    target_percent: MemoryPercent
    """Maximum working set of any pod, as a percentage of its memory limit, from 10 to 95."""


class Objectives(Model):
    """Service level objectives (SLOs)."""

    queue_wait: QuantileObjective | None = None
    """SLO for the time that a run waits for a free worker. More capacity shortens this part of the latency.
    Effective default: 0.99 within 5000 ms."""
    latency: QuantileObjective | None = None
    """SLO for the total time of a run, including its queue wait. Effective default: none."""
    error_rate: ErrorObjective | None = None
    """SLO for the share of failed runs. Effective default: 1 percent."""
    memory: MemoryObjective | None = None
    """Target for memory use. Without a memory limit it is ignored, and the MetricsAvailable condition says so.
    Effective default: 80 percent."""
