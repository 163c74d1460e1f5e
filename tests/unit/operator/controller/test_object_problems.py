"""The problems of a service that the per-service alerts are based on."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from agentscaler.controller.report.problems import OOM_KILL_SECONDS, problems_of
from agentscaler.core.model.memory import PodLimit
from agentscaler.core.model.observation import Health
from agentscaler.core.model.state import ControllerState
from agentscaler.kube.read.live_state_parser import pod_facts
from agentscaler.telemetry.metrics import Telemetry
from tests.support.controller.status import inputs, live
from tests.support.core.worlds import START, observe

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
        ({"queue_wait": 2.1}, {("ObjectiveMissed", "queueWait")}),
        ({"latency": 31, "error_ratio": 0.03}, {("ObjectiveMissed", "latency"), ("ObjectiveMissed", "errorRatio")}),
        ({"upstream_429_rate": 0.2}, {("Throttled", "RateLimited")}),
    ],
)
def test_signals_beyond_their_threshold(signals: dict[str, Any], expected: set) -> None:
    assert problems_of(inputs(None, observe(**signals), objectives=OBJECTIVES)) == expected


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
