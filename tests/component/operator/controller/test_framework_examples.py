"""The unchanged example of each framework delivers the file and the settings that the framework's page names."""

from __future__ import annotations

import re

import pytest

from agentscaler.frameworks import files
from agentscaler.frameworks.registry import PRESETS
from agentscaler.kube.client.paths import DEPLOYMENTS
from tests.support.controller.stage import Stage
from tests.support.frameworks import GUIDED, example, manifests, page


def apply_example(stage: Stage, framework: str) -> str:
    """Apply an example, and return the name of its AgentDeployment."""
    for manifest in manifests(framework):
        manifest["metadata"]["namespace"] = stage.namespace
        stage.cluster.apply(manifest)
    return str(example(framework, "AgentDeployment")["metadata"]["name"])


@pytest.mark.parametrize("framework", GUIDED)
async def test_example_delivers_what_its_page_names(stage: Stage, framework: str) -> None:
    name = apply_example(stage, framework)
    await stage.until(lambda: stage.condition("NativeSettings", name).get("reason") == "Rendered", "the settings file")

    adapter, text = PRESETS[framework].adapter, " ".join(page(framework).split())
    assert adapter is not None
    containers = stage.deployment(name)["spec"]["template"]["spec"]["containers"]
    (mount,) = next(each["volumeMounts"] for each in containers if each["name"] == "agent")
    assert set(re.findall(r"/etc/[\w/.]+", text)) == {f"{mount['mountPath']}/{adapter.file}"}

    document = files.read(adapter.format, stage.config_map(name)["data"][adapter.file])
    named = {adapter.name(each): document.get(each.path) for each in adapter.settings if adapter.name(each) in text}
    assert named
    assert None not in named.values(), named
    for key, value in re.findall(r"sets `([\w:.]+)` to (\d+)", text):
        assert str(named[key]) == value


@pytest.mark.parametrize("framework", ["aiecs", "agentgraph", "genericagents"])
async def test_first_pod_gets_its_pools_before_any_metric_exists(stage: Stage, framework: str) -> None:
    stage.agents.values = {}
    name = apply_example(stage, framework)
    await stage.until(lambda: stage.find(DEPLOYMENTS.path(stage.namespace, name)), "the Deployment")
    adapter = PRESETS[framework].adapter
    assert adapter is not None
    assert "workers" not in stage.tuning(name)
    assert "250" in stage.config_map(name)["data"][adapter.file]


async def test_pools_are_left_alone_if_the_workers_are_not_tuned(stage: Stage) -> None:
    stage.apply(framework="aiecs", tuning={"workers": {"mode": "Off"}})
    await stage.settle()
    assert "TOOL_EXECUTOR_MAX_WORKERS" not in stage.config_map()["data"]["aiecs.env"]


async def test_queue_worker_keeps_its_own_limit_on_runs(stage: Stage) -> None:
    stage.apply(framework="agentgraph", gate={"providers": ["openai"]}, tuning={"workers": {"initial": 5}})
    await stage.until(lambda: stage.condition("NativeSettings").get("reason") == "RestartNeeded", "the condition")
    assert "MAX_CONCURRENT_AGENTS" not in stage.config_map()["data"]["agentgraph.env"]
