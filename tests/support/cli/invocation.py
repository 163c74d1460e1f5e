"""The command line, run against a real API server."""

from __future__ import annotations

from typer.testing import CliRunner, Result

from agentscaler_cli.commands import app
from harness.cluster import ControlPlane

PATH = "/apis/agentscaler.dev/v1alpha1/namespaces/{}/agentdeployments"


def invoke(cluster: ControlPlane, *arguments: str) -> Result:
    return CliRunner().invoke(app, [*arguments, "--kubeconfig", str(cluster.kubeconfig)])


def create(cluster: ControlPlane, namespace: str, name: str) -> None:
    body = {
        "apiVersion": "agentscaler.dev/v1alpha1",
        "kind": "AgentDeployment",
        "metadata": {"name": name},
        "spec": {"template": {"spec": {"containers": [{"name": "agent", "image": "example.com/agent:1"}]}}},
    }
    cluster.request("POST", PATH.format(namespace), body).raise_for_status()
