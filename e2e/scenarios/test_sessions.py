"""The README's example scales an MCP server that keeps its sessions in memory. `make e2e SUITE=sessions` runs this."""

from __future__ import annotations

from typing import TYPE_CHECKING

import yaml

from e2e.support.gated import METRICS_PORT, SMALL_GATE
from e2e.support.mcp_client import McpClient
from e2e.support.steps import change, condition, wait_ready
from e2e.support.targets import wait
from e2e.support.together import side_by_side, with_agents
from harness.kind import agents, operator, workload
from harness.kind.images import ROOT

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster

NAME = "assistant"
FORWARDED = 'agent_session_requests_total{route="forwarded"}'


@with_agents("mcp")
@side_by_side
def test_the_first_manifest_scales_an_mcp_server_to_three_pods_without_a_404(
    cluster: KindCluster, namespace: str
) -> None:
    image = agents.image("mcp")
    agent, service = yaml.safe_load_all((ROOT / "examples/any-agent.yaml").read_text())
    assert agent["spec"]["gate"] == {}
    agent["spec"]["gate"] = SMALL_GATE
    (container,) = agent["spec"]["template"]["spec"]["containers"]
    container["image"] = image
    container["resources"]["requests"] = {"cpu": "5m", "memory": "64Mi"}  # so that three pods fit on a small node
    cluster.apply(workload.in_namespace(namespace, agent, service))
    (first,) = wait_ready(cluster, namespace, NAME, 1)

    # One session lasts throughout. The others keep starting, also on pods that the old gate's DNS answer still lacks.
    lasting = McpClient(cluster, namespace, "lasting", image, NAME)
    changing = McpClient(cluster, namespace, "changing", image, NAME, calls=3)
    lasting.continues_on(first)
    wait(changing.pods, "calls in short sessions")

    change(cluster, namespace, NAME, {"tuning": {"replicas": {"min": 3}}})
    pods = wait_ready(cluster, namespace, NAME, 3)
    wait(lambda: changing.pods() == set(pods), "sessions on every pod")
    wait(
        lambda: all(cluster.metric(namespace, pod, FORWARDED, port=METRICS_PORT) >= 3 for pod in pods),
        "forwarded calls in every pod",
    )

    def signals() -> dict[str, float | None]:
        found = operator.records(cluster, namespace, NAME)[-1]["observation"]["signals"]
        return {name: signal.get("value") for name, signal in found.items()}

    wait(lambda: signals().get("routingLinks") == 3 * 2, "the operator to see that the gates reach each other")
    assert signals().get("peerLinks") is None, "the operator takes routing for a shared queue"
    assert condition(cluster, namespace, NAME, "SessionsAtRisk").get("status") != "True"
    lasting.continues_on(first)
    assert changing.pods() == set(pods)

    gate_logs = (
        cluster.kubectl("logs", f"--namespace={namespace}", pod, "--container=agentscaler-gate").stdout for pod in pods
    )
    assert not any("Traceback" in log for log in gate_logs)
