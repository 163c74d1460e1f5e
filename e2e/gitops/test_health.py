"""The health checks in docs/how-to/gitops.md, on every status that a real operator writes during a service's life."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any, NamedTuple

import pytest
import requests
import yaml

from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS
from harness import tools
from harness.cluster import ControlPlane
from harness.process import REQUEST_SECONDS
from tests.support.process.service import NAMESPACE, Json, Service, reference, template
from tests.support.process.stage import RunningOperator

PAGE = Path(__file__).parents[2] / "docs" / "how-to" / "gitops.md"
HEALTHY, WAITING, FAILED = ("Healthy", "Current"), ("Progressing", "InProgress"), ("Degraded", "Failed")


class Verdict(NamedTuple):
    argo: str
    message: str
    flux: str
    kstatus: str

    @property
    def both(self) -> tuple[str, str]:
        return self.argo, self.flux


def documented(kind: str, name: str) -> Any:
    blocks = map(yaml.safe_load, re.findall(r"^```yaml\n(.*?)^```", PAGE.read_text(), re.DOTALL | re.MULTILINE))
    (found,) = [each for each in blocks if (each.get("kind"), each.get("metadata", {}).get("name")) == (kind, name)]
    return found


def assess(objects: list[Json]) -> list[Verdict]:
    script = documented("ConfigMap", "argocd-cm")["data"][
        "resource.customizations.health.agentscaler.dev_AgentDeployment"
    ]
    (expressions,) = documented("Kustomization", "agents")["spec"]["healthCheckExprs"]
    assert {(each["apiVersion"], each["kind"]) for each in objects} == {
        (expressions["apiVersion"], expressions["kind"])
    }
    request = json.dumps({"script": script, "expressions": expressions, "objects": objects})
    program = tools.ensure("gitops-health")["gitops-health"]
    output = subprocess.run([program], input=request, stdout=subprocess.PIPE, text=True, check=True).stdout
    return [Verdict(**each) for each in json.loads(output)]


def versions_after(stage: RunningOperator, first: Json) -> list[Json]:
    """Return every version of an object after `first`, up to the current one."""
    name, cluster = first["metadata"]["name"], stage.cluster
    last = cluster.get(AGENT_DEPLOYMENTS.path(NAMESPACE, name))["metadata"]["resourceVersion"]
    params = {
        "watch": "1",
        "resourceVersion": first["metadata"]["resourceVersion"],
        "fieldSelector": f"metadata.name={name}",
    }
    found = []
    with requests.get(
        cluster.url + AGENT_DEPLOYMENTS.path(NAMESPACE),
        params=params,
        headers={"Authorization": f"Bearer {cluster.token}"},
        verify=str(cluster.ca),
        stream=True,
        timeout=REQUEST_SECONDS,
    ) as events:
        for line in events.iter_lines():
            found.append(json.loads(line)["object"])
            if found[-1]["metadata"]["resourceVersion"] == last:
                break
    return found


def create(stage: RunningOperator, name: str, **spec: Any) -> tuple[Service, Json]:
    response = stage.cluster.request("POST", AGENT_DEPLOYMENTS.path(NAMESPACE), stage.manifest(name, **spec))
    response.raise_for_status()
    return Service(stage, name, name), response.json()


def until_stable(service: Service, pods: int) -> None:
    service.until_serving(pods)
    service.until_pods(pods)
    service.until_condition("Reconciling", "False", "Stable")


def reconciling(body: Json) -> str:
    return next(str(each["reason"]) for each in body["status"]["conditions"] if each["type"] == "Reconciling")


@pytest.fixture(scope="module")
def stage() -> Iterator[RunningOperator]:
    with ControlPlane() as cluster:
        cluster.install_crds()
        with closing(RunningOperator(cluster)) as started:
            yield started


def test_health_through_the_life_of_a_service(stage: RunningOperator) -> None:
    service, new = create(stage, "synced", tuning={"intervalSeconds": 5, "replicas": {"min": 1, "max": 3}})
    until_stable(service, 1)
    unseen, *starting = assess([new, *versions_after(stage, new)])
    assert (unseen.argo, unseen.flux, unseen.kstatus) == ("Progressing", "Unknown", "Current")
    assert (starting[0].both, starting[-1].both) == (WAITING, HEALTHY)
    assert (starting[0].kstatus, starting[-1].kstatus) == ("InProgress", "Current")
    assert {each.both for each in starting} == {WAITING, HEALTHY}

    before = service.body
    service.until_edited(tuning={"replicas": {"min": 2}})
    until_stable(service, 2)
    versions = versions_after(stage, before)
    observed = [each for each in versions if each["status"]["observedGeneration"] == each["metadata"]["generation"]]
    assert assess(versions)[0].both == WAITING, "the status still describes the previous spec"
    scaling = assess([each for each in observed if reconciling(each) == "PodsStarting"])
    assert {(each.both, each.kstatus) for each in scaling} == {(HEALTHY, "InProgress")}

    before = service.body
    service.until_edited(template=template(memory="2Gi"))
    service.until(lambda: service.deployment["status"].get("updatedReplicas") == 2, "new pods")
    until_stable(service, 2)
    versions = versions_after(stage, before)
    rollout = assess(versions)
    ended = max(at for at, each in enumerate(versions) if reconciling(each) == "RollingOut")
    assert {each.both for each in rollout[: ended + 1]} == {WAITING}, "a sync must not pass before the rollout"
    assert rollout[-1].both == HEALTHY

    service.until_edited(paused=True)
    assert assess([service.body])[0].both == HEALTHY
    service.until_edited(paused=False, replicas=0)
    service.until_condition("Ready", "True", "ScaledToZero")
    assert assess([service.body])[0].both == HEALTHY


def test_stalled_service_fails_with_the_operators_message(stage: RunningOperator) -> None:
    service, _ = create(stage, "stalled", scaleTargetRef=reference("absent"))
    stalled = service.until_condition("Stalled", "True", "TargetNotFound")
    (verdict,) = assess([service.body])
    assert (verdict.both, verdict.kstatus, verdict.message) == (FAILED, "Failed", stalled["message"])


def test_service_without_metrics_is_waited_for(stage: RunningOperator) -> None:
    service, _ = create(stage, "unscraped", template=template(real=False))
    service.until_pods(1)
    service.until_condition("Ready", "False", "SignalsEmpty")
    (verdict,) = assess([service.body])
    assert (verdict.both, verdict.kstatus) == (WAITING, "InProgress")
