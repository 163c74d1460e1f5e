"""What a user does to a sleeping service has the outcome that it would have on an awake one."""

from __future__ import annotations

import json
from contextlib import ExitStack

import pytest

from agentscaler.kube.client.paths import POD_DISRUPTION_BUDGETS, PODS, REPLICA_SETS, SERVICES
from agentscaler.kube.manifests.standby import BACKENDS, LABEL
from harness.kubelet_status import STARTUP_ANNOTATION
from tests.support.controller.sleep_stage import PARK_SECONDS, TEMPLATE, Sleeper, version

FAILED = ("False", "WakeFailed")
RECREATE = {"spec": {"strategy": {"type": "Recreate", "rollingUpdate": None}}}


def problems(stage):
    families = (each for each in stage.telemetry.registry.collect() if each.name == "agentscaler_service_problem")
    return {sample.labels["problem"] for each in families for sample in each.samples}


async def test_the_old_version_serves_until_a_new_template_has_a_ready_pod(stage):
    service = await Sleeper(stage).sleep()
    first = service.label()
    service.change(template=version("agent:2", is_broken=True))
    await service.until(lambda: len(service.pods()) == 2, "a pod of each version")
    await service.idle()
    assert (service.serving(), service.condition("Sleeping")) == (["agent:1"], ("False", "CannotSleep"))
    assert "True" in {stage.conditions()["Reconciling"], stage.conditions()["Stalled"]}

    service.set_idle(0.0)
    service.change(template=version("agent:3"))
    await service.until(lambda: service.serving() == ["agent:3"], "the fixed version")
    assert service.label() is None
    await service.sleep()
    assert service.label() not in {None, first}


def old_replicas(stage):
    found = stage.get(REPLICA_SETS.path(stage.namespace))["items"]
    own = (each for each in found if each["metadata"]["ownerReferences"][0]["name"] == "one")
    first = min(own, key=lambda each: int(each["metadata"]["annotations"]["deployment.kubernetes.io/revision"]))
    return first["spec"]["replicas"]


def deploy_broken(service, number):
    annotations = version("", is_broken=True)["metadata"]["annotations"] | {"version": str(number)}
    service.stage.merge(service.deployment_path, {"spec": {"template": {"metadata": {"annotations": annotations}}}})


@pytest.mark.full
async def test_the_old_version_of_an_adopted_deployment_serves_after_two_broken_templates(stage):
    service = await sleep_with_slow_pods(stage, adopted=True)

    def versions():
        return {pod["metadata"]["annotations"].get("version") for pod in service.pods()}

    service.gates.request = "POST /run"
    deploy_broken(service, 2)
    await service.until(lambda: versions() == {None, "2"}, "a pod of each version")
    deploy_broken(service, 3)
    await service.until(lambda: versions() == {None, "3"}, "the old version beside the newest one")
    await stage.tick(3)
    assert old_replicas(stage) == 1


@pytest.mark.full
async def test_the_old_version_of_an_adopted_deployment_gets_its_share_of_a_burst(stage):
    service = await sleep_with_slow_pods(stage, adopted=True)
    deploy_broken(service, 2)
    await service.until(lambda: stage.deployment()["status"].get("updatedReplicas"), "a pod of the new version")
    service.gates.request, service.gates.runs = "POST /run", 40
    await service.until(lambda: old_replicas(stage), "the old version")
    assert service.replicas() == 1
    assert stage.deployment()["status"]["replicas"] == 2, "both versions"
    await service.until(lambda: service.replicas() == 3 and old_replicas(stage) > 1, "more pods of the old version")


async def test_the_old_version_of_an_adopted_deployment_serves_after_its_object_is_deleted(stage):
    service = await Sleeper(stage, adopted=True).sleep()
    deploy_broken(service, 2)
    stage.cluster.request("DELETE", service.path).raise_for_status()
    await stage.until(lambda: service.serving() and not service.label(), "a pod of the old version")
    assert old_replicas(stage) == 1


