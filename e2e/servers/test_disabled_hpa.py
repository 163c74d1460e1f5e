"""The real HPA controller, with metrics that call for another count, leaves the count alone once it is disabled."""

from __future__ import annotations

import json
import ssl
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from agentscaler.kube.client.paths import DEPLOYMENTS, HORIZONTAL_POD_AUTOSCALERS
from agentscaler_cli.workload import in_place
from agentscaler_cli.workload.model import HANDOVER_MANAGER
from harness.cluster import ControlPlane
from harness.process import wait_until
from tests.support.adopt.manifests import hpa
from tests.support.cli.invocation import invoke
from tests.support.inject.manifests import DEPLOYMENT

NAMESPACE = "default"
GROUP_VERSION = "external.metrics.k8s.io/v1beta1"
TARGET = {"type": "AverageValue", "averageValue": "1"}
METRIC = {"type": "External", "external": {"metric": {"name": "pods"}, "target": TARGET}}
WAIT_SECONDS = 120
TWO_SYNCS_SECONDS = 32


class Adapter(BaseHTTPRequestHandler):
    """Serves the external metrics API with one metric, whose value is the count that the HPA wants."""

    pods = 3

    def do_GET(self) -> None:
        now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        body = {"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": GROUP_VERSION, "resources": []}
        if "/namespaces/" in self.path:
            items = [{"metricName": "pods", "timestamp": now, "value": str(self.pods)}]
            body = {"kind": "ExternalMetricValueList", "apiVersion": GROUP_VERSION, "metadata": {}, "items": items}
        self.send_response(200 if GROUP_VERSION in self.path else 404)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_: object) -> None:
        pass


@contextmanager
def metrics_served(cluster: ControlPlane, directory: Path) -> Iterator[None]:
    command = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout key.pem -out cert.pem"
    subprocess.run(command.split(), cwd=directory, check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(directory / "cert.pem", directory / "key.pem")
    with ThreadingHTTPServer(("127.0.0.1", 0), Adapter) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        cluster.kubectl("create", "service", "externalname", "adapter", "--external-name=localhost")
        group, version = GROUP_VERSION.split("/")
        service = {"namespace": NAMESPACE, "name": "adapter", "port": server.server_port}
        spec = {"group": group, "version": version, "service": service, "insecureSkipTLSVerify": True}
        spec |= {"groupPriorityMinimum": 100, "versionPriority": 100}
        api = {"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService", "spec": spec}
        cluster.kubectl("create", "--filename=-", input=json.dumps(api | {"metadata": {"name": f"{version}.{group}"}}))
        try:
            yield
        finally:
            server.shutdown()


def test_disabled_hpa_enforces_only_its_bounds_and_scales_again_after_undo(tmp_path: Path) -> None:
    with ControlPlane() as cluster, metrics_served(cluster, tmp_path):
        path = HORIZONTAL_POD_AUTOSCALERS.path(NAMESPACE, "web-hpa")

        def wait_for(replicas: int) -> None:
            wait_until(lambda: count() == replicas, WAIT_SECONDS, f"{replicas} replicas")

        def count() -> int:
            return cluster.get(DEPLOYMENTS.path(NAMESPACE, "web"))["spec"]["replicas"]

        cluster.kubectl("create", "--filename=-", input=DEPLOYMENT)
        autoscaler = hpa(metrics=[METRIC], behavior={"scaleDown": {"stabilizationWindowSeconds": 0}})
        cluster.kubectl("create", "--filename=-", input=json.dumps(autoscaler))
        Adapter.pods = 5
        wait_for(5)

        options = ("--server-side", "--force-conflicts", f"--field-manager={HANDOVER_MANAGER}", "--filename=-")
        cluster.kubectl("apply", *options, input=json.dumps(in_place.disabled(cluster.get(path))))
        for pods, limit in ((8, "ScaleUpLimit"), (2, "ScaleDownLimit")):
            Adapter.pods = pods
            wait_until(lambda limit=limit: limit in json.dumps(cluster.get(path)["status"]), WAIT_SECONDS, limit)
            assert count() == 5
        cluster.kubectl("scale", "deployment/web", "--replicas=12")
        wait_for(9)
        time.sleep(TWO_SYNCS_SECONDS)
        assert count() == 9

        assert invoke(cluster, "handover", "web", "--undo").exit_code == 0
        wait_for(2)
