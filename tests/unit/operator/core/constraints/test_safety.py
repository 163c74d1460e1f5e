"""Safety rules: missing metrics remove nothing, a failing provider is protected, and memory has priority."""

from __future__ import annotations

import json
import random
from dataclasses import replace
from itertools import pairwise
from typing import Any

import pytest

from agentscaler.api.conditions import ConditionType, Reason
from agentscaler.core.model.decision import Diagnosis
from agentscaler.core.model.observation import Health
from agentscaler.core.model.policy import WorkerPolicy
from agentscaler.core.model.settings import Breaker, Cache, Settings
from agentscaler.core.model.state import ControllerState
from agentscaler.stored import stored_state
from tests.support.core.worlds import (
    BUSY,
    FOOTPRINT,
    MEBIBYTE,
    POLICY,
    SPIKE,
    TARGET,
    Loop,
    blind,
    cache_bytes,
    condition,
    without_stabilization,
    workers,
)


class TestUnknown:
    @pytest.mark.parametrize("health", [h for h in Health if h not in {Health.FRESH, Health.IDLE}])
    def test_missing_metrics_keep_all_settings(self, health: Health) -> None:
        loop = Loop(without_stabilization())
        loop.ticks(30, **BUSY)
        before = loop.decisions[-1].settings
        for _ in range(100):
            decision = loop.tick(blind(health=health))
            assert decision.settings == before
        assert condition(decision, ConditionType.SCALING_ACTIVE).status is False

    def test_unreadable_target_blocks_only_scale_in(self) -> None:
        loop = Loop(without_stabilization())
        loop.ticks(30, **BUSY)
        before = loop.decisions[-1].settings
        loop.target = replace(loop.target, remembered=True)
        for _ in range(100):
            kept = loop.tick().settings
            assert kept.replicas >= before.replicas
            assert (kept.workers or 0) >= (before.workers or 0)
        loop.ticks(5, **{name: 3 * value for name, value in BUSY.items()})
        assert loop.decisions[-1].settings.replicas > before.replicas

    def test_after_recovery_a_full_window_passes_before_anything_shrinks(self) -> None:
        loop = Loop(without_stabilization())
        loop.ticks(30, **BUSY)
        before = loop.target.replicas
        loop.tick(blind())
        recovered = loop.now + 5
        while loop.tick().settings.replicas >= before:
            assert loop.now - recovered < POLICY.window_seconds + 5
        assert loop.now - recovered >= POLICY.window_seconds

    def test_all_targets_down_is_dead_and_keeps_the_settings(self) -> None:
        loop = Loop(without_stabilization())
        loop.ticks(30, **BUSY)
        before = loop.decisions[-1].settings
        decision = loop.ticks(50, targets_up=0.0, in_flight=0.0, request_rate_60=0.0)
        assert decision.diagnosis is Diagnosis.DEAD
        assert decision.settings == before

    def test_a_restart_does_not_shrink_for_a_full_window(self) -> None:
        loop = Loop(without_stabilization(), target=replace(TARGET, replicas=8, ready_replicas=8))
        for _ in range(POLICY.window_seconds // 5):
            assert loop.tick().settings.replicas == 8


class TestDependency:
    def test_outage_keeps_replicas_and_tunes_the_breaker(self) -> None:
        loop = Loop()
        loop.ticks(40)
        before = loop.target.replicas
        down: dict[str, Any] = {"upstream_5xx_rate": 2.0, "breaker_state": 2.0, "error_ratio": 0.5}
        decision = loop.ticks(20, in_flight=8.0, queue_depth=20.0, **down)
        assert decision.diagnosis is Diagnosis.DEPENDENCY_BOUND
        assert decision.settings.replicas == before
        assert decision.settings.breaker == Breaker(80, 5, 60, 10, 1)

    def test_a_long_outage_does_not_delay_the_recovery(self) -> None:
        loop = Loop()
        loop.ticks(40)
        breaker = loop.ticks(300, upstream_timeout_rate=2.0, breaker_state=2.0).settings.breaker
        assert breaker.wait_duration_in_open_state_seconds == 5

    def test_breaker_resets_after_15_healthy_minutes(self) -> None:
        loop = Loop()
        started = loop.ticks(40).settings.breaker
        loop.ticks(40, upstream_5xx_rate=2.0)
        assert loop.ticks(175).settings.breaker != started
        assert loop.ticks(10).settings.breaker == started

    def test_intermittent_failures_change_the_breaker_once(self) -> None:
        loop = Loop()
        loop.ticks(40)
        tuned = loop.ticks(30, upstream_5xx_rate=4.0).settings.breaker
        for _ in range(3):
            assert loop.ticks(18).settings.breaker == tuned
            loop.ticks(30, upstream_5xx_rate=4.0)

    def test_breaker_from_an_older_version_is_not_rewritten(self) -> None:
        older = Breaker(50, 30, 60, minimum_number_of_calls=15, permitted_calls_in_half_open_state=3)
        assert Loop(state=ControllerState(Settings(2, 4, breaker=older))).ticks(100).settings.breaker == older

    def test_rate_limiting_blocks_more_workers_and_pods(self) -> None:
        loop = Loop(replace(POLICY, workers=WorkerPolicy(min=2, max=32, initial=10)))
        before = loop.ticks(40).settings
        waiting = BUSY | {"queue_depth": 50.0, "upstream_call_rate": 80.0, "upstream_429_rate": 60.0}
        decision = loop.ticks(20, **waiting)
        assert (decision.settings.replicas, workers(decision)) == (before.replicas, before.workers)
        assert decision.binding_constraints[0].reason is Reason.RATE_LIMITED

    def test_missing_metrics_do_not_count_as_recovery(self) -> None:
        loop = Loop()
        loop.ticks(40)
        loop.ticks(40, upstream_5xx_rate=2.0, breaker_state=2.0)
        tuned = loop.ticks(4).settings.breaker
        for _ in range(60):
            assert loop.tick(blind()).settings.breaker == tuned
        assert loop.ticks(175).settings.breaker == tuned
        assert loop.ticks(10).settings.breaker.failure_rate_threshold_percent == 50

    def test_breaker_does_not_flap_when_half_of_the_calls_fail(self) -> None:
        loop = Loop()
        loop.ticks(40)
        draws = random.Random(3)
        seen = []
        for _ in range(240):
            failing = 4.0 * min(max(draws.gauss(0.5, 0.03), 0.0), 1.0)
            seen.append(loop.tick(upstream_5xx_rate=failing).settings.breaker.failure_rate_threshold_percent)
        assert sum(a != b for a, b in pairwise(seen)) <= 2


class TestMemory:
    def test_cache_shrinks_first(self) -> None:
        loop = Loop()
        loop.ticks(20)
        decision = loop.tick(memory_max_bytes=850.0 * MEBIBYTE, cache_bytes=180.0 * MEBIBYTE)
        assert decision.diagnosis is Diagnosis.MEMORY_BOUND
        assert cache_bytes(decision) < 180 * MEBIBYTE
        assert workers(decision) == 4

    def test_workers_shrink_next_and_replicas_grow(self) -> None:
        loop = Loop()
        loop.ticks(20)
        pressed: dict[str, Any] = {
            "memory_max_bytes": 1000.0 * MEBIBYTE,
            "memory_mean_bytes": 1000.0 * MEBIBYTE,
            "cache_bytes": 64.0 * MEBIBYTE,
            "in_flight_max": 4.0,
        }
        decision = loop.ticks(4, in_flight=8.0, request_rate_60=16.0, **pressed)
        assert cache_bytes(decision) == 64 * MEBIBYTE
        assert workers(decision) < 4
        assert loop.ticks(4, in_flight=8.0, request_rate_60=16.0).settings.replicas > 2

    def test_idle_memory_is_reported_and_scales_nothing(self) -> None:
        loop = Loop()
        loop.ticks(20)
        before = loop.target.replicas
        decision = loop.ticks(20, memory_max_bytes=900.0 * MEBIBYTE, in_flight=0.0, in_flight_max=0.0, cache_bytes=0.0)
        assert workers(decision) == 4
        assert decision.settings.replicas <= before
        assert condition(decision, ConditionType.SCALING_LIMITED).reason is Reason.MEMORY_PRESSURE

    def test_a_burst_gets_only_the_workers_that_memory_allows(self) -> None:
        loop = Loop(replace(POLICY, replicas=replace(POLICY.replicas, min=2, max=2)))
        loop.ticks(20)
        loop.state = replace(loop.state, footprint=FOOTPRINT)
        on_line: dict[str, Any] = {"memory_mean_bytes": 262.0 * MEBIBYTE, "memory_max_bytes": 262.0 * MEBIBYTE}
        for _ in range(120):
            decision = loop.tick(**(SPIKE | on_line | {"queue_depth": 200.0}))
            used = 150 * MEBIBYTE + workers(decision) * 20 * MEBIBYTE + cache_bytes(decision)
            assert used <= 1.06 * 0.8 * 1024 * MEBIBYTE
        assert 20 < workers(decision) < 32
        assert cache_bytes(decision) < 100 * MEBIBYTE

    def test_missing_memory_limit_disables_the_objective_and_is_reported(self) -> None:
        loop = Loop(target=replace(TARGET, memory_limit_bytes=None))
        decision = loop.ticks(5, memory_max_bytes=9000.0 * MEBIBYTE)
        assert decision.diagnosis is not Diagnosis.MEMORY_BOUND
        assert condition(decision, ConditionType.METRICS_AVAILABLE).reason is Reason.NO_MEMORY_LIMIT

    def test_unknown_memory_is_reported_once_the_kubelet_has_had_time(self) -> None:
        loop = Loop()
        decisions = [*(loop.ticks(count, memory_max_bytes=Health.EMPTY) for count in (2, 40)), loop.tick()]
        reasons = [condition(each, ConditionType.METRICS_AVAILABLE).reason for each in decisions]
        assert reasons == [Reason.SIGNALS_FRESH, Reason.MEMORY_UNKNOWN, Reason.SIGNALS_FRESH]

    def test_cache_shrinks_for_needed_workers(self) -> None:
        decision = kept(workers=20, cache_mebibytes=400).tick(
            in_flight=36.0,
            in_flight_max=18.0,
            request_rate_60=36.0,
            request_rate_300=36.0,
            memory_mean_bytes=542.0 * MEBIBYTE,
            memory_max_bytes=542.0 * MEBIBYTE,
        )
        assert workers(decision) >= 18
        assert 150 + 20 * workers(decision) + cache_bytes(decision) / MEBIBYTE <= 1.05 * 819
        assert cache_bytes(decision) >= 64 * MEBIBYTE

    def test_nothing_grows_while_memory_is_above_its_objective(self) -> None:
        loop = kept(workers=4, cache_mebibytes=400)
        decision = loop.tick(**(SPIKE | {"memory_max_bytes": 850.0 * MEBIBYTE, "cache_bytes": 390.0 * MEBIBYTE}))
        assert workers(decision) == 4
        assert cache_bytes(decision) < 390 * MEBIBYTE


def kept(workers: int, cache_mebibytes: int, most: int = 2) -> Loop:
    """Return 2 pods, with a maximum of `most`, that have these settings and use 150 MiB plus 20 MiB per run."""
    policy = replace(POLICY, replicas=replace(POLICY.replicas, min=2, max=most))
    loop = Loop(policy)
    loop.ticks(20)
    assert loop.state.settings is not None
    cache = Cache(cache_mebibytes * MEBIBYTE, 600)
    settings = replace(loop.state.settings, workers=workers, cache=cache)
    loop.state = replace(loop.state, footprint=FOOTPRINT, settings=settings, tuned_at=loop.now)
    return loop


@pytest.mark.parametrize("value", [1e-300, 1e150, 1e308])
@pytest.mark.parametrize("signal", ["in_flight", "queue_depth", "request_rate_60", "service_time", "memory_mean_bytes"])
def test_absurd_signals_raise_nothing_and_leave_the_stored_state_valid_json(signal: str, value: float) -> None:
    loop = Loop()
    loop.state = ControllerState()
    loop.ticks(30, seconds=30, **{signal: value})
    stored = json.dumps(stored_state.encode(loop.state))
    assert "Infinity" not in stored
    assert "NaN" not in stored
