"""Replica counts that users and other controllers request: kubectl scale, schedules, pauses and conflicts."""

from __future__ import annotations

import time
from datetime import UTC, datetime

import pytest

from agentscaler.core.model.observation import Health, SignalName
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, DEPLOYMENTS, HORIZONTAL_POD_AUTOSCALERS
from harness.process import WAIT_TIMEOUT_SECONDS, wait_until
from tests.support.controller.sizes import THEIRS
from tests.support.controller.stage import RATES, Stage

EVERY_DAY = {"start": "00:00", "end": "24:00"}
UNSTABILIZED = {"scaleDown": {"stabilizationWindowSeconds": 0}}


@pytest.fixture
def blind(stage: Stage) -> Stage:
    """A stage without metrics, so that only requests change the replica count."""
    stage.agents.values = {}
    return stage


def tuning(**replicas):
    return {"intervalSeconds": 5, "replicas": {"min": 1, "max": 9, **replicas}, "workers": {"min": 4, "max": 4}}


def size(stage: Stage, name: str = "one") -> int | None:
    found = stage.find(DEPLOYMENTS.path(stage.namespace, name))
    return found and found["spec"]["replicas"]


async def until_size(stage: Stage, replicas: int, name: str = "one") -> None:
    await stage.until(lambda: size(stage, name) == replicas, f"{replicas} replicas")


async def sizes_in(stage: Stage, passes: int, name: str = "one") -> list[int | None]:
    found = []
    for _ in range(passes):
        await stage.tick()
        found.append(size(stage, name))
    return found


def scale(stage: Stage, replicas: int, resource=AGENT_DEPLOYMENTS) -> None:
    """Write the scale subresource, as `kubectl scale` does."""
    stage.merge(resource.path(stage.namespace, "one", "scale"), {"spec": {"replicas": replicas}}, "kubectl")


def state_of(stage: Stage, kind: str, name: str = "one") -> tuple[str, str]:
    found = stage.condition(kind, name)
    return found.get("status"), found.get("reason")


@pytest.mark.parametrize("mode", ["Auto", "Off"])
async def test_scaling_the_object_sets_replicas_including_zero(blind: Stage, mode: str) -> None:
    blind.apply(tuning=tuning(mode=mode))
    await until_size(blind, 1)
    for replicas in (4, 0, 2):
        scale(blind, replicas)
        assert await sizes_in(blind, 2) == [replicas] * 2
    assert blind.conditions()["Conflict"] == "False"


