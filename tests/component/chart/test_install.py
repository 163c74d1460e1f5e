"""The chart on a real API server with Helm 3 and 4: install, upgrade, rollback and uninstall, and failed installs."""

from __future__ import annotations

import itertools
import json
import shutil
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest
import yaml

from agentscaler.api import crd
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, DEPLOYMENTS, PODS
from harness.cluster import ControlPlane
from harness.process import WAIT_TIMEOUT_SECONDS, wait_until
from tests.support.chart.helm import CHART, LATEST_UNLESS_FULL, RELEASE, VERSIONS, Helm, HelmError, of
from tests.support.chart.world import CRD, agent, config, knows_paused, made_in, older, restarts
from tests.support.docs_examples import EXAMPLES
from tests.support.process.process import running

pytestmark = pytest.mark.xdist_group("bare")

WAIT = ("--wait", "--timeout", "300s")
_numbers = itertools.count(1)


@pytest.fixture(params=LATEST_UNLESS_FULL)
def helm(request: pytest.FixtureRequest, bare: ControlPlane, tmp_path: Path) -> Helm:
    return Helm(request.param, tmp_path, bare.kubeconfig)


@pytest.fixture
def helm4(bare: ControlPlane, tmp_path: Path) -> Helm:
    """Helm 4 only, for tests that do not depend on the Helm version."""
    return Helm("helm", tmp_path, bare.kubeconfig)


@pytest.fixture
def space(bare: ControlPlane) -> Callable[[], str]:
    """Return a function that creates namespaces with the Pod Security Standard `restricted`."""

    def make() -> str:
        name = f"space-{next(_numbers)}"
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        bare.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}})
        account = f"/api/v1/namespaces/{name}/serviceaccounts/default"
        wait_until(lambda: bare.request("GET", account).ok, WAIT_TIMEOUT_SECONDS, "the default ServiceAccount")
        return name

    return make


def test_install_upgrade_rollback_uninstall(helm: Helm, bare: ControlPlane, space: Callable[[], str]) -> None:
    namespace, at = space(), ("--namespace",)
    output = helm.install(*WAIT, namespace=namespace)
    assert f"helm test {RELEASE}" in output
    assert "No Prometheus server" not in output
    assert "its Helm release: agents.podMonitor.labels.release\n" in output
    assert bare.get(DEPLOYMENTS.path(namespace, RELEASE))["status"]["readyReplicas"] == 1
    bare.apply(agent(namespace))
    before = bare.get(AGENT_DEPLOYMENTS.path(namespace, "researcher"))["metadata"]

    upgrade = ("upgrade", RELEASE, str(CHART), *at, namespace, *WAIT)
    helm(*upgrade, "--reuse-values", "--set", "podMonitor.enabled=false")
    assert restarts(bare, namespace) == 0
    output = helm(*upgrade, values={"settings": {"tickSeconds": 2}})
    assert "No Prometheus server is configured" in output
    assert "tickSeconds: 2" in config(bare, namespace)
    assert restarts(bare, namespace) == 1
    helm("rollback", RELEASE, "1", *at, namespace, *WAIT)
    assert "tickSeconds: 5" in config(bare, namespace)
    assert "http://prometheus:9090" in config(bare, namespace)
    assert restarts(bare, namespace) == 2

    helm("uninstall", RELEASE, *at, namespace, *WAIT)
    wait_until(lambda: made_in(bare, namespace) == [], WAIT_TIMEOUT_SECONDS, "the removal of the release")
    assert bare.get(AGENT_DEPLOYMENTS.path(namespace, "researcher"))["metadata"] == before
    helm.install(*WAIT, namespace=namespace)
    assert bare.get(AGENT_DEPLOYMENTS.path(namespace, "researcher"))["metadata"] == before
    helm("uninstall", RELEASE, *at, namespace)


