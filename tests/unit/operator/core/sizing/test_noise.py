"""Noisy signals do not make settings flap. Each change is a write, and for some agents a restart."""

from __future__ import annotations

import random
from dataclasses import replace
from itertools import groupby
from typing import Any

import pytest

from agentscaler.core.model.policy import Mode, WorkerPolicy
from agentscaler.core.model.target import Target
from tests.support.core.worlds import MEBIBYTE, POLICY, Loop, cache_bytes, workers
from tests.support.effort import seeds

pytestmark = [pytest.mark.slow, pytest.mark.varies]

FITS = 34
"""The runs of 40 MiB that fit into 80 % of 2 GiB, with a base of 200 MiB and the minimum cache."""
SEEDS = seeds(10)


def settings_over_time(runs: float, seed: int, hours: int = 1) -> list[tuple[int, int]]:
    """Return workers and cache size after each decision, with 10 % noise on runs and memory."""
    chance = random.Random(seed)
    policy = replace(POLICY, interval_seconds=15, workers=WorkerPolicy(min=1, max=64, initial=8))
    loop, limit = Loop(policy, Target(1, 1, memory_limit_bytes=2048 * MEBIBYTE)), 8
    for _ in range(240 * hours):
        pods = loop.target.replicas
        each = min(runs * chance.uniform(0.9, 1.1) / pods, limit)
        used = (200 + 32 + 40 * each) * MEBIBYTE * chance.uniform(0.9, 1.1)
        memory: dict[str, Any] = {"memory_mean_bytes": used, "memory_max_bytes": used}
        limit = workers(loop.tick(seconds=15, in_flight=each * pods, in_flight_max=each, worker_limit=limit, **memory))
    return [(workers(each), cache_bytes(each)) for each in loop.decisions]


def distinct(settings):
    return [each for each, _ in groupby(settings)]


@pytest.mark.parametrize("runs", [2.0, 3.0, 4.0])
def test_steady_load_with_enough_workers_changes_nothing(runs: float) -> None:
    [(limit, _)] = distinct(settings_over_time(runs, seed=0))
    assert limit == 8


def test_varying_load_raises_workers_before_the_first_spike() -> None:
    loop = Loop(replace(POLICY, replicas=replace(POLICY.replicas, min=2)))
    assert [workers(loop.tick(in_flight=runs, in_flight_max=runs / 2)) for runs in (2.0, 4.0)] == [4, 8]


def test_recommendation_does_not_follow_each_scrape() -> None:
    policy = replace(POLICY, workers=WorkerPolicy(mode=Mode.RECOMMEND, min=1, max=64, initial=8))
    loop = Loop(policy, Target(1, 1, memory_limit_bytes=2048 * MEBIBYTE))
    for runs in (5.2, 5.8) * 20:
        assert loop.tick(in_flight=runs, in_flight_max=runs, worker_limit=8).recommended.workers == 8
    assert (loop.tick(in_flight=8, worker_limit=8, queue_depth=4).recommended.workers or 0) > 8


@pytest.mark.full
def test_workers_approach_the_fit_from_below_and_settle() -> None:
    both = [settings_over_time(12.0, seed, hours=2) for seed in SEEDS]
    hours = [distinct(each[:240]) for each in both]
    assert max(limit for hour in hours for limit, _ in hour) <= 1.15 * FITS
    assert min(hour[-1][0] for hour in hours) >= 0.8 * FITS
    assert sum(map(len, hours)) <= 13 * len(hours)
    later = sum(len(distinct(each)) for each in both) - sum(map(len, hours))
    assert later <= len(SEEDS) / 5, "changes in the second hour, of all seeds together"
