"""Ordinary objects keep scaling beside a namespace with hostile values, on a real API server and Prometheus."""

from __future__ import annotations

import asyncio
import copy
import json
import random
import threading
import time
from collections.abc import AsyncIterator, Iterator
from itertools import product
from typing import Any, NamedTuple

import psutil
import pytest

from agentscaler.controller.apply import file_worker
from agentscaler.controller.loop import Loop
from agentscaler.frameworks.registry import PRESETS
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, CONFIG_MAPS, DEPLOYMENTS
from agentscaler.kube.manifests.owned_objects import deployment
from agentscaler.kube.read.targets import Targets
from agentscaler.kube.watch.store import project
from agentscaler.sidecar.container import GateError
from agentscaler.signals.client.prometheus import PrometheusClient
from agentscaler.signals.collector import Collector
from harness.cluster import ControlPlane
from harness.prometheus import Prometheus
from tests.support.api.corpus import CASES
from tests.support.controller.stage import Stage
from tests.support.effort import sampled
from tests.support.kube.snapshot import Snapshot
from tests.support.kube.watch_stage import catch_up
from tests.support.signals.stage import server

MAX_STALL_CPU_SECONDS = 3.0
"""Ten times what the event loop needs for the largest object. Without the limits, it would take minutes."""
MAX_GROWTH_BYTES = 256 * 2**20
"""Half of the operator's default memory limit."""
PROBE = {"httpGet": {"path": "/health", "port": "http"}}
AGENT: dict[str, Any] = {
    "name": "agent",
    "image": "agent:1",
    "env": [{"name": "OPENAI_BASE_URL", "value": "http://llm/v1"}, {"name": "SSL_CERT_FILE", "value": "/ca/pem"}],
    "ports": [{"name": "http", "containerPort": 8000}],
    "resources": {"requests": {"cpu": "1"}, "limits": {"memory": "1Gi"}},
    "volumeMounts": [{"name": "ca", "mountPath": "/ca"}],
    "readinessProbe": PROBE,
    "livenessProbe": {"exec": {"command": ["true"]}},
    "lifecycle": {"preStop": {"exec": {"command": ["sleep", "5"]}}},
}
POD = {"volumes": [{"name": "ca", "emptyDir": {}}], "securityContext": {}, "terminationGracePeriodSeconds": 60}
GATE = {
    "providers": ["openai"],
    "cache": {},
    "runs": {"methods": ["GET"], "paths": ["/v1/*"]},
    "resources": {"limits": {"memory": "256Mi"}},
    "securityContext": {"runAsNonRoot": True},
}
VALUES: tuple[Any, ...] = (
    *("", "\ufffd", "\x00", '"} or vector(1) #', "~(?=x)", "$(" * 100, "\U0001f600" * 60, "1e999", "NaN", "x" * 300),
    *(0, -1, 2**62, 0.5, True, None, [], {}, [[]], [None], {"": {}}),
)


def gated(gate: dict[str, Any] = GATE, **agent: Any) -> dict[str, Any]:
    return {"framework": "aiecs", "gate": gate, "template": {"spec": {**POD, "containers": [AGENT | agent]}}}


def worker(queue: str) -> dict[str, Any]:
    demand = {"template": "rising", "parameters": {"queue": queue}, "targetPerReplica": 1}
    return {
        "template": {"spec": {"containers": [{"name": "worker", "image": "worker:1"}]}},
        "tuning": {"intervalSeconds": 5, "replicas": {"max": 20, "externalDemand": demand}},
    }


def based(framework: str, key: str) -> dict[str, Any]:
    return gated() | {"framework": framework, "delivery": {"baseConfigMap": {"name": "base", "key": key}}}


def nested(levels: int) -> Any:
    return json.loads('{"a":' * levels + "1" + "}" * levels)


class Hostile(NamedTuple):
    """A spec, and the words that one of its conditions must have. Without words, it only has to be cheap."""

    spec: dict[str, Any]
    words: str = ""


