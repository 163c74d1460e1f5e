"""A queue worker with a gate: its model calls add pods, and it can finish its jobs after SIGTERM."""

from __future__ import annotations

from typing import TYPE_CHECKING

from e2e.support.gated import SMALL_GATE
from e2e.support.steps import change, condition, wait_pods, wait_ready
from e2e.support.targets import wait
from e2e.support.together import side_by_side
from harness.kind import workload
from harness.kind.images import AGENT

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster

LAST_CALLS = 3
WORKER = f"""
import json, os, signal, threading, urllib.request

def call(path, body):
    request = urllib.request.Request(os.environ["OPENAI_BASE_URL"] + path, json.dumps(body).encode())
    urllib.request.urlopen(request).read()

stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())
while not stopping.is_set():
    call("/chat/completions", {{"messages": [{{"role": "user"}}]}})
for _ in range({LAST_CALLS}):
    call("/chat/completions", {{"messages": [{{"role": "user"}}]}})
    print("call after SIGTERM", flush=True)
signal.pause()
"""
"""Runs one job at a time. After its last job it stays, so that its log can be read."""


@side_by_side
def test_worker_scales_on_its_calls_and_can_call_its_model_after_sigterm(cluster: KindCluster, namespace: str) -> None:
    name = "worker"
    cluster.apply(workload.in_namespace(namespace, *workload.upstream(answer_seconds=2)))
    wait_pods(cluster, namespace, f"app={workload.UPSTREAM}", 1)
    container = {
        "name": "worker",
        "image": AGENT,
        "command": ["python", "-c", WORKER],
        "env": [{"name": "OPENAI_BASE_URL", "value": f"http://{workload.UPSTREAM}/v1"}],
        "resources": {"requests": {"cpu": "5m", "memory": "16Mi"}, "limits": {"memory": "64Mi"}},
        "securityContext": workload.HARDENED,
    }
    agd = workload.agent_deployment(
        name,
        {"spec": {"terminationGracePeriodSeconds": 60, "containers": [container]}},
        gate={"providers": ["openai"], **SMALL_GATE},
        tuning={"replicas": {"min": 1, "max": 2}, "workers": {"initial": 1}},
    )
    cluster.apply(workload.in_namespace(namespace, agd))
    pods = wait_ready(cluster, namespace, name, 2)
    assert not condition(cluster, namespace, name, "RunsInBackground")

    change(cluster, namespace, name, {"replicas": 0})
    for pod in pods:
        log = ("logs", f"--namespace={namespace}", pod, "--container=worker")
        wait(lambda log=log: cluster.kubectl(*log).stdout.count("after SIGTERM") == LAST_CALLS, "the last job's calls")
    cluster.kubectl("delete", "pods", f"--namespace={namespace}", *pods, "--grace-period=1", "--ignore-not-found")
