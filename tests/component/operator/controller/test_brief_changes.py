"""Changes of a pod that begin or end between two decisions."""

from __future__ import annotations

from agentscaler.controller.status.document import rfc3339
from agentscaler.kube.client.paths import PODS
from tests.support.controller.stage import TEMPLATE, Stage

INTERVAL_SECONDS = 120


async def decide_next(stage: Stage) -> dict:
    """Run the pass of the next decision, and return its record."""
    stage.now += INTERVAL_SECONDS
    await stage.tick()
    return stage.records.of(stage.namespace, "one")[-1]


async def test_startup_that_ends_between_two_decisions_is_measured(stage: Stage) -> None:
    gated = {"spec": {**TEMPLATE["spec"], "schedulingGates": [{"name": "example.com/test"}]}}
    stage.apply(template=gated, tuning={"intervalSeconds": INTERVAL_SECONDS})
    (pod,) = await stage.until(stage.pods, "a Pending pod")
    name = pod["metadata"]["name"]
    assert (await decide_next(stage))["decision"]["memory"]["starting_pods"] == [name]

    stage.merge(PODS.path(stage.namespace, name), {"spec": {"schedulingGates": None}})
    await stage.until_rolled_out()
    stage.report()
    await stage.tick(3)

    assert (await decide_next(stage))["decision"]["memory"]["learned"]["start_up_seen_at"] > 0
    assert (await decide_next(stage))["target"]["pods"] == [], "at rest, a decision does not pay for the pods"


async def test_oom_kill_counts_although_the_pod_is_ready_again_at_the_next_decision(stage: Stage) -> None:
    stage.apply(tuning={"intervalSeconds": INTERVAL_SECONDS})
    await stage.settle()
    await decide_next(stage)
    await decide_next(stage)

    (pod,) = stage.pods()
    killed = {"exitCode": 137, "reason": "OOMKilled", "finishedAt": rfc3339(stage.now)}
    restarted = {**pod["status"]["containerStatuses"][0], "restartCount": 1, "lastState": {"terminated": killed}}
    path = PODS.path(stage.namespace, pod["metadata"]["name"])
    stage.merge(f"{path}/status", {"status": {"containerStatuses": [restarted]}})
    await stage.tick(3)

    assert (await decide_next(stage))["decision"]["memory"]["pod_limit"]["killed_at"] > 0


async def test_oom_killed_gate_is_a_problem_but_says_nothing_about_the_memory_of_runs(stage: Stage) -> None:
    stage.apply(gate={"port": 8000}, tuning={"intervalSeconds": INTERVAL_SECONDS})
    await stage.tick()
    await stage.until_rolled_out()
    stage.report()

    (pod,) = stage.pods()
    gate = pod["spec"]["initContainers"][0]["name"]
    killed = {"terminated": {"exitCode": 137, "reason": "OOMKilled", "finishedAt": rfc3339(stage.now)}}
    restarted = {**pod["status"]["containerStatuses"][0], "name": gate, "restartCount": 1, "lastState": killed}
    path = PODS.path(stage.namespace, pod["metadata"]["name"])
    stage.merge(f"{path}/status", {"status": {"initContainerStatuses": [restarted]}})

    labels = {"namespace": stage.namespace, "name": "one", "problem": "OOMKilled", "detail": gate}
    for _ in range(4):
        record = await decide_next(stage)
        stage.report()
        assert stage.telemetry.registry.get_sample_value("agentscaler_service_problem", labels) == 1
        assert not any(each["killed_at"] for each in record["target"]["pods"])
        assert not record["decision"]["memory"]["pod_limit"]["killed_at"]
