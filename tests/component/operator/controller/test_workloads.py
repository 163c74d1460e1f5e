"""Targets other than Deployments, with the real StatefulSet controller and a custom resource."""

from __future__ import annotations

import time
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest

from agentscaler.core.decide import decide
from agentscaler.core.model.observation import SignalName
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, CONFIG_MAPS, PODS, SERVICES
from agentscaler.kube.manifests.owned_objects import DELETION_COST
from agentscaler.kube.workloads import discovery
from agentscaler.stored.decision_records import from_json
from agentscaler_cli.access.cluster import Cluster
from agentscaler_cli.access.service import service
from harness.process import WAIT_TIMEOUT_SECONDS, wait_until
from tests.support.chart.helm import Helm
from tests.support.controller.stage import RATES, Stage
from tests.support.kube.watch_stage import failed_watches
from tests.support.kube.watching import until
from tests.support.kube.workloads import STATEFUL_SETS, Pools, built_in
from tests.support.process.process import allow

STATEFUL_SET = {"kind": "StatefulSet", "name": "web"}
SHRINKING = {
    "intervalSeconds": 5,
    "replicas": {"min": 1, "max": 9, "behavior": {"scaleDown": {"stabilizationWindowSeconds": 0}}},
}


def adopt(stage: Stage, reference: dict[str, str], name: str = "one", **spec: Any) -> None:
    stage.apply(name, **{"scaleTargetRef": reference, "signals": {"windowSeconds": 60}, "tuning": SHRINKING, **spec})


def one_long_run(stage: Stage) -> None:
    stage.agents.values |= {SignalName.SERVICE_TIME: 600.0, **dict.fromkeys(RATES, 1 / 600)}


def replicas(stage: Stage) -> int:
    return int(stage.get(STATEFUL_SETS.path(stage.namespace, "web"))["spec"]["replicas"])


def names(stage: Stage) -> set[str]:
    return {pod["metadata"]["name"] for pod in stage.pods("app=web")}


async def until_constrained(stage: Stage, label: str) -> str:
    """Wait for a decision with this binding constraint, check that it replays, and return its summary."""

    def constrained() -> Any:
        records = [from_json(each) for each in stage.records.of(stage.namespace, "one")][-1:]
        return next(
            (each for each in records if [kept.limit for kept in each.decision.binding_constraints][:1] == [label]),
            None,
        )

    record = await stage.until(constrained, f"the constraint {label}")
    assert decide(*record.inputs()) == record.decision
    return str(record.decision.summary)


async def until_stalled(stage: Stage, reason: str, words: str, name: str = "one") -> str:
    def stalled() -> str:
        found = stage.condition("Stalled", name) if stage.status(name) else {}
        return found["message"] if found.get("reason") == reason and words in found["message"] else ""

    message = await stage.until(stalled, f"{reason}: {words}")
    assert stage.condition("Ready", name)["reason"] == reason
    assert stage.find(CONFIG_MAPS.path(stage.namespace, f"{name}-settings")) is None
    return str(message)


async def test_stateful_set_shrinks_down_to_its_highest_busy_ordinal(stage: Stage) -> None:
    options = {"ordinals": {"start": 7}, "podManagementPolicy": "Parallel"}
    stage.cluster.apply(built_in("StatefulSet", stage.namespace, "web", 4, **options))
    one_long_run(stage)
    stage.agents.in_flight = {"web-7": 0.0, "web-8": 0.0, "web-9": 0.0, "web-10": 1.0}
    adopt(stage, STATEFUL_SET)
    await stage.settle()
    assert "would remove pod web-10 next" in await until_constrained(stage, "busy-ordinal")
    assert replicas(stage) == 4
    assert (stage.condition("AbleToScale")["reason"], stage.conditions()["Ready"]) == ("Draining", "True")
    (owner,) = stage.config_map()["metadata"]["ownerReferences"]
    assert (owner["apiVersion"], owner["kind"], stage.status()["selector"]) == ("apps/v1", "StatefulSet", "app=web")

    stage.agents.in_flight = {"web-7": 0.0, "web-8": 1.0, "web-9": 0.0}
    await until_constrained(stage, "unknown-pod-runs")
    stage.agents.in_flight["web-10"] = 0.0
    await stage.until(lambda: names(stage) == {"web-7", "web-8"}, "the removal of the two idle pods")
    assert "web-8" in await until_constrained(stage, "busy-ordinal")
    assert replicas(stage) == 2
    assert not any(DELETION_COST in pod["metadata"].get("annotations", {}) for pod in stage.pods("app=web"))

    stage.merge(AGENT_DEPLOYMENTS.path(stage.namespace, "one"), {"spec": {"tuning": {"replicas": {"max": 1}}}})
    await stage.until(lambda: replicas(stage) == 1, "the user's maximum, which does not wait")


