"""A namespace in which a test creates the objects that `Targets` reads."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Any

from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, CONFIG_MAPS, DEPLOYMENTS
from agentscaler.kube.manifests.owned_objects import MANAGER, config_map, deployment, owner_of
from agentscaler.kube.read.live_state import LiveState
from agentscaler.kube.read.targets import Targets
from agentscaler.kube.watch.store import AgentDeploymentRecord, Store
from harness.cluster import ControlPlane
from harness.process import WAIT_TIMEOUT_SECONDS, wait_until
from tests.support.kube.snapshot import Snapshot
from tests.support.kube.watch_stage import catch_up

TEMPLATE = {
    "spec": {
        "containers": [
            {"name": "agent", "image": "agent:1", "resources": {"limits": {"memory": "256Mi", "cpu": "500m"}}}
        ]
    }
}


class World:
    """One namespace, with its AgentDeployments and their live state."""

    def __init__(self, cluster: ControlPlane, api: KubeApi, namespace: str) -> None:
        self.cluster = cluster
        self.api = api
        self.namespace = namespace
        self.store = Store()
        self.targets = Targets(api, self.store, [namespace])

    def restart(self, api: KubeApi | None = None) -> None:
        """Read the live state with empty caches, and through another client if one is given."""
        self.targets.close()
        self.targets = Targets(api or self.api, self.store, [self.namespace])

    def agent(self, name: str, **spec: Any) -> None:
        self.cluster.apply(
            {
                "apiVersion": "agentscaler.dev/v1alpha1",
                "kind": "AgentDeployment",
                "metadata": {"name": name, "namespace": self.namespace},
                "spec": spec or {"template": TEMPLATE},
            }
        )

    def deployment(self, name: str, template: dict[str, Any] | None = None, replicas: int = 1) -> None:
        spec = (template or TEMPLATE)["spec"]
        metadata: dict[str, Any] = dict((template or {}).get("metadata", {}))
        self.cluster.apply(
            {
                "apiVersion": "apps/v1",
                "kind": "Deployment",
                "metadata": {"name": name, "namespace": self.namespace},
                "spec": {
                    "replicas": replicas,
                    "selector": {"matchLabels": {"app": name}},
                    "template": {"metadata": {**metadata, "labels": {"app": name}}, "spec": spec},
                },
            }
        )

    async def records(self) -> dict[str, AgentDeploymentRecord]:
        self.store.resync(await self.api.list(AGENT_DEPLOYMENTS.path(self.namespace), resource_version=""))
        return {record.name: record for record in self.store.snapshot()}

    async def live(self, now: float | None = None, **options: Any) -> dict[str, LiveState]:
        await catch_up(Snapshot(self.cluster), *self.targets.sources.caches)
        records = await self.records()
        lives = await self.targets.list(tuple(records.values()), now=time.time() if now is None else now, **options)
        return {name: lives[record.uid] for name, record in records.items()}

    async def make(self, name: str, replicas: int = 1) -> AgentDeploymentRecord:
        """Create the Deployment and the ConfigMap, as the actuator would."""
        record = (await self.records())[name]
        await self.api.create(
            DEPLOYMENTS.path(self.namespace), deployment(record, replicas=replicas), field_manager=MANAGER
        )
        await self.api.create(
            CONFIG_MAPS.path(self.namespace),
            config_map(record, owner_of(record), {"tuning.json": '{"generation":4}'}),
            field_manager=MANAGER,
        )
        return record

    async def scale(self, name: str, replicas: int, manager: str) -> None:
        path = DEPLOYMENTS.path(self.namespace, name, "scale")
        await self.api.patch(path, {"spec": {"replicas": replicas}}, field_manager=manager)

    def ready(self, name: str, replicas: int) -> None:
        def settled() -> bool:
            found = self.cluster.get(DEPLOYMENTS.path(self.namespace, name))
            status = found["status"]
            counts = (status.get("replicas", 0), status.get("readyReplicas", 0), status.get("updatedReplicas", 0))
            return counts == (replicas,) * 3 and status["observedGeneration"] == found["metadata"]["generation"]

        wait_until(settled, WAIT_TIMEOUT_SECONDS, f"{replicas} ready pods of {name}")


async def eventually(read: Callable[[], Any], condition: Callable[[Any], bool], what: str) -> Any:
    """Poll until the condition holds."""
    deadline = time.monotonic() + WAIT_TIMEOUT_SECONDS
    while not condition(seen := await read()):
        assert time.monotonic() < deadline, f"never saw {what}, but {seen}"
        await asyncio.sleep(0.02)
    return seen
