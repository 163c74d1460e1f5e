"""Memory use near the limit that the kernel enforces, with and without Agentscaler's protections."""

from __future__ import annotations

import json
import re
import time
from contextlib import ExitStack
from typing import TYPE_CHECKING, Any

import requests

from e2e.support.steps import POLL_SECONDS, READY_SECONDS, restarts, wait_pods
from e2e.support.targets import wait
from e2e.support.together import long_side_by_side
from harness.kind import operator, workload
from harness.kind.load import PodLoad
from harness.kind.timeline import Timeline
from harness.process import wait_until

if TYPE_CHECKING:
    from collections.abc import Callable

    from harness.kind.cluster import KindCluster

MEBIBYTE = 2**20
LIMIT_BYTES = 256 * MEBIBYTE
OBJECTIVE_PERCENT = 65
WORKERS, CACHE_BYTES = 8, 64 * MEBIBYTE
RATE = 5.0  # more than the workers can serve, so that all of them are busy
QUEUE = 8  # short, so that running requests soon have the current size
FACTORS = tuple(0.1 * 1.125**step for step in range(15))
"""The memory per run grows from 6 MB to 33 MB. A step of a quarter can exceed the limit before the next scrape."""
STEPS_AT_THE_END = 3
TOO_MUCH = 0.6
"""A run uses 38 MB."""
NO_ADMISSION_CHECK = f"--memory-limit-bytes={2**40}"
LOAD_SECONDS = 3600.0  # longer than the scenario can take
SETTINGS = {"generation": 1, "workers": {"maxConcurrent": WORKERS}, "cache": {"maxBytes": CACHE_BYTES}}


def template(*more: str) -> dict[str, Any]:
    arguments = ("--seed=3", "--memory-tail-quantile=0.5", f"--queue-size={QUEUE}", *more)
    return workload.agent_pod(time_scale=0.2, memory_scale=0.3, memory_limit=f"{LIMIT_BYTES}", arguments=arguments)


def control(name: str) -> list[dict[str, Any]]:
    """Return the control: the same settings without the operator and the admission check, so the load must kill it."""
    pod = template(NO_ADMISSION_CHECK)
    labels = {"app": name}
    pod["metadata"] = {"labels": labels, "annotations": {"prometheus.io/scrape": "true"}}
    pod["spec"]["volumes"] = [{"name": "settings", "configMap": {"name": name}}]
    pod["spec"]["containers"][0]["volumeMounts"] = [{"name": "settings", "mountPath": "/etc/agentscaler"}]
    return [
        {
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": name},
            "data": {"tuning.json": json.dumps(SETTINGS)},
        },
        {
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {"name": name},
            "spec": {"replicas": 1, "selector": {"matchLabels": labels}, "template": pod},
        },
        workload.service(name, labels),
    ]


def kills(cluster: KindCluster, namespace: str, selector: str) -> int:
    """Count the containers that the kubelet reports as OOMKilled."""
    found = 0
    for pod in cluster.pods(namespace, selector):
        for status in pod["status"].get("containerStatuses") or ():
            states = (status.get("state") or {}, status.get("lastState") or {})
            found += any((state.get("terminated") or {}).get("reason") == "OOMKilled" for state in states)
    return found


class TunedPod:
    """The only pod of an AgentDeployment. Every wait fails at once if the pod is OOMKilled."""

    def __init__(self, cluster: KindCluster, namespace: str, name: str, seen: Timeline) -> None:
        self._cluster, self._namespace, self._name, self._seen = cluster, namespace, name, seen
        (pod,) = cluster.pods_of(namespace, name)
        self._pod: str = pod["metadata"]["name"]

    def wait_followed(self) -> None:
        """Wait until its runs have the current size, and the operator's decision on that is applied.

        Memory therefore rises by one step per control loop, regardless of how long a loop takes.
        """
        begun = self._metric("agent_queue_wait_seconds_count") + QUEUE + WORKERS
        self._wait(lambda: self._metric("agent_queue_wait_seconds_count") >= begun, "runs of the new size")
        since = time.time()
        self._wait(lambda: self._measured_at() > since, "a decision on their memory")
        written = self._seen.written[-1].settings["generation"]
        self._wait(lambda: self._metric("agent_tuning_applied_generation") >= written, "the applied settings")

    def peak_bytes(self) -> int:
        """Return its peak memory from the kernel's high-water mark, which no sampling can miss."""
        found = re.search(r"VmHWM:\s+(\d+) kB", self._cluster.exec(self._namespace, self._pod, "cat", "/proc/1/status"))
        assert found is not None
        return int(found.group(1)) * 1024

    def _wait(self, condition: Callable[[], bool], what: str) -> None:
        def holds() -> bool:
            assert kills(self._cluster, self._namespace, f"agentscaler.dev/name={self._name}") == 0
            return condition()

        wait(holds, what)

    def _measured_at(self) -> float:
        """Return the time of the memory sample that the latest decision used."""
        newest = operator.records(self._cluster, self._namespace, self._name)[-1:]
        signals = newest[0]["observation"]["signals"] if newest else {}
        return float(signals.get("memoryMaxBytes", {}).get("observed_at") or 0.0)

    def _metric(self, series: str) -> float:
        try:
            return self._cluster.metric(self._namespace, self._pod, series)
        except requests.RequestException:
            return 0.0  # too busy to respond


