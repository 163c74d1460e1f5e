"""Settings delivery: the ConfigMap, the volume refresh, restarts, and what pods report."""

from __future__ import annotations

import json

import pytest

from agentscaler.kube.client.paths import CONFIG_MAPS
from tests.support.controller.stage import Stage


async def test_manually_edited_tuning_file_is_restored(stage: Stage) -> None:
    stage.apply()
    await stage.settle()
    was = stage.tuning()
    edited = json.dumps({**was, "workers": {"maxConcurrent": 999}})
    stage.merge(CONFIG_MAPS.path(stage.namespace, "one-settings"), {"data": {"tuning.json": edited}})
    await stage.until(lambda: stage.tuning().get("workers") == was["workers"], "the restored workers")
    assert stage.tuning()["generation"] == was["generation"] + 1, "pods may already have read the edited file"
    assert ("Restored", "Restored tuning.json after a change outside the operator.") in stage.events()
    await stage.settle()


@pytest.mark.parametrize("broken", ["{not json", "[" * 100_000], ids=["no JSON", "nested too deeply"])
async def test_invalid_tuning_file_is_restored_after_operator_downtime(stage: Stage, broken: str) -> None:
    stage.apply()
    await stage.settle()
    was = stage.tuning()
    stage.merge(CONFIG_MAPS.path(stage.namespace, "one-settings"), {"data": {"tuning.json": broken}})
    stage.start()
    await stage.tick(2)
    assert stage.tuning() == {**was, "generation": was["generation"] + 1}


async def test_deleted_settings_config_map_is_recreated(stage: Stage) -> None:
    stage.apply()
    await stage.settle()
    was = stage.tuning()
    stage.cluster.request("DELETE", CONFIG_MAPS.path(stage.namespace, "one-settings")).raise_for_status()
    stage.now += 20
    await stage.until(lambda: stage.find(CONFIG_MAPS.path(stage.namespace, "one-settings")), "the recreated ConfigMap")
    assert stage.tuning() == was, "the generation is kept, because no pod has read other content"


async def test_settings_are_delivered_only_when_every_pod_reports_them(stage: Stage) -> None:
    stage.apply(tuning={"workers": {"initial": 4}})
    await stage.settle()
    old = stage.tuning()["generation"]
    stage.apply(tuning={"workers": {"min": 9, "initial": 9}})
    await stage.tick()
    assert stage.tuning()["workers"]["maxConcurrent"] == 9
    assert stage.tuning()["generation"] == old + 1
    marks = {pod["metadata"]["annotations"]["agentscaler.dev/touched"] for pod in stage.pods()}
    assert marks == {f"{old + 1}-1"}
    assert stage.condition("Delivered")["reason"] == "WaitingForReport"
    assert stage.conditions()["Ready"] == "True", "a settings change only sets Reconciling"
    assert stage.conditions()["Reconciling"] == "True"
    await stage.tick()
    marks = {pod["metadata"]["annotations"]["agentscaler.dev/touched"] for pod in stage.pods()}
    assert marks == {f"{old + 1}-2"}, "without a report, the pod is annotated again"
    stage.report()
    await stage.tick()
    assert stage.condition("Delivered")["reason"] == "Reported"
    assert stage.status()["appliedGeneration"] == old + 1


async def test_volume_refreshes_stop_if_no_agent_reports(stage: Stage) -> None:
    stage.apply(tuning={"workers": {"initial": 4}})
    await stage.until(lambda: stage.status().get("readyReplicas") == 1, "a ready pod")
    await stage.tick(40)
    before = stage.writes()
    await stage.tick(10)
    assert stage.writes() == before
    assert stage.conditions()["Ready"] == "False"
    assert stage.condition("Ready")["reason"] == "WaitingForReport"
    assert "tuning.workers.mode to Off" in stage.condition("Ready")["message"]


async def test_restart_delivery_respects_the_minimum_interval(stage: Stage) -> None:
    delivery = {"mode": "Restart", "minRestartIntervalSeconds": 7200}  # a rollout may take many passes
    stage.apply(delivery=delivery, tuning={"workers": {"min": 4, "initial": 4}})
    await stage.settle()
    assert stage.tuning()["cache"]["maxBytes"] == 256 * 2**20
    smaller = {"cache": {"min": "64Mi", "max": "64Mi"}}
    stage.apply(delivery=delivery, tuning=smaller | {"workers": {"min": 6, "initial": 6}})
    await stage.tick()
    generation = stage.tuning()["generation"]
    assert stage.tuning()["workers"]["maxConcurrent"] == 6, (
        "no intermediate step frees memory first, because it would need its own restart"
    )
    assert stage.tuning()["cache"]["maxBytes"] == 64 * 2**20
    template = stage.deployment()["spec"]["template"]["metadata"]["annotations"]
    assert template["agentscaler.dev/settings-generation"] == str(generation)
    assert stage.status()["lastRestartTime"]
    await stage.settle()
    stage.apply(delivery=delivery, tuning={"workers": {"min": 8, "initial": 8}})
    await stage.tick(3)
    assert stage.tuning()["workers"]["maxConcurrent"] == 6, "the next restart is not allowed yet"
    assert stage.conditions()["Delivered"] == "False"
    stage.start()
    await stage.tick(2)
    assert stage.tuning()["workers"]["maxConcurrent"] == 6, "the interval survives an operator restart"
    stage.now += 7200
    await stage.tick(2)
    assert stage.tuning()["workers"]["maxConcurrent"] == 8
    await stage.settle()


async def test_removed_managed_by_label_is_restored_on_the_config_map(stage: Stage) -> None:
    stage.apply()
    await stage.settle()
    path = CONFIG_MAPS.path(stage.namespace, "one-settings")
    stage.merge(path, {"metadata": {"labels": {"app.kubernetes.io/managed-by": None}}})
    stage.now += 20
    await stage.until(
        lambda: (stage.config_map()["metadata"].get("labels") or {}).get("app.kubernetes.io/managed-by"), "the label"
    )
    await stage.settle()


async def test_changed_settings_are_hidden_from_reloader_and_flagger(stage: Stage) -> None:
    ignored = {"reloader.stakater.com/ignore": "true", "flagger.app/config-tracking": "disabled"}
    stage.apply()
    await stage.tick()
    assert stage.config_map()["metadata"]["annotations"] == ignored
    stage.merge(CONFIG_MAPS.path(stage.namespace, "one-settings"), {"metadata": {"annotations": None}})
    stage.apply(tuning={"workers": {"min": 2, "max": 2}})
    await stage.until(lambda: stage.tuning()["workers"]["maxConcurrent"] == 2, "new settings")
    assert stage.config_map()["metadata"]["annotations"] == ignored
