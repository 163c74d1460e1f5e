"""Manifests for scenarios: agents, their Service and the mock model provider."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from harness.kind.images import AGENT

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster

PORT = 8080
UPSTREAM = "model-provider"
PRE_STOP_SECONDS = 8
"""Time for kube-proxy to learn that a pod is terminating, even on a busy node."""
HARDENED = {
    "allowPrivilegeEscalation": False,
    "readOnlyRootFilesystem": True,
    "runAsNonRoot": True,
    "capabilities": {"drop": ["ALL"]},
    "seccompProfile": {"type": "RuntimeDefault"},
}


def agent_pod(
    *,
    time_scale: float = 0.1,
    memory_scale: float = 0.03,
    memory_limit: str = "320Mi",
    arguments: tuple[str, ...] = (),
    grace_seconds: int = 60,
) -> dict[str, Any]:
    """Return a pod template of the reference agent, for ``spec.template`` of an AgentDeployment.

    Args:
        time_scale: Factor on run times. At 0.1, runs take a tenth of their real duration.
        memory_scale: Factor on the memory per run.
        memory_limit: Memory limit of the container.
        arguments: Additional arguments for ``python -m e2e.agents.reference``.
        grace_seconds: The termination grace period.
    """
    scales = [f"--time-scale={time_scale:g}", f"--memory-scale={memory_scale:g}"]
    container = {
        "name": "agent",
        "image": AGENT,
        "args": ["--host=0.0.0.0", f"--port={PORT}", f"--upstream=http://{UPSTREAM}", *scales, *arguments],
        "ports": [{"name": "http", "containerPort": PORT}],
        "readinessProbe": {"httpGet": {"path": "/readyz", "port": "http"}, "periodSeconds": 1, "timeoutSeconds": 5},
        # A terminating pod receives requests until every kube-proxy has been updated.
        "lifecycle": {"preStop": {"sleep": {"seconds": PRE_STOP_SECONDS}}},
        "resources": {"requests": {"cpu": "20m", "memory": "64Mi"}, "limits": {"memory": memory_limit}},
        "securityContext": HARDENED,
    }
    return {"spec": {"terminationGracePeriodSeconds": grace_seconds, "containers": [container]}}


def agent_deployment(name: str, template: dict[str, Any], **spec: Any) -> dict[str, Any]:
    """Return an AgentDeployment with a 5 s interval and a 60 s signal window, unless ``spec`` overrides them."""
    tuning = {"intervalSeconds": 5, **spec.pop("tuning", {})}
    full_spec = {"template": template, "signals": {"windowSeconds": 60}, "tuning": tuning, **spec}
    return {
        "apiVersion": "agentscaler.dev/v1alpha1",
        "kind": "AgentDeployment",
        "metadata": {"name": name},
        "spec": full_spec,
    }


def service(name: str, selector: dict[str, str] | None = None) -> dict[str, Any]:
    """Return a Service on port 80 for the pods of the AgentDeployment with this name, or for a selector."""
    ports = [{"name": "http", "port": 80, "targetPort": PORT}]
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": name},
        "spec": {"selector": selector or {"agentscaler.dev/name": name}, "ports": ports},
    }


def upstream(time_scale: float = 0.1, answer_seconds: float = 1.0, token_seconds: float = 0.0) -> list[dict[str, Any]]:
    """Return a Deployment with one pod and a Service for the mock model provider.

    Args:
        time_scale: Factor on the provider's own delays.
        answer_seconds: Duration of a chat completion.
        token_seconds: An additional pause after each of the ten events of a streamed chat completion.
    """
    labels = {"app": UPSTREAM}
    container = {
        "name": "provider",
        "image": AGENT,
        "command": ["python", "-m", "e2e.agents.upstream"],
        "args": [
            *("--host=0.0.0.0", f"--port={PORT}", f"--time-scale={time_scale:g}"),
            f"--answer-seconds={answer_seconds / time_scale:g}",
            f"--token-seconds={token_seconds / time_scale:g}",
        ],
        "ports": [{"name": "provider", "containerPort": PORT}],
        "readinessProbe": {"httpGet": {"path": "/mode", "port": "provider"}, "periodSeconds": 1, "timeoutSeconds": 5},
        "resources": {"requests": {"cpu": "10m", "memory": "48Mi"}, "limits": {"memory": "192Mi"}},
        "securityContext": HARDENED,
    }
    deployment = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": UPSTREAM},
        "spec": {
            "selector": {"matchLabels": labels},
            "template": {
                "metadata": {"labels": labels},
                "spec": {"terminationGracePeriodSeconds": 2, "containers": [container]},
            },
        },
    }
    return [deployment, service(UPSTREAM, labels)]


def in_namespace(namespace: str, *manifests: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the manifests with this namespace, for ``KindCluster.apply``."""
    return [{**each, "metadata": {**each["metadata"], "namespace": namespace}} for each in manifests]


def set_mode(cluster: KindCluster, namespace: str, mode: str, **numbers: float) -> None:
    """Set the failure mode of the model provider. See ``e2e.agents.upstream.Mode``."""
    body = {"mode": mode, **numbers}
    cluster.http(namespace, f"services/{UPSTREAM}:http", "mode", method="PUT", body=body).raise_for_status()


def upstream_stats(cluster: KindCluster, namespace: str) -> dict[str, Any]:
    """Return the model provider's statistics: calls, failed, in_flight, by_mode and failed_by_kind."""
    response = cluster.http(namespace, f"services/{UPSTREAM}:http", "stats")
    response.raise_for_status()
    found: dict[str, Any] = response.json()
    return found
