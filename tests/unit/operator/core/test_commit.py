"""The controller state after a replica change that was applied, announced or not applied."""

from __future__ import annotations

from dataclasses import replace

from agentscaler.core.commit import announce, commit
from agentscaler.core.decide import decide
from agentscaler.core.model.settings import Settings
from agentscaler.core.model.state import ControllerState
from tests.support.core.worlds import POLICY, START, TARGET, observe

BEFORE = ControllerState(Settings(6), decided_at=START - 15, manual_replicas=6)
REQUEST = replace(POLICY, replicas=replace(POLICY.replicas, manual=8))
LIVE = replace(TARGET, replicas=6, ready_replicas=6)
DECISION = decide(REQUEST, LIVE, observe(), BEFORE, START)


def test_an_applied_change_is_not_repeated():
    state = commit(BEFORE, DECISION, 8)
    assert [change.amount for change in state.changes] == [2]
    assert not decide(REQUEST, replace(LIVE, replicas=8), observe(), state, START + 15).is_count_requested


def test_a_change_that_was_not_applied_uses_no_rate_and_is_decided_again():
    state = commit(BEFORE, DECISION, 6)
    assert (state.settings.replicas, state.changes) == (6, ())
    assert decide(REQUEST, LIVE, observe(), state, START + 15).settings.replicas == 8


def test_an_announced_change_uses_its_rate_and_stays_open():
    state = announce(BEFORE, DECISION)
    assert state.changes == DECISION.state.changes
    assert decide(REQUEST, LIVE, observe(), state, START + 15).is_count_requested