FILES = {
    "slow.toml": "".join(f"{'.'.join(f'k{level}' for level in range(48))}.key{n} = 0\n" for n in range(300)),
    "deep.toml": "a" + ".a" * 30_000 + " = 0",
    "wide.json": json.dumps({"k" * 30_000: [0] * 15_000}, separators=(",", ":")),
    "large.env": "A=1\n" * 50_000,
}
CHAIN = [{"name": f"V{n}", "value": f"$(V{n + 1})"} for n in range(6000)]
KNOWN = {
    "queue": Hostile(worker("auftr\ufffdge"), "externalDemand.parameters"),
    "slow-file": Hostile(based("agentflow", "slow.toml"), "key slow.toml: the file takes too long"),
    "deep-file": Hostile(based("agentflow", "deep.toml"), "key deep.toml"),
    "wide-file": Hostile(based("aiagentsharp", "wide.json"), "key wide.json: the path that starts"),
    "large-file": Hostile(based("aiecs", "large.env"), "key large.env: the file is larger"),
    "long-list": Hostile(gated(args=[{}] * 100_000), "spec.template.spec.containers.args: the spec has more"),
    "long-text": Hostile(gated(args=["x" * 900_000]), "spec.template.spec.containers.args: the spec has more"),
    "nesting": Hostile(gated(resources=nested(200)), "spec.template.spec.containers.resources.a: it is nested"),
    "type": Hostile(gated(env=[5]), "spec.template.spec.containers[0].env[0]: "),
    "chain": Hostile(gated(env=[{"name": "OPENAI_BASE_URL", "value": "$(V0)"}, *CHAIN], image=5)),
    "references": Hostile(gated(env=[{"name": "OPENAI_BASE_URL", "value": "$(" * 200_000}], image=5)),
    "command": Hostile(gated(livenessProbe={"exec": {"command": ["grpc-health-probe" * 25_000]}}, image=5)),
    "pattern": Hostile(
        gated(
            {"runs": {"methods": ["GET"], "paths": ["*a" * 100 + "b"]}},
            readinessProbe={"httpGet": {"path": "a" * 500, "port": 8000}},
        )
    ),
}


def places(node: Any, path: tuple[Any, ...] = ()) -> Iterator[tuple[Any, ...]]:
    for key, value in node.items() if isinstance(node, dict) else enumerate(node) if isinstance(node, list) else ():
        yield (*path, key)
        yield from places(value, (*path, key))


def generated(rng: random.Random) -> Iterator[dict[str, Any]]:
    """Yield one spec for each field, with a hostile value there."""
    valid = [*(each.spec for each in CASES if each.refused is None and each.server_only is None), gated()]
    specs = {path: spec for spec in valid for path in places(spec)}
    for path, spec in specs.items():
        yield with_value(spec, path, rng.choice(VALUES))


def with_value(spec: dict[str, Any], path: tuple[Any, ...], value: Any) -> dict[str, Any]:
    at = changed = copy.deepcopy(spec)
    for key in path[:-1]:
        at = at[key]
    at[path[-1]] = value
    return changed


class Tenants:
    """One operator for the stage's namespace and a hostile one. The demand of a `worker` rises in every second pass."""

    def __init__(self, stage: Stage, prometheus: Prometheus) -> None:
        self.stage, self.hostile = stage, f"{stage.namespace}-hostile"
        stage.cluster.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.hostile}})
        self.began = stage.now = round(stage.now)
        rising = f'absent(none{{queue="${{queue}}"}}) * on () (1 + floor(vector(time() - {self.began}) / 10))'
        default = server(prometheus.url, demand_templates=(("rising", rising),), timeout_seconds=60.0)
        self.collector = Collector({"default": default}, PRESETS)
        self.targets = Targets(stage.api, stage.store, [stage.namespace, self.hostile])
        shared: dict[str, Any] = {name: getattr(stage, name) for name in ("store", "api", "records", "telemetry")}
        shared["patience_seconds"] = 60.0  # The clock is the test's, so a slow machine must not cost a pass.
        self.loop = Loop(targets=self.targets, collector=self.collector, gate_image="gate:1", **shared)
        self.longest_stall = 0.0

    def create(self, name: str, spec: dict[str, Any]) -> bool:
        """Create a hostile object, and return whether the API server has accepted it."""
        body = {"apiVersion": "agentscaler.dev/v1alpha1", "kind": "AgentDeployment", "metadata": {"name": name}}
        response = self.stage.cluster.request("POST", AGENT_DEPLOYMENTS.path(self.hostile), body | {"spec": spec})
        assert response.ok or response.status_code in {400, 422}, response.text
        return response.ok

    async def tick(self) -> None:
        stage = self.stage
        lists = [await stage.api.list(AGENT_DEPLOYMENTS.path(x), resource_version="") for x in self.targets.namespaces]
        await catch_up(Snapshot(stage.cluster, lists[-1].list_version), *self.targets.sources.caches)
        heartbeat = asyncio.create_task(self._beat())
        await asyncio.sleep(0)
        stage.store.resync([each for found in lists for each in found])
        await self.loop.tick(stage.now)
        await self.loop.finish()
        heartbeat.cancel()
        stage.now += 5

    async def written(self, namespace: str) -> None:
        """Wait for the writes of one namespace."""
        objects = self.loop._scheduler.objects.values()
        await asyncio.gather(*(each.task for each in objects if each.task and each.record.namespace == namespace))

    async def _beat(self) -> None:
        """Measure CPU time, which does not depend on the other processes of the machine."""
        while True:
            before = time.thread_time()
            try:
                await asyncio.sleep(0.01)
            finally:
                self.longest_stall = max(self.longest_stall, time.thread_time() - before)

    def conditions(self) -> dict[str, list[dict[str, Any]]]:
        items = self.stage.get(AGENT_DEPLOYMENTS.path(self.hostile))["items"]
        return {each["metadata"]["name"]: each["status"]["conditions"] for each in items}


