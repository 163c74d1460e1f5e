"""A stage whose pods have modelled exporters. The operator reads their samples from a real Prometheus."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from typing import Any, cast

from agentscaler.frameworks.registry import PRESETS
from agentscaler.kube.client.paths import DEPLOYMENTS
from agentscaler.signals.collector import Collector
from harness.cluster import ControlPlane
from harness.prometheus import Prometheus
from tests.support.controller.stage import Stage
from tests.support.signals.exporters import Model, Requests, lines
from tests.support.signals.stage import server

SCRAPE_SECONDS = 5
RUN_SECONDS = 4.0
OBJECTIVES = {"latency": {"quantile": "0.95", "targetMilliseconds": 30000}}


@dataclass
class Service:
    """A Deployment of the user's. The image of a pod selects its exporter."""

    rate: float
    """Runs per second."""
    has_probes: bool
    runs: Counter[str] = field(default_factory=Counter)
    """The completed runs, by pod."""


class CountingCollector(Collector):
    looks = 0
    """How often the series of an object's pods were listed."""
    release_queries = 0
    """How often the runs of a release's own pods were requested."""

    async def release_runs(self, *arguments: Any) -> Any:
        self.release_queries += 1
        return await super().release_runs(*arguments)

    async def inventory(self, *arguments: Any) -> Any:
        self.looks += 1
        return await super().inventory(*arguments)


class ScrapedStage(Stage):
    """Scrapes every running pod before each pass.

    Args:
        prometheus: A server that accepts samples while it runs.

    Attributes:
        images: The exporter of each image.
    """

    def __init__(self, cluster: ControlPlane, namespace: str, prometheus: Prometheus) -> None:
        self.prometheus = prometheus
        self.images: dict[str, Model] = {}
        self.services: dict[str, Service] = {}
        self.collectors: list[CountingCollector] = []
        super().__init__(cluster, namespace)
        self.now = float(round(self.now))

    @property
    def looks(self) -> int:
        """The looks of the operator that was started last."""
        return self.collectors[-1].looks

    def start(self, *arguments: Any) -> None:
        servers = {"default": server(self.prometheus.url, name="default")}
        self.collectors.append(CountingCollector(servers, PRESETS, clock=lambda: self.now))
        self.agents = cast("Any", self.collectors[-1])
        super().start(*arguments)

    def deploy(self, name: str, image: str, *, rate: float, has_probes: bool = True, replicas: int = 1) -> None:
        self.services[name] = Service(rate, has_probes)
        self.foreign_deployment(name, replicas, containers=[_container(image)])

    def release(self, name: str, image: str) -> None:
        template = {"spec": {"containers": [_container(image)]}}
        self.merge(DEPLOYMENTS.path(self.namespace, name), {"spec": {"template": template}})

    def adopt(self, name: str, **more: Any) -> None:
        """Apply the manifest that has only a target and objectives."""
        target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": name}
        self.apply(name, scaleTargetRef=target, objectives=OBJECTIVES, **more)

    def metrics(self, name: str = "one") -> dict[str, Any]:
        return cast("dict[str, Any]", self.status(name).get("metrics") or {})

    def scrape(self, times: int = 1) -> None:
        """Let time pass without a pass of the operator, and scrape the pods meanwhile."""
        pods = {name: self._running(name) for name in self.services}
        text: list[str] = []
        for _ in range(times):
            text += [line for name, its_pods in pods.items() for line in self._scrapes(name, its_pods)]
            self.now += SCRAPE_SECONDS
        if text:
            self.prometheus.backfill("\n".join([*text, "# EOF", ""]))

    async def run_pass(self) -> None:
        self.scrape()
        self.now -= SCRAPE_SECONDS  # The pass advances the clock itself.
        await super().run_pass()

    async def _advance(self) -> None:
        """Run one pass per decision interval."""
        self.scrape(2)
        await self.tick()

    def _running(self, name: str) -> list[dict[str, Any]]:
        return [pod for pod in self.pods(f"app={name}") if pod["status"].get("phase") == "Running"]

    def _scrapes(self, name: str, pods: list[dict[str, Any]]) -> list[str]:
        service = self.services[name]
        text: list[str] = []
        for pod in pods:
            pod_name, rate = pod["metadata"]["name"], service.rate / len(pods)
            service.runs[pod_name] += round(rate * SCRAPE_SECONDS)
            requests = [Requests("GET", "/health", 200, 0.001, self.now / 10)] if service.has_probes else []
            if service.runs[pod_name]:
                requests.append(Requests("POST", "/run", 200, RUN_SECONDS, service.runs[pod_name]))
            samples = self.images[pod["spec"]["containers"][0]["image"]](requests, rate * RUN_SECONDS)
            target = {"namespace": self.namespace, "pod": pod_name, "job": "agents", "instance": pod_name}
            text += lines(samples, target, self.now)
        return text


def _container(image: str) -> dict[str, Any]:
    return {"name": "agent", "image": image, "resources": {"limits": {"memory": "1Gi"}}}
