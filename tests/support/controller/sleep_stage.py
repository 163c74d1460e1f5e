"""A service that sleeps, under the real reconcile loop and the real controllers. The gates are a model."""

from __future__ import annotations

import json
from contextlib import contextmanager
from copy import deepcopy
from unittest.mock import patch

from agentscaler.api.spec import parse_spec
from agentscaler.controller.sleep.gate_client import Poll
from agentscaler.core.model.observation import SignalName
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, DEPLOYMENTS, PODS
from agentscaler.kube.manifests.owned_objects import ASLEEP, deployment
from agentscaler.kube.manifests.standby import BACKENDS, LABEL
from agentscaler.kube.watch.store import project
from agentscaler_gate.standby_messages import Report
from harness.administrator import is_true
from harness.kubelet_status import STARTUP_ANNOTATION
from tests.support.controller.stage import RATES, Stage

CONTAINER = {"name": "agent", "image": "agent:1", "ports": [{"name": "http", "containerPort": 8000}]}
TEMPLATE = {"metadata": {"labels": {"app": "bot"}}, "spec": {"containers": [CONTAINER]}}
IDLE_SECONDS, PARK_SECONDS = 10, 3600
"""Requests stay parked for so long that a pod is overdue only when a test says so."""


def version(image, *, is_broken=False):
    """Return a change of the pod template. The pods of a broken one never become ready."""
    annotations = {STARTUP_ANNOTATION: "1000000" if is_broken else "0"}
    return {"metadata": {"annotations": annotations}, "spec": {"containers": [CONTAINER | {"image": image}]}}


class Gates:
    """Replaces the operator's client for the admin ports."""

    def __init__(self):
        self.request, self.runs, self.idle = "", 1, 0.0
        self.dismissed = set()

    def follow(self, _uid, addresses):
        return {each: Poll(Report(self.request, self.runs if self.request else 0)) for each in addresses}

    async def idle_seconds(self, _addresses):
        return self.idle

    async def dismiss(self, _address, pod_uid):
        self.dismissed.add(pod_uid)

    async def close(self):
        pass


class Sleeper:
    """The AgentDeployment `one`, and its Service."""

    def __init__(self, stage: Stage, *, adopted=False, least=0, template=TEMPLATE):
        self.stage, self.gates, self._most_pods = stage, Gates(), None
        self.path = AGENT_DEPLOYMENTS.path(stage.namespace, "one")
        self.deployment_path = DEPLOYMENTS.path(stage.namespace, "one")
        self.spec = {
            "gate": {"sleep": {"idleSeconds": IDLE_SECONDS, "maxHoldSeconds": PARK_SECONDS}} if least == 0 else {},
            "signals": {"windowSeconds": 60},
            "tuning": {"intervalSeconds": 5, "replicas": {"min": least, "max": 3}, "workers": {"mode": "Off"}},
        }
        stage.agents.values |= dict.fromkeys((SignalName.IN_FLIGHT, SignalName.IN_FLIGHT_MAX, *RATES), 0.0)
        self.set_idle(0.0)
        self.create("v1", "Service", "bot", {"selector": {"app": "bot"}, "ports": [{"port": 80, "targetPort": "http"}]})
        if adopted:
            stage.cluster.apply(self._foreign_deployment(template))
        self.spec |= {"scaleTargetRef": {"name": "one"}} if adopted else {"template": template}
        stage.apply(**self.spec)
        self.restart()

    def _foreign_deployment(self, template):
        metadata = {"name": "one", "namespace": self.stage.namespace}
        body = {"metadata": metadata | {"uid": "u", "resourceVersion": "1"}, "spec": self.spec | {"template": template}}
        made = deepcopy(deployment(project(body), gate_image="gate:1")["spec"]["template"])
        spec = {"selector": {"matchLabels": {"app": "bot"}}, "template": made | {"metadata": template["metadata"]}}
        return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec}

    def create(self, api_version, kind, name, spec):
        metadata = {"name": name, "namespace": self.stage.namespace}
        self.stage.cluster.apply({"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec})

    def limit_pods(self, most):
        """Set a quota. The harness has no quota controller, so `until` counts the pods."""
        self._most_pods = most
        self.create("v1", "ResourceQuota", "team", {"hard": {"pods": str(most)}})
        self.count_pods()

    def count_pods(self):
        if self._most_pods is not None:
            used = len(self.stage.get(PODS.path(self.stage.namespace))["items"])
            status = {"hard": {"pods": str(self._most_pods)}, "used": {"pods": str(used)}}
            self.stage.merge(
                f"/api/v1/namespaces/{self.stage.namespace}/resourcequotas/team/status", {"status": status}
            )

    def restart(self):
        """Start a new operator. Only the test's passes reconcile, because the others would use the real clock."""
        self.stage.start()
        self.stage.loop._observer.sleep._gate_client = self.gates
        self.stage.loop._start_urgent = lambda _uid: None

    def set_idle(self, seconds):
        self.gates.idle = self.stage.agents.values[SignalName.IDLE_TIME] = seconds

    async def until(self, condition, what):
        return await self.stage.until(lambda: self.stage.report() or self.count_pods() or condition(), what)

    async def idle(self):
        """Leave the service unused, and let a metrics window pass."""
        await self.until(lambda: self.stage.status().get("readyReplicas"), "a ready pod")
        self.gates.request = ""
        self.set_idle(400.0)
        for _ in range(3):
            await self.stage.tick()
            self.stage.now += 25

    async def sleep(self):
        """Wait for sleep. A pod that starts afterwards counts as used."""
        await self.idle()
        await self.until(lambda: self.is_asleep() and not self.stage.deployment()["status"].get("replicas"), "sleep")
        self.set_idle(0.0)
        return self

    def is_asleep(self):
        return self.condition("Sleeping") == ("True", "Idle") and not self.replicas()

    def condition(self, kind):
        found = self.stage.condition(kind)
        return found.get("status"), found.get("reason")

    def replicas(self, name="one"):
        return self.stage.deployment(name)["spec"]["replicas"]

    def label(self):
        return self.stage.deployment()["metadata"].get("labels", {}).get(ASLEEP)

    def pods(self, *, standby=False):
        return self.stage.pods(LABEL if standby else f"!{LABEL}")

    def serving(self):
        """Return the images of the ready pods."""
        return [pod["spec"]["containers"][0]["image"] for pod in self.pods() if is_true(pod, "Ready")]

    def backends(self):
        pods = self.pods(standby=True)
        return json.loads(pods[0]["metadata"].get("annotations", {}).get(BACKENDS, "{}")) if pods else {}

    def change(self, **spec):
        self.stage.merge(self.path, {"spec": spec})

    @contextmanager
    def unknown_field(self):
        """Give the spec a field that only a newer CRD knows."""

        def parse(spec):
            return parse_spec(spec | {"newer": 1} if spec.get("paused") is False else spec)

        with patch("agentscaler.kube.watch.store.parse_spec", parse):
            self.change(paused=False)
            yield
            self.change(paused=None)

    def delete_pod(self, pod):
        self.stage.cluster.request("DELETE", PODS.path(self.stage.namespace, pod["metadata"]["name"]))
