"""The agent's container and its limits, read from a real API server."""

from __future__ import annotations

from typing import Any

import pytest

from agentscaler.api.conditions import Reason
from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.connection import load_configuration
from agentscaler.kube.read.live_state import LiveState
from harness.cluster import ControlPlane
from tests.support.kube.targets_stage import TEMPLATE, World, eventually

MEBIBYTE = 2**20
UNLIMITED = {"spec": {"containers": [{"name": "agent", "image": "agent:1"}]}}


def limit(live: LiveState) -> int | None:
    """Return the memory limit that a decision gets, in MiB."""
    found = live.target(restart_delivery=False).memory_limit_bytes
    return None if found is None else found // MEBIBYTE


def stage_limit_range(world: World, **spec: Any) -> None:
    spec = {"type": "Container", "default": {"memory": "512Mi"}, "defaultRequest": {"memory": "256Mi"}, **spec}
    metadata = {"name": "defaults", "namespace": world.namespace}
    world.cluster.apply({"apiVersion": "v1", "kind": "LimitRange", "metadata": metadata, "spec": {"limits": [spec]}})


async def steady_state(world: World) -> LiveState:
    """Return the live state of the object once it has a ready pod and no rollout."""

    async def read() -> LiveState:
        return (await world.live())["one"]

    def is_steady(live: LiveState) -> bool:
        return live.workload is not None and live.workload.ready > 0 and not live.workload.changing

    live: LiveState = await eventually(read, is_steady, "a ready pod")
    return live


async def test_limit_from_a_limit_range_is_known_at_the_first_read(world: World) -> None:
    stage_limit_range(world)
    world.agent("one", template=UNLIMITED)
    await world.make("one")
    world.ready("one", 1)
    assert limit(await steady_state(world)) == 512
    world.restart()
    live = await steady_state(world)
    assert (limit(live), live.pods_known) == (512, False)
    assert live.workload is not None
    assert live.workload.template.limits["agent"].memory_bytes is None, "the template has none"


async def test_in_place_resize_is_detected_without_a_deployment_change(world: World) -> None:
    world.agent("one")
    await world.make("one")
    world.ready("one", 1)
    assert limit(await steady_state(world)) == 256
    path = f"/api/v1/namespaces/{world.namespace}/pods"
    (pod,) = world.cluster.get(path)["items"]
    # A kubelet would report the applied limits, but the fake nodes have no kubelet.
    statuses = [{**each, "resources": {"limits": {"memory": "768Mi"}}} for each in pod["status"]["containerStatuses"]]
    patch = {"status": {"containerStatuses": statuses}}
    await world.api.patch(f"{path}/{pod['metadata']['name']}/status", patch, field_manager="kubelet")

    async def read() -> int | None:
        return limit(await steady_state(world))

    await eventually(read, lambda found: found == 768, "the new limit")


async def test_target_is_unavailable_if_pods_cannot_be_read(world: World, cluster: ControlPlane) -> None:
    world.agent("one")
    await world.make("one")
    world.ready("one", 1)
    cluster.kubectl("-n", world.namespace, "create", "serviceaccount", "weak")
    rules = ("--verb=list,watch", "--resource=deployments.apps,configmaps,horizontalpodautoscalers.autoscaling")
    cluster.kubectl("-n", world.namespace, "create", "role", "weak", *rules)
    cluster.kubectl(
        "-n",
        world.namespace,
        "create",
        "rolebinding",
        "weak",
        "--role=weak",
        f"--serviceaccount={world.namespace}:weak",
    )
    weak = KubeApi(load_configuration(str(cluster.user_kubeconfig(world.namespace, "weak"))))
    world.restart(weak)

    async def read() -> LiveState:
        return (await world.live())["one"]

    def lacks_only_pods(live: LiveState) -> bool:
        return "pods" in str(live.problems) and "deployments" not in str(live.problems)

    try:
        live = await eventually(read, lacks_only_pods, "the failed pod read")
    finally:
        world.targets.close()
        weak.close()
    (problem,) = live.problems
    assert (live.known, live.workload) == (False, None)
    assert (problem.reason, problem.stalled) == (Reason.FORBIDDEN, True)
    assert 'resources ["pods"], verbs ["list"]' in problem.message


@pytest.mark.parametrize("named", [True, False], ids=["annotation", "by_name"])
async def test_a_mesh_proxy_that_comes_first_is_not_the_agent(world: World, named: bool) -> None:
    proxy = {"name": "istio-proxy", "image": "proxyv2:1", "resources": {"limits": {"memory": "256Mi"}}}
    agent = {"name": "agent", "image": "agent:1", "resources": {"limits": {"memory": "4Gi"}}}
    template: dict[str, Any] = {"spec": {"containers": [proxy, agent]}}
    if named:
        template["metadata"] = {"annotations": {"kubectl.kubernetes.io/default-container": "agent"}}
    world.deployment("theirs", template, replicas=2)
    reference = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "theirs"}
    world.agent("one", scaleTargetRef=reference)
    live = await steady_state(world)
    assert (live.container, limit(live), live.problems) == ("agent", 4096, ())
    world.agent("one", scaleTargetRef=reference, container="istio-proxy")
    live = await steady_state(world)
    assert (live.container, limit(live)) == ("istio-proxy", 256)


async def test_the_container_that_mounts_the_settings_is_the_agent(world: World) -> None:
    mounted = {**TEMPLATE["spec"]["containers"][0], "volumeMounts": [{"name": "s", "mountPath": "/etc/agentscaler"}]}
    volume = {"name": "s", "configMap": {"name": "one-settings", "optional": True}}
    containers = [{"name": "web", "image": "web:1"}, mounted]
    world.deployment("theirs", {"spec": {"containers": containers, "volumes": [volume]}})
    world.agent("one", scaleTargetRef={"apiVersion": "apps/v1", "kind": "Deployment", "name": "theirs"})
    live = await steady_state(world)
    assert (live.container, live.settings_mounted) == ("agent", True)
