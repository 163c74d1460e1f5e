"""Decision records are read through a real API server and a port-forward, with kwok as the kubelet."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread
from typing import Any

import pytest
import yaml

from agentscaler_cli.access.cluster import Cluster
from agentscaler_cli.access.operator_records import records
from harness import tools
from harness.cluster import ControlPlane
from harness.process import WAIT_TIMEOUT_SECONDS, Process, free_port, serves, wait_until

RECORD = {"decision": {"current": 1, "settings": 2}}
UNUSED_STAGE = {
    "apiVersion": "kwok.x-k8s.io/v1alpha1",
    "kind": "Stage",
    "metadata": {"name": "unused"},
    "spec": {
        "resourceRef": {"apiGroup": "v1", "kind": "Node"},
        "selector": {"matchLabels": {"no": "node"}},
        "next": {},
    },
}
"""kwok does not start without a stage, but this test uses only its port forwarding."""


class Operator(BaseHTTPRequestHandler):
    """A fake of the operator's /records endpoint."""

    def do_GET(self) -> None:
        body = json.dumps({"records": [RECORD], "asked": self.path}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        """Suppress the access log."""


@contextmanager
def operator() -> Iterator[int]:
    with HTTPServer(("127.0.0.1", 0), Operator) as server:
        thread = Thread(target=server.serve_forever)
        thread.start()
        try:
            yield server.server_port
        finally:
            server.shutdown()
            thread.join()


@contextmanager
def kubelet(cluster: ControlPlane, directory: Path, namespace: str, pod: str, target: int) -> Iterator[None]:
    """Run a kubelet on a new node that forwards port 8080 of the pod to a loopback port."""
    port, name = free_port(), f"edge-{namespace}"
    cluster.request(
        "POST", "/api/v1/nodes", {"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}}
    ).raise_for_status()
    forward = {
        "apiVersion": "kwok.x-k8s.io/v1alpha1",
        "kind": "PortForward",
        "metadata": {"name": pod, "namespace": namespace},
        "spec": {"forwards": [{"ports": [8080], "target": {"address": "127.0.0.1", "port": target}}]},
    }
    config = directory / "kwok.yaml"
    config.write_text(yaml.safe_dump_all([UNUSED_STAGE, forward]))
    process = Process(
        [
            tools.ensure("kwok")["kwok"],
            f"--kubeconfig={cluster.kubeconfig}",
            f"--config={config}",
            f"--manage-single-node={name}",
            f"--server-address=127.0.0.1:{port}",
            "--node-ip=127.0.0.1",
            f"--node-port={port}",
            f"--tls-cert-file={cluster.ca}",
            f"--tls-private-key-file={cluster.ca.with_suffix('.key')}",
            "--node-lease-duration-seconds=0",
        ],
        directory / "kwok.log",
    )
    process.start()
    status = {
        "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": port}},
    }
    try:
        running = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
        for path, new in ((f"nodes/{name}", status), (f"namespaces/{namespace}/pods/{pod}", running)):
            patched = cluster.request(
                "PATCH", f"/api/v1/{path}/status", {"status": new}, "application/merge-patch+json"
            )
            patched.raise_for_status()
        process.wait_for(lambda: serves(f"http://127.0.0.1:{port}/healthz"), WAIT_TIMEOUT_SECONDS, "kwok")
        yield
    finally:
        process.kill()
        cluster.request("DELETE", f"/api/v1/nodes/{name}")


@pytest.mark.full
def test_records_are_read_through_the_kubelet(cluster: ControlPlane, namespace: str, tmp_path: Path) -> None:
    labels = {"app": "operator"}
    container = {"name": "operator", "image": "operator:1", "ports": [{"name": "http", "containerPort": 8080}]}
    cluster.apply(
        [
            {
                "apiVersion": "v1",
                "kind": "Service",
                "metadata": {"name": "agentscaler", "namespace": namespace},
                "spec": {"selector": labels, "ports": [{"name": "http", "port": 8080, "targetPort": "http"}]},
            },
            {
                "apiVersion": "v1",
                "kind": "Pod",
                "metadata": {"name": "operator", "namespace": namespace, "labels": labels},
                "spec": {"nodeName": f"edge-{namespace}", "containers": [container]},
            },
        ]
    )
    with operator() as target, kubelet(cluster, tmp_path, namespace, "operator", target):

        def ask() -> Any:
            # The Service has no endpoints here, so the API server's proxy cannot reach the pod.
            with Cluster(str(cluster.kubeconfig)) as connected:
                found = records(connected, "agents", "one", url=None, service=f"{namespace}/agentscaler:http")
            problems.append(found.problem)
            return found.newest

        problems: list[str] = []
        try:
            assert wait_until(ask, WAIT_TIMEOUT_SECONDS, "a record") == RECORD
        finally:
            print(problems[-1:])
