"""The problems of a service that the per-service alerts are based on."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from agentscaler.api.conditions import ConditionType
from agentscaler.api.objectives import Objectives
from agentscaler.controller.report.problems import OOM_KILL_SECONDS, problems_of
from agentscaler.controller.status.facts import Inputs
from agentscaler.core.estimators.slo import definitions
from agentscaler.core.model.memory import PodLimit
from agentscaler.core.model.misses import Objective
from agentscaler.core.model.observation import Health
from agentscaler.core.model.state import ControllerState
from agentscaler.kube.read.live_state_parser import pod_facts
from agentscaler.telemetry.metrics import Telemetry
from tests.support.controller.status import inputs, live
from tests.support.core.worlds import START, condition, observe

OBJECTIVES = {
    "queueWait": {"quantile": "0.95", "targetMilliseconds": 2000},
    "latency": {"quantile": "0.95", "targetMilliseconds": 30000},
    "errorRate": {"targetPercent": "2"},
}
OVERLOADED = observe(in_flight=8, in_flight_max=4, queue_depth=200, request_rate_60=400, request_rate_300=400)


@pytest.mark.parametrize(
    ("signals", "expected"),
    [
        ({}, set()),
        ({"queue_wait": 2, "latency": 30, "error_ratio": 0.02, "upstream_429_rate": 0.19}, set()),
        ({"queue_wait": Health.STALE, "latency": Health.ERROR, "upstream_429_rate": Health.EMPTY}, set()),
        ({"queue_wait": 3}, {("ObjectiveMissed", "queueWait")}),
        ({"latency": 40, "error_ratio": 0.05}, {("ObjectiveMissed", "latency"), ("ObjectiveMissed", "errorRatio")}),
        ({"upstream_429_rate": 0.2}, {("Throttled", "RateLimited")}),
    ],
)
def test_signals_beyond_their_threshold(signals: dict[str, Any], expected: set) -> None:
    assert problems_of(inputs(None, observe(**signals), objectives=OBJECTIVES)) == expected


def after_two_minutes(objectives: dict[str, Any], **signals: Any) -> Inputs:
    """Return the last of the passes that see the same signals for two minutes."""
    state = None
    for now in range(int(START), int(START) + 121, 15):
        made = inputs(None, observe(now, **signals), now=now, before=state, objectives=objectives)
        state = made.decision.state
    return made


@pytest.mark.parametrize(
    ("signals", "details"),
    [
        ({"latency": 20, "service_time": 10}, set()),
        ({"latency": 20, "service_time": 10, "scrape_wait": 3}, {"latency"}),
        ({"latency": 22.1}, set()),
        ({"latency": 30}, {"latency"}),
        ({"error_ratio": 0.1}, {"errorRatio"}),
        ({"queue_wait": 9}, {"queueWait"}),
        ({"memory_max_bytes": 900 * 2**20}, {"memory"}),
    ],
    ids=["met", "hidden wait", "within chance", "latency", "errors", "queue wait", "memory"],
)
def test_the_alert_can_fire_exactly_while_objectives_met_is_false(signals: dict[str, Any], details: set) -> None:
    made = after_two_minutes({"latency": {"quantile": "0.95", "targetMilliseconds": 22000}}, **signals)
    is_missed = condition(made.decision, ConditionType.OBJECTIVES_MET).status is False
    assert is_missed == bool(details)
    assert problems_of(made) == {("ObjectiveMissed", detail) for detail in details}


def test_a_blocked_object_keeps_the_misses_of_its_status() -> None:
    blocked = inputs({"missedObjectives": "errorRate,queueWait"}, decided=False)
    assert problems_of(blocked) == {("ObjectiveMissed", "errorRatio"), ("ObjectiveMissed", "queueWait")}


def test_every_objective_of_the_spec_has_a_definition() -> None:
    fields = {field.alias for field in Objectives.model_fields.values()}
    assert fields == set(Objective) == set(definitions.OBJECTIVES)


@pytest.mark.parametrize(
    ("maximum", "observation", "expected"),
    [(2, OVERLOADED, {("AtMaximum", "BoundedMax")}), (3, OVERLOADED, set()), (2, observe(), set())],
    ids=["needs more", "still scaling out", "needs no more"],
)
def test_at_maximum(maximum: int, observation: Any, expected: set) -> None:
    assert problems_of(inputs(None, observation, tuning={"replicas": {"max": maximum}})) == expected


def test_oom_kill_counts_for_ten_minutes_even_if_its_pod_is_gone() -> None:
    ended = {"terminated": {"reason": "OOMKilled", "finishedAt": "2026-01-01T00:00:00Z"}}
    pod = pod_facts(
        {
            "metadata": {"name": "one-a", "uid": "p", "creationTimestamp": "2025-01-01T00:00:00Z"},
            "status": {"containerStatuses": [{"name": "sidecar", "restartCount": 1, "lastState": ended}]},
        }
    )
    at = pod.killed_at["sidecar"]
    state = ControllerState(pod_limit=PodLimit(killed_at=at))
    made = replace(inputs(seen=live(oom_kills=tuple(pod.killed_at.items()))), previous_state=state)
    assert problems_of(replace(made, now=at + OOM_KILL_SECONDS - 1)) == {
        ("OOMKilled", "sidecar"),
        ("OOMKilled", "agent"),
    }
    assert problems_of(replace(made, now=at + OOM_KILL_SECONDS)) == set()


def test_unapplied_settings_name_their_reason() -> None:
    stored = [
        {"type": "Delivered", "status": "False", "reason": "NotMounted"},
        {"type": "NativeSettings", "status": "Unknown", "reason": "Shadowed"},
        {"type": "Stalled", "status": "False", "reason": "Progressing"},
    ]
    assert problems_of(inputs({"conditions": stored}, now=START)) == {("SettingsNotApplied", "NotMounted")}


@pytest.mark.parametrize("end", ["solved", "deleted", "standby"])
def test_only_a_current_problem_has_a_series(end: str) -> None:
    telemetry = Telemetry()
    telemetry.record_problems("ns", "one", problems_of(inputs(None, observe(upstream_429_rate=1))))
    series = b'agentscaler_service_problem{detail="RateLimited",name="one",namespace="ns",problem="Throttled"} 1.0'
    assert series in telemetry.text()
    match end:
        case "solved":
            telemetry.record_problems("ns", "one", problems_of(inputs()))
        case "deleted":
            telemetry.forget("ns", "one")
        case "standby":
            telemetry.leads(is_leader=False)
    assert b'name="one"' not in telemetry.text()
