"""Regression tests for recovery from restarts, gaps, rate limiting and noise."""

from __future__ import annotations

import itertools
import random
from dataclasses import replace
from typing import Any

import pytest

from agentscaler.api.conditions import ConditionType, Reason
from agentscaler.core.model.memory import Footprint, Moments
from agentscaler.core.model.observation import Health
from agentscaler.core.model.policy import Behavior, ReplicaPolicy, ScalingRules, WorkerPolicy
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Pod
from agentscaler.core.restore import restore
from tests.support.core.flow import Flow
from tests.support.core.worlds import (
    BUSY,
    FOOTPRINT,
    MEBIBYTE,
    NO_STABILIZATION,
    POLICY,
    SPIKE,
    TARGET,
    Loop,
    condition,
    observe,
    without_stabilization,
    workers,
)

pytestmark = pytest.mark.slow


def test_unscraped_pod_is_reported() -> None:
    loop = Loop(target=replace(TARGET, replicas=8, ready_replicas=8))
    decision = loop.ticks(60, pods_reporting=7.0, targets=7.0, targets_up=7.0)
    assert condition(decision, ConditionType.METRICS_AVAILABLE).reason is Reason.SIGNALS_PARTIAL


def test_recovery_is_the_reason_only_after_the_metrics_have_returned() -> None:
    loop = Loop(without_stabilization(), replace(TARGET, replicas=8, ready_replicas=8))
    assert loop.ticks(60, pods_reporting=7.0, targets=7.0, targets_up=7.0).reason is Reason.HOLDING_UNKNOWN
    assert loop.ticks(3).reason is Reason.HOLDING_RECOVERY
    assert loop.target.replicas == 8


def test_batch_with_only_one_ready_pod_is_overdue() -> None:
    loop = Loop(replace(POLICY, replicas=ReplicaPolicy(min=1, max=50)))
    loop.ticks(20)
    born = loop.now - 310
    stuck = tuple(Pod(f"n{i}", born, None, "Unschedulable: 0/3 nodes are available") for i in range(4))
    loop.target = replace(
        TARGET, replicas=6, ready_replicas=2, pods=(Pod("a", born - 900, born - 860), Pod("b", born, born + 40), *stuck)
    )
    decision = loop.tick(**(SPIKE | {"queue_depth": 2000.0}))
    assert decision.settings.replicas == 6
    assert condition(decision, ConditionType.STALLED).reason is Reason.PODS_NOT_COMING


def test_scale_in_waits_a_full_window_after_a_restart() -> None:
    quick = Behavior(scale_up=ScalingRules(), scale_down=ScalingRules(stabilization_window_seconds=0))
    loop = Loop(replace(POLICY, replicas=replace(POLICY.replicas, behavior=quick)))
    loop.ticks(40, **BUSY)
    before = loop.target.replicas
    low = tuple(observe(loop.now - 60 + 15 * i) for i in range(4))
    loop.state = restore(loop.policy, loop.target, low, loop.state, applied=loop.state.settings)
    restarted = loop.now
    while loop.tick().settings.replicas >= before:
        pass
    assert loop.now - restarted > POLICY.window_seconds


@pytest.mark.parametrize(("health", "most_workers"), [(Health.EMPTY, 20), (Health.STALE, 32)])
def test_unknown_cache_size_does_not_count_as_excess_memory(health: Health, most_workers: int) -> None:
    """Without any series, the pods have no cache, so workers that can still grow would get its memory."""
    twenty = replace(POLICY, workers=WorkerPolicy(min=1, max=most_workers, initial=20))
    loop = Loop(twenty)
    held: dict[str, Any] = {
        "memory_mean_bytes": 350.0 * MEBIBYTE,
        "memory_max_bytes": 350.0 * MEBIBYTE,
        "cache_bytes": 180.0 * MEBIBYTE,
    }
    loop.ticks(20, **held)
    loop.state = replace(loop.state, footprint=FOOTPRINT)
    before = loop.tick(**held).settings
    assert loop.tick(**(held | {"cache_bytes": health})).settings.cache == before.cache


def test_tuned_breaker_recovers_after_status_was_lost() -> None:
    loop = Loop()
    start = loop.ticks(40).settings.breaker
    applied = loop.ticks(60, upstream_5xx_rate=2.0).settings
    loop.state = restore(POLICY, loop.target, (), ControllerState(), applied=applied)
    now = loop.ticks(400).settings.breaker
    assert now.failure_rate_threshold_percent == start.failure_rate_threshold_percent


def test_backward_clock_jump_does_not_freeze_the_windows() -> None:
    loop = Loop(target=replace(TARGET, replicas=8, ready_replicas=8))
    loop.ticks(40, **BUSY)
    loop.now -= 3600
    assert loop.ticks(100).settings.replicas == 1


@pytest.mark.full
def test_a_cache_at_the_edge_of_memory_is_not_rewritten_for_noise() -> None:
    noise = random.Random(1)

    def about(value: float) -> float:
        return value * noise.uniform(0.9, 1.1)

    loop = Loop(replace(POLICY, workers=WorkerPolicy(min=2, max=32, initial=16)))
    loop.ticks(20)
    loop.state = replace(loop.state, footprint=FOOTPRINT)
    sizes = []
    for _ in range(720):  # an hour
        before = loop.decisions[-1].settings.cache.max_bytes or 0
        runs = about(10.0)
        memory = (150 + 20 * 10) * MEBIBYTE + before
        sizes.append(
            loop.tick(
                in_flight=runs,
                in_flight_max=runs,
                request_rate_60=1.0,
                request_rate_300=1.0,
                service_time=10.0,
                memory_mean_bytes=about(memory),
                memory_max_bytes=about(memory),
                cache_bytes=about(before),
                cache_miss_rate=1.0,
                cache_eviction_rate=0.5,
                cache_hit_ratio=0.3,
            ).settings.cache.max_bytes
        )
    later = sizes[360:]
    assert sum(a != b for a, b in itertools.pairwise(later)) <= 3