def test_release_with_several_replicas_and_all_volumes_becomes_ready(
    helm4: Helm, bare: ControlPlane, space: Callable[[], str]
) -> None:
    namespace = space()
    secret = {"secret": "absent", "key": "token"}
    server = {"url": "https://prometheus", "bearerToken": secret, "secretHeaders": {"X-Api-Key": secret}}
    values = {
        "replicas": 2,
        "prometheus": {"main": server},
        "dashboard": {"enabled": True},
        "networkPolicy": {"enabled": True},
    }
    helm4.install(*WAIT, namespace=namespace, values=values)
    assert bare.get(DEPLOYMENTS.path(namespace, RELEASE))["status"]["readyReplicas"] == 2
    budget = f"/apis/policy/v1/namespaces/{namespace}/poddisruptionbudgets/{RELEASE}"
    wait_until(lambda: bare.get(budget)["status"].get("disruptionsAllowed") == 1, WAIT_TIMEOUT_SECONDS, "the budget")
    assert bare.request("GET", f"/apis/networking.k8s.io/v1/namespaces/{namespace}/networkpolicies/{RELEASE}").ok


@pytest.mark.full
def test_helm_test_checks_readiness(helm4: Helm, bare: ControlPlane, space: Callable[[], str]) -> None:
    namespace = space()
    helm4.install(*WAIT, namespace=namespace)
    path = PODS.path(namespace, f"{RELEASE}-test")

    def runs() -> bool:
        """Return whether the new test pod is Running. After that, the kubelet no longer writes its status."""
        response = bare.request("GET", path)
        return response.ok and response.json()["status"]["phase"] == "Running"

    def end(phase: str) -> None:
        """End the pod, which the simulated kubelet never does."""
        wait_until(runs, WAIT_TIMEOUT_SECONDS, "the pod of the test")
        body = {"status": {"phase": phase}}
        bare.request("PATCH", f"{path}/status", body, "application/merge-patch+json").raise_for_status()

    with ThreadPoolExecutor(1) as thread:
        ask = partial(helm4, "test", RELEASE, "--namespace", namespace, "--timeout", "300s")
        asking = thread.submit(ask)
        end("Succeeded")
        assert "Succeeded" in asking.result()
        asking = thread.submit(ask)
        end("Failed")
        with pytest.raises(HelmError, match="failed"):
            asking.result()


@pytest.mark.full
def test_kept_crd_is_taken_over_by_another_release_only_on_request(
    helm: Helm, bare: ControlPlane, space: Callable[[], str]
) -> None:
    first, second = space(), space()
    helm.install(namespace=first)
    helm("uninstall", RELEASE, "--namespace", first)
    with pytest.raises(HelmError) as refused:
        helm.install(namespace=second, release="second")
    for words in ("CustomResourceDefinition", crd.NAME, "ownership", RELEASE):
        assert words in str(refused.value)
    assert made_in(bare, second) == []
    helm.install("--take-ownership", namespace=second, release="second")
    assert bare.get(CRD)["metadata"]["annotations"]["meta.helm.sh/release-name"] == "second"


@pytest.mark.full
def test_a_second_operator_of_the_same_scope_is_refused(
    helm4: Helm, bare: ControlPlane, space: Callable[[], str]
) -> None:
    first, second, agents, others = space(), space(), space(), space()
    helm4.install(namespace=first)
    with pytest.raises(HelmError) as refused:
        helm4.install(namespace=second, release="second", values={"crds": {"install": False}})
    for words in ("ClusterRole", "agentscaler-operator", "ownership"):
        assert words in str(refused.value)
    assert made_in(bare, second) == []
    helm4("uninstall", RELEASE, "--namespace", first)

    helm4.install(namespace=first, values={"namespaces": [agents]})
    install = partial(helm4.install, namespace=second, release="second")
    with pytest.raises(HelmError) as refused:
        install(values={"namespaces": [others, agents], "crds": {"install": False}})
    for words in ("Role", "agentscaler-operator", agents, "ownership"):
        assert words in str(refused.value)
    assert made_in(bare, second) + made_in(bare, others) == []
    install(values={"namespaces": [others], "crds": {"install": False}})


