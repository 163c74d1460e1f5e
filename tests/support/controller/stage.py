"""Test setup with the real API server and the real reconcile loop. The test supplies the agents' metrics."""

from __future__ import annotations

import asyncio
import json
import time
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import Path
from typing import Any, cast

import pytest

from agentscaler.catalog.inventory import Inventory, Selection
from agentscaler.controller.loop import Loop
from agentscaler.core.model.observation import Health, Observation, Signal, SignalName
from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.connection import load_configuration
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, CONFIG_MAPS, DEPLOYMENTS, PODS, Resource
from agentscaler.kube.read.targets import Targets
from agentscaler.kube.watch.store import Store
from agentscaler.signals.collector import Collector
from agentscaler.signals.evaluation.silence import Silence
from agentscaler.signals.query.request import SignalRequest
from agentscaler.stored.decision_records import Records
from agentscaler.telemetry.metrics import Telemetry
from harness.cluster import ControlPlane
from harness.process import BACKOFF_FACTOR, MAX_POLL_SECONDS, POLL_SECONDS, WAIT_TIMEOUT_SECONDS
from tests.support.kube.controllers import pending_work
from tests.support.kube.snapshot import Snapshot
from tests.support.kube.watch_stage import catch_up

EVENTS = Resource("", "v1", "events")
MEBIBYTE = 2**20
MAX_PASSES = 360
"""Half an hour on the stage's clock. Without a gauge or a recent run, a scale-in waits for 960 s."""
READS = {"get", "list", "watch"}
RATES = (
    SignalName.REQUEST_RATE_60,
    SignalName.REQUEST_RATE_120,
    SignalName.REQUEST_RATE_300,
    SignalName.REQUEST_RATE_600,
)
AT_LEAST_TWO = {"replicas": {"min": 2, "max": 20}}
TEMPLATE: dict[str, Any] = {
    "spec": {"containers": [{"name": "agent", "image": "agent:1", "resources": {"limits": {"memory": "1Gi"}}}]}
}


class Agents:
    """A fake collector that returns the values that the test sets."""

    def __init__(self) -> None:
        self.values: dict[SignalName, float | Health] = {
            SignalName.IN_FLIGHT: 1.0,
            SignalName.IN_FLIGHT_MAX: 1.0,
            SignalName.QUEUE_DEPTH: 0.0,
            SignalName.REQUEST_RATE_60: 1.0,
            SignalName.REQUEST_RATE_120: 1.0,
            SignalName.REQUEST_RATE_300: 1.0,
            SignalName.REQUEST_RATE_600: 1.0,
            SignalName.SERVICE_TIME: 1.0,
            SignalName.WORKER_LIMIT: 4.0,
            SignalName.ERROR_RATIO: 0.0,
            SignalName.MEMORY_MAX_BYTES: 200.0 * MEBIBYTE,
            SignalName.MEMORY_MEAN_BYTES: 200.0 * MEBIBYTE,
            SignalName.CACHE_BYTES: 10.0 * MEBIBYTE,
            SignalName.TARGETS: 1.0,
            SignalName.TARGETS_UP: 1.0,
            SignalName.UPSTREAM_CALL_RATE: 1.0,
            SignalName.UPSTREAM_5XX_RATE: 0.0,
            SignalName.UPSTREAM_TIMEOUT_RATE: 0.0,
            SignalName.UPSTREAM_429_RATE: 0.0,
        }
        self.in_flight: dict[str, float] = {}
        self.oldest: dict[str, float] = {}
        self.names: frozenset[str] = frozenset()
        self.names_asked = 0
        self.containers: list[str] = []
        """The container whose memory the loop requested, for each pass."""
        self.queries = 0
        self.failures = 0

    async def collect(self, requests: Sequence[SignalRequest], now: float, *_: Any) -> dict[str, Observation]:
        def signal(value: float | Health) -> Signal:
            return Signal(None, value) if isinstance(value, Health) else Signal(value, Health.FRESH, now - 1)

        self.containers += [request.container for request in requests]
        seen = Observation(now, {name: signal(value) for name, value in self.values.items()})
        return {request.uid: seen for request in requests}

    async def arrivals(self, uids: Collection[str], _: float, on_rate: Callable[[str, float], None]) -> None:
        rate = self.values[SignalName.ARRIVAL_RATE]
        assert not isinstance(rate, Health)
        for uid in uids:
            on_rate(uid, rate)

    async def history(
        self, requests: Sequence[SignalRequest], now: float, **_: Any
    ) -> dict[str, tuple[Observation, ...]]:
        return {request.uid: () for request in requests if now}

    async def agent_names(self, *_: Any) -> frozenset[str]:
        self.names_asked += 1
        return self.names

    async def inventory(self, *_: Any) -> Inventory:
        return Inventory()

    async def selections(self, *_: Any) -> dict[str, Selection]:
        return {}

    async def silence(self, *_: Any) -> Silence:
        return Silence()

    async def has_ended_idle(self, *_: Any) -> bool:
        return False

    async def pods_in_flight(self, *_: Any) -> Mapping[str, float]:
        return dict(self.in_flight)

    async def release_runs(self, *_: Any) -> None:
        """Return None, which makes the values count as those of the release's own pods."""

    async def oldest_runs(self, *_: Any) -> Mapping[str, float]:
        return dict(self.oldest)


