"""Other writers of the replica count: a competing HPA, a user, and an HPA that scales the AgentDeployment."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Any

from e2e.support.shell import type_in
from e2e.support.steps import change, condition, wait_pods
from e2e.support.targets import standing, wait, wait_decided
from e2e.support.together import side_by_side
from harness.kind import workload
from harness.kind.timeline import Timeline

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster


def hpa(name: str, kind: str, target: str, replicas: int, api_version: str) -> dict[str, Any]:
    """Return an HPA that needs no metrics while its target has fewer than ``replicas`` pods."""
    cpu = {"type": "Resource", "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 80}}}
    return {
        "apiVersion": "autoscaling/v2",
        "kind": "HorizontalPodAutoscaler",
        "metadata": {"name": name},
        "spec": {
            "scaleTargetRef": {"apiVersion": api_version, "kind": kind, "name": target},
            "minReplicas": replicas,
            "maxReplicas": replicas,
            "metrics": [cpu],
        },
    }


def sized(name: str, mode: str) -> dict[str, Any]:
    return workload.agent_deployment(name, standing(), tuning={"replicas": {"mode": mode, "min": 1, "max": 9}})


@side_by_side
def test_hpa_on_the_target_is_reported_and_not_overridden_until_it_is_deleted(
    cluster: KindCluster, namespace: str
) -> None:
    name = "contested"
    selector = f"agentscaler.dev/name={name}"

    def replicas_in_status() -> int | None:
        return cluster.agent_deployment(namespace, name).get("status", {}).get("replicas")

    cluster.apply(workload.in_namespace(namespace, sized(name, "Auto")))
    wait_pods(cluster, namespace, selector, 1)
    with Timeline(cluster, namespace, name) as seen:
        wait(lambda: seen.sizes, "the first replica count")
        for replicas in (3, 2, 3):
            cluster.apply(workload.in_namespace(namespace, hpa("rival", "Deployment", name, replicas, "apps/v1")))
            wait(lambda count=replicas: replicas_in_status() == count, f"the operator to see the HPA's {replicas} pods")

        def conflict() -> dict[str, Any]:
            found = condition(cluster, namespace, name, "Conflict")
            return found if found.get("status") == "True" else {}

        reported = wait(conflict, "Conflict")
        assert reported["reason"] == "ForeignAutoscaler"
        assert f"HorizontalPodAutoscaler {namespace}/rival" in reported["message"]
        wait_pods(cluster, namespace, selector, 3)

        change(cluster, namespace, name, {"tuning": {"replicas": {"min": 4}}})
        wait_decided(cluster, namespace, name)
        wait(lambda: seen.replicas == 3, "the HPA's replica count")
        assert seen.replicas_between(0, time.time()) == [1, 3, 2, 3]

        type_in(cluster, f"kubectl delete hpa rival --namespace {namespace}")
        wait_pods(cluster, namespace, selector, 4)
        wait(lambda: condition(cluster, namespace, name, "Conflict").get("status") == "False", "no conflict")
        wait(lambda: seen.replicas == 4, "the operator's replica count")
        assert seen.replicas_between(0, time.time()) == [1, 3, 2, 3, 4]


@side_by_side
def test_single_kubectl_scale_of_the_deployment_is_accepted(cluster: KindCluster, namespace: str) -> None:
    name = "scaled"
    cluster.apply(workload.in_namespace(namespace, sized(name, "Auto")))
    wait_pods(cluster, namespace, f"agentscaler.dev/name={name}", 1)
    with Timeline(cluster, namespace, name) as seen:
        wait(lambda: seen.sizes, "the first replica count")
        type_in(cluster, f"kubectl scale deployment/{name} --namespace {namespace} --replicas=4")
        wait_pods(cluster, namespace, f"agentscaler.dev/name={name}", 4)
        wait_decided(cluster, namespace, name)
        wait(lambda: seen.replicas == 4, "the user's replica count")
        assert seen.replicas_between(0, time.time()) == [1, 4]
    wait(lambda: cluster.agent_deployment(namespace, name)["status"]["settings"]["replicas"] == 4, "it in status")
    assert condition(cluster, namespace, name, "Conflict")["status"] == "False"


@side_by_side
def test_hpa_can_scale_the_agent_deployment_in_off_mode(cluster: KindCluster, namespace: str) -> None:
    name = "driven"
    driver = hpa("driver", "AgentDeployment", name, 3, "agentscaler.dev/v1alpha1")
    cluster.apply(workload.in_namespace(namespace, sized(name, "Off")))
    wait_pods(cluster, namespace, f"agentscaler.dev/name={name}", 1)
    cluster.apply(workload.in_namespace(namespace, driver))
    wait_pods(cluster, namespace, f"agentscaler.dev/name={name}", 3)
    assert cluster.agent_deployment(namespace, name)["spec"]["replicas"] == 3
    # Scale in too, by lowering the HPA's maximum.
    path = f"/apis/autoscaling/v2/namespaces/{namespace}/horizontalpodautoscalers/driver"
    bounds = {"spec": {"minReplicas": 2, "maxReplicas": 2}}
    assert cluster.request("PATCH", path, bounds, "application/merge-patch+json").ok
    wait_pods(cluster, namespace, f"agentscaler.dev/name={name}", 2)
    assert cluster.agent_deployment(namespace, name)["spec"]["replicas"] == 2
    wait_decided(cluster, namespace, name)
    assert condition(cluster, namespace, name, "Conflict")["status"] == "False"
    # The condition is False for one pass after a write conflict.
    wait(lambda: condition(cluster, namespace, name, "AbleToScale").get("status") == "True", "able to scale")
