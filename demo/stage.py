"""The demo's components on loopback: control plane, provider, fleet, Prometheus, operator and load generator."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from copy import deepcopy
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from agentscaler.core.model.settings import Settings
from agentscaler.sidecar.container import add_gate
from demo.plan import (
    CLIENT_TIMEOUT_SECONDS,
    NAMESPACE,
    POD_STARTUP_SECONDS,
    POOL_SIZE,
    PROMPTS,
    QUIET_RATE,
    SCRAPE_SECONDS,
    SEED,
    TIME_SCALE,
    Event,
    Manifest,
)
from harness import tools
from harness.cluster import ControlPlane
from harness.fleet.handle import Fleet
from harness.load import Load
from harness.process import Process, free_port, wait_until
from harness.prometheus import Prometheus
from harness.upstream import Upstream
from harness.workspace import Workspace

ROOT = Path(__file__).parents[1]
READY_TIMEOUT_SECONDS = 180.0
STALE_TIMEOUT_SECONDS = 60.0
MAX_DURATION_SECONDS = 12 * 3600.0
"""With KEEP=1, the load stops after this time."""


@dataclass
class DemoComponents:
    """The running components of a demo."""

    cluster: ControlPlane
    upstream: Upstream
    fleet: Fleet
    prometheus: Prometheus
    load: Load
    operator: Process | None
    operator_url: str
    processes: tuple[Process, ...]

    def check(self) -> None:
        """Raise RuntimeError with the end of the log if a component has exited."""
        for process in self.processes:
            process.check()

    def perform(self, event: Event) -> None:
        """Inject an event."""
        match event:
            case Event.PROVIDER_FAILS:
                self.upstream.mode(mode="outage")
            case Event.PROVIDER_RECOVERS:
                self.upstream.mode(mode="healthy")
            case Event.METRICS_DISAPPEAR:
                self.fleet.hide(NAMESPACE)
                wait_until(
                    lambda: not self.prometheus.query("agent_inflight_requests"),
                    STALE_TIMEOUT_SECONDS,
                    "the agents' metrics to disappear",
                )
            case Event.LOAD_FALLS:
                self.load.set_rate(QUIET_RATE)
            case Event.PROMETHEUS_KILLED:
                self.prometheus.process.kill()
                self.fleet.show()
            case Event.PROMETHEUS_RESTARTS:
                self.prometheus.process.start()
            case Event.POOL_STARTS:
                self.load.set_pool_size(POOL_SIZE)


@contextmanager
def stage(manifest: Manifest, *, operator_on: bool) -> Iterator[DemoComponents]:
    """Start all components, apply the manifest and wait for ready pods. Stop everything on exit.

    Args:
        manifest: The manifest to apply.
        operator_on: If False, run a plain Deployment with the manifest's initial values instead.
    """
    with ExitStack() as stack:
        directory = stack.enter_context(Workspace(None, "demo")).path
        upstream = stack.enter_context(Upstream(directory, time_scale=TIME_SCALE))
        cluster = stack.enter_context(
            ControlPlane(pod_startup_seconds=POD_STARTUP_SECONDS, etcd=tools.quickest("etcd"))
        )
        cluster.install_crds()
        fleet = stack.enter_context(Fleet(cluster.kubeconfig, upstream.url))
        prometheus = stack.enter_context(
            Prometheus(
                scrape_interval_seconds=SCRAPE_SECONDS,
                http_sd_urls=[fleet.sd_url],
                program=tools.quickest("prometheus"),
                # A gate does not export its agent's memory, so it comes from the kubelet, as in a cluster.
                static_targets=[(f"127.0.0.1:{fleet.port}", {"job": "cadvisor"})],
            )
        )
        operator_port = free_port()
        operator_url = f"http://127.0.0.1:{operator_port}"
        operator = None
        if operator_on:
            operator = _operator(operator_port, cluster, prometheus, directory)
            stack.callback(operator.stop)
            operator.start_serving(f"{operator_url}/readyz", "the operator")
            body = manifest.body
            cluster.apply({**body, "metadata": {**body["metadata"], "namespace": NAMESPACE}})
        else:
            cluster.apply(plain_objects(manifest))
        min_replicas = manifest.policy.replicas.min
        wait_until(
            lambda: len(fleet.endpoints(NAMESPACE, manifest.name)) >= min_replicas,
            READY_TIMEOUT_SECONDS,
            "ready agents",
        )
        load = stack.enter_context(
            Load(
                fleet.url,
                NAMESPACE,
                manifest.name,
                rate_per_second=QUIET_RATE,
                max_duration_seconds=MAX_DURATION_SECONDS,
                timeout_seconds=CLIENT_TIMEOUT_SECONDS,
                seed=SEED,
                keys=PROMPTS,
            )
        )
        parts = (upstream.process, *cluster.processes, fleet.process, load.process, *([operator] if operator else []))
        yield DemoComponents(cluster, upstream, fleet, prometheus, load, operator, operator_url, parts)


def plain_objects(manifest: Manifest) -> list[dict[str, Any]]:
    """Return a Deployment and a ConfigMap with the same pods, gates and initial values, but no operator."""
    policy, name = manifest.policy, manifest.name
    cache, ttl = policy.cache.max_bytes, policy.cache.ttl_seconds
    threshold = policy.breaker.failure_rate_threshold_percent
    wait = policy.breaker.wait_duration_in_open_state_seconds
    assert cache is not None
    assert ttl is not None
    assert threshold is not None
    assert wait is not None
    start = Settings(replicas=policy.replicas.min, workers=policy.workers.initial)
    tuning = {
        "generation": 1,
        "workers": {"maxConcurrent": start.workers},
        "cache": {"maxBytes": cache.initial, "ttlSeconds": ttl.initial},
        "circuitBreaker": {
            "failureRateThresholdPercent": threshold.initial,
            "waitDurationInOpenStateSeconds": wait.initial,
        },
    }
    template: dict[str, Any] = deepcopy(manifest.body["spec"]["template"])
    labels = {"app": name}
    template["metadata"]["labels"] |= labels
    volume = {"name": "settings", "configMap": {"name": f"{name}-settings", "optional": True}}
    pod = template["spec"]
    pod["volumes"] = [volume]
    assert manifest.spec.gate is not None
    mount = {"name": "settings", "mountPath": "/etc/agentscaler"}
    add_gate(pod, pod["containers"][0], manifest.spec.gate, "agentscaler.dev/operator", mount)
    return [
        {
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": f"{name}-settings", "namespace": NAMESPACE},
            "data": {"tuning.json": json.dumps(tuning)},
        },
        {
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {"name": name, "namespace": NAMESPACE},
            "spec": {"replicas": start.replicas, "selector": {"matchLabels": labels}, "template": template},
        },
    ]


def _operator(port: int, cluster: ControlPlane, prometheus: Prometheus, directory: Path) -> Process:
    config = directory / "operator.yaml"
    server = {"url": prometheus.url, "scrapeIntervalSeconds": SCRAPE_SECONDS}
    config.write_text(
        yaml.safe_dump({"prometheus": {"default": server}, "tickSeconds": 1, "healthAddress": "127.0.0.1"}),
        encoding="utf-8",
    )
    return Process(
        [
            *(sys.executable, "-m", "agentscaler", "run", "--config", config, "--kubeconfig", cluster.kubeconfig),
            *("--port", str(port), "--log-format", "text"),
        ],
        directory / "operator.log",
        env={"PYTHONPATH": f"{ROOT / 'operator'}:{os.environ.get('PYTHONPATH', '')}"},
        cwd=ROOT,
    )
