"""`kubectl drain` on a cluster with two nodes: during sleep, during a wake and during a protected long run.

Each service starts on the worker, which is then drained. Clients, the operator and Prometheus use the other node.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from e2e.support.sleeping import STANDBY_LABEL, manifests
from e2e.support.steps import READY_SECONDS, condition
from e2e.support.targets import standing, wait, wait_decided
from harness.administrator import is_true
from harness.kind import workload
from harness.kind.lifecycle import kind_cluster

if TYPE_CHECKING:
    from collections.abc import Iterator

    from harness.kind.cluster import KindCluster

NAME = "drained"
AGENT, STANDBY = f"app={NAME},!{STANDBY_LABEL}", STANDBY_LABEL
_CLIENT = """\
import os, sys, threading, time, urllib.request
url, body, count = sys.argv[1], sys.argv[2].encode() or None, int(sys.argv[3])
def call(number):
    os.write(1, f"{number} open\\n".encode())
    try:
        with urllib.request.urlopen(urllib.request.Request(url, body, {"Content-Type": "application/json"})) as reply:
            result, _ = reply.status, reply.read()
    except Exception as error:
        result = error
    os.write(1, f"{number} {result}\\n".encode())
for number in range(count):
    threading.Thread(target=call, args=(number,)).start()
    time.sleep(1)
"""


@pytest.fixture(scope="session")
def cluster() -> Iterator[KindCluster]:
    with kind_cluster(worker=True) as running:
        yield running


class Client:
    """A pod that sends one request a second to the Service, and never retries."""

    def __init__(self, cluster: KindCluster, namespace: str, path: str, count: int = 600) -> None:
        self._cluster, self._namespace, self._name = cluster, namespace, f"client-{path}"
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": self._name}, **standing()}
        pod["spec"] |= {"nodeName": cluster.node, "restartPolicy": "Never"}
        (container,) = pod["spec"]["containers"]
        body = "{}" if path == "run" else ""
        container["command"] = ["python3", "-c", _CLIENT, f"http://{NAME}/{path}", body, str(count)]
        container["resources"] = {"requests": {"cpu": "20m"}, "limits": {"memory": "128Mi"}}
        cluster.apply(workload.in_namespace(namespace, pod))
        wait(self.results, "the first request")

    def results(self) -> dict[int, str]:
        """Return the status or the error of each request, or `open`."""
        log = self._cluster.kubectl("logs", f"--namespace={self._namespace}", self._name, check=False).stdout
        return {int(number): result for number, _, result in (line.partition(" ") for line in log.splitlines())}

    def failures(self) -> dict[int, str]:
        """Wait for the end of the requests that have been sent, and return those that failed."""
        sent = self.results().keys()
        ended = wait(lambda: (now := self.results()) and all(now[x] != "open" for x in sent) and now, "all responses")
        return {number: ended[number] for number in sent if ended[number] != "200"}


def asleep_on_the_worker(
    cluster: KindCluster, namespace: str, *, startup_seconds: int = 0, run_seconds: int = 1, **more: Any
) -> None:
    """Create the service and wait until it sleeps. Until `drain`, new pods can start only on the worker."""
    cluster.kubectl("cordon", cluster.node)
    cluster.kubectl("uncordon", cluster.worker)
    documents = manifests(NAME, cluster.images.fastapi)
    (spec,) = (each["spec"] for each in documents if each["kind"] == "AgentDeployment")
    spec |= more
    spec["template"]["spec"]["terminationGracePeriodSeconds"] = 15
    (container,) = spec["template"]["spec"]["containers"]
    container["env"] = [{"name": "RUN_SECONDS", "value": str(run_seconds)}]
    container["readinessProbe"]["initialDelaySeconds"] = startup_seconds
    cluster.apply(workload.in_namespace(namespace, *documents))
    wait(lambda: is_asleep(cluster, namespace) and nodes(cluster, namespace, STANDBY), "sleep")
    assert nodes(cluster, namespace, STANDBY) == {cluster.worker}


def is_asleep(cluster: KindCluster, namespace: str) -> bool:
    is_empty = not cluster.kubectl("get", "pods", f"--namespace={namespace}", f"--selector={AGENT}", "-oname").stdout
    return is_empty and condition(cluster, namespace, NAME, "Sleeping").get("status") == "True"


def nodes(cluster: KindCluster, namespace: str, selector: str) -> set[str]:
    """Return the nodes of the selected pods that are not terminating."""
    return {pod["spec"]["nodeName"] for pod in cluster.pods(namespace, selector) if "nodeName" in pod["spec"]}


def drain(cluster: KindCluster) -> str:
    """Drain the worker as an administrator would, and return the output."""
    cluster.kubectl("uncordon", cluster.node)
    options = ("--ignore-daemonsets", "--delete-emptydir-data", f"--timeout={READY_SECONDS:.0f}s")
    done = cluster.kubectl("drain", cluster.worker, *options)
    print(done.stdout, done.stderr)
    return done.stdout + done.stderr


def wait_moved(cluster: KindCluster, namespace: str, selector: str) -> None:
    wait(lambda: any(is_true(pod, "Ready") for pod in cluster.pods(namespace, selector)), f"a ready pod of {selector}")
    assert nodes(cluster, namespace, selector) == {cluster.node}


def test_a_drain_during_sleep_moves_the_standby_and_refuses_no_request(installed: KindCluster, namespace: str) -> None:
    cluster = installed
    asleep_on_the_worker(cluster, namespace)
    checks = Client(cluster, namespace, "health")  # They do not wake it, and a run would take the same path.
    drain(cluster)
    wait_moved(cluster, namespace, STANDBY)
    wait_decided(cluster, namespace, NAME)
    assert checks.failures() == {}
    assert Client(cluster, namespace, "run", 1).failures() == {}


def test_a_drain_during_a_wake_loses_no_parked_run(installed: KindCluster, namespace: str) -> None:
    cluster = installed
    asleep_on_the_worker(cluster, namespace, startup_seconds=20)
    runs = Client(cluster, namespace, "run")
    wait(lambda: nodes(cluster, namespace, AGENT) == {cluster.worker}, "the first pod")
    assert set(runs.results().values()) == {"open"}
    drain(cluster)
    wait_moved(cluster, namespace, AGENT)
    wait_decided(cluster, namespace, NAME)
    assert runs.failures() == {}


def test_a_drain_waits_for_a_protected_run_that_woke_the_service(installed: KindCluster, namespace: str) -> None:
    cluster = installed
    asleep_on_the_worker(cluster, namespace, run_seconds=80, disruptionProtection={"podDisruptionBudget": True})
    run = Client(cluster, namespace, "run", 1)
    budgets = f"/apis/policy/v1/namespaces/{namespace}/poddisruptionbudgets"
    wait(lambda: any(each["status"]["expectedPods"] for each in cluster.get(budgets)["items"]), "the protection")
    assert (nodes(cluster, namespace, AGENT), run.results()) == ({cluster.worker}, {0: "open"})
    assert "would violate the pod's disruption budget" in drain(cluster)
    assert run.results() == {0: "200"}
    assert cluster.get(budgets)["items"] == []
