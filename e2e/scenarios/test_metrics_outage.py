"""The operator keeps capacity while the agents' series are missing, and then while Prometheus is down."""

from __future__ import annotations

import time
from contextlib import contextmanager, suppress
from itertools import pairwise
from typing import TYPE_CHECKING, Any

import requests
import yaml

from e2e.support.steps import READY_SECONDS, other_than_ok, wait_pods, wait_ready
from e2e.support.targets import wait
from e2e.support.together import FRAGILE, slow_side_by_side
from harness.administrator import checked
from harness.kind import workload
from harness.kind.cluster import PROMETHEUS
from harness.kind.load import PodLoad
from harness.kind.timeline import Timeline
from harness.process import wait_until

if TYPE_CHECKING:
    from collections.abc import Iterator

    from harness.kind.cluster import KindCluster

PEAK, QUIET = 10.0, 0.5
"""Runs per second: more than three pods are sized for, and a load for one pod. Noise cannot span that gap."""
WINDOW_SECONDS = 60
BLIND_SECONDS = 25.0
OUTAGE_SECONDS = 120.0
SCALE_IN_SECONDS = 600.0
"""Longer than any window, even if the operator restarts meanwhile."""
TUNING = {
    "replicas": {"min": 1, "max": 3, "behavior": {"scaleDown": {"stabilizationWindowSeconds": 0}}},
    "workers": {"min": 2, "max": 4, "initial": 3},
}


class FragilePrometheus:
    """A separate Prometheus for one namespace, so that its failures do not affect other scenarios.

    Args:
        cluster: The cluster to run it in.
        watched: The namespace that it scrapes.
    """

    def __init__(self, cluster: KindCluster, watched: str) -> None:
        self._cluster = cluster
        self._watched = watched
        text = PROMETHEUS.read_text().replace("@IMAGE@", cluster.images.prometheus)
        self._manifests = list(
            yaml.safe_load_all(text.replace("monitoring", FRAGILE).replace("e2e-", f"e2e-{FRAGILE}-"))
        )

    def start(self) -> None:
        """Create it and wait until it is ready."""
        self._configure(self._watched)
        self._cluster.apply(self._manifests)
        wait_pods(self._cluster, FRAGILE, "app=prometheus", 1)

    def remove(self) -> None:
        """Delete all of its objects."""
        for manifest in self._manifests:
            if "namespace" not in manifest["metadata"]:
                name = f"{manifest['kind']}/{manifest['metadata']['name']}"
                self._cluster.kubectl("delete", "--ignore-not-found", "--wait=false", name)

    def lose_series(self) -> None:
        """Stop all scrapes, and wait until the series have ended."""
        self._configure("nothing")
        self._cluster.apply(self._manifests)
        (pod,) = self._cluster.pods(FRAGILE, "app=prometheus")
        path = f"/api/v1/namespaces/{FRAGILE}/pods/{pod['metadata']['name']}"

        def gone() -> bool:
            # A change to the pod makes the kubelet refresh its volumes.
            touch = {"metadata": {"annotations": {"touched": str(time.time())}}}
            checked(self._cluster.request("PATCH", path, touch, "application/merge-patch+json"))
            with suppress(requests.RequestException):
                self._http("-/reload", "POST")
                return self._series() == 0
            return False

        wait(gone, "the end of the series")

    def heal(self) -> None:
        """Restore the scrape configuration, which applies at the next start."""
        self._configure(self._watched)
        self._cluster.apply(self._manifests)

    def scale(self, replicas: int) -> None:
        """Stop it, or start it again without its data."""
        self._cluster.kubectl("scale", f"--namespace={FRAGILE}", "deployment/prometheus", f"--replicas={replicas}")
        wait_pods(self._cluster, FRAGILE, "app=prometheus", replicas)

    def _series(self) -> int:
        response = self._http("api/v1/query", params={"query": f'{{namespace="{self._watched}"}}'})
        return len(response["data"]["result"])

    def _http(self, path: str, method: str = "GET", params: dict[str, str] | None = None) -> Any:
        response = self._cluster.http(FRAGILE, "services/prometheus:http", path, method=method, params=params)
        response.raise_for_status()
        return response.json() if response.content else {}

    def _configure(self, scraped: str) -> None:
        keep = {"source_labels": ["__meta_kubernetes_namespace"], "regex": scraped, "action": "keep"}
        mine = {"source_labels": ["namespace"], "regex": scraped, "action": "keep"}
        data = next(each["data"] for each in self._manifests if each["kind"] == "ConfigMap")
        settings = yaml.safe_load(data["prometheus.yml"])
        pods, cadvisor = settings["scrape_configs"]
        pods["relabel_configs"] = [
            keep,
            *(
                each
                for each in pods["relabel_configs"]
                if each.keys() != keep.keys() or each["source_labels"] != keep["source_labels"]
            ),
        ]
        cadvisor["metric_relabel_configs"] = [
            mine,
            *(each for each in cadvisor["metric_relabel_configs"] if each["source_labels"] != mine["source_labels"]),
        ]
        data["prometheus.yml"] = yaml.safe_dump(settings)


