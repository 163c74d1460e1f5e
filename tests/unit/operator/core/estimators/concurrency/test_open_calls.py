"""A pod's capacity from its open provider calls."""

from dataclasses import replace
from itertools import pairwise
from math import inf

import pytest

from agentscaler.core.estimators.concurrency.capacity import lowest_ceiling, pod_capacity_with_source
from agentscaler.core.estimators.concurrency.open_calls import knee
from agentscaler.core.model.capacity import Capacity
from agentscaler.core.model.cohort import LEVELS
from agentscaler.core.model.open_calls import CallLevel, Knee
from agentscaler.core.model.policy import WorkerPolicy
from agentscaler.stored import stored_state
from tests.support.core.closed_loop import Agent, Service
from tests.support.effort import seed_cases

RUNS = {2: 2, 4: 4, 6: 6, 8: 7.5, 12: 11.5, 16: 14.5, 24: 22.5, 32: 28.5}
LONG = Agent(seconds=900, sigma=0.1, timeout=4000, grace=4000, calling=0.85)


def after(calls, levels=RUNS, old=None, decisions=4):
    """Return the estimate after a pod has spent some decisions at each level."""
    found = old or Knee()
    for level in levels:
        for _ in range(decisions):
            found = knee.update(found, (CallLevel(level, 15 * RUNS[level], 15 * calls(RUNS[level])),), 15)
    return found


@pytest.mark.parametrize("per_run", [0.3, 0.9, 1.6])
@pytest.mark.parametrize("pool", [4, 6])
def test_calls_that_stop_rising_are_a_ceiling(pool, per_run):
    assert after(lambda runs: per_run * min(runs, pool)).ceiling == pool


@pytest.mark.parametrize(
    "calls",
    [
        pytest.param(lambda runs: 0.9 * runs, id="chat"),
        pytest.param(lambda runs: 0.1 * runs, id="long tools"),
        pytest.param(lambda runs: runs * (0.4 if runs < 10 else 0.9), id="the provider slows down"),
    ],
)
def test_runs_that_keep_calling_have_no_ceiling(calls):
    found = after(calls)
    assert (found.ceiling, found.is_suspected) == (None, False)


def test_runs_that_stop_fanning_out_get_no_ceiling():
    assert after(lambda runs: max(min(5 * runs, 20), runs)).ceiling is None


def test_a_few_embeddings_say_nothing():
    found = after(lambda _: 0.2)
    assert (found.runs, found.ceiling) == (0, None)


def test_a_single_level_never_makes_a_ceiling_certain():
    found = after(lambda _: 1.0, [32], decisions=100)
    assert (found.ceiling, found.is_suspected) == (None, True)


@pytest.mark.parametrize("pool", [6, inf])
def test_conclusions_outlast_their_evidence(pool):
    day = after(lambda runs: 0.9 * min(runs, pool))
    night = after(lambda runs: 0.9 * runs, [2], day, decisions=1000)
    assert len(night.levels) == 1
    assert (night.runs, night.ceiling, night.is_certain) == (day.runs, day.ceiling, False)


@pytest.mark.parametrize(("proven", "runs"), [(4, 5), (16, 16)])
def test_a_ceiling_rises_to_a_concurrency_at_which_runs_are_no_slower(proven, runs):
    capacity = Capacity(proven_concurrency=proven, knee=Knee(runs=5, ceiling=5, is_suspected=True, is_certain=True))
    assert pod_capacity_with_source(capacity, WorkerPolicy(), 64).runs == lowest_ceiling(capacity).runs == runs


@pytest.mark.parametrize(("shown", "runs"), [(5, 5), (40, 8)])
def test_slower_runs_undo_only_what_the_calls_add_to_the_default(shown, runs):
    capacity = Capacity(proven_concurrency=1, proof=(-3.0,) * len(LEVELS), knee=Knee(runs=shown))
    assert pod_capacity_with_source(capacity, WorkerPolicy(), 64).runs == runs


def service(seed, rate, **agent):
    spec = {"gate": {"shareQueue": True}, "tuning": {"replicas": {"max": 20}}}
    return Service(replace(LONG, **agent), spec, rate=lambda _: rate, pods=1, seed=seed, step=1.0)


@pytest.mark.parametrize("seed", seed_cases(3))
def test_a_pool_is_found_before_any_run_has_ended_and_outlasts_a_restart(seed):
    pool = service(seed, 0.15, pool=6).run(400)
    assert not pool.ended
    assert pool.state.capacity.knee.ceiling == pytest.approx(6, rel=0.34)
    pool.state = stored_state.decode(stored_state.encode(pool.state))
    assert pool.run(30).preferred <= 8


@pytest.mark.parametrize("seed", seed_cases(3))
def test_visible_calls_save_the_pods_that_long_runs_get_for_lack_of_proof(seed):
    seen, unseen = (service(seed, 0.2, calling=each).run(500).figures().max_pods for each in (0.85, 0.0))
    assert seen <= 4
    assert unseen >= 8


def test_a_ceiling_delays_no_run_because_a_slow_tool_looks_the_same():
    full = service(0, 0.1, pool=6).run(400)
    assert full.state.capacity.knee.ceiling
    assert full.workers >= 64


@pytest.mark.parametrize("seed", seed_cases(3))
def test_the_ceiling_of_a_slow_tool_ends_with_it(seed):
    slow = service(seed, 0.25, seconds=23, sigma=0.3, calling=0.7).run(400)
    slow.agent.tool_slowdown = 30
    assert any(each.state.capacity.knee.ceiling for _, each in slow.run(400).decisions)
    slow.agent.tool_slowdown = 1
    assert slow.run(600).state.capacity.knee.ceiling is None


def test_a_ceiling_ends_if_a_release_hides_the_calls():
    pool = service(0, 0.15, pool=6).run(400)
    pool.agent.image, pool.agent.calling = "agent:2", 0.0
    assert pool.run(30).state.capacity.knee.ceiling
    assert pool.run(600).state.capacity.knee.ceiling is None


@pytest.mark.parametrize("seed", seed_cases(3))
def test_run_times_overrule_calls_that_stay_open_while_runs_wait(seed):
    agent = Agent(seconds=70, sigma=0.2, pool=5, timeout=900, calling=1.0, waits_in_calls=True)
    pool = Service(agent, rate=lambda _: 0.15, pods=1, seed=seed, step=1.0).run(900)
    assert pool.preferred <= 8 < pool.state.capacity.knee.runs
    assert pool.figures().failed_percent == 0


@pytest.mark.parametrize("seed", seed_cases(3))
def test_a_shared_database_is_found_although_it_closes_calls(seed):
    slow = Service(Agent(timeout=60, calling=0.9), {"tuning": {"replicas": {"max": 20}}}, rate=lambda _: 6, seed=seed)
    slow.run(300).agent.shared = 15
    states = [each.state for _, each in slow.run(500).decisions]
    shared = [after for before, after in pairwise(states) if before.backlog and before.backlog.is_shared]
    assert {each.capacity.knee.ceiling for each in shared} == {None}
