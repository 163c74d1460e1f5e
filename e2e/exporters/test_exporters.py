"""A manifest that names no metrics measures services that use the real exporter libraries.

The API server, Prometheus and the operator are real. The kubelet is simulated, so each service is a process that runs
beside its pod. All services run at the same time, under the same load.
"""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Callable
from contextlib import ExitStack
from itertools import count, cycle
from pathlib import Path
from typing import Any

import aiohttp
import pytest
import yaml

from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, PODS
from e2e.exporters.cases import CASES, Case
from e2e.exporters.programs import PROGRAMS, Command
from harness.cluster import ControlPlane
from harness.process import Process, free_port, wait_until
from harness.prometheus import Prometheus
from tests.support.process.process import running

NAMESPACE = "default"
START_SECONDS = 600.0
LOAD_SECONDS = 160.0
"""The load lasts longer than the window of ratios and quantiles."""
RUN_RATE, PROBE_RATE = 2.0, 1.0
SUCCESS_SECONDS, FAILURE_SECONDS = 1.2, 3.1
"""A request of less than a second would be no run."""
RUNS = [*[("200", SUCCESS_SECONDS)] * 7, *((status, FAILURE_SECONDS) for status in ("503", "429", "exception"))]
"""The status and duration of ten runs. A status that is no number raises an exception that no handler catches."""
MEAN_SECONDS = sum(seconds for _, seconds in RUNS) / len(RUNS)

Results = dict[str, tuple[dict, dict]]
"""The status of each service, and the signals of its last decision under load."""


def create_deployment(cluster: ControlPlane, name: str) -> str:
    """Return the name of the Deployment's pod."""
    container = {"name": "agent", "image": "agent:1", "resources": {"limits": {"memory": "1Gi"}}}
    template = {"metadata": {"labels": {"app": name}}, "spec": {"containers": [container]}}
    spec = {"selector": {"matchLabels": {"app": name}}, "template": template}
    metadata = {"name": name, "namespace": NAMESPACE}
    cluster.apply({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec})
    path = f"{PODS.path(NAMESPACE)}?labelSelector=app={name}"
    return str(wait_until(lambda: cluster.get(path)["items"], START_SECONDS, "a pod")[0]["metadata"]["name"])


def bare_manifest(name: str) -> dict[str, Any]:
    return {
        "apiVersion": "agentscaler.dev/v1alpha1",
        "kind": "AgentDeployment",
        "metadata": {"name": name, "namespace": NAMESPACE},
        "spec": {
            "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": name},
            "objectives": {"latency": {"quantile": "0.95", "targetMilliseconds": 30000}},
            "tuning": {"replicas": {"max": 1}},  # No process would run beside a second pod.
        },
    }


def prometheus_for(cases: dict[str, Case], pods: dict[str, str], ports: dict[str, int]) -> Prometheus:
    """Return a server that scrapes the services, and that keeps the dots in the names of pushed metrics."""
    prometheus = Prometheus(program="prometheus", extra_flags=["--web.enable-otlp-receiver"])
    configuration = yaml.safe_load(prometheus.config.read_text())
    configuration["scrape_configs"] = [
        {
            "job_name": name,
            "scrape_native_histograms": case.is_native,
            "static_configs": [
                {"targets": [f"127.0.0.1:{ports[name]}"], "labels": {"namespace": NAMESPACE, "pod": pods[name]}}
            ],
        }
        for name, case in cases.items()
        if not case.options.get("push")
    ]
    configuration["otlp"] = {
        "translation_strategy": "NoUTF8EscapingWithSuffixes",
        "promote_resource_attributes": ["namespace", "pod"],
    }
    prometheus.config.write_text(yaml.safe_dump(configuration))
    return prometheus


def service(case: Case, command: Command, pod: str, port: int, *, prometheus: Prometheus, log: Path) -> Process:
    variables = {
        "PORT": str(port),
        "OPTIONS": json.dumps(case.options),
        "OTLP_URL": f"{prometheus.url}/api/v1/otlp/v1/metrics",
        "OTEL_RESOURCE_ATTRIBUTES": f"namespace={NAMESPACE},pod={pod}",
        "SERVER_ADDRESS": "127.0.0.1",
        "SERVER_PORT": str(port),
        "MANAGEMENT_ENDPOINTS_WEB_EXPOSURE_INCLUDE": "prometheus",
        "MANAGEMENT_ENDPOINTS_WEB_BASEPATH": "/",
        "MANAGEMENT_ENDPOINTS_WEB_PATHMAPPING_PROMETHEUS": "metrics",
    }
    return Process([*command, *case.arguments], log, env=variables | case.variables)


