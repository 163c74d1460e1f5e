"""Agents without an in-flight gauge, from Prometheus to the choice of pods to remove."""

from __future__ import annotations

from typing import Any, cast

import pytest

from agentscaler.frameworks.registry import PRESETS
from agentscaler.signals.collector import Collector
from harness.prometheus import Prometheus
from tests.support.controller.stage import Stage
from tests.support.signals import stage as signals_stage

LATER = -3600.0
"""The series extend an hour into the future, because the stage's clock runs ahead of real time."""


@pytest.mark.full
async def test_service_with_only_durations_scales_in_and_keeps_pods_without_completed_runs(
    stage: Stage, prometheus: Prometheus
) -> None:
    stage.apply(framework="opentelemetry", replicas=3, tuning={"intervalSeconds": 5, "replicas": {"min": 1, "max": 20}})
    await stage.until(lambda: len(stage.pods()) == 3, "three pods")
    assert len(ready(stage)) == 3
    *known, young = ready(stage)
    series = signals_stage.StagedSeries(stage.now)
    for name in (*known, young):
        at = {"namespace": stage.namespace, "pod": name, "job": "agents", "instance": name}
        series.gauge("up", 1, at, last=LATER)
        if name != young:
            runs = "gen_ai_invoke_workflow_duration_seconds"
            series.histogram(runs, 0.02, {5.0: 0.9, 10.0: 1.0}, 4.0, at, last=LATER)
    prometheus.backfill(series.text)
    signals = Collector({"default": signals_stage.server(prometheus.url, name="default")}, PRESETS)
    stage.agents = cast("Any", signals)
    stage.start()
    await stage.until(lambda: stage.deployment()["spec"]["replicas"] == 1, "one replica")
    assert [pod["metadata"]["name"] for pod in stage.pods()] == [young]
    await signals.close()


def ready(stage: Stage) -> list[str]:
    """Return the names of the ready pods."""
    return [
        pod["metadata"]["name"]
        for pod in stage.pods()
        if any(each["type"] == "Ready" and each["status"] == "True" for each in pod["status"].get("conditions", ()))
    ]
