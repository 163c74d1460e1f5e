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
from agentscaler.policy.resolve import resolve
from agentscaler_cli.simulate.engine import state as layout
from agentscaler_cli.simulate.engine.model import Calls, Dependency, Outage, Routing, Slowdown, Variant
from agentscaler_cli.simulate.engine.state import Floats
from agentscaler_cli.simulate.engine.world import World
from agentscaler_cli.simulate.operator_policy import Agentscaler
from agentscaler_cli.simulate.run import play, prepare
from benchmarks.control.profiles import Profile
from benchmarks.control.scenarios import AGENT, service

Figures = dict[str, float]
Steps = tuple[tuple[int, float], ...]
"""The seconds and the concurrent runs of each part of a load."""
MAX_REPLICAS = 40
GATE_QUEUE_SIZE = 100
CALL_TIMEOUT_SECONDS = 30.0
CLIENT_TIMEOUT_SECONDS = 180.0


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
        tuning: dict[str, object] = {"replicas": {"min": 1, "max": MAX_REPLICAS}}
        if self.is_told:
            tuning["workers"] = {"initial": self.threads, "max": self.threads}
        container = {"name": "agent", "image": "agent:1", "ports": [{"name": "http", "containerPort": 8000}]}
        template = {"spec": {"containers": [container]}}
        spec = parse_spec({"gate": {"shareQueue": self.shares_queue}, "tuning": tuning, "template": template})
        return Agentscaler(policy=resolve(spec).policy)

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


def hang(agent: Service, seed: int) -> Figures:
    """At 20 runs, every provider call hangs for two minutes, and times out after 30 s."""
    # An outage affects only the runs that begin in it. The slowdown lets those that are in flight hang too.
    in_flight = Slowdown(1 + CALL_TIMEOUT_SECONDS / agent.run_seconds, 420 - agent.run_seconds, 420)
    pods = agent.play(((1740, 20),), seed, outage=Outage(1.0, 420, 540), slowdown=in_flight, first_replicas=4).pods
    before = pods[400]
    return {
        "Most pods over those before": pods[400:840].max() / before,
        "Minutes after it until at most 1 is extra": np.argmax([*(pods[540:] <= before + 1), True]) / 60,
    }


def slow_database(agent: Service, seed: int) -> Figures:
    """At 20 runs, a database that all pods share serves only 10 for 15 minutes."""
    pods = agent.play(((1500, 20),), seed, dependency=Dependency(10, 420, 1320), first_replicas=4).pods
    return {"Most pods over those before": pods[420:].max() / pods[420]}


def slow_provider(agent: Service, seed: int) -> Figures:
    """At 20 runs, the provider takes five times as long for 15 minutes. Unlike for the database, more pods help."""
    course = agent.play(((1500, 20),), seed, slowdown=Slowdown(5, 420, 1320), first_replicas=4)
    return {"p95 over that without a wait": course.p95_ratio(420, 1320), "Mean pods": course.pods[420:].mean()}


def constant(runs: float) -> Callable[[Service, int], Figures]:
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
SITUATIONS: dict[str, tuple[Callable[[Service, int], Figures], Service]] = {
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
    "Slow database, 8 threads": (slow_database, THREADS),
    "Slow database, told": (slow_database, TOLD),
    "Slow database, asynchronous": (slow_database, ASYNC),
    "Slow provider, told": (slow_provider, Service(run_seconds=10, is_told=True)),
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
