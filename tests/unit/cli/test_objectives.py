"""`status` and `explain` show the objectives."""

from __future__ import annotations

import pytest

from agentscaler.core.explanation.unseen_work import UNSEEN_WORK
from agentscaler_cli.subcommands.inspection.explain import explained, from_status
from agentscaler_cli.subcommands.inspection.objectives import objective_rows
from tests.support.cli.output import NOW, printed

MESSAGE = "latency is missed. More pods did not help.\nerrorRate has no data. Map [counters]."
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
    "conditions": [{"type": "ObjectivesMet", "status": "False", "reason": "ObjectiveMissed", "message": MESSAGE}],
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
        "decision": {"conditions": [{"type": "ObjectivesMet", "message": "No objective is missed."}]},
    }
    assert [(row.measured, row.state.plain) for row in objective_rows(STATUS, record)] == [
        ("12.00s", "Met."),
        ("1.0%", "Above the target, but chance can explain that."),
        ("50% (512Mi)", "Met."),
    ]


def test_nothing_is_called_met_while_the_work_is_not_visible():
    message = f"{UNSEEN_WORK} Add spec.gate."
    status = STATUS | {
        "signals": [{"name": name, "value": "0", "health": "Fresh"} for name in ("latency", "errorRatio")],
        "conditions": [{"type": "ObjectivesMet", "status": "Unknown", "reason": "NoRunsYet", "message": message}],
    }
    assert [row.state.plain for row in objective_rows(status)] == [message, "Unknown, for the same reason.", "-"]


@pytest.mark.parametrize(
    ("message", "health", "measured"),
    [
        ("latency has no data. See the MetricsAvailable condition.", "Fresh", "-"),
        (f"{UNSEEN_WORK} Add spec.gate.", "Fresh", "-"),
        ("No objective is missed.", "Stale", "-"),
        ("No objective is missed.", "Invalid", "-"),
        ("latency is missed. More pods did not help.", "Partial", "10ms"),
        (f"latency is missed. More pods did not help.\n{UNSEEN_WORK} Add spec.gate.", "Fresh", "10ms"),
        ("errorRate has no data. Map counters.", "Fresh", "10ms"),
    ],
)
def test_a_value_is_shown_only_if_it_measures_the_objective(message: str, health: str, measured: str):
    status = STATUS | {
        "signals": [{"name": "latency", "value": "0.01", "health": health}],
        "conditions": [{"type": "ObjectivesMet", "message": message}],
    }
    latency = objective_rows(status)[0]
    assert latency.measured == measured
    assert measured != "-" or latency.state.plain != "Met."


def test_nothing_is_called_met_that_an_older_operator_did_not_judge():
    assert objective_rows({**STATUS, "conditions": []}) == ()
