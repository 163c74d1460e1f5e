"""A chart from `helm create` keeps its gate, its replica count and every run through upgrades and rollbacks."""

from __future__ import annotations

import json
import subprocess
import sys
from typing import TYPE_CHECKING

from e2e.support.gated import SMALL_GATE
from e2e.support.steps import condition, other_than_ok
from e2e.support.targets import wait
from e2e.support.together import long_side_by_side
from e2e.support.user_release import PODS, PORT, configure
from harness.kind.load import PodLoad
from harness.user_chart import NAME, Release

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster


@long_side_by_side
def test_helm_4_release_keeps_gate_and_replicas_under_load(cluster: KindCluster, namespace: str) -> None:
    upgrade_and_roll_back(cluster, namespace, "helm")


@long_side_by_side
def test_helm_3_release_keeps_gate_and_replicas_under_load(cluster: KindCluster, namespace: str) -> None:
    upgrade_and_roll_back(cluster, namespace, "helm3")


def upgrade_and_roll_back(cluster: KindCluster, namespace: str, version: str) -> None:
    release = Release(version, cluster.directory / namespace, cluster.kubeconfig, namespace)
    agd = {
        "apiVersion": "agentscaler.dev/v1alpha1",
        "kind": "AgentDeployment",
        "metadata": {"name": "scaler", "namespace": namespace},
        "spec": {
            "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": NAME},
            "gate": SMALL_GATE,
            "tuning": {"replicas": {"mode": "Off"}},
        },
    }
    file = release.chart.with_name("agentdeployment.json")
    file.write_text(json.dumps(agd))
    inject = (f"--agent-deployment={file}", f"--image={cluster.images.operator}")
    configure(release, cluster.images.fastapi)
    release.deploy()
    cluster.wait_rolled_out(namespace, NAME)
    handover = ("handover", f"--deployment={NAME}", f"--namespace={namespace}", f"--kubeconfig={cluster.kubeconfig}")
    subprocess.run([sys.executable, "-m", "agentscaler", *handover], check=True)

    def settles(replicas: int, *, revision: str) -> None:
        # The count is read at once, before the operator could restore it.
        assert cluster.deployment(namespace, NAME)["spec"]["replicas"] == replicas
        cluster.wait_rolled_out(namespace, NAME)
        pods = cluster.pods(namespace, PODS)
        assert [each["metadata"]["annotations"]["revision"] for each in pods] == [revision] * replicas
        assert all(each["spec"]["initContainers"][0]["name"] == "agentscaler-gate" for each in pods)

    def gates_count_runs() -> bool:
        pods = [each["metadata"]["name"] for each in cluster.pods(namespace, PODS)]
        return any(cluster.metric(namespace, pod, "agent_inflight_requests", port=15091) for pod in pods)

    with PodLoad(cluster, namespace, f"{NAME}:{PORT}", rate_per_second=2, max_duration_seconds=1800) as load:
        release.deploy("--set=podAnnotations.revision=second", inject=inject)
        settles(2, revision="second")
        wait(gates_count_runs, "runs that pass a gate")
        cluster.apply([agd])
        wait(lambda: condition(cluster, namespace, "scaler", "Ready").get("status") == "True", "Ready")
        cluster.kubectl("scale", f"--namespace={namespace}", "agd/scaler", "--replicas=3")
        wait(lambda: cluster.deployment(namespace, NAME)["spec"]["replicas"] == 3, "the operator's replica count")
        release.deploy("--set=podAnnotations.revision=third", inject=inject)
        settles(3, revision="third")
        release.roll_back(2)
        settles(3, revision="second")
        # Revision 1 had `replicas: 2` and no gate.
        release.roll_back(1)
        assert cluster.deployment(namespace, NAME)["spec"]["replicas"] == 3
        cluster.wait_rolled_out(namespace, NAME)
        assert not any(each["spec"].get("initContainers") for each in cluster.pods(namespace, PODS))
        assert other_than_ok(load) == {}
        print(f"{version}: {load.stats()['finished']} runs, none lost")
