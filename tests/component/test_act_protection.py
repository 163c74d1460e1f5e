"""Protection of pods with long runs from node autoscalers."""

from __future__ import annotations

from typing import Any

import pytest

from agentscaler.core.model.observation import SignalName
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, CONFIG_MAPS, PODS
from agentscaler.kube.manifests.disruption_marks import PROTECTS_PODS, RECORD
from tests.component.act_stage import RATES, Stage

KARPENTER, AUTOSCALER = "karpenter.sh/do-not-disrupt", "cluster-autoscaler.kubernetes.io/safe-to-evict"
PROTECTED = {KARPENTER: "true", AUTOSCALER: "false"}
LONG_RUNS = {SignalName.SERVICE_TIME: 600.0, **dict.fromkeys(RATES, 1 / 600)}


def annotations(stage: Stage, pod: str) -> dict[str, str]:
    return dict(stage.get(PODS.path(stage.namespace, pod))["metadata"].get("annotations", {}))


def marks(stage: Stage, pod: str) -> dict[str, str]:
    return {key: value for key, value in annotations(stage, pod).items() if key in PROTECTED}


async def started(stage: Stage, **spec: Any) -> list[str]:
    """Adopt a Deployment with two pods, and return their names. The first has a run."""
    stage.foreign_deployment("web")
    stage.apply(scaleTargetRef={"name": "web"}, tuning={"intervalSeconds": 5, "replicas": {"min": 2, "max": 2}}, **spec)
    await stage.until(lambda: stage.status().get("readyReplicas") == 2, "two pods")
    pods = [pod["metadata"]["name"] for pod in stage.pods("app=web")]
    stage.agents.in_flight = dict(zip(pods, (1.0, 0.0), strict=True))
    return pods


async def test_only_pods_with_long_runs_are_marked_until_the_option_is_removed(stage: Stage) -> None:
    busy, idle = await started(stage, disruptionProtection={})
    await stage.tick(3)
    assert marks(stage, busy) == {}, "its run ends within the grace period"
    stage.agents.values |= LONG_RUNS
    await stage.until(lambda: marks(stage, busy) == PROTECTED, "the marks")
    writes = stage.writes()["patch", "pods"]
    await stage.tick(3)
    assert (marks(stage, idle), stage.writes()["patch", "pods"]) == ({}, writes)

    stage.agents.in_flight = {busy: 0.0, idle: 1.0}
    await stage.until(lambda: marks(stage, idle) == PROTECTED, "the marks on the other pod")
    assert annotations(stage, busy).keys().isdisjoint({*PROTECTED, RECORD})

    stage.merge(AGENT_DEPLOYMENTS.path(stage.namespace, "one"), {"spec": {"disruptionProtection": None}})
    trace = CONFIG_MAPS.path(stage.namespace, "agentscaler-protection-one")
    await stage.until(lambda: PROTECTS_PODS not in stage.get(trace)["metadata"]["labels"], "the cleanup")
    await stage.tick(2)
    assert annotations(stage, idle).keys().isdisjoint({*PROTECTED, RECORD})


async def test_time_limit_survives_a_restart_and_a_metrics_outage(stage: Stage) -> None:
    stage.agents.values |= LONG_RUNS
    busy, _ = await started(stage, disruptionProtection={"maxSeconds": 300})
    await stage.until(lambda: marks(stage, busy), "the marks")
    values, runs = stage.agents.values, stage.agents.in_flight
    stage.agents.values, stage.agents.in_flight = {}, {}
    stage.now += 200
    stage.start()
    await stage.tick(3)
    assert marks(stage, busy) == PROTECTED
    stage.now += 100
    await stage.tick(2)
    assert marks(stage, busy) == {}
    assert any(reason == "ProtectionExpired" and busy in note for reason, note in stage.events())

    stage.agents.values, stage.agents.in_flight = values, runs
    await stage.tick(3)
    assert marks(stage, busy) == {}, "a pod that stays busy must not keep its node"
    runs[busy] = 0.0
    await stage.until(lambda: RECORD not in annotations(stage, busy), "the end of its runs")
    runs[busy] = 1.0
    await stage.until(lambda: marks(stage, busy) == PROTECTED, "a new protection")


@pytest.mark.parametrize("while_down", [False, True])
async def test_deletion_removes_only_the_operators_marks(stage: Stage, while_down: bool) -> None:
    one, other = await started(stage, disruptionProtection={}, framework="opentelemetry")  # it has no settings
    stage.merge(PODS.path(stage.namespace, one), {"metadata": {"annotations": {KARPENTER: "true"}}})
    stage.agents.values |= LONG_RUNS
    stage.agents.in_flight[other] = 1.0
    await stage.until(lambda: marks(stage, one) == marks(stage, other) == PROTECTED, "the marks")
    stage.merge(PODS.path(stage.namespace, other), {"metadata": {"annotations": {AUTOSCALER: "true"}}})
    stage.cluster.request("DELETE", AGENT_DEPLOYMENTS.path(stage.namespace, "one")).raise_for_status()
    if while_down:
        stage.start()
    await stage.tick()
    assert (marks(stage, one), marks(stage, other)) == ({KARPENTER: "true"}, {AUTOSCALER: "true"})
    assert RECORD not in annotations(stage, one) | annotations(stage, other)
