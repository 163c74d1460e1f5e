"""Invalid input that only the operator can detect sets a condition with a remedy, and affects no other object."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import pytest

from agentscaler.kube.client.paths import CONFIG_MAPS, DEPLOYMENTS
from harness.cluster import ControlPlane
from tests.support.process.service import NAMESPACE, Service, foreign, reference, template
from tests.support.process.stage import RunningOperator, staged


@pytest.fixture(scope="module")
def stage(cluster: ControlPlane) -> Iterator[RunningOperator]:
    yield from staged(cluster)


class InvalidInput(NamedTuple):
    """An invalid spec, its expected condition, words in the condition's message, and a function that fixes it."""

    name: str
    spec: dict[str, Any]
    condition: tuple[str, str, str]
    words: tuple[str, ...]
    fix: Callable[[Service], None]


SIMULATED = template(real=False)
UNKNOWN_FIELD = template(real=False)
UNKNOWN_FIELD["spec"]["containers"][0]["imagee"] = "typo"
TAKEN = CONFIG_MAPS.path(NAMESPACE, "taken-settings")


def remove(service: Service, path: str) -> None:
    service.stage.cluster.request("DELETE", path).raise_for_status()


INPUTS = (
    InvalidInput(
        "nowhere",
        {"template": SIMULATED, "prometheus": "nowhere"},
        ("MetricsAvailable", "False", "UnknownPrometheus"),
        ("nowhere", "default"),
        lambda service: service.edit(prometheus="default"),
    ),
    InvalidInput(
        "refused",
        {
            "template": SIMULATED,
            "signals": {
                "overrides": {"inFlight": {"metric": "busy", "kind": "Gauge", "matchers": {"pool": "~(?=x)y"}}}
            },
        },
        ("MetricsAvailable", "False", "QueryRefused"),
        ("invalid or unsupported Perl syntax",),
        lambda service: service.edit(signals=None),
    ),
    InvalidInput(
        "sidecar",
        {"scaleTargetRef": reference("sidecar"), "container": "other"},
        ("Stalled", "True", "ContainerNotFound"),
        ("other", "agent", "Correct spec.container"),
        lambda service: service.edit(container="agent"),
    ),
    InvalidInput(
        "typo",
        {"template": UNKNOWN_FIELD},
        ("Stalled", "True", "InvalidTemplate"),
        ("imagee",),
        lambda service: service.edit(template={"spec": {"containers": SIMULATED["spec"]["containers"]}}),
    ),
    InvalidInput(
        "taken",
        {"template": SIMULATED},
        ("Stalled", "True", "NameTaken"),
        ("taken-settings", "Delete or rename"),
        lambda service: remove(service, TAKEN),
    ),
    InvalidInput(
        "missing",
        {"scaleTargetRef": reference("missing")},
        ("Stalled", "True", "TargetNotFound"),
        ("missing", "Create it"),
        lambda service: service.stage.cluster.apply(foreign("missing", SIMULATED)),
    ),
    InvalidInput(
        "unlimited",
        {"template": template(memory=None)},
        ("MetricsAvailable", "True", "NoMemoryLimit"),
        ("resources.limits.memory",),
        lambda service: service.edit(template=template()),
    ),
)
BY_NAME = {each.name: each for each in INPUTS}


@pytest.fixture(scope="module")
def bad(stage: RunningOperator) -> dict[str, Service]:
    """Create all invalid objects at once, with the objects that they need and one valid object."""
    cluster = stage.cluster
    metadata = {"name": "taken-settings", "namespace": NAMESPACE}
    cluster.apply(
        [
            foreign("sidecar", SIMULATED),
            {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"mine": "yes"}},
        ]
    )
    good_one(stage)
    return {each.name: stage.service(each.name, **each.spec, tuning={"intervalSeconds": 5}) for each in INPUTS}


def good_one(stage: RunningOperator) -> Service:
    return stage.service("good", tuning={"intervalSeconds": 5, "workers": {"initial": 3}})


@pytest.mark.parametrize("name", BY_NAME)
def test_invalid_input_sets_a_condition_with_a_remedy(bad: dict[str, Service], name: str) -> None:
    kind, status, reason = BY_NAME[name].condition
    message = bad[name].until_condition(kind, status, reason)["message"]
    for words in BY_NAME[name].words:
        assert words in message
    if reason != "NoMemoryLimit":
        assert bad[name].condition("Ready")["status"] == "False"


def test_foreign_objects_are_not_modified(stage: RunningOperator, bad: dict[str, Service]) -> None:
    bad["taken"].until_condition("Stalled", "True", "NameTaken")
    bad["sidecar"].until_condition("Stalled", "True", "ContainerNotFound")
    stage.until_ticks()
    assert stage.cluster.get(TAKEN)["data"] == {"mine": "yes"}
    assert stage.cluster.get(DEPLOYMENTS.path(NAMESPACE, "sidecar"))["metadata"]["generation"] == 1
    for name in ("typo", "missing"):
        assert stage.cluster.request("GET", DEPLOYMENTS.path(NAMESPACE, name)).status_code == 404


def test_valid_object_is_unaffected(stage: RunningOperator, bad: dict[str, Service]) -> None:
    for name, service in bad.items():
        service.until_condition(*BY_NAME[name].condition)
    good = good_one(stage)
    good.until_serving()
    good.until(lambda: good.metric("agent_worker_limit") == [3], "its applied settings")
    good.until_edited(tuning={"replicas": {"min": 2}})
    good.until_serving(2)


@pytest.mark.full
def test_corrected_input_is_applied_without_a_restart(stage: RunningOperator, bad: dict[str, Service]) -> None:
    for name, service in bad.items():
        service.until_condition(*BY_NAME[name].condition)
        BY_NAME[name].fix(service)
    for name, service in bad.items():
        kind, _, reason = BY_NAME[name].condition
        service.until_without(kind, reason)
    for name in ("typo", "missing", "sidecar", "taken"):
        bad[name].until_pods(1)
        bad[name].until(lambda service=bad[name]: service.tuning["generation"] >= 1, "settings")  # type: ignore[misc]  # a loop's own value
    stage.operator.check()
