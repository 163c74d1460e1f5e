"""`agentscaler inject` and `handover` with real Helm, kubectl and kustomize, on a real API server."""

from pathlib import Path
from subprocess import CompletedProcess
from typing import Any

import pytest
from typer.testing import CliRunner

from agentscaler.files.yaml_files import documents, dumped
from agentscaler.kube.client.paths import DEPLOYMENTS
from agentscaler_cli.commands import app
from harness.cluster import ControlPlane
from harness.user_chart import NAME, Release
from tests.support.adopt.manifests import hpa
from tests.support.chart.helm import LATEST_UNLESS_FULL
from tests.support.inject.manifests import CHART, DEPLOYMENT, SERVICE, agent_deployment


def agentscaler(*args: str, text: str | None = None) -> str:
    result = CliRunner().invoke(app, [*args, f"--deployment={NAME}"], input=text)
    assert result.exit_code == 0, result.stderr
    return result.stdout


def handover(cluster: ControlPlane, namespace: str, *args: str) -> str:
    return agentscaler("handover", f"--namespace={namespace}", f"--kubeconfig={cluster.kubeconfig}", *args)


def state(cluster: ControlPlane, namespace: str) -> tuple[int, bool]:
    """Return the replica count, and whether the pods have a gate."""
    spec = cluster.get(DEPLOYMENTS.path(namespace, NAME))["spec"]
    return spec["replicas"], "initContainers" in spec["template"]["spec"]


def scale(cluster: ControlPlane, namespace: str, replicas: int) -> None:
    path = f"{DEPLOYMENTS.path(namespace, NAME)}/scale?fieldManager=agentscaler-scale"
    cluster.request("PATCH", path, {"spec": {"replicas": replicas}}, "application/merge-patch+json").raise_for_status()


@pytest.fixture(params=LATEST_UNLESS_FULL)
def release(request: pytest.FixtureRequest, cluster: ControlPlane, namespace: str, tmp_path: Path) -> Release:
    release = Release(request.param, tmp_path, cluster.kubeconfig, namespace)
    release.values = {"replicaCount": 2}
    return release


@pytest.mark.full
def test_install_upgrade_and_rollback_keep_gate_and_replicas(
    cluster: ControlPlane, namespace: str, release: Release
) -> None:
    release.deploy(inject=())
    scale(cluster, namespace, 3)
    release.deploy("--set=image.tag=2", inject=())
    assert state(cluster, namespace) == (3, True)
    release.roll_back(1)
    assert state(cluster, namespace) == (3, True)


@pytest.mark.full
def test_first_upgrade_resets_replicas_without_handover(
    cluster: ControlPlane, namespace: str, release: Release
) -> None:
    release.deploy()
    assert "Would remove replicas from revision 1" in handover(cluster, namespace, "--dry-run")
    release.deploy(inject=())
    assert state(cluster, namespace) == (1, True)


@pytest.mark.full
def test_handover_keeps_replicas_in_the_first_upgrade_and_in_a_rollback_across_it(
    cluster: ControlPlane, namespace: str, release: Release
) -> None:
    release.deploy()
    assert "Removed replicas from revision 1 of Helm release web." in handover(cluster, namespace)
    assert "Nothing to change" in handover(cluster, namespace)
    release.deploy(inject=())
    assert state(cluster, namespace) == (2, True)
    scale(cluster, namespace, 3)
    release.roll_back(1)
    assert state(cluster, namespace) == (3, False)
    release.roll_back(2)
    assert state(cluster, namespace) == (3, True)


@pytest.mark.parametrize("side", ["--server-side=false", "--server-side=true"])
def test_handover_keeps_replicas_with_kubectl_apply(cluster: ControlPlane, namespace: str, side: str) -> None:
    apply = ("apply", side, f"--namespace={namespace}", "--filename=-")
    cluster.kubectl(*apply, input=CHART)
    handover(cluster, namespace)
    cluster.kubectl(*apply, input=agentscaler("inject", text=CHART))
    assert state(cluster, namespace) == (3, True)