@pytest.mark.parametrize("is_called", [True, False])
@pytest.mark.full
async def test_the_old_version_of_an_adopted_deployment_starts_for_a_request_or_after_a_failure(stage, is_called):
    service = await Sleeper(stage, adopted=True).sleep()

    def deploy(*, is_broken):
        metadata = version("", is_broken=is_broken)["metadata"]
        stage.merge(service.deployment_path, {"spec": {"template": {"metadata": metadata}}})

    def startups():
        return [pod["metadata"].get("annotations", {}).get(STARTUP_ANNOTATION) for pod in service.pods()]

    deploy(is_broken=True)
    await service.until(service.pods, "a pod of the new version")
    await stage.tick(4)
    assert old_replicas(stage) == 0, "the user may have retired the old version"
    if is_called:
        service.gates.request = "POST /run"
    else:
        stage.now += PARK_SECONDS
    await service.until(lambda: len(service.pods()) == 2 and service.serving(), "a pod of each version")
    await service.idle()
    assert (set(startups()), len(service.serving())) == ({None, "1000000"}, 1)
    assert service.condition("Sleeping") == ("False", "CannotSleep")

    service.set_idle(0.0)
    deploy(is_broken=False)
    await service.until(lambda: service.serving() and startups() == ["0"], "only the fixed version")


async def test_a_request_does_not_start_the_old_version_while_the_new_one_starts_as_usual(stage):
    service = await Sleeper(stage, adopted=True).sleep()
    stage.merge(f"{service.path}/status", {"status": {"memory": {"core": {"startup": {"seconds": 1500.0}}}}})
    service.restart()
    deploy_broken(service, 2)
    service.gates.request = "POST /run"
    await service.until(lambda: stage.deployment()["status"].get("updatedReplicas"), "a pod of the new version")
    await stage.tick(4)
    assert old_replicas(stage) == 0
    stage.now += PARK_SECONDS - 2 * 1500  # The rest of the wait is for the old version.
    await stage.tick(2)
    assert old_replicas(stage) == 1


async def test_an_adopted_deployment_that_would_lose_its_old_version_stays_awake(stage):
    service = await Sleeper(stage, adopted=True).sleep()
    stage.merge(service.deployment_path, {"spec": {"revisionHistoryLimit": 0}})
    await service.until(lambda: service.serving() and not service.pods(standby=True), "a pod instead of the standby")
    await service.idle()
    assert "Set its revisionHistoryLimit to 1" in stage.condition("Sleeping")["message"]
    stage.merge(service.deployment_path, RECREATE)
    await service.sleep()


async def test_a_broken_template_that_replaces_all_pods_at_once_is_tried_and_reported(stage):
    service = await Sleeper(stage, adopted=True).sleep()
    stage.merge(service.deployment_path, RECREATE)
    broken = version("agent:2", is_broken=True)["metadata"]
    stage.merge(service.deployment_path, {"spec": {"template": {"metadata": broken}}})
    service.restart()
    await service.until(service.pods, "a pod without a request")
    service.set_idle(400.0)  # The gate of a broken agent runs, and is unused.
    stage.now += PARK_SECONDS
    await service.until(lambda: service.condition("Ready") == service.condition("Sleeping") == FAILED, "the failure")
    await service.until(lambda: service.backends().get("failed"), "a standby that fails health checks")
    assert "WakeFailed" in problems(stage)

    stage.merge(service.deployment_path, {"spec": {"template": {"metadata": {"annotations": None}}}})
    await service.until(lambda: service.serving() and service.condition("Ready")[0] == "True", "the rollback")
    assert "WakeFailed" not in problems(stage)


async def test_a_budget_or_a_port_that_is_added_during_sleep_starts_a_pod(stage):
    service = await Sleeper(stage).sleep()
    assert stage.pods() == service.pods(standby=True), "a new Service can select it by any label"
    assert stage.pods(stage.status()["selector"]) == [], "`kubectl logs deployment/one` does not find it"
    selector = {"matchLabels": {"app": "bot"}}
    service.create("policy/v1", "PodDisruptionBudget", "bot", {"selector": selector, "minAvailable": 1})
    await service.until(lambda: service.serving() and not service.pods(standby=True), "a pod instead of the standby")
    await service.idle()
    assert "PodDisruptionBudget bot would count the standby" in stage.condition("Sleeping")["message"]
    assert (service.replicas(), service.replicas("one-standby")) == (1, 0)

    selector["matchExpressions"] = [{"key": LABEL, "operator": "DoesNotExist"}]
    service.create("policy/v1", "PodDisruptionBudget", "bot", {"selector": selector, "minAvailable": 1})
    await service.sleep()
    service.create("v1", "Service", "bot", {"selector": {"app": "bot"}, "ports": [{"port": 80, "targetPort": 8000}]})
    await service.until(lambda: service.serving() and not service.pods(standby=True), "a pod instead of the standby")
    assert "Service bot sends requests past the gate" in stage.condition("Sleeping")["message"]