@pytest.mark.full
def test_older_crd_is_reported_and_upgraded_on_request(
    helm: Helm, bare: ControlPlane, space: Callable[[], str]
) -> None:
    namespace = space()
    bare.apply(json.dumps(older()))  # with kubectl, as a user would, because Helm checks field ownership
    with pytest.raises(HelmError) as refused:
        helm.install(namespace=namespace)
    for words in ("CustomResourceDefinition", crd.NAME, "app.kubernetes.io/managed-by"):
        assert words in str(refused.value)
    assert made_in(bare, namespace) == []
    assert not knows_paused(bare)
    # Helm 4 uses server-side apply, so it needs another flag to take over fields from kubectl.
    force = ("--force-conflicts",) if helm.version == "helm" else ()
    helm.install("--take-ownership", *force, namespace=namespace)
    assert knows_paused(bare)


@pytest.mark.full
def test_an_upgrade_upgrades_the_crd_and_leaves_the_objects(
    helm: Helm, bare: ControlPlane, space: Callable[[], str], tmp_path: Path
) -> None:
    namespace, old = space(), tmp_path / "old"
    shutil.copytree(CHART, old)
    (old / "files" / "crd.yaml").write_text(yaml.safe_dump(older()))
    helm("install", RELEASE, str(old), "--namespace", namespace, *WAIT)
    assert not knows_paused(bare)
    bare.apply(agent(namespace))
    before = bare.get(AGENT_DEPLOYMENTS.path(namespace, "researcher"))["metadata"]
    helm("upgrade", RELEASE, str(CHART), "--namespace", namespace, *WAIT)
    assert knows_paused(bare)
    helm("rollback", RELEASE, "1", "--namespace", namespace, *WAIT)
    assert not knows_paused(bare)
    assert bare.get(AGENT_DEPLOYMENTS.path(namespace, "researcher"))["metadata"] == before


@pytest.mark.full
def test_failed_release_can_be_rolled_back(helm: Helm, bare: ControlPlane, space: Callable[[], str]) -> None:
    namespace = space()
    flag = "--rollback-on-failure" if helm.version == "helm" else "--atomic"
    with pytest.raises(HelmError):
        helm.install(flag, "--timeout", "3s", namespace=namespace, values={"nodeSelector": {"no": "such"}})
    wait_until(lambda: made_in(bare, namespace) == [], WAIT_TIMEOUT_SECONDS, "the removal of the release")


def test_operator_names_the_fields_that_an_older_crd_lacks(bare: ControlPlane, tmp_path: Path) -> None:
    def published(*, paused: bool) -> bool:
        """Return whether OpenAPI, which lags behind a CRD, shows the expected version."""
        if not bare.request("GET", AGENT_DEPLOYMENTS.path("default")).ok:
            return False
        response = bare.request("GET", "/openapi/v3/apis/agentscaler.dev/v1alpha1")
        return response.ok and ('"paused"' in response.text) is paused

    bare.apply(older())
    wait_until(lambda: published(paused=False), WAIT_TIMEOUT_SECONDS, "the older CRD in OpenAPI")
    with running(tmp_path, bare.kubeconfig) as operator:
        assert operator.exit_code() == 1
        error = operator.logged("cannot start")["error"]
    assert "lacks spec.paused, status.settings.cache." in error
    assert "helm upgrade" in error
    bare.apply(crd.render())
    wait_until(lambda: published(paused=True), WAIT_TIMEOUT_SECONDS, "the current CRD in OpenAPI")
    with running(tmp_path, bare.kubeconfig) as operator:
        wait_until(lambda: operator.get("/livez").ok, WAIT_TIMEOUT_SECONDS, "the operator")
        operator.logged("synced")
        wait_until(
            lambda: operator.metric("agentscaler_tick_duration_seconds_count") > 0, WAIT_TIMEOUT_SECONDS, "a tick"
        )


