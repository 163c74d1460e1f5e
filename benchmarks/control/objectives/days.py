"""Agents on a day that is not steady: the load varies, or the provider has an incident."""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import partial

from agentscaler_cli.simulate.baselines.hpa import Hpa
from agentscaler_cli.simulate.engine.model import Outage, Slowdown
from benchmarks.control.objectives.agents import MAX_REPLICAS, PlainAgent
from benchmarks.control.objectives.arms import Figures, cell, operated
from benchmarks.control.profiles import HOUR, Points, steady

INCIDENT_BEGIN_SECONDS = HOUR
"""The operator has had time to settle by then."""
INCIDENT_END_SECONDS = INCIDENT_BEGIN_SECONDS + 900
"""An incident lasts 15 minutes."""
AFTERMATH_SECONDS = INCIDENT_END_SECONDS + 600
"""The measured hour begins then, so that the operator has ten minutes to remove pods."""
DAY_SECONDS = AFTERMATH_SECONDS + HOUR
"""The duration of all these loads."""
SLOWDOWN_FACTOR = 3.0
"""Runs take this many times as long in a slowdown."""
OUTAGE_SHARES_IN_TURN = (0.1, 0.3, 1.0)
"""The share of the runs that fail in an outage. Seeds take these in turn."""
VARYING: Points = (
    *((0, 0.35), (2400, 0.35), (3600, 1)),
    *((5400, 1), (5460, 1.6), (6000, 1.6), (6060, 1)),
    *((6600, 1), (7500, 0.35), (DAY_SECONDS, 0.35)),
)
"""(second, multiple of the agent's steady rate). The load triples over 20 minutes, has a burst, and falls."""
HPA_TARGETS = (24, 8, 4, 2, 1)
"""The in-flight runs per pod that the HPA tries, cheapest first."""
LOWER_HPA_TARGETS = (0.5, 0.25)
"""Further targets for agents with a hidden wait, whose gauge cannot exceed their threads."""


def _serves_clients(figures: Figures, agent: PlainAgent) -> bool:
    """Return whether the objectives for errors and latency are met. An HPA on in-flight runs has none for memory."""
    return set(figures.missed(agent)) <= {"memory"}


@dataclass(frozen=True, slots=True)
class Varying:
    """The operator and the HPA that was tuned in hindsight, under a varying load."""

    agent: PlainAgent
    ours: Figures
    hpa: Figures | None
    """None if the HPA misses an objective with every target."""

    @property
    def meets(self) -> bool:
        return _serves_clients(self.ours, self.agent)

    def __str__(self) -> str:
        hpa = f"{self.hpa.replicas:.1f}" if self.hpa else "none"
        verdict = "meets" if self.meets else " ".join(self.ours.missed(self.agent))
        return f"[{verdict}] pods {self.ours.replicas:.1f}/{hpa}, {self.ours.describe(self.agent)}"


@dataclass(frozen=True, slots=True)
class Incident:
    """The operator in the hour after an incident, and on the same requests without it."""

    agent: PlainAgent
    ours: Figures
    calm: Figures

    @property
    def pods_ratio(self) -> float:
        return self.ours.replicas / self.calm.replicas

    def __str__(self) -> str:
        pods = f"{self.ours.replicas:.1f}/{self.calm.replicas:.1f}"
        return f"[{self.pods_ratio:.2f} x] pods {pods}, {self.ours.describe(self.agent)}"


def _shaped(agent: PlainAgent, shape: Points, measured_from_seconds: float) -> PlainAgent:
    rate = agent.load.points[0][1]
    load = replace(agent.load, points=tuple((at, rate * factor) for at, factor in shape))
    return replace(agent, load=load, variant=replace(agent.variant, warm_up_seconds=measured_from_seconds))


def with_varying_load(agent: PlainAgent) -> PlainAgent:
    """Return the agent under the varying load. It is measured from the time at which the load begins to rise."""
    return _shaped(agent, VARYING, VARYING[1][0])


def with_slowdown(agent: PlainAgent) -> PlainAgent:
    """Return the agent under a steady load, with a provider that is slow for some time."""
    calm = _shaped(agent, steady(1, DAY_SECONDS), AFTERMATH_SECONDS)
    slowdown = Slowdown(SLOWDOWN_FACTOR, INCIDENT_BEGIN_SECONDS, INCIDENT_END_SECONDS)
    return replace(calm, variant=replace(calm.variant, slowdown=slowdown))


def with_outage(agent: PlainAgent) -> PlainAgent:
    """Return the agent under a steady load, with a provider that fails for some time."""
    calm = _shaped(agent, steady(1, DAY_SECONDS), AFTERMATH_SECONDS)
    share = OUTAGE_SHARES_IN_TURN[agent.seed % len(OUTAGE_SHARES_IN_TURN)]
    outage = Outage(share, INCIDENT_BEGIN_SECONDS, INCIDENT_END_SECONDS)
    return replace(calm, variant=replace(calm.variant, outage=outage))


def varying(agent: PlainAgent) -> Varying:
    """Run an agent from `with_varying_load`, or read its cached results."""
    targets = (*HPA_TARGETS, *LOWER_HPA_TARGETS) if agent.hides_wait else HPA_TARGETS
    tried = (_in_flight_hpa(agent, runs) for runs in targets)
    return Varying(agent, operated(agent), next((each for each in tried if _serves_clients(each, agent)), None))


def _in_flight_hpa(agent: PlainAgent, runs: float) -> Figures:
    make = partial(Hpa, target=runs / agent.variant.model.workers, maximum=MAX_REPLICAS)
    return cell(agent, make, "in-flight HPA", runs)


def incident(agent: PlainAgent) -> Incident:
    """Run an agent from `with_slowdown` or `with_outage`, or read its cached results."""
    calm = replace(agent, variant=replace(agent.variant, slowdown=None, outage=None))
    return Incident(agent, operated(agent), operated(calm))