async def test_next_leader_applies_a_request_although_no_status_was_written(
    blind: Stage, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(blind.api, "is_congested", lambda _: True)
    blind.apply(tuning=tuning())
    assert await sizes_in(blind, 1) == [1]
    assert "memory" not in blind.status()
    scale(blind, 3)
    blind.start()
    assert (await sizes_in(blind, 4))[-1] == 3  # a write can conflict with the Deployment's first status


async def test_scaling_the_deployment_once_is_accepted(blind: Stage) -> None:
    blind.apply(tuning=tuning())
    await until_size(blind, 1)
    scale(blind, 5, DEPLOYMENTS)
    await blind.until(lambda: blind.status()["settings"]["replicas"] == 5, "the replica count in the status")
    assert await sizes_in(blind, 2) == [5, 5]
    assert blind.conditions()["Conflict"] == "False"


async def test_fallback_applies_after_failed_observations_and_keeps_a_higher_count(blind: Stage) -> None:
    blind.apply(tuning=tuning(fallback={"failureThreshold": 3, "replicas": 3}))
    sizes = await sizes_in(blind, 6)
    assert (sizes[:2], sizes[-1], set(sizes)) == ([1, 1], 3, {1, 3})
    assert blind.status()["lastDecision"]["reason"] == "Fallback"
    scale(blind, 5)
    assert await sizes_in(blind, 3) == [5] * 3


async def test_service_at_zero_is_not_counted_as_unknown(blind: Stage) -> None:
    def unknown() -> float:
        labels = {"health": "Empty", "signal": "inFlight"}
        return blind.telemetry.registry.get_sample_value("agentscaler_signals", labels) or 0

    blind.agents.values = {SignalName.IN_FLIGHT: Health.EMPTY}
    blind.apply(tuning=tuning())
    await blind.until(lambda: unknown() == 1, "an unknown load")
    scale(blind, 0)
    await blind.until(lambda: unknown() == 0, "no unknown load")


async def test_schedule_sets_the_bounds_and_an_unknown_time_zone_is_reported(blind: Stage) -> None:
    blind.apply(
        tuning=tuning(schedules=[EVERY_DAY | {"timeZone": "Europe/Atlantis", "min": 8}, EVERY_DAY | {"min": 4}])
    )
    await blind.until(lambda: state_of(blind, "Stalled") == ("True", "InvalidSchedule"), "the invalid schedule")
    assert "spec.tuning.replicas.schedules[0].timeZone" in blind.condition("Stalled")["message"]
    assert size(blind) == 4
    # The user's maximum removes pods even though their load is unknown.
    blind.apply(tuning=tuning(schedules=[EVERY_DAY | {"max": 3}]))
    await until_size(blind, 3)
    assert blind.conditions()["Stalled"] == "False"


async def test_schedule_stops_the_service_until_it_ends(blind: Stage) -> None:
    start, end = (f"{datetime.fromtimestamp(blind.now + hours * 3600, UTC):%H:%M}" for hours in (1, 2))
    blind.apply(tuning=tuning(min=2, schedules=[{"start": start, "end": end, "max": 0}]))
    await until_size(blind, 2)
    blind.now += 3600
    await blind.until(lambda: state_of(blind, "Ready") == ("True", "ScaledToZero"), "a stopped service")
    assert (size(blind), state_of(blind, "ScalingActive")) == (0, ("False", "ScaledToZero"))
    assert state_of(blind, "MetricsAvailable") == ("True", "ScaledToZero")
    blind.now += 3600
    assert await sizes_in(blind, 2) == [2, 2]


async def test_manual_zero_takes_precedence_over_a_schedule(blind: Stage) -> None:
    blind.apply(tuning=tuning(schedules=[EVERY_DAY | {"min": 3}]))
    await until_size(blind, 3)
    scale(blind, 0)
    assert await sizes_in(blind, 3) == [0] * 3
    scale(blind, 1)
    await until_size(blind, 3)


async def kept_at_three(stage: Stage, reason: str, **spec) -> None:
    """Grow a service to three pods, end its load, and wait until this reason blocks its scale-in."""

    def is_kept() -> bool:
        steps = stage.records.of(stage.namespace, "one")[-1]["decision"]["steps"]
        return any((step["knob"], step["reason"]) == ("replicas", reason) for step in steps)

    calm = dict(stage.agents.values)
    stage.agents.values |= dict.fromkeys((SignalName.IN_FLIGHT, *RATES), 12.0)
    stage.apply(tuning=tuning(max=3, behavior=UNSTABILIZED), signals={"windowSeconds": 60}, **spec)
    await until_size(stage, 3)
    await stage.until_rolled_out()
    stage.agents.values = calm
    stage.agents.in_flight = {pod["metadata"]["name"]: 0.0 for pod in stage.pods()}
    await stage.until(is_kept, f"a scale-in that {reason} blocks")
    assert await sizes_in(stage, 15) == [3] * 15


async def test_stateful_pods_are_removed_only_on_request(stage: Stage) -> None:
    await kept_at_three(stage, "HoldingState", statefulness="inMemory")
    scale(stage, 2)
    await until_size(stage, 2)


async def test_idle_service_scales_in_only_when_not_paused(stage: Stage) -> None:
    await kept_at_three(stage, "Paused", pausedScaleIn=True)
    stage.merge(AGENT_DEPLOYMENTS.path(stage.namespace, "one"), {"spec": {"pausedScaleIn": False}})
    await until_size(stage, 1)


async def test_busy_service_scales_out_only_when_that_direction_is_not_paused(stage: Stage) -> None:
    stage.agents.values |= dict.fromkeys((SignalName.IN_FLIGHT, *RATES), 12.0)
    stage.apply(tuning=tuning(max=3), paused=True)
    assert await sizes_in(stage, 3) == [1] * 3
    assert state_of(stage, "ScalingActive") == ("False", "Paused")
    stage.apply(tuning=tuning(max=3), pausedScaleOut=True)
    assert await sizes_in(stage, 3) == [1] * 3
    assert stage.conditions()["ScalingActive"] == "True"
    stage.apply(tuning=tuning(max=3), pausedScaleIn=True)
    await until_size(stage, 3)


async def test_hpa_on_the_target_is_not_overridden_until_it_is_deleted(blind: Stage) -> None:
    metadata = {"name": "rival", "namespace": blind.namespace}
    spec = {"scaleTargetRef": THEIRS, "maxReplicas": 2}
    blind.foreign_deployment("theirs", replicas=1)
    blind.cluster.apply(
        {"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": metadata, "spec": spec}
    )
    blind.apply(scaleTargetRef=THEIRS, tuning=tuning(min=4))
    assert await sizes_in(blind, 3, "theirs") == [1] * 3
    assert state_of(blind, "Conflict") == ("True", "ForeignAutoscaler")
    for words in (f"HorizontalPodAutoscaler {blind.namespace}/rival", "agentscaler handover deployment/theirs"):
        assert words in blind.condition("Conflict")["message"]
    blind.apply(scaleTargetRef=THEIRS, replicas=4, tuning=tuning(mode="Off"))
    assert await sizes_in(blind, 3, "theirs") == [1] * 3
    assert state_of(blind, "Conflict") == ("False", "ReplicasDelegated")
    assert state_of(blind, "AbleToScale") == ("True", "ReadyToScale")
    blind.apply(scaleTargetRef=THEIRS, replicas=4, tuning=tuning(min=4))
    blind.cluster.request("DELETE", HORIZONTAL_POD_AUTOSCALERS.path(blind.namespace, "rival")).raise_for_status()
    await until_size(blind, 4, "theirs")
    assert state_of(blind, "Conflict") == ("False", "NoConflict")


async def test_newer_object_on_a_shared_target_waits_until_the_older_is_deleted(blind: Stage) -> None:
    blind.foreign_deployment("theirs", replicas=1)
    blind.apply("older", scaleTargetRef=THEIRS, tuning=tuning(min=2))
    created = datetime.fromisoformat(blind.object("older")["metadata"]["creationTimestamp"]).timestamp()
    wait_until(lambda: time.time() > created + 1, WAIT_TIMEOUT_SECONDS, "a later creation time")
    blind.apply("newer", scaleTargetRef=THEIRS, tuning=tuning(min=6))
    await blind.until(lambda: state_of(blind, "Conflict", "newer") == ("True", "TargetShared"), "the conflict")
    for words in (f"AgentDeployment {blind.namespace}/older is older", "Delete one of the two"):
        assert words in blind.condition("Conflict", "newer")["message"]
    blind.apply("older", scaleTargetRef=THEIRS, tuning=tuning(min=3))
    await until_size(blind, 3, "theirs")
    assert await sizes_in(blind, 3, "theirs") == [3] * 3
    blind.cluster.request("DELETE", AGENT_DEPLOYMENTS.path(blind.namespace, "older")).raise_for_status()
    await until_size(blind, 6, "theirs")
    await blind.until(lambda: blind.conditions("newer")["Conflict"] == "False", "the end of the conflict")
