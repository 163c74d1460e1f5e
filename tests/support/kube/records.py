"""An AgentDeployment as the operator holds it."""

from __future__ import annotations

from typing import Any

from agentscaler.kube.watch.store import AgentDeploymentRecord, project

TEMPLATE: dict[str, Any] = {
    "metadata": {"labels": {"app": "mine"}, "annotations": {"a": "b"}},
    "spec": {"containers": [{"name": "side", "image": "s:1"}, {"name": "agent", "image": "a:1"}]},
}


def record(template: dict[str, Any] = TEMPLATE, **spec: Any) -> AgentDeploymentRecord:
    return project(
        {
            "metadata": {"uid": "u1", "namespace": "ns", "name": "one", "generation": 3, "resourceVersion": "5"},
            "spec": {"template": template, **spec},
        }
    )
