"""Scenarios that take a minute or more: schedules, the fallback, manual scaling, and scale-in after the load ends.

Their waiting times overlap: `evening` starts them all, and the tests check them in the order in which they finish.
"""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from typing import Any, NamedTuple

import pytest

from harness.cluster import ControlPlane
from tests.component.operator_service import NAMESPACE, Service, template
from tests.component.operator_stage import BUSY, Stage, contested, growing, staged

SIMULATED = template(real=False)
"""Simulated pods without metrics, so that only explicit requests change the replica count."""
EVERY_DAY = {"start": "00:00", "end": "24:00"}
MIN_NIGHT = timedelta(seconds=20)
MAX_NIGHT_SECONDS = 80.0
LONG = 180.0
"""Three times the metrics window, which must pass before any scale-in."""


@pytest.fixture(scope="module")
def stage(cluster: ControlPlane) -> Iterator[Stage]:
    yield from staged(cluster)


class Services(NamedTuple):
    """All services of this module. They are created together, so that their startups overlap."""

    timed: Service
    blind: Service
    stateful: Service
    calm: Service
    contested: Service


def simulated(stage: Stage, name: str, **replicas: Any) -> Service:
    tuning = {"intervalSeconds": 5, "replicas": {"min": 1, "max": 9, **replicas}}
    return stage.service(name, template=SIMULATED, tuning=tuning)


@pytest.fixture(scope="module", autouse=True)
def services(stage: Stage) -> Services:
    atlantis = {**EVERY_DAY, "timeZone": "Europe/Atlantis", "min": 8}
    found = Services(
        timed=simulated(stage, "timed", min=2, schedules=[atlantis, {**EVERY_DAY, "name": "always", "min": 4}]),
        blind=simulated(stage, "blind", fallback={"failureThreshold": 3, "replicas": 3}),
        stateful=growing(stage, "stateful", statefulness="inMemory"),
        calm=growing(stage, "calm"),
        contested=contested(stage),
    )
    for service in (found.stateful, found.calm):
        service.until_serving()
        service.load(BUSY)
    return found


def until_soon() -> dict[str, str]:
    """Return a schedule window that has started and ends within the next two minutes."""
    now = datetime.now(UTC)
    end = (now + MIN_NIGHT).replace(second=0, microsecond=0) + timedelta(minutes=1)
    return {"start": f"{now - timedelta(minutes=1):%H:%M}", "end": f"{end:%H:%M}"}


@pytest.fixture(scope="module")
def evening(stage: Stage, services: Services) -> None:
    """Start a schedule to zero, delete the HPA and stop the load. Scale-in of `calm` is paused."""
    services.contested.until_condition("Conflict", "True", "ForeignAutoscaler")
    stage.remove_rival()
    for service in (services.stateful, services.calm):
        service.until_size(3)
        service.until_serving(3)
    services.calm.until_edited(pausedScaleIn=True)
    services.calm.load(0)
    services.stateful.load(0)
    services.timed.until_edited(tuning={"replicas": {"schedules": [until_soon() | {"name": "night", "max": 0}]}})


def test_fallback_replicas_apply_after_failed_observations(stage: Stage, services: Services) -> None:
    blind = services.blind
    blind.until_size(3)
    assert [each.replicas for each in blind.seen()] == [1, 3]
    assert blind.status["lastDecision"]["reason"] == "Fallback"
    stage.cluster.kubectl("scale", "agd/blind", "-n", NAMESPACE, "--replicas=5")
    blind.until_size(5)
    blind.until_decided()
    blind.until_decided()
    assert blind.replicas == 5


