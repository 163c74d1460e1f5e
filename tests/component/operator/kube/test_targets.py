"""The live state, read from a real API server."""

from __future__ import annotations

import time
from collections import Counter

import pytest

from agentscaler.api.conditions import Reason
from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.connection import load_configuration
from agentscaler.kube.client.paths import DEPLOYMENTS
from agentscaler.kube.manifests.owned_objects import MANAGER, SCALE_MANAGER, owner_of
from agentscaler.kube.read.live_state import LiveState
from harness.cluster import ControlPlane
from tests.support.kube.targets_stage import TEMPLATE, World, eventually


def is_steady(live: LiveState, replicas: int) -> bool:
    """Return whether the live state shows this many ready pods and no change in progress."""
    facts = live.workload
    known = live.adopted or live.configmap is not None
    return facts is not None and not facts.changing and live.ready_replicas == replicas and known


async def test_owned_objects_are_read(world: World) -> None:
    world.agent("one")
    assert (await world.live())["one"].workload is None
    await world.make("one", replicas=2)
    world.ready("one", 2)
    live = (await eventually(world.live, lambda seen: is_steady(seen["one"], 2), "two ready pods"))["one"]
    facts = live.workload
    assert facts is not None
    assert facts.owned
    assert not facts.changing
    assert (facts.replicas, facts.ready, facts.selector) == (2, 2, "agentscaler.dev/name=one")
    assert facts.applied_hash
    assert facts.template.fingerprint
    assert live.settings_mounted
    assert live.configmap is not None
    assert (live.configmap.ours, live.configmap.generation, live.configmap.tuning) == (True, 4, '{"generation":4}')
    target = live.target(restart_delivery=False)
    assert (target.memory_limit_bytes, target.cpu_limit_cores) == (256 * 2**20, 0.5)
    assert (target.replicas, target.ready_replicas, target.rolling_out, target.pods) == (2, 2, False, ())
    assert live.problems == ()


async def test_grace_period_comes_from_the_live_pod_template(world: World) -> None:
    patient = {"spec": {**TEMPLATE["spec"], "terminationGracePeriodSeconds": 120}}
    for name, template in (("short", TEMPLATE), ("long", patient)):
        world.deployment(name, template)
        world.agent(name, scaleTargetRef={"apiVersion": "apps/v1", "kind": "Deployment", "name": name})
        world.ready(name, 1)
    lives = await eventually(world.live, lambda seen: all(live.workload for live in seen.values()), "both targets")
    grace = {name: live.target(restart_delivery=False).grace_seconds for name, live in lives.items()}
    assert grace == {"short": 30.0, "long": 120.0}


async def test_pods_are_included_while_scaling_and_on_request(world: World) -> None:
    world.agent("one")
    record = await world.make("one", replicas=1)
    world.ready("one", 1)
    lives = await eventually(world.live, lambda seen: is_steady(seen["one"], 1), "a ready pod")
    assert not lives["one"].pods_known
    asked = (await world.live(pods_for={record.uid}))["one"]
    assert [pod.ready for pod in asked.pods] == [True]
    assert asked.pods[0].ready_at is not None
    assert asked.pods[0].created_at <= asked.pods[0].ready_at <= time.time() + 1
    world.cluster.kubelet.kill()
    try:
        await world.scale("one", 3, SCALE_MANAGER)
        lives = await eventually(world.live, lambda seen: len(seen["one"].pods) == 3, "three pods")
    finally:
        world.cluster.kubelet.start()
    assert sorted(pod.ready for pod in lives["one"].pods) == [False, False, True]
    assert len(lives["one"].target(restart_delivery=False).pods) == 3
    world.ready("one", 3)


async def test_pods_of_an_older_replica_set_do_not_count(world: World) -> None:
    world.agent("one")
    record = await world.make("one", replicas=2)
    world.ready("one", 2)
    world.cluster.kubelet.kill()
    try:
        changed = {"spec": {"containers": [{**TEMPLATE["spec"]["containers"][0], "image": "agent:2"}]}}
        path = DEPLOYMENTS.path(world.namespace, "one")
        await world.api.patch(path, {"spec": {"template": changed}}, field_manager=MANAGER)
        lives = await eventually(
            world.live, lambda seen: any(pod.current for pod in seen["one"].pods), "a pod of the new ReplicaSet"
        )
    finally:
        world.cluster.kubelet.start()
    live = lives["one"]
    assert live.target(restart_delivery=False).rolling_out
    assert live.ready_replicas == 0
    assert sum(pod.ready for pod in live.pods) >= 1, "the old ones are ready, and do not count"
    assert record.uid in {owner["uid"] for owner in world.cluster.get(path)["metadata"]["ownerReferences"]}
    world.ready("one", 2)


def verbs_since(world: World, before: Counter[tuple[str, str]]) -> set[str]:
    """Return the verbs of the reader's requests. `World` lists the AgentDeployments itself, in place of kopf."""
    return {verb for verb, kind in world.api.requests - before if kind != "agentdeployments.agentscaler.dev"}


