"""Events that neither remove pods nor block scale-out: a mode switch, a deploy, a failed rollout, a pause."""

from __future__ import annotations

import json
from typing import Any

import pytest

from agentscaler.core.model.observation import SignalName
from agentscaler.kube.client.paths import DEPLOYMENTS, REPLICA_SETS
from tests.support.controller.sizes import THEIRS
from tests.support.controller.stage import RATES, TEMPLATE, Stage

TUNING: dict[str, Any] = {"intervalSeconds": 5, "replicas": {"min": 2, "max": 12}, "workers": {"min": 4, "max": 4}}


def load(stage: Stage, runs: float) -> None:
    """Report this many concurrent runs of one second each."""
    stage.agents.values |= {SignalName.IN_FLIGHT: runs, SignalName.IN_FLIGHT_MAX: 4.0}
    stage.agents.values |= dict.fromkeys(RATES, runs)


def size(stage: Stage, name: str = "theirs") -> int:
    found = stage.find(DEPLOYMENTS.path(stage.namespace, name)) or {}
    return int(found.get("spec", {}).get("replicas", 0))


@pytest.mark.parametrize("mode", ["Off", "Recommend"])
@pytest.mark.full
async def test_mode_switch_under_load_keeps_the_pods_until_spec_replicas_changes(stage: Stage, mode: str) -> None:
    stage.apply(tuning=TUNING)
    load(stage, 28.0)
    await stage.until(lambda: size(stage, "one") >= 8, "pods for the load")
    before = size(stage, "one")
    stage.apply(tuning=TUNING | {"replicas": {"mode": mode, "min": 2, "max": 12}})
    await stage.tick(3)
    assert size(stage, "one") == before
    assert "changes only when spec.replicas changes" in stage.condition("ScalingActive")["message"]
    stage.start()
    await stage.tick(3)
    assert size(stage, "one") == before
    stage.cluster.kubectl("scale", "agd/one", "-n", stage.namespace, "--replicas=3")
    await stage.until(lambda: size(stage, "one") == 3, "the size that was written")
    stage.start()
    await stage.tick(3)
    assert size(stage, "one") == 3


@pytest.mark.full
async def test_repeatedly_applied_deployment_regains_its_pods_quickly(stage: Stage) -> None:
    def deploy(build: int, replicas: int | None) -> None:
        """Use client-side apply, with which a removed field gets the API server's default."""
        labels = {"app": "theirs"}
        spec: dict[str, Any] = {"selector": {"matchLabels": labels}} | ({"replicas": replicas} if replicas else {})
        spec["template"] = {"metadata": {"labels": labels, "annotations": {"build": str(build)}}, **TEMPLATE}
        body = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "theirs"}, "spec": spec}
        stage.cluster.kubectl("apply", "-n", stage.namespace, "-f", "-", input=json.dumps(body))

    deploy(1, 2)
    stage.apply(scaleTargetRef=THEIRS, tuning=TUNING)
    load(stage, 28.0)
    await stage.until(lambda: size(stage) >= 8, "pods for the load")
    for build, replicas in ((2, 2), (3, 2), (4, None)):
        await stage.tick(2)
        deploy(build, replicas)
        assert size(stage) == (replicas or 1)
        began = stage.now
        await stage.until(lambda: size(stage) >= 8, f"the pods back after build {build}")
        assert stage.now - began <= 60, "in the operator's simulated time"
    assert stage.condition("Conflict")["reason"] == "ForeignWriter"


async def test_old_version_scales_out_during_a_failed_rollout(stage: Stage) -> None:
    stage.foreign_deployment("theirs", replicas=3)
    stage.apply(scaleTargetRef=THEIRS, tuning=TUNING)
    load(stage, 6.0)
    await stage.until_rolled_out("theirs")
    (old,) = stage.get(REPLICA_SETS.path(stage.namespace))["items"]
    path = REPLICA_SETS.path(stage.namespace, old["metadata"]["name"])
    stage.cluster.kubelet.kill()  # from now on no pod becomes ready
    try:
        stage.cluster.kubectl("set", "image", "deployment/theirs", "agent=missing:1", "-n", stage.namespace)
        await stage.tick(60)  # longer than the timeout for starting pods
        assert stage.condition("Stalled")["reason"] == "PodsNotComing"
        before = stage.get(path)["spec"]["replicas"]
        load(stage, 28.0)
        await stage.until(lambda: size(stage) >= 8, "more pods")
        await stage.until(lambda: stage.get(path)["spec"]["replicas"] > before, "more pods of the version that works")
    finally:
        stage.cluster.kubelet.start()


async def test_paused_deployment_is_reported_and_may_scale_in(stage: Stage) -> None:
    stage.foreign_deployment("theirs", replicas=6)
    stage.apply(scaleTargetRef=THEIRS, tuning=TUNING, signals={"windowSeconds": 60})
    load(stage, 20.0)
    await stage.until_rolled_out("theirs")
    stage.cluster.kubectl("rollout", "pause", "deployment/theirs", "-n", stage.namespace)
    stage.cluster.kubectl("set", "image", "deployment/theirs", "agent=agent:2", "-n", stage.namespace)
    await stage.until(lambda: stage.condition("Reconciling").get("reason") == "Paused", "the pause in a condition")
    assert "kubectl rollout resume" in stage.condition("Reconciling")["message"]
    before = size(stage)
    load(stage, 0.5)
    stage.agents.in_flight = {pod["metadata"]["name"]: 0.0 for pod in stage.pods("app=theirs")}
    await stage.until(lambda: size(stage) < before, "fewer pods")


async def test_adopted_deployment_scaled_to_zero_stays_at_zero(stage: Stage) -> None:
    stage.foreign_deployment("theirs", replicas=3)
    stage.apply(scaleTargetRef=THEIRS, tuning=TUNING)
    await stage.until_rolled_out("theirs")
    stage.cluster.kubectl("scale", "deployment/theirs", "-n", stage.namespace, "--replicas=0")
    stage.start()  # it was scaled while the operator was down
    await stage.tick(4)
    assert size(stage) == 0
    condition = stage.condition("ScalingActive")
    assert (condition["status"], condition["reason"]) == ("False", "ScaledToZero")
    assert "Scale it to 1 or more" in condition["message"]
    stage.cluster.kubectl("scale", "deployment/theirs", "-n", stage.namespace, "--replicas=1")
    await stage.until(lambda: size(stage) >= 2, "the user's minimum")
    assert stage.conditions()["Conflict"] == "False"
