"""The operator is killed or paused while it works. It runs as a leader and a standby."""

from __future__ import annotations

import random
import threading
import time
from itertools import pairwise
from typing import TYPE_CHECKING, Any, NamedTuple

import pytest
import requests

from e2e.support.sleeping import Sleeper
from e2e.support.steps import READY_SECONDS, change, other_than_ok, restarts, wait_ready
from e2e.support.targets import wait, wait_decided
from harness.kind import artifacts, operator, workload
from harness.kind.load import PodLoad
from harness.kind.timeline import Timeline
from harness.process import wait_until

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from e2e.support.together import Together
    from harness.kind.cluster import KindCluster

NAME = "kept"
RATE, MORE = 1.0, 12.0  # The first rate is so low that noise adds no workers, which would later be removed.
KILLED_LEADERS = 3
"""The most attempts for a standby to take over in time. A busy machine can be late once. On a fast one, the killed
container can restart so soon that it wins the election. The kubelet delays its next restart."""
LEASE_SECONDS = 15.0
FIRST_TICK_SECONDS = LEASE_SECONDS + 7.0
ASLEEP_SECONDS = 1.5 * LEASE_SECONDS
WATCH_SECONDS = 8.0  # several ticks
CALM_SECONDS = 600.0
"""After the operator starts, it does not scale in for a full window, and it keeps workers even longer."""
KILLS = 10
MAX_GAP_SECONDS = 9.0
"""Twice the operator's startup time, so that some are killed before their first pass."""
SLEEPERS = 8
SECOND = {"version": "2"}
TUNING: dict[str, dict[str, Any]] = {
    "replicas": {"min": 2, "max": 3, "behavior": {"scaleDown": {"stabilizationWindowSeconds": 0}}},
    "workers": {"min": 2, "max": 5, "initial": 4},  # too few for two pods to serve the higher rate
    "cache": {"min": "8Mi", "max": "32Mi"},  # small, so that memory never reduces the workers
}


class Served(NamedTuple):
    """A service under load that the operator manages."""

    cluster: KindCluster
    namespace: str
    seen: Timeline
    load: PodLoad


@pytest.fixture(scope="module")
def served(together: Together, request: pytest.FixtureRequest) -> Iterator[Served]:
    cluster, failed = together.cluster, request.session.testsfailed
    with cluster.namespace() as namespace:
        agd = workload.agent_deployment(NAME, workload.agent_pod(arguments=("--seed=11",)), tuning=TUNING)
        cluster.apply(workload.in_namespace(namespace, *workload.upstream(), workload.service(NAME), agd))
        wait_ready(cluster, namespace, NAME, 2)
        with (
            Timeline(cluster, namespace, NAME) as seen,
            PodLoad(cluster, namespace, NAME, rate_per_second=RATE, max_duration_seconds=3600) as load,
        ):
            yield Served(cluster, namespace, seen, load)
        if request.session.testsfailed > failed:
            artifacts.collect(cluster, "operator", [namespace, operator.NAMESPACE])


def metric_of(cluster: KindCluster, pod: str, name: str) -> float | None:
    """Return a metric of one operator pod, or None if it does not respond."""
    try:
        return cluster.metric(operator.NAMESPACE, pod, name)
    except (requests.RequestException, KeyError):
        return None


def leader(cluster: KindCluster) -> str:
    """Wait for a leader and a standby, and return the leader's pod."""

    def found() -> str:
        pods = {pod: metric_of(cluster, pod, "agentscaler_leader") for pod in operator.operator_pods(cluster)}
        leading = [pod for pod, leads in pods.items() if leads == 1]
        return leading[0] if sorted(pods.values(), key=str) == [0, 1] else ""

    return wait(found, "a leader and a standby")


def other_than(cluster: KindCluster, pod: str) -> str:
    (found,) = set(operator.operator_pods(cluster)) - {pod}
    return found


def wait_for_minimum(served: Served) -> float:
    """Wait until the service is at its minimum, and return the time. Any reduction after that is a bug."""
    wait_until(
        lambda: served.seen.written and served.seen.replicas == TUNING["replicas"]["min"],
        CALM_SECONDS,
        "the minimum replica count",
    )
    return time.time()


def signal_operator(cluster: KindCluster, pod: str, signal: str) -> None:
    """Send a signal to the process of one operator pod, as root of its node."""
    script = (
        f"for p in $(pgrep -f 'agentscaler run'); do "
        f"grep -qz '^HOSTNAME={pod}$' /proc/$p/environ && kill -{signal} $p && echo $p; done; true"
    )
    assert cluster.node_exec("sh", "-c", script).split()


def wait_first_tick(cluster: KindCluster, pods: Sequence[str], since: float) -> tuple[str, float]:
    """Wait until one of these pods leads and has finished a pass. Return it, and the seconds from `since` to that."""

    def ticked() -> tuple[str, float] | None:
        for pod in pods:
            at = metric_of(cluster, pod, "agentscaler_last_tick_timestamp_seconds")
            if at is not None and at > since and metric_of(cluster, pod, "agentscaler_leader") == 1:
                return pod, at - since
        return None

    return wait_until(ticked, READY_SECONDS, "the first tick of a new leader")


def written_by(cluster: KindCluster, pod: str) -> float | None:
    """Count the writes of one operator pod, except for the Lease and access reviews, which a standby sends too."""
    try:
        response = cluster.http(operator.NAMESPACE, f"pods/{pod}:8080", "metrics")
        response.raise_for_status()
    except requests.RequestException:
        return None
    lines = [line for line in response.text.splitlines() if line.startswith("agentscaler_kube_requests_total{")]
    reads = ('verb="get"', 'verb="list"', 'verb="watch"', 'resource="leases', 'resource="selfsubjectaccessreviews')
    return sum(float(line.rpartition(" ")[2]) for line in lines if not any(read in line for read in reads))


