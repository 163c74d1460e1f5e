"""The stored layout of the controller state keeps the keys that released operators wrote."""

from __future__ import annotations

from dataclasses import asdict, fields

from agentscaler.core.model.memory import Footprint
from agentscaler.core.model.state import ControllerState, Startup
from agentscaler.stored.state_layout import from_stored, to_stored

STATE = asdict(ControllerState(startup=Startup(41.0, 7.0), footprint=Footprint(run_bytes=5.0, excess_bytes=6.0)))


def test_three_parts_are_stored_under_learned():
    stored, moved = to_stored(STATE), {"startup", "footprint", "lateness"}
    assert set(stored) == {each.name for each in fields(ControllerState)} - moved | {"learned"}
    assert stored["learned"] == {
        "start_up_seconds": 41.0,
        "start_up_seen_at": 7.0,
        "memory": STATE["footprint"]["moments"],
        "run_bytes": 5.0,
        "memory_excess_bytes": 6.0,
        "memory_response": STATE["footprint"]["response"],
        "lateness": STATE["lateness"],
    }


def test_round_trip():
    assert from_stored(to_stored(STATE)) == STATE


def test_state_without_learned_values_is_unchanged():
    assert to_stored({"decided_at": 1.0}) == from_stored({"decided_at": 1.0}) == {"decided_at": 1.0}
