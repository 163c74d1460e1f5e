"""A chart from `helm create` that runs the FastAPI agent."""

from __future__ import annotations

from harness.kind import workload
from harness.user_chart import NAME, Release

PODS = f"app.kubernetes.io/instance={NAME}"
PORT = 8000


def configure(release: Release, image: str) -> None:
    """Set the chart's values for the agent, and give its Service a numeric targetPort."""
    repository, _, tag = image.rpartition(":")
    probe = {"httpGet": {"path": "/health", "port": "http"}, "timeoutSeconds": 5}
    release.values = {
        "replicaCount": 2,
        "image": {"repository": repository, "tag": tag},
        "service": {"port": PORT},
        "podAnnotations": {"prometheus.io/scrape": "true"},
        "livenessProbe": {**probe, "failureThreshold": 30},
        "readinessProbe": {**probe, "periodSeconds": 1},
        "resources": {"requests": {"cpu": "20m", "memory": "64Mi"}, "limits": {"memory": "192Mi"}},
        "securityContext": workload.HARDENED,
    }
    release.edit("service.yaml", "targetPort: http", f"targetPort: {PORT}")
    # Without a gate or this hook, a terminating pod refuses the connections that are still routed to it.
    hook = '          lifecycle: {preStop: {exec: {command: [sleep, "5"]}}}\n'
    release.edit("deployment.yaml", "          ports:\n", f"{hook}          ports:\n")
