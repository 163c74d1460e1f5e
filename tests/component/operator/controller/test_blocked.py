"""Blocked objects: the cause is reported, nothing changes, and reconciling resumes after the fix."""

from __future__ import annotations

from typing import Any

import pytest

from agentscaler.kube.client.paths import CONFIG_MAPS, DEPLOYMENTS
from tests.support.controller.stage import TEMPLATE, Stage


async def test_foreign_object_with_the_same_name_is_not_modified(stage: Stage) -> None:
    stage.foreign_deployment("one")
    stage.cluster.apply(
        {
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": "two-settings", "namespace": stage.namespace},
            "data": {"mine": "yes"},
        }
    )
    before = stage.deployment()["metadata"]["generation"]
    stage.apply()
    stage.apply("two")
    await stage.tick(3)
    assert stage.condition("Stalled")["reason"] == "NameTaken"
    assert "Deployment one already exists and is not owned" in stage.condition("Stalled")["message"]
    assert stage.deployment()["metadata"]["generation"] == before
    assert stage.condition("Stalled", "two")["reason"] == "NameTaken"
    assert stage.config_map("two")["data"] == {"mine": "yes"}
    writes = stage.writes()
    await stage.tick(3)
    assert (stage.writes() - writes).total() <= 3, "the creation is not retried on every pass"


@pytest.mark.parametrize("interval_seconds", [5, 300])
async def test_freed_name_is_used_in_the_next_pass(stage: Stage, interval_seconds: int) -> None:
    stage.foreign_deployment("one")
    foreign = CONFIG_MAPS.path(stage.namespace, "two-settings")
    metadata = {"name": "two-settings", "namespace": stage.namespace}
    stage.cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"mine": "yes"}})
    stage.apply(tuning={"intervalSeconds": interval_seconds})
    stage.apply("two", tuning={"intervalSeconds": interval_seconds})
    await stage.tick(2)
    assert {stage.condition("Stalled", name)["reason"] for name in ("one", "two")} == {"NameTaken"}
    await stage.tick(5)
    stage.cluster.request("DELETE", foreign).raise_for_status()
    stage.cluster.kubectl("delete", "deployment", "one", "-n", stage.namespace, "--wait")
    await stage.tick(4)  # at most 15 s later
    assert stage.tuning("two")["generation"] >= 1
    assert "agentscaler.dev/name" in stage.deployment()["spec"]["selector"]["matchLabels"]
    assert {stage.condition("Stalled", name)["status"] for name in ("one", "two")} == {"False"}


async def test_immutable_config_map_is_reported_once_with_the_remedy(stage: Stage) -> None:
    stage.apply(tuning={"workers": {"mode": "Off", "initial": 5}})
    await stage.settle()
    path = CONFIG_MAPS.path(stage.namespace, "one-settings")
    stage.merge(path, {"immutable": True})
    stage.apply(tuning={"workers": {"mode": "Off", "initial": 6}, "replicas": {"min": 3, "max": 5}})
    await stage.until(lambda: stage.condition("Stalled")["reason"] == "WriteFailed", "the refusal")
    message = stage.condition("Stalled")["message"]
    assert "field is immutable" in message
    assert message.endswith("so that the operator recreates it, then restart the pods that mount it.")
    await stage.until(lambda: stage.deployment()["spec"]["replicas"] == 3, "scale-out despite the error")
    await stage.tick(5)
    assert stage.condition("Stalled")["message"] == message
    stage.cluster.request("DELETE", path).raise_for_status()
    await stage.settle()
    assert stage.tuning()["workers"]["maxConcurrent"] == 6


async def test_rejected_template_is_reported_with_the_server_message(stage: Stage) -> None:
    broken = {"spec": {"containers": [{"name": "agent", "image": "agent:1", "ports": [{"containerPort": 99999}]}]}}
    stage.apply(template=broken)
    await stage.tick(2)
    stalled = stage.condition("Stalled")
    assert (stalled["status"], stalled["reason"]) == ("True", "InvalidTemplate")
    assert "containerPort" in stalled["message"]
    stage.apply(template={"spec": {"containers": [{"name": "agent", "image": "agent:1", "imagee": "typo"}]}})
    await stage.tick(2)
    assert "imagee" in stage.condition("Stalled")["message"]


async def test_status_has_no_decision_before_one_is_applied(stage: Stage) -> None:
    broken = {"spec": {"containers": [{"name": "agent", "image": "agent:1", "imagee": "typo"}]}}
    stage.apply(template=broken)
    await stage.tick(6)
    status = stage.status()
    assert status["diagnosis"] == "Unknown"
    assert not {"lastDecision", "records", "signals"} & status.keys()
    assert (stage.conditions()["ScalingActive"], stage.condition("ScalingActive")["reason"]) == (
        "False",
        "InvalidTemplate",
    )
    decided = [record["decision"]["reason"] for record in stage.records.of(stage.namespace, "one")]
    assert decided == ["Initial"], "a repeated decision is recorded only once"
    stage.apply()
    await stage.settle()
    status = stage.status()
    assert status["lastDecision"]["reason"] == "Initial"
    assert status["records"][0]["to"]["workers"] == stage.tuning()["workers"]["maxConcurrent"]
    assert stage.conditions()["ScalingActive"] == "True"
    stage.apply(template=TEMPLATE)
    await stage.settle()
    assert stage.conditions()["Stalled"] == "False"


async def test_rejected_template_keeps_the_running_one(stage: Stage) -> None:
    stage.apply()
    await stage.settle()
    stage.apply(template={"spec": {"containers": [{"name": "agent", "image": "agent:1", "imagee": "typo"}]}})
    await stage.tick(3)
    assert stage.condition("Stalled")["reason"] == "InvalidTemplate"
    assert stage.deployment()["metadata"]["generation"] == 1
    stage.cluster.kubectl("scale", "agd/one", "-n", stage.namespace, "--replicas=0")
    await stage.tick(2)
    assert stage.deployment()["spec"]["replicas"] == 0, "spec.replicas is still applied"


async def test_invalid_spec_stalls_and_keeps_the_deployment(stage: Stage) -> None:
    stage.apply()
    await stage.settle()
    body = stage.object()
    body["spec"]["tuning"] = {"replicas": {"min": 5, "max": 2}}
    body["metadata"]["generation"] += 1
    record = stage.store.find(stage.namespace, "one")
    assert record is not None
    stage.store.put(body)
    await stage.loop.tick(stage.now)
    await stage.loop.finish()
    assert stage.condition("Stalled")["reason"] == "InvalidSpec"
    assert stage.find(DEPLOYMENTS.path(stage.namespace, "one")) is not None


async def test_exception_in_one_object_does_not_affect_others(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    stage.apply("bad")
    stage.apply("good")
    configure = stage.loop._actuator.configure

    async def broken(inputs: Any, progress: Any) -> Any:
        if inputs.record.name == "bad":
            raise RuntimeError("boom")
        return await configure(inputs, progress)

    monkeypatch.setattr(stage.loop._actuator, "configure", broken)
    await stage.settle("good")
    assert stage.status("bad") == {}
