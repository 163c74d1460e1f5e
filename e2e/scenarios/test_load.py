"""Rising and falling load, and the delivery of settings to running pods."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from e2e.support.steps import READY_SECONDS, change, other_than_ok, restarts, wait_ready
from e2e.support.targets import wait
from e2e.support.together import slow_side_by_side
from harness.kind import workload
from harness.kind.load import PodLoad
from harness.kind.timeline import Timeline
from harness.process import wait_until

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster

# Runs per second. A run takes about 0.9 s, and the quiet load needs no third pod even at twice that.
QUIET, SPIKE = 1.0, 18.0
FIRST_WORKERS = 4
DELIVERY_SECONDS = 5.0
DELIVERIES = 3
TUNING = {
    "replicas": {"min": 2, "max": 3, "behavior": {"scaleDown": {"stabilizationWindowSeconds": 0}}},
    "workers": {"min": 2, "max": 10, "initial": FIRST_WORKERS},  # too few for two pods to serve the spike
    "cache": {"min": "8Mi", "max": "64Mi"},
}
SCALE_IN_SECONDS = 600.0
"""Longer than any window, even if the operator restarts meanwhile."""
OBJECTIVES = {"queueWait": {"quantile": "0.95", "targetMilliseconds": 3000}}


def delivered(cluster: KindCluster, namespace: str, name: str, seen: Timeline, minimum: int) -> dict[str, float]:
    """Raise the minimum workers, and return each pod's seconds from the write until it applied them."""
    since = time.time()
    change(cluster, namespace, name, {"tuning": {"workers": {"min": minimum, "initial": minimum}}})
    written = wait_until(
        lambda: next((each for each in seen.written if each.at > since and each.workers >= minimum), None),
        READY_SECONDS,
        "the write",
    )

    def in_both() -> dict[str, float]:
        took = seen.seconds_until_applied(written)
        return took if len(took) == 2 and max(took.values()) < float("inf") else {}

    return wait_until(in_both, READY_SECONDS, "the new limit in each pod")


@slow_side_by_side
def test_workers_apply_at_once_and_replicas_follow_a_spike_and_its_end(cluster: KindCluster, namespace: str) -> None:
    name = "spiky"
    template = workload.agent_pod(arguments=("--seed=1",))
    agd = workload.agent_deployment(name, template, tuning=TUNING, objectives=OBJECTIVES)
    cluster.apply(workload.in_namespace(namespace, *workload.upstream(), workload.service(name), agd))
    wait_ready(cluster, namespace, name, 2)
    with (
        Timeline(cluster, namespace, name, agents=True) as seen,
        # Start without load. Otherwise the operator would raise the workers before the test does.
        PodLoad(cluster, namespace, name, rate_per_second=0, max_duration_seconds=1800) as load,
    ):
        wait_until(lambda: len({each.pod for each in seen.agents}) == 2, READY_SECONDS, "both pods seen")

        # A user's change applies in every pod within seconds. A kubelet that is starting many pods can be late once,
        # but without the volume refresh it is late every time.
        for minimum in range(FIRST_WORKERS + 1, FIRST_WORKERS + 1 + DELIVERIES):
            took = delivered(cluster, namespace, name, seen, minimum)
            print(f"applied after {took}")
            if max(took.values()) <= DELIVERY_SECONDS:
                break
        assert max(took.values()) <= DELIVERY_SECONDS

        began = time.time()
        load.set_rate(SPIKE)
        wait_until(lambda: seen.agents[-1].workers > minimum, READY_SECONDS, "more workers in a pod")
        print(f"workers in a pod after {time.time() - began:.1f} s")
        wait_until(lambda: seen.replicas > 2, READY_SECONDS, "more replicas")
        print(f"replicas after {time.time() - began:.1f} s")
        peak = seen.replicas
        wait(lambda: len(cluster.ready_pods_of(namespace, name)) > 2, "a third pod that is ready")

        over = time.time()
        load.set_rate(QUIET)
        wait_until(lambda: seen.replicas == 2, SCALE_IN_SECONDS, "as many replicas as before")
        print(f"replicas back after {time.time() - over:.1f} s")
        print(f"workers {seen.workers_between(0, time.time())}, most replicas {peak}")

        assert other_than_ok(load) == {}
    assert restarts(cluster, namespace, name) == 0
