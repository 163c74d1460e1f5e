"""Status and decision records keep their released keys when a field of the core is renamed."""

from __future__ import annotations

import json
from dataclasses import replace

from pydantic import TypeAdapter

from agentscaler.core.decide import decide
from agentscaler.core.model.capacity import Capacity
from agentscaler.core.model.load import Work
from agentscaler.core.model.memory import PodLimit
from agentscaler.core.model.sample import Sample
from agentscaler.core.model.state import ControllerState
from agentscaler.stored import state_versions
from agentscaler.stored.decision_records import DecisionRecord, Records, from_json, to_json
from agentscaler.stored.stored_state import decode, encode, replica_requests
from tests.support import DATA
from tests.support.core.worlds import POLICY, START, TARGET, observe

STATE = ControllerState(
    pod_limit=PodLimit(max_workers=1.0, kill_budget_runs=2.0),
    capacity=Capacity(has_cohort_counters=True),
    cut_budget_runs=9.0,
    manual_takes_precedence=True,
    pending_replica_request=10,
)
STATUS = {
    "version": state_versions.VERSION,
    "pod_limit": {"most_workers": 1.0, "may_lose": 2.0},
    "capacity": {"counted": True},
    "cut_tokens": 9.0,
    "manual_is_law": True,
    "open_order": 10,
}


def test_status_is_written_and_read_with_the_released_keys():
    assert encode(STATE) == STATUS
    assert decode(STATUS) == STATE
    assert replica_requests(STATE) == {"manual_is_law": True, "open_order": 10}


def test_an_invalid_value_under_a_released_key_is_dropped_alone():
    damaged = STATUS | {"cut_tokens": "many", "capacity": {"counted": "perhaps", "ceiling": 4}}
    assert decode(damaged) == replace(STATE, cut_budget_runs=0.0, capacity=Capacity(ceiling=4))


def test_a_record_is_written_and_read_with_the_released_keys():
    work = Work(running=1.0, queued=0.0, sustained_load=2.0, forecast_load=3.0, surge=False, certain=True)
    state = replace(STATE, work=(work,), slot_history=(Sample(START, 4.0),), replica_history=(Sample(START, 5.0),))
    observation = observe()
    decision = decide(POLICY, TARGET, observation, ControllerState(), START)
    decision = replace(decision, work=work, is_count_requested=True)
    record = DecisionRecord("ns", "one", "uid", 1, START, {}, POLICY, TARGET, observation, state, decision)

    plain = to_json(record)
    assert (plain["decision"]["work"]["lasting"], plain["decision"]["work"]["ahead"]) == (2.0, 3.0)
    assert plain["decision"]["ordered"] is True
    assert plain["decision"]["steps"][0]["knob"] == decision.steps[0].setting
    assert plain["decision"]["kept"][0]["knob"] == decision.binding_constraints[0].setting
    assert plain["memory"]["peaks"] == [{"at": START, "value": 4.0}]
    assert plain["memory"]["needs"] == [{"at": START, "value": 5.0}]
    assert from_json(plain) == record

    records = Records()
    records.add(record)
    assert records.of("ns", "one") == [plain]


def test_no_stored_type_loses_a_key():
    """If this fails after a field was renamed, add its key to `RELEASED_KEYS`. Add new keys to `keys.json`.

    Remove a key from that file only with a step in `state_versions` that migrates it, or if no rule reads it any more.
    `test_releases` lists the keys of the second kind.
    """
    pinned = json.loads((DATA / "stored" / "keys.json").read_text())
    schema = TypeAdapter(DecisionRecord).json_schema()
    types = {"DecisionRecord": schema, **schema["$defs"]}
    lost = {f"{name}.{key}" for name, keys in pinned.items() for key in keys if key not in types[name]["properties"]}
    assert lost == set()