async def test_a_standby_that_takes_the_quota_of_the_first_pod_is_stopped(stage):
    service = await Sleeper(stage).sleep()
    service.limit_pods(1)
    service.gates.request = "POST /run"
    service.change(template=version("agent:2", is_broken=True))
    await service.until(lambda: service.condition("Ready") == FAILED, "the failure")
    assert "exceeded quota" in stage.condition("Ready")["message"]
    await service.until(service.serving, "a pod")
    assert (service.serving(), service.pods(standby=True)) == (["agent:1"], [])


@pytest.mark.parametrize("most_pods", [1, 2])
@pytest.mark.full
async def test_an_evicted_standby_is_dismissed_only_if_no_other_pod_can_make_room(stage, most_pods):
    service = await Sleeper(stage).sleep()
    (pod,) = service.pods(standby=True)
    path = PODS.path(stage.namespace, pod["metadata"]["name"])
    stage.merge(path, {"metadata": {"finalizers": ["example.com/draining"]}})
    service.limit_pods(most_pods)
    service.delete_pod(pod)
    if most_pods == 1:
        assert await service.until(lambda: service.gates.dismissed, "the dismissal") == {pod["metadata"]["uid"]}
    else:
        await stage.wait_for_cluster()
        assert service.pods(standby=True), "the successor"
        service.gates.request = "POST /run"
        await service.until(lambda: not service.replicas("one-standby"), "the stop of the successor")
        assert not service.gates.dismissed
    stage.merge(path, {"metadata": {"finalizers": None}})
    await service.until(service.serving, "a pod")


async def test_an_evicted_standby_keeps_the_service_asleep_for_as_long_as_it_serves(stage):
    service = await Sleeper(stage).sleep()
    (evicted,) = service.pods(standby=True)
    path = PODS.path(stage.namespace, evicted["metadata"]["name"])
    stage.merge(path, {"metadata": {"finalizers": ["example.com/draining"]}})
    stage.cluster.kubelet.kill()  # The successor does not become ready.
    try:
        service.delete_pod(evicted)
        await stage.tick(3)
        assert service.is_asleep()
        stage.merge(f"{path}/status", {"status": {"conditions": [{"type": "Ready", "status": "False"}]}})
        await stage.tick(3)
        assert service.replicas() == 1
    finally:
        stage.cluster.kubelet.start()
        stage.merge(path, {"metadata": {"finalizers": None}})


@pytest.mark.parametrize("is_parsed", [True, False])
@pytest.mark.full
async def test_a_standby_that_takes_the_quota_is_stopped_despite_a_spec_error(stage, is_parsed):
    service = await Sleeper(stage, adopted=True).sleep()
    path = PODS.path(stage.namespace, service.pods(standby=True)[0]["metadata"]["name"])
    stage.merge(path, {"metadata": {"finalizers": ["example.com/draining"]}})
    service.limit_pods(1)
    with ExitStack() as stack:
        if is_parsed:
            service.change(container="typo")
        else:
            stack.enter_context(service.unknown_field())
        await service.until(lambda: not service.replicas("one-standby"), "the stop of the standby")
        # A standby that has not read of the failure would park requests and use the quota for minutes.
        assert json.loads(stage.get(path)["metadata"]["annotations"][BACKENDS])["failed"]
        stage.merge(path, {"metadata": {"finalizers": None}})
        await service.until(service.serving, "a pod")
        assert service.pods(standby=True) == []


async def test_the_old_version_of_an_adopted_deployment_serves_if_the_new_pods_are_refused(stage):
    service = await Sleeper(stage, adopted=True).sleep()
    stage.merge(service.deployment_path, {"spec": {"template": {"spec": {"priorityClassName": "missing"}}}})
    await service.until(lambda: service.serving() == ["agent:1"], "a pod of the old version")
    assert "priorityClassName" not in service.pods()[0]["spec"]


