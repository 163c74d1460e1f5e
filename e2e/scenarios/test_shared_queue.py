"""With `spec.gate.shareQueue`, new pods serve the clients of an old pod, and sessions stay on their pod."""

from __future__ import annotations

from typing import TYPE_CHECKING

from e2e.support.gated import METRICS_PORT, SMALL_GATE
from e2e.support.gated_agent import RUN_SECONDS, agent
from e2e.support.mcp_client import McpClient
from e2e.support.steps import change, condition, other_than_ok, wait_ready
from e2e.support.targets import wait
from e2e.support.together import long_side_by_side, side_by_side, with_agents
from harness.kind import agents, operator, workload
from harness.kind.load import PodLoad

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster

GATE_PORT = 15080
WORKERS = 3
SERVED = 'agent_requests_total{status="success"}'
FORWARDED = 'agent_session_requests_total{route="forwarded"}'


def start(cluster: KindCluster, namespace: str, name: str, image: str) -> str:
    """Start a service with one pod and a shared queue, and return the name of the pod."""
    tuning = {"replicas": {"mode": "Off"}, "workers": {"mode": "Off", "initial": WORKERS}}
    agd = workload.agent_deployment(name, agent(image), gate={"shareQueue": True, **SMALL_GATE}, tuning=tuning)
    service = workload.service(name)
    service["spec"]["ports"][0]["targetPort"] = "http"
    cluster.apply(workload.in_namespace(namespace, service, agd))
    (pod,) = wait_ready(cluster, namespace, name, 1)
    return pod


def address(cluster: KindCluster, namespace: str, pod: str) -> str:
    """Return the address at which the gate of one pod accepts requests."""
    return f"{cluster.get(f'/api/v1/namespaces/{namespace}/pods/{pod}')['status']['podIP']}:{GATE_PORT}"


def metric(cluster: KindCluster, namespace: str, pod: str, series: str) -> float:
    """Return a value that the gate of a pod exports."""
    return cluster.metric(namespace, pod, series, port=METRICS_PORT)


@side_by_side
def test_clients_of_one_pod_are_served_by_all_pods_after_a_scale_out(cluster: KindCluster, namespace: str) -> None:
    name = "pinned"
    first = start(cluster, namespace, name, cluster.images.fastapi)
    # The clients use the pod's address, so they return to the same pod even if its gate closes their connections.
    pinned = address(cluster, namespace, first)
    with PodLoad(
        cluster, namespace, pinned, rate_per_second=1, max_duration_seconds=900, keep_connections=True
    ) as load:
        change(cluster, namespace, name, {"replicas": 3})
        pods = wait_ready(cluster, namespace, name, 3)
        load.set_rate(2 * WORKERS / RUN_SECONDS)  # twice what one pod can serve
        wait(lambda: all(metric(cluster, namespace, pod, SERVED) >= 10 for pod in pods), "runs on every pod")

        def observed() -> bool:
            signals = operator.records(cluster, namespace, name)[-1]["observation"]["signals"]
            return signals["peerLinks"]["value"] == 3 * 2 and bool(signals["sharedRunRate"]["value"])

        wait(observed, "the operator to see that sharing works")
        wait(lambda: condition(cluster, namespace, name, "QueueShared").get("status") == "True", "QueueShared")
        assert other_than_ok(load) == {}
        served, stats = [metric(cluster, namespace, pod, SERVED) for pod in pods], load.stats()
        assert sum(served) == stats["finished"], "every run is served and counted once"
        print(f"runs by pod: {served}, latency: {stats['latency_seconds']}")


@with_agents("mcp")
@long_side_by_side
def test_an_mcp_session_survives_a_scale_out_and_its_pod_is_removed_last(cluster: KindCluster, namespace: str) -> None:
    name, image = "stateful", agents.image("mcp")
    first = start(cluster, namespace, name, image)
    early = McpClient(cluster, namespace, "early", image, name)
    early.continues_on(first)

    change(cluster, namespace, name, {"replicas": 3})
    new = sorted(set(wait_ready(cluster, namespace, name, 3)) - {first})
    # Without its session, a new pod would be removed before the first one.
    late = McpClient(cluster, namespace, "late", image, address(cluster, namespace, new[0]))
    wait(lambda: all(metric(cluster, namespace, pod, FORWARDED) >= 3 for pod in new), "calls through both new pods")
    early.continues_on(first)

    early.stop()
    late.continues_on(new[0])
    sessions = f'agent_sessions{{namespace="{namespace}"}} > 0'
    wait(lambda: [row["metric"]["pod"] for row in cluster.query(sessions)] == [new[0]], "one session in Prometheus")
    change(cluster, namespace, name, {"replicas": 1})
    assert wait_ready(cluster, namespace, name, 1) == [new[0]]
    late.continues_on(new[0])

    def in_gate(program: str) -> str:
        words = ("exec", f"--namespace={namespace}", new[0], "--container=agentscaler-gate", "--", "python3", "-c")
        return cluster.kubectl(*words, program, check=False).stdout

    # The gate's root file system is read-only, and its record of the sessions must survive a restart of its container.
    read_journal = "import glob; print(open(*glob.glob('/dev/shm/agentscaler-*')).read())"
    late.stop()
    assert (journal := in_gate(read_journal)).startswith("mcp:")
    in_gate("import os; os.kill(1, 15)")
    wait(lambda: cluster.pods_of(namespace, name)[0]["status"]["initContainerStatuses"][0]["restartCount"], "a restart")
    assert wait(lambda: in_gate(read_journal), "the new gate") == journal