def test_missing_namespace_fails_before_creating_resources(
    helm4: Helm, bare: ControlPlane, space: Callable[[], str]
) -> None:
    namespace, agents = space(), space()
    with pytest.raises(HelmError, match="there is no namespace nowhere: create it, or remove it from the list"):
        helm4.install(namespace=namespace, values={"namespaces": [agents, "nowhere"]})
    assert made_in(bare, namespace) + made_in(bare, agents) == []
    assert bare.request("GET", CRD).status_code == 404


@pytest.mark.full
def test_missing_namespace_permissions_install_nothing(
    helm4: Helm, bare: ControlPlane, space: Callable[[], str], tmp_path: Path
) -> None:
    namespace, foreign = space(), space()
    api = "rbac.authorization.k8s.io"
    subject = {"kind": "ServiceAccount", "name": "default", "namespace": namespace}
    binding = {
        "apiVersion": f"{api}/v1",
        "kind": "RoleBinding",
        "metadata": {"name": "installer", "namespace": namespace},
        "roleRef": {"apiGroup": api, "kind": "ClusterRole", "name": "admin"},
        "subjects": [subject],
    }
    bare.apply(binding)
    may = ("auth", "can-i", "create", "secrets", "--namespace", namespace)
    as_user = f"--as=system:serviceaccount:{namespace}:default"
    wait_until(
        lambda: bare.kubectl(*may, as_user, check=False).returncode == 0,
        WAIT_TIMEOUT_SECONDS,
        "the permissions in its own namespace",
    )
    before = made_in(bare, namespace)
    limited = Helm(helm4.version, tmp_path, bare.user_kubeconfig(namespace, "default"))
    with pytest.raises(HelmError) as refused:
        limited.install(namespace=namespace, values={"namespaces": [namespace, foreign], "crds": {"install": False}})
    for words in (foreign, "forbidden"):
        assert words in str(refused.value)
    assert made_in(bare, namespace) == before
    assert made_in(bare, foreign) == []


def test_monitors_without_prometheus_operator_fail_before_creating_resources(
    helm4: Helm, bare: ControlPlane, space: Callable[[], str]
) -> None:
    namespace = space()
    with pytest.raises(HelmError, match='no matches for kind "PodMonitor"'):
        helm4.install(namespace=namespace, values={"podMonitor": {"enabled": True}})
    assert made_in(bare, namespace) == []
    assert bare.request("GET", CRD).status_code == 404


@pytest.mark.full
def test_chart_installs_in_and_for_numeric_namespaces(helm: Helm, bare: ControlPlane) -> None:
    """`20240115` and `1e3` are numbers in YAML, but valid names in Kubernetes."""
    which = VERSIONS.index(helm.version)
    system, agents = f"2024011{which}", f"{which + 1}e3"
    for name in (system, agents):
        bare.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
    helm.install(namespace=system, values={"namespaces": [int(system), agents]})
    for namespace in (system, agents):
        assert "role.rbac.authorization.k8s.io/agentscaler-operator" in made_in(bare, namespace)
    helm("upgrade", RELEASE, str(CHART), "--namespace", system, "--reuse-values", "--set", "replicas=0")
    assert f'namespaces: ["{system}","{agents}"]' in config(bare, system)


def test_documented_extra_containers_are_admitted_as_restricted(
    helm4: Helm, bare: ControlPlane, space: Callable[[], str]
) -> None:
    namespace = space()
    examples = [yaml.safe_load(text) for text in EXAMPLES.values() if "extraContainers:" in text]
    assert len(examples) >= 2
    for values in examples:
        spec = of(helm4.template(values), "Deployment")["spec"]["template"]["spec"] | {"serviceAccountName": "default"}
        pod = {"metadata": {"name": "operator"}, "spec": spec}
        response = bare.request("POST", PODS.path(namespace), pod, params={"dryRun": "All"})
        assert response.ok, response.text
