"""A scale-in that removes only Pending pods."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from agentscaler.controller.decide import decisions
from agentscaler.core.decide import decide as core_decide
from agentscaler.core.model.decision import Decision
from agentscaler.kube.client.paths import PODS
from tests.support.controller.stage import TEMPLATE, Stage


async def test_pending_pods_go_first_and_wait_for_nothing(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    gated = {"spec": {**TEMPLATE["spec"], "schedulingGates": [{"name": "example.com/test"}]}}
    stage.apply(template=gated, tuning={"intervalSeconds": 5, "replicas": {"min": 3, "max": 3}})
    await stage.until(lambda: len(stage.pods()) == 3, "three Pending pods")
    ready = stage.pods()[0]["metadata"]["name"]
    stage.merge(PODS.path(stage.namespace, ready), {"spec": {"schedulingGates": None}})
    await stage.until(lambda: stage.status().get("readyReplicas") == 1, "one ready pod")
    stage.report()
    await stage.tick()

    def fewer_pods_with_more_workers(*inputs: Any) -> Decision:
        decision, target = core_decide(*inputs), inputs[1]
        if target.workers_pending or target.pod_runs_unknown:
            return decision
        return replace(decision, settings=replace(decision.settings, replicas=1, workers=500))

    # No pod reports its runs or the new workers. Either would block the removal of a ready pod.
    monkeypatch.setattr(decisions, "decide", fewer_pods_with_more_workers)
    await stage.tick()
    assert stage.deployment()["spec"]["replicas"] == 1
    await stage.wait_for_cluster()
    assert [pod["metadata"]["name"] for pod in stage.pods()] == [ready]
