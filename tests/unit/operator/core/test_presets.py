"""No preset of an agent framework is worse than `generic` on the same load."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache

import pytest

from agentscaler.api.conditions import ConditionType
from tests.support.api.resolved import resolved
from tests.support.core.closed_loop import Agent, Service
from tests.support.effort import costly_cases, seed_cases
from tests.support.frameworks import GUIDED

GATE = {"providers": ["openai"], "cache": {}}
"""As in the examples. Without a cache in the gate, a preset also reserves memory for the framework's own."""


def spec(framework: str) -> dict[str, object]:
    return {"framework": framework, "gate": GATE}


def start_under_load(framework: str, seed: int) -> Service:
    """A pod has memory for 41 runs, and 60 arrive."""
    agent = Agent(seconds=20, per_run=20)
    service = Service(agent, spec(framework), rate=lambda _: 3.0, pods=1, seed=seed, step=2.5)
    service.workers = service.policy.workers.initial or service.workers
    return service.run(600)


def burst_on_a_small_pool(framework: str, seed: int) -> Service:
    def rate(now: float) -> float:
        return 3.0 if 300 < now < 900 else 0.2

    agent = Agent(seconds=20, pool=10, pool_timeout=30)
    return Service(agent, spec(framework), rate=rate, pods=1, seed=seed, step=2.5).run(1200)


def rare_failures(framework: str, seed: int) -> Service:
    agent = Agent(seconds=20, error_ratio=0.003)
    return Service(agent, spec(framework), rate=lambda _: 5.0, pods=3, seed=seed, step=5.0).run(1200)


@cache
def outcome(load: Callable[[str, int], Service], framework: str, seed: int) -> dict[str, float]:
    """Return figures of which less is better."""
    service = load(framework, seed)
    figures = service.figures()
    missed = 1.0 - service.share(ConditionType.OBJECTIVES_MET)
    return {"kills": figures.kills, "failed": figures.failed_percent, "pods": figures.pods, "missed": missed}


@pytest.mark.slow
@pytest.mark.xdist_group("presets")  # one worker simulates `generic` for all frameworks
@pytest.mark.parametrize("seed", seed_cases(2))
@pytest.mark.parametrize("load", [start_under_load, burst_on_a_small_pool, rare_failures])
@pytest.mark.parametrize("framework", costly_cases(GUIDED))
def test_preset_is_not_worse_than_generic(framework: str, load: Callable[[str, int], Service], seed: int) -> None:
    generic = outcome(load, "generic", seed)
    worse = {name: value for name, value in outcome(load, framework, seed).items() if value > generic[name]}
    assert worse == {}, generic


@pytest.mark.parametrize("gate", [None, GATE])
@pytest.mark.parametrize("framework", GUIDED)
def test_preset_starts_as_generic_does(framework: str, gate: dict[str, object] | None) -> None:
    own, generic = (resolved(framework=name, gate=gate).policy for name in (framework, "generic"))
    assert (own.objectives, own.breaker, own.workers.initial) == (generic.objectives, generic.breaker, None)


@pytest.mark.parametrize("framework", GUIDED)
def test_workers_behind_the_gate_have_the_bounds_of_generic(framework: str) -> None:
    assert resolved(framework=framework, gate={}).policy.workers == resolved(gate={}).policy.workers


@pytest.mark.parametrize(
    ("given", "most"),
    [
        ({"framework": "genericagents"}, 200),
        ({"framework": "agentflow", "gate": {}, "delivery": {"mode": "Restart"}}, 100),
        ({"framework": "langgraph", "gate": {}}, 64),
    ],
)
def test_bound_of_a_preset_applies_if_the_agent_limits_its_runs(given: dict[str, object], most: int) -> None:
    assert resolved(**given).policy.workers.max == most
