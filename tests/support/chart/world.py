"""Helpers that inspect what the chart installs, and an older version of its CRD."""

from __future__ import annotations

from agentscaler.api import crd
from agentscaler.kube.client.paths import CONFIG_MAPS, DEPLOYMENTS
from harness.cluster import ControlPlane
from tests.support.chart.helm import RELEASE, Json

CRD = f"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{crd.NAME}"
MADE = "serviceaccounts,configmaps,roles,rolebindings,services,deployments,secrets"


def made_in(cluster: ControlPlane, namespace: str) -> list[str]:
    """List the objects that a release could have left in a namespace."""
    names = cluster.kubectl("get", MADE, "--namespace", namespace, "--output=name").stdout.split()
    return [name for name in names if name not in {"serviceaccount/default", "configmap/kube-root-ca.crt"}]


def agent(namespace: str) -> Json:
    container = {"name": "agent", "image": "agent:1"}
    return {
        "apiVersion": crd.API_VERSION,
        "kind": crd.KIND,
        "metadata": {"name": "researcher", "namespace": namespace},
        "spec": {"template": {"spec": {"containers": [container]}}},
    }


def older() -> Json:
    """Return the CRD of a version without `spec.paused` and without the cache TTL in the status."""
    manifest = crd.render()
    parts = manifest["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]
    del parts["spec"]["properties"]["paused"]
    del parts["status"]["properties"]["settings"]["properties"]["cache"]["properties"]["ttlSeconds"]
    return manifest


def knows_paused(cluster: ControlPlane) -> bool:
    schema = cluster.get(CRD)["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    return "paused" in schema["properties"]["spec"]["properties"]


def config(cluster: ControlPlane, namespace: str) -> str:
    data = cluster.get(CONFIG_MAPS.path(namespace, RELEASE))["data"]
    return str(data["operator.yaml"])


def restarts(cluster: ControlPlane, namespace: str) -> int:
    """Count the rollouts of the operator after its installation."""
    annotations = cluster.get(DEPLOYMENTS.path(namespace, RELEASE))["metadata"]["annotations"]
    return int(annotations["deployment.kubernetes.io/revision"]) - 1
