"""Queue workers whose running jobs are unknown: jobs behind full pods get new pods, and held-back jobs get few."""

from __future__ import annotations

import random
from dataclasses import replace
from math import inf
from typing import Any

import pytest

from agentscaler.core.model.observation import Health
from agentscaler.core.model.policy import JobPolicy, RunningJobs
from agentscaler.core.model.target import Target
from agentscaler.stored import stored_state
from tests.support.core.broker_loop import BrokerLoop
from tests.support.core.queue_worker import FINISHES, run, seen, worker
from tests.support.core.worlds import Loop
from tests.support.effort import seeds

pytestmark = [pytest.mark.slow, pytest.mark.varies]

HOUR = 3600
MAX_PODS = 20


def service(pods: int, slots: int, *, finishes: bool = False, maximum: int = MAX_PODS, **options: Any) -> BrokerLoop:
    policy = worker(JobPolicy(finishes, HOUR), pods, running=RunningJobs.UNKNOWN)
    policy = replace(policy, replicas=replace(policy.replicas, max=maximum, external_target=slots))
    return BrokerLoop(policy, pods, slots, grace_seconds=HOUR, **options)


def full(pods: int, slots: int, **options: Any) -> BrokerLoop:
    loop = service(pods, slots, **options)
    loop.send([HOUR] * pods * slots)
    loop.run(31)  # The next job just misses a scrape.
    return loop


def send_at_random(loop: BrokerLoop, seed: int, *, gap_seconds: float, job_seconds: float, seconds: int) -> None:
    chance = random.Random(seed)
    for _ in range(seconds):
        loop.send([job_seconds] if chance.random() < 1 / gap_seconds else [])
        loop.run(1)


@pytest.mark.parametrize("startup_seconds", [5, 30, 200])
@pytest.mark.parametrize("finishes", [False, True])
@pytest.mark.parametrize(("pods", "slots", "jobs", "needed"), [(3, 4, 10, 6), (3, 1, 3, 6), (1, 1, 1, 2)])
def test_job_behind_full_pods_waits_for_a_startup_and_a_minute(
    *, pods: int, slots: int, jobs: int, needed: int, finishes: bool, startup_seconds: int
) -> None:
    loop = full(pods, slots, finishes=finishes, startup_seconds=startup_seconds)
    loop.send([HOUR] * jobs)
    loop.run(600)
    assert loop.longest_wait <= startup_seconds + 60
    assert (max(loop.replicas), loop.lost) == (needed, 0)


def test_pods_that_have_started_beside_an_empty_queue_need_no_proof() -> None:
    loop = service(6, 1)
    loop.workers = []
    loop.run(120)
    loop.send([HOUR] * 7)
    loop.run(300)
    assert loop.longest_wait <= 30 + 60


def test_decision_says_that_the_running_jobs_are_assumed() -> None:
    loop = full(3, 4)
    loop.send([HOUR] * 10)
    loop.run(60)
    assert loop.decision is not None
    assert "(10 waiting, 12 assumed to run in full pods) needs 6 replicas" in loop.decision.summary


def test_pods_that_take_jobs_are_followed_by_more() -> None:
    loops = [full(2, 4, maximum=100) for _ in seeds(12)]
    for seed, loop in zip(seeds(12), loops, strict=True):
        send_at_random(loop, seed, gap_seconds=20, job_seconds=HOUR, seconds=1200)
        loop.run(400)
        assert loop.longest_wait < 400
        assert max(loop.replicas) <= len(loop.waits) / 4 + 4
    waits = [wait for loop in loops for wait in loop.waits]
    assert sum(wait > 30 + 60 for wait in waits) <= 0.05 * len(waits)


def test_brief_wait_adds_no_pod() -> None:
    loop = service(3, 4)
    loop.send([20] * 16)
    loop.run(300)
    assert max(loop.replicas) == 3


@pytest.mark.parametrize(("finishes", "later"), [(False, 8), (True, 3)])
def test_stuck_queue_gets_one_test_whose_pods_leave_only_if_they_finish_their_jobs(finishes: bool, later: int) -> None:
    loop = service(3, 4, finishes=finishes, seconds_between_jobs=inf)
    loop.send([60] * 10)
    loop.run(800)
    assert loop.replicas[-1] == later
    loop.state = stored_state.decode(stored_state.encode(loop.state))
    loop.run(HOUR)
    assert max(loop.replicas) == 8


