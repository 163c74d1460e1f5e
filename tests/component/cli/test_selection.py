"""How the commands select objects and clusters, against a real API server."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from typer.testing import CliRunner

from agentscaler_cli.commands import app
from harness.cluster import ControlPlane
from tests.support.cli.invocation import PATH, create, invoke


def selected(cluster: ControlPlane, *arguments: str) -> list[str]:
    result = invoke(cluster, "status", *arguments, "-o", "json")
    assert result.exit_code == 0, result.output
    return [f"{each['namespace']}/{each['name']}" for each in json.loads(result.stdout)]


def adopt(cluster: ControlPlane, namespace: str, name: str, workload: str) -> None:
    body = {
        "apiVersion": "agentscaler.dev/v1alpha1",
        "kind": "AgentDeployment",
        "metadata": {"name": name},
        "spec": {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": workload}},
    }
    cluster.request("POST", PATH.format(namespace), body).raise_for_status()


@pytest.fixture
def kubeconfig(cluster: ControlPlane, namespace: str, tmp_path: Path) -> str:
    """A kubeconfig whose current context has another namespace than its context `team`."""
    config = yaml.safe_load(cluster.kubeconfig.read_text())
    config["contexts"].append({"name": "team", "context": config["contexts"][0]["context"] | {"namespace": namespace}})
    path = tmp_path / "kubeconfig"
    path.write_text(yaml.safe_dump(config))
    return str(path)


def test_every_form_of_a_name_selects_the_object_once(cluster: ControlPlane, namespace: str) -> None:
    adopt(cluster, namespace, "scaler", "web")
    create(cluster, namespace, "other")
    forms = ("scaler", "agd/scaler", "deployment/web", "deployments.apps/web", f"{namespace}/scaler")
    for form in forms:
        assert selected(cluster, form, "-n", namespace) == [f"{namespace}/scaler"]
    assert selected(cluster, *forms, "other", "-n", namespace) == [f"{namespace}/scaler", f"{namespace}/other"]


def test_a_namespace_wins_over_a_kind_of_the_same_name(cluster: ControlPlane, namespace: str, kubeconfig: str) -> None:
    def found(*arguments: str) -> list[str]:
        options = ["--kubeconfig", kubeconfig, "--context", "team", "-o", "json"]
        result = CliRunner().invoke(app, ["status", "deploy/web", *options, *arguments])
        return [each["namespace"] for each in json.loads(result.stdout)]

    adopt(cluster, namespace, "scaler", "web")
    assert found() == [namespace]
    cluster.kubectl("create", "namespace", "deploy")
    create(cluster, "deploy", "web")
    try:
        assert found() == ["deploy"]
        assert found("-n", "deploy") == ["deploy"]
        assert found("-n", namespace) == [namespace]
    finally:
        cluster.request("DELETE", f"{PATH.format('deploy')}/web").raise_for_status()


def test_a_selector_selects_by_label(cluster: ControlPlane, namespace: str) -> None:
    create(cluster, namespace, "first")
    create(cluster, namespace, "second")
    cluster.kubectl("label", "agd", "second", f"team={namespace}", "-n", namespace)
    assert selected(cluster, "-A", "-l", f"team={namespace}") == [f"{namespace}/second"]
    assert selected(cluster, "-n", namespace, "-l", "!team") == [f"{namespace}/first"]


@pytest.mark.parametrize(
    ("arguments", "exit_code", "message"),
    [
        (["web", "-l", "a=b"], 2, "cannot be combined with --selector"),
        (["a/b/c"], 2, "expected NAMESPACE/NAME"),
        (["elsewhere/web"], 2, "expected NAMESPACE/NAME"),
        (["hpa/web"], 2, "not the autoscaler"),
        (["sts/web"], 1, "agentscaler adopt sts/web"),
        (["-l", "a in"], 1, "unable to parse requirement"),
        (["--context", "missing"], 2, "check --context"),
        (["web", "--overrides", "--context", "missing"], 2, "check --context"),
    ],
)
def test_a_wrong_selection_is_explained(
    cluster: ControlPlane, namespace: str, arguments: list[str], exit_code: int, message: str
) -> None:
    result = invoke(cluster, "status", *arguments, "-n", namespace)
    assert result.exit_code == exit_code
    assert message in " ".join(result.stderr.split())


def test_global_options_can_precede_the_command(cluster: ControlPlane, namespace: str, kubeconfig: str) -> None:
    create(cluster, namespace, "first")
    for options in (["--context", "team"], ["--context=team"], ["-n", namespace], [f"-n{namespace}"]):
        result = CliRunner().invoke(app, ["--kubeconfig", kubeconfig, *options, "status", "-o", "yaml"])
        assert [(each["namespace"], each["name"]) for each in yaml.safe_load(result.stdout)] == [(namespace, "first")]


def test_the_gates_patch_reads_the_given_context(namespace: str, kubeconfig: str) -> None:
    options = ["--kubeconfig", kubeconfig, "--context", "team"]
    result = CliRunner().invoke(app, ["gate", "--patch", "deployment/web", *options])
    assert f"no gate is configured for Deployment {namespace}/web" in " ".join(result.stderr.split())


def test_bash_completes_commands_and_names(cluster: ControlPlane, namespace: str, kubeconfig: str) -> None:
    create(cluster, namespace, "first")
    create(cluster, namespace, "second")
    script = """
        eval "$(agentscaler --show-completion)"
        complete_line() { COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _agentscaler_completion "$1"; echo $COMPREPLY; }
        complete_line agentscaler -n any sta
        complete_line agentscaler --context team explain se
    """
    environment = os.environ | {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}", "KUBECONFIG": kubeconfig}
    finished = subprocess.run(["bash", "-c", script], env=environment, capture_output=True, text=True, check=True)
    assert finished.stdout.split() == ["status", "second"]
