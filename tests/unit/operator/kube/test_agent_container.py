"""Detection of the agent's container and its resource limits."""

from __future__ import annotations

from typing import Any

import pytest

from agentscaler.api.agent import DEFAULT_CONTAINER, agent
from agentscaler.kube.manifests import owned_objects, template_identity
from agentscaler.kube.read.live_state import LiveState, PodFacts
from agentscaler.kube.read.live_state_parser import pod_facts
from agentscaler.kube.read.pod_limits import PodLimits
from agentscaler.kube.read.workload import Limits, Workload
from agentscaler.kube.read.workload_parser import deployment_of
from agentscaler.kube.watch.store import AgentDeploymentRecord, project
from agentscaler.policy import choices

MEBIBYTE = 2**20


@pytest.mark.parametrize(
    ("names", "named", "reading", "found"),
    [
        (["agent"], None, [], "agent"),
        (["web", "agent"], None, [], "web"),
        (["istio-proxy", "agent"], None, [], "agent"),
        (["istio-proxy", "agent"], "agent", [], "agent"),
        (["web", "agent"], "agent", [], "agent"),
        (["web", "agent"], "gone", [], "web"),
        (["web", "agent"], "web", ["agent"], "agent"),
        (["istio-proxy", "linkerd-proxy"], None, [], "istio-proxy"),
        ([], None, [], ""),
    ],
)
def test_agent_is_found_by_its_mount_its_annotation_or_by_default(
    names: list[str], named: str | None, reading: list[str], found: str
) -> None:
    assert agent(names, {} if named is None else {DEFAULT_CONTAINER: named}, reading) == found


def record(first: str, named: str | None = None, **spec: Any) -> AgentDeploymentRecord:
    containers = [{"name": first, "image": "p:1"}, {"name": "agent", "image": "a:1"}]
    template: dict[str, Any] = {"spec": {"containers": containers}}
    if named is not None:
        template["metadata"] = {"annotations": {DEFAULT_CONTAINER: named}}
    metadata = {"uid": "u1", "namespace": "ns", "name": "one", "generation": 3, "resourceVersion": "5"}
    return project({"metadata": metadata, "spec": {"template": template, **spec}})


@pytest.mark.parametrize(
    ("made", "found"),
    [
        (record("web"), "web"),
        (record("web", "agent"), "agent"),
        (record("istio-proxy"), "agent"),
        (record("web", "agent", container="web"), "web"),
    ],
)
def test_settings_are_mounted_in_the_container_whose_limits_apply(made: AgentDeploymentRecord, found: str) -> None:
    assert made.spec is not None
    assert choices.container(made.spec) == found
    containers = owned_objects.deployment(made)["spec"]["template"]["spec"]["containers"]
    assert [each["name"] for each in containers if each.get("volumeMounts")] == [found]


def test_template_hash_matches_earlier_versions() -> None:
    assert template_identity.template_hash(record("web"), None) == "25665d0f4f5ed352"
    assert template_identity.template_hash(record("istio-proxy"), None) == "1222943a5eba807e"
    assert template_identity.template_hash(record("web", "agent"), None) == "6fc2251f8f030aba"


def deployment(uid: str = "d", template: str = "1Gi", pods: int = 1, *, owned: bool = True) -> Workload:
    owner = {"apiVersion": "agentscaler.dev/v1alpha1", "kind": "AgentDeployment", "uid": "a", "controller": True}
    metadata = {"uid": uid, "name": uid, "namespace": "ns", "resourceVersion": "1", "generation": 1}
    if owned:
        metadata |= {"labels": {"app.kubernetes.io/managed-by": "agentscaler"}, "ownerReferences": [owner]}
    pod_spec = {"containers": [{"name": "agent", "resources": {"limits": {"memory": template}}}]}
    counts = {"replicas": pods, "readyReplicas": pods, "updatedReplicas": pods, "observedGeneration": 1}
    spec = {"replicas": pods, "template": {"spec": pod_spec}}
    return deployment_of({"metadata": metadata, "spec": spec, "status": counts})


