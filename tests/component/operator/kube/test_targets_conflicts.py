"""Conflicts with other controllers of a target."""

from __future__ import annotations

import time
from functools import partial
from typing import Any

import pytest

from agentscaler.api.conditions import Reason
from agentscaler.kube.manifests.owned_objects import SCALE_MANAGER
from agentscaler.kube.read.live_state import LiveState
from harness.process import WAIT_TIMEOUT_SECONDS, wait_until
from tests.support.kube.targets_stage import TEMPLATE, World, eventually


async def test_hpa_on_the_target_is_a_conflict_until_it_is_deleted(world: World) -> None:
    world.agent("one")
    await world.make("one")
    assert (await world.live())["one"].conflict is None
    path = f"/apis/autoscaling/v2/namespaces/{world.namespace}/horizontalpodautoscalers"

    def hpa(kind: str, version: str) -> dict[str, Any]:
        return {
            "apiVersion": "autoscaling/v2",
            "kind": "HorizontalPodAutoscaler",
            "metadata": {"name": "cpu"},
            "spec": {"maxReplicas": 3, "scaleTargetRef": {"apiVersion": version, "kind": kind, "name": "one"}},
        }

    await world.api.create(path, hpa("Deployment", "apps/v1"), field_manager="test")
    lives = await eventually(world.live, lambda seen: seen["one"].conflict is not None, "the conflict")
    conflict = lives["one"].conflict
    assert conflict is not None
    assert conflict.reason is Reason.FOREIGN_AUTOSCALER
    assert f"HorizontalPodAutoscaler {world.namespace}/cpu" in conflict.message
    assert lives["one"].target(restart_delivery=False).conflict
    for policy, conflicts in (("Disabled", False), ("Max", True)):
        behavior = {"scaleUp": {"selectPolicy": policy}, "scaleDown": {"selectPolicy": "Disabled"}}
        await world.api.patch(f"{path}/cpu", {"spec": {"behavior": behavior}}, field_manager="test")
        await eventually(world.live, partial(in_conflict, conflicts), f"the conflict state of an HPA with {policy}")
    await world.api.delete(f"{path}/cpu")
    await eventually(world.live, lambda seen: seen["one"].conflict is None, "the end of the conflict")

    await world.api.create(path, hpa("AgentDeployment", "agentscaler.dev/v1alpha1"), field_manager="test")
    lives = await eventually(
        world.live, lambda seen: seen["one"].conflict is not None, "the conflict on the AgentDeployment"
    )
    assert "tuning.replicas.mode" in str(lives["one"].conflict)
    world.agent("one", template=TEMPLATE, tuning={"replicas": {"mode": "Off"}})
    assert (await world.live())["one"].conflict is None, "an HPA may set spec.replicas if the mode is not Auto"


async def test_keda_scaled_object_on_the_target_is_a_conflict(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("agentscaler.kube.watch.reflector.NOT_INSTALLED_SECONDS", 0.2)
    world.agent("one")
    await world.make("one")
    assert (await world.live())["one"].conflict is None, "KEDA is installed after the operator has started"
    names = {"plural": "scaledobjects", "singular": "scaledobject", "kind": "ScaledObject"}
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    definition = {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "scaledobjects.keda.sh"},
        "spec": {
            "group": "keda.sh",
            "scope": "Namespaced",
            "names": names,
            "versions": [{"name": "v1alpha1", "served": True, "storage": True, "schema": schema}],
        },
    }
    world.cluster.install_crd(definition)
    crd = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/scaledobjects.keda.sh"
    path = f"/apis/keda.sh/v1alpha1/namespaces/{world.namespace}/scaledobjects"
    try:
        body = {
            "apiVersion": "keda.sh/v1alpha1",
            "kind": "ScaledObject",
            "metadata": {"name": "queue"},
            "spec": {"scaleTargetRef": {"name": "one"}},  # KEDA defaults to an apps/v1 Deployment
        }
        await world.api.create(path, body, field_manager="test")
        lives = await eventually(world.live, lambda seen: seen["one"].conflict is not None, "the conflict")
        conflict = lives["one"].conflict
        assert conflict is not None
        assert f"ScaledObject {world.namespace}/queue" in conflict.message
        world.restart()
        assert (await world.live())["one"].conflict == conflict, "the first read finds it, even without an HPA"
        for annotations, status, conflicts in (
            ({"paused": "true"}, {}, False),
            ({"paused": "false"}, {}, True),
            ({"paused": "true", "paused-replicas": "4"}, {}, True),  # KEDA has yet to scale to that count
            ({"paused": "false", "paused-replicas": "4"}, {"pausedReplicaCount": 4}, False),
        ):
            metadata = {"annotations": {f"autoscaling.keda.sh/{key}": value for key, value in annotations.items()}}
            await world.api.patch(f"{path}/queue", {"metadata": metadata, "status": status}, field_manager="test")
            await eventually(world.live, partial(in_conflict, conflicts), f"the conflict state for {annotations}")
    finally:
        world.cluster.request("DELETE", crd)
        wait_until(
            lambda: world.cluster.request("GET", path).status_code == 404,
            WAIT_TIMEOUT_SECONDS,
            "the removal of the kind",
        )


