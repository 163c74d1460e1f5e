"""`agentscaler handover` disables an autoscaler in place, beside a running operator. One of the two always scales."""

import asyncio
import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from typer.testing import Result

from agentscaler.core.model.observation import Health, SignalName
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, HORIZONTAL_POD_AUTOSCALERS
from agentscaler.kube.read.autoscalers import PAUSED, is_active
from agentscaler_cli.subcommands.adoption import autoscaler_switch
from harness.user_chart import NAME
from tests.support.adopt.helm_service import ONLY_WITHOUT_AUTOSCALING, Service, chart_with_an_hpa
from tests.support.adopt.keda import SCALED_OBJECTS, scaled_objects_served
from tests.support.adopt.manifests import REDIS, TARGET, hpa, scaled_object
from tests.support.chart.helm import LATEST_UNLESS_FULL
from tests.support.cli.invocation import invoke
from tests.support.controller.stage import RATES, Stage

BUSY = {SignalName.IN_FLIGHT: 200.0, SignalName.IN_FLIGHT_MAX: 50.0} | dict.fromkeys(RATES, 200.0)
QUEUE = {"template": "redis-list", "parameters": {"key": "jobs"}, "targetPerReplica": 1}


def adopt(stage: Stage, mode: str = "Auto", **replicas) -> None:
    others = {setting: {"mode": "Recommend"} for setting in ("workers", "cache", "circuitBreaker")}
    stage.apply(NAME, scaleTargetRef=TARGET, tuning={"replicas": {"mode": mode, "max": 20, **replicas}, **others})


async def begin(stage: Stage, autoscaler, replicas: int = 4, **tuning) -> None:
    stage.foreign_deployment(NAME, replicas=1)
    stage.cluster.kubectl("scale", f"--namespace={stage.namespace}", f"deployment/{NAME}", f"--replicas={replicas}")
    stage.cluster.kubectl("create", f"--namespace={stage.namespace}", "--filename=-", input=json.dumps(autoscaler))
    adopt(stage, **{"min": 2} | tuning)
    await stage.until_rolled_out(NAME)
    await stage.tick(6)


async def hand_over(stage: Stage, *options: str) -> Result:
    """Run the command, while the operator makes passes."""
    arguments = ("handover", f"deployment/{NAME}", f"--namespace={stage.namespace}", *options)
    command = asyncio.create_task(asyncio.to_thread(invoke, stage.cluster, *arguments))
    while not command.done():
        await stage.tick()
        await asyncio.wait([command], timeout=0.3)
    return command.result()


def live_hpa(stage: Stage, name: str = "web-hpa"):
    return stage.get(HORIZONTAL_POD_AUTOSCALERS.path(stage.namespace, name))


def replicas(stage: Stage) -> int:
    return stage.deployment(NAME)["spec"]["replicas"]


@pytest.fixture
def keda(stage: Stage) -> Iterator[None]:
    with scaled_objects_served(stage.cluster):
        yield


@pytest.mark.parametrize("behavior", [None, {"scaleDown": {"selectPolicy": "Min", "stabilizationWindowSeconds": 30}}])
async def test_undo_restores_the_hpa_exactly(stage: Stage, behavior) -> None:
    await begin(stage, hpa(behavior=behavior))
    before = live_hpa(stage)
    assert "Would disable" in (await hand_over(stage, "--dry-run")).stdout
    assert "Disabled HorizontalPodAutoscaler" in (await hand_over(stage)).stdout
    assert (is_active(live_hpa(stage)), stage.conditions(NAME)["Conflict"]) == (False, "False")
    assert (await hand_over(stage)).exit_code == 0

    adopt(stage, "Recommend")
    await stage.until(lambda: stage.condition("Conflict", NAME)["reason"] == "AutoscalerDisabled", "the warning")
    assert stage.conditions(NAME)["Conflict"] == "True"

    assert "Enabled HorizontalPodAutoscaler" in (await hand_over(stage, "--undo")).stdout
    after = live_hpa(stage)
    assert (after["spec"], after["metadata"].get("annotations")) == (before["spec"], None)
    await stage.until(lambda: stage.condition("Conflict", NAME)["reason"] == "ReplicasDelegated", "the HPA")


async def test_operator_stays_within_the_bounds_of_the_disabled_hpa_and_says_so(stage: Stage) -> None:
    await begin(stage, hpa(minReplicas=3, maxReplicas=6), min=1)
    stage.agents.in_flight = {pod["metadata"]["name"]: 0.0 for pod in stage.pods(f"app={NAME}")}
    await hand_over(stage)
    await stage.until(lambda: "minReplicas" in stage.condition("ScalingLimited", NAME)["message"], "the minimum")
    assert replicas(stage) == 3
    stage.agents.values |= BUSY
    await stage.until(lambda: "maxReplicas" in stage.condition("ScalingLimited", NAME)["message"], "the maximum")
    await stage.tick(12)
    assert (replicas(stage), stage.conditions(NAME)["Conflict"]) == (6, "False")
    stage.merge(HORIZONTAL_POD_AUTOSCALERS.path(stage.namespace, "web-hpa"), {"spec": {"maxReplicas": 8}})
    await stage.until(lambda: replicas(stage) == 8, "the new maximum")


