"""Conditions derived from what gates report about their agents."""

from __future__ import annotations

from typing import Any

import pytest

from agentscaler.api.conditions import Reason
from agentscaler.api.gate import Gate
from agentscaler.controller.observe.gate_checks import HISTORY_LENGTH, GateHistory
from agentscaler.controller.status.facts import Evidence
from agentscaler.controller.status.gate import usage_conditions, without_obsolete
from agentscaler.core.model.observation import Health, Observation, Signal, SignalName

WITH_EGRESS = Gate.model_validate({"line": ["openai"]})


def conditions_after(
    history: GateHistory, times: int, values: dict[str, float], gate: Gate = WITH_EGRESS, at: float = 0.0
) -> dict[str, bool | None]:
    """Return the conditions after several observations of the same values."""
    signals = {SignalName(name): Signal(value, Health.FRESH) for name, value in values.items()}
    for _ in range(times):
        history.record(gate, Observation(at, signals))
    return {str(each.type): each.status for each in usage_conditions(history.evidence())}


@pytest.mark.parametrize(
    ("kind", "so", "normal"),
    [
        ("Bypassed", {"bypassing": 2.0}, {"bypassing": 0.0}),
        ("LineUnused", {"requestRate600": 1.0, "providerCallRate": 0.0}, {"providerCallRate": 1.0}),
        (
            "RunsInBackground",
            {"providerCallRate": 1.0, "outsideCallRate": 0.9},
            {"providerCallRate": 1.0, "outsideCallRate": 0.1},
        ),
    ],
)
def test_condition_changes_after_several_observations(
    kind: str, so: dict[str, float], normal: dict[str, float]
) -> None:
    history = GateHistory()
    conditions_after(history, 1, {"providerCallRate": 0.0})  # the egress proxy is running
    assert kind not in conditions_after(history, 2, so, at=600.0)
    assert conditions_after(history, 1, so, at=600.0)[kind] is True
    assert conditions_after(history, HISTORY_LENGTH - 3, normal)[kind] is True, (
        "three of the latest observations show it"
    )
    assert kind not in conditions_after(history, 2, normal), "the stored condition is kept"
    assert conditions_after(history, 1, normal)[kind] is False


def test_runs_before_the_egress_proxy_was_enabled_do_not_count() -> None:
    history = GateHistory()
    before = {"requestRate600": 1.0, "requestRate60": 0.0, "providerCallRate": 0.0}
    assert conditions_after(history, HISTORY_LENGTH, before, at=1000.0) == {}
    assert conditions_after(history, HISTORY_LENGTH, before, at=1100.0) == {}
    assert conditions_after(history, 3, {**before, "requestRate60": 1.0}, at=1200.0) == {"LineUnused": True}


@pytest.mark.parametrize(
    ("gate", "values"),
    [
        (WITH_EGRESS, {}),
        (WITH_EGRESS, {"requestRate600": 0.01, "providerCallRate": 0.0}),  # six runs in ten minutes
        (WITH_EGRESS, {"requestRate600": 1.0, "providerCallRate": 0.0, "errorRatio": 1.0}),
        (WITH_EGRESS, {"requestRate600": 1.0}),  # a gate without call metrics
        (Gate(), {"requestRate600": 1.0, "providerCallRate": 0.0}),
    ],
)
def test_unknown_signals_set_no_condition(gate: Gate, values: dict[str, float]) -> None:
    history = GateHistory()
    conditions_after(history, 1, {"providerCallRate": 0.0}, gate)
    assert conditions_after(history, HISTORY_LENGTH, values, gate, at=600.0) == {}


def test_conditions_are_removed_with_the_gate_or_egress_proxy() -> None:
    kinds = ["Ready", "Bypassed", "LineUnused", "RunsInBackground"]
    status: list[Any] = [{"type": kind} for kind in kinds]
    status[-1]["reason"] = "CallsOutsideRuns"
    assert [each["type"] for each in without_obsolete(status, WITH_EGRESS)] == kinds
    assert [each["type"] for each in without_obsolete(status, Gate())] == kinds[:2]
    assert [each["type"] for each in without_obsolete(status, None)] == kinds[:1]
    status[-1]["reason"] = "EarlyResponses"
    assert [each["type"] for each in without_obsolete(status, Gate())] == [*kinds[:2], "RunsInBackground"]
    assert [each["type"] for each in without_obsolete(status, None)] == kinds[:1]


def test_early_responses_are_reported_without_the_egress_proxy() -> None:
    history = GateHistory()
    assert conditions_after(history, HISTORY_LENGTH, {"requestRate600": 1.0}, Gate()) == {}, (
        "an older gate has no such counter"
    )
    assert conditions_after(history, HISTORY_LENGTH, {"requestRate600": 0.01, "earlyResponseRate": 0.01}, Gate()) == {}
    assert conditions_after(history, 3, {"requestRate600": 1.0, "earlyResponseRate": 0.9}, Gate()) == {
        "RunsInBackground": True
    }
    assert conditions_after(history, HISTORY_LENGTH, {"requestRate600": 1.0, "earlyResponseRate": 0.1}, Gate()) == {
        "RunsInBackground": False
    }


def test_either_sign_of_background_work_sets_one_condition() -> None:
    history = GateHistory()
    conditions_after(
        history, 3, {"requestRate600": 1.0, "earlyResponseRate": 1.0, "providerCallRate": 1.0, "outsideCallRate": 0.0}
    )
    found = [each.reason for each in usage_conditions(history.evidence()) if each.type == "RunsInBackground"]
    assert found == ["EarlyResponses"]


@pytest.mark.parametrize(
    ("later", "evidence"),
    [
        (Signal(0.23, Health.FRESH), Evidence.CONFIRMED),
        (Signal(0.06, Health.FRESH), Evidence.REFUTED),
        (Signal(None, Health.EMPTY), Evidence.REFUTED),
        (Signal(None, Health.ERROR), Evidence.CONFIRMED),
    ],
)
def test_throttling_ends_with_a_low_ratio_or_no_limit_but_not_with_a_failed_query(
    later: Signal, evidence: Evidence
) -> None:
    history = GateHistory()
    conditions_after(history, 3, {"gateThrottledRatio": 0.6})
    for _ in range(HISTORY_LENGTH):
        history.record(Gate(), Observation(0.0, {SignalName.GATE_THROTTLED_RATIO: later}))
    assert history.evidence()[Reason.GATE_CPU_LIMIT] is evidence
