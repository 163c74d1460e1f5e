"""The default grace period of `spec.template` follows the runs, but only with an edit of the user."""

from __future__ import annotations

import pytest

from agentscaler.api.platform import Platform
from agentscaler.controller.report.status_writer import SAVE_SECONDS
from agentscaler.core.model.observation import SignalName
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, DEPLOYMENTS, PODS
from agentscaler.kube.manifests.owned_objects import MANAGER
from agentscaler.kube.manifests.template_identity import GRACE_FOR_RUNS
from agentscaler.sidecar.shutdown import GRACE_FIELD, drain_limits
from agentscaler_cli.subcommands.inspection.grace_period import grace_lines
from harness.fleet.pod import DRAINED_ANNOTATION, PROCESS_LABEL
from tests.support.controller.gated import with_a_port

RUN_SECONDS = 900.0


def pod_spec(stage):
    return stage.deployment()["spec"]["template"]["spec"]


async def create(stage, gate=None, **pod):
    """Create a service whose longest run has taken 15 minutes."""
    template = with_a_port(**pod)
    template["spec"]["containers"][0]["livenessProbe"] = {"httpGet": {"path": "/health", "port": 8000}}
    stage.agents.values[SignalName.LONGEST_RUN] = RUN_SECONDS
    stage.apply(template=template, gate=gate or {}, tuning={"replicas": {"min": 1, "max": 1}})
    await stage.settle()


async def remove_pod(stage, *, after_seconds=0, runs=0.0):
    """Delete the pod, and let it end after some time."""
    (name,) = (pod["metadata"]["name"] for pod in stage.pods())
    path = PODS.path(stage.namespace, name)
    stage.merge(path, {"metadata": {"labels": {PROCESS_LABEL: "true"}}})
    stage.agents.in_flight = {name: runs}
    stage.cluster.request("DELETE", path).raise_for_status()
    await stage.tick(2)
    stage.now += after_seconds
    await stage.tick(2)
    stage.merge(path, {"metadata": {"annotations": {DRAINED_ANNOTATION: "true"}}})
    await stage.until(lambda: stage.find(path) is None, "the end of the pod")
    await stage.settle()


async def release(stage, number=2):
    """Edit the template, and return the grace period of the new pods."""
    metadata = {"annotations": {"release": str(number)}}
    stage.merge(AGENT_DEPLOYMENTS.path(stage.namespace, "one"), {"spec": {"template": {"metadata": metadata}}})
    await stage.until(lambda: stage.deployment()["spec"]["template"]["metadata"].get("annotations"), "the release")
    await stage.settle()
    assert stage.deployment()["spec"]["template"]["metadata"]["annotations"] == metadata["annotations"]
    return pod_spec(stage)[GRACE_FIELD]


async def test_next_edit_gets_the_measured_period_and_nothing_else_does(stage):
    await create(stage)
    await remove_pod(stage)
    assert stage.condition("GracePeriodTooShort")["reason"] == "RunsOutlastGracePeriod"
    assert "to 1800 or more." in " ".join(grace_lines(stage.records.of(stage.namespace, "one")[-1]))

    stage.agents.values[SignalName.LONGEST_RUN] = 0.0
    stage.now += SAVE_SECONDS
    await stage.tick(4)
    stage.start(gate_image="gate:2")
    stage.store.platform = Platform(gate_update_seconds=1)
    await stage.until(lambda: pod_spec(stage)["initContainers"][0]["image"] == "gate:2", "the update of the gate")
    assert pod_spec(stage)[GRACE_FIELD] == 600

    assert await release(stage) == 1800
    assert drain_limits(pod_spec(stage)).grace_seconds == "1800"
    assert pod_spec(stage)["containers"][0]["livenessProbe"][GRACE_FIELD] == 45
    assert "GracePeriodTooShort" not in stage.conditions()

    stage.agents.values[SignalName.LONGEST_RUN] = 3000.0
    edit = {"spec": {"template": {"spec": {GRACE_FIELD: 5}}}}
    stage.merge(DEPLOYMENTS.path(stage.namespace, "one"), edit)
    await stage.until(lambda: pod_spec(stage)[GRACE_FIELD] != 5, "the restored template")
    assert pod_spec(stage)[GRACE_FIELD] == 1800


@pytest.mark.parametrize("after_seconds", [None, 600])
async def test_agent_that_has_not_been_seen_to_exit_keeps_the_usual_period(stage, after_seconds):
    await create(stage)
    if after_seconds:
        await remove_pod(stage, after_seconds=after_seconds)
    assert await release(stage) == 600


@pytest.mark.full
@pytest.mark.parametrize(("runs", "grace_seconds"), [(0.0, 600), (1.0, 1800)])
async def test_release_that_ignores_sigterm_loses_the_period_unless_its_pod_was_busy(stage, runs, grace_seconds):
    await create(stage)
    await remove_pod(stage)
    assert await release(stage) == 1800
    await remove_pod(stage, after_seconds=1800, runs=runs)
    assert await release(stage, 3) == grace_seconds


@pytest.mark.parametrize(
    "strategy", [{"type": "Recreate", "rollingUpdate": None}, {"rollingUpdate": {"maxSurge": "0%"}}], ids=str
)
async def test_workload_that_cannot_surge_gets_only_the_stated_duration(stage, strategy):
    await create(stage, gate={"runTimeoutSeconds": 1000})
    await remove_pod(stage)
    stage.merge(DEPLOYMENTS.path(stage.namespace, "one"), {"spec": {"strategy": strategy}})
    assert await release(stage) == 1030


async def test_stated_period_takes_precedence(stage):
    await create(stage, gate={"runTimeoutSeconds": 1000}, terminationGracePeriodSeconds=700)
    await remove_pod(stage)
    assert await release(stage) == 700


async def test_deployment_of_an_earlier_operator_gets_the_run_timeout_with_the_next_edit(stage):
    await create(stage, gate={"runTimeoutSeconds": 3600})
    earlier = {"metadata": {"annotations": {GRACE_FOR_RUNS: None}}, "spec": {"template": {"spec": {GRACE_FIELD: 600}}}}
    stage.merge(DEPLOYMENTS.path(stage.namespace, "one"), earlier, manager=MANAGER)
    stage.start(gate_image="gate:2")
    stage.store.platform = Platform(gate_update_seconds=1)
    await stage.until(lambda: pod_spec(stage)["initContainers"][0]["image"] == "gate:2", "the update of the gate")
    assert pod_spec(stage)[GRACE_FIELD] == 600
    assert await release(stage) == 3630