def test_failed_test_is_repeated() -> None:
    loop = full(1, 1, finishes=True)
    loop.seconds_between_jobs = inf
    loop.send([HOUR])
    loop.run(900)
    assert loop.replicas[-1] == 1
    loop.seconds_between_jobs = 0
    loop.run(600)
    assert len(loop.waits) == 2


@pytest.mark.parametrize(("seconds_between_jobs", "gap_seconds"), [(5, 8), (60, 120)])
def test_rate_limited_queue_stays_far_below_the_maximum(seconds_between_jobs: int, gap_seconds: int) -> None:
    most_pods = []
    for seed in seeds(8):
        loop = service(3, 4, seconds_between_jobs=seconds_between_jobs)
        send_at_random(loop, seed, gap_seconds=gap_seconds, job_seconds=5, seconds=2 * HOUR)
        most_pods.append(max(loop.replicas))
    assert max(most_pods) < MAX_PODS
    assert sum(most_pods) / len(most_pods) <= MAX_PODS / 2


@pytest.mark.parametrize(("seconds_between_jobs", "gap_seconds"), [(5, 8), (60, 120)])
def test_rate_limited_queue_gets_no_further_pods_after_each_idle_night(
    seconds_between_jobs: int, gap_seconds: int
) -> None:
    for seed in seeds(4):
        loop = service(3, 4, seconds_between_jobs=seconds_between_jobs)
        for day in range(7):
            send_at_random(loop, 7 * seed + day, gap_seconds=gap_seconds, job_seconds=5, seconds=HOUR // 2)
            loop.run(300)
            loop.now += 24 * HOUR
        assert max(loop.replicas) <= 0.75 * MAX_PODS


@pytest.mark.parametrize(("seconds_between_jobs", "delay_seconds"), [(0, 0), (30, 180)])
def test_full_pods_of_the_next_day_wait_longer_only_after_jobs_were_held_back(
    seconds_between_jobs: int, delay_seconds: int
) -> None:
    loop = service(3, 4, startup_seconds=120, seconds_between_jobs=seconds_between_jobs)
    loop.send([60] * 36)
    loop.run(1200)
    loop.now += 24 * HOUR
    loop.seconds_between_jobs = 0
    loop.run(30)
    loop.waits.clear()
    loop.send([HOUR] * (4 * loop.replicas[-1] + 1))
    loop.run(600)
    assert loop.longest_wait <= 120 + 60 + delay_seconds


def test_pods_that_were_added_in_vain_and_have_filled_up_delay_a_job_by_minutes() -> None:
    loop = service(3, 4, startup_seconds=120)
    loop.send([60] * 36)
    loop.run(300)
    pods = loop.replicas[-1]
    assert pods > 3 + 2
    loop.send([HOUR] * (4 * pods + 1))
    loop.run(600)
    assert loop.longest_wait <= 120 + 60 + 180


@pytest.mark.parametrize(
    ("queue", "replicas"),
    [
        ({"is_running_unconfirmed": True}, 7),
        ({}, 4),
        ({"running": RunningJobs.INCLUDED}, 4),
        ({"running": RunningJobs.UNKNOWN, "waits_beside_idle_pods": True}, 4),
    ],
)
def test_pods_are_taken_to_be_full_only_if_nothing_better_is_known(queue: dict[str, Any], replicas: int) -> None:
    assert run(Loop(worker(**queue), Target(4, 4)), seen(10, 0), 7).settings.replicas == replicas


def test_gauge_of_the_pods_replaces_the_inference() -> None:
    policy = replace(worker(running=RunningJobs.UNKNOWN), counts_runs=False)
    assert run(Loop(policy, Target(4, 4)), seen(10, in_flight=0, in_flight_max=0), 7).settings.replicas == 4


def test_unknown_queue_neither_adds_nor_removes_pods() -> None:
    loop = Loop(worker(FINISHES, running=RunningJobs.UNKNOWN), Target(4, 4))
    assert run(loop, seen(10), 7).settings.replicas == 7
    assert run(loop, seen(Health.ERROR), 200).settings.replicas == 7