@long_side_by_side
def test_cache_and_workers_shrink_before_an_oom_kill_that_occurs_in_an_unprotected_pod(
    cluster: KindCluster, namespace: str
) -> None:
    name, other = "careful", "careless"
    agd = workload.agent_deployment(
        name,
        template(),
        objectives={"memory": {"targetPercent": OBJECTIVE_PERCENT}},
        # Use the agent's own memory metric, because the kubelet's samples lag.
        signals={
            "windowSeconds": 60,
            "overrides": {"memory": {"metric": "process_resident_memory_bytes", "kind": "Gauge"}},
        },
        tuning={
            "replicas": {"min": 1, "max": 1},
            "workers": {"min": 1, "max": WORKERS, "initial": WORKERS},
            "cache": {"min": "1Mi", "max": f"{CACHE_BYTES}", "initial": f"{CACHE_BYTES}"},
        },
    )
    manifests = [*workload.upstream(), workload.service(name), agd, *control(other)]
    cluster.apply(workload.in_namespace(namespace, *manifests))
    selectors = {name: f"agentscaler.dev/name={name}", other: f"app={other}"}
    loads = [
        PodLoad(
            cluster,
            namespace,
            each,
            rate_per_second=RATE,
            max_duration_seconds=LOAD_SECONDS,
            timeout_seconds=30,
            memory_factor=FACTORS[0],
            name=f"load-{each}",
        )
        for each in selectors
    ]
    with ExitStack() as stack:
        seen = stack.enter_context(Timeline(cluster, namespace, name))  # started early, to record the first write too
        for selector in selectors.values():
            wait_pods(cluster, namespace, selector, 1)
        wait_until(lambda: seen.written, READY_SECONDS, "the first settings")
        for load in loads:
            stack.enter_context(load)
        tuned_pod = TunedPod(cluster, namespace, name, seen)
        for factor in (*FACTORS, *FACTORS[-1:] * STEPS_AT_THE_END):
            for load in loads:
                load.set_body(factor, 0)
            tuned_pod.wait_followed()
        wait(lambda: kills(cluster, namespace, selectors[other]), "the OOM kill of the control pod")
        peak = tuned_pod.peak_bytes()
        print(f"at most {peak / LIMIT_BYTES:.0%} of the limit; workers {seen.workers_between(0, time.time())}")
    assert restarts(cluster, namespace, name) == 0
    caches = [each.settings["cache"]["maxBytes"] for each in seen.written]
    fewer = next(each for each in seen.written if each.workers < WORKERS)
    assert caches[0] == CACHE_BYTES
    # The cache shrinks first. How far it has shrunk by then depends on the runs in flight at that scrape.
    assert fewer.settings["cache"]["maxBytes"] < CACHE_BYTES
    assert min(caches) == MEBIBYTE
    assert peak >= OBJECTIVE_PERCENT / 100 * LIMIT_BYTES  # otherwise there was no pressure


@long_side_by_side
def test_oom_kills_reduce_workers_until_the_pod_survives(cluster: KindCluster, namespace: str) -> None:
    """Its own memory check has no limit, and the operator gets no memory metric. Eight runs do not fit."""
    name = "killed"
    agd = workload.agent_deployment(
        name,
        template(NO_ADMISSION_CHECK),
        signals={"overrides": {"memory": {"metric": "untold", "kind": "Gauge"}}},
        tuning={
            "replicas": {"min": 1, "max": 1},
            "workers": {"min": 1, "max": WORKERS, "initial": WORKERS},
            "cache": {"min": "1Mi", "max": "1Mi"},
        },
    )
    manifests = [*workload.upstream(), workload.service(name), agd]
    cluster.apply(workload.in_namespace(namespace, *manifests))
    selector = f"agentscaler.dev/name={name}"
    load = PodLoad(
        cluster,
        namespace,
        name,
        rate_per_second=RATE,
        max_duration_seconds=LOAD_SECONDS,
        timeout_seconds=30,
        memory_factor=TOO_MUCH,
    )
    with ExitStack() as stack:
        seen = stack.enter_context(Timeline(cluster, namespace, name))
        wait_pods(cluster, namespace, selector, 1)
        wait_until(lambda: seen.written, READY_SECONDS, "the first settings")
        stack.enter_context(load)
        wait(lambda: kills(cluster, namespace, selector), "the OOM kill of the pod")
        wait(lambda: seen.written[-1].workers < WORKERS, "fewer workers")

        def survives() -> bool:
            (pod,) = cluster.pods_of(namespace, name)
            try:
                return cluster.metric(namespace, pod["metadata"]["name"], "agent_queue_wait_seconds_count") >= 50
            except requests.RequestException:
                return False  # between two kills

        # This can take five kills, and the kubelet's restart backoff doubles after each.
        wait_until(survives, 2 * READY_SECONDS, "a process that has done fifty runs", every_seconds=POLL_SECONDS)
        killed = restarts(cluster, namespace, name)
        print(f"{killed} kills; workers {[each.workers for each in seen.written]}")
    rules = [
        step["rule"] for record in operator.records(cluster, namespace, name) for step in record["decision"]["steps"]
    ]
    assert "kills" in rules
