"""The resource usage of an idle operator, and a restart of the API server."""

from __future__ import annotations

import time
from contextlib import suppress
from typing import TYPE_CHECKING

import pytest
import requests

from e2e.support.steps import change, wait_ready
from e2e.support.targets import wait, wait_decided
from harness.kind import operator, workload
from harness.kind.stages import say
from harness.kind.timeline import Timeline

if TYPE_CHECKING:
    from collections.abc import Iterator

    from harness.kind.cluster import KindCluster

NAME = "researcher"
REST_SECONDS = 40.0
MAX_MEBIBYTES, MAX_CORES = 192.0, 0.2
"""The chart's memory request, and twice its CPU request, because passes are more frequent here than by default."""


@pytest.fixture(scope="module")
def running(installed: KindCluster) -> Iterator[tuple[KindCluster, str]]:
    """Two idle agents under the operator."""
    with installed.namespace() as namespace:
        agd = workload.agent_deployment(NAME, workload.agent_pod(), tuning={"replicas": {"min": 2, "max": 3}})
        installed.apply(workload.in_namespace(namespace, agd))
        wait_ready(installed, namespace, NAME, 2)
        yield installed, namespace


def test_idle_operator_uses_little_cpu_and_memory(running: tuple[KindCluster, str]) -> None:
    cluster, _ = running
    (pod,) = operator.operator_pods(cluster)
    rested = time.monotonic() + REST_SECONDS
    wait(lambda: time.monotonic() >= rested, "the idle period")
    which = f'namespace="{operator.NAMESPACE}", pod="{pod}", container="operator"'

    def usage() -> tuple[float, float] | None:
        cores = cluster.value(f"sum(rate(container_cpu_usage_seconds_total{{{which}}}[30s]))")
        memory = cluster.value(f"sum(container_memory_rss{{{which}}})")
        if not cores or not memory:
            return None  # cAdvisor has too few samples so far
        say(f"operator at rest: {cores:.3f} cores, rss {memory / 2**20:.0f} MiB")
        return (cores, memory / 2**20) if cores < MAX_CORES else None

    cores, mebibytes = wait(usage, f"less than {MAX_CORES} cores in cAdvisor's metrics")
    assert 0 < cores < MAX_CORES
    assert 0 < mebibytes < MAX_MEBIBYTES


def test_api_server_restart_keeps_capacity_and_the_operator_continues(
    running: tuple[KindCluster, str],
) -> None:
    cluster, namespace = running
    before = {pod["metadata"]["uid"] for pod in cluster.ready_pods_of(namespace, NAME)}
    with Timeline(cluster, namespace, NAME) as seen:
        wait(lambda: seen.sizes, "the replica count")
        since = time.time()
        (process,) = api_servers(cluster)
        cluster.node_exec("kill", "-9", process)

        def another() -> bool:
            with suppress(requests.RequestException):
                return cluster.request("GET", "/readyz").ok and process not in api_servers(cluster)
            return False

        wait(another, "another API server")
        print(f"API server back after {time.time() - since:.1f} s")
        wait_decided(cluster, namespace, NAME)
        change(cluster, namespace, NAME, {"tuning": {"replicas": {"min": 3}}})
        wait_ready(cluster, namespace, NAME, 3)
        print(f"a change was applied after {time.time() - since:.1f} s")
        # The timeline's own watch was interrupted too, and can lag.
        wait(lambda: seen.replicas == 3, "the new replica count")
        assert seen.replicas_between(0, time.time()) == [2, 3]
        assert min(size.available for size in seen.sizes) >= 2
    assert before <= {pod["metadata"]["uid"] for pod in cluster.ready_pods_of(namespace, NAME)}
    assert restarts(cluster) == 0


def api_servers(cluster: KindCluster) -> list[str]:
    """Return the API server's process IDs on the node. There are none for a moment after a kill."""
    return cluster.node_exec("sh", "-c", "pgrep --exact kube-apiserver || true").split()


def restarts(cluster: KindCluster) -> int:
    path = f"/api/v1/namespaces/{operator.NAMESPACE}/pods"
    pods = (cluster.get(f"{path}/{name}") for name in operator.operator_pods(cluster))
    return sum(status["restartCount"] for pod in pods for status in pod["status"]["containerStatuses"])
