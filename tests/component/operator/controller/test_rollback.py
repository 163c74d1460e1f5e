"""`kubectl rollout undo` on a managed Deployment."""

from __future__ import annotations

from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, DEPLOYMENTS
from agentscaler.kube.manifests.owned_objects import RELEASE


def running(stage):
    (agent,) = stage.deployment()["spec"]["template"]["spec"]["containers"]
    return agent["image"], {each["name"] for each in agent.get("env", ())}


async def release(stage, image, *variables, **spec):
    env = [{"name": name, "value": "1"} for name in variables]
    stage.apply(template={"spec": {"containers": [{"name": "agent", "image": image, "env": env}]}}, **spec)
    await stage.tick(2)
    await stage.until_rolled_out()


async def undo(stage):
    stage.cluster.kubectl("rollout", "undo", "deployment/one", "-n", stage.namespace)
    await stage.until(lambda: stage.condition("Stalled")["reason"] == "RolledBack", "the report of the rollback")
    assert "RolledBack" in dict(stage.events())


async def test_undo_is_kept_until_the_next_release_and_leaves_nothing_behind(stage):
    await release(stage, "agent:1", "OLD", "REUSED")
    stage.cluster.kubectl("set", "env", "deployment/one", "-n", stage.namespace, "THEIRS=1")
    await stage.until_rolled_out()
    await release(stage, "agent:2")
    await undo(stage)

    stage.start()
    await release(stage, "agent:2", tuning={"replicas": {"min": 2}})
    await stage.until(lambda: stage.deployment()["spec"]["replicas"] == 2, "a scale-out")
    assert running(stage) == ("agent:1", {"OLD", "REUSED", "THEIRS"})

    await release(stage, "agent:2", gate={"port": 8000})
    assert running(stage)[0] == "agent:1"

    await release(stage, "agent:3", "REUSED")
    assert running(stage) == ("agent:3", {"REUSED", "THEIRS"})
    await release(stage, "agent:4")
    assert running(stage) == ("agent:4", {"THEIRS"})
    assert "Restored" not in dict(stage.events())


async def test_deployment_of_an_older_operator_is_rolled_back_and_its_spec_reverted_without_a_rollout(stage):
    await release(stage, "agent:1", "OLD")
    await release(stage, "agent:2")
    generation = stage.deployment()["metadata"]["generation"]
    stage.merge(DEPLOYMENTS.path(stage.namespace, "one"), {"metadata": {"labels": {RELEASE: None}}})
    await stage.until(lambda: RELEASE in stage.deployment()["metadata"]["labels"], "the label")
    assert stage.deployment()["metadata"]["generation"] == generation
    failed = stage.condition("Stalled") | {"status": "True", "reason": "PodsNotComing"}
    stage.merge(AGENT_DEPLOYMENTS.path(stage.namespace, "one", "status"), {"status": {"conditions": [failed]}})
    await undo(stage)
    template = stage.deployment()["spec"]["template"]
    await release(stage, "agent:1", "OLD")
    assert stage.deployment()["spec"]["template"] == template
    assert stage.condition("Stalled")["reason"] != "RolledBack"


async def test_undo_is_kept_after_a_reverted_attempt_to_set_the_previous_image(stage):
    await release(stage, "agent:1")
    await release(stage, "agent:2")
    stage.cluster.kubectl("set", "image", "deployment/one", "-n", stage.namespace, "agent=agent:1")
    stage.cluster.kubectl("rollout", "status", "deployment/one", "-n", stage.namespace)
    await stage.until(lambda: running(stage)[0] == "agent:2", "the revert")
    await stage.until_rolled_out()
    await undo(stage)
    assert running(stage)[0] == "agent:1"
    await release(stage, "agent:3")
    assert (running(stage)[0], stage.condition("Stalled")["status"]) == ("agent:3", "False")
