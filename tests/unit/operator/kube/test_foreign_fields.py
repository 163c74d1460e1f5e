"""Fields that others added to a pod template, as recorded in managedFields."""

from __future__ import annotations

import json
from typing import Any

import pytest

from agentscaler.kube.manifests.foreign_fields import with_others

OURS = {"agentscaler"}


def key(**fields: Any) -> str:
    return f"k:{json.dumps(fields, separators=(',', ':'))}"


def of_agent(**fields: Any) -> dict[str, Any]:
    """Return a managedFields entry for some fields of the container."""
    return {"f:spec": {"f:containers": {key(name="agent"): fields}}}


def live(template: dict[str, Any], *written: dict[str, Any], manager: str = "kubectl-set") -> dict[str, Any]:
    entries = [{"manager": manager, "fieldsV1": {"f:spec": {"f:template": fields}}} for fields in written]
    return {
        "metadata": {"managedFields": [*entries, {"manager": "kcm", "fieldsV1": {"f:status": {}}}]},
        "spec": {"template": template},
    }


def template(**container: Any) -> dict[str, Any]:
    return {"spec": {"containers": [{"name": "agent", "image": "agent:1", **container}]}}


def env(**values: str) -> list[dict[str, str]]:
    return [{"name": name, "value": value} for name, value in values.items()]


def test_foreign_variable_keeps_its_position() -> None:
    theirs = of_agent(**{"f:env": {".": {}, key(name="X"): {".": {}, "f:name": {}, "f:value": {}}}})
    found = live(template(env=env(A="1", X="2", GONE="3", B="4")), theirs)
    merged = with_others(template(env=env(A="5", B="4", C="6")), found, OURS)
    assert merged == template(env=env(A="5", X="2", B="4", C="6"))


@pytest.mark.parametrize(
    "written",
    [
        of_agent(**{"f:image": {}}),  # the template sets another image
        of_agent(**{"f:resources": {"f:limits": {"f:cpu": {}}}}),  # the field no longer exists
        {"f:spec": {"f:containers": {key(name="gone"): {".": {}, "f:name": {}}}}},
    ],
)
def test_template_values_win_and_removed_fields_stay_removed(written: dict[str, Any]) -> None:
    found = live(template(image="evil:1", terminationMessagePath="/dev/termination-log"), written)
    assert with_others(template(), found, OURS) == template()


def test_own_and_defaulted_fields_are_dropped() -> None:
    found = live(
        template(workingDir="/x", imagePullPolicy="Always"), of_agent(**{"f:workingDir": {}}), manager="agentscaler"
    )
    assert with_others(template(), found, OURS) == template()


def test_fields_and_sidecars_are_added_whole() -> None:
    sidecar = {"name": "proxy", "image": "proxy:1", "ports": [{"containerPort": 1, "protocol": "TCP"}], "tty": True}
    port: dict[str, Any] = {key(containerPort=1, protocol="TCP"): {".": {}, "f:containerPort": {}, "f:protocol": {}}}
    written = {
        "f:metadata": {"f:annotations": {".": {}, "f:kubectl.kubernetes.io/restartedAt": {}}},
        "f:spec": {
            "f:containers": {key(name="proxy"): {".": {}, "f:name": {}, "f:image": {}, "f:ports": {".": {}, **port}}},
            "f:nodeSelector": {},
        },
    }
    restarted = {"annotations": {"kubectl.kubernetes.io/restartedAt": "now", "old": "x"}}
    found = live({"metadata": restarted, "spec": {"containers": [sidecar], "nodeSelector": {"a": "b"}}}, written)
    merged = with_others(template(), found, OURS)
    assert merged["metadata"] == {"annotations": {"kubectl.kubernetes.io/restartedAt": "now"}}
    assert merged["spec"]["nodeSelector"] == {"a": "b"}
    del sidecar["tty"]  # owned by no manager
    assert merged["spec"]["containers"] == [sidecar, *template()["spec"]["containers"]]


def test_one_port_under_two_names_is_left_as_it_is() -> None:
    ports = [{"name": "http", "containerPort": 80}, {"name": "metrics", "containerPort": 80}]
    theirs = of_agent(**{"f:ports": {key(containerPort=80, protocol="TCP"): {"f:hostIP": {}}}})
    found = live(template(ports=[{**port, "protocol": "TCP"} for port in ports]), theirs)
    assert with_others(template(ports=ports), found, OURS) == template(ports=ports)


def test_manager_that_copied_the_whole_template_is_ignored() -> None:
    copied = {"f:metadata": {"f:labels": {"f:agentscaler.dev/name": {}}}, **of_agent(**{"f:env": {key(name="A"): {}}})}
    found = live(template(env=env(A="1")), copied, manager="velero-server")
    assert with_others(template(), found, OURS) == template()
