from __future__ import annotations

from itertools import pairwise
from typing import Any

import pytest

from agentscaler.kube.read.autoscalers import is_active
from agentscaler.kube.read.conflicts import ForeignWriters
from agentscaler.kube.read.live_state import LiveState
from agentscaler.kube.read.live_state_parser import (
    config_map_facts,
    grace_seconds,
    is_finished,
    limits,
    pod_facts,
    tuning_generation,
)
from agentscaler.kube.read.workload import Workload
from agentscaler.kube.read.workload_parser import deployment_of, selector_text


def deployment(
    generation: int = 1, replicas: int = 1, manager: str = "agentscaler-scale", **parts: Any
) -> dict[str, Any]:
    metadata = {
        "uid": "d",
        "name": "one",
        "namespace": "agents",
        "resourceVersion": str(generation),
        "generation": generation,
        "managedFields": [
            {
                "manager": "kube-controller-manager",
                "subresource": "status",
                "fieldsV1": {"f:status": {"f:replicas": {}}},
            },
            {"manager": manager, "subresource": "scale", "fieldsV1": {"f:spec": {"f:replicas": {}}}},
        ],
        **parts.pop("metadata", {}),
    }
    spec = {"replicas": replicas, "selector": {"matchLabels": {"agentscaler.dev/name": "one"}}, **parts.pop("spec", {})}
    return {"metadata": metadata, "spec": spec, "status": parts.pop("status", {})}


def facts(**options: Any) -> Workload:
    return deployment_of(deployment(**options))


def pod(**status: Any) -> dict[str, Any]:
    metadata = {"uid": "p", "name": "one-1", "namespace": "agents", "creationTimestamp": "1970-01-01T00:01:00Z"}
    return {"metadata": metadata, "spec": {}, "status": status}


@pytest.mark.parametrize(
    ("selector", "text"),
    [
        ({"matchLabels": {"b": "2", "a": "1"}}, "a=1,b=2"),
        (
            {
                "matchLabels": {"a": "1"},
                "matchExpressions": [
                    {"key": "tier", "operator": "In", "values": ["x", "y"]},
                    {"key": "env", "operator": "NotIn", "values": ["z"]},
                    {"key": "p", "operator": "Exists"},
                    {"key": "q", "operator": "DoesNotExist"},
                ],
            },
            "a=1,tier in (x,y),env notin (z),p,!q",
        ),
        ({}, ""),
    ],
)
def test_a_selector_becomes_text(selector: dict[str, Any], text: str) -> None:
    assert selector_text(selector) == text


@pytest.mark.parametrize(
    ("given", "memory", "cpu"),
    [
        ({"memory": "1.5Gi", "cpu": "250m"}, 3 * 2**29, 0.25),
        ({"memory": "128974848", "cpu": "2"}, 128974848, 2.0),
        ({"memory": "much", "cpu": "much"}, None, None),
        ({"memory": "128M"}, 128_000_000, None),
        ({}, None, None),
    ],
)
def test_limits_are_bytes_and_cores(given: dict[str, str], memory: int | None, cpu: float | None) -> None:
    found = limits({"resources": {"limits": given}})
    assert (found.memory_bytes, found.cpu_cores) == (memory, cpu)
    assert limits({}).memory_bytes is None


@pytest.mark.parametrize(("stated", "seconds"), [({}, 30.0), (None, 30.0), (0, 0.0), (600, 600.0), ("soon", 30.0)])
def test_grace_period_defaults_to_30_seconds(stated: Any, seconds: float) -> None:
    spec = {} if stated == {} else {"terminationGracePeriodSeconds": stated}
    assert grace_seconds(spec) == seconds


