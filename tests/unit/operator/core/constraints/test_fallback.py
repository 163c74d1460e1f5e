"""The fallback replica count, which applies while load metrics are missing."""

from __future__ import annotations

from dataclasses import replace

import pytest

from agentscaler.api.conditions import Reason
from agentscaler.core.model.observation import Health
from agentscaler.core.model.policy import Fallback, Policy
from agentscaler.core.model.target import Pod
from tests.support.core.worlds import BUSY, POLICY, TARGET, Loop, blind, without_stabilization


def falling_back(replicas: int = 6, threshold: int = 3) -> Policy:
    policy = without_stabilization(POLICY)
    return replace(policy, replicas=replace(policy.replicas, fallback=Fallback(threshold, replicas)))


def test_fallback_applies_exactly_at_the_threshold() -> None:
    loop = Loop(falling_back())
    loop.ticks(30)
    before = loop.target.replicas
    assert [loop.tick(blind()).settings.replicas for _ in range(4)] == [before, before, 6, 6]
    fell = loop.decisions[-2]
    assert fell.reason is Reason.FALLBACK
    assert "3 consecutive observations" in fell.summary


def test_one_good_observation_resets_the_count() -> None:
    loop = Loop(falling_back())
    loop.ticks(30)
    before = loop.target.replicas
    for _ in range(5):
        loop.tick(blind())
        loop.tick(blind())
        assert loop.tick().settings.replicas == before


def test_fallback_never_scales_in() -> None:
    loop = Loop(falling_back(replicas=1), target=replace(TARGET, replicas=8, ready_replicas=8))
    for _ in range(50):
        assert loop.tick(blind()).settings.replicas == 8


def test_partial_metrics_are_not_a_failure() -> None:
    loop = Loop(falling_back())
    loop.ticks(30)
    before = loop.target.replicas
    assert loop.ticks(20, pods_reporting=0.5).settings.replicas == before


@pytest.mark.parametrize("health", [Health.STALE, Health.ERROR, Health.INVALID, Health.EMPTY])
def test_every_unhealthy_state_counts_as_a_failure(health: Health) -> None:
    loop = Loop(falling_back())
    for _ in range(3):
        decision = loop.tick(blind(health=health))
    assert decision.settings.replicas == 6


def test_fallback_stays_within_the_bounds() -> None:
    loop = Loop(falling_back(replicas=60))
    for _ in range(3):
        decision = loop.tick(blind())
    assert decision.settings.replicas == POLICY.replicas.max


def test_fallback_does_not_scale_out_while_pods_are_unschedulable() -> None:
    pods = tuple(Pod(f"p{i}", 0.0, None, "Unschedulable: no node") for i in range(2))
    loop = Loop(falling_back(), target=replace(TARGET, ready_replicas=0, pods=pods))
    for _ in range(3):
        loop.target = replace(loop.target, ready_replicas=0)
        decision = loop.tick(blind())
    assert decision.settings.replicas == 2


def test_scale_in_resumes_one_window_after_recovery() -> None:
    loop = Loop(falling_back())
    for _ in range(3):
        loop.tick(blind())
    loop.tick()
    assert loop.target.replicas == 6
    assert loop.ticks(30).settings.replicas < 6
    assert loop.ticks(30, **BUSY).settings.replicas > 3


def test_fallback_does_not_apply_at_zero_replicas() -> None:
    loop = Loop(falling_back(), target=replace(TARGET, replicas=0, ready_replicas=0))
    loop.policy = replace(loop.policy, replicas=replace(loop.policy.replicas, manual=0))
    for _ in range(10):
        assert loop.tick(blind()).settings.replicas == 0
    loop.policy = replace(loop.policy, replicas=replace(loop.policy.replicas, manual=1))
    sizes = [loop.tick(blind()).settings.replicas for _ in range(4)]
    assert sizes == [1, 1, 1, 6]  # missing metrics at zero replicas do not count as failures
