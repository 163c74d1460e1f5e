"""The operator as a process, with default timings, against a control plane that is slow or restored from a backup."""

from __future__ import annotations

import pytest

from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, DEPLOYMENTS
from harness.cluster import ControlPlane
from harness.process import wait_until
from tests.support.kube.api_recorder import Recorder
from tests.support.process.process import SLOW_SECONDS, agent, running

pytestmark = pytest.mark.xdist_group("control-plane")


def electing(namespace):
    return {"AGENTSCALER_LEADER_ELECTION": "true", "AGENTSCALER_LEASE_NAMESPACE": namespace}


def request_replicas(cluster, namespace, name, replicas):
    body, path = {"spec": {"replicas": replicas}}, AGENT_DEPLOYMENTS.path(namespace, name)
    cluster.request("PATCH", path, body, "application/merge-patch+json").raise_for_status()


def until_replicas(cluster, namespace, **wanted):
    def have_them():
        found = cluster.get(DEPLOYMENTS.path(namespace))["items"]
        return wanted.items() <= {each["metadata"]["name"]: each["spec"]["replicas"] for each in found}.items()

    wait_until(have_them, SLOW_SECONDS, f"the replicas {wanted}")


def until_recorded(cluster, namespace):
    """Wait for each first status. Without it, a new process cannot tell that `spec.replicas` has changed."""

    def have_state():
        return all(
            "memory" in each.get("status", {}) for each in cluster.get(AGENT_DEPLOYMENTS.path(namespace))["items"]
        )

    wait_until(have_state, SLOW_SECONDS, "the first status")


@pytest.mark.full
def test_operator_scales_with_three_seconds_added_to_every_response(cluster, namespace, tmp_path):
    cluster.apply(agent(namespace, "one"))
    with Recorder(cluster, tmp_path) as recorder:
        recorder.latency_seconds = 3.0
        with running(tmp_path, recorder.kubeconfig, "-n", namespace, environ=electing(namespace)) as operator:
            until_replicas(cluster, namespace, one=1)
            request_replicas(cluster, namespace, "one", 3)
            until_replicas(cluster, namespace, one=3)
            assert operator.metric('agentscaler_leader_election_failures_total{cause="deadline"}') == 0


@pytest.mark.full
def test_operator_follows_a_restored_etcd_without_a_restart(tmp_path):
    namespace = "default"
    with ControlPlane(pod_startup_seconds=0) as cluster:
        cluster.install_crds()
        cluster.apply([agent(namespace, name) for name in ("edited", "deleted")])
        with running(tmp_path, cluster.kubeconfig, "-n", namespace) as operator:
            until_replicas(cluster, namespace, edited=1, deleted=1)
            until_recorded(cluster, namespace)
            wait_until(lambda: operator.get("/readyz").ok, SLOW_SECONDS, "the watch")
            cluster.back_up()
            for number in range(300):  # so that the restored server stays behind for the rest of the test
                cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": f"later-{number}"}})
            request_replicas(cluster, namespace, "edited", 4)
            cluster.request("DELETE", AGENT_DEPLOYMENTS.path(namespace, "deleted")).raise_for_status()
            until_replicas(cluster, namespace, edited=4)

            cluster.restore()
            # The generation of `edited` is the same as before the restore, but its spec is not.
            request_replicas(cluster, namespace, "edited", 2)
            request_replicas(cluster, namespace, "deleted", 2)
            until_replicas(cluster, namespace, edited=2, deleted=2)
            request_replicas(cluster, namespace, "deleted", 3)
            until_replicas(cluster, namespace, deleted=3)