def test_handover_with_an_unreadable_revision_changes_nothing(
    cluster: ControlPlane, namespace: str, tmp_path: Path
) -> None:
    Release("helm", tmp_path, cluster.kubeconfig, namespace).deploy()
    metadata = {"name": "zz", "namespace": namespace, "labels": {"owner": "helm", "name": NAME, "version": "2"}}
    cluster.apply({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": {"release": "AAAA"}})
    with pytest.raises(AssertionError, match="cannot read revision 2 of Helm release web"):
        handover(cluster, namespace)
    cluster.kubectl("delete", "secret", "zz", f"--namespace={namespace}")
    assert "Removed replicas from revision 1" in handover(cluster, namespace)


def test_handover_names_a_missing_workload(cluster: ControlPlane, namespace: str) -> None:
    with pytest.raises(AssertionError, match=f"named web in namespace {namespace}"):
        handover(cluster, namespace)


def kustomized(cluster: ControlPlane, directory: Path, base: str, component: str) -> CompletedProcess[str]:
    (directory / "gate").mkdir()
    (directory / "gate/kustomization.yaml").write_text(component)
    (directory / "base.yaml").write_text(base, encoding="utf-8")
    (directory / "kustomization.yaml").write_text("resources: [base.yaml]\ncomponents: [gate]\n")
    return cluster.kubectl("kustomize", str(directory), check=False)


def by_kind(text: str) -> dict[str, Any]:
    return {each["kind"]: each for each in documents(text)}


@pytest.mark.parametrize(
    "text",
    [
        CHART,
        CHART + agent_deployment("gate: {portVariable: PORT, providers: [openai]}"),
        CHART + agent_deployment("gate: {providers: [openai], shareQueue: true}"),
        CHART.replace("apps/v1\nkind: Deployment", "argoproj.io/v1alpha1\nkind: Rollout"),
        CHART + "          lifecycle: {preStop: {exec: {command: [sleep, '9']}}}\n      volumes:\n",
        CHART.replace("name: http, containerPort", "containerPort").replace("port: http", "port: 8080"),
    ],
    ids=["default", "port-variable", "providers", "rollout", "sleep-hook-and-null", "unnamed-port"],
)
def test_kustomize_component_gives_the_same_objects(cluster: ControlPlane, tmp_path: Path, text: str) -> None:
    inject = ("inject", "--unnamed-port=route")
    built = kustomized(cluster, tmp_path, text, agentscaler(*inject, "--output=kustomize", text=text))
    assert built.returncode == 0, built.stderr
    assert by_kind(built.stdout) == by_kind(agentscaler(*inject, text=text))


@pytest.mark.parametrize(
    ("changed", "fails"),
    [
        (DEPLOYMENT.replace("agent:1", "agent:2").replace("  replicas: 3\n", ""), False),
        (DEPLOYMENT.replace("containerPort: 8080", "containerPort: 8000"), True),
        (DEPLOYMENT + "      volumes: [{name: data, emptyDir: {}}]\n", True),
    ],
    ids=["image", "port", "first-volume"],
)
def test_kustomize_component_fails_instead_of_overwriting_a_change_of_the_chart(
    cluster: ControlPlane, tmp_path: Path, changed: str, fails: bool
) -> None:
    component = agentscaler("inject", "--output=kustomize", text=SERVICE + DEPLOYMENT)
    built = kustomized(cluster, tmp_path, SERVICE + changed, component)
    assert (built.returncode != 0, "testing value" in built.stderr) == (fails, fails), built.stderr


OVERLAYS = {
    "namespace": "namespace: agents",
    "prefix": "namePrefix: prod-",
    "replicas": "replicas: [{name: web, count: 5}]",
    "patch": "patches: [{patch: '{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, "
    "spec: {template: {spec: {volumes: [{name: data, emptyDir: {}}]}}}}'}]",
}
HPA = dumped(hpa())


def generated(cluster: ControlPlane, directory: Path, overlay: str, form: str) -> tuple[str, str]:
    """Return the output of `inject` for an overlay as manifests, and in another form."""
    (directory / "base.yaml").write_text(f"{CHART}---\n{HPA}", encoding="utf-8")
    (directory / "kustomization.yaml").write_text(f"resources: [base.yaml]\n{overlay}\n")
    built = cluster.kubectl("kustomize", str(directory)).stdout
    name = by_kind(built)["Deployment"]["metadata"]["name"]
    (directory / "agd.yaml").write_text(agent_deployment("gate: {}").replace("name: web", f"name: {name}"))
    inject = ["inject", f"--agent-deployment={directory}/agd.yaml"]
    manifests, other = (CliRunner().invoke(app, [*inject, "-o", each], input=built) for each in ("manifests", form))
    return manifests.stdout, other.stdout


@pytest.mark.parametrize("overlay", OVERLAYS.values(), ids=OVERLAYS)
def test_transformers_apply_after_the_edits_of_an_overlay(cluster: ControlPlane, tmp_path: Path, overlay: str) -> None:
    expected, transformers = generated(cluster, tmp_path, overlay, "transformers")
    (tmp_path / "gate.yaml").write_text(transformers)
    (tmp_path / "kustomization.yaml").write_text(f"resources: [base.yaml]\n{overlay}\ntransformers: [gate.yaml]\n")
    built = by_kind(cluster.kubectl("kustomize", str(tmp_path)).stdout)
    assert built == by_kind(expected)
    assert ("HorizontalPodAutoscaler" in built, "replicas" in built["Deployment"]["spec"]) == (False, False)

    (tmp_path / "base.yaml").write_text(f"{CHART}---\n{HPA.replace('web-hpa', 'renamed')}", encoding="utf-8")
    assert "nothing selected" in cluster.kubectl("kustomize", str(tmp_path), check=False).stderr


def test_component_that_would_do_nothing_fails_the_build(cluster: ControlPlane, tmp_path: Path) -> None:
    _, component = generated(cluster, tmp_path, OVERLAYS["namespace"], "kustomize")
    (tmp_path / "gate").mkdir()
    (tmp_path / "gate/kustomization.yaml").write_text(component)
    (tmp_path / "kustomization.yaml").write_text("resources: [base.yaml]\nnamespace: agents\ncomponents: [gate]\n")
    assert "nothing selected" in cluster.kubectl("kustomize", str(tmp_path), check=False).stderr
