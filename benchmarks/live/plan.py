"""The seeded load. The load generator and the mock provider derive it from the seed, so all arms get the same runs."""

from __future__ import annotations

import math
import random
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

TIMEOUT_SECONDS = 180.0
"""A client gives up after this time."""
MIN_RUN_SECONDS, MAX_RUN_SECONDS = 5.0, 40.0
QUIET, BASE, BURST = 0.1, 0.6, 3.0  # runs per second
QUICK_CALLS_PER_RUN = 3
QUICK_SECONDS = 0.05


@dataclass(frozen=True)
class Phase:
    """A period in which the arrival rate is constant or changes linearly."""

    name: str
    seconds: float
    first_per_second: float
    last_per_second: float
    provider_status: int = 200


@dataclass(frozen=True)
class Span:
    """A period, in seconds since the start of the load."""

    start: float
    end: float

    def __contains__(self, second: float) -> bool:
        return self.start <= second < self.end


@dataclass(frozen=True)
class Step:
    """A model call, and the tool call that the model requests. The last step of a run has no tool call."""

    model_seconds: float
    tool_seconds: float | None


@dataclass(frozen=True)
class Plan:
    """A sequence of phases, and the seed of the arrivals and the run times."""

    phases: tuple[Phase, ...]
    seed: int = 7

    @classmethod
    def from_json(cls, fields: Mapping[str, Any]) -> Plan:
        """Reverse `dataclasses.asdict`."""
        return cls(tuple(Phase(**each) for each in fields["phases"]), fields["seed"])

    @property
    def seconds(self) -> float:
        return sum(phase.seconds for phase in self.phases)

    @property
    def bursts(self) -> list[Span]:
        return [span for phase, span in self.spans() if phase.name == "burst"]

    @property
    def has_outage(self) -> bool:
        return any(phase.provider_status != 200 for phase in self.phases)

    def spans(self) -> list[tuple[Phase, Span]]:
        spans, start = [], 0.0
        for phase in self.phases:
            spans.append((phase, Span(start, start + phase.seconds)))
            start += phase.seconds
        return spans

    def arrivals(self) -> list[float]:
        """Return the arrival times of a Poisson process whose rate follows the phases."""
        rng, times = random.Random(self.seed), []
        for phase, span in self.spans():
            first, last = phase.first_per_second, phase.last_per_second
            second, peak = span.start, max(first, last)
            while peak and (second := second + rng.expovariate(peak)) < span.end:
                if rng.random() * peak <= first + (last - first) * (second - span.start) / phase.seconds:
                    times.append(second)
        return times


def steps(seed: int, number: int) -> list[Step]:
    """Return the steps of the run with this number."""
    rng = random.Random(f"{seed}-{number}")
    while True:
        calls = [rng.lognormvariate(math.log(4.2), 0.85) for _ in range(rng.choice((2, 3, 3, 4)))]
        tools = [round(rng.uniform(0.2, 1.2), 2) for _ in calls[1:]]
        if MIN_RUN_SECONDS <= sum(calls) + sum(tools) <= MAX_RUN_SECONDS:
            return [Step(call, tool) for call, tool in zip(calls, [*tools, None], strict=True)]


def unqueued_seconds(seed: int, number: int) -> float:
    """Return the duration of a run that never waits."""
    return sum(step.model_seconds + (step.tool_seconds or 0) for step in steps(seed, number))


def quick_call_offsets(seed: int, number: int) -> list[float]:
    """Return the times after a run's arrival at which an MCP client sends quick calls beside it."""
    rng = random.Random(f"{seed}-{number}-quick")
    return [rng.uniform(0, unqueued_seconds(seed, number)) for _ in range(QUICK_CALLS_PER_RUN)]


def _constant(name: str, seconds: float, per_second: float) -> Phase:
    return Phase(name, seconds, per_second, per_second)


# An HPA keeps its pods for 300 s. Each burst is followed by 360 s, so that the second burst needs a new scale-out
# and the final scale-in is measured.
FULL = Plan(
    (
        Phase("ramp", 30, QUIET, BASE),
        _constant("steady", 90, BASE),
        _constant("burst", 120, BURST),
        _constant("steady", 360, BASE),
        _constant("burst", 120, BURST),
        _constant("quiet", 360 - MAX_RUN_SECONDS, QUIET),
        _constant("idle", MAX_RUN_SECONDS, 0),
    )
)
# A new service gets extra pods until its capacity is known. The first phase keeps them apart from those of the outage.
OUTAGE = Plan(
    (
        _constant("steady", 360, BASE),
        Phase("outage", 30, BASE, BASE, provider_status=429),
        Phase("outage", 30, BASE, BASE, provider_status=503),
        _constant("steady", 60, BASE),
        _constant("idle", MAX_RUN_SECONDS, 0),
    )
)
SHORT = Plan(
    (
        _constant("steady", 45, BASE),
        _constant("burst", 120, BURST),
        _constant("steady", 30, BASE),
        _constant("burst", 15, BURST),
        _constant("idle", MAX_RUN_SECONDS, 0),
    )
)
"""Tests the benchmark itself. It is too short for a comparison."""