def test_slow_startup_extends_stabilization() -> None:
    loop = Loop(target=replace(TARGET, replicas=8, ready_replicas=8))
    loop.ticks(40, **BUSY)
    loop.state = replace(loop.state, startup=replace(loop.state.startup, seconds=300.0))
    size, since = loop.target.replicas, loop.now
    while loop.tick().settings.replicas >= size:
        pass
    assert loop.now - since > 300  # at least one startup time, because a removed pod returns no sooner


def test_scale_in_waits_a_full_window_after_partial_metrics() -> None:
    for behavior in (NO_STABILIZATION, None):
        loop = Loop(replace(POLICY, replicas=replace(POLICY.replicas, behavior=behavior)))
        loop.ticks(40, **BUSY)
        before = loop.target.replicas
        half: dict[str, Any] = {"in_flight": 5.0, "request_rate_60": 4.0, "request_rate_300": 4.0}
        assert loop.ticks(120, pods_reporting=before / 2, **half).settings.replicas == before
        recovered = loop.now
        while loop.tick().settings.replicas >= before:
            pass
        assert loop.now - recovered >= POLICY.window_seconds


def test_rate_limit_constraint_ends_when_its_counter_disappears() -> None:
    loop = Loop(target=replace(TARGET, memory_limit_bytes=16 * 1024 * MEBIBYTE))
    loop.ticks(40, in_flight=8.0)
    loop.ticks(60, in_flight=4.0, upstream_429_rate=2.0)
    # The pods were replaced, and a labeled counter does not exist before its first event.
    decision = loop.ticks(360, **BUSY, queue_depth=20.0, upstream_429_rate=Health.EMPTY)
    assert workers(decision) >= 4
    assert decision.settings.replicas > 2


def test_spike_after_brief_rate_limiting_scales_out_within_minutes() -> None:
    loop = Loop(target=replace(TARGET, memory_limit_bytes=16 * 1024 * MEBIBYTE))
    loop.ticks(40, in_flight=8.0)
    loop.ticks(60, in_flight=4.0, upstream_429_rate=2.0)
    spike = SPIKE | {"in_flight": 16.0, "queue_depth": 100.0, "request_rate_60": 32.0}
    assert loop.ticks(36, **spike, upstream_429_rate=0.0).settings.replicas > 3


def test_settings_fit_the_objective_with_a_large_base() -> None:
    n = 30.0
    base, run = 620.0 * MEBIBYTE, 60.0 * MEBIBYTE
    x, xx = 60.0, 200.0  # pairs of 0, 2 and 4 runs, ten of each
    line_moments = Moments(
        n=n, x=x, y=n * base + x * run, xx=xx, xy=x * base + xx * run, yy=n * base**2 + 2 * base * run * x + run**2 * xx
    )
    loop = Loop(replace(POLICY, workers=WorkerPolicy(min=1, max=32, initial=8)))
    loop.ticks(20)
    loop.state = replace(loop.state, footprint=Footprint(moments=line_moments))
    held: dict[str, Any] = {
        "memory_mean_bytes": base + run,
        "memory_max_bytes": base + run,
        "cache_bytes": 0.0,
        "in_flight": 1.0,
    }
    settings = loop.tick(**held).settings
    assert settings.workers is not None
    assert base + settings.workers * run + (settings.cache.max_bytes or 0) <= 0.8 * 1024 * MEBIBYTE


def test_low_provider_error_rate_does_not_block_scale_out() -> None:
    loop = Loop()
    loop.ticks(40, upstream_call_rate=10.0, upstream_5xx_rate=0.05)
    before = loop.target.replicas
    assert loop.tick(**SPIKE, upstream_call_rate=10.0, upstream_5xx_rate=0.05 + 2 / 60).settings.replicas > before


@pytest.mark.full
def test_replicas_compensate_for_undelivered_workers() -> None:
    """The settings are not mounted, were rejected or need a restart, so the pods keep their old worker count."""
    policy = replace(POLICY, replicas=ReplicaPolicy(min=1, max=40), workers=WorkerPolicy(min=2, max=32, initial=8))
    flow = Flow(lambda at: 4.0 if at < 900 else 24.0, policy=policy, delivers=False, own_workers=4)
    flow.run(2400)
    assert max(flow.waits[-180:]) < 1.0
    assert flow.target.replicas * flow.own_workers >= 24.0 * flow.service_seconds


def test_scale_in_waits_a_full_window_after_a_gap_in_decisions() -> None:
    """The API server was unavailable, so the load during that time is unknown."""
    loop = Loop(without_stabilization(replace(POLICY, replicas=ReplicaPolicy(min=1, max=20))))
    size = loop.ticks(180, **BUSY).settings.replicas
    assert size > 2
    assert loop.tick(seconds=300.0).settings.replicas == size
    assert loop.ticks(6).settings.replicas == size
    assert loop.ticks(12).settings.replicas < size
