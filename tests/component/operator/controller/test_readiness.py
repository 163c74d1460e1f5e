"""What `kubectl get` and the Ready condition show while pods change."""

from __future__ import annotations

from agentscaler.core.estimators.startup import MIN_STRANDED_SECONDS
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, PODS
from harness.administrator import is_true
from harness.kubelet_status import STARTUP_ANNOTATION
from tests.support.controller.stage import TEMPLATE, Stage

MANUAL = {"replicas": {"mode": "Off"}}


async def test_pending_pods_are_shown_by_kubectl_get_and_in_a_condition(stage: Stage) -> None:
    stage.apply(replicas=2, tuning=MANUAL)
    await stage.settle()
    stage.apply(replicas=2, tuning=MANUAL, template={"spec": {**TEMPLATE["spec"], "nodeSelector": {"is": "nowhere"}}})
    await stage.until(lambda: stage.condition("Reconciling")["reason"] == "PodsPending", "the Pending pod")
    assert stage.condition("Stalled")["status"] == "False"
    stage.now += MIN_STRANDED_SECONDS
    await stage.until(lambda: stage.condition("Stalled")["reason"] == "PodsNotComing", "the end of the wait for a node")
    row = stage.cluster.kubectl("get", "agd", "--no-headers", "-o", "wide", "-n", stage.namespace).stdout.split()
    assert row[1:4] == ["True", "Available", "3"]
    assert " 2 PodsNotComing " in " ".join(row)
    assert "Unschedulable" in stage.condition("Stalled")["message"]


async def test_rollout_and_scale_in_keep_the_service_ready(stage: Stage) -> None:
    stage.apply(replicas=3, tuning=MANUAL)
    await stage.settle()
    ready = stage.condition("Ready")
    containers = [{**TEMPLATE["spec"]["containers"][0], "image": "agent:2"}]
    path = AGENT_DEPLOYMENTS.path(stage.namespace, "one")
    starts_slowly = {"annotations": {STARTUP_ANNOTATION: "1000000"}}
    stage.merge(path, {"spec": {"template": {"metadata": starts_slowly, "spec": {"containers": containers}}}})
    for _ in range(3):
        await stage.tick(2)  # The second pass sees the pod that is starting.
        (starting,) = (pod["metadata"]["name"] for pod in stage.pods() if not is_true(pod, "Ready"))
        stage.merge(PODS.path(stage.namespace, starting), {"metadata": {"annotations": {STARTUP_ANNOTATION: "0"}}})
    await stage.settle()
    stage.merge(path, {"spec": {"replicas": 1}})
    await stage.settle()
    assert [pod["spec"]["containers"][0]["image"] for pod in stage.pods()] == ["agent:2"]
    assert stage.condition("Ready")["lastTransitionTime"] == ready["lastTransitionTime"]
