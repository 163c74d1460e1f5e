"""Run one agent without a gate under each autoscaler, and measure the time after its warm-up."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Sequence
from dataclasses import astuple, dataclass, replace
from itertools import pairwise
from math import inf
from pathlib import Path
from statistics import fmean

import numpy as np

from agentscaler.core.model.settings import Breaker
from agentscaler_cli.simulate.engine import state
from agentscaler_cli.simulate.engine.scrape import View
from agentscaler_cli.simulate.engine.world import Orders
from agentscaler_cli.simulate.policies import Policy, Static, traits
from agentscaler_cli.simulate.run import play, prepare
from benchmarks.control import profiles
from benchmarks.control.cells import CORE, PRODUCT, SIGNALS, cached, code_of
from benchmarks.control.objectives import agents, clients, scalers, series
from benchmarks.control.objectives.agents import (
    ERROR_RATIO,
    MAX_REPLICAS,
    MEASURED_FROM,
    MEMORY_RATIO,
    QUANTILE,
    PlainAgent,
)
from benchmarks.control.objectives.clients import ClientTimeline, clear_misses, failed_ratios
from benchmarks.control.objectives.scalers import ObjectiveHpa, PlainOperator
from benchmarks.control.profiles import HOUR
from benchmarks.control.scenarios import LIMIT_MB

HPA = "HPA"
CODE = [
    code_of(Path(file))
    for file in (__file__, agents.__file__, clients.__file__, scalers.__file__, series.__file__, profiles.__file__)
]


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
    replicas: float = 0.0
    """The mean replica count. Unlike `pods`, it leaves out terminating pods."""
    failed_ratios: Sequence[float] = ()
    """See `clients.failed_ratios`. This field and the following ones include the warm-up."""
    first_scale_in_seconds: float = inf
    clear_miss_seconds: float = 0.0
    """The time in which the clients clearly missed an objective. It is measured only for the operator."""
    unreported_seconds: float = 0.0
    """The part of that time in which ObjectivesMet was True."""

    def missed(self, agent: PlainAgent) -> tuple[str, ...]:
        """Return the names of the missed objectives."""
        checks = {
            "errors": self.failed_ratio > ERROR_RATIO,
            "latency": self.p95_seconds > agent.latency_seconds,
            "memory": self.memory_ratio > MEMORY_RATIO,
        }
        return tuple(name for name, is_missed in checks.items() if is_missed)

    def describe(self, agent: PlainAgent) -> str:
        """Describe what the clients saw, and then the agent. The p95 is followed by its objective."""
        kills = f", {self.oom_kills} kills" if self.oom_kills else ""
        return (
            f"failed {self.failed_ratio:.1%}, p95 {self.p95_seconds:.1f}/{agent.latency_seconds:g} s, "
            f"memory {self.memory_ratio:.0%}{kills}, "
            f"unreported {self.unreported_seconds:.0f}/{self.clear_miss_seconds:.0f} s: {agent}"
        )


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

    @property
    def ours(self) -> Figures:
        return self.arms[PRODUCT].figures

    def __str__(self) -> str:
        verdict = " ".join(self.missed(PRODUCT)) or ("incurable" if self.incurable else "meets")
        others = ", ".join(
            f"{arm} {each.figures.pods:.1f}{' misses' * bool(self.missed(arm))}"
            for arm, each in self.arms.items()
            if arm != PRODUCT
        )
        pods = f"{self.ours.pods:.1f}/{self.arms[PRODUCT].reference_pods:.3g}"
        return f"[{verdict}] pods {pods} ({others}), {self.ours.describe(self.agent)}"


class _Watched:
    """An autoscaler whose pods have no circuit breaker. It records the memory of the fullest pod."""

    breaker = Breaker()

    def __init__(self, policy: Policy, since_seconds: float = MEASURED_FROM) -> None:
        self.name, self.interval_seconds, self.scale_in = policy.name, policy.interval_seconds, traits(policy)[0]
        self.begin, self._policy = getattr(policy, "begin", None), policy
        self._since_seconds = since_seconds
        self.memory_mb: list[float] = []

    def act(self, view: View, now: float) -> Orders:
        if now >= self._since_seconds:  # If no pod reports, all have been OOMKilled.
            self.memory_mb.append(view.gauge("memory_max") or LIMIT_MB)
        return self._policy.act(view, now)


def measure(agent: PlainAgent, policy: Policy, timeline: ClientTimeline) -> Figures:
    """Simulate the agent under one autoscaler, and fill in the timeline."""
    since = agent.variant.warm_up_seconds
    watched = _Watched(policy, since)
    timeline.times_first_token = agent.times_first_token
    world, _, hours = play(prepare(agent.load.trace(0), agent.variant, 0, reference=False), watched, timeline)
    measured = world.state.arrival >= since
    latencies = timeline.latencies()[measured & (world.state.fate == state.DONE)]
    first_pass = bisect_left(timeline.seconds, since)
    changes = zip(timeline.seconds, pairwise(timeline.wanted), strict=False)
    figures = Figures(
        1 - len(latencies) / int(measured.sum()),
        float(np.quantile(latencies, QUANTILE)) if len(latencies) else inf,
        fmean(watched.memory_mb) / LIMIT_MB,
        (hours * HOUR - world.warm_up_pod_seconds) / (agent.seconds - since),
        timeline.oom_kills[-1] - timeline.oom_kills[first_pass],
        replicas=fmean(timeline.wanted[first_pass:]),
        failed_ratios=failed_ratios(world.state, agent.seconds),
        first_scale_in_seconds=next((at for at, (before, after) in changes if after < before), inf),
    )
    if not isinstance(policy, PlainOperator):
        return figures
    misses = clear_misses(timeline, agent.latency_seconds)
    statuses = [is_met for is_met, is_missed in zip(policy.objectives_met, misses, strict=True) if is_missed]
    return replace(
        figures,
        clear_miss_seconds=len(statuses) * policy.interval_seconds,
        unreported_seconds=statuses.count(True) * policy.interval_seconds,
    )


def cell(agent: PlainAgent, make: Callable[[], Policy], *inputs: object) -> Figures:
    """Return the figures of the autoscaler that `make` creates. They are cached until the inputs change."""
    return Figures(*cached(lambda: astuple(measure(agent, make(), ClientTimeline())), CODE, agent, *inputs))


def fixed(agent: PlainAgent, replicas: int) -> Figures:
    """Return the figures of a constant replica count."""
    return cell(agent.starting_with(replicas), lambda: Static(replicas), "fixed")


def _hpa(agent: PlainAgent, without: tuple[str, ...]) -> Figures:
    return cell(agent, lambda: ObjectiveHpa(agent, without), HPA, without)


def operated(agent: PlainAgent, without: tuple[str, ...] = ()) -> Figures:
    """Return the figures of the operator, without the named objectives."""
    policy = agent.policy
    objectives = replace(
        policy.objectives,
        error_ratio=None if "errors" in without else ERROR_RATIO,
        latency=None if "latency" in without else policy.objectives.latency,
        memory_ratio=None if "memory" in without else MEMORY_RATIO,
    )
    policy = replace(policy, objectives=objectives)
    return cell(agent, lambda: PlainOperator(agent, policy), CORE, SIGNALS, policy)


def compare(agent: PlainAgent) -> Comparison:
    """Run all arms on the same requests, or read their cached results."""
    incurable = fixed(agent, MAX_REPLICAS).missed(agent)
    arms = {
        name: Result(run(agent, ()), run(agent, incurable).pods if incurable else smallest_count(agent))
        for name, run in ((PRODUCT, operated), (HPA, _hpa))
    }
    return Comparison(agent, incurable, arms)


def smallest_count(agent: PlainAgent) -> int:
    """Return the smallest fixed count that meets the objectives, or the maximum if none does."""
    return bisect_left(range(MAX_REPLICAS), 1, lo=1, key=lambda count: not fixed(agent, count).missed(agent))
