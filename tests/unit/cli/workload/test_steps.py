"""The next step fits the tool that deploys the workload."""

import json

import pytest

from agentscaler.files.yaml_files import dumped
from agentscaler.kube.read.autoscalers import HANDED_OVER
from agentscaler_cli.workload import helm
from agentscaler_cli.workload.model import Workload, among
from agentscaler_cli.workload.owner import LAST_APPLIED
from agentscaler_cli.workload.steps import Adoption, next_step
from tests.support.adopt.live_objects import agent_deployment, service, workload
from tests.support.adopt.manifests import hpa

HELM = {"annotations": {"meta.helm.sh/release-name": "store", "meta.helm.sh/release-namespace": "shop"}}
ARGO = {"annotations": {"argocd.argoproj.io/tracking-id": "x", LAST_APPLIED: json.dumps({"spec": {"replicas": 3}})}}
HANDOVER = "$ agentscaler handover deployment/web --namespace shop"
EXPORT = "kubectl get agd --namespace shop -o yaml > agds.yaml"
GATE = agent_deployment("web", "Recommend", gate={})
AUTO = agent_deployment("web", "Auto")


def release(*objects):
    revision = {"manifest": "---\n".join(map(dumped, objects)), "chart": {"metadata": {"version": "1.2.3+b"}}}
    return {"kind": "Secret", "metadata": {"name": "r"}, "data": {"release": helm.packed(revision)}}


def without_replicas(body):
    return body | {"spec": {name: value for name, value in body["spec"].items() if name != "replicas"}}


def step(body, adopting, *others, context=None):
    found = next_step(Adoption(Workload(body, among([body, adopting, *others])), adopting, context))
    return found and f"{found.text} {found.block}"


def test_a_chart_with_an_hpa_needs_one_command_and_no_post_renderer() -> None:
    web = workload("web", metadata=HELM)
    assert step(web, AUTO, hpa(), release(without_replicas(web), hpa())).endswith(HANDOVER)
    disabled = hpa(behavior={each: {"selectPolicy": "Disabled"} for each in ("scaleUp", "scaleDown")})
    assert step(web, AUTO, disabled, release(without_replicas(web), hpa())) is None


def test_a_chart_that_sets_replicas_keeps_its_version_and_gets_the_post_renderer() -> None:
    web = workload("web", metadata=HELM)
    found = step(web, AUTO, hpa(), release(web), context="prod")
    assert f"{HANDOVER} --context prod && " in found
    assert "helm upgrade store CHART --version 1.2.3+b --namespace shop --kube-context prod --reuse-values" in found


@pytest.mark.parametrize("by_git", [True, False])
def test_a_manifest_that_would_enable_the_autoscaler_again_is_changed_instead(by_git: bool) -> None:
    stating = hpa(behavior={"scaleUp": {"selectPolicy": "Max"}})
    fields = {"f:spec": {"f:behavior": {"f:scaleUp": {"f:selectPolicy": {}}}}}
    stating["metadata"]["managedFields"] = [{"manager": "flux", "operation": "Apply", "fieldsV1": fields}] * by_git
    found = step(workload("web"), AUTO, stating)
    assert ("selectPolicy: Disabled" in found, HANDOVER in found) == (by_git, not by_git)


def test_a_dry_run_prints_no_release_that_would_apply_the_charts_count() -> None:
    found = step(
        workload("web", metadata=HELM), agent_deployment("web", "Recommend"), release(workload("web", replicas=1))
    )
    assert found.endswith(HANDOVER)


def test_a_dry_run_that_is_not_ready_is_not_told_to_wait() -> None:
    ready = {"type": "Ready", "status": "False", "reason": "Forbidden", "message": "Set rbac.scaleTargets."}
    found = step(workload("web"), agent_deployment("web", "Recommend") | {"status": {"conditions": [ready]}}, hpa())
    assert ("rbac.scaleTargets" in found, "compare" in found) == (True, False)


@pytest.mark.parametrize(("is_adopted", "waits"), [(False, True), (True, False)])
def test_a_release_waits_if_it_would_reset_another_workload(is_adopted: bool, waits: bool) -> None:
    web = workload("web", metadata=HELM)
    others = [workload("jobs", metadata=HELM), *[agent_deployment("jobs", "Auto")] * is_adopted]
    found = step(web, GATE, *others, release(web, workload("jobs", replicas=1)))
    assert ("Deployment shop/jobs has 3 replicas" in found, "$" in found) == (waits, not waits)


def test_the_advice_to_deploy_the_present_counts_names_every_workload_that_would_be_reset() -> None:
    reset = release(workload("web", replicas=1), workload("jobs", replicas=1))
    found = step(workload("web", metadata=HELM), GATE, hpa(), workload("jobs", metadata=HELM), reset)
    assert ("shop/web has 3" in found, "shop/jobs has 3" in found) == (True, True)


