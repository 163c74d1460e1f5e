"""Decisions use the memory and the memory limit of the agent's container."""

from __future__ import annotations

from agentscaler.core.model.observation import SignalName
from tests.support.controller.stage import MEBIBYTE, TEMPLATE, Stage


async def test_memory_limit_from_a_limit_range_bounds_workers(stage: Stage) -> None:
    limits = [{"type": "Container", "default": {"memory": "512Mi"}, "defaultRequest": {"memory": "256Mi"}}]
    metadata = {"name": "defaults", "namespace": stage.namespace}
    stage.cluster.apply({"apiVersion": "v1", "kind": "LimitRange", "metadata": metadata, "spec": {"limits": limits}})
    template = {"spec": {"containers": [{"name": "agent", "image": "agent:1"}]}}
    stage.apply(template=template, tuning={"workers": {"min": 1, "max": 32, "initial": 8}})
    await stage.settle()
    assert stage.condition("MetricsAvailable")["reason"] != "NoMemoryLimit"
    before = stage.tuning()["workers"]["maxConcurrent"]
    stage.start()  # a restarted operator must know the limit at once
    for name in (SignalName.MEMORY_MAX_BYTES, SignalName.MEMORY_MEAN_BYTES):
        stage.agents.values[name] = 500.0 * MEBIBYTE
    stage.agents.values |= {SignalName.IN_FLIGHT: 8.0, SignalName.IN_FLIGHT_MAX: 8.0, SignalName.QUEUE_DEPTH: 20.0}
    await stage.until(lambda: stage.tuning()["workers"]["maxConcurrent"] < before, "fewer workers")


async def test_adopted_agent_container_is_queried_from_the_first_pass(stage: Stage) -> None:
    proxy = {"name": "istio-proxy", "image": "proxyv2:1"}
    stage.foreign_deployment("theirs", containers=[proxy, *TEMPLATE["spec"]["containers"]])
    stage.apply(scaleTargetRef={"apiVersion": "apps/v1", "kind": "Deployment", "name": "theirs"})
    await stage.tick(2)
    assert stage.agents.containers == ["agent", "agent"]
    assert "name its container in spec.container" in stage.condition("Delivered")["message"]
    stage.agents.containers.clear()
    stage.start()
    await stage.tick()
    assert stage.agents.containers == ["agent"]
