"""The operator as a process, with a real API server, Prometheus and agents, for the tests in operator/app."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing
from typing import Any, cast

import requests
import yaml
from typer.testing import CliRunner

from agentscaler_cli.commands import app
from harness.cluster import ControlPlane
from harness.fleet.handle import Fleet
from harness.process import REQUEST_SECONDS, WAIT_TIMEOUT_SECONDS, Process, free_port, wait_until
from harness.prometheus import Prometheus
from harness.upstream import Upstream
from harness.workspace import Workspace
from tests.support import ROOT
from tests.support.forked import ForkedProcess
from tests.support.process.proxy import Fault, Proxy
from tests.support.process.service import (
    NAMESPACE,
    TIME_SCALE,
    Json,
    Service,
    Watcher,
    template,
)

TICK_SECONDS = 1
BUSY = 12.0
"""Runs per second at which a `growing` service needs all three pods, even after its first queue has drained."""


class RunningOperator:
    """A context manager that starts and stops all components."""

    def __init__(self, cluster: ControlPlane) -> None:
        self.cluster = cluster
        self.stack = ExitStack()
        self.services: dict[str, Service] = {}
        try:
            self._start()
        except BaseException:
            self.close()
            raise

    def _start(self) -> None:
        self.directory = self.stack.enter_context(Workspace(None, "stage")).path
        self.cluster.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}})
        self.upstream = self.stack.enter_context(Upstream(time_scale=TIME_SCALE))
        self.fleet = self.stack.enter_context(Fleet(self.cluster.kubeconfig, self.upstream.url, namespace=NAMESPACE))
        self.prometheus = self.stack.enter_context(
            Prometheus(scrape_interval_seconds=1, http_sd_urls=[self.fleet.sd_url])
        )
        self.proxy = self.stack.enter_context(Proxy(self.prometheus.url))
        self.watcher = Watcher(self.cluster)
        self.stack.callback(self.watcher.close)
        self.port = free_port()
        self.operator = self._operator()
        self.stack.callback(self.operator.stop)
        self.operator.start_serving(f"http://127.0.0.1:{self.port}/readyz", "the operator")

    def _operator(self) -> Process:
        urls = {"default": self.prometheus.url} | {str(fault): self.proxy.url(fault) for fault in Fault}
        servers = {name: {"url": url, "scrapeIntervalSeconds": 1, "timeoutSeconds": 3} for name, url in urls.items()}
        config = self.directory / "operator.yaml"
        config.write_text(
            yaml.safe_dump({"prometheus": servers, "tickSeconds": TICK_SECONDS, "healthAddress": "127.0.0.1"})
        )
        argv = [
            sys.executable,
            "-m",
            "agentscaler",
            "run",
            "--config",
            str(config),
            "--kubeconfig",
            str(self.cluster.kubeconfig),
        ]
        return ForkedProcess(
            [*argv, "--namespace", NAMESPACE, "--port", str(self.port)],
            self.directory / "operator.log",
            env={"PYTHONPATH": f"{ROOT / 'operator'}:{os.environ.get('PYTHONPATH', '')}"},
            cwd=ROOT,
        )

    def operator_metric(self, name: str) -> float:
        """Return a metric of the operator, summed over its labels, or 0 if the operator does not respond."""
        try:
            lines = requests.get(f"http://127.0.0.1:{self.port}/metrics", timeout=REQUEST_SECONDS).text.splitlines()
        except requests.RequestException:
            return 0.0
        return sum(float(line.rpartition(" ")[2]) for line in lines if line.startswith(name))

    def records(self, name: str) -> list[Json]:
        """Return the operator's decision records of one object, oldest first."""
        where = {"namespace": NAMESPACE, "name": name}
        response = requests.get(f"http://127.0.0.1:{self.port}/records", params=where, timeout=REQUEST_SECONDS)
        response.raise_for_status()
        return cast("list[Json]", response.json()["records"])

    def until_ticks(self, more: int = 3) -> None:
        """Wait for this many more reconcile passes."""
        name = "agentscaler_tick_duration_seconds_count"
        before = self.operator_metric(name)
        wait_until(lambda: self.operator_metric(name) >= before + more, WAIT_TIMEOUT_SECONDS, f"{more} ticks")

    def close(self) -> None:
        """Stop all components and delete their objects from the cluster."""
        for service in self.services.values():
            service.delete()
        namespace = f"/api/v1/namespaces/{NAMESPACE}"
        self.cluster.request("DELETE", namespace)
        # The pods need the fleet to terminate, and the next stage of this worker reuses the namespace.
        gone = f"the end of namespace {NAMESPACE}"
        wait_until(lambda: self.cluster.request("GET", namespace).status_code == 404, WAIT_TIMEOUT_SECONDS, gone)
        self.stack.close()

    def service(self, name: str, *, target: str | None = None, **spec: Any) -> Service:
        """Return the AgentDeployment of this name, and create it on first use."""
        if name not in self.services:
            self.cluster.apply(self.manifest(name, **spec))
            self.services[name] = Service(self, name, target or name)
        return self.services[name]

    @staticmethod
    def manifest(name: str, **spec: Any) -> Json:
        metadata = {"name": name, "namespace": NAMESPACE}
        if "scaleTargetRef" not in spec:
            spec = {"template": template(), **spec}
        return {"apiVersion": "agentscaler.dev/v1alpha1", "kind": "AgentDeployment", "metadata": metadata, "spec": spec}

    def merge(self, path: str, body: Json) -> None:
        """Apply a merge patch as another field manager."""
        response = self.cluster.request(
            "PATCH", path, body, "application/merge-patch+json", {"fieldManager": "someone"}
        )
        response.raise_for_status()


def staged(cluster: ControlPlane) -> Iterator[RunningOperator]:
    """Yield the stage of one module. Afterwards, check that `replay` reproduces every decision of its tests."""
    with closing(RunningOperator(cluster)) as stage:
        yield stage
        stage.operator.stop()
        result = CliRunner().invoke(app, ["replay", "-", "-o", "json"], input=stage.operator.log.read_text())
        assert result.exit_code == 0, result.stderr or [each for each in json.loads(result.stdout) if not each["same"]]


def growing(stage: RunningOperator, name: str, **spec: Any) -> Service:
    """Return a service that can grow from one pod of two workers to three of eight, without scale-in stabilization."""
    return stage.service(
        name,
        **spec,
        signals={"windowSeconds": 60},
        tuning={
            "intervalSeconds": 5,
            "replicas": {"min": 1, "max": 3, "behavior": {"scaleDown": {"stabilizationWindowSeconds": 0}}},
            "workers": {"min": 2, "max": 8, "initial": 2},
        },
    )
