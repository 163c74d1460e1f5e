"""Manifests of workloads other than Deployments."""

from __future__ import annotations

from typing import Any

from agentscaler.kube.client.paths import Resource
from harness.cluster import ControlPlane

Json = dict[str, Any]

STATEFUL_SETS = Resource("apps", "v1", "statefulsets")
AGENT = {"name": "agent", "image": "agent:1", "resources": {"limits": {"memory": "1Gi"}}}
POD = {
    "containers": [{**AGENT, "volumeMounts": [{"name": "settings", "mountPath": "/etc/agentscaler"}]}],
    "volumes": [{"name": "settings", "configMap": {"name": "one-settings", "optional": True}}],
}


def built_in(kind: str, namespace: str, name: str, replicas: int, **spec: Any) -> Json:
    """Return a Deployment, ReplicaSet or StatefulSet. Workloads with the same name have the same selector."""
    labels = {"app": name[:63]}
    template = {"metadata": {"labels": labels}, "spec": POD}
    return {
        "apiVersion": "apps/v1",
        "kind": kind,
        "metadata": {"name": name, "namespace": namespace},
        "spec": {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template, **spec},
    }


class Pools:
    """A custom resource with a scale subresource at unusual paths. The test acts as its controller.

    Each namespace gets its own API group, because the control plane is shared.
    """

    def __init__(self, cluster: ControlPlane, namespace: str) -> None:
        self._cluster, self._namespace = cluster, namespace
        self.resource = Resource(f"{namespace}.example.com", "v1", "pools")
        self.reference = {"apiVersion": f"{self.resource.group}/v1", "kind": "Pool", "name": "web"}
        self.path = self.resource.path(namespace, "web")

    def install(self) -> None:
        name = f"pools.{self.resource.group}"
        paths = {"specReplicasPath": ".spec.size", "statusReplicasPath": ".status.size"}
        version = {
            "name": "v1",
            "served": True,
            "storage": True,
            "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}},
            "subresources": {"scale": {**paths, "labelSelectorPath": ".status.members"}},
        }
        names = {"kind": "Pool", "plural": "pools"}
        self._cluster.install_crd(
            {
                "apiVersion": "apiextensions.k8s.io/v1",
                "kind": "CustomResourceDefinition",
                "metadata": {"name": name},
                "spec": {"group": self.resource.group, "scope": "Namespaced", "names": names, "versions": [version]},
            }
        )

    def apply(self, size: int | None, selector: str = "app=web") -> None:
        spec = {} if size is None else {"size": size}
        kind = {key: self.reference[key] for key in ("apiVersion", "kind")}
        metadata = {"name": "web", "namespace": self._namespace}
        self._cluster.apply({**kind, "metadata": metadata, "spec": spec, "status": {"members": selector}})

    def add_pods(self, *names: str) -> None:
        for name in names:
            metadata = {"name": name, "namespace": self._namespace, "labels": {"app": "web"}}
            self._cluster.apply({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": POD})

    @property
    def size(self) -> int:
        return int(self._cluster.get(self.path)["spec"]["size"])
