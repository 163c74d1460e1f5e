"""Services whose pods keep state in memory."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agentscaler.api.conditions import ConditionType, Reason
from agentscaler.core.constraints.schedules import apply_schedules
from agentscaler.core.decide import decide
from agentscaler.core.model.decision import Decision
from agentscaler.core.model.observation import Observation
from agentscaler.core.model.policy import Mode, Policy, Schedule
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Target
from tests.property.strategies import stories
from tests.support.core.worlds import BUSY, POLICY, TARGET, Loop, blind, condition, without_stabilization
from tests.support.effort import examples

pytestmark = pytest.mark.varies

STATEFUL = replace(without_stabilization(POLICY), state_in_memory=True)
QUIET = {"in_flight": 0.0, "in_flight_max": 0.0, "request_rate_60": 0.0, "request_rate_300": 0.0}


def test_stateful_service_scales_out_but_not_in() -> None:
    loop = Loop(STATEFUL)
    grown = loop.ticks(40, **BUSY).settings.replicas
    assert grown > 2
    decision = loop.ticks(100)
    assert decision.settings.replicas == grown
    assert decision.reason is Reason.HOLDING_STATE
    assert "automatic scale-in is disabled" in decision.summary
    loop.policy = replace(STATEFUL, state_in_memory=False)
    assert loop.ticks(10).settings.replicas < grown


def test_user_can_scale_in_by_spec_replicas_a_bound_or_a_schedule() -> None:
    loop = Loop(STATEFUL)
    loop.ticks(40, **BUSY)
    replicas = STATEFUL.replicas
    loop.policy = replace(STATEFUL, replicas=replace(replicas, manual=4))
    assert loop.tick().settings.replicas == 4
    assert loop.ticks(20).settings.replicas == 4
    loop.policy = replace(STATEFUL, replicas=replace(replicas, manual=4, max=3))
    assert loop.tick().settings.replicas == 3
    two = Schedule("two", tuple(range(7)), 0, 24 * 60, "UTC", max=2)
    loop.policy = replace(STATEFUL, replicas=replace(replicas, manual=4, schedules=(two,)))
    assert loop.tick().settings.replicas == 2


@given(stories(auto=True))
@examples(60)
def test_stateful_service_never_scales_in_automatically(
    story: list[tuple[Decision, Policy, Target, Observation, ControllerState, float]],
) -> None:
    for _, policy, target, observation, memory, now in story:
        decision = decide(replace(policy, state_in_memory=True), target, observation, memory, now)
        bounds = apply_schedules(policy, target.replicas, now).replicas
        assert bounds.mode is Mode.AUTO
        assert target.conflict or decision.settings.replicas >= min(target.replicas, bounds.max)


def named(manual: int, *, paused: bool = False) -> Policy:
    """Return a policy in which the user has set `spec.replicas`."""
    replicas = replace(STATEFUL.replicas, manual=manual)
    return replace(STATEFUL, replicas=replicas, paused_scale_in=paused, paused_scale_out=paused)


def limited(decision: Decision) -> tuple[bool | None, Reason]:
    found = condition(decision, ConditionType.SCALING_LIMITED)
    return found.status, found.reason


def test_pending_request_is_reported_and_applied_when_the_load_falls() -> None:
    loop = Loop(STATEFUL)
    grown = loop.ticks(40, **BUSY).settings.replicas
    assert grown > 2
    loop.policy = named(2)
    waiting = loop.ticks(3, **BUSY)
    assert waiting.settings.replicas == grown, "the load still needs them"
    assert limited(waiting) == (True, Reason.DEMAND)
    assert "spec.replicas requests fewer replicas" in condition(waiting, ConditionType.SCALING_LIMITED).message
    assert loop.tick(blind()).settings.replicas == grown, "the load is unknown"
    done = loop.ticks(100)
    assert done.settings.replicas == 2
    assert limited(done)[0] is False
    # The request applied only once, so pods that are added later stay.
    again = loop.ticks(40, **BUSY).settings.replicas
    assert again > 2
    assert loop.ticks(100).settings.replicas == again


def test_scale_out_cancels_a_pending_request() -> None:
    loop = Loop(STATEFUL)
    grown = loop.ticks(40, **BUSY).settings.replicas
    loop.policy = named(2)
    loop.ticks(2, **BUSY)
    more = {name: 1.6 * value for name, value in BUSY.items()}
    final = loop.ticks(40, **more).settings.replicas
    assert final > grown
    assert loop.ticks(100).settings.replicas == final


def test_new_request_replaces_a_pending_one() -> None:
    loop = Loop(STATEFUL)
    grown = loop.ticks(40, **BUSY).settings.replicas
    loop.policy = named(2)
    loop.ticks(2, **BUSY)
    loop.policy = named(grown)
    loop.ticks(2, **BUSY)
    assert loop.ticks(100).settings.replicas == grown


@given(stories(auto=True), st.integers(2, 60))
@examples(60)
def test_request_is_applied_or_reported_as_pending(
    story: list[tuple[Decision, Policy, Target, Observation, ControllerState, float]], manual: int
) -> None:
    """With state in memory, a request is never forgotten, regardless of history and signals."""
    last, policy, *_, now = story[-1]
    bounds = replace(policy.replicas, manual=manual, schedules=(), external_target=None)
    policy, size, memory = replace(policy, state_in_memory=True, replicas=bounds), last.settings.replicas, last.state
    order = min(max(manual, bounds.min), bounds.max)
    for _, _, seen, observation, _, _ in story:
        now += 5.0
        target = replace(seen, replicas=size, ready_replicas=min(seen.ready_replicas, size))
        decision = decide(policy, target, replace(observation, evaluated_at=now), memory, now)
        before, size, memory = size, decision.settings.replicas, decision.state
        if size <= max(order, manual) or size > before:
            return  # it was applied (even above a lower maximum), or the load added pods
        assert limited(decision)[0]
        assert "spec.replicas requests fewer replicas" in condition(decision, ConditionType.SCALING_LIMITED).message
    loop = Loop(without_stabilization(policy), replace(TARGET, replicas=size, ready_replicas=size), memory, now)
    final = loop.ticks(200, **QUIET).settings.replicas
    assert final == order or loop.decisions[0].settings.replicas > size, "the last scrapes may still add to it"


def test_request_during_a_pause_applies_when_it_ends() -> None:
    """This holds for stateless services too. Without metrics, only the request determines the count."""
    loop = Loop(replace(POLICY, paused_scale_in=True, paused_scale_out=True))
    before = loop.tick(blind()).settings.replicas
    loop.policy = replace(loop.policy, replicas=replace(POLICY.replicas, manual=6))
    paused = [loop.tick(blind()) for _ in range(3)]
    assert {each.settings.replicas for each in paused} == {before}
    assert {each.recommended.replicas for each in paused} == {6}
    assert condition(paused[-1], ConditionType.SCALING_ACTIVE).reason is Reason.PAUSED
    loop.policy = replace(POLICY, replicas=replace(POLICY.replicas, manual=6))
    assert loop.tick(blind()).settings.replicas == 6


def test_request_withdrawn_during_a_pause_changes_nothing() -> None:
    loop = Loop(STATEFUL)
    grown = loop.ticks(40, **BUSY).settings.replicas
    for policy in (named(2, paused=True), STATEFUL):
        loop.policy = policy
        loop.ticks(3, **BUSY)
    assert loop.ticks(100).settings.replicas == grown
