"""An unmodified agent behind the gate."""

from __future__ import annotations

from typing import Any

from e2e.support.steps import READY_SECONDS
from harness.kind import workload

PORT = 8000
RUN_SECONDS = 2.0
GATE = "agentscaler-gate"


def agent(image: str, **more: Any) -> dict[str, Any]:
    """Return a pod template without a hook, a metrics port or a settings file."""
    health = {"httpGet": {"path": "/health", "port": "http"}, "timeoutSeconds": 5}
    container = {
        **more,
        "name": "agent",
        "image": image,
        "env": [{"name": "RUN_SECONDS", "value": str(RUN_SECONDS)}],
        "ports": [{"name": "http", "containerPort": PORT}],
        # On a busy node, startup takes longer than the liveness probe allows.
        "startupProbe": {**health, "periodSeconds": 1, "failureThreshold": int(READY_SECONDS)},
        "readinessProbe": {**health, "periodSeconds": 1},
        "livenessProbe": {**health, "periodSeconds": 5},
        "resources": {"requests": {"cpu": "20m", "memory": "64Mi"}, "limits": {"memory": "192Mi"}},
        "securityContext": workload.HARDENED,
    }
    return {"spec": {"terminationGracePeriodSeconds": 60, "containers": [container]}}
