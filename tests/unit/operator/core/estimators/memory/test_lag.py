"""Memory readings that are older than the count of runs, as those of cAdvisor are."""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from agentscaler.core.estimators.memory.footprint import Line, fitted_line
from agentscaler.core.model.observation import Health
from agentscaler.core.model.policy import Mode, ReplicaPolicy, WorkerPolicy
from tests.support.core.closed_loop import Agent, Service
from tests.support.core.worlds import MEBIBYTE, POLICY, TARGET, Loop
from tests.support.effort import SEED, seed_cases

pytestmark = pytest.mark.slow

SPEC = {"tuning": {"replicas": {"max": 40}}}
BASE_MIB = 200.0
RUN_MIB = 20.0
MAX_RUNS = 20


def one_pod() -> Loop:
    """Return a service of one pod, whose workers and cache the operator leaves alone."""
    policy = replace(
        POLICY,
        replicas=ReplicaPolicy(min=1, max=1),
        workers=WorkerPolicy(min=MAX_RUNS, max=MAX_RUNS, initial=MAX_RUNS),
        cache=replace(POLICY.cache, mode=Mode.OFF),
    )
    return Loop(policy, replace(TARGET, replicas=1, ready_replicas=1))


def report(loop: Loop, runs: float, used_mib: float, **values: Any) -> None:
    used_bytes = used_mib * MEBIBYTE
    memory: dict[str, Any] = {"memory_mean_bytes": used_bytes, "memory_max_bytes": used_bytes, "cache_bytes": 0.0}
    loop.tick(seconds=15, in_flight=runs, in_flight_max=runs, **memory, **values)


def lagging_pod(seed: int, used_mib: Callable[[int], float], run_seconds: float = 10.0) -> Loop:
    """Return a pod after an hour in which each memory reading shared half of its runs with the count."""
    loop = one_pod()
    chance = random.Random(seed)
    busy = [chance.random() < 0.5 for _ in range(MAX_RUNS)]
    for _ in range(240):
        earlier_runs = sum(busy)
        busy = [was_busy if chance.random() < 0.5 else chance.random() < 0.5 for was_busy in busy]
        report(loop, sum(busy), used_mib(earlier_runs), service_time=run_seconds)
    return loop


def true_mib(runs: int) -> float:
    return BASE_MIB + RUN_MIB * runs


def line_in_mib(loop: Loop) -> Line:
    line = fitted_line(loop.state.footprint)
    assert line is not None
    return Line(line.base / MEBIBYTE, line.run / MEBIBYTE)


@pytest.mark.parametrize("seed", seed_cases(4))
def test_late_readings_do_not_flatten_the_line(seed: int) -> None:
    """Least squares would give half of the slope, and so admit far more runs than fit."""
    line = line_in_mib(lagging_pod(seed, true_mib))
    assert line.run == pytest.approx(RUN_MIB, rel=0.2)
    assert line.base == pytest.approx(BASE_MIB, rel=0.2)


@pytest.mark.parametrize("seed", seed_cases(4))
def test_garbage_is_not_charged_to_the_runs(seed: int) -> None:
    """If runs caused all variation of this heap, each would need about 50 MiB."""
    garbage = random.Random(f"garbage {seed}")
    loop = lagging_pod(seed, lambda _: garbage.uniform(300, 700), run_seconds=1.0)
    assert line_in_mib(loop).run < 10


def test_the_slope_stays_while_the_run_time_is_unknown() -> None:
    """The run time bounds the correction. Without that bound, the garbage of this heap would be charged to the runs."""
    garbage = random.Random(1)
    loop = lagging_pod(0, lambda runs: true_mib(runs) + garbage.uniform(0, 200), run_seconds=120.0)
    before = line_in_mib(loop)
    report(loop, 10, before.base + 10 * before.run, service_time=Health.IDLE)
    assert line_in_mib(loop).run == pytest.approx(before.run, rel=0.01)


@pytest.mark.parametrize(("large_run_mib", "excess_mib"), [(0, 0), (150, 150)])
def test_memory_of_runs_that_have_just_ended_is_no_large_run(large_run_mib: int, excess_mib: int) -> None:
    loop = one_pod()
    for runs in (2, 9, 16) * 40:
        report(loop, runs, true_mib(runs))
    # The pod has too few runs to show a growth of all runs.
    report(loop, 0, true_mib(16) + large_run_mib)
    assert loop.state.footprint.excess_bytes / MEBIBYTE == pytest.approx(excess_mib, abs=15)


def quiet_pod():
    loop = one_pod()
    for runs in (0, 1, 2) * 20:
        report(loop, runs, true_mib(runs))
    return loop


def test_readings_from_before_a_burst_do_not_flatten_the_line():
    loop = quiet_pod()
    for _ in range(3):
        report(loop, MAX_RUNS, true_mib(2))
    assert line_in_mib(loop).run == pytest.approx(RUN_MIB, rel=0.05)


def test_a_burst_shows_larger_runs_at_once():
    loop = quiet_pod()
    report(loop, MAX_RUNS, BASE_MIB + 30 * MAX_RUNS)
    assert line_in_mib(loop).run > 1.25 * RUN_MIB


def test_a_burst_of_runs_that_need_no_memory_flattens_the_line_after_a_minute():
    loop = quiet_pod()
    for _ in range(8):
        report(loop, MAX_RUNS, true_mib(2))
    assert line_in_mib(loop).run < RUN_MIB / 4


def test_a_dip_of_the_runs_above_the_objective_does_not_raise_the_slope() -> None:
    """The objective allows 819 MiB. The last reading is from before the dip, and would give 3.3 MiB for each run."""
    loop = one_pod()
    for runs in (10, 15, 20) * 10:
        report(loop, runs, 800 + 2 * runs)
    report(loop, 12, 800 + 2 * 20)
    assert line_in_mib(loop).run == pytest.approx(2, rel=0.1)


@pytest.mark.parametrize("seed", seed_cases(2))
def test_a_large_base_with_late_readings_gets_no_needless_pods(seed: int) -> None:
    """Runs may use a third of the 224 MiB above the base. That is 7 runs in a pod, so 30 runs need about 7 pods."""
    agent = Agent(base=800, per_run=10)
    service = Service(agent, SPEC, rate=lambda _: 6, pods=6, seed=seed, memory_lag=15).run(2400)
    figures = service.figures(1200)
    assert figures.pods <= 9
    assert figures.late_percent <= 1
    assert not service.kills


@pytest.mark.parametrize("seed", seed_cases(2))
@pytest.mark.full
def test_a_burst_with_late_readings_causes_no_kills_and_few_late_runs(seed: int) -> None:
    """A run uses 40 MiB: 15 runs reach the objective, and 21 exceed the limit."""
    agent = Agent(per_run=40)
    service = Service(agent, SPEC, rate=lambda at: 4 if at < 2400 else 8, pods=4, seed=seed, memory_lag=15).run(2700)
    figures = service.figures()
    assert figures.max_workers <= 20
    assert figures.late_percent <= 1
    assert not service.kills


def kills_in_first_burst(seed):
    service = Service(Agent(per_run=30), SPEC, rate=lambda at: 0.3 if at < 900 else 6, pods=1, seed=seed, memory_lag=30)
    return service.run(1200).figures(900).kills


def test_the_first_burst_of_a_quiet_service_rarely_kills_a_pod():
    """The few runs before the burst give a noisy line, so about one service in eight still gets too many workers."""
    assert sum(kills_in_first_burst(SEED + seed) for seed in range(8)) <= 3