def test_a_dry_run_brings_back_the_hpa_that_inject_has_removed() -> None:
    web = workload("web", metadata=HELM)
    adopting = agent_deployment("web", "Recommend")
    adopting["metadata"]["annotations"] = {"agentscaler.dev/autoscaler": "HorizontalPodAutoscaler/web"}
    found = step(web, adopting, release(without_replicas(web)))
    assert ("Nothing scales" in found, "helm upgrade" in found) == (True, True)
    assert "Nothing scales" not in step(web, adopting, hpa(), release(without_replicas(web)))


def test_a_gitops_tool_is_suspended_before_the_handover_of_replicas() -> None:
    assert "suspend the sync of Argo CD" in step(workload("web", metadata=ARGO), AUTO, hpa())


@pytest.mark.parametrize(("kind", "advice"), [("Llama", "do not switch"), ("HTTPScaledObject", "Route the requests")])
def test_an_autoscaler_of_a_controller_gets_no_command(kind: str, advice: str) -> None:
    owned = hpa()
    owned["metadata"]["ownerReferences"] = [{"kind": kind, "name": "parent", "controller": True}]
    found = step(workload("web"), AUTO, owned)
    assert (f"{kind} parent owns" in found, advice in found, "$" in found) == (True, True, False)


def test_a_dry_run_beside_a_disabled_autoscaler_first_enables_it() -> None:
    disabled = hpa()
    disabled["metadata"]["annotations"] = {HANDED_OVER: "{}"}
    assert "handover deployment/web --undo" in step(workload("web"), GATE, disabled)


@pytest.mark.parametrize(
    ("metadata", "command"),
    [
        ({}, "< MANIFEST | kubectl apply -f - --namespace shop"),
        ({"managedFields": [{"manager": "kubectl", "operation": "Apply"}]}, "| kubectl apply --server-side -f -"),
        (HELM, "helm upgrade store CHART --version DEPLOYED_VERSION"),
        ({"labels": {"helm.toolkit.fluxcd.io/name": "web"}}, "-o transformers < MANIFEST"),
    ],
)
def test_the_command_for_the_gate_fits_the_tool(metadata, command: str) -> None:
    found = step(workload("web", metadata=metadata), GATE)
    assert f"$ {EXPORT} && " in found
    assert command in found


def test_the_gate_waits_until_the_manifest_has_the_live_count() -> None:
    web = workload("web", metadata=HELM)
    found = step(web, GATE, release(workload("web", replicas=1)))
    assert ("has 3 replicas, and its manifest sets 1" in found, "$" in found) == (True, False)
    assert "$ kubectl get agd" in step(web, GATE, release(web))


def test_the_step_for_the_gate_states_an_outage() -> None:
    assert "causes an outage" in step(workload("web", strategy={"type": "Recreate"}), GATE)


@pytest.mark.parametrize(("updated", "expected"), [(3, "route"), (1, "name")])
def test_each_workload_of_a_release_has_its_own_step_for_an_unnamed_port(updated: int, expected: str) -> None:
    web = workload("web", {"name": "app", "ports": [{"containerPort": 8000}]}, metadata=HELM)
    api = workload("api", {"name": "app", "ports": [{"name": "gate", "containerPort": 8000}]}, metadata=HELM)
    api["status"] = {"replicas": 3, "updatedReplicas": updated}
    found = step(web, GATE, api, agent_deployment("api", "Auto", gate={}), service("web", 8000), release(web, api))
    assert "$ agentscaler handover deployment/api --namespace shop && " in found
    assert f"--unnamed-port=web=name --post-renderer-args --unnamed-port=api={expected}" in found


@pytest.mark.parametrize(
    ("entry", "expected"),
    [
        ({"manager": "helm", "operation": "Update"}, True),
        ({"manager": "argocd-controller", "operation": "Apply"}, True),
        ({"manager": "kubectl-create", "operation": "Update"}, False),
        ({"manager": "kube-controller-manager", "operation": "Apply", "subresource": "scale"}, False),
        ({"manager": "agentscaler-scale", "operation": "Apply"}, False),
    ],
)
def test_without_a_stored_manifest_the_managed_fields_show_who_sets_replicas(entry, expected: bool) -> None:
    body = workload("web", metadata={"managedFields": [entry | {"fieldsV1": {"f:spec": {"f:replicas": {}}}}]})
    assert Workload(body, among([])).manifest_sets_replicas is expected


@pytest.mark.parametrize(
    ("applied", "expected"), [('{"spec": {"replicas": 0}}', True), ('{"spec": {}}', False), ("{", False)]
)
def test_the_last_applied_manifest_shows_whether_it_sets_replicas(applied: str, expected: bool) -> None:
    body = workload("web", metadata={"annotations": {LAST_APPLIED: applied}})
    assert Workload(body, among([])).manifest_sets_replicas is expected