async def test_ordered_stateful_set_removes_the_next_pod_after_the_draining_one(stage: Stage) -> None:
    stage.cluster.apply(built_in("StatefulSet", stage.namespace, "web", 3))
    await stage.until(lambda: len(names(stage)) == 3, "three pods")
    last = PODS.path(stage.namespace, "web-2")
    stage.merge(last, {"metadata": {"finalizers": ["example.com/draining"]}})
    stage.agents.in_flight = {"web-0": 0.0, "web-1": 0.0, "web-2": 1.0}
    adopt(stage, STATEFUL_SET)
    await stage.until(lambda: "web-2" not in names(stage), "the removal of a pod whose run is short")
    await stage.tick(3)
    await until_constrained(stage, "previous-ordinal")
    assert replicas(stage) == 2
    stage.merge(last, {"metadata": {"finalizers": None}})
    await stage.until(lambda: replicas(stage) == 1, "the next pod")


async def test_custom_resource_is_scaled_once_it_can_be(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(discovery, "RETRY_SECONDS", 0.0)
    pools = Pools(stage.cluster, stage.namespace)
    one_long_run(stage)
    adopt(stage, pools.reference)
    await until_stalled(stage, "UnsupportedTarget", "Install the CustomResourceDefinition of Pool")
    pools.install()
    await until_stalled(stage, "TargetNotFound", "Pool web does not exist")
    pools.apply(None)
    await until_stalled(stage, "UnsupportedTarget", ".spec.size")
    pools.apply(3, selector="")
    await until_stalled(stage, "UnsupportedTarget", "labelSelectorPath")
    pools.apply(3)
    pools.add_pods("ant", "bee", "cat")
    stage.agents.in_flight = {"ant": 0.0, "bee": 1.0, "cat": 0.0}
    await stage.settle()
    assert "the runs of pod bee" in await until_constrained(stage, "busy-pod")
    assert (pools.size, stage.status()["readyReplicas"]) == (3, 3)
    assert from_json(stage.records.of(stage.namespace, "one")[-1]).target.memory_limit_bytes == 2**30
    with Cluster(str(stage.cluster.kubeconfig)) as cluster:
        backtested = service(cluster, cluster.get(stage.namespace, "one"))
    assert (backtested.pods, backtested.container, backtested.memory_limit_bytes) == ("ant|bee|cat", "agent", 2**30)
    stage.agents.in_flight["bee"] = 0.0
    await stage.until(lambda: pools.size == 1, "the scale-in of idle pods")
    stage.merge(AGENT_DEPLOYMENTS.path(stage.namespace, "one"), {"spec": {"tuning": {"replicas": {"min": 5}}}})
    await stage.until(lambda: pools.size == 5, "a scale-out")
    assert stage.conditions()["Conflict"] == "False"


async def test_generic_kind_whose_pods_are_in_a_replica_set_loses_its_idlest_pods(stage: Stage) -> None:
    stage.cluster.apply(built_in("ReplicaSet", stage.namespace, "web", 3))
    await stage.until(lambda: len(names(stage)) == 3, "three pods")
    busy, *idle = names(stage)
    one_long_run(stage)
    stage.agents.in_flight = {busy: 1.0, **dict.fromkeys(idle, 0.0)}
    adopt(stage, {"kind": "ReplicaSet", "name": "web"})
    await stage.until(lambda: len(names(stage)) == 1, "one pod")
    assert names(stage) == {busy}


@pytest.mark.parametrize(
    ("reference", "words"),
    [
        ({"kind": "Statefulset"}, "has no kind Statefulset. Its kinds that can be scaled are Deployment, ReplicaSet"),
        ({"kind": "DaemonSet"}, "kind DaemonSet has no scale subresource"),
        ({"apiVersion": "apps/v2"}, "Cannot scale Deployment web, because the cluster does not serve API version"),
    ],
)
async def test_kind_that_cannot_be_scaled_is_named(stage: Stage, reference: dict[str, str], words: str) -> None:
    stage.cluster.apply(built_in("Deployment", stage.namespace, "web", 2))
    adopt(stage, {**reference, "name": "web"}, tuning={"replicas": {"min": 3}})
    await until_stalled(stage, "UnsupportedTarget", words)
    assert stage.deployment("web")["spec"]["replicas"] == 2


async def test_missing_permission_names_the_helm_value_that_grants_it(stage: Stage, tmp_path: Path) -> None:
    def rules(*targets: str) -> list[dict[str, Any]]:
        values = {"namespaces": [stage.namespace], "rbac": {"scaleTargets": list(targets)}}
        objects = Helm("helm", tmp_path).template(values, namespace="elsewhere")
        roles = (each for each in objects if each["kind"] == "Role")
        return next(list(each["rules"]) for each in roles if each["metadata"]["namespace"] == stage.namespace)

    stage.cluster.apply(built_in("StatefulSet", stage.namespace, "web", 1))
    stage.start(allow(stage.cluster, stage.namespace, rules()))
    adopt(stage, STATEFUL_SET, tuning={"replicas": {"min": 2}})
    assert "StatefulSet web" in await until_stalled(
        stage, "Forbidden", "statefulsets.apps to the Helm value rbac.scale"
    )
    assert replicas(stage) == 1
    allow(stage.cluster, stage.namespace, rules("statefulsets.apps", "replicationcontrollers"))
    await until(lambda: not failed_watches(stage.targets), "the watch of the StatefulSets")
    await stage.until(lambda: replicas(stage) == 2, "the scale-out, without a restart")


async def test_conflicts_compare_the_kind(stage: Stage) -> None:
    stage.cluster.apply([built_in(kind, stage.namespace, "web", 1) for kind in ("Deployment", "StatefulSet")])
    hpa = {"scaleTargetRef": {"apiVersion": "apps/v1", **STATEFUL_SET}, "maxReplicas": 1}
    metadata = {"name": "rival", "namespace": stage.namespace}
    stage.cluster.apply(
        {"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": metadata, "spec": hpa}
    )
    adopt(stage, STATEFUL_SET, tuning={"replicas": {"min": 2}})
    adopt(stage, {"name": "web"}, "two", tuning={"replicas": {"min": 3}})
    await stage.until(lambda: stage.status("two").get("readyReplicas") == 3, "the pods of the Deployment")
    assert stage.conditions("two")["Conflict"] == "False"
    assert f"rival also scales StatefulSet {stage.namespace}/web" in stage.condition("Conflict")["message"]
    assert (replicas(stage), stage.status()["readyReplicas"]) == (1, 1)
    # Creation times have whole seconds. Of two objects from the same second, the random UID makes one the older.
    created = datetime.fromisoformat(stage.object()["metadata"]["creationTimestamp"]).timestamp()
    wait_until(lambda: time.time() > created + 1, WAIT_TIMEOUT_SECONDS, "a later creation time")
    adopt(stage, STATEFUL_SET, "three")
    await until_stalled(stage, "TargetShared", "already scales StatefulSet web", "three")


async def test_longest_names_give_valid_objects(stage: Stage) -> None:
    name, target = "a" * 63, "b" * 100
    stage.cluster.apply(built_in("Deployment", stage.namespace, target, 1))
    adopt(stage, {"name": target}, name, gate={"shareQueue": True}, tuning={"replicas": {"min": 2}})
    await stage.tick()
    await stage.until(lambda: stage.status(name).get("readyReplicas") == 2, "two pods")
    assert stage.config_map(name)["metadata"]["ownerReferences"][0]["name"] == target
    (peers,) = stage.get(SERVICES.path(stage.namespace))["items"]
    assert peers["spec"]["selector"] == {"app": "b" * 63}
