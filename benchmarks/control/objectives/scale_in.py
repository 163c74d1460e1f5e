"""Agents that start with clearly enough pods. Does a scale-in make their runs fail?"""

from __future__ import annotations

from dataclasses import dataclass
from math import ceil

from benchmarks.control.objectives.agents import MAX_REPLICAS, NEVER_CURABLE, PlainAgent
from benchmarks.control.objectives.arms import Figures, fixed, operated, smallest_count
from benchmarks.control.objectives.clients import PERIOD_SECONDS, PERIOD_STEP_SECONDS

HARMFUL_RATIO = 0.02
"""A scale-in does harm if a higher share of the runs of a period fails."""
SURPLUS_IN_TURN = (1.5, 2.0, 3.0)
"""The first count, as a multiple of the smallest sufficient one. Seeds take these factors in turn."""


@dataclass(frozen=True, slots=True)
class ScaleIn:
    """The operator and the fixed first count, on the same requests."""

    agent: PlainAgent
    ours: Figures
    first_count: Figures
    smallest_count: int

    @property
    def worst_ratio(self) -> float:
        """The highest failed share of a period that ends after a scale-in, and in which the first count sufficed."""
        periods = enumerate(zip(self.ours.failed_ratios, self.first_count.failed_ratios, strict=True))
        ratios = (
            ours
            for index, (ours, theirs) in periods
            if index * PERIOD_STEP_SECONDS + PERIOD_SECONDS > self.ours.first_scale_in_seconds
            and theirs <= HARMFUL_RATIO
        )
        return max(ratios, default=0.0)

    @property
    def is_harmed(self) -> bool:
        return self.worst_ratio > HARMFUL_RATIO

    def __str__(self) -> str:
        verdict = "harmed" if self.is_harmed else " ".join(self.ours.missed(self.agent)) or "meets"
        return (
            f"[{verdict}] pods {self.ours.pods:.1f}/{self.smallest_count}, "
            f"worst five minutes {self.worst_ratio:.1%}, {self.ours.describe(self.agent)}"
        )


def with_spare_pods(agent: PlainAgent) -> PlainAgent | None:
    """Return the agent with clearly enough pods at its start, or None if the maximum does not allow that."""
    if agent.kind in NEVER_CURABLE:
        return None
    smallest = smallest_count(agent)
    if min(SURPLUS_IN_TURN) * smallest > MAX_REPLICAS:
        return None
    surplus = SURPLUS_IN_TURN[agent.seed % len(SURPLUS_IN_TURN)]
    first = min(ceil(surplus * smallest), MAX_REPLICAS)
    return None if fixed(agent, first).missed(agent) else agent.starting_with(first)


def scale_in(agent: PlainAgent) -> ScaleIn:
    """Run an agent from `with_spare_pods`, or read its cached results."""
    assert agent.variant.first_replicas is not None
    return ScaleIn(agent, operated(agent), fixed(agent, agent.variant.first_replicas), smallest_count(agent))
