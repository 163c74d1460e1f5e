"""A count that the operator has set is never a found count. The API server and Prometheus are real."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from agentscaler.controller.report.reporter import Reporter
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, CONFIG_MAPS, DEPLOYMENTS
from tests.support.controller.scraped import OBJECTIVES, ScrapedStage
from tests.support.signals import exporters

FOUND = 2
PEAK = 4
PEAK_RATE = 8.0
LOW_RATE = 0.4


@pytest.fixture
async def stage(scraped_stage: ScrapedStage) -> ScrapedStage:
    """A Deployment under more load than its pods can serve."""
    scraped_stage.images["agent"] = exporters.opentelemetry
    scraped_stage.deploy("one", "agent", rate=PEAK_RATE, replicas=FOUND)
    await scraped_stage.wait_for_cluster()
    scraped_stage.scrape(24)
    return scraped_stage


def adopt(stage, name="one", mode="Auto", **bounds):
    behavior = {"scaleDown": {"stabilizationWindowSeconds": 0}}
    tuning = {"replicas": {"mode": mode, "max": PEAK, "behavior": behavior, **bounds}, "workers": {"initial": 4}}
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "one"}
    stage.apply(name, scaleTargetRef=target, objectives=OBJECTIVES, tuning=tuning, framework="opentelemetry")


def replicas(stage):
    return stage.deployment()["spec"]["replicas"]


def copy_path(stage):
    return CONFIG_MAPS.path(stage.namespace, "one-floor")


def scale(stage, count):
    stage.merge(DEPLOYMENTS.path(stage.namespace, "one", "scale"), {"spec": {"replicas": count}}, manager="kubectl")


async def reach_peak(stage):
    adopt(stage)
    await stage.until(lambda: replicas(stage) == PEAK, "the peak")


async def delete_object(stage):
    """Delete the AgentDeployment. In the foreground, it lasts until the garbage collector has deleted its objects."""
    path = AGENT_DEPLOYMENTS.path(stage.namespace, "one")
    stage.cluster.request("DELETE", path, params={"propagationPolicy": "Foreground"}).raise_for_status()
    while stage.find(path):  # noqa: ASYNC110 (another process changes it)
        await asyncio.sleep(0.1)


async def found_replicas(stage, name="one"):
    await stage.tick(4)
    return stage.status(name)["memory"]["core"]["found_replicas"]


async def test_a_pause_at_the_peak_makes_no_floor_but_kubectl_scale_in_a_pause_does(stage):
    await reach_peak(stage)
    adopt(stage, mode="Recommend")
    assert await found_replicas(stage) == FOUND
    adopt(stage)
    stage.services["one"].rate = LOW_RATE
    await stage.until(lambda: replicas(stage) < PEAK, "a scale-in")
    await stage.until(lambda: stage.condition("ScalingLimited").get("reason") == "BoundedMin", "the floor")
    assert replicas(stage) == FOUND

    adopt(stage, mode="Recommend")
    scale(stage, 3)
    assert await found_replicas(stage) == 3


async def test_a_crash_after_the_first_scale_out_makes_no_floor(stage, monkeypatch):
    async def without_status(_self, _tracked, _inputs, outcome):
        return outcome

    with monkeypatch.context() as patch:
        patch.setattr(Reporter, "report", without_status)
        await reach_peak(stage)
    assert "memory" not in stage.status()
    stage.start()
    assert await found_replicas(stage) == FOUND


@pytest.mark.parametrize("name", ["one", pytest.param("renamed", marks=pytest.mark.full)])
async def test_an_object_that_is_created_again_at_the_peak_gets_its_floor(stage, name):
    before = stage.deployment()
    await reach_peak(stage)
    await delete_object(stage)
    adopt(stage, name)
    assert await found_replicas(stage, name) == FOUND
    after = stage.deployment()
    for key in ("labels", "annotations"):
        assert after["metadata"].get(key) == before["metadata"].get(key)
    assert after["spec"] == before["spec"] | {"replicas": PEAK}


async def test_a_service_without_a_proof_and_with_a_minimum_does_not_keep_the_peak_either(stage):
    stage.images["agent"] = lambda requests, _: exporters.opentelemetry([replace(x, seconds=0.9) for x in requests], 7)
    stage.services["one"].rate = 20.0
    stage.services["one"].runs.clear()
    stage.scrape(130)
    adopt(stage, min=1)
    await stage.until(lambda: replicas(stage) == PEAK, "the peak")
    await delete_object(stage)
    adopt(stage, min=1)
    assert await found_replicas(stage) == FOUND
    assert stage.status()["memory"]["core"]["kept_replicas"] == FOUND


async def test_a_count_that_the_user_sets_between_two_objects_is_the_floor(stage):
    await reach_peak(stage)
    await delete_object(stage)
    stage.deploy("one", "agent", rate=PEAK_RATE, replicas=3)
    adopt(stage)
    assert await found_replicas(stage) == 3


async def test_the_copy_that_0_8_0_has_written_survives_a_restore_and_then_outlives_the_object(stage):
    labels = {"app.kubernetes.io/managed-by": "agentscaler", "agentscaler.dev/name": "one"}
    metadata = {"name": "one-floor", "namespace": stage.namespace, "labels": labels}
    stage.cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"foundReplicas": "1"}})
    await reach_peak(stage)
    assert await found_replicas(stage) == 1
    await delete_object(stage)
    assert stage.get(copy_path(stage))["data"]["foundReplicas"] == "1"


async def test_a_copy_that_cannot_be_written_is_reported_and_prevents_no_scale_out(stage):
    metadata = {"name": "one-floor", "namespace": stage.namespace}
    stage.cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"own": "value"}})
    await reach_peak(stage)
    await stage.tick(4)
    before = stage.writes()["create", "configmaps"]
    await stage.tick(12)
    assert stage.writes()["create", "configmaps"] - before == 1, "one attempt in a minute"
    (note,) = (message for reason, message in stage.events() if reason == "FloorNotSaved")
    assert "one-floor" in note
    assert "Another ConfigMap has that name" in note
    assert stage.get(copy_path(stage))["data"] == {"own": "value"}