class Stage:
    """One namespace under the operator. Each pass advances its clock by 5 s, regardless of real time.

    A pass starts only when the cluster has finished its reaction to all earlier writes.
    """

    def __init__(self, cluster: ControlPlane, namespace: str) -> None:
        self.cluster = cluster
        self.namespace = namespace
        self.agents = Agents()
        self.now = time.time()
        self._snapshot = Snapshot(cluster)
        self.apis: list[KubeApi] = []
        self.readers: list[Targets] = []
        self.start()

    def start(
        self, kubeconfig: Path | None = None, gate_image: str = "gate:1", operator_name: str = "agentscaler"
    ) -> None:
        """Start a new operator. It uses the administrator's kubeconfig by default."""
        self.api = KubeApi(load_configuration(str(kubeconfig or self.cluster.kubeconfig)))
        self.apis.append(self.api)
        self.store = Store()
        for reader in self.readers:
            reader.close()
        self.targets = Targets(self.api, self.store, [self.namespace])
        self.readers = [self.targets]
        self.telemetry = Telemetry()
        self.records = Records()
        self.loop = Loop(
            store=self.store,
            targets=self.targets,
            collector=cast("Collector", self.agents),
            api=self.api,
            records=self.records,
            telemetry=self.telemetry,
            gate_image=gate_image,
            patience_seconds=WAIT_TIMEOUT_SECONDS,
            operator_name=operator_name,
        )

    def close(self) -> None:
        self.targets.close()
        for api in self.apis:
            api.close()

    async def tick(self, times: int = 1) -> None:
        for _ in range(times):
            # Replaces kopf. The list is consistent, so it includes all earlier writes.
            objects = await self.api.list(AGENT_DEPLOYMENTS.path(self.namespace), resource_version="")
            await self.wait_for_cluster(objects.list_version)
            await catch_up(self._snapshot, *self.targets.sources.caches)
            self.store.resync(objects)
            await self.run_pass()

    async def run_pass(self) -> None:
        """Run one pass on what the operator knows now. Unlike `tick`, this does not update its store."""
        await self.loop.tick(self.now)
        await self.loop.finish()
        self.now += 5

    async def until(self, condition: Callable[[], Any], what: str) -> Any:
        """Run passes until the condition holds, and return its value."""
        for _ in range(MAX_PASSES):
            await self.wait_for_cluster()
            if found := condition():
                return found
            await self._advance()
        pytest.fail(f"never saw {what} in {MAX_PASSES} passes; status is {json.dumps(self.status(), indent=1)}")

    async def _advance(self) -> None:
        """Take one step of `until`."""
        await self.tick()

    async def wait_for_cluster(self, revision: str = "") -> None:
        """Wait until the controllers, the scheduler and the kubelet have no work left. The clock stands still.

        Args:
            revision: The current revision of the cluster, if the caller knows it.
        """
        deadline = time.monotonic() + WAIT_TIMEOUT_SECONDS
        pause_seconds = POLL_SECONDS
        self._snapshot = self._snapshot.moved_to(revision)
        while work := next(pending_work(self._snapshot, self.namespace), None):
            assert time.monotonic() < deadline, f"the control plane never finished its work on {work}"
            await asyncio.sleep(pause_seconds)
            pause_seconds = min(BACKOFF_FACTOR * pause_seconds, MAX_POLL_SECONDS)
            self._snapshot = self._snapshot.moved_to()

    def apply(self, name: str = "one", **spec: Any) -> None:
        self.cluster.apply(
            {
                "apiVersion": "agentscaler.dev/v1alpha1",
                "kind": "AgentDeployment",
                "metadata": {"name": name, "namespace": self.namespace},
                "spec": {"template": TEMPLATE} | spec if "scaleTargetRef" not in spec else spec,
            }
        )

    def foreign_deployment(self, name: str, replicas: int = 2, **pod: Any) -> None:
        self.cluster.apply(
            {
                "apiVersion": "apps/v1",
                "kind": "Deployment",
                "metadata": {"name": name, "namespace": self.namespace},
                "spec": {
                    "replicas": replicas,
                    "selector": {"matchLabels": {"app": name}},
                    "template": {"metadata": {"labels": {"app": name}}, "spec": {**TEMPLATE["spec"], **pod}},
                },
            }
        )

    async def settle(self, name: str = "one") -> None:
        """Run passes until the object is Ready, is not Reconciling, a decision has seen that, and a pass is quiet.

        Most passes make no decision, and the first decision on the ready pods can write the status.
        """
        written: Counter[tuple[str, str]] | None = None
        since = self.now

        def is_quiet() -> bool:
            nonlocal written, since
            before, written = written, self.writes()
            if not self.is_settled(name) or before is None:
                since = self.now
                return False
            states = (each.state for each in self.loop._scheduler.objects.values() if each.record.name == name)
            return written == before and any(state is not None and state.decided_at >= since for state in states)

        await self.until(is_quiet, f"{name} Ready and not Reconciling")

    def is_settled(self, name: str = "one") -> bool:
        self.report(name)
        found = self.object(name)
        status = found.get("status") or {}
        held = {each["type"]: each["status"] for each in status.get("conditions", ())}
        wanted = {"Ready": "True", "Reconciling": "False", "Stalled": "False"}
        is_seen = status.get("observedGeneration") == found["metadata"]["generation"]
        return is_seen and wanted.items() <= held.items()

    async def until_rolled_out(self, name: str = "one") -> None:
        """Run passes until the Deployment has the desired number of updated, ready pods."""

        def is_done() -> bool:
            made = self.deployment(name)
            wanted, status = made["spec"]["replicas"], made["status"]
            counts = [status.get(key, 0) for key in ("replicas", "updatedReplicas", "readyReplicas")]
            return counts == [wanted] * 3 and status.get("observedGeneration") == made["metadata"]["generation"]

        await self.until(is_done, f"the end of the rollout of {name}")

    def report(self, name: str = "one") -> None:
        """Make the pods report the generation in their ConfigMap as applied."""
        found = self.find(CONFIG_MAPS.path(self.namespace, f"{name}-settings"))
        if found is not None:
            generation = json.loads(found["data"]["tuning.json"])["generation"]
            self.agents.values[SignalName.APPLIED_GENERATION] = float(generation)

    def find(self, path: str) -> dict[str, Any] | None:
        response = self.cluster.request("GET", path)
        if response.status_code == 404:
            return None
        response.raise_for_status()
        return cast("dict[str, Any]", response.json())

    def get(self, path: str) -> dict[str, Any]:
        found = self.find(path)
        assert found is not None, path
        return found

    def object(self, name: str = "one") -> dict[str, Any]:
        return self.get(AGENT_DEPLOYMENTS.path(self.namespace, name))

    def status(self, name: str = "one") -> dict[str, Any]:
        return cast("dict[str, Any]", self.object(name).get("status") or {})

    def conditions(self, name: str = "one") -> dict[str, str]:
        return {each["type"]: each["status"] for each in self.status(name).get("conditions", ())}

    def condition(self, kind: str, name: str = "one") -> dict[str, Any]:
        return next((each for each in self.status(name).get("conditions", ()) if each["type"] == kind), {})

    def deployment(self, name: str = "one") -> dict[str, Any]:
        return self.get(DEPLOYMENTS.path(self.namespace, name))

    def config_map(self, name: str = "one") -> dict[str, Any]:
        return self.get(CONFIG_MAPS.path(self.namespace, f"{name}-settings"))

    def tuning(self, name: str = "one") -> dict[str, Any]:
        return cast("dict[str, Any]", json.loads(self.config_map(name)["data"]["tuning.json"]))

    def pods(self, selector: str = "agentscaler.dev/name=one") -> list[dict[str, Any]]:
        response = self.cluster.request("GET", PODS.path(self.namespace), params={"labelSelector": selector})
        response.raise_for_status()
        return [pod for pod in response.json()["items"] if "deletionTimestamp" not in pod["metadata"]]

    def events(self) -> list[tuple[str, str]]:
        items = self.get(EVENTS.path(self.namespace))["items"]
        ours = [each for each in items if each.get("reportingComponent", "").startswith("agentscaler")]
        return [(each["reason"], each["message"]) for each in ours]

    def writes(self) -> Counter[tuple[str, str]]:
        """Count the operator's write requests by verb and resource."""
        return Counter({key: count for key, count in self.api.requests.items() if key[0] not in READS})

    def merge(self, path: str, body: dict[str, Any], manager: str = "someone") -> None:
        self.cluster.request(
            "PATCH", path, body, content_type="application/merge-patch+json", params={"fieldManager": manager}
        ).raise_for_status()
