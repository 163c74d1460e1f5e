"""A Deployment, and an object that adopts it."""

from __future__ import annotations

from typing import Any

from agentscaler.kube.watch.store import AgentDeploymentRecord
from tests.support.api.corpus import TARGET
from tests.support.api.leaf_checks import record

AGENT = {
    "name": "agent",
    "image": "a:1",
    "ports": [{"name": "http", "containerPort": 8000, "protocol": "TCP"}],
    "readinessProbe": {"httpGet": {"path": "/health", "port": "http"}, "periodSeconds": 5},
    "livenessProbe": {"httpGet": {"path": "/health", "port": "http"}, "periodSeconds": 5},
}


def deployment(**pod: Any) -> dict[str, Any]:
    spec = {"containers": [{"name": "side", "image": "s:1"}, AGENT], **pod}
    metadata = {"uid": "d-1", "namespace": "default", "name": TARGET["name"], "resourceVersion": "1"}
    return {"metadata": metadata, "spec": {"template": {"spec": spec}}}


def adopting(**spec: Any) -> AgentDeploymentRecord:
    return record({"scaleTargetRef": TARGET, "gate": {}, "container": "agent", **spec})
