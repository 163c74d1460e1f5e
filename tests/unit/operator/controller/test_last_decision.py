"""When a decision that changes nothing becomes the last decision of the status."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from agentscaler.api.conditions import Reason
from agentscaler.controller.status import document
from agentscaler.controller.status.facts import Inputs
from agentscaler.controller.status.last_decision import LASTING_CONSTRAINTS, SHOWN_SECONDS
from agentscaler.core.constraints.causes import Cause
from agentscaler.core.model.decision import BindingConstraint
from agentscaler.core.model.settings import SettingName
from tests.support.controller.status import inputs, outcome
from tests.support.core.worlds import START

Status = dict[str, Any]
AT = document.rfc3339(START)
SCALED_BY_0_8 = {"at": AT, "reason": "Demand", "summary": "replicas 3 -> 2: the load needs 2 replicas"}
SCALED = SCALED_BY_0_8 | {"from": {"replicas": 3}, "to": {"replicas": 2}}


def constrained(old: Status, reason: Reason, seconds: float, why: str = "why") -> Inputs:
    """Return the inputs of a pass that changes nothing."""
    made = inputs(old, now=START + seconds)
    assert made.decision is not None
    same = made.decision.current
    decision = replace(made.decision, settings=same, recommended=same, reason=reason, summary=f"no change: {why}")
    return replace(made, decision=replace(decision, binding_constraints=()))


def status_of(made: Inputs) -> Status:
    return document.shown(made, outcome(made), "f1")


def after(old: Status, reason: Reason, seconds: float = SHOWN_SECONDS) -> Status:
    return status_of(constrained(old, reason, seconds))


def test_a_constraint_leaves_the_status_when_it_has_ended() -> None:
    old = after({}, Reason.HOLDING_UNKNOWN, 0)
    assert not document.needs_write(after(old, Reason.HOLDING_UNKNOWN, 3600), old)
    new = after(old, Reason.STEADY)
    assert new["lastDecision"]["reason"] == "Steady"
    assert document.needs_write(new, old)
    assert not document.is_urgent(new, old)


@pytest.mark.parametrize("reason", sorted(LASTING_CONSTRAINTS))
def test_a_lasting_constraint_replaces_a_change_which_stays_in_the_records(reason: Reason) -> None:
    records = [SCALED]
    old = after({"lastDecision": SCALED, "records": records}, reason, SHOWN_SECONDS - 1)
    assert old["lastDecision"] == SCALED
    new = after(old, reason)
    assert (new["lastDecision"]["reason"], new["records"]) == (reason, records)


@pytest.mark.parametrize("reason", [Reason.STEADY, Reason.STABILIZED, Reason.WITHIN_TOLERANCE])
def test_a_brief_constraint_causes_no_write(reason: Reason) -> None:
    for old in (after({}, Reason.STEADY, 0), after({"lastDecision": SCALED}, Reason.STEADY, 0)):
        assert not document.needs_write(after(old, reason, 3600), old)


def test_a_change_that_an_older_version_stored_stays_and_the_new_fields_cause_no_write() -> None:
    old = after({"lastDecision": SCALED_BY_0_8, "records": [SCALED]}, Reason.STEADY, 0)
    del old["objectives"]
    new = after(old, Reason.STEADY, 3600)
    assert new["lastDecision"] == SCALED_BY_0_8
    assert new["objectives"]
    assert not document.needs_write(new, old)


def test_the_minimum_of_the_spec_does_not_replace_a_change() -> None:
    made = constrained({"lastDecision": SCALED}, Reason.BOUNDED_MIN, 3600)
    assert made.decision is not None
    minimum = BindingConstraint(SettingName.REPLICAS, Cause.MINIMUM.label, 2, Reason.BOUNDED_MIN, "the minimum is 2")
    made = replace(made, decision=replace(made.decision, binding_constraints=(minimum,)))
    assert status_of(made)["lastDecision"] == SCALED


def test_a_flapping_constraint_causes_few_writes() -> None:
    status = after({}, Reason.STEADY, 0)
    writes = 0
    for number in range(1, 41):
        new = after(status, Reason.BOUNDED_MIN if number % 2 else Reason.STEADY, 15 * number)
        writes += document.needs_write(new, status)
        status = new
    assert 0 < writes <= 600 / SHOWN_SECONDS


def test_the_status_is_built_again_when_a_constraint_is_due() -> None:
    old = after({}, Reason.STEADY, 0)
    early, due = (constrained(old, Reason.BOUNDED_MIN, seconds) for seconds in (15, SHOWN_SECONDS))
    due = replace(due, record=early.record)
    assert document.basis(early, outcome(early), "f1") != document.basis(due, outcome(due), "f1")


def test_a_constraint_follows_an_edit_of_the_spec() -> None:
    old = after({}, Reason.BOUNDED_MIN, 0) | {"observedGeneration": 2}
    new = status_of(constrained(old, Reason.BOUNDED_MIN, 15, "the minimum is 2"))
    assert new["lastDecision"]["summary"] == "no change: the minimum is 2"


def test_first_values_of_settings_that_the_pods_lack_are_forgotten() -> None:
    first = {"at": AT, "reason": "Initial", "summary": "cache unset -> 256Mi, circuitBreaker unset -> 50 %"}
    old = {"lastDecision": first, "records": [first | {"from": {}, "to": {"cache": {}, "circuitBreaker": {}}}]}
    made = constrained(old, Reason.STEADY, 15)
    assert status_of(made)["lastDecision"] == first
    assert made.resolved is not None
    recognized = replace(made.resolved, absent=frozenset({SettingName.CACHE, SettingName.CIRCUIT_BREAKER}))
    new = status_of(replace(made, resolved=recognized))
    assert new["lastDecision"]["reason"] == "Steady"
    assert "records" not in new