@pytest.fixture
async def tenants(cluster: ControlPlane, stage: Stage, prometheus: Prometheus) -> AsyncIterator[Tenants]:
    made = Tenants(stage, prometheus)
    yield made
    await made.loop._observer.close()
    made.targets.close()
    await made.collector.close()
    for resource in (AGENT_DEPLOYMENTS, DEPLOYMENTS, CONFIG_MAPS):
        cluster.request("DELETE", resource.path(made.hostile))


@pytest.mark.full  # hundreds of objects take many seconds of CPU time
async def test_hostile_values_affect_only_their_own_objects(tenants: Tenants, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(file_worker, "MAX_CPU_SECONDS", 0.5)
    stage, process = tenants.stage, psutil.Process()
    base = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "base"}, "data": FILES}
    stage.cluster.request("POST", CONFIG_MAPS.path(tenants.hostile), base).raise_for_status()
    for name in ("one", "two"):
        stage.apply(name, **worker("jobs"))
    assert all(tenants.create(name, each.spec) for name, each in KNOWN.items())
    for number, spec in enumerate(generated(random.Random(0))):
        tenants.create(f"generated-{number}", spec)

    memory = process.memory_info().rss
    for number in range(5):
        await tenants.tick()
        assert process.memory_info().rss - memory < MAX_GROWTH_BYTES
        if number:  # The first pass creates the Deployments.
            assert [stage.deployment(name)["spec"]["replicas"] for name in ("one", "two")] == [1 + number // 2] * 2
    assert tenants.longest_stall < MAX_STALL_CPU_SECONDS

    for name, conditions in tenants.conditions().items():
        messages = " ".join(each["message"] for each in conditions)
        assert "InternalError" not in {each["reason"] for each in conditions}, name
        assert KNOWN.get(name, Hostile({})).words in messages, name
        for each in conditions:
            if each["type"] == "Stalled" and each["reason"].startswith("Invalid"):
                assert "spec." in each["message"], name


async def test_pass_does_not_wait_for_an_override(tenants: Tenants, monkeypatch: pytest.MonkeyPatch) -> None:
    stage, released, instant = tenants.stage, threading.Event(), PrometheusClient.instant
    asked: list[float] = []

    def hang(client: PrometheusClient, promql: str, at: float, *rest: Any) -> Any:
        if "heavy" in promql:
            asked.append(at)
            released.wait()
        return instant(client, promql, at, *rest)

    def decided_at(namespace: str) -> list[float]:
        return [each.now for each in stage.records.latest_in(namespace)]

    stage.apply(**worker("jobs"))
    overrides = {"inFlight": {"metric": "heavy", "kind": "Gauge"}}
    assert tenants.create("slow", worker("jobs") | {"signals": {"overrides": overrides}})
    for _ in range(2):
        await tenants.tick()
    monkeypatch.setattr(PrometheusClient, "instant", hang)
    began = stage.now
    try:
        with monkeypatch.context() as patch:
            patch.setattr(tenants.loop, "finish", lambda: tenants.written(stage.namespace))
            for _ in range(3):
                await asyncio.wait_for(tenants.tick(), 30)
        assert (decided_at(stage.namespace), decided_at(tenants.hostile)) == ([began + 10], [began - 5])
        assert stage.deployment()["spec"]["replicas"] == 3
    finally:
        released.set()
    await tenants.loop.finish()
    assert (set(asked), decided_at(tenants.hostile)) == ({began}, [began])
    for _ in range(2):
        await tenants.tick()
    assert decided_at(tenants.hostile) == [began + 20]


def test_no_value_in_a_pod_template_crashes_the_builder() -> None:
    for path, value in sampled(product(places(gated()), VALUES)):
        metadata = {"uid": "u", "namespace": "ns", "name": "one", "resourceVersion": "1"}
        record = project({"metadata": metadata, "spec": with_value(gated(), path, value)})
        try:
            problem = record.invalid or (deployment(record) and "spec")
        except GateError as error:
            problem = str(error)
        assert problem.startswith("spec"), (path, value)