async def test_steady_state_takes_no_requests_except_watches(world: World) -> None:
    names = [f"o{number}" for number in range(6)]
    for name in names:
        world.agent(name)
        await world.make(name)
    world.deployment("adopted")
    world.agent("a", scaleTargetRef={"apiVersion": "apps/v1", "kind": "Deployment", "name": "adopted"})
    await eventually(world.live, lambda seen: all(is_steady(live, 1) for live in seen.values()), "all ready")
    everyone = {record.uid for record in world.store.snapshot()}
    before = world.api.requests.copy()
    for _ in range(4):
        lives = await world.live(pods_for=everyone)
    assert verbs_since(world, before) <= {"watch"}
    owners = {name: [pod.name.partition("-")[0] for pod in live.pods] for name, live in lives.items()}
    assert owners == {"a": ["adopted"]} | {name: [name] for name in names}


async def test_new_owned_object_is_known_without_a_read(world: World) -> None:
    world.agent("one")
    await world.live()
    world.agent("two")
    before = world.api.requests.copy()
    live = (await world.live())["two"]
    assert (live.known, live.workload, live.configmap) == (True, None, None)
    assert verbs_since(world, before) <= {"watch"}


async def test_an_adopted_deployment_is_checked(world: World) -> None:
    reference = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "theirs"}
    world.agent("mine", scaleTargetRef=reference)
    problems = (await world.live())["mine"].problems
    assert [(p.reason, p.stalled) for p in problems] == [(Reason.TARGET_NOT_FOUND, True)]
    assert "theirs" in problems[0].message
    container = {
        "name": "web",
        "image": "agent:1",
        "volumeMounts": [{"name": "settings", "mountPath": "/etc/agentscaler"}],
    }
    volume = {"name": "settings", "configMap": {"name": "mine-settings", "optional": True}}
    world.deployment("theirs", {"spec": {"containers": [container], "volumes": [volume]}}, replicas=3)
    live = (await eventually(world.live, lambda seen: seen["mine"].workload is not None, "the target"))["mine"]
    assert live.workload is not None
    assert (live.container, live.settings_mounted, live.problems) == ("web", True, ())
    assert live.target(restart_delivery=False).adopted
    assert (live.workload.owned, live.workload.replicas, live.workload.template.limits["web"].memory_bytes) == (
        False,
        3,
        None,
    )
    world.agent("mine", scaleTargetRef=reference, container="agent")
    live = (await world.live())["mine"]
    assert [p.reason for p in live.problems] == [Reason.CONTAINER_NOT_FOUND]
    assert "web" in live.problems[0].message
    assert not live.settings_mounted


async def test_orphan_is_free_and_an_object_with_another_owner_is_taken(world: World) -> None:
    world.agent("one")
    world.agent("two")
    record = await world.make("one")
    path = DEPLOYMENTS.path(world.namespace, "one")
    await world.api.patch(path, {"metadata": {"ownerReferences": None}}, field_manager="somebody")
    lives = await eventually(world.live, lambda seen: not seen["one"].workload.owned, "the loss")
    assert lives["one"].problems == ()
    another = owner_of((await world.records())["two"])
    await world.api.patch(path, {"metadata": {"ownerReferences": [another]}}, field_manager="somebody")
    lives = await eventually(world.live, lambda seen: bool(seen["one"].problems), "the problem")
    assert [p.reason for p in lives["one"].problems] == [Reason.NAME_TAKEN]
    assert lives["one"].workload is not None
    assert not lives["one"].workload.owned
    assert record.uid


async def test_rbac_denial_is_reported_and_the_state_is_unknown(world: World, cluster: ControlPlane) -> None:
    world.agent("one")
    await world.make("one")
    cluster.kubectl("-n", world.namespace, "create", "serviceaccount", "weak")
    weak = KubeApi(load_configuration(str(cluster.user_kubeconfig(world.namespace, "weak"))))
    try:
        world.restart(weak)
        live = (await world.live())["one"]
    finally:
        world.targets.close()
        weak.close()
    assert not live.known
    assert live.workload is None
    (problem,) = live.problems
    assert (problem.reason, problem.stalled) == (Reason.FORBIDDEN, True)
    assert f"may not list deployments.apps in namespace {world.namespace}" in problem.message
    assert f"may not list configmaps in namespace {world.namespace}" in problem.message
    assert 'resources ["deployments"], verbs ["list"]' in problem.message


@pytest.mark.full
async def test_state_is_unknown_during_an_api_server_outage_and_recovers(world: World) -> None:
    world.agent("one")
    await world.make("one")
    records = tuple((await world.records()).values())
    world.cluster.apiserver.kill()
    try:
        lives = await world.targets.list(records, now=time.time())
    finally:
        world.cluster.end_outage()
    live = lives[records[0].uid]
    assert (live.known, live.workload) == (False, None)
    assert [p.reason for p in live.problems] == [Reason.TARGET_UNAVAILABLE]
    await eventually(world.live, lambda seen: seen["one"].known and seen["one"].workload is not None, "it again")