@pytest.mark.full
async def test_the_standby_stays_while_the_previous_pod_releases_its_quota(stage):
    service = Sleeper(stage)
    (pod,) = await service.until(service.pods, "a pod")
    path = PODS.path(stage.namespace, pod["metadata"]["name"])
    stage.merge(path, {"metadata": {"finalizers": ["example.com/draining"]}})
    await service.sleep()
    service.limit_pods(2)
    service.gates.request = "POST /"
    await service.until(lambda: service.backends().get("failed"), "the refusal")
    await stage.tick(8)
    assert service.replicas("one-standby") == 1
    service.limit_pods(1)
    stage.merge(path, {"metadata": {"finalizers": None}})
    await stage.tick(3)
    assert service.replicas("one-standby") == 1
    await service.until(lambda: not service.replicas("one-standby"), "the stop of a standby that is in the way")


async def test_a_service_stays_awake_if_a_quota_refuses_the_service_of_its_standby(stage):
    service, count = Sleeper(stage), {"services": "1"}
    service.create("v1", "ResourceQuota", "team", {"hard": count})
    stage.merge(
        f"/api/v1/namespaces/{stage.namespace}/resourcequotas/team/status", {"status": {"hard": count, "used": count}}
    )
    await service.idle()
    await service.until(lambda: service.condition("Sleeping") == ("False", "CannotSleep"), "the refusal")
    assert "Service one-ready to find pods after an eviction. Allow one more" in stage.condition("Sleeping")["message"]
    assert service.replicas() == 1


async def test_the_standby_gets_a_label_soon_after_a_service_needs_it(stage):
    labels = {"app": "bot", "tier": "web"}
    service = Sleeper(stage, template=TEMPLATE | {"metadata": {"labels": labels}})
    budget = {"selector": {"matchLabels": {"tier": "web"}}, "minAvailable": 1}
    service.create("policy/v1", "PodDisruptionBudget", "web", budget)
    await service.sleep()
    service.restart()  # It has just read the namespace.
    await stage.tick()
    assert "tier" not in stage.deployment("one-standby")["spec"]["template"]["metadata"]["labels"]
    stage.cluster.request("DELETE", POD_DISRUPTION_BUDGETS.path(stage.namespace, "web")).raise_for_status()
    service.create("v1", "Service", "bot", {"selector": labels, "ports": [{"port": 80, "targetPort": "http"}]})
    await stage.tick(8)
    assert "tier" in stage.deployment("one-standby")["spec"]["template"]["metadata"]["labels"]


async def sleep_with_slow_pods(stage, *, adopted=False):
    """Return a sleeping service whose further pods start only when the test lets them."""
    metadata = TEMPLATE["metadata"] | version("agent:1", is_broken=True)["metadata"]
    service = Sleeper(stage, adopted=adopted, template=TEMPLATE | {"metadata": metadata})
    (pod,) = await service.until(service.pods, "the first pod")
    start = {"metadata": {"annotations": {STARTUP_ANNOTATION: "0"}}}
    stage.merge(PODS.path(stage.namespace, pod["metadata"]["name"]), start)
    return await service.sleep()


async def test_a_new_template_does_not_wait_for_an_old_pod_that_hangs(stage):
    service = await sleep_with_slow_pods(stage)
    service.change(template=version("agent:2"))
    changed_at = stage.now
    await service.until(lambda: service.serving() == ["agent:2"], "the new version")
    assert stage.now - changed_at < PARK_SECONDS


@pytest.mark.full
async def test_the_standby_stays_if_the_quota_refuses_only_further_pods(stage):
    service = await sleep_with_slow_pods(stage)
    service.limit_pods(2)
    service.gates.request, service.gates.runs = "POST /run", 40
    await service.until(lambda: "exceeded quota" in str(stage.deployment()["status"]), "a refused pod")
    await stage.tick(4)
    assert (len(service.pods()), service.replicas("one-standby")) == (1, 1)
    assert service.condition("Sleeping") != FAILED

    # The kubelet tries again, and stopping the standby would not help.
    waiting = {"name": "agent", "image": "agent:1", "ready": False, "state": {"waiting": {"reason": "ErrImagePull"}}}
    path = PODS.path(stage.namespace, service.pods()[0]["metadata"]["name"], "status")
    stage.merge(path, {"status": {"containerStatuses": [waiting]}})
    await service.until(lambda: service.condition("Sleeping") == FAILED, "the failure")
    await stage.tick(4)
    assert service.replicas("one-standby") == 1
    assert "ImagePullBackOff" in stage.condition("Sleeping")["message"]


