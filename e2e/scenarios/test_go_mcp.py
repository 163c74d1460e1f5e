"""The README's example serves an MCP server on the Go SDK, which refuses a Service's name over loopback."""

from __future__ import annotations

from typing import TYPE_CHECKING

import yaml

from e2e.support.gated import METRICS_PORT, SMALL_GATE
from e2e.support.steps import wait_ready
from e2e.support.targets import wait
from e2e.support.together import side_by_side, with_agents
from harness.kind import agents, workload
from harness.kind.images import ROOT

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster

CLIENT = """
import json, urllib.request
headers = {"Content-Type": "application/json", "Accept": "application/json, text/event-stream"}
def send(method, **members):
    body = json.dumps({"jsonrpc": "2.0", "method": method, **members}).encode()
    with urllib.request.urlopen(urllib.request.Request("http://assistant/mcp", body, headers), timeout=30) as response:
        headers.setdefault("Mcp-Session-Id", response.headers["Mcp-Session-Id"])
        return response.read().decode()
try:
    send("initialize", id=0, params={"protocolVersion": "2025-06-18", "clientInfo": {"name": "test", "version": "1"}})
except urllib.error.HTTPError:
    raise
except OSError:  # the Service has no endpoint yet
    raise SystemExit
send("notifications/initialized")
for number, prompt in enumerate(("hello", "raise"), 1):
    print(send("tools/call", id=number, params={"name": "chat", "arguments": {"prompt": prompt}}))
"""


@with_agents("mcp-go")
@side_by_side
def test_the_first_manifest_serves_a_go_mcp_server_through_its_service(cluster: KindCluster, namespace: str) -> None:
    agent, service = yaml.safe_load_all((ROOT / "examples/any-agent.yaml").read_text())
    agent["spec"]["template"]["spec"]["containers"][0]["image"] = agents.image("mcp-go")
    agent["spec"]["gate"] |= SMALL_GATE
    cluster.apply(workload.in_namespace(namespace, agent, service, *workload.upstream()))
    wait_ready(cluster, namespace, "assistant", 1)
    cluster.wait_rolled_out(namespace, workload.UPSTREAM)  # its pod runs the client
    output = wait(lambda: cluster.exec(namespace, f"deployment/{workload.UPSTREAM}", "python", "-c", CLIENT), "results")
    assert '"text":"hello"' in output
    (pod,) = cluster.ready_pods_of(namespace, "assistant")

    def metric(name: str) -> float:
        return cluster.metric(namespace, pod["metadata"]["name"], name, port=METRICS_PORT)

    assert [metric(f'agent_requests_total{{status="{each}"}}') for each in ("success", "error")] == [2, 0]
    assert metric("agent_tool_errors_total") == 1  # Go's SDK marks no error of a tool as a crash
    assert metric("agent_bypassing_connections") == 0
