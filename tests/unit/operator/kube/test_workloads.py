"""Rollout state, pods and pod names of each kind of workload."""

from __future__ import annotations

import asyncio
import re
from dataclasses import replace
from math import inf
from unittest.mock import Mock

import pytest

from agentscaler.controller.decide.pod_loads import loads_of, removal_of, unready_first
from agentscaler.controller.observe.pod_names import REMEMBERED_SECONDS, PodNames
from agentscaler.core.model.target import PodLoad
from agentscaler.kube.client.errors import Unavailable
from agentscaler.kube.client.paths import Access, Resource
from agentscaler.kube.manifests.disruption_marks import RECORD, marks_of
from agentscaler.kube.read.live_state import LiveState, Stuck
from agentscaler.kube.read.pods import pod_of, pods_among
from agentscaler.kube.read.release_pods import release_pods
from agentscaler.kube.read.scales import Scales
from agentscaler.kube.read.workload import NO_TEMPLATE, RemovalOrder, Template
from agentscaler.kube.read.workload_parser import selector_of, with_pods
from agentscaler.kube.watch.cache import View
from agentscaler.kube.workloads.discovery import Discovery, UnscalableKindError, resource_of
from agentscaler.kube.workloads.reference import WorkloadRef
from agentscaler.signals.evaluation.derived import SESSION_RUNS
from tests.support.kube.workload_objects import POOL, workload

STATEFUL_SET = WorkloadRef("apps/v1", "StatefulSet", "web")
ROLLOUT = WorkloadRef("argoproj.io/v1alpha1", "Rollout", "web")
ROLLOUT_HASH = "rollouts-pod-template-hash"


def pod(name, kind="", owner="", **labels):
    owners = [{"kind": kind, "name": owner, "controller": True}] if kind else []
    metadata = {"uid": name, "name": name, "labels": labels, "ownerReferences": owners}
    return pod_of({"metadata": metadata, "status": {"conditions": [{"type": "Ready", "status": "True"}]}})


NEW = {"currentRevision": "a", "updateRevision": "b"}


@pytest.mark.parametrize(
    ("spec", "status", "rolling"),
    [
        ({}, {}, False),
        ({}, {"observedGeneration": 1}, True),
        ({}, {"replicas": 4}, False),  # a pod of a scale-in is terminating
        ({}, {"replicas": 2, "updatedReplicas": 2}, False),  # a pod of a scale-out does not exist yet
        ({}, NEW | {"replicas": 2, "updatedReplicas": 2}, True),  # the last old pod was just deleted
        ({}, {"updatedReplicas": 2}, True),  # a rollback
        ({"updateStrategy": {"type": "OnDelete"}}, NEW | {"updatedReplicas": 0}, False),
        ({"updateStrategy": {"rollingUpdate": {"partition": 2}}}, NEW | {"updatedReplicas": 0}, True),
        ({"updateStrategy": {"rollingUpdate": {"partition": 2}}}, NEW | {"updatedReplicas": 1}, False),
    ],
)
def test_rollout_state_of_a_stateful_set(spec, status, rolling):
    assert workload(STATEFUL_SET, spec, status).rolling_out is rolling


@pytest.mark.parametrize(
    ("strategy", "status", "rolling", "current"),
    [
        ("canary", {"currentPodHash": "a"}, False, ["web-a-1", "web-b-1"]),
        ("canary", {"currentPodHash": "b", "updatedReplicas": 1}, True, ["web-b-1"]),
        ("canary", {"currentPodHash": "b", "updatedReplicas": 0, "abort": True}, False, ["web-a-1", "web-b-1"]),
        ("blueGreen", {"currentPodHash": "b", "replicas": 6, "blueGreen": {"activeSelector": "a"}}, True, ["web-a-1"]),
    ],
)
def test_rollout_state_and_pods_of_an_argo_rollout(strategy, status, rolling, current):
    rollout = workload(ROLLOUT, {"strategy": {strategy: {}}}, {"stableRS": "a", **status})
    pods = [pod(f"web-{each}-1", "ReplicaSet", f"web-{each}", **{ROLLOUT_HASH: each}) for each in "ab"]
    of_its_deployment = pod("web-c-1", "ReplicaSet", "web-c", **{"pod-template-hash": "c"})
    assert rollout.rolling_out is rolling
    assert [each.name for each in pods_among(rollout, [*pods, of_its_deployment]) if each.current] == current


def of_release(target, pods, inferred=NO_TEMPLATE):
    found = release_pods(target, pods, (), inferred)
    return [each.name for each in found.names], found.have_template


