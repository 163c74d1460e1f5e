"""The real Prometheus Operator turns the chart's PodMonitor into scrape jobs, with which Prometheus reads real gates.

All programs are processes. Prometheus finds the gates through the API server, as pods with a loopback address.
"""

from __future__ import annotations

import asyncio
import base64
import gzip
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
import yaml

from agentscaler.core.model.observation import Health, Observation
from agentscaler.core.model.observation import SignalName as S
from agentscaler.kube.client.paths import PODS
from agentscaler.signals.evaluation.health import LOAD_NOT_SCRAPED
from harness import tools
from harness.cluster import ControlPlane
from harness.process import Process, free_port, wait_until
from harness.prometheus import Prometheus
from tests.support.chart.helm import RELEASE, URL, Helm, of
from tests.support.signals.stage import collector, pod_name, request

NAMESPACE = "default"
GATES = 2
START_SECONDS = 600.0
LOAD_SERIES = {"agent_arrivals_total", "agent_inflight_requests", "agent_queue_depth"}
JOB = f"{NAMESPACE}/{RELEASE}-gates"
PROGRAM = tools.quickest("prometheus")

Json = dict[str, Any]


def gate(cluster: ControlPlane, number: int, directory: Path) -> Process:
    """Return a gate, and create a running pod with its address. The simulated kubelet never gets that pod."""
    port = free_port()
    name = pod_name("researcher", number=number)
    container = {"name": "gate", "image": "gate:1", "ports": [{"name": "agentscaler", "containerPort": port}]}
    spec = {"schedulerName": "none", "containers": [container]}
    cluster.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec})
    status = {"status": {"phase": "Running", "podIP": "127.0.0.1"}}
    path = f"{PODS.path(NAMESPACE, name)}/status"
    cluster.request("PATCH", path, status, "application/merge-patch+json").raise_for_status()
    addresses = (f"--agent=http://127.0.0.1:{free_port()}", f"--listen=127.0.0.1:{free_port()}")
    command = [sys.executable, "-m", "agentscaler", "gate", f"--admin=127.0.0.1:{port}", *addresses]
    return Process(command, directory / f"{name}.log")


def generated_jobs(cluster: ControlPlane) -> list[Json]:
    """Return the scrape jobs that the Prometheus Operator has written, as its config reloader would pass them on."""
    response = cluster.request("GET", f"/api/v1/namespaces/{NAMESPACE}/secrets/prometheus-main")
    if not response.ok:
        return []
    text = gzip.decompress(base64.b64decode(response.json()["data"]["prometheus.yaml.gz"])).decode()
    return list((yaml.safe_load(text.replace("$(SHARD)", "0")) or {}).get("scrape_configs", ()))


@pytest.fixture(scope="module")
def jobs(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Json]]:
    """The generated jobs, while their gates are running."""
    directory = tmp_path_factory.mktemp("pod-monitor")
    programs = tools.ensure("prometheus-operator", PROGRAM)
    definitions = subprocess.run([programs["prometheus-operator"], "crds"], capture_output=True, check=True).stdout
    values = {**URL, "agents": {"podMonitor": {"enabled": True}}}
    rendered = Helm("helm", directory).manifests(values, "--api-versions=monitoring.coreos.com/v1", namespace=NAMESPACE)
    monitor = of([each for each in yaml.safe_load_all(rendered) if each], "PodMonitor", f"{RELEASE}-gates")
    spec = {"replicas": 0, "version": tools.version(PROGRAM, programs[PROGRAM]), "podMonitorSelector": {}}
    server = {"apiVersion": monitor["apiVersion"], "kind": "Prometheus", "metadata": {"name": "main"}, "spec": spec}
    with ExitStack() as stack:
        cluster = stack.enter_context(ControlPlane(etcd=tools.quickest("etcd")))
        cluster.kubectl("apply", "--server-side", "--filename=-", input=definitions.decode())
        cluster.kubectl("wait", "crd", "--all", "--for=condition=Established", f"--timeout={START_SECONDS:.0f}s")
        cluster.apply([monitor, server])
        command = [programs["prometheus-operator"], f"--web.listen-address=127.0.0.1:{free_port()}"]
        operator = Process(command, directory / "operator.log", env={"KUBECONFIG": str(cluster.kubeconfig)})
        for process in (operator, *(gate(cluster, number, directory) for number in range(GATES))):
            stack.callback(process.stop)
            process.start()
        operator.wait_for(lambda: generated_jobs(cluster), START_SECONDS, "the scrape jobs")
        found = generated_jobs(cluster)
        for job in found:
            for discovery in job["kubernetes_sd_configs"]:
                discovery["kubeconfig_file"] = str(cluster.kubeconfig)
        yield found


def scraping(jobs: list[Json]) -> Prometheus:
    """Return a server with these jobs. Its defaults are those that the Prometheus Operator sets."""
    prometheus = Prometheus(program=PROGRAM)
    prometheus.config.write_text(yaml.safe_dump({"global": {"scrape_interval": "30s"}, "scrape_configs": jobs}))
    return prometheus


def wait_for_rates(prometheus: Prometheus, jobs: int) -> None:
    scraped_twice = "sum_over_time(up[1m]) >= 2"
    wait_until(lambda: len(prometheus.query(scraped_twice)) == jobs * GATES, START_SECONDS, "two scrapes of each gate")


def observe(prometheus: Prometheus) -> Observation:
    async def collect() -> Observation:
        signals = collector(prometheus.url, scrape_interval_seconds=None)
        asked = request("researcher", NAMESPACE, gated=True, required=frozenset({S.IN_FLIGHT}))
        observations = await signals.collect([asked], time.time())
        await signals.close()
        return observations[asked.uid]

    return asyncio.run(collect())


def test_the_quick_job_has_a_timeout_that_fits_its_interval(jobs: list[Json]) -> None:
    assert [(job["scrape_interval"], job.get("scrape_timeout")) for job in jobs] == [("15s", None), ("5s", "5s")]


def test_the_two_jobs_divide_the_series_and_each_gate_counts_once(jobs: list[Json]) -> None:
    with scraping(jobs) as prometheus:
        wait_for_rates(prometheus, len(jobs))
        names: dict[str, set[str]] = {}
        for series in prometheus.query('{__name__=~"agent_.+"}'):
            names.setdefault(series["metric"]["job"], set()).add(series["metric"]["__name__"])
        seen = observe(prometheus)
    assert names[f"{JOB}-load"] == LOAD_SERIES
    assert "agent_requests_total" in names[JOB]
    assert names[JOB].isdisjoint(LOAD_SERIES)
    expected = dict.fromkeys((S.IN_FLIGHT, S.QUEUE_DEPTH, S.ARRIVAL_RATE, S.REQUEST_RATE_60), 0)
    expected |= dict.fromkeys((S.TARGETS, S.TARGETS_UP, S.PODS_REPORTING), GATES)
    assert {name: seen.value(name) for name in expected} == expected
    assert not seen.signal(S.IN_FLIGHT).derived
    assert seen.problems == ()


def test_without_the_quick_job_the_load_is_reported_as_not_scraped(jobs: list[Json]) -> None:
    with scraping(jobs[:1]) as prometheus:
        wait_for_rates(prometheus, 1)
        seen = observe(prometheus)
    assert seen.problems[0] == ("NotScraped", LOAD_NOT_SCRAPED)
    assert seen.signal(S.IN_FLIGHT).health is Health.EMPTY
