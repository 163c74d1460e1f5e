"""Memory that runs do not cause, and memory samples that lag, in closed loops with default settings."""

from __future__ import annotations

import random

import pytest

from agentscaler.api.conditions import ConditionType, Reason
from tests.support.core.closed_loop import Agent, Service
from tests.support.core.worlds import condition
from tests.support.effort import seed_cases

pytestmark = pytest.mark.slow

SPEC = {"tuning": {"replicas": {"max": 20}}}


@pytest.mark.parametrize(("percent", "noise_mib"), [(79, 3), (82, 3), (85, 0), (95, 3)])
@pytest.mark.full
def test_a_fixed_heap_near_or_above_the_objective_costs_no_runs_and_no_pods(percent: int, noise_mib: int) -> None:
    noise = random.Random(1)
    agent = Agent(memory=lambda _: 10.24 * percent + noise.uniform(-noise_mib, noise_mib))
    service = Service(agent, SPEC, rate=lambda _: 6, pods=4).run(2400)
    assert service.figures().failed_percent == 0
    assert service.last.settings.replicas <= 2
    limited = condition(service.last, ConditionType.SCALING_LIMITED)
    assert percent < 80 or (limited.reason is Reason.MEMORY_PRESSURE and "Raise the container's" in limited.message)


def test_condition_is_stable_when_runs_may_exceed_the_objective() -> None:
    service = Service(Agent(base=740, per_run=5), SPEC, rate=lambda _: 6, pods=4).run(1800)
    assert service.share(ConditionType.SCALING_LIMITED, 900) == 1
    assert not service.kills


@pytest.mark.full
def test_a_page_cache_that_fills_the_limit_keeps_its_workers() -> None:
    agent = Agent(memory=lambda pod: min(200 + 2 * len(pod.running) + 0.2 * pod.served, 990))
    figures = Service(agent, SPEC, rate=lambda _: 6).run(5400).figures()
    assert figures.failed_percent == 0
    assert figures.min_workers >= 8


def test_memory_that_stays_level_while_runs_end_does_not_lower_workers() -> None:
    """The agent warms up from 55 to 107 MiB, and never returns the 0.25 MiB of a run."""
    agent = Agent(limit=512, memory=lambda pod: min(55 + pod.served, 107) + 0.25 * pod.peak_runs)
    service = Service(agent, SPEC, pods=1)
    for clients in (4, 20, 40, 90):
        service.clients = clients
        service.run(240)
    service.clients, workers = 3, service.workers
    assert workers > 40
    assert service.run(300).figures(960).min_workers == workers


@pytest.mark.parametrize("seed", [*seed_cases(3), 7])  # with seed 7, a sample is late after a scale-in
@pytest.mark.full
def test_late_memory_samples_do_not_allow_more_workers_than_fit(seed: int) -> None:
    """A run uses 20 MiB: 30 runs reach the objective, and 41 the limit."""
    service = Service(Agent(per_run=20), SPEC, rate=lambda at: 3 if at < 1800 else 9, seed=seed, memory_lag=15)
    assert service.run(2100).figures(0, 1800).max_workers <= 37
    assert not service.kills