@pytest.mark.parametrize(
    ("status", "revisions", "expected"),
    [
        (NEW, "ab", (["web-1"], True)),
        (NEW, "aa", (["web-0", "web-1"], False)),
        (NEW, "ac", ([], False)),
        (NEW | {"observedGeneration": 1}, "bb", (["web-0", "web-1"], False)),
    ],
    ids=["one new pod", "only old pods", "two old revisions", "a template that the controller has not seen"],
)
def test_pods_of_the_release_of_a_stateful_set(status, revisions, expected):
    stateful_set = workload(STATEFUL_SET, {"updateStrategy": {"type": "OnDelete"}}, status)
    labels = [{"controller-revision-hash": each} for each in revisions]
    pods = [pod(f"web-{ordinal}", "StatefulSet", "web", **each) for ordinal, each in enumerate(labels)]
    assert of_release(stateful_set, pods) == expected


def test_the_active_pods_of_a_blue_green_rollout_are_not_those_of_its_release():
    status = {"stableRS": "a", "currentPodHash": "b", "blueGreen": {"activeSelector": "a"}}
    rollout = workload(ROLLOUT, {"strategy": {"blueGreen": {}}}, status)
    pods = [pod(f"web-{each}-1", "ReplicaSet", f"web-{each}", **{ROLLOUT_HASH: each}) for each in "ab"]
    assert of_release(rollout, pods) == (["web-b-1"], True)


def test_the_pods_of_the_release_of_a_generic_kind_have_its_images():
    pods = [pod(each)._replace(template=Template(images={"agent": each})) for each in ("old", "new")]
    assert of_release(workload(POOL), pods, pods[1].template) == (["new"], True)


def test_rollout_with_a_workload_ref_has_its_selector_in_status():
    rollout = workload(ROLLOUT, {"workloadRef": {}}, {"selector": f"app=web,{ROLLOUT_HASH}=a,tier in (x,y)"})
    assert (rollout.selector, rollout.template.is_known) == ("app=web,tier in (x,y)", False)


@pytest.mark.parametrize("text", ["", "<none>", "app in web"])
def test_unusable_selector_selects_no_pods(text):
    assert selector_of(replace(workload(POOL), selector=text)) is None


@pytest.mark.parametrize(
    ("owners", "order"),
    [
        ([("ReplicaSet", "a"), ("ReplicaSet", "a")], RemovalOrder.DELETION_COST),
        ([("StatefulSet", "a")], RemovalOrder.HIGHEST_ORDINAL_ONE_BY_ONE),
        ([("ReplicaSet", "a"), ("ReplicaSet", "b")], RemovalOrder.UNKNOWN),
        ([("Pool", "web")], RemovalOrder.UNKNOWN),
        ([], RemovalOrder.UNKNOWN),
    ],
)
def test_removal_order_of_a_generic_kind(owners, order):
    pods = [pod("p", *owner).facts for owner in owners]
    assert with_pods(workload(POOL), pods, NO_TEMPLATE).removal_order is order


def replica(name, **facts):
    return replace(pod(name, "ReplicaSet", "web").facts, **{"scheduled_at": 1.0, **facts})


def test_replica_set_removes_pending_pods_and_then_unready_ones_however_busy():
    pods = [replica(name) for name in ("busy", "idle")]
    pods += [replica(name, ready=False, was_ready=True) for name in ("unready", "calling")]
    pods += [replica("pending", ready=False, scheduled_at=None), replica("leaving", ready=False, terminating=True)]
    runs = {"busy": 3.0, "idle": 0.0, "unready": 0.0, "calling": 1.0, "leaving": 1.0}
    assert [each.name for each in unready_first(pods, runs).pods] == ["pending", "calling", "unready", "idle", "busy"]
    assert unready_first(pods, runs | {"calling": 0.0}) is None


@pytest.mark.parametrize(
    ("facts", "may_be_busy"),
    [({"was_ready": True}, True), ({}, False), ({"was_ready": True, "stuck": Stuck("CrashLoopBackOff", "")}, False)],
)
def test_unready_pod_without_metrics_may_be_busy_only_if_it_has_served_and_still_runs(facts, may_be_busy):
    removal = unready_first([replica("idle"), replica("silent", ready=False, **facts)], {"idle": 0.0})
    assert (removal is not None) is may_be_busy


def test_ordinals_behind_a_generic_kind_are_compared_as_numbers():
    pods = [pod(f"set-{ordinal}", "StatefulSet", "set").facts for ordinal in (9, 10, 8)]
    pool = with_pods(replace(workload(POOL), replicas=3), pods, NO_TEMPLATE)
    assert [each.name for each in removal_of(pool, pods, {"set-10": 0.0}, 2).pods] == ["set-10", "set-9", "set-8"]
    assert removal_of(pool, pods, {"set-10": 0.0}, 1) is None, "set-9 would be removed, and has no data"


def test_loads_separate_sessions_and_estimate_invisible_runs():
    runs = {"a": 2 * SESSION_RUNS + 3, "b": inf}
    assert loads_of("abc", runs) == (PodLoad("a", 3.0, has_sessions=True), PodLoad("b", 3.0), PodLoad("c"))


