"""A gated StatefulSet keeps its highest ordinal, and protects it from node autoscalers, until a long run has ended."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any

import requests
import yaml

from e2e.support.command_line import agentscaler
from e2e.support.gated import SMALL_GATE
from e2e.support.steps import change, condition, wait_pods
from e2e.support.targets import wait
from e2e.support.together import long_side_by_side
from harness.kind import workload

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster

RUN_SECONDS = 110
"""Longer than the metrics window of 60 s, before which nothing is removed, and than the grace period."""
LABELS = {"app": "web"}
MARK = "karpenter.sh/do-not-disrupt"


def manifests(image: str) -> list[dict[str, Any]]:
    container = {
        "name": "agent",
        "image": image,
        "env": [{"name": "RUN_SECONDS", "value": str(RUN_SECONDS)}],
        "ports": [{"name": "http", "containerPort": 8000}],
        "readinessProbe": {"httpGet": {"path": "/health", "port": "http"}, "periodSeconds": 1, "timeoutSeconds": 5},
        "resources": {"requests": {"cpu": "20m", "memory": "64Mi"}, "limits": {"memory": "192Mi"}},
        "securityContext": workload.HARDENED,
    }
    template = {
        "metadata": {"labels": LABELS, "annotations": {"prometheus.io/scrape": "true"}},
        "spec": {"terminationGracePeriodSeconds": 15, "containers": [container]},
    }
    stateful_set = {"selector": {"matchLabels": LABELS}, "template": template, "podManagementPolicy": "Parallel"}
    replicas = {"min": 2, "max": 2, "behavior": {"scaleDown": {"stabilizationWindowSeconds": 0}}}
    spec = {
        "scaleTargetRef": {"kind": "StatefulSet", "name": "web"},
        "gate": SMALL_GATE,
        "disruptionProtection": {},
        "signals": {"windowSeconds": 60},
        "tuning": {"intervalSeconds": 5, "replicas": replicas},
    }
    metadata = {"name": "web"}
    return [
        {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": metadata, "spec": stateful_set},
        {"apiVersion": "agentscaler.dev/v1alpha1", "kind": "AgentDeployment", "metadata": metadata, "spec": spec},
    ]


@long_side_by_side
def test_stateful_set_shrinks_after_the_run_of_its_highest_ordinal(cluster: KindCluster, namespace: str) -> None:
    text = "\n---\n".join(map(json.dumps, workload.in_namespace(namespace, *manifests(cluster.images.fastapi))))
    cluster.apply(list(yaml.safe_load_all(agentscaler("inject", f"--image={cluster.images.operator}", text=text))))
    wait_pods(cluster, namespace, "app=web", 2)

    def pods() -> dict[str, dict[str, Any]]:
        return {pod["metadata"]["name"]: pod for pod in cluster.pods(namespace, "app=web")}

    def marked() -> list[str]:
        return [name for name, pod in pods().items() if MARK in pod["metadata"]["annotations"]]

    (agent,) = pods()["web-1"]["spec"]["containers"]
    port = next(each["containerPort"] for each in agent["ports"] if each["name"] == "http")  # now the gate's
    with cluster.port_forward(namespace, "pod/web-1", port) as url, ThreadPoolExecutor(1) as thread:
        run = thread.submit(requests.post, f"{url}/run", json={}, timeout=2 * RUN_SECONDS)
        assert wait(marked, "a protected pod") == ["web-1"]
        change(cluster, namespace, "web", {"tuning": {"replicas": {"min": 1}}})
        wait(lambda: condition(cluster, namespace, "web", "AbleToScale").get("reason") == "Draining", "the constraint")
        explained = agentscaler("explain", "web", f"--namespace={namespace}", f"--kubeconfig={cluster.kubeconfig}")
        print(explained)
        assert "busy-ordinal" in explained
        assert condition(cluster, namespace, "web", "Ready")["status"] == "True"
        assert run.result().status_code == 200
    wait(lambda: list(pods()) == ["web-0"], "the scale-in")
    assert marked() == []
