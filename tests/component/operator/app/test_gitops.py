"""No write of the operator shows up as drift from the user's manifests."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
import yaml

from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, DEPLOYMENTS
from harness.cluster import ControlPlane
from tests.support.process.service import NAMESPACE, Json, Service, foreign, reference, template
from tests.support.process.stage import RunningOperator, staged

MODES = {"client": (), "server": ("--server-side", "--field-manager=gitops")}
TUNING = {"intervalSeconds": 5, "replicas": {"min": 2, "max": 2}, "workers": {"min": 3, "max": 3, "initial": 3}}


@pytest.fixture(scope="module")
def stage(cluster: ControlPlane) -> Iterator[RunningOperator]:
    yield from staged(cluster)


def manifests(mode: str) -> list[Json]:
    """Return a workload without `replicas`, the AgentDeployment that adopts it, and one with a template."""
    name, pod = f"drift-{mode}", template()
    pod["spec"]["volumes"] = [{"name": "s", "configMap": {"name": f"{name}-settings", "optional": True}}]
    pod["spec"]["containers"][0]["volumeMounts"] = [{"name": "s", "mountPath": "/etc/agentscaler"}]
    workload = foreign(name, pod)
    del workload["spec"]["replicas"]
    adopter = RunningOperator.manifest(name, scaleTargetRef=reference(name), tuning=TUNING)
    return [workload, adopter, RunningOperator.manifest(f"{name}-owner", template=template(real=False), tuning=TUNING)]


def declared(stage: RunningOperator, manifest: Json) -> Json:
    """Return the live object without the parts that GitOps tools do not compare."""
    resource = DEPLOYMENTS if manifest["kind"] == "Deployment" else AGENT_DEPLOYMENTS
    live = stage.cluster.get(resource.path(NAMESPACE, manifest["metadata"]["name"]))
    return comparable(live)


def comparable(body: Json) -> Json:
    metadata = {
        key: value for key, value in body["metadata"].items() if key not in {"managedFields", "resourceVersion"}
    }
    return {"metadata": metadata, "spec": body["spec"]}


@pytest.fixture(scope="module")
def created(stage: RunningOperator) -> Iterator[dict[str, list[Json]]]:
    """Apply the manifests in both ways, and yield the objects as they were created."""
    found = {}
    for mode, flags in MODES.items():
        text = yaml.safe_dump_all(manifests(mode))
        found[mode] = yaml.safe_load(stage.cluster.kubectl("apply", *flags, "-f-", "-ojson", input=text).stdout)[
            "items"
        ]
    yield found
    for mode in MODES:
        stage.cluster.kubectl("delete", "--wait=false", "-f-", input=yaml.safe_dump_all(manifests(mode)))


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.full
def test_reapplying_the_manifests_changes_nothing(
    stage: RunningOperator, created: dict[str, list[Json]], mode: str
) -> None:
    adopter, owner = (Service(stage, name, name) for name in (f"drift-{mode}", f"drift-{mode}-owner"))
    adopter.until_serving(2)
    adopter.until_condition("Delivered", "True", "Reported")
    owner.until_pods(2)
    assert adopter.tuning["workers"]["maxConcurrent"] == owner.tuning["workers"]["maxConcurrent"] == 3

    wanted, flags = manifests(mode), MODES[mode]
    live = [declared(stage, each) for each in wanted]
    assert live[1:] == [comparable(each) for each in created[mode][1:]], "only their status was written"
    assert live[0]["spec"] == {**created[mode][0]["spec"], "replicas": 2}

    text = yaml.safe_dump_all(wanted)
    dry = stage.cluster.kubectl("apply", *flags, "--dry-run=server", "-f-", "-ojson", input=text).stdout
    assert [comparable(each) for each in yaml.safe_load(dry)["items"]] == live
    stage.cluster.kubectl("apply", *flags, "-f-", input=text)
    assert [declared(stage, each) for each in wanted] == live
    adopter.until_decided()
    assert adopter.condition("Conflict")["status"] == "False"
