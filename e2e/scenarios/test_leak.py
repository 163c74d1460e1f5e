"""An agent that leaks memory is replaced under load, before the kernel kills it."""

from __future__ import annotations

import re
import time
from typing import TYPE_CHECKING

from e2e.support.steps import condition, other_than_ok, restarts, wait_ready
from e2e.support.together import long_side_by_side
from harness.kind import workload
from harness.kind.load import PodLoad
from harness.process import wait_until

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster

LIMIT_BYTES = 512 * 2**20
LEAK_BYTES_PER_SECOND = LIMIT_BYTES * 0.08 / 60
"""The pod would be OOMKilled after about 11 minutes. With a window of 60 s, a leak is confirmed after 6 or 7."""
LIFETIME_SECONDS = LIMIT_BYTES / LEAK_BYTES_PER_SECOND
REPLACED = re.compile(r"pod (\S+) leaks memory and the other pods are ready")


@long_side_by_side
def test_leaking_pod_is_replaced_without_a_kill_or_a_failed_run(cluster: KindCluster, namespace: str) -> None:
    name = "leaking"
    arguments = (f"--leak-bytes-per-second={LEAK_BYTES_PER_SECOND:.0f}", "--memory-tail-quantile=0.5")
    agd = workload.agent_deployment(
        name,
        workload.agent_pod(memory_scale=0.005, memory_limit=f"{LIMIT_BYTES}", arguments=arguments),
        replaceLeakingPods=True,
        tuning={
            "replicas": {"min": 1, "max": 3},
            "workers": {"mode": "Off", "initial": 8},
            "cache": {"min": "1Mi", "max": "1Mi"},
        },
    )
    cluster.apply(workload.in_namespace(namespace, *workload.upstream(), workload.service(name), agd))
    wait_ready(cluster, namespace, name, 1)
    began = time.monotonic()

    def is_replaced() -> bool:
        assert restarts(cluster, namespace, name) == 0
        assert cluster.ready_pods_of(namespace, name)
        # The load is random, so an ordinary scale-in can remove the first pod. Its successor leaks too.
        records = cluster.agent_deployment(namespace, name)["status"].get("records", [])
        pods = (pod for each in records for pod in REPLACED.findall(each["summary"]))
        paths = (f"/api/v1/namespaces/{namespace}/pods/{pod}" for pod in pods)
        return any(cluster.request("GET", path).status_code == 404 for path in paths)

    with PodLoad(cluster, namespace, name, rate_per_second=1.0, max_duration_seconds=1800, timeout_seconds=60) as load:
        wait_until(is_replaced, 2 * LIFETIME_SECONDS, "the replacement of a leaking pod", every_seconds=2.0)
        print(f"the leaking pod was gone after {time.monotonic() - began:.0f} s")
        assert other_than_ok(load) == {}
    assert "replaces pods" in condition(cluster, namespace, name, "MemoryLeak")["message"]
