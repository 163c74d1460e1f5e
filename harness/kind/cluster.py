"""A kind cluster with this repository's images and a Prometheus, and the operations that scenarios need."""

from __future__ import annotations

import base64
import itertools
import os
import re
import subprocess
import time
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import requests
import yaml

from harness import tools
from harness.administrator import Administrator, checked, is_true
from harness.kind import images
from harness.kind.engine import Engine, Registry, run
from harness.kind.stages import stage
from harness.process import Process, free_port, wait_until

if TYPE_CHECKING:
    from collections.abc import Iterator

NETWORK = "agentscaler"
PROMETHEUS = Path(__file__).with_name("prometheus.yaml")
PROMETHEUS_URL = "http://prometheus.monitoring:9090"
SCRAPE_TIMEOUT_SECONDS = 10
"""The default of Prometheus. A shorter scrape interval lowers it."""
READY_SECONDS = 300.0
NAME_LABEL = "agentscaler.dev/name"
ATTEMPTS = 4
RETRY_SECONDS = 1.0
_TRANSIENT = re.compile(
    "connection re(fused|set)|was refused|TLS handshake timeout|i/o timeout|EOF|etcdserver|connection lost"
    "|unable to handle the request"
)


class KindCluster(Administrator):
    """A running cluster, created by ``harness.kind.lifecycle``.

    Attributes:
        name: Name of the kind cluster.
        engine: The engine that runs its node.
        registry: The source of third-party images.
        images: The images that were built and loaded.
        node: Name of the node's container.
        worker: Name of the second node, if the cluster was created with one.
    """

    def __init__(self, name: str, engine: Engine, registry: Registry, built: images.Images, directory: Path) -> None:
        self.name = name
        self.engine = engine
        self.registry = registry
        self.images = built
        self.node = f"{name}-control-plane"
        self.worker = f"{name}-worker"
        self._kind_kubeconfig = directory / "kind-kubeconfig"
        self._kind_kubeconfig.touch(mode=0o600)
        self._kind_kubeconfig.write_text(kind(engine, "get", "kubeconfig", "--name", name))
        cluster = yaml.safe_load(self._kind_kubeconfig.read_text())["clusters"][0]["cluster"]
        ca = directory / "ca.crt"
        ca.write_bytes(base64.b64decode(cluster["certificate-authority-data"]))
        super().__init__(cluster["server"], self._token(), ca, directory)
        self._write_kubeconfig(self.kubeconfig, "admin", self.token)
        self._numbers = itertools.count(1)

    def _token(self) -> str:
        """Return a token of an administrator ServiceAccount. kind's own kubeconfig has only a certificate."""
        kubectl: list[str | Path] = [
            tools.ensure("kubectl")["kubectl"],
            f"--kubeconfig={self._kind_kubeconfig}",
            "--namespace=kube-system",
        ]
        run([*kubectl, "create", "serviceaccount", "e2e-admin"], {}, check=False)  # it exists in a reused cluster
        binding = ("e2e-admin", "--clusterrole=cluster-admin", "--serviceaccount=kube-system:e2e-admin")
        run([*kubectl, "create", "clusterrolebinding", *binding], {}, check=False)
        return run([*kubectl, "create", "token", "e2e-admin", "--duration=24h"], {}).stdout.strip()

    def request(
        self,
        method: str,
        path: str,
        body: dict[str, Any] | list[Any] | None = None,
        content_type: str = "application/json",
        params: dict[str, str] | None = None,
    ) -> requests.Response:
        """Send a request as the administrator, and retry transient failures of an overloaded API server.

        A POST that may have arrived is not retried.
        """
        for _ in range(ATTEMPTS - 1):
            try:
                response = super().request(method, path, body, content_type, params)
            except (requests.ConnectionError, requests.Timeout):
                if method == "POST":
                    raise
            else:
                if not _is_transient_response(response, method):
                    return response
            time.sleep(RETRY_SECONDS)
        return super().request(method, path, body, content_type, params)

    def kubectl(
        self,
        *args: str,
        input: str | None = None,  # noqa: A002 - as in subprocess.run
        check: bool = True,
    ) -> subprocess.CompletedProcess[str]:
        """Run kubectl as the administrator, and retry if it did not reach the API server."""
        for _ in range(ATTEMPTS - 1):
            done = super().kubectl(*args, input=input, check=False)
            if done.returncode == 0 or not is_transient_error(done.stderr):
                break
            time.sleep(RETRY_SECONDS)
        else:
            return super().kubectl(*args, input=input, check=check)
        if check and done.returncode != 0:
            error = subprocess.CalledProcessError(done.returncode, done.args, done.stdout, done.stderr)
            error.add_note(done.stderr)
            raise error
        return done

    def load_images(self, *names: str) -> None:
        """Load images into the node, skipping those that it has."""
        with stage("load images into the node"):
            kind(self.engine, "load", "docker-image", "--name", self.name, *names)

    @contextmanager
    def namespace(self, prefix: str = "e2e") -> Iterator[str]:
        """Create a namespace. Request its deletion on exit, without waiting for it."""
        name = f"{prefix}-{os.getpid()}-{next(self._numbers)}"
        checked(self.request("POST", "/api/v1/namespaces", {"metadata": {"name": name}}))
        try:
            yield name
        finally:
            self.request("DELETE", f"/api/v1/namespaces/{name}")

    def wait_rolled_out(
        self, namespace: str, name: str, timeout_seconds: float = READY_SECONDS, *, of_kind: str = "deployment"
    ) -> None:
        """Wait until all pods of a workload have its current template and are ready."""
        argument = f"--timeout={timeout_seconds:.0f}s"
        self.kubectl("rollout", "status", f"{of_kind}/{name}", f"--namespace={namespace}", argument)

    @contextmanager
    def scrape_interval(self, seconds: int) -> Iterator[None]:
        """Restart Prometheus with another scrape interval, and again with the usual one on exit. Its data is lost.

        The scrape timeout is the one that Prometheus has by default.
        """
        default = PROMETHEUS.read_text().replace("@IMAGE@", self.images.prometheus)
        timing = f"scrape_interval: {seconds}s, scrape_timeout: {min(seconds, SCRAPE_TIMEOUT_SECONDS)}s"
        try:
            self._restart_prometheus(re.sub(r"scrape_interval: \d+s, scrape_timeout: \d+s", timing, default))
            yield
        finally:
            self._restart_prometheus(default)

    def configure_prometheus(self, configuration: str) -> None:
        """Restart Prometheus with another prometheus.yml. Its data is lost."""
        metadata = {"name": "prometheus", "namespace": "monitoring"}
        data = {"prometheus.yml": configuration}
        self._restart_prometheus({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data})

    def _restart_prometheus(self, manifest: str | dict[str, Any]) -> None:
        self.apply(manifest)
        self.kubectl("rollout", "restart", "deployment/prometheus", "--namespace=monitoring")
        self.wait_rolled_out("monitoring", "prometheus")

    def agent_deployment(self, namespace: str, name: str) -> dict[str, Any]:
        """Return an AgentDeployment."""
        return self.get(f"/apis/agentscaler.dev/v1alpha1/namespaces/{namespace}/agentdeployments/{name}")

    def deployment(self, namespace: str, name: str) -> dict[str, Any]:
        """Return a Deployment."""
        return self.get(f"/apis/apps/v1/namespaces/{namespace}/deployments/{name}")

    def pods(self, namespace: str, selector: str) -> list[dict[str, Any]]:
        """Return the pods that match a label selector and are not terminating, sorted by name."""
        response = checked(
            self.request("GET", f"/api/v1/namespaces/{namespace}/pods", params={"labelSelector": selector})
        )
        active = [pod for pod in response["items"] if "deletionTimestamp" not in pod["metadata"]]
        return sorted(active, key=lambda pod: str(pod["metadata"]["name"]))

    def pods_of(self, namespace: str, name: str) -> list[dict[str, Any]]:
        """Return the pods of an AgentDeployment that has a template."""
        return self.pods(namespace, f"{NAME_LABEL}={name}")

    def ready_pods_of(self, namespace: str, name: str) -> list[dict[str, Any]]:
        """Return the Ready pods among ``pods_of``."""
        return [pod for pod in self.pods_of(namespace, name) if is_true(pod, "Ready")]

    def exec(self, namespace: str, pod: str, *command: str, container: str | None = None) -> str:
        """Run a command in a pod and return its output."""
        where = [] if container is None else [f"--container={container}"]
        return self.kubectl("exec", f"--namespace={namespace}", pod, *where, "--", *command).stdout

    def node_exec(self, *command: str) -> str:
        """Run a command in the node's container, as root."""
        return self.engine.docker("exec", self.node, *command).stdout

    def http(
        self,
        namespace: str,
        target: str,
        path: str,
        *,
        method: str = "GET",
        body: dict[str, Any] | None = None,
        params: dict[str, str] | None = None,
    ) -> requests.Response:
        """Send a request to a pod or Service through the API server, and return the response whatever its status.

        Args:
            namespace: Namespace of the target.
            target: ``pods/NAME:PORT`` or ``services/NAME:PORT``.
            path: Path without a leading slash.
            method: HTTP method.
            body: Sent as JSON.
            params: Query parameters.
        """
        return self.request(method, f"/api/v1/namespaces/{namespace}/{target}/proxy/{path}", body, params=params)

    def metric(self, namespace: str, pod: str, name: str, port: int = 8080) -> float:
        """Return one value from a pod's /metrics. Raise KeyError if the series is missing.

        Args:
            namespace: Namespace of the pod.
            pod: Name of the pod.
            name: The series as exposed, including labels.
            port: The metrics port.
        """
        response = self.http(namespace, f"pods/{pod}:{port}", "metrics")
        response.raise_for_status()
        for line in response.text.splitlines():
            series, _, value = line.rpartition(" ")
            if series == name:
                return float(value)
        raise KeyError(f"{pod} exposes no {name}")

    def query(self, promql: str, at: float | None = None) -> list[Any]:
        """Return the raw result of an instant query to the cluster's Prometheus.

        Raises:
            requests.HTTPError: Prometheus is unavailable or rejected the query.
        """
        params = {"query": promql} if at is None else {"query": promql, "time": repr(at)}
        response = checked(self.http("monitoring", "services/prometheus:http", "api/v1/query", params=params))
        result: list[Any] = response["data"]["result"]
        return result

    def value(self, promql: str) -> float | None:
        """Return the value of a query with one result series, or None if the result is empty."""
        result = self.query(promql)
        return float(result[0]["value"][1]) if result else None

    @contextmanager
    def port_forward(self, namespace: str, target: str, port: int) -> Iterator[str]:
        """Run ``kubectl port-forward`` and yield the local URL, for traffic that must bypass the API server's HTTP
        proxy."""
        local = free_port()
        process = Process(
            [
                *(tools.ensure("kubectl")["kubectl"], f"--kubeconfig={self.kubeconfig}", f"--namespace={namespace}"),
                *("port-forward", target, f"{local}:{port}"),
            ],
            self.directory / "logs" / f"port-forward-{local}.log",
        )
        process.start()
        try:
            wait_until(partial(_forwards, process), READY_SECONDS, f"the port-forward to {target}")
            yield f"http://127.0.0.1:{local}"
        finally:
            process.stop()


def is_transient_error(output: str) -> bool:
    """Return whether kubectl's output shows a transient connection failure to the API server or to etcd."""
    return _TRANSIENT.search(output) is not None


def _is_transient_response(response: requests.Response, method: str) -> bool:
    """Return whether a response is a retryable error of the API server itself, including its pod proxy."""
    if response.status_code == requests.codes.too_many_requests:
        return True
    from_api_server = response.status_code >= requests.codes.server_error and '"kind":"Status"' in response.text
    return from_api_server and method != "POST"


def _forwards(process: Process) -> bool:
    process.check()
    return "Forwarding from" in process.tail()


def kind(engine: Engine, *args: str) -> str:
    """Run kind on an engine and return its output."""
    environment = {**engine.environment, "KIND_EXPERIMENTAL_DOCKER_NETWORK": NETWORK}
    return run([tools.ensure("kind")["kind"], *args], environment).stdout
