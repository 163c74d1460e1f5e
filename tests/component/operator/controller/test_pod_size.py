"""`explain` and `status` recommend a pod size from what the operator has measured at rest."""

from __future__ import annotations

import json
from typing import Any

import pytest

from agentscaler.core.model.observation import SignalName
from agentscaler_cli.access.operator_records import Found
from tests.support.cli.invocation import invoke
from tests.support.controller.stage import Stage

RESOURCES = {"requests": {"cpu": "1", "memory": "512Mi"}, "limits": {"memory": "1Gi"}}


async def test_size_is_recommended_with_only_the_hourly_status_write(
    stage: Stage, monkeypatch: pytest.MonkeyPatch
) -> None:
    def run(*arguments: str) -> str:
        result = invoke(stage.cluster, *arguments, "one", "-n", stage.namespace)
        assert result.exit_code == 0, result.output
        return " ".join(result.stdout.split())

    def records(*_: Any, **__: Any) -> Found:
        return Found(stage.records.of(stage.namespace, "one")[-1])

    stage.agents.values[SignalName.CPU_CORES] = 0.1
    template = {"spec": {"containers": [{"name": "agent", "image": "agent:1", "resources": RESOURCES}]}}
    fixed = {"mode": "Off"}
    stage.apply(template=template, tuning={"workers": fixed, "cache": fixed, "circuitBreaker": fixed})
    await stage.settle()
    assert "Not available: cannot reach the operator" in run("status")
    monkeypatch.setattr("agentscaler_cli.subcommands.inspection.commands.records", records)
    assert "Not enough data" in run("status")

    written = stage.writes()
    for _ in range(62):
        stage.now += 55
        await stage.tick()
    assert stage.writes() - written == {("patch", "agentdeployments/status.agentscaler.dev"): 1}
    for command in ("status", "explain"):
        assert "CPU request 1000m 120m 880m Memory request 512Mi 208Mi 304Mi Memory limit 1Gi 1Gi" in run(command)
    assert json.loads(run("status", "-o", "json"))[0]["podSize"]["recommended"]["cpuRequest"] == "120m"
