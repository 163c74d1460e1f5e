"""The replica count survives the switch from a chart's HPA, later releases and the way back.

The chart is the one that `helm create` writes. Helm, kustomize, the API server and the HPA controller are real.
"""

import json
from pathlib import Path

import pytest
from typer.testing import CliRunner

from agentscaler.api.crd import API_VERSION
from agentscaler.sidecar.running import sidecar_of
from agentscaler_cli.commands import app
from agentscaler_cli.inject.workloads import DEFAULT_IMAGE
from harness.cluster import ControlPlane
from harness.prometheus import Prometheus
from harness.user_chart import NAME, Release
from tests.support.adopt.helm_service import ONLY_WITHOUT_AUTOSCALING, PODS, Service, chart_with_an_hpa
from tests.support.adopt.live_objects import agent_deployment
from tests.support.chart.helm import LATEST_UNLESS_FULL, VERSIONS


@pytest.fixture
def service(cluster: ControlPlane, namespace: str, tmp_path: Path) -> Service:
    return Service(cluster, namespace, tmp_path)


@pytest.mark.parametrize("version", LATEST_UNLESS_FULL)
def test_switch_release_and_way_back_keep_the_count(service: Service, version: str) -> None:
    release = chart_with_an_hpa(version, service)
    release.deploy()
    service.adopt()

    with service.keeps_pods():
        assert "No autoscaler was disabled" in service.hand_over()
        service.change_mode("Recommend", "Auto")
        release.deploy_for(service.file)
    assert not service.has_hpa()

    before = service.pods()
    release.values["image"] = {"tag": "2"}
    with service.keeps_count():
        release.deploy_for(service.file)
        assert service.pods().isdisjoint(before)
    assert not service.has_hpa()
    service.kubectl("apply", f"--filename={service.file}")
    with pytest.raises(AssertionError, match="deploy a release with that file"):
        service.hand_over("--undo")

    with service.keeps_pods():
        service.change_mode("Auto", "Recommend")
        release.deploy_for(service.file)
    assert service.has_hpa()


@pytest.mark.full
@pytest.mark.parametrize("version", VERSIONS)
def test_forgotten_step_keeps_the_pods(service: Service, version: str) -> None:
    release = chart_with_an_hpa(version, service)
    release.deploy()
    service.adopt()
    service.change_mode("Recommend", "Auto")

    with service.keeps_pods():
        release.deploy_for(service.file)  # without `handover`
        assert not service.has_hpa()
        release.deploy()  # without the post-renderer
        assert service.has_hpa()
        release.deploy_for(service.file, "--set=autoscaling.enabled=false")
        assert not service.has_hpa()
        release.roll_back(1)
        assert service.has_hpa()


@pytest.mark.full
@pytest.mark.parametrize("version", VERSIONS)
def test_chart_that_always_sets_replicas_keeps_the_pods(service: Service, version: str) -> None:
    release = chart_with_an_hpa(version, service)
    release.edit("deployment.yaml", ONLY_WITHOUT_AUTOSCALING, "{{- if true }}")
    release.deploy()
    service.adopt()

    with service.keeps_pods():
        service.hand_over()
        service.change_mode("Recommend", "Auto")
        release.deploy_for(service.file)
        assert not service.has_hpa()
        service.change_mode("Auto", "Recommend")
        release.deploy_for(service.file)
        assert service.has_hpa()
        release.roll_back(1)


@pytest.mark.parametrize("side", [pytest.param("--server-side=false", marks=pytest.mark.full), "--server-side=true"])
def test_kustomize_component_keeps_the_pods(service: Service, tmp_path: Path, side: str) -> None:
    """Argo CD applies on the client side by default, and Flux on the server side. Both prune what has left Git."""
    release = chart_with_an_hpa("helm", service)
    overlay = tmp_path / "overlay"
    (overlay / "agentscaler").mkdir(parents=True)
    (overlay / "kustomization.yaml").write_text("resources: [chart.yaml]\ncomponents: [agentscaler]\n")

    def render(*options: str) -> str:
        return release.helm("template", NAME, str(release.chart), "--values=-", "--skip-tests", *options)

    def generate_component() -> None:
        options = ["inject", f"--agent-deployment={service.file}", "--output=kustomize"]
        (overlay / "agentscaler/kustomization.yaml").write_text(CliRunner().invoke(app, options, input=render()).stdout)

    def sync(*options: str) -> None:
        (overlay / "chart.yaml").write_text(render(*options))
        built = service.kubectl("kustomize", str(overlay))
        service.kubectl("apply", side, "--filename=-", text=built)
        if "HorizontalPodAutoscaler" not in built:
            service.kubectl("delete", "hpa", NAME, "--ignore-not-found")

    service.kubectl("apply", side, "--filename=-", text=render())
    service.adopt()
    with service.keeps_pods():
        service.hand_over()
        service.change_mode("Recommend", "Auto")
        generate_component()
        sync()
        assert not service.has_hpa()
        sync("--set=autoscaling.enabled=false")  # The chart now sets replicas, which it did not for the Component.
        service.change_mode("Auto", "Recommend")
        generate_component()
        sync()
    assert service.has_hpa()


