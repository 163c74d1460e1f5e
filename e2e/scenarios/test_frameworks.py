"""The example of each agent framework, with an agent that contains no Agentscaler code.

``make e2e SUITE=frameworks`` runs this module, and plain ``make e2e`` does not.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import yaml

from e2e.support.gated import Gated, under_load, with_agent
from e2e.support.steps import change, other_than_ok
from e2e.support.targets import wait
from harness.kind import agents
from harness.kind.images import ROOT

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster

AGENTS = {
    "aiecs": "aiecs",
    "agentflow": "openai-go",
    "agentgraph": "rust",
    "genericagents": "csharp",
    "aiagentsharp": "csharp",
}
"""AIECS is the published package. Agents in their languages stand in for the other four.

AgenticGoKit is a Go module, the C# frameworks are NuGet packages, and AgentGraph is unpublished. This scenario installs
none of them. The page of each one in ``docs/how-to/frameworks`` says what was run with the real framework.
"""


def test_gated_frameworks_scale_and_aiecs_applies_its_native_settings(installed: KindCluster, namespace: str) -> None:
    images = {name: agents.build(installed.engine, installed.registry, name) for name in {*AGENTS.values()}}
    installed.load_images(*images.values())
    documents = [each for name, agent in AGENTS.items() for each in with_agent(example(name), agent, images[agent])]
    with under_load(installed, namespace, documents) as services:
        for each in services:
            each.busy()
        for each in services:
            each.grows()
        check_native_settings(installed, namespace, services[0])
        for each in services:
            assert other_than_ok(each.load) == {}, each.name
            assert each.restarts() == 0, each.name


def example(framework: str) -> list[dict[str, Any]]:
    """Return the manifests of a framework's example, without the egress proxy and its cache.

    The agents repeat one prompt, so a cache would remove their load. It also does not fit into the small gate.
    """
    documents = list(yaml.safe_load_all((ROOT / "examples" / f"{framework}.yaml").read_text()))
    (gate,) = (each["spec"]["gate"] for each in documents if each["kind"] == "AgentDeployment")
    del gate["providers"], gate["cache"]
    return documents


def check_native_settings(cluster: KindCluster, namespace: str, aiecs: Gated) -> None:
    """Check that new pods have the thread count that the operator wrote. AIECS reads it only at startup."""
    change(cluster, namespace, aiecs.name, {"delivery": {"mode": "Restart"}})

    def is_applied() -> bool:
        written = aiecs.seen.written[-1]
        responses = [cluster.http(namespace, f"pods/{pod}:{agents.PORTS['aiecs']}", "health") for pod in aiecs.ready()]
        threads = {response.json()["max_workers"] for response in responses if response.ok}
        return "aiecs.env" in written.files and threads == {written.workers}

    wait(is_applied, "aiecs.env applied")
