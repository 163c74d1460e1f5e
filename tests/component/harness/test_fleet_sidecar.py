"""Pods of the fleet with a native sidecar: the gate, as the operator renders it."""

from collections.abc import Iterator

import pytest
import requests

from agentscaler.api.gate import Gate
from agentscaler.sidecar.container import add_gate
from agentscaler.sidecar.running import CONTAINER
from demo.plan import manifest
from harness.cluster import ControlPlane
from harness.fleet.handle import Fleet
from harness.load import Load
from harness.process import REQUEST_SECONDS, WAIT_TIMEOUT_SECONDS, wait_until
from harness.upstream import Upstream

NAME = "researcher"


@pytest.fixture
def fleet(cluster: ControlPlane, namespace: str, upstream: Upstream) -> Iterator[Fleet]:
    with Fleet(cluster.kubeconfig, upstream.url, namespace=namespace) as running:
        yield running


@pytest.fixture
def pods(cluster: ControlPlane, namespace: str, fleet: Fleet) -> list[str]:
    """Two pods of the demo's agent, each behind its gate."""
    template = manifest().body["spec"]["template"]
    labels = template["metadata"]["labels"] | {"app": NAME}
    template["metadata"]["labels"] = labels
    pod = template["spec"]
    settings = {"name": "settings", "configMap": {"name": "settings", "optional": True}}
    pod["volumes"] = [settings]
    mount = {"name": "settings", "mountPath": "/etc/agentscaler"}
    add_gate(pod, pod["containers"][0], Gate(line=("openai",)), "agentscaler.dev/operator:0.1.0", mount)
    cluster.apply(
        {
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {"name": NAME, "namespace": namespace},
            "spec": {"replicas": 2, "selector": {"matchLabels": {"app": NAME}}, "template": template},
        }
    )
    wait_until(lambda: len(fleet.endpoints(namespace, NAME)) == 2, WAIT_TIMEOUT_SECONDS, "two pods")
    return [endpoint.pod for endpoint in fleet.endpoints(namespace, NAME)]


@pytest.mark.full
def test_runs_and_provider_calls_pass_the_gate_and_scale_in_loses_no_run(
    cluster: ControlPlane, namespace: str, fleet: Fleet, upstream: Upstream, pods: list[str]
) -> None:
    with Load(fleet.url, namespace, NAME, rate_per_second=8, max_duration_seconds=60) as load:
        wait_until(lambda: len(load.stats()["by_pod"]) == 2, WAIT_TIMEOUT_SECONDS, "runs on both")
        cluster.kubectl("scale", "-n", namespace, f"deployment/{NAME}", "--replicas=1")
        wait_until(lambda: fleet.stats()["totals"]["pods"] == 1, WAIT_TIMEOUT_SECONDS, "the removal of one pod")
        load.set_rate(0)
        wait_until(lambda: load.stats()["in_flight"] == 0, WAIT_TIMEOUT_SECONDS, "the last responses")
        records = load.records()
    assert {record.status for record in records} == {"ok"}
    assert all(record.queue_wait_seconds is not None for record in records), "only the gate reports the queue wait"
    totals = fleet.stats()["totals"]
    assert (totals["drained"], totals["drain_kills"], totals["lost_runs"], totals["restarts"]) == (1, 0, 0, 0)

    (target,) = fleet.targets()
    metrics = requests.get(f"http://{target['targets'][0]}/metrics", timeout=REQUEST_SECONDS).text
    (calls,) = [line for line in metrics.splitlines() if 'calls_total{outcome="success",provider="openai"}' in line]
    assert 0 < float(calls.split()[-1]) <= upstream.stats()["calls"]
    memory = requests.get(f"{fleet.url}/metrics", timeout=REQUEST_SECONDS).text
    assert [line.split('container="')[1].split('"')[0] for line in memory.splitlines()] == [CONTAINER, "agent"]
    assert target["labels"]["pod"] in pods
