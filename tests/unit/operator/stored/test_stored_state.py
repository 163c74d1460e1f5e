"""The controller state in status: what is stored, merged or omitted."""

from __future__ import annotations

import json
from dataclasses import replace

from agentscaler.core.model.leak import NO_CLIMB
from agentscaler.core.model.state import Change, ControllerState
from agentscaler.stored import stored_state
from tests.support.core.worlds import START, Loop


def test_state_round_trips_without_transient_fields() -> None:
    loop = Loop(now=START - 5)
    loop.tick()
    memory = replace(loop.state, changes=(Change(START, 3),), cut_budget_runs=7.0)
    memory = replace(memory, search=replace(memory.search, settled_at=START))  # times are rounded when stored
    back = stored_state.decode(json.loads(json.dumps(stored_state.encode(memory))))
    assert memory.work
    assert memory.slot_history
    assert back == replace(
        memory,
        replica_history=(),
        known_since=None,
        work=(),
        slot_history=(),
        called_at=0.0,
        last_runs=None,
        climb=NO_CLIMB,
    )


def test_long_change_history_is_merged_and_keeps_its_total() -> None:
    memory = ControllerState(changes=tuple(Change(START + n, 1) for n in range(100)))
    back = stored_state.decode(stored_state.encode(memory))
    assert len(back.changes) == stored_state.MAX_CHANGES
    assert sum(each.amount for each in back.changes) == 100
