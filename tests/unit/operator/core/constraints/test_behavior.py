"""`behavior` of autoscaling/v2 (windows, policies and tolerance), and the user's bounds and modes."""

from __future__ import annotations

from dataclasses import replace

import pytest

from agentscaler.core.constraints import behavior as rate_policies
from agentscaler.core.model.policy import (
    Behavior,
    BreakerPolicy,
    CachePolicy,
    Mode,
    PolicyType,
    Range,
    ReplicaPolicy,
    ScalingPolicy,
    ScalingRules,
    SelectPolicy,
    WorkerPolicy,
)
from agentscaler.core.model.sample import Sample
from agentscaler.core.model.settings import Breaker, Cache, Settings
from agentscaler.core.model.state import Change, ControllerState
from agentscaler_cli.simulate.baselines.hpa_rule import stabilized
from tests.support.core.worlds import FOOTPRINT, MEBIBYTE, POLICY, TARGET, Loop

pytestmark = pytest.mark.varies

NOW = 1000.0


def limited(current: int, wanted: int, rules: ScalingRules, changes: tuple[Change, ...], now: float) -> int:
    farthest = rate_policies.allowed(current, rules, changes, now, up=wanted > current)
    return min(wanted, farthest) if wanted > current else max(wanted, farthest)


def percent(value: int, period_seconds: int = 60) -> ScalingPolicy:
    return ScalingPolicy(PolicyType.PERCENT, value, period_seconds)


def pods(value: int, period_seconds: int = 60) -> ScalingPolicy:
    return ScalingPolicy(PolicyType.PODS, value, period_seconds)


@pytest.mark.parametrize(
    ("current", "wanted", "policy", "allowed"),
    [
        (100, 500, percent(10), 110),  # the HPA gets 111 with floating point
        (5, 50, percent(10), 6),  # scale-out rounds up
        (0, 20, percent(100), 2),  # zero counts as one pod, or the service could never start
        (7, 50, percent(50), 11),
        (100, 1, percent(10), 90),
        (5, 1, percent(10), 4),  # scale-in also moves by a whole pod
        (3, 1, percent(50), 1),
        (10, 50, pods(4), 14),
        (10, 1, pods(4), 6),
        (10, 12, pods(4), 12),
        (10, 9, pods(4), 9),
    ],
)
def test_scaling_policy_limit(current: int, wanted: int, policy: ScalingPolicy, allowed: int) -> None:
    assert limited(current, wanted, ScalingRules(policies=(policy,)), (), NOW) == allowed


@pytest.mark.parametrize(("age_seconds", "allowed"), [(0, 110), (59.9, 110), (60, 121)])
def test_changes_within_the_period_count_against_the_policy(age_seconds: float, allowed: int) -> None:
    changes = (Change(NOW - age_seconds, 10),)
    assert limited(110, 500, ScalingRules(policies=(percent(10),)), changes, NOW) == allowed


@pytest.mark.parametrize(
    ("select", "up", "down"),
    [(SelectPolicy.MAX, 20, 5), (SelectPolicy.MIN, 14, 6), (SelectPolicy.DISABLED, 10, 10)],
)
def test_select_policy(select: SelectPolicy, up: int, down: int) -> None:
    rules = ScalingRules(select_policy=select, policies=(pods(4), percent(100)))
    assert limited(10, 99, rules, (), NOW) == up
    rules = ScalingRules(select_policy=select, policies=(pods(4), percent(50)))
    assert limited(10, 1, rules, (), NOW) == down


@pytest.mark.parametrize(("wanted", "amount"), [(50, 30), (2, -30)])
def test_exhausted_policy_does_not_reverse_the_direction(wanted: int, amount: int) -> None:
    rules = ScalingRules(policies=(pods(4),))
    assert limited(10, wanted, rules, (Change(NOW - 1, amount),), NOW) == 10


def test_each_direction_has_its_own_rules() -> None:
    behavior = Behavior(scale_up=ScalingRules(policies=(pods(1),)), scale_down=ScalingRules(policies=(pods(3),)))
    policy = replace(POLICY, replicas=ReplicaPolicy(min=1, max=100, behavior=behavior))
    loop = Loop(policy, target=replace(TARGET, replicas=20, ready_replicas=20))
    assert loop.tick(in_flight=400.0, request_rate_60=800.0, request_rate_300=800.0).settings.replicas == 21
    loop = Loop(policy, target=replace(TARGET, replicas=20, ready_replicas=20))
    sizes = [loop.tick(seconds=30).settings.replicas for _ in range(8)]
    assert 17 in sizes
    assert min(sizes) <= 14


def at(age_seconds: float, value: float) -> Sample:
    return Sample(NOW - age_seconds, value)


@pytest.mark.parametrize(
    ("current", "wanted", "samples", "result"),
    [
        (5, 2, [at(299, 4)], 4),  # down to the highest of the window
        (5, 2, [at(300, 4)], 2),  # a sample exactly as old as the window is outside it
        (5, 2, [at(-1, 4)], 2),  # a sample from the future is ignored
        (5, 9, [at(59, 7)], 7),  # up to the lowest of the window
        (5, 9, [at(60, 7)], 9),
        (5, 9, [at(59, 3)], 5),  # but never below the current count
        (5, 2, [at(59, 8)], 5),
    ],
)
def test_stabilization_windows(current: int, wanted: int, samples: list[Sample], result: int) -> None:
    held = stabilized(
        current, wanted, ups=samples, downs=samples, up_window_seconds=60, down_window_seconds=300, now=NOW
    )
    assert held == result


def test_settings_are_clamped_to_their_bounds() -> None:
    loop = Loop()
    loop.ticks(5)
    assert loop.state.settings is not None
    wild = Settings(2, 90, Cache(9000 * MEBIBYTE, 90_000), Breaker(99, 900, 60, 10, 2))
    loop.state = replace(loop.state, settings=wild)
    settings = loop.tick().settings
    assert settings.workers == POLICY.workers.max
    assert settings.cache == Cache(512 * MEBIBYTE, 3600)
    assert (
        settings.breaker.failure_rate_threshold_percent,
        settings.breaker.wait_duration_in_open_state_seconds,
    ) == (80, 300)


def test_setting_without_bounds_is_left_to_the_agent() -> None:
    bare = replace(POLICY, cache=CachePolicy(max_bytes=None, ttl_seconds=Range(60, 600)), breaker=BreakerPolicy())
    settings = Loop(bare).ticks(5).settings
    assert settings.cache.max_bytes is None
    assert settings.cache.ttl_seconds is not None
    assert settings.breaker.failure_rate_threshold_percent is None


@pytest.mark.parametrize(
    ("mode", "initial", "applied"),
    [(Mode.AUTO, None, 30), (Mode.RECOMMEND, None, 4), (Mode.RECOMMEND, 6, 6), (Mode.OFF, None, 4), (Mode.OFF, 6, 6)],
)
def test_applied_workers_by_mode(mode: Mode, initial: int | None, applied: int | None) -> None:
    policy = replace(POLICY, workers=WorkerPolicy(mode=mode, min=2, max=32, initial=initial))
    loop = Loop(policy, state=ControllerState(Settings(2, 4), footprint=FOOTPRINT))
    assert loop.tick().settings.workers == applied