def test_schedule_sets_the_bounds_and_an_unknown_time_zone_is_reported(services: Services) -> None:
    timed = services.timed
    timed.until_size(4)
    timed.until_pods(4)
    stalled = timed.until_condition("Stalled", "True", "InvalidSchedule")
    assert "spec.tuning.replicas.schedules[0].timeZone" in stalled["message"]
    timed.until_edited(tuning={"replicas": {"schedules": [{**EVERY_DAY, "name": "always", "min": 5}]}})
    timed.until_size(5)
    timed.until_condition("Stalled", "False")
    # The user's maximum removes pods even though their load is unknown.
    timed.until_edited(tuning={"replicas": {"schedules": [{**EVERY_DAY, "name": "always", "max": 3}]}})
    timed.until_size(3)


@pytest.mark.usefixtures("evening")
def test_a_schedule_to_zero_stops_the_service(services: Services) -> None:
    timed = services.timed
    timed.until_size(0)
    timed.until_condition("ScalingActive", "False", "ScaledToZero")
    timed.until_condition("Ready", "True", "ScaledToZero")
    timed.until_pods(0)


@pytest.mark.usefixtures("evening")
def test_scaling_resumes_after_the_hpa_is_deleted(services: Services) -> None:
    services.contested.until_edited(tuning={"replicas": {"min": 4}})
    services.contested.until_condition("Conflict", "False", "NoConflict")
    services.contested.until_size(4)


def is_held_by(service: Service, reason: str) -> bool:
    """Return whether the latest decision has a replica step with this reason."""
    steps = service.stage.records(service.name)[-1]["decision"]["steps"]
    return any(step["knob"] == "replicas" and step["reason"] == reason for step in steps)


@pytest.mark.usefixtures("evening")
def test_stateful_pods_are_removed_only_by_manual_scaling(stage: Stage, services: Services) -> None:
    stateful = services.stateful
    stateful.until(
        lambda: is_held_by(stateful, "HoldingState"), "a scale-in that was stopped for the state of pods", LONG
    )
    assert stateful.replicas == 3
    stage.cluster.kubectl("scale", "agd/stateful", "-n", NAMESPACE, "--replicas=2")
    stateful.until_size(2)
    stateful.until_serving(2)


@pytest.mark.usefixtures("evening")
def test_idle_service_scales_in_only_when_not_paused(services: Services) -> None:
    calm = services.calm
    calm.until(lambda: is_held_by(calm, "Paused"), "a scale-in that the pause stopped", LONG)
    assert calm.replicas == 3
    calm.until(lambda: len(calm.urls()) == 3, "all three ready")
    calm.edit(pausedScaleIn=False)
    calm.until_size(1, LONG)
    calm.until_serving(1)


@pytest.mark.usefixtures("evening")
def test_service_restarts_when_a_schedule_to_zero_ends(services: Services) -> None:
    timed = services.timed
    timed.until_size(2, MAX_NIGHT_SECONDS)
    timed.until_pods(2)
    assert [each.replicas for each in timed.seen()][-2:] == [0, 2]


def test_service_scaled_to_zero_is_not_counted_as_unknown(stage: Stage, services: Services) -> None:
    name = 'agentscaler_signals{health="Empty",signal="inFlight"}'
    services.blind.until_size(5)
    before = stage.operator_metric(name)
    assert before >= 1
    stage.cluster.kubectl("scale", "agd/blind", "-n", NAMESPACE, "--replicas=0")
    services.blind.until(lambda: stage.operator_metric(name) < before, "one unknown object less")


def test_manual_zero_takes_precedence_over_a_schedule(stage: Stage, services: Services) -> None:
    timed = services.timed
    timed.until_edited(tuning={"replicas": {"schedules": [{**EVERY_DAY, "min": 3}]}})
    timed.until_size(3)
    stage.cluster.kubectl("scale", "agd/timed", "-n", NAMESPACE, "--replicas=0")
    timed.until_size(0)
    timed.until_decided()
    timed.until_decided()
    assert timed.replicas == 0
    stage.cluster.kubectl("scale", "agd/timed", "-n", NAMESPACE, "--replicas=1")
    timed.until_size(3)