async def test_the_standby_stays_while_the_node_pool_of_the_agent_is_empty(stage):
    service = await Sleeper(stage, adopted=True).sleep()
    stage.merge(service.deployment_path, RECREATE)
    stage.merge(service.deployment_path, {"spec": {"template": {"spec": {"nodeSelector": {"accelerator": "l4"}}}}})
    await service.until(lambda: "Unschedulable" in str(service.pods()), "a pod without a node")
    stage.now += PARK_SECONDS
    await service.until(lambda: service.backends().get("failed"), "the failure")
    await stage.tick(4)
    assert service.replicas("one-standby") == 1


async def test_a_pod_starts_if_an_upgrade_drops_the_gate(stage):
    service = await Sleeper(stage, adopted=True).sleep()
    stage.merge(service.deployment_path, {"spec": {"template": {"spec": {"initContainers": None}}}})
    await service.until(lambda: service.serving() and not service.pods(standby=True), "a pod instead of the standby")
    await service.until(lambda: "The pods have no gate" in stage.condition("Sleeping")["message"], "the reason")


async def test_a_spec_error_during_sleep_starts_a_pod(stage):
    service = await Sleeper(stage, adopted=True).sleep()
    found = stage.get(SERVICES.path(stage.namespace, "one-ready"))["spec"]
    assert (found["clusterIP"], found["selector"], found.get("publishNotReadyAddresses")) == (
        "None",
        {"app": "bot"},
        None,
    )
    assert service.pods(standby=True)[0]["spec"]["containers"][0]["env"][0]["value"] == "one-ready:15080"

    service.change(container="typo")
    await service.until(lambda: service.backends().get("ready"), "a pod that the standby knows")
    assert service.condition("Sleeping") == ("False", "CannotSleep")
    service.change(container=None)
    await service.sleep()

    with service.unknown_field():
        await service.until(service.serving, "a pod")
        assert (service.condition("Stalled"), service.condition("Sleeping")[0]) == (("True", "InvalidSpec"), "False")


async def test_an_adopted_deployment_does_not_stay_at_zero_without_its_object(stage):
    service = await Sleeper(stage, adopted=True).sleep()
    stage.cluster.request("DELETE", service.path).raise_for_status()
    stage.apply(scaleTargetRef={"name": "one"}, gate={}, tuning={"replicas": {"min": 1}})
    service.restart()
    await service.until(lambda: service.serving() and not service.label(), "a pod")

    stage.apply(**service.spec)
    await service.sleep()
    stage.cluster.request("DELETE", service.path).raise_for_status()
    await stage.tick()
    assert (service.replicas(), service.label()) == (1, None)


async def test_a_client_that_keeps_undoing_sleep_is_a_conflict(stage):
    service = await Sleeper(stage, adopted=True).sleep()
    for replicas in (1, 0):
        stage.merge(service.deployment_path, {"spec": {"replicas": replicas}}, manager="gitops")
        await service.until(lambda: service.serving() and service.replicas() and not service.label(), "a pod")
    await service.idle()
    assert (service.condition("Conflict"), service.replicas()) == (("True", "ForeignWriter"), 1)
    assert "gitops keeps writing" in stage.condition("Conflict")["message"]


async def test_a_client_that_keeps_scaling_to_zero_is_a_conflict(stage):
    service = await Sleeper(stage, adopted=True).sleep()
    assert service.condition("Conflict")[0] == "False"
    service.gates.request = "POST /run"
    await service.until(lambda: service.serving() and not service.label(), "a pod")
    for is_conflict in ("False", "True"):
        stage.merge(f"{service.deployment_path}/scale", {"spec": {"replicas": 0}}, manager="downscaler")
        await service.until(service.replicas, "a wake")
        await stage.tick(2)
        assert service.condition("Conflict")[0] == is_conflict
    assert "set spec.replicas of the AgentDeployment to 0" in stage.condition("Conflict")["message"]
