"""Compare the operator, untold and told, with a hand-tuned HPA on random agents."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from statistics import fmean

from agentscaler_cli.simulate import policies
from agentscaler_cli.simulate.baselines.fitted import FittedHpa
from agentscaler_cli.simulate.score import Row
from benchmarks.control.cells import PRODUCT, Entry, Group, rows_of
from benchmarks.control.population import Agent
from benchmarks.control.scenarios import MAX_REPLICAS

WORSE = 1.25
policies.register(FittedHpa.name, FittedHpa)


class Arm(StrEnum):
    """Who scales an agent."""

    UNTOLD = "untold"
    TOLD = "told"
    HPA = "HPA"


@dataclass(frozen=True, slots=True)
class Figures:
    """The results of one arm on one agent, as means over the request seeds."""

    p95_seconds: float
    quick_p95_seconds: float
    failed_percent: float
    pods: float

    @classmethod
    def of(cls, rows: Sequence[Row]) -> Figures:
        return cls(
            fmean(row.long_p95_seconds for row in rows),
            fmean(row.quick_p95_seconds for row in rows),
            fmean(row.long_failed_percent for row in rows),
            fmean(row.mean_pods for row in rows),
        )

    def losses(self, hpa: Figures) -> tuple[str, ...]:
        """Return the reasons for which these figures lose to the HPA's. The absolute margins keep noise out."""
        buys_something = self.p95_seconds < 0.95 * hpa.p95_seconds or self.failed_percent < hpa.failed_percent - 0.5
        reasons = (
            ("failed", self.failed_percent > hpa.failed_percent + 0.1),
            ("p95", self.p95_seconds > WORSE * hpa.p95_seconds),
            ("quick", self.quick_p95_seconds > WORSE * hpa.quick_p95_seconds + 1.0),
            ("cost", self.pods > WORSE * hpa.pods and not buys_something),
        )
        return tuple(reason for reason, applies in reasons if applies)


@dataclass(frozen=True, slots=True)
class Contest:
    """The results of all arms on one agent."""

    agent: Agent
    rows: dict[Arm, list[Row]]

    def figures(self, arm: Arm) -> Figures:
        return Figures.of(self.rows[arm])

    def losses(self, arm: Arm) -> tuple[str, ...]:
        return self.figures(arm).losses(self.figures(Arm.HPA))

    def excess_failures(self, arm: Arm) -> float:
        """Return by how many points the arm's share of failed runs exceeds the HPA's."""
        return self.figures(arm).failed_percent - self.figures(Arm.HPA).failed_percent

    def cost_ratio(self, arm: Arm) -> float:
        return self.figures(arm).pods / self.figures(Arm.HPA).pods

    def p95_ratio(self, arm: Arm) -> float:
        return self.figures(arm).p95_seconds / self.figures(Arm.HPA).p95_seconds


def group(agent: Agent, arm: Arm, seed: int) -> Group:
    """Return the cell of one arm on the requests of one seed."""
    if arm is Arm.HPA:
        entry = Entry(arm, FittedHpa.name, (("targets", agent.targets), ("maximum", MAX_REPLICAS)))
        return Group(agent.load, agent.without_gate, seed, (entry,), clairvoyant=False)
    variant, policy = agent.operator(told=arm is Arm.TOLD)
    return Group(agent.load, variant, seed, (Entry(arm, PRODUCT, (("policy", policy),)),), clairvoyant=False)


def contest(agent: Agent, seeds: range) -> Contest:
    """Run all arms on the same requests, or read their cached results."""
    return Contest(agent, {arm: [row for seed in seeds for row in rows_of(group(agent, arm, seed))] for arm in Arm})
