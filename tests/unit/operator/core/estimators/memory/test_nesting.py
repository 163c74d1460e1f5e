"""The extra runs that a gate may start to end a deadlock fit into the pod's memory limit."""

from dataclasses import replace

import pytest

from agentscaler.core.model.memory import PodLimit
from agentscaler.core.model.policy import Mode, WorkerPolicy
from agentscaler.core.model.settings import Settings
from agentscaler.core.model.state import ControllerState
from tests.support.core.worlds import POLICY, TARGET, Loop

BASE, LIMIT, WORKERS = 100e6, 1000e6, 4


def extra_runs(
    run_bytes: float, decisions: int = 24, max_workers: float = PodLimit.max_workers, accepted: int = 0, **bounds: int
) -> int | None:
    policy = replace(POLICY, workers=WorkerPolicy(mode=Mode.OFF, **{"initial": WORKERS, **bounds}))
    target = replace(TARGET, replicas=1, ready_replicas=1, memory_limit_bytes=int(LIMIT))
    world = Loop(policy, target, ControllerState(Settings(1, WORKERS)))
    for number in range(decisions):
        runs = WORKERS - number % 3
        used = BASE + runs * run_bytes
        world.target = target
        world.state = replace(world.state, pod_limit=PodLimit(max_workers, cut_at=world.now))
        signals = {"in_flight": runs, "in_flight_max": runs, "memory_max_bytes": used, "memory_mean_bytes": used}
        decision = world.tick(seconds=15, worker_limit=WORKERS, accepted_concurrency=accepted, **signals)
    return decision.extra_runs


@pytest.mark.parametrize(("run_bytes", "expected"), [(10e6, None), (140e6, 2), (200e6, 0)])
def test_extra_runs_use_only_the_memory_below_the_limit(run_bytes, expected):
    assert extra_runs(run_bytes) == expected


def test_a_pod_above_its_objective_gets_one_extra_run_while_the_size_of_a_run_is_unknown():
    assert extra_runs(210e6, decisions=1) == 1


def test_an_agent_with_a_maximum_of_one_worker_gets_no_extra_run():
    assert extra_runs(10e6, initial=1, max=1) == 0


def test_extra_runs_respect_the_cap_from_oom_kills():
    assert extra_runs(10e6, max_workers=WORKERS) == 0


def test_an_agent_that_refuses_runs_gets_no_extra_run_above_its_limit():
    assert extra_runs(10e6, accepted=WORKERS) == 0
