"""A restore from a backup, which drops the status and all ownerReferences, leaves nothing unmanaged."""

from __future__ import annotations

from agentscaler.controller.apply.disruption_budget import UID_LABEL
from agentscaler.kube.client.paths import DEPLOYMENTS, POD_DISRUPTION_BUDGETS
from agentscaler.kube.manifests.standby import LABEL, standby_deployment
from agentscaler.kube.watch.store import project
from tests.support.controller.gated import with_a_port
from tests.support.controller.protection import eviction, with_budget
from tests.support.controller.stage import Stage


async def restored(stage: Stage, selected: str) -> str:
    """Create an awake service beside a standby without an owner, and return the standby's path."""
    stage.apply(template=with_a_port(), gate={}, tuning={"replicas": {"min": 0}})
    await stage.settle()
    record = project(stage.object())
    assert record.spec is not None
    assert record.spec.gate is not None
    standby = standby_deployment(record, record.spec.gate, stage.deployment()["spec"]["template"], "gate:1", "old")
    del standby["metadata"]["ownerReferences"]
    for labels in (standby["spec"]["selector"]["matchLabels"], standby["spec"]["template"]["metadata"]["labels"]):
        labels[LABEL] = selected
    stage.cluster.apply(standby)
    stage.start()
    return DEPLOYMENTS.path(stage.namespace, "one-standby")


async def test_restored_standby_is_taken_over_and_stopped(stage: Stage) -> None:
    path = await restored(stage, "one")
    await stage.until(lambda: stage.get(path)["spec"]["replicas"] == 0, "the end of the standby")
    assert [each["uid"] for each in stage.get(path)["metadata"]["ownerReferences"]] == [
        stage.object()["metadata"]["uid"]
    ]


async def test_deployment_with_another_selector_is_left_alone(stage: Stage) -> None:
    path = await restored(stage, "other")
    await stage.tick(8)
    assert (stage.get(path)["metadata"].get("ownerReferences"), stage.get(path)["spec"]["replicas"]) == (None, 1)


async def test_restored_disruption_budget_is_taken_over(stage: Stage) -> None:
    busy, _ = await with_budget(stage)
    (budget,) = stage.get(POD_DISRUPTION_BUDGETS.path(stage.namespace))["items"]
    path = POD_DISRUPTION_BUDGETS.path(stage.namespace, budget["metadata"]["name"])
    former_pods = {"matchExpressions": [{"key": UID_LABEL, "operator": "In", "values": ["former"]}]}
    stage.merge(path, {"metadata": {"ownerReferences": None}, "spec": {"selector": former_pods}})
    stage.start()
    await stage.until(lambda: eviction(stage, busy) == 429, "the protection of the current pod")
    metadata = stage.get(path)["metadata"]
    assert metadata["uid"] == budget["metadata"]["uid"]
    assert [each["uid"] for each in metadata["ownerReferences"]] == [stage.object()["metadata"]["uid"]]
