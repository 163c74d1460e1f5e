"""Applying decisions to a real API server: workloads, settings, replicas and status."""

from __future__ import annotations

import json

from agentscaler.api.status import AgentDeploymentStatus
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, CONFIG_MAPS, DEPLOYMENTS
from harness.process import WAIT_TIMEOUT_SECONDS, wait_until
from tests.support.controller.stage import AT_LEAST_TWO, TEMPLATE, Stage


async def test_deployment_is_created_with_initial_replicas_and_settings(stage: Stage) -> None:
    stage.apply(tuning=AT_LEAST_TWO)
    await stage.tick()
    made = stage.deployment()
    assert made["spec"]["replicas"] == 2
    assert made["metadata"]["generation"] == 1, "created in its final form with one write"
    pod = made["spec"]["template"]["spec"]
    assert pod["volumes"][0]["configMap"]["name"] == "one-settings"
    assert pod["volumes"][0]["configMap"]["optional"] is True
    assert pod["containers"][0]["volumeMounts"] == [{"name": "agentscaler-settings", "mountPath": "/etc/agentscaler"}]
    assert stage.tuning()["generation"] == 1
    await stage.settle()
    status = stage.status()
    assert status["readyReplicas"] == 2
    assert status["appliedGeneration"] == stage.tuning()["generation"]
    assert status["settings"]["workers"] == stage.tuning()["workers"]["maxConcurrent"]
    AgentDeploymentStatus.model_validate_json(json.dumps(status))


async def test_template_change_keeps_the_replica_count(stage: Stage) -> None:
    stage.apply(tuning={"replicas": {"min": 17, "max": 20}})
    await stage.tick()
    # The replica count is unchanged since the creation, so it is still owned by the manager that applied it.
    changed = {"spec": {"containers": [{**TEMPLATE["spec"]["containers"][0], "image": "agent:2"}]}}
    stage.apply(template=changed, tuning={"replicas": {"min": 17, "max": 20}})
    await stage.until(
        lambda: stage.deployment()["spec"]["template"]["spec"]["containers"][0]["image"] == "agent:2",
        "the new template",
    )
    made = stage.deployment()
    assert made["spec"]["replicas"] == 17


async def test_fields_removed_from_the_template_are_removed(stage: Stage) -> None:
    container = TEMPLATE["spec"]["containers"][0]
    env = [{"name": "A", "value": "1"}, {"name": "B", "value": "2"}]
    stage.apply(template={"spec": {"containers": [{**container, "env": env}]}})
    await stage.settle()
    stage.apply(template={"spec": {"containers": [{**container, "env": env[:1]}]}})
    await stage.tick(2)
    assert stage.deployment()["spec"]["template"]["spec"]["containers"][0]["env"] == env[:1]


async def test_manually_edited_template_is_restored_once(stage: Stage) -> None:
    stage.apply()
    await stage.settle()
    path = DEPLOYMENTS.path(stage.namespace, "one")
    stage.cluster.request(
        "PATCH",
        path,
        {"spec": {"template": {"spec": {"containers": [{"name": "agent", "image": "evil:1"}]}}}},
        content_type="application/strategic-merge-patch+json",
    ).raise_for_status()
    stage.now += 60
    await stage.until(
        lambda: stage.deployment()["spec"]["template"]["spec"]["containers"][0]["image"] == "agent:1",
        "the restored image",
    )
    await stage.settle()
    assert dict(stage.events())["Restored"].endswith("Reverted fields: spec.template.spec.containers[agent].image.")
    await stage.until_rolled_out()
    await stage.settle()
    await stage.tick(2)
    before = stage.writes()
    await stage.tick(5)
    assert stage.writes() == before


async def test_kubectl_rollout_restart_is_not_reverted(stage: Stage) -> None:
    stage.apply()
    await stage.settle()
    stage.cluster.kubectl("rollout", "restart", "deployment/one", "-n", stage.namespace)
    stage.now += 60
    await stage.settle()
    await stage.tick(3)
    annotations = stage.deployment()["spec"]["template"]["metadata"]["annotations"]
    assert "kubectl.kubernetes.io/restartedAt" in annotations


async def test_deleted_deployment_is_recreated_with_its_replica_count(stage: Stage) -> None:
    stage.apply(tuning={"replicas": {"min": 1, "max": 20}})
    await stage.settle()
    stage.cluster.kubectl("scale", "agd/one", "-n", stage.namespace, "--replicas=5")
    await stage.until(lambda: stage.deployment()["spec"]["replicas"] == 5, "five replicas")
    stage.cluster.request("DELETE", DEPLOYMENTS.path(stage.namespace, "one")).raise_for_status()
    stage.now += 20
    path = DEPLOYMENTS.path(stage.namespace, "one")
    await stage.until(
        lambda: (found := stage.find(path)) and "deletionTimestamp" not in found["metadata"], "its recreation"
    )
    assert stage.deployment()["spec"]["replicas"] == 5


async def test_removed_managed_by_label_is_restored_on_the_deployment(stage: Stage) -> None:
    stage.apply()
    await stage.settle()
    path = DEPLOYMENTS.path(stage.namespace, "one")
    stage.merge(path, {"metadata": {"labels": {"app.kubernetes.io/managed-by": None}}})
    stage.now += 20
    await stage.until(
        lambda: (stage.deployment()["metadata"].get("labels") or {}).get("app.kubernetes.io/managed-by"), "the label"
    )
    await stage.settle()


async def test_owned_objects_are_garbage_collected(stage: Stage) -> None:
    stage.apply()
    await stage.settle()
    stage.cluster.request("DELETE", AGENT_DEPLOYMENTS.path(stage.namespace, "one")).raise_for_status()
    paths = (DEPLOYMENTS.path(stage.namespace, "one"), CONFIG_MAPS.path(stage.namespace, "one-settings"))
    # The garbage collector discovers new kinds every 30 s.
    wait_until(lambda: not any(map(stage.find, paths)), 2 * WAIT_TIMEOUT_SECONDS, "garbage collection")
