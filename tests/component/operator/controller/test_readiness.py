"""What `kubectl get` and the Ready condition show while pods change."""

from __future__ import annotations

from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS
from tests.support.controller.stage import TEMPLATE, Stage

MANUAL = {"replicas": {"mode": "Off"}}


async def test_pending_pods_are_shown_by_kubectl_get_and_in_a_condition(stage: Stage) -> None:
    stage.apply(replicas=2, tuning=MANUAL)
    await stage.settle()
    stage.apply(replicas=2, tuning=MANUAL, template={"spec": {**TEMPLATE["spec"], "nodeSelector": {"is": "nowhere"}}})

    def row() -> list[str]:
        return stage.cluster.kubectl("get", "agd", "--no-headers", "-n", stage.namespace).stdout.split()[1:6]

    await stage.until(lambda: row() == ["True", "Available", "3", "2", "PodsNotComing"], "the Pending pod")
    assert "Unschedulable" in stage.condition("Stalled")["message"]


async def test_rollout_and_scale_in_keep_the_service_ready(stage: Stage) -> None:
    stage.apply(replicas=3, tuning=MANUAL)
    await stage.settle()
    ready = stage.condition("Ready")
    containers = [{**TEMPLATE["spec"]["containers"][0], "image": "agent:2"}]
    starts_slowly = {"annotations": {"agentscaler.dev/start-up-seconds": "1"}}
    for change in ({"template": {"metadata": starts_slowly, "spec": {"containers": containers}}}, {"replicas": 1}):
        stage.merge(AGENT_DEPLOYMENTS.path(stage.namespace, "one"), {"spec": change})
        await stage.settle()
    assert [pod["spec"]["containers"][0]["image"] for pod in stage.pods()] == ["agent:2"]
    assert stage.condition("Ready")["lastTransitionTime"] == ready["lastTransitionTime"]