@pytest.mark.full
def test_handover_finds_a_release_that_flux_stores_in_another_namespace(service: Service) -> None:
    release = Release("helm3", service.file.parent, service.cluster.kubeconfig, service.namespace)
    release.deploy()
    service.kubectl("annotate", "--overwrite", f"deployment/{NAME}", "meta.helm.sh/release-namespace=kube-public")
    service.kubectl("label", f"deployment/{NAME}", f"helm.toolkit.fluxcd.io/namespace={service.namespace}")
    assert "Removed replicas from revision 1" in service.hand_over()


@pytest.mark.full
async def test_operator_reports_the_hpa_that_a_release_brings_back(service: Service, stage) -> None:
    release = chart_with_an_hpa("helm", service)
    release.deploy()
    service.adopt()
    service.change_mode("Recommend", "Auto")
    service.kubectl("apply", f"--filename={service.file}")
    release.deploy_for(service.file)
    await stage.until(lambda: stage.condition("Conflict", NAME).get("status") == "False", "no conflict")

    release.deploy()
    await stage.until(lambda: stage.condition("Conflict", NAME).get("status") == "True", "a conflict")
    assert f"HorizontalPodAutoscaler {service.namespace}/{NAME}" in stage.condition("Conflict", NAME)["message"]


def printed_command(service: Service, name: str = NAME) -> str:
    status = service.agentscaler("status", name)
    (command,) = (line.removeprefix("  $ ") for line in status.splitlines() if line.startswith("  $ "))
    return f"export AGENTSCALER_GATE_IMAGE={DEFAULT_IMAGE}; {command}"  # No operator reports its image.


def test_count_survives_a_dry_run_with_a_gate_the_switch_and_the_way_back(
    service: Service, prometheus: Prometheus
) -> None:
    """The chart's count is 1, and its owner has scaled the service by hand."""
    release = Release("helm3", service.file.parent, service.cluster.kubeconfig, service.namespace)
    release.deploy()
    service.adopt(f"--prometheus={prometheus.url}")
    with service.keeps_count():
        service.kubectl("apply", f"--filename={service.file}")
        assert f"has {PODS} replicas, and its manifest sets 1" in " ".join(service.agentscaler("status", NAME).split())
        release.values = {"replicaCount": PODS}
        release.deploy()
        release.shell(printed_command(service).replace("CHART", str(release.chart)))
    assert sidecar_of(service.deployment()["spec"]["template"]["spec"])

    with service.keeps_pods():
        assert f"replicas: {PODS}" in release.helm("get", "manifest", NAME), "a restore would start only one pod"
        service.change_mode("Recommend", "Auto")
        service.kubectl("apply", f"--filename={service.file}")
        release.shell(printed_command(service).replace("CHART", str(release.chart)))
        assert "Next:" not in service.agentscaler("status", NAME)
        release.deploy_for(service.file, "--set=replicaCount=1")

        assert f"first set that to {PODS}" in service.hand_over("--undo")
        service.change_mode("Auto", "Recommend")
        release.deploy_for(service.file)


def test_an_earlier_command_keeps_the_gate_of_another_workload_of_the_release(service: Service) -> None:
    release = Release("helm", service.file.parent, service.cluster.kubeconfig, service.namespace)
    release.deploy()
    templates = release.chart / "templates"
    other = (templates / "deployment.yaml").read_text().replace(f'{{{{ include "{NAME}.fullname" . }}}}', "other")
    (templates / "other.yaml").write_text(other)
    release.deploy()

    def adopt(name: str) -> str:
        adopting = agent_deployment(name, "Recommend", gate={}) | {"apiVersion": API_VERSION}
        adopting["metadata"]["namespace"] = service.namespace
        service.cluster.apply(adopting)
        return printed_command(service, name).replace("CHART", str(release.chart))

    commands = [adopt(NAME), adopt("other")]
    adopt_elsewhere = agent_deployment("of-another-release", "Auto") | {"apiVersion": API_VERSION}
    service.kubectl("apply", "--filename=-", text=json.dumps(adopt_elsewhere).replace("shop", service.namespace))
    for command in reversed(commands):
        release.shell(command)
        deployments = json.loads(service.kubectl("get", "deployments", "--output=json"))["items"]
        assert [bool(sidecar_of(each["spec"]["template"]["spec"])) for each in deployments] == [True, True]
