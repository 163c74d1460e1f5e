"""Every decision can be replayed from its record, bit for bit."""

from __future__ import annotations

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pydantic import TypeAdapter

from agentscaler.core.decide import decide
from agentscaler.core.model.decision import Decision
from agentscaler.core.model.observation import Observation
from agentscaler.core.model.policy import Policy
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Target
from agentscaler.stored.decision_records import DecisionRecord, Records, from_json, to_json
from agentscaler_cli.subcommands.inspection.replay import parse, replayed
from tests.property.strategies import stories
from tests.support.effort import examples

pytestmark = pytest.mark.varies

DECISION = TypeAdapter(Decision)


def record_of(story: tuple[Decision, Policy, Target, Observation, ControllerState, float]) -> DecisionRecord:
    decision, policy, target, observation, memory, now = story
    return DecisionRecord(
        namespace="ns",
        name="one",
        uid="u",
        generation=1,
        now=now,
        spec={},
        policy=policy,
        target=target,
        observation=observation,
        state=memory,
        decision=decision,
    )


@given(stories(), st.booleans())
@examples(30)
def test_recorded_decision_replays_bit_for_bit(
    story: list[tuple[Decision, Policy, Target, Observation, ControllerState, float]], indented: bool
) -> None:
    for each in story:
        made = record_of(each)
        text = json.dumps(to_json(made), allow_nan=False, indent=2 if indented else None)
        (plain,) = parse(text.split("\n"), "a record")
        assert replayed(plain).differences == ()
        again = decide(*from_json(plain).inputs())
        assert again == made.decision
        assert DECISION.dump_json(again) == DECISION.dump_json(made.decision)


@given(stories())
@examples(20)
def test_retained_records_replay_in_order(
    story: list[tuple[Decision, Policy, Target, Observation, ControllerState, float]],
) -> None:
    ring = Records()
    for each in story:
        ring.add(record_of(each))
    kept = list(parse([json.dumps({"records": ring.of("ns", "one")})], "records"))
    assert [each["now"] for each in kept] == sorted(each["now"] for each in kept)
    assert all(replayed(plain).differences == () for plain in kept)
