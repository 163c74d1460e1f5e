"""After every change of `spec.template`, the live Deployment equals a newly created one."""

from __future__ import annotations

import json
from collections.abc import Iterator
from copy import deepcopy
from types import SimpleNamespace
from typing import Any, cast

import pytest

from agentscaler.api.crd import API_VERSION, KIND
from agentscaler.controller.apply.deployment_writer import DeploymentWriter
from agentscaler.controller.status.facts import Delivered, DeliveryState, Inputs
from agentscaler.controller.write_progress import WriteProgress
from agentscaler.core.model.state import ControllerState
from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, DEPLOYMENTS
from agentscaler.kube.manifests.owned_objects import NAME_LABEL, deployment
from agentscaler.kube.read.workload_parser import deployment_of
from agentscaler.kube.watch.store import AgentDeploymentRecord
from agentscaler.sidecar.args import NO_ARGS
from harness.cluster import ControlPlane
from tests.support.controller.stage import TEMPLATE, Stage
from tests.support.effort import sampled, scaled

TERM = {"key": "a", "operator": "In", "values": ["b"]}
FULL_TEMPLATE: dict[str, Any] = {
    "metadata": {"labels": {"team": "x"}, "annotations": {"note": "y"}},
    "spec": {
        "serviceAccountName": "admin-bot",
        "automountServiceAccountToken": False,
        "hostNetwork": True,
        "hostPID": True,
        "shareProcessNamespace": False,
        "dnsPolicy": "None",
        "dnsConfig": {"nameservers": ["10.0.0.10"], "options": [{"name": "ndots", "value": "2"}]},
        "terminationGracePeriodSeconds": 90,
        "enableServiceLinks": False,
        "schedulerName": "other",
        "priorityClassName": "high",
        "runtimeClassName": "gvisor",
        "hostname": "h",
        "subdomain": "s",
        "setHostnameAsFQDN": True,
        "preemptionPolicy": "Never",
        "nodeSelector": {"disk": "ssd"},
        "securityContext": {"runAsUser": 1000, "fsGroup": 2000, "sysctls": [{"name": "a.b", "value": "1"}]},
        "imagePullSecrets": [{"name": "registry"}],
        "hostAliases": [{"ip": "10.0.0.1", "hostnames": ["a"]}],
        "readinessGates": [{"conditionType": "example.com/ready"}],
        "tolerations": [{"key": "gpu", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 5}],
        "topologySpreadConstraints": [
            {"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule", "labelSelector": {}}
        ],
        "affinity": {
            "nodeAffinity": {
                "requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [{"matchExpressions": [TERM]}]}
            },
            "podAntiAffinity": {
                "preferredDuringSchedulingIgnoredDuringExecution": [
                    {"weight": 1, "podAffinityTerm": {"topologyKey": "zone", "labelSelector": {}}}
                ]
            },
        },
        "volumes": [
            {"name": "settings", "configMap": {"name": "c", "items": [{"key": "a", "path": "b"}], "defaultMode": 256}},
            {"name": "secret", "secret": {"secretName": "s"}},
            {"name": "scratch", "emptyDir": {"medium": "Memory", "sizeLimit": "1Gi"}},
            {"name": "host", "hostPath": {"path": "/x"}},
            {
                "name": "token",
                "projected": {"sources": [{"serviceAccountToken": {"path": "t"}}, {"secret": {"name": "s"}}]},
            },
            {"name": "labels", "downwardAPI": {"items": [{"path": "l", "fieldRef": {"fieldPath": "metadata.labels"}}]}},
        ],
        "initContainers": [{"name": "proxy", "image": "proxy:1", "restartPolicy": "Always", "command": ["run"]}],
        "containers": [
            {
                "name": "agent",
                "image": "agent:1",
                "imagePullPolicy": "Always",
                "command": ["a"],
                "args": ["b"],
                "workingDir": "/w",
                "stdin": True,
                "tty": True,
                "terminationMessagePath": "/t",
                "terminationMessagePolicy": "FallbackToLogsOnError",
                "ports": [{"name": "http", "containerPort": 8080}, {"containerPort": 53, "protocol": "UDP"}],
                "env": [
                    {"name": "A", "value": "1"},
                    {"name": "FIELD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
                    {"name": "LIMIT", "valueFrom": {"resourceFieldRef": {"resource": "limits.memory"}}},
                    {"name": "SECRET", "valueFrom": {"secretKeyRef": {"name": "s", "key": "k", "optional": True}}},
                ],
                "envFrom": [{"configMapRef": {"name": "c"}, "prefix": "P_"}],
                "resources": {"limits": {"memory": "1Gi", "cpu": "1000m"}, "requests": {"cpu": "10m"}},
                "volumeMounts": [{"name": "scratch", "mountPath": "/tmp"}, {"name": "host", "mountPath": "/x"}],
                "livenessProbe": {"httpGet": {"path": "/l", "port": 8080, "scheme": "HTTPS"}, "periodSeconds": 7},
                "readinessProbe": {"tcpSocket": {"port": "http"}, "failureThreshold": 9},
                "startupProbe": {"grpc": {"port": 8080}, "timeoutSeconds": 4},
                "lifecycle": {"preStop": {"sleep": {"seconds": 5}}, "postStart": {"exec": {"command": ["x"]}}},
                "securityContext": {"readOnlyRootFilesystem": True, "capabilities": {"drop": ["ALL"]}},
            },
            {"name": "sidecar", "image": "side:1", "env": [{"name": "B", "value": "2"}]},
        ],
    },
}
SWAPS: tuple[tuple[tuple[str | int, ...], Any], ...] = (
    (("spec", "containers", 0, "livenessProbe"), {"tcpSocket": {"port": 8080}}),
    (("spec", "containers", 0, "lifecycle", "preStop"), {"httpGet": {"port": 8080}}),
    (("spec", "containers", 0, "env", 0), {"name": "A", "valueFrom": {"fieldRef": {"fieldPath": "metadata.uid"}}}),
    (("spec", "containers", 0, "env", 1), {"name": "FIELD", "value": "plain"}),
    (("spec", "volumes", 0), {"name": "settings", "emptyDir": {}}),
    (("spec", "volumes", 2), {"name": "scratch", "configMap": {"name": "c"}}),
    (("spec", "initContainers", 0), {"name": "proxy", "image": "proxy:1"}),
)
"""Replacements by another variant of the same field, such as a TCP probe for an HTTP probe."""

Place = tuple[str | int, ...]


def places(value: Any, here: Place = ()) -> Iterator[Place]:
    """Yield the path of every field that can be removed from a template. The CRD requires the others."""
    for key, inner in value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else ():
        if (*here, key) not in {("spec",), ("spec", "containers")} and key != "name":
            yield (*here, key)
        yield from places(inner, (*here, key))


def changed(place: Place, value: Any = None) -> dict[str, Any]:
    """Return the full template with one field replaced, or removed if the value is None."""
    template = deepcopy(FULL_TEMPLATE)
    holder: Any = template
    for key in place[:-1]:
        holder = holder[key]
    if value is None:
        del holder[place[-1]]
    else:
        holder[place[-1]] = value
    return template


class Bench:
    """A Deployment without pods whose template is changed repeatedly."""

    def __init__(self, cluster: ControlPlane, api: KubeApi, namespace: str, owner: str) -> None:
        self.cluster = cluster
        self.owner = owner
        self.namespace = namespace
        self.path = DEPLOYMENTS.path(namespace, "one")
        self.deployment_writer = DeploymentWriter(api)
        self.progress = WriteProgress().template
        self.now = 0.0

    async def put(self, template: dict[str, Any]) -> str:
        """Write the template as the operator does. Return the error message, or "" on success."""
        self.now += 100
        response = self.cluster.request("GET", self.path)
        facts = deployment_of(response.json()) if response.ok else None
        live = SimpleNamespace(workload=facts, preserving_services=())
        plain = {"gate": None, "gate_args": NO_ARGS, "is_rolled_back": False, "unstated_urls": ()}
        plain["previous_state"] = ControllerState()
        inputs = SimpleNamespace(record=self.record(template), now=self.now, live=live, **plain)
        delivered = Delivered(DeliveryState.REPORTED)
        built = await self.deployment_writer.ensure(cast("Inputs", inputs), delivered, 0, self.progress)
        return built.problem.message if built.problem is not None else ""

    def fresh(self, template: dict[str, Any]) -> Any:
        """Return the template of a new Deployment after server defaulting, or the error message if it is rejected."""
        body = deployment(self.record(template))
        body["metadata"]["name"] = "fresh"
        response = self.cluster.request(
            "POST", DEPLOYMENTS.path(self.namespace), body, params={"dryRun": "All", "fieldValidation": "Strict"}
        )
        return response.json()["spec"]["template"] if response.ok else response.json()["message"]

    def live(self) -> Any:
        return self.cluster.get(self.path)["spec"]["template"]

    def record(self, template: dict[str, Any]) -> AgentDeploymentRecord:
        return AgentDeploymentRecord(
            self.owner, self.namespace, "one", 1, "1", 0.0, None, "", {"template": template, "container": "agent"}
        )


@pytest.fixture
def bench(cluster: ControlPlane, api: KubeApi, namespace: str) -> Bench:
    metadata = {"name": "one", "namespace": namespace}
    owner = {"apiVersion": API_VERSION, "kind": KIND, "metadata": metadata, "spec": {"template": TEMPLATE}}
    cluster.apply(owner)
    found = cluster.get(AGENT_DEPLOYMENTS.path(namespace, "one"))
    return Bench(cluster, api, namespace, found["metadata"]["uid"])


@pytest.mark.full
async def test_removed_template_fields_leave_nothing_behind(bench: Bench) -> None:
    assert await bench.put(FULL_TEMPLATE) == ""
    tried, different = 0, {}
    for place, value in [*((place, None) for place in sampled(places(FULL_TEMPLATE))), *SWAPS]:
        template = changed(place, value)
        expected = bench.fresh(template)
        if isinstance(expected, str):
            continue  # the Deployment is invalid without this field
        tried += 1
        assert await bench.put(FULL_TEMPLATE) == ""
        refused = await bench.put(template)
        if refused or bench.live() != expected:
            different[place] = refused or "left behind"
    assert different == {}
    assert tried > min(scaled(100), 100)


async def test_removing_the_service_account_restores_the_default(stage: Stage) -> None:
    stage.apply(template={"spec": {**TEMPLATE["spec"], "serviceAccountName": "admin-bot"}})
    await stage.settle()
    stage.apply()
    await stage.tick(2)
    pod = stage.deployment()["spec"]["template"]["spec"]
    assert not {"serviceAccount", "serviceAccountName"} & pod.keys()


async def test_template_with_duplicate_keys_is_accepted_as_in_a_deployment(stage: Stage) -> None:
    ports = [{"name": name, "containerPort": 8080, "protocol": "TCP"} for name in ("http", "metrics")]
    env = [{"name": "LOG_LEVEL", "value": value} for value in ("info", "debug")]
    agent = TEMPLATE["spec"]["containers"][0]
    stage.apply(template={"spec": {"containers": [{**agent, "ports": ports, "env": env}]}})
    await stage.settle()

    def container() -> dict[str, Any]:
        return cast("dict[str, Any]", stage.deployment()["spec"]["template"]["spec"]["containers"][0])

    assert (container()["ports"], container()["env"]) == (ports, env)
    stage.cluster.kubectl("set", "env", "deployment/one", "-n", stage.namespace, "THEIRS=1")
    stage.apply(template={"spec": {"containers": [{**agent, "image": "agent:2", "ports": ports, "env": env[1:]}]}})
    await stage.until(lambda: container()["image"] == "agent:2", "the new template")
    assert container()["ports"] == ports
    assert {each["name"]: each["value"] for each in container()["env"]} == {"LOG_LEVEL": "debug", "THEIRS": "1"}
    await stage.settle()


async def test_incompatible_foreign_change_is_dropped(stage: Stage) -> None:
    agent = TEMPLATE["spec"]["containers"][0]
    stage.apply(template={"spec": {"containers": [{**agent, "env": [{"name": "A", "value": "1"}]}]}})
    await stage.settle()
    patch = {"name": "A", "value": None, "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}
    stage.cluster.request(
        "PATCH",
        DEPLOYMENTS.path(stage.namespace, "one"),
        {"spec": {"template": {"spec": {"containers": [{"name": "agent", "env": [patch]}]}}}},
        "application/strategic-merge-patch+json",
    ).raise_for_status()
    stage.now += 60
    await stage.settle()
    assert stage.deployment()["spec"]["template"]["spec"]["containers"][0]["env"] == [{"name": "A", "value": "1"}]


async def test_event_is_emitted_only_for_an_actual_restore(stage: Stage) -> None:
    stage.apply()
    await stage.settle()
    stage.cluster.kubectl("rollout", "restart", "deployment/one", "-n", stage.namespace)
    stage.cluster.kubectl("set", "env", "deployment/one", "-n", stage.namespace, "THEIRS=1")
    stage.now += 60
    await stage.tick(2)
    await stage.until_rolled_out()
    await stage.settle()
    template = json.dumps(stage.deployment()["spec"]["template"])
    assert "restartedAt" in template
    assert "THEIRS" in template
    assert [note for reason, note in stage.events() if reason == "Restored"] == []


async def test_deployment_from_the_first_release_is_repaired_with_its_next_change(stage: Stage) -> None:
    """That release used server-side apply, which left the API server's defaults behind."""
    old = {"spec": {**TEMPLATE["spec"], "serviceAccountName": "admin-bot"}}
    stage.apply(template=old)
    await stage.tick()
    (record,) = stage.store.snapshot()
    stage.cluster.request("DELETE", DEPLOYMENTS.path(stage.namespace, "one")).raise_for_status()
    body = deployment(record, replicas=1)
    stage.cluster.request(
        "PATCH",
        DEPLOYMENTS.path(stage.namespace, "one"),
        body,
        "application/apply-patch+yaml",
        {"fieldManager": "agentscaler"},
    ).raise_for_status()
    stage.start()
    await stage.settle()
    assert stage.deployment()["metadata"]["generation"] == 1, "an operator upgrade causes no rollout"
    stage.apply()
    await stage.tick(2)
    made = stage.deployment()
    assert not {"serviceAccount", "serviceAccountName"} & made["spec"]["template"]["spec"].keys()
    assert made["spec"]["template"]["metadata"]["labels"] == {NAME_LABEL: "one"}


async def test_template_that_fails_again_emits_its_warning_again(stage: Stage) -> None:
    bad = {"spec": {"containers": [{"name": "agent", "image": "agent:1", "imagePullPolicy": "Nope"}]}}
    for template in (bad, TEMPLATE, bad):
        stage.apply(template=template)
        await stage.tick(3)
    assert [reason for reason, _ in stage.events()].count("InvalidTemplate") == 2