@pytest.mark.parametrize(
    ("tuning", "generation"),
    [
        ('{"generation": 7}', 7),
        ('{"generation": "7"}', None),
        ('{"generation": true}', None),
        ("{}", None),
        ("[]", None),
        ("{", None),
        (None, None),
    ],
)
def test_a_broken_tuning_file_has_no_generation(tuning: str | None, generation: int | None) -> None:
    assert tuning_generation(tuning) == generation
    metadata = {"uid": "c", "resourceVersion": "1"}
    found = config_map_facts({"metadata": metadata, "data": {} if tuning is None else {"tuning.json": tuning}})
    assert (found.generation, found.ours, found.tuning) == (generation, False, tuning)


def test_a_deployment_is_owned_only_with_our_label_and_a_controller_of_our_kind() -> None:
    owner = {"apiVersion": "agentscaler.dev/v1alpha1", "kind": "AgentDeployment", "uid": "a", "controller": True}
    labels = {"app.kubernetes.io/managed-by": "agentscaler"}
    assert facts(metadata={"labels": labels, "ownerReferences": [owner]}).owned
    assert facts(metadata={"labels": labels, "ownerReferences": [owner]}).controller == "a"
    assert not facts(metadata={"ownerReferences": [owner]}).owned
    assert not facts(metadata={"labels": labels}).owned
    assert not facts(metadata={"labels": labels, "ownerReferences": [{**owner, "apiVersion": "other/v1"}]}).owned


def test_rollout_lasts_until_old_pods_are_gone_and_the_generation_is_observed() -> None:
    done = {"observedGeneration": 2, "replicas": 3, "updatedReplicas": 3, "readyReplicas": 3}
    assert not facts(generation=2, replicas=3, status=done).rolling_out
    assert not facts(generation=2, replicas=3, status=done).changing
    assert facts(generation=3, replicas=3, status=done).rolling_out
    assert facts(generation=2, replicas=3, status={**done, "updatedReplicas": 2}).rolling_out
    assert facts(generation=2, replicas=4, status=done).changing
    assert facts(generation=2, replicas=3, status={**done, "readyReplicas": 2}).changing


def test_rollout_without_a_pod_list_counts_only_updated_pods_as_ready() -> None:
    status = {"observedGeneration": 1, "replicas": 4, "updatedReplicas": 1, "readyReplicas": 3}
    assert LiveState(workload=facts(replicas=3, status=status)).ready_replicas == 1


def test_quota_failure_is_reported() -> None:
    failure = {"type": "ReplicaFailure", "status": "True", "reason": "FailedCreate", "message": "exceeded quota: q"}
    late = {"type": "Progressing", "status": "False", "reason": "ProgressDeadlineExceeded", "message": "timed out"}
    well = {"type": "Progressing", "status": "True", "reason": "NewReplicaSetAvailable"}
    assert facts(status={"conditions": [well, failure]}).failure == "FailedCreate: exceeded quota: q"
    assert facts(status={"conditions": [late]}).failure == "ProgressDeadlineExceeded: timed out"
    assert facts(status={"conditions": [well]}).failure == ""


@pytest.mark.parametrize(
    ("status", "problem"),
    [
        (
            {
                "conditions": [
                    {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "no cpu"}
                ]
            },
            "Unschedulable: no cpu",
        ),
        (
            {"containerStatuses": [{"name": "a", "state": {"waiting": {"reason": "ImagePullBackOff"}}}]},
            "ImagePullBackOff of container a",
        ),
        (
            {
                "initContainerStatuses": [
                    {"name": "i", "state": {"waiting": {"reason": "CrashLoopBackOff", "message": "again"}}}
                ]
            },
            "CrashLoopBackOff of container i: again",
        ),
        ({"containerStatuses": [{"name": "a", "state": {"waiting": {"reason": "ContainerCreating"}}}]}, ""),
        ({"conditions": [{"type": "Ready", "status": "False"}]}, ""),
    ],
)
def test_cause_of_a_stuck_pod_is_reported(status: dict[str, Any], problem: str) -> None:
    found = pod_facts(pod(**status))
    assert (found.pod("a").problem, found.ready, found.ready_at) == (problem, False, None)
    assert found.pod("a").problem_kind == problem.partition(":")[0]


