"""With a real Prometheus, no workload reads the series of another, however similar the names of their pods are."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from agentscaler.core.model.observation import SignalName
from agentscaler.kube.client.paths import PODS
from agentscaler.stored.decision_records import from_json
from harness.cluster import ControlPlane
from harness.process import WAIT_TIMEOUT_SECONDS, wait_until
from harness.prometheus import Prometheus
from tests.support.kube.workloads import STATEFUL_SETS, Pools, built_in
from tests.support.process.process import agent, running

LONG = "a" * 60
"""Pod names keep only 58 characters of this."""
RUNS = {
    ("StatefulSet", "web"): 40,
    ("Deployment", "web"): 1,
    ("Deployment", f"{LONG}-x"): 2,
    ("Deployment", f"{LONG}-y"): 3,
}
"""In-flight runs in the first pod of each workload."""
POOL_RUNS = 5


def with_runs(workload: dict[str, Any], runs: int) -> dict[str, Any]:
    workload["spec"]["template"]["metadata"]["annotations"] = {"runs": str(runs)}
    return workload


def scenario(cluster: ControlPlane, namespace: str, discovery: str, directory: Path) -> None:
    pools = Pools(cluster, namespace)
    pools.install()
    pools.apply(1, selector="pool=web")
    pools.add_pods("web-pool")
    pod = {"metadata": {"labels": {"app": None, "pool": "web"}, "annotations": {"runs": str(POOL_RUNS)}}}
    cluster.request("PATCH", PODS.path(namespace, "web-pool"), pod, "application/merge-patch+json").raise_for_status()
    cluster.apply([with_runs(built_in(kind, namespace, name, 1), runs) for (kind, name), runs in RUNS.items()])
    references = {runs: {"kind": kind, "name": name} for (kind, name), runs in RUNS.items()}
    references[POOL_RUNS] = pools.reference
    for runs, reference in references.items():
        tuning = {"intervalSeconds": 5, "replicas": {"max": 1}}
        cluster.apply(agent(namespace, f"runs-{runs}") | {"spec": {"scaleTargetRef": reference, "tuning": tuning}})

    with (
        Prometheus(scrape_interval_seconds=1, http_sd_urls=[discovery]) as prometheus,
        running(directory, cluster.kubeconfig, "--namespace", namespace, prometheus=prometheus.url) as operator,
    ):

        def seen(runs: int) -> tuple[float | None, ...]:
            records = operator.get(f"/records?namespace={namespace}&name=runs-{runs}").json().get("records", ())
            signals = (SignalName.IN_FLIGHT, SignalName.TARGETS)
            return tuple(from_json(each).observation.value(name) for each in records[-1:] for name in signals)

        wait_until(lambda: len(prometheus.query("up == 1")) == len(references), WAIT_TIMEOUT_SECONDS, "all pods")
        for runs in references:
            wait_until(lambda runs=runs: seen(runs) == (runs, 1), WAIT_TIMEOUT_SECONDS, f"exactly {runs} runs")

        spec = {"scaleTargetRef": references[40], "tuning": {"intervalSeconds": 5, "replicas": {"max": 2}}}
        cluster.apply(agent(namespace, "runs-40") | {"spec": spec})
        wait_until(lambda: seen(40) == (80, 2), WAIT_TIMEOUT_SECONDS, "the series of a new pod")
        assert cluster.get(STATEFUL_SETS.path(namespace, "web"))["spec"]["replicas"] == 2
        assert seen(1) == (1, 1)


@pytest.mark.full
async def test_each_workload_reads_only_its_own_pods(cluster: ControlPlane, namespace: str, tmp_path: Path) -> None:
    async def discovery(request: web.Request) -> web.Response:
        pods = [pod["metadata"] for pod in (await asyncio.to_thread(cluster.get, PODS.path(namespace)))["items"]]
        labels = (
            {"namespace": namespace, "pod": pod["name"], "__metrics_path__": f"/{pod['annotations']['runs']}"}
            for pod in pods
        )
        return web.json_response([{"targets": [request.host], "labels": each} for each in labels])

    async def metrics(request: web.Request) -> web.Response:
        runs = int(request.match_info["runs"])
        return web.Response(
            text=f"agent_inflight_requests {runs}\nagent_queue_depth 0\nagent_requests_total {runs * time.time()}\n"
        )

    application = web.Application()
    application.router.add_get("/discovery", discovery)
    application.router.add_get("/{runs}", metrics)
    async with TestServer(application) as server:
        await asyncio.to_thread(scenario, cluster, namespace, str(server.make_url("/discovery")), tmp_path)
