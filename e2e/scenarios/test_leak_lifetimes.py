"""A service whose pods leak 2% of their memory limit per minute runs for three times the lifetime of such a pod.

The lifetime is measured on the same agent without `replaceLeakingPods`. The signal window, the intervals and the
workers have their defaults, which is why the scenario takes 2 hours and has its own suite: `make e2e SUITE=leak`.
"""

from __future__ import annotations

import time
from contextlib import ExitStack
from typing import TYPE_CHECKING, Any

import pytest

from e2e.support.steps import other_than_ok, restarts, wait_ready
from harness.kind import operator, workload
from harness.kind.load import PodLoad
from harness.kind.stages import say

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster

pytestmark = pytest.mark.timeout(5 * 3600)

LIMIT_BYTES = 128 * 2**20
LEAK_BYTES_PER_SECOND = LIMIT_BYTES * 0.02 / 60
LONGEST_LIFETIME_SECONDS = LIMIT_BYTES / LEAK_BYTES_PER_SECOND
LIFETIMES = 3
SCRAPE_SECONDS, POLL_SECONDS = 15, 5.0
REPLACED, UNTREATED = "replaced", "untreated"


def manifests(name: str) -> list[dict[str, Any]]:
    arguments = (f"--leak-bytes-per-second={LEAK_BYTES_PER_SECOND:.0f}", "--memory-tail-quantile=0.5")
    resource = {
        "apiVersion": "agentscaler.dev/v1alpha1",
        "kind": "AgentDeployment",
        "metadata": {"name": name},
        "spec": {
            "template": workload.agent_pod(memory_scale=0.005, memory_limit=f"{LIMIT_BYTES}", arguments=arguments),
            "replaceLeakingPods": name == REPLACED,
            "tuning": {"replicas": {"max": 3}, "cache": {"min": "1Mi", "max": "1Mi"}},
        },
    }
    return [workload.service(name), resource]


def test_leaking_service_outlives_three_pods_without_a_kill_or_a_failed_run(
    cluster: KindCluster, namespace: str
) -> None:
    with ExitStack() as stack:
        stack.enter_context(cluster.scrape_interval(SCRAPE_SECONDS))
        operator.install(cluster, fast=False)
        cluster.apply(
            workload.in_namespace(namespace, *workload.upstream(), *manifests(REPLACED), *manifests(UNTREATED))
        )
        pods = set(wait_ready(cluster, namespace, REPLACED, 1))
        began, lifetime, most = time.monotonic(), None, LIFETIMES * LONGEST_LIFETIME_SECONDS
        load = stack.enter_context(PodLoad(cluster, namespace, REPLACED, rate_per_second=1, max_duration_seconds=most))
        while (seconds := time.monotonic() - began) < LIFETIMES * (lifetime or LONGEST_LIFETIME_SECONDS):
            assert restarts(cluster, namespace, REPLACED) == 0
            for name in {pod["metadata"]["name"] for pod in cluster.pods_of(namespace, REPLACED)} - pods:
                pods.add(name)
                say(f"{seconds / 60:.0f} min: pod {name} was created")
            if lifetime is None and restarts(cluster, namespace, UNTREATED):
                lifetime = seconds
                say(f"{seconds / 60:.0f} min: the untreated pod was killed")
            time.sleep(POLL_SECONDS)
        failures = other_than_ok(load)
        say(f"{load.stats()['finished']} runs on {len(pods)} pods, {sum(failures.values())} failed")
    assert lifetime is not None
    assert failures == {}
    assert len(pods) > LIFETIMES
