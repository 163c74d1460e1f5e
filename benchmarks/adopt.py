"""Measure how long `agentscaler adopt --prometheus` takes for a workload with 100 and with 1,000 pods.

The API server and Prometheus are real. The Deployment's pods exist, but stay Pending, because the command does not
depend on their phase. Prometheus has two minutes of samples for each pod, with the series of a FastAPI service that has
five routes. The time is that of the whole process, including its imports.
"""

from __future__ import annotations

import argparse
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from typing import Final

from agentscaler.kube.client.paths import DEPLOYMENTS, PODS
from harness import tools
from harness.cluster import ControlPlane
from harness.process import wait_until
from harness.prometheus import Prometheus

NAME: Final = "web"
TARGET_SECONDS: Final = 3.0
SCRAPE_SECONDS: Final = 15
SCRAPES: Final = 8
ROUTES: Final = ("/chat", "/search", "/login", "/health", "/metrics")
BOUNDS: Final = ("0.01", "0.1", "0.5", "1", "2.5", "5", "10", "30", "60", "+Inf")
CREATION_SECONDS: Final = 600.0


def main() -> None:
    """Run the benchmark, and print its table."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.adopt", description=__doc__)
    parser.add_argument("--pods", type=int, nargs="+", default=[100, 1000], help="sizes of the workload")
    parser.add_argument("--runs", type=int, default=5, help="runs of the command for each size")
    options = parser.parse_args()
    print("| Pods | Series | Median | Slowest | Target |\n|---|---|---|---|---|")
    # The older Prometheus takes samples while it runs, and so keeps them in memory as it does scraped ones.
    with ControlPlane() as cluster, Prometheus(program=tools.OLDER["prometheus"]) as prometheus:
        for count in options.pods:
            namespace = f"pods-{count}"
            series = write_samples(prometheus, namespace, create_pods(cluster, namespace, count))
            seconds = [_run(cluster, prometheus, namespace) for _ in range(options.runs)]
            times = " | ".join(f"{each:.1f} s" for each in (statistics.median(seconds), max(seconds), TARGET_SECONDS))
            print(f"| {count} | {series} | {times} |", flush=True)


def create_pods(cluster: ControlPlane, namespace: str, count: int) -> list[str]:
    cluster.kubectl("create", "namespace", namespace)
    labels = {"app": NAME}
    container = {"name": NAME, "image": "web:1", "ports": [{"name": "http", "containerPort": 8000}]}
    template = {"metadata": {"labels": labels}, "spec": {"schedulerName": "none", "containers": [container]}}
    spec = {"replicas": count, "selector": {"matchLabels": labels}, "template": template}
    metadata = {"name": NAME, "namespace": namespace}
    cluster.apply({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec})

    def are_created() -> bool:
        return bool(cluster.get(DEPLOYMENTS.path(namespace, NAME))["status"].get("replicas") == count)

    wait_until(are_created, CREATION_SECONDS, "the pods")
    return [each["metadata"]["name"] for each in cluster.get(PODS.path(namespace))["items"]]


def write_samples(prometheus: Prometheus, namespace: str, pods: list[str]) -> int:
    """Give every pod recent samples, and return the number of series."""
    now = round(time.time())
    times = range(now - (SCRAPES - 1) * SCRAPE_SECONDS, now + 1, SCRAPE_SECONDS)
    count = 0
    for pod in pods:
        target = f'namespace="{namespace}",pod="{pod}",job="web",instance="{pod}"'
        counters = list(_counters(target))
        lines = [f"{series} {index} {at}" for series in counters for index, at in enumerate(times)]
        prometheus.backfill("\n".join([*lines, *(f"up{{{target}}} 1 {at}" for at in times), "# EOF", ""]))
        count += len(counters) + 1
    return count


def _counters(target: str) -> Iterator[str]:
    yield from _histogram("http_request_duration_highr_seconds", target)
    for route in ROUTES:
        labels = f'{target},handler="{route}",method="{"POST" if route == "/chat" else "GET"}"'
        yield f'http_requests_total{{{labels},status="2xx"}}'
        yield from _histogram("http_request_duration_seconds", labels)


def _histogram(name: str, labels: str) -> Iterator[str]:
    yield from (f'{name}_bucket{{{labels},le="{bound}"}}' for bound in BOUNDS)
    yield from (f"{name}{part}{{{labels}}}" for part in ("_sum", "_count"))


def arguments(cluster: ControlPlane, prometheus: Prometheus, namespace: str) -> list[str]:
    """Return the arguments of the command line."""
    return ["adopt", f"{namespace}/{NAME}", f"--prometheus={prometheus.url}", f"--kubeconfig={cluster.kubeconfig}"]


def _run(cluster: ControlPlane, prometheus: Prometheus, namespace: str) -> float:
    """Return the seconds of one run, which must have found the exporter."""
    command = [sys.executable, "-m", "agentscaler", *arguments(cluster, prometheus, namespace)]
    started = time.monotonic()
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    seconds = time.monotonic() - started
    if "prometheus-fastapi-instrumentator" not in done.stdout:
        sys.exit(f"The command has not found the exporter:\n{done.stdout}{done.stderr}")
    return seconds


if __name__ == "__main__":
    main()
