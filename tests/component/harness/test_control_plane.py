"""The harness on which the other component tests, the demo and the benchmarks run."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest
import requests

from harness import tools
from harness.cluster import ControlPlane
from harness.process import WAIT_TIMEOUT_SECONDS, wait_until
from tests.support import ROOT


def deployment(
    name: str,
    replicas: int,
    labels: dict[str, str] | None = None,
    annotations: dict[str, str] | None = None,
    grace_seconds: int = 30,
) -> dict[str, Any]:
    labels = {"app": name, **(labels or {})}
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name},
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": {"app": name}},
            "template": {
                "metadata": {"labels": labels, "annotations": annotations or {}},
                "spec": {
                    "terminationGracePeriodSeconds": grace_seconds,
                    "containers": [{"name": "agent", "image": "agent"}],
                },
            },
        },
    }


def create(cluster: ControlPlane, namespace: str, body: dict[str, Any]) -> None:
    cluster.request("POST", f"/apis/apps/v1/namespaces/{namespace}/deployments", body).raise_for_status()


def pods(cluster: ControlPlane, namespace: str) -> list[dict[str, Any]]:
    items: list[dict[str, Any]] = cluster.get(f"/api/v1/namespaces/{namespace}/pods")["items"]
    return items


def ready(cluster: ControlPlane, namespace: str, name: str) -> int:
    status = cluster.get(f"/apis/apps/v1/namespaces/{namespace}/deployments/{name}")["status"]
    return int(status.get("readyReplicas", 0))


def patch(cluster: ControlPlane, path: str, body: dict[str, Any]) -> None:
    cluster.request("PATCH", path, body, "application/merge-patch+json").raise_for_status()


def scale(cluster: ControlPlane, namespace: str, name: str, replicas: int) -> None:
    path = f"/apis/apps/v1/namespaces/{namespace}/deployments/{name}/scale"
    patch(cluster, path, {"spec": {"replicas": replicas}})


def test_a_deployment_of_twenty_gets_ready_pods_with_addresses(cluster: ControlPlane, namespace: str) -> None:
    create(cluster, namespace, deployment("agent", 20))
    wait_until(lambda: ready(cluster, namespace, "agent") == 20, WAIT_TIMEOUT_SECONDS, "20 ready pods")
    items = pods(cluster, namespace)
    assert len({pod["status"]["podIP"] for pod in items}) == 20
    assert {pod["status"]["phase"] for pod in items} == {"Running"}


def test_scale_in_removes_plain_pods_at_once(cluster: ControlPlane, namespace: str) -> None:
    create(cluster, namespace, deployment("agent", 5, grace_seconds=600))
    wait_until(lambda: ready(cluster, namespace, "agent") == 5, WAIT_TIMEOUT_SECONDS, "5 ready pods")
    scale(cluster, namespace, "agent", 2)
    # The timeout is far below the grace period.
    wait_until(lambda: len(pods(cluster, namespace)) == 2, WAIT_TIMEOUT_SECONDS, "2 pods left")


def test_startup_time_comes_from_the_annotation_and_survives_pod_updates(cluster: ControlPlane, namespace: str) -> None:
    annotations = {"agentscaler.dev/start-up-seconds": "3"}
    create(cluster, namespace, deployment("agent", 1, annotations=annotations))
    pod = wait_until(lambda: pods(cluster, namespace), WAIT_TIMEOUT_SECONDS, "the pod")[0]["metadata"]["name"]
    started = time.monotonic()
    touches = 0
    while ready(cluster, namespace, "agent") == 0:
        touches += 1
        patch(
            cluster,
            f"/api/v1/namespaces/{namespace}/pods/{pod}",
            {"metadata": {"annotations": {"touched": str(touches)}}},
        )
        assert time.monotonic() - started < WAIT_TIMEOUT_SECONDS, "updating the pod delays its readiness"
    (seen,) = pods(cluster, namespace)
    at = next(each["lastTransitionTime"] for each in seen["status"]["conditions"] if each["type"] == "Ready")
    took = datetime.fromisoformat(at) - datetime.fromisoformat(seen["metadata"]["creationTimestamp"])
    assert took.total_seconds() >= 3, "the annotation has no effect"


def test_a_pod_with_a_process_is_removed_when_it_is_drained(cluster: ControlPlane, namespace: str) -> None:
    create(cluster, namespace, deployment("agent", 1, {"agentscaler.dev/process": "true"}, grace_seconds=600))
    wait_until(lambda: ready(cluster, namespace, "agent") == 1, WAIT_TIMEOUT_SECONDS, "the pod")
    scale(cluster, namespace, "agent", 0)
    pod = wait_until(
        lambda: [pod for pod in pods(cluster, namespace) if "deletionTimestamp" in pod["metadata"]],
        WAIT_TIMEOUT_SECONDS,
        "deletion",
    )[0]
    assert pod["metadata"]["deletionGracePeriodSeconds"] == 600
    path = f"/api/v1/namespaces/{namespace}/pods/{pod['metadata']['name']}"
    patch(cluster, path, {"metadata": {"annotations": {"agentscaler.dev/drained": "true"}}})
    wait_until(lambda: not pods(cluster, namespace), WAIT_TIMEOUT_SECONDS, "the removal of the drained pod")


def test_a_pod_that_never_drains_is_removed_at_the_end_of_its_grace_period(
    cluster: ControlPlane, namespace: str
) -> None:
    create(cluster, namespace, deployment("agent", 1, {"agentscaler.dev/process": "true"}, grace_seconds=4))
    wait_until(lambda: ready(cluster, namespace, "agent") == 1, WAIT_TIMEOUT_SECONDS, "the pod")
    started = time.monotonic()
    scale(cluster, namespace, "agent", 0)
    wait_until(lambda: not pods(cluster, namespace), WAIT_TIMEOUT_SECONDS, "the removal of the expired pod")
    assert time.monotonic() - started > 2  # timestamps in the API have whole seconds


def test_new_service_account_has_no_permissions(cluster: ControlPlane, namespace: str) -> None:
    cluster.kubectl("create", "serviceaccount", "stranger", "-n", namespace)
    kubeconfig = cluster.user_kubeconfig(namespace, "stranger")
    assert stat_mode(kubeconfig) == 0o600
    result = cluster.kubectl(f"--kubeconfig={kubeconfig}", "get", "pods", check=False)
    assert f"system:serviceaccount:{namespace}:stranger" in result.stderr
    assert "forbidden" in result.stderr


def stat_mode(path: Path) -> int:
    return path.stat().st_mode & 0o777


def test_kubectl_failure_includes_its_output(cluster: ControlPlane) -> None:
    with pytest.raises(subprocess.CalledProcessError) as raised:
        cluster.kubectl("get", "nothing-of-the-kind")
    assert any("nothing-of-the-kind" in note for note in raised.value.__notes__)


@pytest.mark.parametrize("path", ["/apis", "/apis/agentscaler.dev/v1alpha1"])
def test_install_crds_waits_for_discovery(cluster: ControlPlane, monkeypatch: pytest.MonkeyPatch, path: str) -> None:
    send, late_responses = cluster.request, ["/not-found"] * 3

    def request(method: str, target: str, *rest: Any) -> requests.Response:
        return send(method, late_responses.pop() if target == path and late_responses else target, *rest)

    monkeypatch.setattr(cluster, "request", request)
    cluster.install_crds()
    assert cluster.request("GET", path).ok


def test_cached_tools_are_not_built_again(capfd: pytest.CaptureFixture[str]) -> None:
    names = [tools.preferred(name) for name in tools.ESSENTIAL]
    first = tools.ensure(*names)
    capfd.readouterr()
    assert tools.ensure(*names) == first
    assert capfd.readouterr().err == ""
    assert set(first) == set(names)
    assert all(os.access(path, os.X_OK) for path in first.values())
    assert all(ROOT not in path.parents for path in first.values())


@pytest.mark.full
def test_concurrent_requests_for_a_tool_build_it_once(tmp_path: Path) -> None:
    compiler = Path(tools.go()).parent
    environment = {**os.environ, "AGENTSCALER_CACHE": str(tmp_path), "PATH": f"{compiler}:{os.environ['PATH']}"}
    script = "from harness import tools; print(tools.ensure('pause')['pause'])"
    both = [
        subprocess.Popen(
            [sys.executable, "-c", script],
            cwd=ROOT,
            env=environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        for _ in range(2)
    ]
    responses = [process.communicate(timeout=600) for process in both]
    assert [process.returncode for process in both] == [0, 0]
    assert len({path for path, _ in responses}) == 1
    assert sum("pause: done" in log for _, log in responses) == 1
    assert sum("waiting for another process" in log for _, log in responses) <= 1
    binary = Path(responses[0][0].strip())
    assert tmp_path in binary.parents
    built = subprocess.run([tools.go(), "version", "-m", binary], capture_output=True, text=True, check=True)
    assert "agentscaler.dev/harness/tools/pause" in built.stdout


def test_an_unknown_tool_is_refused() -> None:
    with pytest.raises(KeyError, match="helmet"):
        tools.ensure("helmet")