def test_ready_time_comes_from_the_ready_condition() -> None:
    ready = {"type": "Ready", "status": "True", "lastTransitionTime": "1970-01-01T00:01:30Z"}
    found = pod_facts(pod(conditions=[ready]))
    assert (found.created_at, found.ready_at) == (60.0, 90.0)
    assert found.pod("agent").ready_at == 90.0


@pytest.mark.parametrize(
    ("ends", "killed_at"),
    [
        ({"lastState": {"reason": "OOMKilled", "finishedAt": "1970-01-01T00:01:30Z"}}, 90.0),
        ({"state": {"reason": "OOMKilled", "finishedAt": "1970-01-01T00:01:30Z"}}, 90.0),
        ({"lastState": {"reason": "Error", "finishedAt": "1970-01-01T00:01:30Z"}}, None),
        (
            {
                "state": {"reason": "Error", "finishedAt": "1970-01-01T00:02:00Z"},
                "lastState": {"reason": "OOMKilled", "finishedAt": "1970-01-01T00:01:30Z"},
            },
            None,
        ),
        ({"lastState": {"reason": "OOMKilled", "finishedAt": None}}, None),
        ({}, None),
    ],
    ids=["runs_again", "not_yet_again", "another_end", "another_end_since", "no_time", "never"],
)
def test_oom_kill_is_attributed_to_its_container(ends: dict[str, Any], killed_at: float | None) -> None:
    states = {name: {"terminated": end} for name, end in ends.items()}
    found = pod_facts(pod(containerStatuses=[{"name": "sidecar"}, {"name": "agent", **states}]))
    assert found.pod("agent").killed_at == killed_at
    assert found.pod("sidecar").killed_at is None


def test_a_crash_has_its_time() -> None:
    end = {"terminated": {"reason": "Error", "exitCode": 134, "finishedAt": "1970-01-01T00:01:30Z"}}
    assert pod_facts(pod(containerStatuses=[{"name": "agent", "lastState": end}])).pod("agent").ended_at == 90.0


@pytest.mark.parametrize(
    ("status", "flipped", "was_ready"),
    [("False", "01:10", False), ("False", "01:11", False), ("False", "09:00", True), ("True", "01:30", False)],
    ids=["never", "never_over_the_second", "restarts", "is"],
)
def test_formerly_ready_pod_differs_from_a_never_ready_one(status: str, flipped: str, was_ready: bool) -> None:
    ready = {"type": "Ready", "status": status, "lastTransitionTime": f"1970-01-01T00:{flipped}Z"}
    assert pod_facts(pod(startTime="1970-01-01T00:01:10Z", conditions=[ready])).was_ready is was_ready


def test_paused_deployment_is_not_rolling_out() -> None:
    """Its template was changed, but no pod is updated until it is resumed."""
    status = {"observedGeneration": 2, "replicas": 3, "readyReplicas": 3, "updatedReplicas": 0}
    rolling, paused = (facts(generation=2, replicas=3, status=status, spec={"paused": each}) for each in (False, True))
    assert (rolling.rolling_out, paused.rolling_out, paused.changing) == (True, False, False)
    assert [LiveState(each).ready_replicas for each in (rolling, paused)] == [0, 3]
    assert LiveState(rolling).target(restart_delivery=False).old_ready_replicas == 3


@pytest.mark.parametrize(("manager", "ours"), [("agentscaler-scale", True), ("kubectl", False)])
def test_writer_of_the_replica_count_is_identified(manager: str, ours: bool) -> None:
    target = LiveState(facts(replicas=0, manager=manager)).target(restart_delivery=False)
    assert (target.replicas, target.sized_by_us) == (0, ours)


def test_evicted_pods_are_ignored() -> None:
    assert is_finished(pod(phase="Failed"))
    assert is_finished(pod(phase="Succeeded"))
    assert not is_finished(pod(phase="Running"))