@pytest.mark.parametrize("obstacle", ["dry run", "no metrics", "paused"])
async def test_hpa_stays_active_while_the_operator_would_not_scale(stage: Stage, obstacle: str) -> None:
    if obstacle == "no metrics":
        stage.agents.values = dict.fromkeys(stage.agents.values, Health.EMPTY)
    await begin(stage, hpa(), mode="Recommend" if obstacle == "dry run" else "Auto")
    stage.merge(AGENT_DEPLOYMENTS.path(stage.namespace, NAME), {"spec": {"paused": obstacle == "paused"}})
    await stage.tick(6)
    result = await hand_over(stage)
    assert (result.exit_code, "Disabled" in result.stdout, is_active(live_hpa(stage))) == (0, False, True)


async def test_hpa_returns_if_the_operator_does_not_take_over(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    await begin(stage, hpa())
    monkeypatch.setattr(autoscaler_switch, "WAIT_SECONDS", 0.0)
    result = invoke(stage.cluster, "handover", f"{stage.namespace}/{NAME}")  # The operator makes no pass.
    assert (result.exit_code, "has not taken over" in result.stderr) == (1, True)
    assert "behavior" not in live_hpa(stage)["spec"]


async def test_autoscaler_of_a_controller_is_refused(stage: Stage) -> None:
    await begin(stage, hpa())
    owner = stage.deployment(NAME)["metadata"]
    reference = {**TARGET, "uid": owner["uid"], "controller": True}
    stage.merge(
        HORIZONTAL_POD_AUTOSCALERS.path(stage.namespace, "web-hpa"), {"metadata": {"ownerReferences": [reference]}}
    )
    result = await hand_over(stage)
    assert (result.exit_code, "Deployment web owns" in result.stderr, is_active(live_hpa(stage))) == (1, True, True)


@pytest.mark.usefixtures("keda")
@pytest.mark.parametrize(("pods", "has_queue", "is_paused"), [(4, False, True), (0, False, False), (0, True, True)])
async def test_scaled_object_without_pods_is_paused_only_if_a_job_would_start_one(
    stage: Stage, pods: int, has_queue: bool, is_paused: bool
) -> None:
    stage.agents.values[SignalName.EXTERNAL_DEMAND] = 0.0
    await begin(stage, scaled_object(REDIS), pods, **({"min": 0, "externalDemand": QUEUE} if has_queue else {}))
    path = f"{SCALED_OBJECTS.format(stage.namespace)}/web-so"
    result = await hand_over(stage)
    assert (PAUSED in stage.get(path)["metadata"].get("annotations", {})) is is_paused, result.output
    if has_queue:
        stage.agents.values[SignalName.EXTERNAL_DEMAND] = 1.0
        await stage.until(lambda: replicas(stage) == 1, "a pod for the job")
    await hand_over(stage, "--undo")
    assert "annotations" not in stage.get(path)["metadata"]


async def released(stage: Stage, version: str, directory: Path, *edit: str):
    service = Service(stage.cluster, stage.namespace, directory)
    release = chart_with_an_hpa(version, service)
    if edit:
        release.edit(*edit)
    release.deploy()
    service.adopt()
    service.change_mode("Recommend", "Auto")
    service.kubectl("apply", f"--filename={service.file}")
    await stage.until_rolled_out(NAME)
    await stage.tick(3)
    return service, release


@pytest.mark.parametrize("version", LATEST_UNLESS_FULL)
async def test_plain_upgrades_and_rollbacks_keep_the_count_and_the_disabled_hpa(
    stage: Stage, version: str, tmp_path: Path
) -> None:
    service, release = await released(stage, version, tmp_path)
    assert f"$ agentscaler handover deployment/{NAME}" in service.agentscaler("status", NAME)
    assert "Disabled" in (await hand_over(stage)).stdout
    with service.keeps_count():
        release.deploy("--set=image.tag=2", "--set=autoscaling.maxReplicas=50")
        assert (is_active(live_hpa(stage, NAME)), live_hpa(stage, NAME)["spec"]["maxReplicas"]) == (False, 50)
        release.roll_back(1)
        assert not is_active(live_hpa(stage, NAME))
        assert "Next:" not in service.agentscaler("status", NAME)

        # The command must own no default, or Helm 4 would report a conflict when the chart states that field.
        policies = "  behavior: {scaleUp: {policies: [{type: Pods, value: 1, periodSeconds: 60}]}}\n  minReplicas:"
        release.edit("hpa.yaml", "  minReplicas:", policies)
        release.deploy()
        assert not is_active(live_hpa(stage, NAME))
        service.hand_over("--undo")
        release.deploy()
    assert is_active(live_hpa(stage, NAME))
    assert live_hpa(stage, NAME)["spec"]["behavior"]["scaleUp"]["policies"][0]["value"] == 1


@pytest.mark.parametrize(
    ("edit", "advice"),
    [
        (("deployment.yaml", ONLY_WITHOUT_AUTOSCALING, "{{- if true }}"), "must not set replicas"),
        (("hpa.yaml", "  minReplicas:", "  behavior: {scaleUp: {selectPolicy: Max}}\n  minReplicas:"), "merge these"),
    ],
    ids=["replicas", "selectPolicy"],
)
async def test_chart_that_would_undo_the_switch_keeps_its_hpa(stage: Stage, tmp_path: Path, edit, advice: str) -> None:
    await released(stage, "helm", tmp_path, *edit)
    for _ in range(2):  # The first run removes replicas from the stored revision.
        assert advice in " ".join((await hand_over(stage)).stdout.split())
    assert is_active(live_hpa(stage, NAME))
