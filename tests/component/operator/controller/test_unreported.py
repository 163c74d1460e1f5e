"""Agents that do not report their settings, or accept none."""

from __future__ import annotations

from typing import Any

import pytest

from agentscaler.core.model.observation import Health, SignalName
from agentscaler.kube.client.paths import CONFIG_MAPS
from tests.support.controller.stage import RATES, Stage


@pytest.fixture
def silent(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> Stage:
    """Agents that export only the metrics that OpenTelemetry and the LangGraph server have in common."""
    stage.agents.values.pop(SignalName.CACHE_BYTES)
    monkeypatch.setattr(stage, "report", lambda _: None)
    return stage


async def test_unused_settings_are_neither_written_nor_awaited(silent: Stage) -> None:
    silent.agents.values.pop(SignalName.WORKER_LIMIT)
    work = {SignalName.IN_FLIGHT: 50.0, SignalName.IN_FLIGHT_MAX: 50.0, SignalName.SERVICE_TIME: 50.0}
    silent.agents.values |= work | dict.fromkeys(RATES, 1.0)
    silent.apply(framework="opentelemetry", tuning={"workers": {"initial": 20}})
    await silent.tick()
    await silent.until(lambda: silent.deployment()["spec"]["replicas"] >= 3, "pods for 50 runs, 20 in each")
    await silent.settle()
    assert silent.deployment()["spec"]["replicas"] <= 4
    assert silent.find(CONFIG_MAPS.path(silent.namespace, "one-settings")) is None
    assert (silent.condition("Delivered")["status"], silent.condition("Delivered")["reason"]) == ("True", "NotNeeded")


async def test_langgraph_gets_workers_by_restart_and_needs_no_report(silent: Stage) -> None:
    silent.apply(framework="langgraph", delivery={"mode": "Restart"}, tuning={"workers": {"mode": "Off", "initial": 7}})
    await silent.settle()
    assert silent.config_map()["data"]["langgraph.env"] == "N_JOBS_PER_WORKER=7\n"
    assert silent.condition("Delivered")["status"] == "True"
    assert silent.condition("NativeSettings")["reason"] == "Rendered"


@pytest.mark.parametrize("adopted", [False, True])
async def test_queue_worker_without_tuned_workers_becomes_ready(silent: Stage, adopted: bool) -> None:
    silent.agents.values.pop(SignalName.WORKER_LIMIT)
    spec: dict[str, Any] = {"tuning": {"workers": {"mode": "Off", "initial": 4}}}
    if adopted:
        silent.foreign_deployment("theirs")
        spec["scaleTargetRef"] = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "theirs"}
    silent.apply(**spec)
    await silent.settle()
    delivered = silent.condition("Delivered")
    assert (delivered["status"], delivered["reason"]) == ("True", "NotNeeded")
    silent.agents.values[SignalName.APPLIED_GENERATION] = Health.ERROR
    await silent.tick(3)
    assert silent.condition("Delivered") == delivered, "a failed query changes nothing"


@pytest.mark.parametrize("configured", [False, True])
async def test_report_is_expected_where_a_cache_is_tuned(silent: Stage, configured: bool) -> None:
    tuning: dict[str, Any] = {"workers": {"mode": "Off"}}
    if configured:
        tuning["cache"] = {"max": "512Mi"}
    else:
        silent.agents.values[SignalName.CACHE_BYTES] = 1e6
    silent.apply(tuning=tuning)
    await silent.until(lambda: silent.status().get("readyReplicas") == 1, "a ready pod")
    await silent.tick(2)
    assert silent.condition("Ready")["reason"] == "WaitingForReport"