def test_mounts_are_found_in_volumes_and_projections() -> None:
    pod_spec = {
        "volumes": [
            {"name": "plain", "configMap": {"name": "one-settings"}},
            {"name": "projected", "projected": {"sources": [{"secret": {}}, {"configMap": {"name": "two-settings"}}]}},
            {"name": "empty", "emptyDir": {}},
        ],
        "containers": [
            {"name": "a", "volumeMounts": [{"name": "plain"}, {"name": "empty"}]},
            {"name": "b", "volumeMounts": [{"name": "projected"}]},
            {"name": "c"},
            # The kubelet never refreshes these two.
            {"name": "d", "volumeMounts": [{"name": "plain", "subPath": "tuning.json"}]},
            {"name": "e", "volumeMounts": [{"name": "projected", "subPathExpr": "$(FILE)"}]},
        ],
    }
    template = facts(spec={"template": {"spec": pod_spec}}).template
    assert [template.readers(name) for name in ("one-settings", "two-settings", "plain")] == [{"a"}, {"b"}, set()]


def test_containers_that_share_a_volume_do_not_multiply_its_config_maps() -> None:
    pod_spec = {
        "volumes": [{"name": "v", "projected": {"sources": [{"configMap": {"name": f"m{n}"}} for n in range(100)]}}],
        "containers": [{"name": f"c{n}", "volumeMounts": [{"name": "v"}]} for n in range(100)],
    }
    template = facts(spec={"template": {"spec": pod_spec}}).template
    assert len(template.readers("m7")) == 100
    assert len(template.mounts) + len(template.volumes) == 200


@pytest.mark.parametrize(("answered", "drives"), [("True", True), ("False", False)])
def test_keda_hpa_is_active_only_while_its_metrics_are_served(answered: str, drives: bool) -> None:
    labels = {"app.kubernetes.io/managed-by": "keda-operator"}
    hpa = {
        "metadata": {"namespace": "agents", "name": "keda-hpa-x", "labels": labels},
        "spec": {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "one"}},
        "status": {"conditions": [{"type": "ScalingActive", "status": answered}]},
    }
    assert is_active(hpa) == drives
    hpa["metadata"] = {"namespace": "agents", "name": "cpu"}
    assert is_active(hpa), "an HPA whose metrics are briefly unavailable will resume"


@pytest.mark.parametrize(("size", "drives"), [("4", False), ("0", True)])
def test_scaled_object_paused_at_zero_remains_a_conflict(size: str, drives: bool) -> None:
    paused = {
        "metadata": {
            "namespace": "agents",
            "name": "queue",
            "annotations": {"autoscaling.keda.sh/paused-replicas": size},
        },
        "spec": {"scaleTargetRef": {"name": "one"}},
        "status": {"pausedReplicaCount": int(size)},
    }
    assert is_active(paused) == drives


