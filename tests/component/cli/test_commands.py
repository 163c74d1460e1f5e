"""The command line against a real API server."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest
from typer.testing import CliRunner

from agentscaler_cli.commands import app
from harness.cluster import ControlPlane
from harness.process import WAIT_TIMEOUT_SECONDS, wait_until
from tests.support import ROOT
from tests.support.cli.invocation import PATH, create, invoke


def set_status(cluster: ControlPlane, namespace: str, name: str) -> None:
    status = {
        "replicas": 3,
        "readyReplicas": 2,
        "settings": {"generation": 2, "workers": 7},
        "diagnosis": "WorkerBound",
        "lastDecision": {"at": "2026-01-01T00:00:00Z", "reason": "Burst", "summary": "workers 4 -> 7: all are busy"},
        "signals": [{"name": "inFlight", "value": "12", "health": "Fresh", "observedAt": "2026-01-01T00:00:00Z"}],
    }
    response = cluster.request(
        "PATCH", f"{PATH.format(namespace)}/{name}/status", {"status": status}, "application/merge-patch+json"
    )
    response.raise_for_status()


def test_status_lists_the_objects_of_one_namespace(cluster: ControlPlane, namespace: str) -> None:
    assert f"No AgentDeployments found in namespace {namespace}" in invoke(cluster, "status", "-n", namespace).stdout
    create(cluster, namespace, "first")
    create(cluster, namespace, "second")
    set_status(cluster, namespace, "second")
    result = invoke(cluster, "status", "-n", namespace)
    assert result.exit_code == 0
    lines = result.stdout.splitlines()
    assert [line.split()[0] for line in lines] == ["NAME", "second", "first"]
    assert "2/3" in lines[1]
    assert "workers 4 -> 7" not in result.stdout
    assert "workers 4 -> 7: all are busy" in invoke(cluster, "status", "-n", namespace, "-o", "wide").stdout
    assert "The operator may be down" in result.stderr


def test_status_of_all_namespaces_names_them(cluster: ControlPlane, namespace: str) -> None:
    create(cluster, namespace, "first")
    assert [namespace, "first"] in [line.split()[:2] for line in invoke(cluster, "status", "-A").stdout.splitlines()]


def test_status_json_output(cluster: ControlPlane, namespace: str) -> None:
    create(cluster, namespace, "first")
    set_status(cluster, namespace, "first")
    found = json.loads(invoke(cluster, "status", "first", "-n", namespace, "-o", "json").stdout)
    assert [(each["name"], each["workers"], each["diagnosis"]) for each in found] == [("first", 7, "WorkerBound")]


def test_explain_falls_back_to_status_with_a_notice(cluster: ControlPlane, namespace: str) -> None:
    create(cluster, namespace, "first")
    set_status(cluster, namespace, "first")
    result = invoke(cluster, "explain", "first", "-n", namespace)
    assert result.exit_code == 0
    assert "From status only" in result.stdout
    assert "these values are old" in " ".join(result.stdout.split())
    assert "--operator-url" in result.stdout
    assert "workers 4 -> 7: all are busy" in result.stdout


def test_unknown_name_lists_the_available_objects(cluster: ControlPlane, namespace: str) -> None:
    create(cluster, namespace, "first")
    result = invoke(cluster, "explain", "frist", "-n", namespace)
    assert result.exit_code == 1
    assert f"frist not found in namespace {namespace}; available: first" in result.stderr


def test_unreachable_operator_url_is_an_error(cluster: ControlPlane, namespace: str) -> None:
    create(cluster, namespace, "first")
    result = invoke(cluster, "explain", "first", "-n", namespace, "--operator-url", "http://127.0.0.1:1")
    assert result.exit_code == 1
    assert "check --operator-url" in result.stderr


def test_forbidden_error_names_the_permission(cluster: ControlPlane, namespace: str) -> None:
    account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "nobody"}}
    cluster.request("POST", f"/api/v1/namespaces/{namespace}/serviceaccounts", account).raise_for_status()
    kubeconfig = cluster.user_kubeconfig(namespace, "nobody")
    result = CliRunner().invoke(app, ["status", "--kubeconfig", str(kubeconfig)])
    assert result.exit_code == 1
    assert f"you are not allowed to list agentdeployments.agentscaler.dev in namespace {namespace}" in result.stderr


@pytest.mark.parametrize("command", ["explain", "history", "status"])
def test_a_user_who_may_only_read_the_object_gets_its_status(
    cluster: ControlPlane, namespace: str, command: str
) -> None:
    create(cluster, namespace, "first")
    set_status(cluster, namespace, "first")
    change = {"at": "2026-01-01T00:00:00Z", "reason": "Burst", "summary": "workers 4 -> 7: all are busy"}
    status = {"records": [change | {"from": {"workers": 4}, "to": {"workers": 7}}]}
    path = f"{PATH.format(namespace)}/first/status"
    cluster.request("PATCH", path, {"status": status}, "application/merge-patch+json").raise_for_status()
    cluster.kubectl("create", "serviceaccount", "reader", "-n", namespace)
    cluster.kubectl("create", "role", "reader", "--verb=get", "--resource=agentdeployments", "-n", namespace)
    binding = ("--role=reader", f"--serviceaccount={namespace}:reader")
    cluster.kubectl("create", "rolebinding", "reader", *binding, "-n", namespace)
    arguments = [command, "first", "-n", namespace, "--kubeconfig", str(cluster.user_kubeconfig(namespace, "reader"))]
    wait_until(lambda: CliRunner().invoke(app, arguments).exit_code == 0, WAIT_TIMEOUT_SECONDS, "the role to apply")
    output = " ".join(CliRunner().invoke(app, arguments).stdout.split())
    assert "4 -> 7" in output
    assert command == "status" or "create pods/portforward" in output
    assert "may be down" not in output


def test_kubectl_finds_it_as_a_plugin(cluster: ControlPlane, namespace: str, tmp_path: Path) -> None:
    create(cluster, namespace, "first")
    plugin = tmp_path / "kubectl-agentscaler"
    plugin.write_text(f'#!/bin/sh\nexec "{sys.executable}" -m agentscaler "$@"\n')
    plugin.chmod(0o755)
    kubectl = cluster.kubectl("version", "--client", "-o", "json").args[0]
    environment = os.environ | {
        "PATH": f"{tmp_path}:{os.environ['PATH']}",
        "KUBECONFIG": str(cluster.kubeconfig),
        "PYTHONPATH": str(ROOT / "operator"),
    }
    finished = subprocess.run(
        [kubectl, "agentscaler", "-n", namespace, "status"], env=environment, capture_output=True, text=True, check=True
    )
    assert "first" in finished.stdout


def test_status_watch_prints_changes_and_falls_back_to_the_status(
    cluster: ControlPlane, namespace: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    create(cluster, namespace, "first")
    create(cluster, namespace, "second")
    steps = [lambda: None, lambda: set_status(cluster, namespace, "second"), Mock(side_effect=KeyboardInterrupt)]
    monkeypatch.setattr("agentscaler_cli.subcommands.inspection.status_watch.sleep", lambda _: steps.pop(0)())
    result = invoke(cluster, "status", "--watch", "-n", namespace)
    rows = [line.split() for line in result.stdout.splitlines() if line.startswith(("first", "second"))]
    assert (result.exit_code, [each[0] for each in rows]) == (0, ["first", "second", "second", "first"])
    assert rows[2][2:4] == ["2/3", "86%"]  # 12 runs on 2 pods with 7 workers
    assert "Utilization is from the last status update" in result.stdout