def pod(
    limit: str | None,
    applied: str | None = None,
    whole: str | None = None,
    whole_applied: str | None = None,
    **status: Any,
) -> PodFacts:
    def resources(memory: str | None) -> dict[str, Any]:
        return {} if memory is None else {"resources": {"limits": {"memory": memory}}}

    return pod_facts(
        {
            "metadata": {"uid": "p", "name": "one-1", "namespace": "ns"},
            "spec": {
                "containers": [{"name": "agent", **resources(limit)}, {"name": "side"}],
                "initContainers": [{"name": "proxy", "restartPolicy": "Always"}, {"name": "setup"}],
                **resources(whole),
            },
            "status": {
                "containerStatuses": [{"name": "agent", **resources(applied)}],
                **resources(whole_applied),
                **status,
            },
        }
    )


@pytest.mark.parametrize(
    ("found", "mebibytes"),
    [
        (pod("512Mi"), 512),
        (pod("512Mi", applied="768Mi"), 768),
        (pod(None, whole="2Gi"), 2048),
        (pod(None, whole="2Gi", whole_applied="3Gi"), 3072),
        (pod("512Mi", whole="2Gi"), 512),
        (pod(None), None),
    ],
    ids=["asked", "resized", "of_the_whole_pod", "whole_pod_resized", "both", "none"],
)
def test_limit_is_read_from_the_pod(found: PodFacts, mebibytes: int | None) -> None:
    assert found.limits["agent"].memory_bytes == (None if mebibytes is None else mebibytes * MEBIBYTE)


def test_pod_level_limit_in_the_template_counts() -> None:
    metadata = {"uid": "d", "name": "d", "namespace": "ns", "resourceVersion": "1"}
    pod_spec = {"containers": [{"name": "agent"}], "resources": {"limits": {"memory": "2Gi"}}}
    facts = deployment_of({"metadata": metadata, "spec": {"template": {"spec": pod_spec}}})
    assert facts.template.limits["agent"].memory_bytes == 2048 * MEBIBYTE


def test_sidecar_restarts_reset_the_ready_time_but_do_not_mean_the_agent_started() -> None:
    ready = {"type": "Ready", "status": "True", "lastTransitionTime": "1970-01-01T00:01:30Z"}
    again = [{"name": "proxy", "restartCount": 2}]
    assert pod(None, initContainerStatuses=again, conditions=[ready]).pod("agent").restarted
    assert not pod(None, initContainerStatuses=again).pod("agent").restarted
    assert not pod(None, initContainerStatuses=[{"name": "setup", "restartCount": 2}], conditions=[ready]).restarts
    assert pod(None, containerStatuses=[{"name": "agent", "restartCount": 1}]).pod("agent").restarted


def limit_of(pod_limits: PodLimits, facts: Workload) -> int | None:
    live = LiveState(workload=facts, container="agent", limits=pod_limits.of(facts))
    found = live.target(restart_delivery=False).memory_limit_bytes
    return None if found is None else found // MEBIBYTE


def test_smallest_limit_of_the_pods_applies() -> None:
    facts = deployment()
    assert limit_of(PodLimits(), facts) == 1024
    pod_limits = PodLimits().after(facts, [pod("512Mi"), pod("768Mi")])
    assert limit_of(pod_limits, facts) == 512
    assert limit_of(pod_limits.after(facts, []), facts) == 512, "an empty pod list keeps the last limit"


def test_last_limits_apply_without_pods_unless_the_template_changes() -> None:
    pod_limits = PodLimits().after(deployment(), [pod("512Mi")])
    assert limit_of(pod_limits, deployment(pods=0)) == 512
    assert limit_of(pod_limits, deployment(template="2Gi")) == 512
    assert limit_of(pod_limits, deployment(template="2Gi", pods=0)) == 2048


def test_pod_without_a_limit_takes_precedence_over_the_template() -> None:
    facts = deployment()
    pod_limits = PodLimits().after(facts, [pod(None)])
    assert pod_limits.of(facts)["agent"] == Limits()
    assert limit_of(pod_limits, facts) is None
