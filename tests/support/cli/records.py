"""Decision records for the commands that read them."""

from __future__ import annotations

from agentscaler.core.decide import decide
from agentscaler.core.model.state import ControllerState
from agentscaler.stored.decision_records import DecisionRecord
from tests.support.core.worlds import POLICY, START, TARGET, observe


def record(now: float = START, queue_depth: float = 50_000.0) -> DecisionRecord:
    observation, memory = observe(now, in_flight=1 / 3, queue_depth=queue_depth), ControllerState(decided_at=now - 5)
    return DecisionRecord(
        namespace="ns",
        name="one",
        uid="u",
        generation=1,
        now=now,
        spec={},
        policy=POLICY,
        target=TARGET,
        observation=observation,
        state=memory,
        decision=decide(POLICY, TARGET, observation, memory, now),
    )
