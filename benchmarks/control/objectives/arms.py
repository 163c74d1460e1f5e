"""Run one agent without a gate under each autoscaler, and measure the last third of its load."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable
from dataclasses import astuple, dataclass, replace
from math import inf
from pathlib import Path
from statistics import fmean

import numpy as np

from agentscaler.core.model.settings import Breaker
from agentscaler.simulate.engine import state
from agentscaler.simulate.engine.scrape import View
from agentscaler.simulate.engine.world import Orders
from agentscaler.simulate.policies import Policy, Static, traits
from agentscaler.simulate.run import Timeline, play, prepare
from benchmarks.control import profiles
from benchmarks.control.cells import CORE, PRODUCT, SIGNALS, cached, code_of
from benchmarks.control.objectives import agents, scalers
from benchmarks.control.objectives.agents import (
    ERROR_RATIO,
    MAX_REPLICAS,
    MEASURED_FROM,
    MEMORY_RATIO,
    QUANTILE,
    PlainAgent,
)
from benchmarks.control.objectives.scalers import ObjectiveHpa, PlainOperator
from benchmarks.control.profiles import HOUR
from benchmarks.control.scenarios import LIMIT_MB

HPA = "HPA"
CODE = [code_of(Path(file)) for file in (__file__, agents.__file__, scalers.__file__, profiles.__file__)]


@dataclass(frozen=True, slots=True)
class Figures:
    """What the clients and the pods saw, which can differ from the metrics."""

    failed_ratio: float
    p95_seconds: float
    """Of the successful runs."""
    memory_ratio: float
    """The mean over time of the fullest pod's working set, as a share of its limit."""
    pods: float
    oom_kills: int

    def missed(self, agent: PlainAgent) -> tuple[str, ...]:
        """Return the names of the missed objectives."""
        checks = {
            "errors": self.failed_ratio > ERROR_RATIO,
            "latency": self.p95_seconds > agent.latency_seconds,
            "memory": self.memory_ratio > MEMORY_RATIO,
        }
        return tuple(name for name, is_missed in checks.items() if is_missed)


@dataclass(frozen=True, slots=True)
class Result:
    """One autoscaler on one agent."""

    figures: Figures
    reference_pods: float
    """The smallest sufficient count. If there is none, the pods of this autoscaler without the incurable objectives."""

    @property
    def pods_ratio(self) -> float:
        return self.figures.pods / self.reference_pods


@dataclass(frozen=True, slots=True)
class Comparison:
    """The results of all autoscalers on one agent."""

    agent: PlainAgent
    incurable: tuple[str, ...]
    """The objectives that even the maximum replica count misses."""
    arms: dict[str, Result]

    def missed(self, arm: str) -> tuple[str, ...]:
        """Return the missed objectives that pods could have met."""
        return tuple(name for name in self.arms[arm].figures.missed(self.agent) if name not in self.incurable)


class _Watched:
    """An autoscaler whose pods have no circuit breaker. It records the memory of the fullest pod."""

    breaker = Breaker()

    def __init__(self, policy: Policy) -> None:
        self.name, self.interval_seconds, self.scale_in = policy.name, policy.interval_seconds, traits(policy)[0]
        self.begin, self._policy = getattr(policy, "begin", None), policy
        self.memory_mb: list[float] = []

    def act(self, view: View, now: float) -> Orders:
        if now >= MEASURED_FROM:  # If no pod reports, all have been OOMKilled.
            self.memory_mb.append(view.gauge("memory_max") or LIMIT_MB)
        return self._policy.act(view, now)


def measure(agent: PlainAgent, policy: Policy, timeline: Timeline) -> Figures:
    """Simulate the agent under one autoscaler, and fill in the timeline."""
    watched = _Watched(policy)
    world, _, hours = play(prepare(agent.load.trace(0), agent.variant, 0, reference=False), watched, timeline)
    measured = world.state.arrival >= MEASURED_FROM
    latencies = world.state.latency[measured & (world.state.fate == state.DONE)]
    return Figures(
        1 - len(latencies) / int(measured.sum()),
        float(np.quantile(latencies, QUANTILE)) if len(latencies) else inf,
        fmean(watched.memory_mb) / LIMIT_MB,
        (hours * HOUR - world.warm_up_pod_seconds) / (HOUR - MEASURED_FROM),
        timeline.oom_kills[-1] - timeline.oom_kills[bisect_left(timeline.seconds, MEASURED_FROM)],
    )


def _cell(agent: PlainAgent, make: Callable[[], Policy], *inputs: object) -> Figures:
    return Figures(*cached(lambda: astuple(measure(agent, make(), Timeline())), CODE, agent, *inputs))


def fixed(agent: PlainAgent, replicas: int) -> Figures:
    """Return the figures of a constant replica count."""
    agent = replace(agent, variant=replace(agent.variant, first_replicas=replicas))
    return _cell(agent, lambda: Static(replicas), "fixed")


def _hpa(agent: PlainAgent, without: tuple[str, ...]) -> Figures:
    return _cell(agent, lambda: ObjectiveHpa(agent, without), HPA, without)


def _operator(agent: PlainAgent, without: tuple[str, ...]) -> Figures:
    policy = agent.policy
    objectives = replace(
        policy.objectives,
        error_ratio=None if "errors" in without else ERROR_RATIO,
        latency=None if "latency" in without else policy.objectives.latency,
        memory_ratio=None if "memory" in without else MEMORY_RATIO,
    )
    policy = replace(policy, objectives=objectives)
    return _cell(agent, lambda: PlainOperator(agent, policy), CORE, SIGNALS, policy)


def compare(agent: PlainAgent) -> Comparison:
    """Run all arms on the same requests, or read their cached results."""
    incurable = fixed(agent, MAX_REPLICAS).missed(agent)
    arms = {
        name: Result(run(agent, ()), run(agent, incurable).pods if incurable else _smallest_count(agent))
        for name, run in ((PRODUCT, _operator), (HPA, _hpa))
    }
    return Comparison(agent, incurable, arms)


def _smallest_count(agent: PlainAgent) -> int:
    return bisect_left(range(MAX_REPLICAS), 1, lo=1, key=lambda count: not fixed(agent, count).missed(agent))
