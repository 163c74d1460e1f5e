"""The loads, the fixed values and the measures of each part. A play with a real gate is slow, so its grid is small."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from itertools import product
from statistics import fmean, geometric_mean
from typing import Final, TypeVar

from benchmarks.control import population
from benchmarks.control.scenarios import MAX_REPLICAS
from benchmarks.tuning import caches, incidents, pods
from benchmarks.tuning.caches import LOADS, Place
from benchmarks.tuning.incidents import INCIDENTS, Agent, Incident
from benchmarks.tuning.outcomes import Case, Measure, Outcome, Part

Value = TypeVar("Value")
AGENTS: Final = 60
_OF_PODS: Final = (
    Measure("{:.1f} % fail", margin=0.5),
    Measure("p95 {:.0f} s", relative_margin=0.1, mean=geometric_mean),
    Measure("{:.1f} pods", relative_margin=0.1, mean=geometric_mean),
)
_OF_CACHES: Final = (
    Measure("{:.0f} % OOM"),
    Measure("{:.0f} % queue", margin=5),
    Measure("{:.0f} % miss", margin=5),
)
_OF_BREAKERS: Final = (
    Measure("{:.1f} % fail", margin=1),
    Measure("{:.0f} s", relative_margin=0.1),
    Measure("{:.0f} failed calls", margin=2, relative_margin=0.1),
)
_POD_PARTS: Final = {
    "replicas": ("Replicas", pods.with_replicas, range(1, MAX_REPLICAS + 1), 1),
    "workers": ("Workers", pods.with_workers, (2, 4, 6, 10, 16, 32, 64, 100), 10),
}
_CACHE_PARTS: Final = {
    "agent-cache": (Place.AGENT, (64, 100, 160, 256, 512, 1024), 100),
    "gate-cache": (Place.GATE, (32, 96), 32),
}
_BREAKER_PARTS: Final = {
    "held": (Agent.HELD, INCIDENTS, ((20, 30), (50, 30))),
    "fallback": (Agent.FALLBACK, tuple(each for each in INCIDENTS if each.status != 500), ((20, 30), (50, 30))),
    "rejecting": (Agent.REJECTING, INCIDENTS, tuple(product((20, 50, 80), (5, 30)))),
}
_TTL_SECONDS: Final = 3600


def play(name: str, runner: asyncio.Runner, seeds: range) -> Part:
    """Play all loads of one part, with tuning and with each fixed value."""
    if name in _POD_PARTS:
        return _pods(name)
    if name in _CACHE_PARTS:
        return _cache(name, seeds)
    return _breaker(name, runner, seeds)


def _pods(name: str) -> Part:
    title, simulate, counts, today = _POD_PARTS[name]
    values = {str(count): count for count in counts}
    agents = map(population.agent, population.REPORT_SEEDS[:AGENTS])
    cases = [_case(agent.kind, partial(simulate, agent), values) for agent in agents]
    return Part(title, _OF_PODS, str(today), cases)


def _cache(name: str, seeds: range) -> Part:
    place, sizes, today = _CACHE_PARTS[name]

    def outcome(load: caches.Load, fixed: tuple[int, int] | None) -> Outcome:
        return _means([caches.play(load, place, fixed, seed) for seed in seeds])

    values = {f"{size}Mi": (size, _TTL_SECONDS) for size in sizes}
    cases = [_case(load.name, partial(outcome, load), values) for load in LOADS]
    return Part(f"Cache {place}", _OF_CACHES, f"{today}Mi", cases)


def _breaker(name: str, runner: asyncio.Runner, seeds: range) -> Part:
    agent, chosen, pairs = _BREAKER_PARTS[name]

    def outcome(incident: Incident, fixed: tuple[int, int] | None) -> Outcome:
        return _means([runner.run(incidents.play(incident, agent, fixed, seed)) for seed in seeds])

    values = {f"{percent} %, {seconds} s": (percent, seconds) for percent, seconds in pairs}
    cases = [_case(incident.name, partial(outcome, incident), values) for incident in chosen]
    return Part(f"Breaker {agent}", _OF_BREAKERS, "50 %, 30 s", cases)


def _case(name: str, outcome: Callable[[Value | None], Outcome], values: Mapping[str, Value]) -> Case:
    return Case(name, outcome(None), {label: outcome(value) for label, value in values.items()})


def _means(results: Sequence[Outcome]) -> Outcome:
    return tuple(map(fmean, zip(*results, strict=True)))