async def under_load(cases: dict[int, Case], read: Callable[[], Results]) -> Results:
    """Send runs and probes at constant rates to each case's port. Read the results before the load ends."""

    async def send(method: str, url: str) -> None:
        async with session.request(method, url) as response:
            await response.read()

    async def repeat(rate: float, routes_of: Callable[[Case], tuple[str, ...]], queries: list[str]) -> None:
        for number, query in zip(count(), cycle(queries)):
            await asyncio.sleep(start + number / rate - time.time())
            for port, case in cases.items():
                for route in routes_of(case):
                    method, path = route.format(number=number).split()
                    tasks.create_task(send(method, f"http://127.0.0.1:{port}{path}{query}"))

    start = time.time()
    connector = aiohttp.TCPConnector(limit=0, force_close=True)
    async with aiohttp.ClientSession(connector=connector) as session, asyncio.TaskGroup() as tasks:
        runs = [f"?status={status}&seconds={seconds}" for status, seconds in RUNS]
        loads = [
            tasks.create_task(repeat(RUN_RATE, lambda case: case.routes, runs)),
            tasks.create_task(repeat(PROBE_RATE, lambda _: ("GET /health",), [""])),
        ]
        await asyncio.sleep(LOAD_SECONDS)
        results = await asyncio.to_thread(read)
        for load in loads:
            load.cancel()
    return results


@pytest.fixture(scope="module")
def results(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Results:
    directory = tmp_path_factory.mktemp("exporters")
    cases = {name: case for name, case in CASES.items() if any(f"[{name}]" in x.name for x in request.session.items)}
    commands = {name: PROGRAMS[name](directory / name) for name in {case.program for case in cases.values()}}
    ports = {name: free_port() for name in cases}
    with ExitStack() as stack:
        cluster = stack.enter_context(ControlPlane(pod_startup_seconds=0))
        cluster.install_crds()
        pods = {name: create_deployment(cluster, name) for name in cases}
        prometheus = stack.enter_context(prometheus_for(cases, pods, ports))
        for name, case in cases.items():
            log = directory / f"{name}.log"
            process = service(case, commands[case.program], pods[name], ports[name], prometheus=prometheus, log=log)
            stack.callback(process.stop)
            process.start_serving(f"http://127.0.0.1:{ports[name]}/health", name, START_SECONDS)
        scraped = sum(not case.options.get("push") for case in cases.values())
        wait_until(lambda: len(prometheus.query("up == 1")) == scraped, START_SECONDS, "a scrape of every service")
        operator = stack.enter_context(running(directory, cluster.kubeconfig, prometheus=prometheus.url))
        cluster.apply([bare_manifest(name) for name in cases])

        def result(name: str) -> tuple[dict, dict]:
            records = operator.get(f"/records?namespace={NAMESPACE}&name={name}").json()["records"]
            last = max(records, key=lambda each: each["now"])
            return cluster.get(AGENT_DEPLOYMENTS.path(NAMESPACE, name))["status"], last["observation"]["signals"]

        by_port = {ports[name]: case for name, case in cases.items()}
        return asyncio.run(under_load(by_port, lambda: {name: result(name) for name in cases}))


@pytest.mark.parametrize("name", [name for name, case in CASES.items() if case.hold])
def test_work_that_the_mapping_omits_is_reported_and_removes_no_pod(results: Results, name: str) -> None:
    status, signals = results[name]
    assert CASES[name].hold in {each["type"]: each["message"] for each in status["conditions"]}["MetricsAvailable"]
    assert signals["inFlight"]["health"] == "Partial"


@pytest.mark.parametrize("name", [name for name, case in CASES.items() if not case.hold])
def test_exporter(results: Results, name: str) -> None:
    case = CASES[name]
    status, signals = results[name]
    metrics = status["metrics"]
    values = {signal: each.get("value") for signal, each in signals.items() if each["health"] == "Fresh"}
    shown = ("requestRate60", "errorRatio", "latency", "serviceTime120", "inFlight")
    print({signal: values.get(signal) for signal in shown}, *metrics.get("warnings", ()), sep="\n")

    assert metrics["exporter"] == case.exporter
    assert not case.metric or metrics["inputs"]["latency"]["metric"] == case.metric
    assert {each["type"]: each["status"] for each in status["conditions"]}["Ready"] == "True"
    assert [signal for signal, each in signals.items() if each["health"] == "Stale"] == []
    for warning, expected in zip(metrics.get("warnings", ()), case.warnings, strict=True):
        assert expected in warning

    run_rate = RUN_RATE * (1.0 if case.counts_429_as_run else 0.9)
    rate = run_rate + PROBE_RATE * case.counts_probes + case.quick_rate
    failed_rate = RUN_RATE * (0.3 if case.sees_429 else 0.2)
    assert values["requestRate60"] == pytest.approx(rate, rel=0.1)
    assert values["errorRatio"] == pytest.approx(failed_rate / run_rate, abs=0.03)
    mean_seconds = MEAN_SECONDS if case.times_failures else SUCCESS_SECONDS
    assert values["serviceTime120"] == pytest.approx(mean_seconds * run_rate / rate, rel=0.15)
    assert signals["inFlight"].get("derived", False) is not case.has_gauge
    assert 1 <= values["inFlight"] <= 6
    if case.latency is None:
        assert "latency" not in values
    else:
        assert case.latency[0] < values["latency"] <= case.latency[1]