def renewed(cluster: KindCluster, namespace: str) -> dict[str, int]:
    """Return the generations of the sleepers' Deployments, once all have the second template."""
    found: dict[str, int] = {}
    for item in cluster.get(f"/apis/apps/v1/namespaces/{namespace}/deployments")["items"]:
        annotations = item["spec"]["template"]["metadata"].get("annotations") or {}
        if item["metadata"]["name"].startswith("sleeper-") and annotations == SECOND:
            found[item["metadata"]["name"]] = item["metadata"]["generation"]
    return found if len(found) == SLEEPERS else {}


def assert_no_reduction(served: Served, since: float) -> None:
    """Assert that neither replicas nor workers have decreased since this time."""
    seen = served.seen
    for steps in (seen.replicas_between(since, time.time()), seen.workers_between(since, time.time())):
        assert all(after >= before for before, after in pairwise(steps)), (seen.sizes, seen.written)


def test_a_standby_acts_soon_after_the_leader_was_killed(served: Served) -> None:
    cluster, began = served.cluster, wait_for_minimum(served)
    for _ in range(KILLED_LEADERS):
        first = leader(cluster)
        standby = other_than(cluster, first)
        killed = time.time()
        signal_operator(cluster, first, "KILL")
        winner, took = wait_first_tick(cluster, (standby, first), killed)
        print(f"first tick of the {'standby' if winner == standby else 'restarted pod'} {took:.1f} s after the kill")
        lease = cluster.get(f"/apis/coordination.k8s.io/v1/namespaces/{operator.NAMESPACE}/leases/{operator.RELEASE}")
        assert lease["spec"]["holderIdentity"].startswith(winner)
        if winner == standby and took <= FIRST_TICK_SECONDS:
            break
    assert winner == standby
    assert took <= FIRST_TICK_SECONDS
    assert_no_reduction(served, began)


def test_leader_paused_past_its_lease_writes_nothing_when_it_resumes(served: Served) -> None:
    cluster, namespace = served.cluster, served.namespace
    asleep = leader(cluster)
    awake = other_than(cluster, asleep)
    names = [f"sleeper-{number}" for number in range(SLEEPERS)]
    # No pods are needed, because the test only counts writes.
    made = [workload.agent_deployment(each, workload.agent_pod(), replicas=0) for each in names]
    cluster.apply(workload.in_namespace(namespace, *made))
    stopped = time.time()
    signal_operator(cluster, asleep, "STOP")  # during their creation, or just before
    try:
        wait_first_tick(cluster, (awake,), stopped)
        for each in names:
            change(cluster, namespace, each, {"template": {"metadata": {"annotations": SECOND}}})

        settled = wait(lambda: renewed(cluster, namespace), "the standby's templates")
        wait_until(lambda: time.time() - stopped >= ASLEEP_SECONDS, 60, "the expiry of the Lease")
    finally:
        signal_operator(cluster, asleep, "CONT")

    def count() -> list[float]:
        number = written_by(cluster, asleep)
        return [] if number is None else [number]  # a list, because 0 is a valid result

    first = wait(count, "the write count of the resumed operator")
    woke = time.time()
    wait_until(lambda: time.time() - woke >= WATCH_SECONDS, 60, "several ticks")
    assert wait(count, "its write count") == first
    wait(
        lambda: [metric_of(cluster, pod, "agentscaler_leader") for pod in (asleep, awake)] == [0, 1],
        "the one asleep to stand by, and the other one to lead",
    )
    # None of the writes that were pending at the pause has been applied.
    assert renewed(cluster, namespace) == settled


def test_ten_kills_at_random_moments_never_reduce_capacity(served: Served) -> None:
    cluster, began = served.cluster, wait_for_minimum(served)
    moments = random.Random(4)
    pause = threading.Event()
    for kill in range(KILLS):
        pause.wait(moments.uniform(0, MAX_GAP_SECONDS))
        pods = wait(lambda: operator.operator_pods(cluster), "a pod to kill")
        pod = moments.choice(pods)
        cluster.kubectl("delete", f"--namespace={operator.NAMESPACE}", "pod", pod, "--force", "--grace-period=0")
        if kill == KILLS // 3:
            served.load.set_rate(MORE)
    wait_until(lambda: served.seen.replicas > 2, READY_SECONDS, "more replicas for more load")
    assert_no_reduction(served, began)
    assert other_than_ok(served.load) == {}
    assert restarts(cluster, served.namespace, NAME) == 0
    leader(cluster)


def test_a_request_wakes_a_service_although_the_leader_was_just_killed(together: Together, namespace: str) -> None:
    cluster = together.cluster
    service = Sleeper(cluster, namespace, "sleepy", cluster.images.fastapi)
    service.until_asleep()
    first = leader(cluster)
    second, killed = other_than(cluster, first), time.time()
    signal_operator(cluster, first, "KILL")
    wait_first_tick(cluster, (second, first), killed)
    wait_decided(cluster, namespace, service.name)
    assert not service.pods(standby=False), "a new leader alone wakes nothing"

    signal_operator(cluster, leader(cluster), "KILL")
    began, ended = service.call("/run", "{}")
    print(f"the first response took {ended - began:.1f} s")