@contextmanager
def fragile_prometheus(cluster: KindCluster, watched: str) -> Iterator[FragilePrometheus]:
    prometheus = FragilePrometheus(cluster, watched)
    try:
        prometheus.start()
        yield prometheus
    finally:
        prometheus.remove()


def passed(since: float, seconds: float) -> bool:
    return time.time() - since >= seconds


@slow_side_by_side
def test_capacity_is_kept_while_series_or_prometheus_are_unavailable(cluster: KindCluster, namespace: str) -> None:
    name = "blind"
    objectives = {"queueWait": {"quantile": "0.95", "targetMilliseconds": 3000}}
    template = workload.agent_pod(arguments=("--seed=13",))
    agd = workload.agent_deployment(name, template, tuning=TUNING, prometheus=FRAGILE, objectives=objectives)
    with fragile_prometheus(cluster, namespace) as prometheus:
        cluster.apply(workload.in_namespace(namespace, *workload.upstream(), workload.service(name), agd))
        wait_ready(cluster, namespace, name, 1)
        known = time.time()
        with (
            Timeline(cluster, namespace, name) as seen,
            # The first pod gets the whole peak until the others have started, and needs minutes to drain that queue.
            PodLoad(
                cluster, namespace, name, rate_per_second=PEAK, max_duration_seconds=3600, timeout_seconds=READY_SECONDS
            ) as load,
        ):
            wait_until(lambda: seen.replicas > 1, READY_SECONDS, "more replicas")
            wait(lambda: len(cluster.ready_pods_of(namespace, name)) == seen.replicas, "its pods")
            # Wait for a full window, so that only the missing metrics can prevent a scale-in.
            wait_until(lambda: passed(known, WINDOW_SECONDS + 15), 120, "a full window of signals")
            prometheus.lose_series()
            blind, peak = time.time(), seen.replicas
            load.set_rate(QUIET)
            wait_until(lambda: passed(blind, BLIND_SECONDS), 60, "a while without series")
            prometheus.heal()
            prometheus.scale(0)
            stopped = time.time()
            wait_until(lambda: passed(stopped, OUTAGE_SECONDS), 180, "two minutes without Prometheus")
            restarted = time.time()
            prometheus.scale(1)
            back = time.time()
            for steps in (seen.replicas_between(blind, back), seen.workers_between(blind, back)):
                assert all(after >= before for before, after in pairwise(steps)), steps
            wait_until(lambda: seen.replicas < peak, SCALE_IN_SECONDS, "scale-in after the metrics are back")
            print(f"{peak} replicas, fewer {time.time() - back:.1f} s after Prometheus came back")
            # Prometheus may have scraped for a while before its pod was reported as ready.
            assert passed(restarted, WINDOW_SECONDS)
            assert other_than_ok(load) == {}
