"""Scaling by users and other controllers: kubectl scale, adoption, an HPA and a second AgentDeployment."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from typing import Any, NamedTuple

import pytest
import requests

from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, CONFIG_MAPS, PODS
from harness.cluster import ControlPlane
from harness.process import WAIT_TIMEOUT_SECONDS, wait_until
from tests.component.operator_service import NAMESPACE, Service, foreign, reference, template
from tests.component.operator_stage import Stage, contested, staged

SIMULATED = template(real=False)
"""Simulated pods without metrics, so that only explicit requests change the replica count."""


@pytest.fixture(scope="module")
def stage(cluster: ControlPlane) -> Iterator[Stage]:
    yield from staged(cluster)


def mounted(name: str) -> dict[str, Any]:
    """Return a user's pod template that mounts the settings of this AgentDeployment."""
    pod = template()
    pod["spec"]["volumes"] = [{"name": "s", "configMap": {"name": f"{name}-settings", "optional": True}}]
    pod["spec"]["containers"][0]["volumeMounts"] = [{"name": "s", "mountPath": "/etc/agentscaler"}]
    return pod


def scale(stage: Stage, resource: str, replicas: int) -> None:
    stage.cluster.kubectl("scale", resource, "-n", NAMESPACE, f"--replicas={replicas}")


class Services(NamedTuple):
    """All services of this module. They are created together, so that their startups overlap."""

    auto: Service
    off: Service
    below: Service
    adopter: Service
    bare: Service
    older: Service


@pytest.fixture(scope="module", autouse=True)
def services(stage: Stage) -> Services:
    stage.cluster.apply(
        [foreign("theirs", mounted("adopter")), foreign("bare", template()), foreign("shared", SIMULATED)]
    )

    def sized(name: str, mode: str) -> Service:
        tuning = {"intervalSeconds": 5, "replicas": {"mode": mode, "min": 1, "max": 9}}
        return stage.service(name, template=SIMULATED, tuning=tuning)

    def adopting(name: str, target: str, **tuning: Any) -> Service:
        tuning = {"intervalSeconds": 5, "replicas": {"min": 2, "max": 9}, **tuning}
        return stage.service(name, target=target, scaleTargetRef=reference(target), tuning=tuning)

    contested(stage)
    return Services(
        auto=sized("scaled-auto", "Auto"),
        off=sized("scaled-off", "Off"),
        below=sized("scaled-below", "Auto"),
        adopter=adopting("adopter", "theirs", workers={"min": 3, "max": 3}),
        bare=adopting("bare", "bare"),
        older=adopting("older", "shared"),
    )


def test_hpa_on_the_target_is_reported_and_not_overridden(stage: Stage) -> None:
    service = contested(stage)
    message = service.until_condition("Conflict", "True", "ForeignAutoscaler")["message"]
    assert f"HorizontalPodAutoscaler {NAMESPACE}/rival" in message
    assert "Delete that autoscaler" in message
    service.until_edited(tuning={"replicas": {"min": 4}})
    service.until_decided()
    assert max(each.replicas for each in service.seen()) <= 2
    # test_operator_long_waits covers the deletion of the HPA.


def test_kubectl_scale_of_the_object_sets_replicas_including_zero(stage: Stage, services: Services) -> None:
    both = (services.auto, services.off)
    for service in both:
        service.until_pods(1)
    for replicas in (4, 0, 2):
        for service in both:
            scale(stage, f"agd/{service.name}", replicas)
        for service in both:
            service.until_size(replicas)
            service.until_pods(replicas)
    for service in both:
        assert service.condition("Conflict")["status"] == "False"


def test_single_kubectl_scale_of_the_deployment_is_accepted(stage: Stage, services: Services) -> None:
    service = services.below
    service.until_pods(1)
    scale(stage, "deployment/scaled-below", 5)
    service.until_pods(5)
    service.until_decided()
    assert service.replicas == 5
    service.until(lambda: service.status["settings"]["replicas"] == 5, "the replica count in the status")
    assert service.condition("Conflict")["status"] == "False"


def test_an_adopted_deployment_is_tuned_and_outlives_its_agent_deployment(stage: Stage, services: Services) -> None:
    service = services.adopter
    service.until_serving(2)
    service.until(lambda: service.metric("agent_worker_limit") == [3, 3], "workers applied")
    service.until_condition("Delivered", "True")
    pods = {pod["metadata"]["uid"] for pod in stage.cluster.get(PODS.path(NAMESPACE))["items"]}
    before = service.deployment
    stage.cluster.request("DELETE", AGENT_DEPLOYMENTS.path(NAMESPACE, "adopter")).raise_for_status()
    path = AGENT_DEPLOYMENTS.path(NAMESPACE, "adopter")
    wait_until(
        lambda: stage.cluster.request("GET", path).status_code == 404, WAIT_TIMEOUT_SECONDS, "the AgentDeployment gone"
    )
    stage.until_ticks()
    assert service.deployment["spec"] == before["spec"]
    assert pods & {pod["metadata"]["uid"] for pod in stage.cluster.get(PODS.path(NAMESPACE))["items"]}
    assert service.tuning["workers"]["maxConcurrent"] == 3
    owners = stage.cluster.get(CONFIG_MAPS.path(NAMESPACE, "adopter-settings"))["metadata"]["ownerReferences"]
    assert [owner["uid"] for owner in owners] == [before["metadata"]["uid"]]
    service.until(lambda: service.metric("agent_worker_limit") == [3, 3], "workers still applied")
    for url in service.urls().values():
        assert requests.post(f"{url}/run", json={}, timeout=WAIT_TIMEOUT_SECONDS).status_code == 200


def test_adopted_deployment_without_the_mount_is_scaled_and_reported(services: Services) -> None:
    service = services.bare
    message = service.until_condition("Delivered", "False", "NotMounted")["message"]
    assert "configMap: {name: bare-settings, optional: true}" in message
    assert "mountPath: /etc/agentscaler" in message
    service.until(lambda: ("SettingsNotApplied", "NotMounted") in service.problems, "the series for the alert")
    service.until_size(2)
    service.until(lambda: len(service.urls()) == 2, "two ready agents")
    assert service.deployment["spec"]["template"]["spec"].get("volumes") is None


def test_newer_object_on_a_shared_target_waits_until_the_older_is_deleted(stage: Stage, services: Services) -> None:
    older = services.older
    older.until_size(2)
    created = datetime.fromisoformat(older.body["metadata"]["creationTimestamp"])
    wait_until(
        lambda: datetime.now(UTC) - created > timedelta(seconds=1),
        WAIT_TIMEOUT_SECONDS,
        "the next second, because creation times have no fractions",
    )
    newer = stage.service(
        "newer", target="shared", scaleTargetRef=reference("shared"), tuning={"replicas": {"min": 6, "max": 9}}
    )
    message = newer.until_condition("Conflict", "True", "TargetShared")["message"]
    assert f"AgentDeployment {NAMESPACE}/older is older" in message
    assert "Delete one of the two" in message
    older.until_edited(tuning={"replicas": {"min": 3}})
    older.until_size(3)
    assert max(each.replicas for each in older.seen()) <= 3
    stage.cluster.request("DELETE", AGENT_DEPLOYMENTS.path(NAMESPACE, "older")).raise_for_status()
    newer.until_size(6)
    newer.until_condition("Conflict", "False")
