"""The decisions for one object over time, as a user would expect them."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from agentscaler.api.conditions import ConditionType, Reason
from agentscaler.core.constraints.causes import Cause
from agentscaler.core.estimators.demand.load import MEAN_SECONDS
from agentscaler.core.model.decision import Diagnosis
from agentscaler.core.model.observation import Health
from agentscaler.core.model.policy import (
    Behavior,
    Mode,
    Policy,
    PolicyType,
    Range,
    ReplicaPolicy,
    ScalingPolicy,
    ScalingRules,
    WorkerPolicy,
)
from agentscaler.core.model.settings import Breaker, Cache, SettingName
from agentscaler.core.model.state import ControllerState, Startup
from agentscaler.core.model.target import Pod, Target
from agentscaler.core.sizing.windows import SCALE_IN_WINDOW_SECONDS
from tests.support.core.worlds import (
    BUSY,
    FLOOD,
    FOOTPRINT,
    MEBIBYTE,
    POLICY,
    SPIKE,
    START,
    TARGET,
    Loop,
    blind,
    cache_bytes,
    condition,
    observe,
    without_stabilization,
    workers,
)


class TestStart:
    def test_every_setting_gets_its_initial_value(self) -> None:
        settings = Loop().tick().settings
        assert settings.workers == 4
        assert settings.cache == Cache(int((64 * 512) ** 0.5) * MEBIBYTE, 600)
        assert settings.breaker.failure_rate_threshold_percent == 50
        assert settings.breaker.wait_duration_in_open_state_seconds == 30

    def test_reported_limit_is_used_without_initial(self) -> None:
        policy = replace(POLICY, workers=WorkerPolicy(min=1, max=64))
        assert Loop(policy).tick(worker_limit=12.0).settings.workers == 12

    def test_workers_are_unset_without_initial_or_a_reported_limit(self) -> None:
        policy = replace(POLICY, workers=WorkerPolicy(min=1, max=64))
        assert Loop(policy).tick(worker_limit=Health.EMPTY).settings.workers is None


class TestDemand:
    def test_spike_raises_workers_and_replicas_in_one_decision(self) -> None:
        loop = Loop(state=ControllerState(footprint=FOOTPRINT))
        loop.ticks(20)
        before = loop.target.replicas
        decision = loop.tick(**FLOOD)
        assert decision.diagnosis is Diagnosis.WORKER_BOUND
        assert workers(decision) > 4
        assert decision.settings.replicas > before
        assert decision.reason is Reason.BURST

    def test_short_queue_adds_no_pods(self) -> None:
        loop = Loop()
        loop.ticks(20)
        assert loop.tick(**(SPIKE | {"queue_depth": 1.0})).settings.replicas == 2

    def test_new_service_with_short_runs_stays_small(self) -> None:
        loop = Loop(target=replace(TARGET, replicas=1, ready_replicas=1))
        short = {"in_flight": 1.0, "in_flight_max": 1.0, "request_rate_60": 1.0, "service_time": 1.0}
        decision = loop.ticks(3, **short)
        assert decision.settings.replicas == 1
        assert decision.demand_runs is not None
        assert decision.demand_runs < 1.5

    def test_replicas_fall_to_the_minimum_without_traffic(self) -> None:
        loop = Loop(target=replace(TARGET, replicas=6, ready_replicas=6))
        loop.tick()
        idle: dict[str, Any] = dict.fromkeys(("request_rate_60", "request_rate_300", "queue_wait"), Health.IDLE)
        assert loop.ticks(70, in_flight=0.0, in_flight_max=0.0, **idle).settings.replicas == 1

    def test_partial_metrics_can_scale_out(self) -> None:
        loop = Loop(without_stabilization())
        loop.ticks(30)
        seen = observe(loop.now + 5, **SPIKE)
        signals = {
            n: replace(s, health=Health.PARTIAL) if n in {"inFlight", "queueDepth"} else s
            for n, s in seen.signals.items()
        }
        assert loop.tick(replace(seen, signals=signals)).settings.replicas > 1

    def test_decision_includes_the_hpa_comparison(self) -> None:
        assert Loop().ticks(3, **BUSY).hpa_replicas is not None


class TestCache:
    def test_a_cache_that_evicts_grows_when_memory_allows(self) -> None:
        loop = Loop(replace(POLICY, workers=WorkerPolicy(min=4, max=4)))
        loop.ticks(90)
        loop.state = replace(loop.state, footprint=FOOTPRINT)
        size = cache_bytes(loop.decisions[-1])
        decision = loop.tick(cache_bytes=float(size), cache_eviction_rate=1.0, cache_miss_rate=2.0, cache_hit_ratio=0.3)
        assert cache_bytes(decision) > size

    def test_a_stray_eviction_or_expiry_changes_nothing(self) -> None:
        loop = Loop(replace(POLICY, workers=WorkerPolicy(min=4, max=4)), state=ControllerState(footprint=FOOTPRINT))
        before = loop.ticks(90).settings.cache
        stray = {"cache_eviction_rate": 0.01, "cache_expired_rate": 0.5, "cache_miss_rate": 2.0, "cache_hit_ratio": 0.3}
        assert loop.ticks(1, **stray).settings.cache == before

    def test_expiring_entries_raise_the_ttl(self) -> None:
        loop = Loop(replace(POLICY, workers=WorkerPolicy(min=4, max=4)))
        loop.ticks(90)
        assert (
            loop.tick(cache_expired_rate=1.5, cache_miss_rate=2.0, cache_hit_ratio=0.3).settings.cache.ttl_seconds
            == 3600
        )


class TestBoundsAndBehavior:
    def test_scale_down_waits_for_the_stabilization_window(self) -> None:
        loop = Loop(target=replace(TARGET, replicas=8, ready_replicas=8))
        loop.ticks(2, **BUSY)
        held_until = loop.now + SCALE_IN_WINDOW_SECONDS
        while loop.tick().settings.replicas >= 5:
            assert loop.now < held_until + MEAN_SECONDS
        assert loop.now >= held_until

    def test_percent_policies_are_exact(self) -> None:
        ten_percent = ScalingRules(policies=(ScalingPolicy(PolicyType.PERCENT, 10, 60),))
        policy = replace(
            POLICY,
            replicas=ReplicaPolicy(min=1, max=1000, behavior=Behavior(scale_up=ten_percent, scale_down=ScalingRules())),
        )
        loop = Loop(policy, target=replace(TARGET, replicas=100, ready_replicas=100))
        decision = loop.tick(in_flight=4000.0, request_rate_60=8000.0, request_rate_300=8000.0)
        assert decision.settings.replicas == 110
        assert loop.tick(in_flight=4000.0, request_rate_60=8000.0, request_rate_300=8000.0).settings.replicas == 110

    def test_bounds_apply_at_once_and_without_any_signal(self) -> None:
        loop = Loop(target=replace(TARGET, replicas=40, ready_replicas=40))
        assert loop.tick(blind()).settings.replicas == 10

    def test_zero_replicas_stop_tuning(self) -> None:
        loop = Loop(replace(POLICY, replicas=replace(POLICY.replicas, manual=0)))
        decision = loop.tick(**SPIKE)
        assert decision.settings.replicas == 0
        assert condition(decision, ConditionType.SCALING_ACTIVE).reason is Reason.SCALED_TO_ZERO

    def test_zero_replicas_apply_after_a_write_conflict(self) -> None:
        zero = replace(POLICY, replicas=replace(POLICY.replicas, manual=0))
        assert Loop(zero, target=replace(TARGET, conflict=True, may_grow=True)).tick().settings.replicas == 0

    def test_zero_replicas_do_not_apply_while_another_controller_scales(self) -> None:
        zero = replace(POLICY, replicas=replace(POLICY.replicas, manual=0))
        decision = Loop(zero, target=replace(TARGET, conflict=True)).tick()
        assert (decision.settings.replicas, decision.recommended.replicas) == (TARGET.replicas, 0)
        assert decision.binding_constraints[0].limit == "other-writer"

    def test_zero_replicas_apply_while_paused(self) -> None:
        paused = replace(POLICY, paused_scale_in=True, paused_scale_out=True)
        loop = Loop(replace(paused, replicas=replace(POLICY.replicas, manual=0)))
        assert loop.ticks(2).settings.replicas == 0

    def test_changed_spec_replicas_restarts_scaling_once(self) -> None:
        loop = Loop()
        loop.ticks(40)
        loop.policy = replace(POLICY, replicas=replace(POLICY.replicas, manual=6))
        assert loop.tick().settings.replicas == 6
        assert loop.ticks(60).settings.replicas < 6


class TestModes:
    def test_recommend_computes_and_does_not_act(self) -> None:
        modes: dict[str, Any] = {
            "replicas": replace(POLICY.replicas, mode=Mode.RECOMMEND, manual=2),
            "workers": replace(POLICY.workers, mode=Mode.RECOMMEND),
        }
        loop = Loop(replace(POLICY, **modes))
        loop.ticks(20)
        decision = loop.tick(**FLOOD)
        assert (decision.settings.replicas, workers(decision)) == (2, 4)
        assert decision.recommended.replicas > 2

    def test_off_renders_initial_or_nothing(self) -> None:
        policy = replace(
            POLICY,
            workers=replace(POLICY.workers, mode=Mode.OFF),
            cache=replace(POLICY.cache, mode=Mode.OFF),
            breaker=replace(POLICY.breaker, mode=Mode.OFF, wait_duration_in_open_state_seconds=Range(5, 300)),
        )
        settings = Loop(policy).tick(**SPIKE).settings
        assert settings.workers == 4
        assert settings.cache == Cache(None, 600)
        assert settings.breaker == Breaker(failure_rate_threshold_percent=50)

    def test_spec_replicas_takes_precedence(self) -> None:
        loop = Loop(replace(POLICY, replicas=replace(POLICY.replicas, mode=Mode.OFF, manual=7)))
        assert loop.tick(**SPIKE).settings.replicas == 7

    @pytest.mark.parametrize("mode", [Mode.OFF, Mode.RECOMMEND])
    @pytest.mark.parametrize("size", [1, 3])
    def test_manual_replica_change_is_reported_as_manual(self, mode: Mode, size: int) -> None:
        by_hand = replace(POLICY.replicas, mode=mode, manual=2)
        loop = Loop(replace(POLICY, replicas=by_hand, workers=replace(POLICY.workers, mode=Mode.OFF)))
        loop.ticks(20)
        loop.policy = replace(loop.policy, replicas=replace(by_hand, manual=size))
        decision = loop.tick(**FLOOD)
        assert decision.recommended.replicas > 3
        change, _, of_trial = decision.summary.partition("; ")
        assert (decision.reason, change) == (Reason.MANUAL, f"replicas 2 -> {size}: set in the spec")
        assert bool(of_trial) == (mode is Mode.RECOMMEND)

    def test_summary_lists_manual_and_bound_changes_with_cache_units(self) -> None:
        by_hand = replace(POLICY.workers, mode=Mode.OFF)
        loop = Loop(replace(POLICY, workers=by_hand))
        loop.tick()
        cache = replace(POLICY.cache, max_bytes=Range(300 * MEBIBYTE, 512 * MEBIBYTE))
        loop.policy = replace(POLICY, workers=replace(by_hand, initial=6), cache=cache)
        assert loop.tick().summary == (
            "workers 4 -> 6, cache 181Mi, 600s -> 300Mi, 600s: set in the spec; spec.tuning.cache has a higher minimum"
        )

    def test_adoption_outside_auto_keeps_replicas_until_spec_replicas_changes(self) -> None:
        manual = replace(POLICY.replicas, mode=Mode.RECOMMEND, manual=1)
        adopted = replace(TARGET, replicas=5, ready_replicas=5, adopted=True)
        loop = Loop(replace(POLICY, replicas=manual), adopted)
        assert loop.ticks(5).settings.replicas == 5
        loop.policy = replace(POLICY, replicas=replace(manual, manual=3))
        assert loop.tick().settings.replicas == 3
        assert loop.tick().settings.replicas == 3

    def test_paused_scale_in_does_not_stop_memory_relief(self) -> None:
        loop = Loop(replace(POLICY, paused_scale_in=True))
        loop.ticks(20)
        decision = loop.tick(memory_max_bytes=850.0 * MEBIBYTE, cache_bytes=180.0 * MEBIBYTE)
        assert cache_bytes(decision) < 180 * MEBIBYTE

    def test_conflict_leaves_replicas_to_the_other_controller(self) -> None:
        loop = Loop(target=replace(TARGET, conflict=True))
        assert loop.ticks(10, **SPIKE).settings.replicas == 2

    def test_a_pause_stops_everything(self) -> None:
        loop = Loop()
        loop.ticks(20)
        before = loop.decisions[-1].settings
        loop.policy = replace(POLICY, paused_scale_in=True, paused_scale_out=True)
        assert loop.ticks(5, **SPIKE).settings == before
        assert loop.tick(memory_max_bytes=2000.0 * MEBIBYTE).settings == before

    def test_pausing_one_direction_allows_the_other(self) -> None:
        loop = Loop(replace(without_stabilization(), paused_scale_in=True))
        loop.ticks(20)
        high = loop.tick(**FLOOD).settings.replicas
        assert high > 2
        assert loop.ticks(60).settings.replicas == high
        loop.policy = replace(without_stabilization(), paused_scale_out=True)
        low = loop.ticks(60).settings.replicas
        assert low < high
        assert loop.tick(**FLOOD).settings.replicas == low


class TestStartingPods:
    def test_pods_for_which_no_node_comes_block_scale_out(self) -> None:
        loop = Loop()
        loop.ticks(20)
        problem = "Unschedulable: 0/3 nodes are available"
        waiting = Pod("p3", loop.now - 310, problem=problem, problem_kind="Unschedulable")
        loop.target = replace(TARGET, replicas=3, ready_replicas=2, pods=(waiting,))
        decision = loop.tick(**(SPIKE | {"queue_depth": 1000.0}))
        assert decision.settings.replicas == 3
        assert condition(decision, ConditionType.STALLED).reason is Reason.PODS_NOT_COMING
        assert "0/3 nodes" in decision.binding_constraints[0].message
        for kind in (ConditionType.STALLED, ConditionType.SCALING_LIMITED):
            assert "not becoming ready (Unschedulable)." in condition(decision, kind).message

    @pytest.mark.parametrize(
        "pod",
        [
            Pod("p3", START - 5, problem="Unschedulable: no room"),
            Pod("p3", START - 280, problem="Unschedulable: no room"),
            Pod("p3", START - 400, node_wait_seconds=380),
        ],
        ids=["new", "the node is slow", "the node has just come"],
    )
    def test_a_wait_for_a_node_blocks_nothing(self, pod: Pod) -> None:
        def decide_with(starting: Pod):
            return Loop(target=replace(TARGET, replicas=3, ready_replicas=2, pods=(starting,))).tick(**FLOOD)

        decision = decide_with(pod)
        assert decision.settings.replicas == decide_with(Pod("p3", START - 5)).settings.replicas > 3
        assert Reason.PODS_NOT_COMING not in {each.reason for each in decision.conditions}

    def test_a_pending_pod_does_not_hide_the_problem_of_another_pod(self) -> None:
        pods = (Pod("p3", START, problem="Unschedulable: no room"), Pod("p4", START, problem="ImagePullBackOff: why"))
        loop = Loop(target=replace(TARGET, replicas=4, ready_replicas=2, pods=pods))
        assert loop.tick(**FLOOD).settings.replicas == 4

    @pytest.mark.parametrize(("start_up_seconds", "grows"), [(30.0, False), (300.0, True)])
    def test_pods_are_not_overdue_if_startup_is_usually_slow(self, start_up_seconds: float, grows: bool) -> None:
        loop = Loop(state=ControllerState(startup=Startup(seconds=start_up_seconds)))
        loop.target = replace(TARGET, replicas=3, ready_replicas=2, pods=(Pod("p3", created_at=START - 400),))
        assert (loop.tick(**FLOOD | {"queue_depth": 4000.0}).settings.replicas > 3) is grows

    def test_startup_time_is_learned_from_pods(self) -> None:
        loop = Loop()
        loop.target = replace(TARGET, pods=(Pod("a", START, START + 90),))
        assert loop.tick().state.startup.seconds == 60

    def test_restarted_container_does_not_change_the_startup_time(self) -> None:
        loop = Loop()
        loop.target = replace(TARGET, pods=(Pod("a", START, START + 300, restarted=True),))
        assert loop.tick().state.startup.seconds == 30


def test_replica_constraint_is_reported_first() -> None:
    loop = Loop(target=replace(TARGET, replicas=8, ready_replicas=8))
    loop.policy = replace(POLICY, paused_scale_out=True)
    decision = loop.ticks(3, **BUSY)
    assert decision.binding_constraints[0].setting is SettingName.REPLICAS
    assert decision.binding_constraints[0].message in decision.summary
    assert decision.reason is decision.binding_constraints[0].reason


SIX = replace(TARGET, replicas=6, ready_replicas=6)


@pytest.mark.parametrize(
    ("policy", "target", "cause"),
    [
        (replace(POLICY, paused_scale_in=True), SIX, Cause.PAUSED_SCALE_IN),
        (replace(POLICY, paused_scale_in=True, paused_scale_out=True), SIX, Cause.PAUSED),
        (replace(POLICY, replicas=replace(POLICY.replicas, min=6)), SIX, Cause.MINIMUM),
        (replace(POLICY, replicas=replace(POLICY.replicas, mode=Mode.RECOMMEND)), SIX, Cause.MODE),
        (replace(POLICY, state_in_memory=True), SIX, Cause.STATE),
        (POLICY, replace(SIX, rolling_out=True), Cause.ROLLOUT),
        (POLICY, replace(SIX, conflict=True), Cause.OTHER_WRITER),
    ],
)
def test_strongest_of_equal_limits_is_the_binding_one(policy: Policy, target: Target, cause: Cause) -> None:
    loop = Loop(policy, target)
    early, late = loop.ticks(3), loop.ticks(100)
    assert "recent-work" in [each.limit for each in early.binding_constraints[1:]]
    for decision in (early, late):
        assert (decision.settings.replicas, decision.binding_constraints[0].limit, decision.reason) == (
            6,
            cause.label,
            cause.reason,
        )


def test_summary_names_recommend_mode_and_scale_to_zero() -> None:
    loop = Loop(replace(POLICY, replicas=replace(POLICY.replicas, mode=Mode.RECOMMEND, manual=2)))
    decision = loop.ticks(30, **BUSY, queue_depth=40.0)
    assert decision.summary.startswith("no change: would use 10, has 2 replicas; ")
    stopped = Loop(replace(POLICY, replicas=replace(POLICY.replicas, manual=0))).ticks(3)
    assert stopped.summary == "no change: the service is scaled to zero"
