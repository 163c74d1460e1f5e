"""Play each situation on some seeds, and print the mean figures as JSON.

The module uses only those parts of the simulator that the last release has too, so that it runs with either version.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Callable
from dataclasses import dataclass, replace
from math import inf
from typing import Any

import numpy as np

from agentscaler.api.spec import parse_spec
from agentscaler.core.model.observation import Observation
from agentscaler.core.model.policy import Policy
from agentscaler.policy.resolve import resolve
from agentscaler_cli.simulate.engine import state as layout
from agentscaler_cli.simulate.engine.model import Calls, Dependency, Outage, Routing, Slowdown, Variant
from agentscaler_cli.simulate.engine.scrape import View
from agentscaler_cli.simulate.engine.state import Floats
from agentscaler_cli.simulate.engine.world import World
from agentscaler_cli.simulate.operator_policy import EMPTY, Agentscaler
from agentscaler_cli.simulate.run import play, prepare
from agentscaler_cli.subcommands.simulation.backtest_policies import UngatedOperator
from benchmarks.control.profiles import Profile
from benchmarks.control.scenarios import AGENT, service

Figures = dict[str, float]
Steps = tuple[tuple[int, float], ...]
"""The seconds and the concurrent runs of each part of a load."""
MAX_REPLICAS = 40
GATE_QUEUE_SIZE = 100
CALL_TIMEOUT_SECONDS = 30.0
CLIENT_TIMEOUT_SECONDS = 180.0
JOB_TIMEOUT_SECONDS = 3600.0
"""Longer than every situation of a worker, so that no job times out."""
INCIDENT_BEGIN = 420
INCIDENT_END = 1320
AFTERMATH_SECONDS = 480
"""How long a situation continues after its incident."""


@dataclass
class WithoutCalls(Agentscaler):
    """The operator for pods that export no provider calls. The simulator of 0.8.0 would show it such calls."""

    def _observe(self, view: View, now: float) -> Observation:
        seen = super()._observe(view, now)
        of_calls = (name for name in seen.signals if "UPSTREAM" in name.name or "BREAKER" in name.name)
        return replace(seen, signals={**seen.signals, **dict.fromkeys(of_calls, EMPTY)})


@dataclass(frozen=True)
class Service:
    """An agent behind a gate. `threads` is None for an asynchronous one. If it is told, the manifest states them."""

    threads: int | None = 8
    run_seconds: float = 20.0
    start_seconds: float = 20.0
    is_told: bool = False
    shares_queue: bool = True
    has_providers: bool = True

    def variant(self, **changes: Any) -> Variant:
        model = replace(
            AGENT.with_cpu(0.0005),
            pool_size=self.threads,
            timeout_seconds=CLIENT_TIMEOUT_SECONDS,
            queue_size=GATE_QUEUE_SIZE,
            error_after_seconds=CALL_TIMEOUT_SECONDS,
            hang_after_seconds=CALL_TIMEOUT_SECONDS,
        )
        variant = replace(
            service(model),
            routing=Routing.SHARED if self.shares_queue else Routing.RANDOM,
            peers=self.shares_queue,
            calls=Calls() if self.has_providers else None,
            start_up_seconds=self.start_seconds,
            warm_up_seconds=0,
            **({"first_replicas": 1} | changes),
        )
        return variant.with_workers(self.threads) if self.is_told and self.threads else variant

    def operator(self) -> Agentscaler:
        return Agentscaler(self.policy()) if self.has_providers else WithoutCalls(self.policy())

    def policy(self) -> Policy:
        tuning: dict[str, object] = {"replicas": {"min": 1, "max": MAX_REPLICAS}}
        if self.is_told:
            tuning["workers"] = {"initial": self.threads, "max": self.threads}
        container = {"name": "agent", "image": "agent:1", "ports": [{"name": "http", "containerPort": 8000}]}
        template = {"spec": {"containers": [container]}}
        spec = parse_spec({"gate": {"shareQueue": self.shares_queue}, "tuning": tuning, "template": template})
        return resolve(spec).policy

    def play(self, steps: Steps, seed: int, **changes: Any) -> Course:
        points: list[tuple[int, float]] = []
        begin = 0
        for seconds, runs in steps:
            points += [(begin, runs / self.run_seconds), (begin + seconds - 1, runs / self.run_seconds)]
            begin += seconds
        trace = Profile(tuple(points), self.run_seconds, sigma=0.35).trace(seed)
        world, actions, _ = play(prepare(trace, self.variant(**changes), seed, reference=False), self.operator())
        return Course(world, list(actions.replicas), begin)


@dataclass(frozen=True)
class Worker(Service):
    """A worker without a gate that exports its running and waiting jobs, as LangGraph's server does."""

    is_told: bool = True
    has_providers: bool = False

    def variant(self, **changes: Any) -> Variant:
        variant = super().variant(**changes)
        model = replace(variant.model, timeout_seconds=JOB_TIMEOUT_SECONDS, queue_size=inf)
        return replace(variant, model=model, peers=False)

    def operator(self) -> Agentscaler:
        return WithoutCalls(self.policy(), counts_cohorts=False)


