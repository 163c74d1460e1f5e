"""The gate finds an agent's limit on concurrency from its refusals, and mistakes nothing else for one."""

from __future__ import annotations

from collections.abc import Callable
from statistics import median
from typing import Final

import pytest

from agentscaler_gate.inbound.limit_search import REFUSAL_SECONDS
from agentscaler_gate.inbound.refusals import FORGET_SECONDS
from tests.support.effort import seeds
from tests.support.gate.refusing_agents import Policy, World, fixed_window, pool, quota, token_bucket

pytestmark = [pytest.mark.slow, pytest.mark.varies]

Load = Callable[[World, int], None]
SIZES: Final = pytest.mark.parametrize(("size", "seconds"), [(1, 20.0), (3, 0.5), (10, 0.5), (10, 180.0)])


def with_quick_calls(world: World, size: int) -> None:
    world.poisson(2 * size)
    world.poisson(0.02 if world.seconds > 60 else 0.1, 0.5 if world.seconds > 60 else 0.05, free=True)


def steady_with_quick_calls(world: World, size: int) -> None:
    world.clients(size, world.seconds / 10)
    world.poisson(0.01, world.seconds / 1000)


LOADS: Final[dict[str, Load]] = {
    "overload": lambda w, size: w.poisson(2 * size),
    "occasional": lambda w, size: w.poisson(0.8 * size),
    "retries": lambda w, size: w.clients(2 * size + 1, w.seconds / 10),
    "bursts": lambda w, _: w.bursts(30, 5 * w.seconds),
    "quick calls": with_quick_calls,
}
UNRELATED: Final[dict[str, tuple[Callable[[float, float], Policy], Load]]] = {
    "random tenth": (lambda *_: quota(0.1), lambda w, size: w.poisson(size)),
    "random half": (lambda *_: quota(0.5), LOADS["overload"]),
    "random, steady clients": (lambda *_: quota(0.3), lambda w, size: w.clients(size + 1, 0.001)),
    "random, with quick calls": (lambda *_: quota(0.1), steady_with_quick_calls),
    "random, bursts": (lambda *_: quota(0.5), LOADS["bursts"]),
    "token bucket": (lambda size, seconds: token_bucket(size / seconds, 5), LOADS["overload"]),
    "token bucket, retries": (lambda size, seconds: token_bucket(size / seconds, 1), LOADS["retries"]),
    "window": (lambda size, seconds: fixed_window(int(3 * size), 3 * seconds), LOADS["overload"]),
    "window, retries": (lambda size, seconds: fixed_window(int(3 * size), 3 * seconds), LOADS["retries"]),
    "outages": (lambda _, seconds: lambda w: w.now / seconds % 7 > 2, LOADS["retries"]),
}


def reported(world: World) -> list[int | None]:
    return [report.runs for report in world.reports]


def limited(seed: int) -> World:
    world = World(seed, pool(10), 20)
    world.poisson(20)
    world.run(200)
    assert reported(world) == [10]
    return world


@SIZES
@pytest.mark.parametrize("load", LOADS)
def test_a_limit_is_found_and_kept(load: str, size: int, seconds: float) -> None:
    for seed in seeds(20):
        world = World(seed, pool(size), seconds)
        LOADS[load](world, size)
        world.run(200 * seconds, until_known=True)
        world.run(min(5 * seconds, FORGET_SECONDS / 2))
        assert reported(world) == [size], seed


@SIZES
@pytest.mark.parametrize(("races", "cleanup_seconds", "sigma"), [(0.05, 0, 0.5), (0, 0.008, 0.5), (0, 0, 1.2)])
def test_a_limit_is_found_despite_races_and_mixed_durations(
    races: float, cleanup_seconds: float, sigma: float, size: int, seconds: float
) -> None:
    for seed in seeds(20):
        world = World(seed, pool(size, races), seconds, sigma)
        world.cleanup_seconds = cleanup_seconds
        world.poisson(2 * size)
        world.run(500 * seconds, until_known=True)
        assert reported(world) == [size], seed


def test_finding_a_limit_costs_few_runs() -> None:
    assert median(limited(seed).reports[0].refusals for seed in seeds(40)) <= 15


@SIZES
@pytest.mark.parametrize("cause", UNRELATED)
def test_refusals_that_ignore_the_load_show_no_limit(cause: str, size: int, seconds: float) -> None:
    policy, load = UNRELATED[cause]
    for seed in seeds(12):
        world = World(seed, policy(size, seconds), seconds)
        world.refusal_seconds = 0.3 * (seed % 2)  # as when the agent passes on the response of a provider
        load(world, size)
        world.run(100 * seconds / size**0.5)
        assert world.refused
        assert reported(world) == [], seed


def test_a_late_error_is_no_refusal() -> None:
    world = World(0, pool(10), 20)
    world.refusal_seconds = REFUSAL_SECONDS
    world.poisson(20)
    world.run(1000)
    assert world.refused > 100
    assert reported(world) == []


@pytest.mark.parametrize(
    ("policy", "expected"), [(pool(11), [10, None, 11]), (pool(5), [10, None, 5]), (quota(0), [10, None])]
)
def test_a_changed_limit_replaces_the_old_one(policy: Policy, expected: list[int | None]) -> None:
    for seed in seeds(20):
        world = limited(seed)
        world.accepts = policy
        world.run(400)
        assert reported(world) == expected, seed


def test_an_outage_clears_the_limit() -> None:
    for seed in seeds(20):
        world = limited(seed)
        world.accepts = quota(1)
        world.run(60)
        assert reported(world) == [10, None], seed


def test_a_limit_expires_without_refusals_and_returns_with_the_next_one() -> None:
    world = World(0, pool(10), 20)
    for _ in range(4):
        world.run(200)
        for _ in range(12):
            world.send()
    world.run(FORGET_SECONDS - 1)
    before = world.refusals.accepted_concurrency
    world.run(2)
    assert (before, world.refusals.accepted_concurrency) == (10, None)
    for _ in range(11):
        world.send()
    world.run(REFUSAL_SECONDS + 1)
    assert world.refusals.accepted_concurrency == 10
