"""`status` and `explain` show the objectives."""

from __future__ import annotations

import pytest

from agentscaler.controller.status import document
from agentscaler.core.model.target import Target
from agentscaler.stored.decision_records import DecisionRecord, to_json
from agentscaler_cli.subcommands.inspection.explain import explained, from_status
from agentscaler_cli.subcommands.inspection.objectives import objective_rows
from tests.support.cli.output import NOW, printed
from tests.support.controller.status import inputs, outcome

MISSED = {"name": "latency", "status": "Missed", "message": "latency is missed. More pods did not help."}
NO_DATA = {"name": "errorRate", "status": "NoData", "message": "errorRate has no data. Map [counters]."}
STATUS = {
    "effective": {
        "objectives": {
            "queueWait": {"quantile": "0.99", "targetMilliseconds": 5000},
            "latency": {"quantile": "0.95", "targetMilliseconds": 20000},
            "errorRate": {"targetPercent": "0.5"},
            "memory": {"targetPercent": 80},
        }
    },
    "signals": [{"name": "latency", "value": "46", "health": "Fresh"}],
    "objectives": [MISSED, NO_DATA],
}


def test_explain_shows_each_objective_its_value_and_the_response():
    body = {"metadata": {"namespace": "agents", "name": "one"}, "status": STATUS}
    lines = printed(explained(from_status(body, missing=""), full=False, now=NOW)).splitlines()
    assert [" ".join(line.split()) for line in lines[2:7]] == [
        "Objectives",
        "OBJECTIVE TARGET MEASURED MESSAGE",
        "latency p95 20s 46.00s latency is missed. More pods did not help.",
        "errorRate 0.5% - errorRate has no data. Map [counters].",
        "memory 80% - -",
    ]


def test_a_decision_record_gives_current_values():
    values = {"latency": 12.0, "errorRatio": 0.01, "memoryMaxBytes": 2**29}
    signals = {name: {"value": value, "health": "Fresh"} for name, value in values.items()}
    record = {
        "observation": {"signals": signals | {"queueWait": {"value": None, "health": "Empty"}}},
        "target": {"memory_limit_bytes": 2**30},
        "decision": {"objectives": [{"name": name, "status": "Met"} for name in ("latency", "errorRate", "memory")]},
    }
    assert [(row.measured, row.state.plain) for row in objective_rows(STATUS, record)] == [
        ("12.00s", "Met."),
        ("1.0%", "Above the target, but chance can explain that."),
        ("50% (512Mi)", "Met."),
    ]


def test_nothing_is_called_met_while_the_work_is_not_visible():
    unseen = [{"name": name, "status": "WorkNotVisible"} for name in ("latency", "errorRate")]
    status = STATUS | {
        "signals": [{"name": name, "value": "0", "health": "Fresh"} for name in ("latency", "errorRatio")],
        "objectives": [unseen[0] | {"message": "Add spec.gate."}, unseen[1]],
    }
    assert [row.state.plain for row in objective_rows(status)] == [
        "Add spec.gate.",
        "Unknown, for the same reason.",
        "-",
    ]


@pytest.mark.parametrize(
    ("state", "health", "measured"),
    [
        ("NoData", "Fresh", "-"),
        ("WorkNotVisible", "Fresh", "-"),
        ("Met", "Stale", "-"),
        ("Met", "Invalid", "-"),
        ("Missed", "Partial", "10ms"),
        ("Incomplete", "Fresh", "10ms"),
        ("Met", "Fresh", "10ms"),
    ],
)
def test_a_value_is_shown_only_if_it_measures_the_objective(state: str, health: str, measured: str):
    status = STATUS | {
        "signals": [{"name": "latency", "value": "0.01", "health": health}],
        "objectives": [{"name": "latency", "status": state}],
    }
    latency = objective_rows(status)[0]
    assert latency.measured == measured
    assert measured != "-" or latency.state.plain != "Met."


def test_the_status_and_the_record_of_a_real_decision_show_its_lines():
    made = inputs({})
    status = document.shown(made, outcome(made), "f1")
    record = DecisionRecord(
        "a", "b", "u", 1, NOW, {}, made.policy, Target(2, 2), made.observation, made.decision.state, made.decision
    )
    (message,) = (each["message"] for each in status["conditions"] if each["type"] == "ObjectivesMet")
    assert {each["status"] for each in status["objectives"]} - {"Met"}
    for rows in (objective_rows(status), objective_rows(status, to_json(record))):
        assert set(message.splitlines()) <= {row.state.plain for row in rows}


@pytest.mark.parametrize(
    ("reason", "measured", "states"),
    [
        ("WithinObjectives", "12.00s", ["Met.", "-", "-"]),
        ("ObjectiveMissed", "12.00s", ["One.\nTwo.", *["See the message above."] * 2]),
        ("NoRunsYet", "-", ["One.\nTwo.", *["See the message above."] * 2]),
    ],
)
def test_the_status_of_an_older_operator_shows_its_whole_condition(reason: str, measured: str, states: list[str]):
    status = {
        "effective": STATUS["effective"],
        "signals": [{"name": "latency", "value": "12", "health": "Fresh"}],
        "conditions": [{"type": "ObjectivesMet", "reason": reason, "message": "One.\nTwo."}],
    }
    rows = objective_rows(status)
    assert (rows[0].measured, [row.state.plain for row in rows]) == (measured, states)


def test_nothing_is_called_met_that_an_older_operator_did_not_judge():
    assert objective_rows({"effective": STATUS["effective"], "conditions": []}) == ()