@dataclass(frozen=True)
class Ungated(Service):
    """An HTTP service without a gate that exports its requests in flight. Those include the ones that wait."""

    is_told: bool = True
    shares_queue: bool = False
    has_providers: bool = False

    def operator(self) -> Agentscaler:
        return UngatedOperator(self.policy())


@dataclass(frozen=True)
class Course:
    """What has happened in one simulation."""

    world: World
    changes: list[tuple[float, int]]
    seconds: int

    @property
    def pods(self) -> Floats:
        """The replicas in each second."""
        steps = np.zeros(self.seconds + 1)
        for at, change in self.changes:
            steps[int(at)] += change
        return np.asarray(self.world.first_replicas + steps.cumsum())

    def p95_ratio(self, begin: float, end: float) -> float:
        """Return the p95 of the runs that arrived in a period, over their p95 without any wait."""
        state = self.world.state
        chosen = (state.arrival >= begin) & (state.arrival < end)
        latency = np.where(state.fate[chosen] == layout.DONE, state.latency[chosen], CLIENT_TIMEOUT_SECONDS)
        return float(np.percentile(latency, 95) / np.percentile(state.service[chosen], 95))

    def failed_percent(self, begin: float) -> float:
        """Return the percentage of the runs since a time that have failed."""
        state = self.world.state
        return float(100 * np.mean(state.fate[state.arrival >= begin] != layout.DONE))


Situation = Callable[[Service, int], Figures]


def burst(agent: Service, seed: int) -> Figures:
    """The load of a new service rises fivefold for two minutes, and does so again eight minutes later."""
    usual = 0.7 * agent.threads if agent.threads else 11.0
    course = agent.play(((240, usual), (120, 5 * usual), (480, usual), (120, 5 * usual), (300, usual)), seed)
    scale_outs = (at - 240 for at, change in course.changes if change > 0 and 240 < at < 360)
    return {
        "Seconds to the first scale-out": next(scale_outs, 120),
        "First burst: p95 over that without a wait": course.p95_ratio(240, 360),
        "First burst: pod-minutes": course.pods[240:660].sum() / 60,
        "Second burst: p95 over that without a wait": course.p95_ratio(840, 960),
        "Second burst: pod-minutes": course.pods[840:].sum() / 60,
    }


def slow_pods(agent: Service, seed: int) -> Figures:
    """The load steps from 5 runs to 28, which need 4 pods."""
    course = agent.play(((240, 5), (400, 28)), seed)
    return {
        "Most pods over the need": course.pods.max() / 4,
        "p95 over that without a wait": course.p95_ratio(240, inf),
    }