async def test_kind_that_is_not_installed_is_not_listed_again(world: World) -> None:
    world.agent("one")
    for _ in range(5):
        await world.live()
    assert world.api.requests["list", "scaledobjects.keda.sh"] == 1
    live = (await world.live())["one"]
    assert (live.conflict, live.unread, live.problems) == (None, "", ())


async def test_one_foreign_write_is_accepted_and_two_are_a_conflict(world: World) -> None:
    world.agent("one")
    await world.make("one")
    await eventually(world.live, lambda seen: seen["one"].workload is not None, "the Deployment")

    async def scaled(replicas: int) -> LiveState:
        world.cluster.kubectl("-n", world.namespace, "scale", "deployment/one", f"--replicas={replicas}")
        lives = await eventually(
            world.live,
            lambda seen: seen["one"].workload is not None and seen["one"].workload.replicas == replicas,
            f"{replicas} replicas",
        )
        live: LiveState = lives["one"]
        return live

    assert (await scaled(4)).conflict is None
    await world.scale("one", 2, SCALE_MANAGER)
    world.targets.scaled((await world.records())["one"].uid, 2)
    conflict = (await scaled(4)).conflict
    if conflict is None:  # the cache predates our write, when the count was also 4
        lives = await eventually(world.live, lambda seen: seen["one"].conflict is not None, "the conflict")
        conflict = lives["one"].conflict
    assert conflict is not None
    assert conflict.reason is Reason.FOREIGN_WRITER
    assert "kubectl" in conflict.message
    assert (await world.live(now=time.time() + 700))["one"].conflict is None, (
        "the conflict expires without further writes"
    )


def in_conflict(expected: bool, lives: dict[str, LiveState]) -> bool:
    return (lives["one"].conflict is not None) == expected


def has_replicas(replicas: int, lives: dict[str, LiveState]) -> bool:
    return lives["one"].target(restart_delivery=False).replicas == replicas


async def test_writes_of_the_operator_are_not_foreign(world: World) -> None:
    world.agent("one")
    record = await world.make("one")
    await eventually(world.live, lambda seen: seen["one"].workload is not None, "the Deployment")
    for replicas in (3, 1, 2):
        await world.scale("one", replicas, SCALE_MANAGER)
        world.targets.scaled(record.uid, replicas)
        lives = await eventually(world.live, partial(has_replicas, replicas), "the written replica count")
        assert lives["one"].conflict is None


async def test_newer_object_on_a_shared_target_has_the_conflict(world: World) -> None:
    world.agent("old")
    record = await world.make("old")
    wait_until(lambda: time.time() > int(record.created_at) + 2, WAIT_TIMEOUT_SECONDS, "a later creation time")
    world.agent("new", scaleTargetRef={"apiVersion": "apps/v1", "kind": "Deployment", "name": "old"})
    records = await world.records()
    lives = await world.targets.list([records["new"]], now=time.time())
    conflict = lives[records["new"].uid].conflict
    assert conflict is not None
    assert (conflict.reason, f"{world.namespace}/old" in conflict.message) == (Reason.TARGET_SHARED, True)
    assert (await world.live())["old"].conflict is None
    world.cluster.kubectl("-n", world.namespace, "delete", "agd/old", "--cascade=orphan")
    assert (await world.live())["new"].conflict is None
