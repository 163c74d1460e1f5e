"""With `spec.gate.callerHeader`, users keep the queue-wait objective while the operator scales out for a batch.

The scenario has its own suite, `make e2e SUITE=fair`, because it judges waits and so needs the node to itself.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import TYPE_CHECKING, Any

from e2e.support.command_line import agentscaler
from e2e.support.gated import SMALL_GATE
from e2e.support.gated_agent import agent
from e2e.support.steps import condition, wait_ready
from e2e.support.targets import wait
from harness.kind import workload
from harness.kind.images import AGENT

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster

NAME, WORKERS, MAX_REPLICAS = "fair", 4, 3
TARGET_SECONDS, QUANTILE = 5.0, 0.99
"""The default objective. In order of arrival, users would wait 38 s with one pod, and 11 s with three."""
USER_RUNS_AT_FULL_SIZE = 40


def callers_pod(namespace: str) -> dict[str, Any]:
    """Return a pod that sends the runs of the users and of the batch, and logs their results."""
    program = (Path(__file__).parents[1] / "agents/callers.py").read_text()
    container = {
        "name": "callers",
        "image": AGENT,
        "command": ["python", "-c", program, f"http://{NAME}/run"],
        "resources": {"requests": {"cpu": "20m", "memory": "64Mi"}, "limits": {"memory": "256Mi"}},
        "securityContext": workload.HARDENED,
    }
    spec = {"restartPolicy": "Never", "terminationGracePeriodSeconds": 1, "containers": [container]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "callers", "namespace": namespace}, "spec": spec}


def test_users_keep_their_objective_during_a_batch(installed: KindCluster, namespace: str) -> None:
    cluster = installed
    agd = workload.agent_deployment(
        NAME,
        agent(cluster.images.fastapi),
        gate={"callerHeader": "X-User-Id", "shareQueue": True, **SMALL_GATE},
        tuning={
            "replicas": {"min": 1, "max": MAX_REPLICAS},
            "workers": {"min": WORKERS, "max": WORKERS, "initial": WORKERS},
        },
    )
    service = workload.service(NAME)
    service["spec"]["ports"][0]["targetPort"] = "http"
    cluster.apply(workload.in_namespace(namespace, service, agd))
    wait_ready(cluster, namespace, NAME, 1)
    cluster.apply(callers_pod(namespace))

    def runs(*, batch: bool) -> list[dict[str, Any]]:
        log = cluster.kubectl("logs", f"--namespace={namespace}", "callers", check=False).stdout
        assert "Traceback" not in log, log[-3000:]
        found = (json.loads(line) for line in log.splitlines() if line.startswith("{") and line.endswith("}"))
        return [each for each in found if each["batch"] is batch]

    def explained() -> str:
        text = agentscaler("explain", NAME, f"--namespace={namespace}", f"--kubeconfig={cluster.kubeconfig}")
        return text if "Clients:" in text else ""

    wait(lambda: runs(batch=True), "the first run of the batch")
    wait(lambda: len(cluster.ready_pods_of(namespace, NAME)) == MAX_REPLICAS, "the scale-out")
    enough = len(runs(batch=False)) + USER_RUNS_AT_FULL_SIZE
    print(text := wait(explained, "explain to show the batch"))
    wait(lambda: len(runs(batch=False)) >= enough, "more runs of users")

    users, batch = runs(batch=False), runs(batch=True)
    late_users, late_batch = (
        sum(run["wait_seconds"] > TARGET_SECONDS for run in each) / len(each) for each in (users, batch)
    )
    print(f"late: {late_users:.1%} of {len(users)} runs of users, {late_batch:.1%} of {len(batch)} runs of the batch")
    # A connection can fail before kube-proxy knows the new Service.
    assert {each["status"] for each in users[5:]} == {200}
    assert late_users <= 1 - QUANTILE
    assert late_batch > 0.2, "the batch keeps a queue that users would have to wait in"
    assert "Nested runs" not in text
    assert condition(cluster, namespace, NAME, "UnevenLoad").get("status") != "True"
