"""A resting service under the real reconcile loop and the real controllers."""

from __future__ import annotations

from unittest.mock import patch

import pytest

from agentscaler.controller import rests
from agentscaler.controller.loop import Loop
from agentscaler.core.model.observation import Health, SignalName
from agentscaler.kube.client.paths import DEPLOYMENTS, PODS
from tests.support.controller.sleep_stage import Sleeper
from tests.support.controller.stage import RATES

SIGNS_OF_USE = (SignalName.IN_FLIGHT, SignalName.IN_FLIGHT_MAX, SignalName.UPSTREAM_CALL_RATE, *RATES)


def repeats(stage):
    return stage.telemetry.registry.get_sample_value("agentscaler_decisions_repeated_total")


async def until_resting(stage):
    before = repeats(stage)
    await stage.until(lambda: stage.report() or repeats(stage) > before, "a rest")


async def test_a_deleted_pod_and_a_foreign_replica_count_end_a_rest_in_the_next_pass(stage):
    stage.agents.values |= dict.fromkeys(SIGNS_OF_USE, 0.0)
    stage.apply(tuning={"intervalSeconds": 5, "replicas": {"min": 2, "max": 5}})
    await until_resting(stage)

    stage.cluster.request("DELETE", PODS.path(stage.namespace, stage.pods()[0]["metadata"]["name"]))
    before = repeats(stage)
    await stage.tick()
    assert repeats(stage) == before
    await until_resting(stage)

    stage.merge(DEPLOYMENTS.path(stage.namespace, "one", "scale"), {"spec": {"replicas": 1}})
    await stage.until(lambda: stage.deployment()["spec"]["replicas"] == 2, "the minimum")
    before = repeats(stage)
    await stage.tick()
    assert repeats(stage) == before


async def asleep_and_resting(stage):
    service = await Sleeper(stage).sleep()
    stage.agents.values = dict.fromkeys(stage.agents.values, Health.EMPTY)
    await stage.until(lambda: repeats(stage), "a rest")
    return service


async def test_a_sleeping_service_is_queried_once_a_minute_and_a_report_makes_the_next_pass_read_it(stage):
    service = await asleep_and_resting(stage)
    stage.agents.containers.clear()
    await stage.tick(24)
    assert len(stage.agents.containers) == 2

    service.gates.request = "POST /run"
    (tracked,) = stage.loop._scheduler.objects.values()
    rests.request_read(tracked)  # as the report of a standby does
    await stage.tick()
    assert service.replicas() == 1


@pytest.mark.parametrize("health", [Health.EMPTY, Health.ERROR])
async def test_a_request_wakes_a_resting_service_without_a_pass(stage, health):
    service = await asleep_and_resting(stage)
    stage.agents.values = dict.fromkeys(stage.agents.values, health)
    await stage.tick(20)
    assert service.is_asleep()

    service.gates.request = "POST /run"
    (uid,) = stage.loop._scheduler.objects
    with patch("agentscaler.controller.loop.time") as clock:
        clock.time.return_value = stage.now + 1
        Loop._start_urgent(stage.loop, uid, is_report=True)  # `Sleeper` has turned this method off.
        await stage.loop.finish()
    assert service.replicas() == 1


async def test_an_edit_reaches_a_sleeping_service_in_the_next_pass(stage):
    service = await asleep_and_resting(stage)
    service.change(gate={"sleep": None}, tuning={"replicas": {"min": 2}})
    await stage.tick()
    assert service.replicas() == 2


async def test_a_service_that_waits_for_its_idle_time_falls_asleep_on_time(stage):
    """A rest ignores the idle time, so this service must not rest."""
    service = Sleeper(stage)
    await service.until(lambda: stage.status().get("readyReplicas"), "a ready pod")
    for _ in range(60):
        stage.report()
        await stage.tick()
    service.set_idle(400.0)
    await stage.tick(2)
    assert service.replicas("one-standby") == 1