def _incident(agent: Service, seed: int, runs: int = 20, end: int = INCIDENT_END, **changes: Any) -> Course:
    """Play a constant load in which an incident lasts from `INCIDENT_BEGIN` until `end`."""
    return agent.play(((end + AFTERMATH_SECONDS, runs),), seed, first_replicas=runs // 5, **changes)


def _hang_figures(course: Course, end: int) -> Figures:
    pods = course.pods
    before = pods[400]
    return {
        "Most pods in it over those before": pods[400:end].max() / before,
        "Most pods after it over those before": pods[end:].max() / before,
        "Pods 5 minutes after it over those before": pods[end + 300] / before,
        "Failed runs, %": course.failed_percent(400),
    }


def hang(agent: Service, seed: int) -> Figures:
    """At 20 runs, every provider call hangs for two minutes, and times out after 30 s."""
    end = INCIDENT_BEGIN + 120
    # An outage affects only the runs that begin in it. The slowdown lets those that are in flight hang too.
    in_flight = Slowdown(
        1 + CALL_TIMEOUT_SECONDS / agent.run_seconds, INCIDENT_BEGIN - agent.run_seconds, INCIDENT_BEGIN
    )
    course = _incident(agent, seed, end=end, outage=Outage(1.0, INCIDENT_BEGIN, end), slowdown=in_flight)
    return _hang_figures(course, end)


def stall(minutes: int) -> Situation:
    """Return the situation in which none of 20 runs makes progress for some minutes, and no call times out."""
    end = INCIDENT_BEGIN + 60 * minutes

    def situation(agent: Service, seed: int) -> Figures:
        stalled = Dependency(1, INCIDENT_BEGIN, end, collapse=1)
        return _hang_figures(_incident(agent, seed, end=end, dependency=stalled), end)

    return situation


def slow_database(agent: Service, seed: int) -> Figures:
    """At 20 runs, a database that all pods share serves only 10 for 15 minutes."""
    course = _incident(agent, seed, dependency=Dependency(10, INCIDENT_BEGIN, INCIDENT_END))
    pods = course.pods
    return {
        "Most pods in it over those before": pods[400:INCIDENT_END].max() / pods[400],
        "Mean pods": pods[INCIDENT_BEGIN:].mean(),
        "Failed runs, %": course.failed_percent(400),
    }


def slow_provider(factor: float, runs: int = 20) -> Situation:
    """Return the situation in which runs take longer for 15 minutes. Unlike for the database, more pods help."""

    def situation(agent: Service, seed: int) -> Figures:
        course = _incident(agent, seed, runs, slowdown=Slowdown(factor, INCIDENT_BEGIN, INCIDENT_END))
        return {
            "p95 over that without a wait": course.p95_ratio(INCIDENT_BEGIN, INCIDENT_END),
            "Mean pods": course.pods[INCIDENT_BEGIN:].mean(),
            "Failed runs, %": course.failed_percent(400),
        }

    return situation


def constant(runs: float) -> Situation:
    """Return the situation of a constant load for an hour."""

    def situation(agent: Service, seed: int) -> Figures:
        course = agent.play(((3600, runs),), seed, first_replicas=max(round(runs / 6), 1) if agent.is_told else 1)
        return {
            "Mean pods": course.pods.mean(),
            "Changes per hour": len(course.changes),
            "Most pods in the first 5 minutes": course.pods[:300].max(),
        }

    return situation


THREADS, TOLD, ASYNC = Service(), Service(is_told=True), Service(threads=None)
QUICK = replace(TOLD, run_seconds=10)
SITUATIONS: dict[str, tuple[Situation, Service]] = {
    "Burst, 8 threads": (burst, THREADS),
    "Burst, 4 threads": (burst, Service(threads=4)),
    "Burst, 8 threads, no `providers`": (burst, Service(has_providers=False)),
    "Burst, 8 threads, no `shareQueue`": (burst, Service(shares_queue=False)),
    "Burst, 8 threads, told": (burst, TOLD),
    "Burst, 4 threads, told, runs of 3 s": (burst, Service(threads=4, run_seconds=3, start_seconds=5, is_told=True)),
    "Burst, asynchronous": (burst, ASYNC),
    "Pods start in 100 s, told": (slow_pods, replace(TOLD, start_seconds=100)),
    "Hang, 8 threads": (hang, THREADS),
    "Hang, told": (hang, TOLD),
    "Hang, told, no `shareQueue`": (hang, replace(TOLD, shares_queue=False)),
    "Hang of 5 minutes, told, no `providers`": (stall(5), replace(TOLD, has_providers=False)),
    "Hang of 5 minutes, no gate": (stall(5), Ungated()),
    "Hang of 5 minutes, worker": (stall(5), Worker()),
    "Hang of 15 minutes, told, no `providers`": (stall(15), replace(TOLD, has_providers=False)),
    "Hang of 15 minutes, worker": (stall(15), Worker()),
    "Slow database, 8 threads": (slow_database, THREADS),
    "Slow database, told": (slow_database, TOLD),
    "Slow database, asynchronous": (slow_database, ASYNC),
    "Slow database, worker": (slow_database, Worker()),
    "Provider 2.5 times slower, told": (slow_provider(2.5), TOLD),
    "Provider 2.5 times slower, told, 60 runs of 10 s": (slow_provider(2.5, 60), QUICK),
    "Provider 2.5 times slower, 8 threads": (slow_provider(2.5), THREADS),
    "Provider 2.5 times slower, 8 threads, no `providers` or `shareQueue`": (
        slow_provider(2.5),
        Service(shares_queue=False, has_providers=False),
    ),
    "Provider 2.5 times slower, asynchronous": (slow_provider(2.5), ASYNC),
    "Provider 5 times slower, told, runs of 10 s": (slow_provider(5), QUICK),
    "Provider 8 times slower, worker, jobs of 10 s": (slow_provider(8), Worker(run_seconds=10)),
    "Constant, 3 runs, 4 threads": (constant(3), Service(threads=4, run_seconds=10)),
    "Constant, 6 runs, 8 threads": (constant(6), THREADS),
    "Constant, 12 runs, asynchronous": (constant(12), ASYNC),
    "Constant, 14 runs, told": (constant(14), TOLD),
    "Constant, 100 runs, told": (constant(100), TOLD),
}


def measure(seeds: range, only: str = "") -> dict[str, Figures]:
    """Return the mean figures of each situation whose name contains `only`."""
    found = {}
    for name, (situation, agent) in SITUATIONS.items():
        if only in name:
            rows = [situation(agent, seed) for seed in seeds]
            found[name] = {figure: float(np.mean([row[figure] for row in rows])) for figure in rows[0]}
    return found


if __name__ == "__main__":
    first_seed, seed_count, name_part = sys.argv[1:]
    print(json.dumps(measure(range(int(first_seed), int(first_seed) + int(seed_count)), name_part)))