class TestForeignWriters:
    """Two foreign writes within ten minutes are a conflict. Older writes and the operator's own do not count."""

    def test_replica_count_at_the_first_read_is_not_a_foreign_write(self) -> None:
        writers = ForeignWriters()
        assert writers.conflict("a", facts(generation=3, replicas=5, manager="kubectl"), 0) is None
        assert writers.conflict("a", facts(generation=4, replicas=6, manager="kubectl"), 10) is None

    def test_two_foreign_writes_are_a_conflict_until_the_window_passes(self) -> None:
        writers = ForeignWriters()
        writers.conflict("a", facts(generation=1, replicas=1), 0)
        assert writers.conflict("a", facts(generation=2, replicas=5, manager="argocd"), 10) is None
        conflict = writers.conflict("a", facts(generation=3, replicas=4, manager="kubectl"), 600)
        assert conflict is not None
        assert "argocd and kubectl" in conflict.message
        assert writers.conflict("a", facts(generation=3, replicas=4, manager="kubectl"), 1199) is not None
        assert writers.conflict("a", facts(generation=3, replicas=4, manager="kubectl"), 1200) is None

    def test_scale_out_resumes_after_a_growing_backoff(self) -> None:
        """A controller reverts each of the operator's writes within a second."""
        writers, orders = ForeignWriters(), []
        writers.conflict("a", facts(generation=1, replicas=2), 0)
        generation = 1
        for now in range(1, 3600):
            conflict = writers.conflict("a", facts(generation=generation, replicas=2, manager="argocd"), now)
            if conflict is None or conflict.may_grow:
                writers.scaled("a", 8)
                orders.append(now)
                generation += 2  # the operator's write and the revert
        waits = [after - before for before, after in pairwise(orders)]
        assert waits[:3] == [1, 16, 31]
        assert waits[-1] == 481
        assert waits == sorted(waits)

    def test_scaling_to_zero_and_back_is_not_a_conflict(self) -> None:
        writers = ForeignWriters()
        for generation, replicas in enumerate((2, 0, 3, 0, 2), 1):
            seen = facts(generation=generation, replicas=replicas, manager="kubectl")
            assert writers.conflict("a", seen, generation) is None

    def test_scaling_to_zero_suspends_a_conflict(self) -> None:
        """Otherwise, the scale-out that is allowed after the backoff would start the service."""
        writers, conflicts = ForeignWriters(), []
        for generation, replicas in enumerate((2, 5, 8, 0, 0, 3), 1):
            seen = facts(generation=generation, replicas=replicas, manager="kubectl")
            conflicts.append(writers.conflict("a", seen, 20.0 * generation) is not None)
        assert conflicts == [False, False, True, False, False, True]

    def test_immediately_reverted_replica_count_is_detected(self) -> None:
        writers = ForeignWriters()
        writers.conflict("a", facts(generation=1, replicas=3, manager="argocd"), 0)
        conflict = None
        for turn in (1, 2):
            writers.scaled("a", 7)
            conflict = writers.conflict("a", facts(generation=1 + 2 * turn, replicas=3, manager="argocd"), 10.0 * turn)
        assert conflict is not None

    def test_list_older_than_the_operators_write_is_not_a_foreign_write(self) -> None:
        writers = ForeignWriters()
        writers.conflict("a", facts(generation=1, replicas=3, manager="argocd"), 0)
        for moment in range(5):
            writers.scaled("a", 7)
            assert writers.conflict("a", facts(generation=1, replicas=3, manager="argocd"), moment) is None
        assert writers.conflict("a", facts(generation=2, replicas=7), 9) is None

    def test_foreign_template_change_is_not_a_replica_write(self) -> None:
        writers = ForeignWriters()
        for generation in range(1, 6):
            assert writers.conflict("a", facts(generation=generation, replicas=3, manager="helm"), generation) is None

    def test_recreated_deployment_has_no_conflict_history(self) -> None:
        writers = ForeignWriters()
        writers.conflict("a", facts(generation=1, replicas=1), 0)
        writers.conflict("a", facts(generation=2, replicas=2, manager="x"), 1)
        assert writers.conflict("a", facts(generation=3, replicas=3, manager="x", metadata={"uid": "e"}), 2) is None


@pytest.mark.parametrize(("container", "image"), [("agent", "agent:2"), ("proxy", "proxy:1"), ("absent", "")])
def test_target_has_the_image_of_the_agent_container(container: str, image: str) -> None:
    containers = [{"name": "proxy", "image": "proxy:1"}, {"name": "agent", "image": "agent:2"}]
    live = LiveState(facts(spec={"template": {"spec": {"containers": containers}}}), container=container)
    assert live.target(restart_delivery=False).image == image


@pytest.mark.parametrize(("status", "seconds"), [("True", 90.0), ("False", 0.0)])
def test_the_wait_for_a_node_ends_when_the_pod_is_scheduled(status: str, seconds: float) -> None:
    metadata = {"uid": "p", "name": "one", "creationTimestamp": "2026-01-01T00:00:00Z"}
    scheduled = {"type": "PodScheduled", "status": status, "lastTransitionTime": "2026-01-01T00:01:30Z"}
    found = pod_facts({"metadata": metadata, "status": {"conditions": [scheduled]}})
    assert found.pod("agent").node_wait_seconds == seconds
