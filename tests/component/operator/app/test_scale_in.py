"""The operator stays Ready while the scrapes of a pod that it removed fail."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, PODS
from harness.cluster import ControlPlane
from harness.process import WAIT_TIMEOUT_SECONDS, wait_until
from harness.prometheus import Prometheus
from tests.support.process.process import Running, agent, running


class Targets:
    """A scrape target for each pod. Like a slow service discovery, it keeps the targets of deleted pods."""

    def __init__(self, cluster: ControlPlane, namespace: str) -> None:
        self._cluster, self._namespace = cluster, namespace
        self._known: set[str] = set()
        self._running: set[str] = set()

    async def discovery(self, request: web.Request) -> web.Response:
        pods = await asyncio.to_thread(self._cluster.get, PODS.path(self._namespace))
        self._running = {pod["metadata"]["name"] for pod in pods["items"] if "deletionTimestamp" not in pod["metadata"]}
        self._known |= self._running
        labels = ({"namespace": self._namespace, "pod": pod, "__metrics_path__": f"/{pod}"} for pod in self._known)
        return web.json_response([{"targets": [request.host], "labels": each} for each in labels])

    async def metrics(self, request: web.Request) -> web.Response:
        if request.match_info["pod"] not in self._running:
            raise web.HTTPServiceUnavailable
        return web.Response(
            text=f"agent_inflight_requests 1\nagent_queue_depth 0\nagent_requests_total {time.time()}\n"
        )


def decisions(operator: Running, namespace: str) -> list[dict[str, Any]]:
    return list(operator.get(f"/records?namespace={namespace}&name=writer").json()["records"])


def scale_in(cluster: ControlPlane, namespace: str, discovery: str, directory: Path) -> None:
    path = AGENT_DEPLOYMENTS.path(namespace, "writer")

    def status() -> dict[str, Any]:
        return dict(cluster.get(path).get("status", {}))

    def metrics_available() -> dict[str, Any]:
        return next((each for each in status().get("conditions", ()) if each["type"] == "MetricsAvailable"), {})

    with (
        Prometheus(scrape_interval_seconds=1, http_sd_urls=[discovery]) as prometheus,
        running(directory, cluster.kubeconfig, "--namespace", namespace, prometheus=prometheus.url) as operator,
    ):
        manifest = agent(namespace, "writer")
        manifest["spec"] |= {"replicas": 2, "tuning": {"intervalSeconds": 5, "replicas": {"mode": "Off"}}}
        cluster.apply(manifest)
        wait_until(lambda: len(prometheus.query("up == 1")) == 2, WAIT_TIMEOUT_SECONDS, "two scraped pods")
        wait_until(lambda: metrics_available().get("status") == "True", WAIT_TIMEOUT_SECONDS, "MetricsAvailable")
        before = metrics_available()

        cluster.request("PATCH", path, {"spec": {"replicas": 1}}, "application/merge-patch+json").raise_for_status()
        wait_until(lambda: prometheus.query("up == 0"), WAIT_TIMEOUT_SECONDS, "a failing scrape")
        failing_since = time.time()
        wait_until(
            lambda: decisions(operator, namespace)[-1]["now"] > failing_since + 6,
            WAIT_TIMEOUT_SECONDS,
            "two more decisions",
        )
        after = metrics_available()
        assert (after["status"], after["lastTransitionTime"]) == ("True", before["lastTransitionTime"])


@pytest.mark.full
async def test_metrics_stay_available_after_a_scale_in(cluster: ControlPlane, namespace: str, tmp_path: Path) -> None:
    targets = Targets(cluster, namespace)
    application = web.Application()
    application.router.add_get("/discovery", targets.discovery)
    application.router.add_get("/{pod}", targets.metrics)
    async with TestServer(application) as server:
        await asyncio.to_thread(scale_in, cluster, namespace, str(server.make_url("/discovery")), tmp_path)