def test_pod_names_match_only_pods_of_the_same_controllers():
    long = "a" * 58
    pods = [
        pod("web-0", "StatefulSet", "web"),
        pod("web-24567", "StatefulSet", "web"),
        pod("a.b-6f9c7-x7k2p", "ReplicaSet", "a.b-6f9c7"),
        pod(f"{long}x7k2p", "ReplicaSet", f"{long}-6f9c7"),
    ]
    names = PodNames()
    pattern = names.pattern([each.facts for each in pods], 0.0)
    for name in (*(each.facts.name for each in pods), "web-12", "a.b-6f9c7-bcdfg"):
        assert re.fullmatch(pattern, name)
    for name in ("web-24568", "web-db-0", "web-6f9c7-x7k2p", "a-b-6f9c7-x7k2p", "a.b-77777-x7k2p", f"{long}bcdfg"):
        assert not re.fullmatch(pattern, name)
    assert (names.pattern([], REMEMBERED_SECONDS - 1), names.pattern([], REMEMBERED_SECONDS)) == (pattern, "")


def test_cluster_scoped_kind_is_rejected():
    resources = [{"name": "pools", "kind": "Pool", "namespaced": False}, {"name": "pools/scale", "kind": "Scale"}]
    with pytest.raises(UnscalableKindError, match="Cannot scale Pool web, because kind Pool is cluster-scoped"):
        resource_of(POOL, {"resources": resources})


@pytest.mark.parametrize("record", ["", "[]", '{"by":"a","since":"now","set":[]}', '{"by":"a","since":1,"set":7}'])
def test_invalid_protection_record_claims_no_annotation(record):
    marks = marks_of({RECORD: record, "karpenter.sh/do-not-disrupt": "true"})
    assert (marks.owner, marks.ours, len(marks.present)) == ("", frozenset(), 1)


@pytest.mark.parametrize(("ref", "ignores"), [(STATEFUL_SET, True), (ROLLOUT, False)])
def test_only_a_replica_set_removes_unready_pods_first(ref, ignores):
    assert LiveState(workload(ref)).target(restart_delivery=False).ignores_readiness is ignores


class AggregatedApi:
    """An API that fails, and later hangs until it is back."""

    def __init__(self, body):
        self.body, self.hangs, self.is_back, self.hanging = body, False, asyncio.Event(), 0

    async def get(self, _path):
        if not self.hangs:
            raise Unavailable("the request timed out", access=Access("get", "example.com", "ps", ""))
        self.hanging += 1
        await self.is_back.wait()
        return self.body

    async def go_through_outage(self, refresh):
        await refresh()
        self.hangs = True
        for _ in range(3):
            await asyncio.wait_for(refresh(), 10)
            await asyncio.sleep(0)
        assert self.hanging == 1
        self.is_back.set()
        await asyncio.sleep(0)


async def test_pass_does_not_wait_again_for_the_discovery_of_an_api_that_is_down():
    api = AggregatedApi({"resources": [{"name": x, "kind": "Pool", "namespaced": True} for x in ("ps", "ps/scale")]})
    discovery = Discovery(api)
    await api.go_through_outage(lambda: discovery.refresh([POOL]))
    assert discovery.of(POOL) == Resource("example.com", "v1", "ps")


async def test_pass_does_not_wait_again_for_the_scales_of_an_api_that_is_down():
    api = AggregatedApi({"metadata": {"resourceVersion": "1"}, "spec": {"replicas": 7}, "status": {"replicas": 7}})
    scales, workloads = Scales(api), dict.fromkeys("ab", workload(POOL))
    await api.go_through_outage(lambda: scales.refresh(workloads))
    assert sorted(await scales.refresh(workloads)) == ["a", "b"]
    assert scales.completed("b", View((workloads["b"],), loaded=True, error=None)).values[0].replicas == 7


async def test_namespaces_take_turns_for_the_retries_of_scales():
    asked, timeouts = [], asyncio.Queue()

    async def get(path):
        asked.append(path.split("/")[-4])
        await timeouts.get()
        raise Unavailable("the request timed out", access=Access("get", "example.com", "ps", ""))

    scales = Scales(Mock(get=get))
    slow = {f"slow-{number}": replace(workload(POOL), namespace="slow") for number in range(5)}
    other = {"other": replace(workload(POOL), namespace="other")}
    for _ in range(6):
        timeouts.put_nowait(None)
    await scales.refresh(slow | other)
    asked.clear()
    for workloads in (slow, other):
        await scales.refresh(workloads)
        await asyncio.sleep(0)
    timeouts.put_nowait(None)
    await asyncio.sleep(0)
    scales.close()
    assert asked == ["slow", "other"]
