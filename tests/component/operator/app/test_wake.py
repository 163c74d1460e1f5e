"""A new operator process finds a service asleep, and wakes it while Prometheus is down. The standby is real."""

from __future__ import annotations

import json
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
import requests

from agentscaler.kube.client.api import MERGE
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, DEPLOYMENTS, PODS
from agentscaler.kube.manifests.owned_objects import TOUCHED, deployment
from agentscaler.kube.manifests.standby import BACKENDS, LABEL, standby_deployment
from agentscaler.kube.watch.store import project
from agentscaler_gate.command import STANDBY_PARK_SECONDS
from harness.administrator import is_true
from harness.process import free_port, wait_until
from tests.support import ROOT
from tests.support.forked import ForkedProcess
from tests.support.process.process import SLOW_SECONDS, agent, running


class Asleep:
    def __init__(self, cluster, namespace, directory):
        self.cluster, self.namespace, self.file = cluster, namespace, directory / "backends"
        manifest = agent(namespace, "one")
        manifest["spec"]["gate"] = {"port": 8000, "image": "gate:1"}
        manifest["spec"]["tuning"] = {"replicas": {"min": 0}, "workers": {"initial": 4}}
        cluster.apply(manifest)
        record = project(cluster.get(AGENT_DEPLOYMENTS.path(namespace, "one")))
        cluster.apply(deployment(record, replicas=0))
        template = cluster.get(DEPLOYMENTS.path(namespace, "one"))["spec"]["template"]
        cluster.apply(standby_deployment(record, record.spec.gate, template, "", ""))
        address = self.until(lambda: self.standby_pod().get("status", {}).get("podIP"), "the standby's pod")
        self.until(lambda: is_true(self.standby_pod(), "Ready"), "a ready standby")
        self.url = f"http://127.0.0.1:{free_port()}"
        argv = [sys.executable, "-m", "agentscaler", "gate", f"--standby={self.file}", "--max-hold-seconds=5"]
        argv += [f"--listen={self.url.removeprefix('http://')}", f"--admin={address}:15091"]
        self.process = ForkedProcess(argv, directory / "standby.log", cwd=ROOT)
        self.process.start_serving(f"{self.url}/metrics", "the standby")

    @staticmethod
    def until(condition, what):
        return wait_until(condition, SLOW_SECONDS, what)

    def standby_pod(self):
        return next(iter(self.cluster.get(f"{PODS.path(self.namespace)}?labelSelector={LABEL}")["items"]), {})

    def replicas(self, name="one"):
        return self.cluster.get(DEPLOYMENTS.path(self.namespace, name))["spec"]["replicas"]

    def status(self):
        return self.cluster.get(AGENT_DEPLOYMENTS.path(self.namespace, "one")).get("status", {})

    def condition(self, kind):
        found = next((each for each in self.status().get("conditions", ()) if each["type"] == kind), {})
        return found.get("status"), found.get("reason")

    def annotation(self, name):
        return self.standby_pod()["metadata"].get("annotations", {}).get(name)

    def backends(self):
        return json.loads(self.annotation(BACKENDS) or "{}")


@pytest.fixture
def service(cluster, namespace, tmp_path):
    one = Asleep(cluster, namespace, tmp_path)
    try:
        # With passes this far apart, only the path for a wake can be quick.
        with running(tmp_path, cluster.kubeconfig, "-n", namespace, "--tick-seconds", "15"):
            one.until(lambda: one.condition("Sleeping") == one.condition("Ready") == ("True", "Idle"), "sleep")
            assert one.replicas() == 0
            yield one
    finally:
        one.process.kill()


def test_parked_runs_start_their_pods_and_the_standby_learns_the_addresses(service):
    with ThreadPoolExecutor(9) as pool:
        for _ in range(9):
            pool.submit(requests.post, f"{service.url}/run", timeout=SLOW_SECONDS)
        service.until(lambda: len(service.backends().get("ready", ())) == 3, "three pods for nine runs")
    assert (service.replicas(), service.replicas("one-standby")) == (3, 1)
    summaries = [each["summary"] for each in service.status()["records"]]
    assert any("POST /run from python-requests woke the service" in each for each in summaries)


def test_a_list_of_pods_that_the_kubelet_has_missed_is_announced_again(service):
    service.file.write_text(service.until(lambda: service.annotation(BACKENDS), "the empty list"))
    requests.post(f"{service.url}/run", timeout=SLOW_SECONDS)
    service.until(lambda: service.backends().get("ready"), "a ready pod")
    before = service.annotation(TOUCHED)
    service.until(lambda: service.annotation(TOUCHED) != before, "another update of the standby's pod")


def test_a_standby_that_stops_responding_starts_a_pod(service):
    service.process.kill()
    service.until(lambda: service.condition("Sleeping") == ("False", "CannotSleep"), "the condition")
    assert service.replicas() == 1


def test_a_sleeping_service_stays_ready_and_unwritten_without_prometheus(service):
    before = service.status()
    for number in range(3):  # Each change of the standby's pod causes a decision.
        body, name = {"metadata": {"annotations": {BACKENDS: str(number)}}}, service.standby_pod()["metadata"]["name"]
        service.cluster.request("PATCH", PODS.path(service.namespace, name), body, "application/merge-patch+json")
        service.until(lambda: isinstance(service.backends(), dict), "the repaired annotation")
    assert service.status()["conditions"] == before["conditions"]


def test_a_standby_that_is_replaced_during_sleep_outlasts_its_parked_requests(service):
    labels = {"spec": {"template": {"metadata": {"labels": {"version": "2"}}}}}
    path, standby = AGENT_DEPLOYMENTS.path(service.namespace, "one"), DEPLOYMENTS.path(service.namespace, "one-standby")
    service.cluster.request("PATCH", standby, {"spec": {"minReadySeconds": 0}}, MERGE).raise_for_status()
    service.cluster.request("PATCH", path, labels, MERGE).raise_for_status()
    service.until(lambda: "version" in service.cluster.get(standby)["spec"]["template"]["metadata"]["labels"], "labels")
    assert service.cluster.get(standby)["spec"].get("minReadySeconds") == STANDBY_PARK_SECONDS


def test_a_stopped_service_loses_its_standby(service):
    path = AGENT_DEPLOYMENTS.path(service.namespace, "one")
    service.cluster.request("PATCH", path, {"spec": {"replicas": 0}}, "application/merge-patch+json").raise_for_status()
    service.until(lambda: service.replicas("one-standby") == 0, "no standby")
    assert service.replicas() == 0
