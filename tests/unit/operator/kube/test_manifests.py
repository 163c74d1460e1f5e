"""The manifests that are built from an AgentDeployment."""

from __future__ import annotations

import copy
from typing import Any

import pytest

from agentscaler.kube.manifests import owned_objects, template_identity
from agentscaler.kube.workloads.reference import WorkloadRef
from tests.support.kube.records import TEMPLATE, record


def pod_of(made: dict[str, Any]) -> dict[str, Any]:
    return dict(made["spec"]["template"]["spec"])


def test_the_settings_are_mounted_into_the_container_that_is_named() -> None:
    containers = pod_of(owned_objects.deployment(record(container="agent")))["containers"]
    assert "volumeMounts" not in containers[0]
    assert containers[1]["volumeMounts"] == [{"name": "agentscaler-settings", "mountPath": "/etc/agentscaler"}]


def test_without_a_name_it_is_the_first_container() -> None:
    assert "volumeMounts" in pod_of(owned_objects.deployment(record()))["containers"][0]


def test_the_users_template_is_left_as_it_is() -> None:
    template = copy.deepcopy(TEMPLATE)
    made = owned_objects.deployment(record(template))["spec"]["template"]
    assert template == TEMPLATE
    assert made["metadata"]["labels"] == {"app": "mine", "agentscaler.dev/name": "one"}
    assert made["metadata"]["annotations"] == {"a": "b"}


def test_users_own_mount_is_not_duplicated() -> None:
    mounted = {"name": "mine", "mountPath": "/etc/agentscaler/"}
    template = {"spec": {"containers": [{"name": "agent", "image": "a:1", "volumeMounts": [mounted]}]}}
    pod = pod_of(owned_objects.deployment(record(template)))
    assert pod["containers"][0]["volumeMounts"] == [mounted]
    assert "volumes" not in pod


def test_later_applies_carry_no_replicas() -> None:
    assert owned_objects.deployment(record(), replicas=0)["spec"]["replicas"] == 0
    assert "replicas" not in owned_objects.deployment(record())["spec"]


def test_deployment_is_controlled_by_the_agent_deployment() -> None:
    (owner,) = owned_objects.deployment(record())["metadata"]["ownerReferences"]
    assert (owner["kind"], owner["name"], owner["uid"], owner["controller"]) == ("AgentDeployment", "one", "u1", True)


def test_adopted_deployment_owns_the_settings_without_controlling_them() -> None:
    made = owned_objects.config_map(
        record(),
        owned_objects.adopted_owner(WorkloadRef.deployment("theirs"), "d1"),
        {"tuning.json": '{"generation":1}'},
    )
    assert made["metadata"]["name"] == "one-settings"
    assert made["data"] == {"tuning.json": '{"generation":1}'}
    (owner,) = made["metadata"]["ownerReferences"]
    assert (owner["kind"], owner["uid"]) == ("Deployment", "d1")
    assert "controller" not in owner


@pytest.mark.parametrize("spec", [{"replicas": 7}, {"tuning": {"replicas": {"max": 9}}}, {"paused": True}])
def test_fields_outside_the_template_do_not_change_its_hash(spec: dict[str, Any]) -> None:
    assert template_identity.template_hash(record(**spec), None) == template_identity.template_hash(record(), None)


def test_template_container_and_restarts_change_its_hash() -> None:
    changed = copy.deepcopy(TEMPLATE)
    changed["spec"]["containers"][0]["image"] = "s:2"
    hashes = {
        template_identity.template_hash(record(), None),
        template_identity.template_hash(record(changed), None),
        template_identity.template_hash(record(container="agent"), None),
        template_identity.template_hash(record(), 4),
    }
    assert len(hashes) == 4


def test_gate_is_in_the_hash_but_its_runtime_settings_are_not() -> None:
    gates = [{}, {"line": ["openai"]}, *({"line": ["openai"], "maxConcurrentCalls": most} for most in (4, 5))]
    hashes = [template_identity.template_hash(record(gate=gate), None) for gate in gates]
    assert template_identity.template_hash(record(), None) not in hashes
    assert hashes[0] != hashes[1] == hashes[2] == hashes[3]


def test_the_hash_does_not_depend_on_the_order_of_keys() -> None:
    turned = {"spec": TEMPLATE["spec"], "metadata": TEMPLATE["metadata"]}
    assert template_identity.template_hash(record(turned), None) == template_identity.template_hash(record(), None)


def test_injected_fields_are_not_in_the_hash(monkeypatch: pytest.MonkeyPatch) -> None:
    before = template_identity.template_hash(record(), None)
    monkeypatch.setattr(owned_objects, "SETTINGS_VOLUME", "other")
    assert template_identity.template_hash(record(), None) == before


def test_a_restart_is_in_the_pod_template() -> None:
    made = owned_objects.deployment(record(), restart_generation=4, restarted_at=1000)
    assert made["spec"]["template"]["metadata"]["annotations"]["agentscaler.dev/settings-generation"] == "4"
    assert made["metadata"]["annotations"]["agentscaler.dev/restarted-at"] == "1000"
