"""A stage with modelled workloads, on which a user follows what `agentscaler adopt` prints."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any
from urllib.parse import unquote

import pytest
from typer.testing import Result

from agentscaler.controller.observe import discovery, wrong_framework
from agentscaler.files.yaml_files import documents, dumped
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, CONFIG_MAPS, HORIZONTAL_POD_AUTOSCALERS
from agentscaler.sidecar.running import sidecar_of
from agentscaler_cli.inject.workloads import Options, inject
from agentscaler_cli.subcommands.adoption import adopt_live
from harness import tools
from harness.cluster import ControlPlane
from harness.prometheus import Prometheus
from tests.support.adopt.keda import SCALED_OBJECTS, scaled_objects_served
from tests.support.adopt.public_shapes import Shape
from tests.support.cli.invocation import invoke
from tests.support.controller.scraped import RUN_SECONDS, SCRAPE_SECONDS, ScrapedStage
from tests.support.kube.watch_stage import abort_closing_connections
from tests.support.signals.exporters import LONG_BOUNDS, Requests, Sample, lines, timed

SCRAPES_PER_PASS = 6
NO_LIMIT = 10_000
"""The worker limit of a gate that only measures."""


class AdoptionStage(ScrapedStage):
    """Workloads with the same load.

    Attributes:
        load: The runs that the clients of each workload keep open.
        jobs: The same for the queue workers.
        exported_keys: The keys that redis_exporter checks, such as `db0=celery`.
    """

    def __init__(self, cluster: ControlPlane, namespace: str, prometheus: Prometheus) -> None:
        super().__init__(cluster, namespace, prometheus)
        self.shapes: list[Shape] = []
        self.load = 0.0
        self.jobs = 0.0
        self.exported_keys: set[str] = set()
        self._completed: Counter[str] = Counter()

    def install(self, shapes: Sequence[Shape]) -> None:
        self.shapes += shapes
        self._apply_all([each for shape in shapes for each in (*shape.manifests(), shape.own_autoscaler())])

    def run_adopt(self, name: str) -> Result:
        return invoke(self.cluster, "adopt", f"{self.namespace}/{name}", "--prometheus", self.prometheus.url)

    def follow(self, outputs: Sequence[Result]) -> None:
        """Apply the output for each shape, give redis_exporter the printed flag, and add the gate if it says so."""
        manifests: list[Any] = []
        for shape, output in zip(self.shapes, outputs, strict=True):
            assert output.exit_code == 0, output.stderr
            adopting = documents(output.stdout)
            manifests += adopting
            for flag in re.findall(r"--check-single-keys=([^'\s]+)", output.stderr):
                self.exported_keys.update(map(unquote, flag.split(",")))
            if "agentscaler inject --agent-deployment=" in output.stderr:
                original = "---\n".join(map(dumped, shape.manifests()))
                stream, _ = inject(original, Options(agent_deployments=adopting, image="gate:1"))
                invoke(self.cluster, "handover", f"--deployment={shape.name}", f"--namespace={self.namespace}")
                manifests += documents(stream.text())
        self._apply_all(manifests)

    def switch(self) -> None:
        for path in (HORIZONTAL_POD_AUTOSCALERS.path(self.namespace), SCALED_OBJECTS.format(self.namespace)):
            self.cluster.request("DELETE", path).raise_for_status()
        for shape in self.shapes:
            auto = {"spec": {"tuning": {"replicas": {"mode": "Auto"}}}}
            self.merge(AGENT_DEPLOYMENTS.path(self.namespace, shape.name), auto)

    def replicas(self) -> dict[str, int]:
        found = self.get(f"/apis/apps/v1/namespaces/{self.namespace}/deployments")["items"]
        return {each["metadata"]["name"]: each["spec"]["replicas"] for each in found}

    async def run_for(self, seconds: int) -> None:
        for _ in range(seconds // (SCRAPES_PER_PASS * SCRAPE_SECONDS)):
            await self.wait_for_cluster()
            self.scrape(SCRAPES_PER_PASS - 1)
            await self.tick()

    def scrape(self, times: int = 1) -> None:
        running = [pod for pod in self.pods("app") if pod["status"].get("phase") == "Running"]
        config_maps = self.get(CONFIG_MAPS.path(self.namespace))["items"]
        settings = {each["metadata"]["name"]: each.get("data") or {} for each in config_maps}
        text: list[str] = []
        for _ in range(times):
            sizes: dict[str, float] = {}
            for shape in self.shapes:
                pods = [pod for pod in running if pod["metadata"]["labels"]["app"] == shape.name]
                load = self.load if shape.serves_requests else self.jobs
                executing = min(load, shape.capacity * len(pods)) if pods else 0.0
                sizes |= {shape.waiting_key: load - executing, shape.running_key: executing}
                for pod in pods:
                    text += self._of_pod(shape, pod, executing / len(pods), settings.get(f"{shape.name}-settings", {}))
            text += self._of_redis(sizes)
            self.now += SCRAPE_SECONDS
        self.prometheus.backfill("\n".join([*text, "# EOF", ""]))

    def _of_pod(self, shape: Shape, pod: dict[str, Any], in_flight: float, settings: dict[str, str]) -> list[str]:
        name = pod["metadata"]["name"]
        self._completed[name] += round(in_flight * SCRAPE_SECONDS / RUN_SECONDS)
        runs = Requests("POST", "/run", 200, RUN_SECONDS, self._completed[name])
        target = {"namespace": self.namespace, "pod": name, "job": "agents", "instance": name}
        # The kubelet reports the memory of every pod, but has no `up` for it.
        _, *memory = lines([("container_memory_working_set_bytes", {"container": "app"}, 2e8)], target, self.now)
        if sidecar_of(pod["spec"]):
            generation = json.loads(settings.get("tuning.json", "{}")).get("generation", 0)
            return memory + lines(_gate(runs, in_flight, generation), target, self.now)
        return memory + (lines(shape.exporter([runs], in_flight), target, self.now) if shape.exporter else [])

    def _of_redis(self, sizes: dict[str, float]) -> list[str]:
        """Return a scrape of redis_exporter. It reports a key that does not exist as empty."""
        samples: list[Sample] = []
        for each in self.exported_keys:
            database, _, key = each.partition("=")
            if key.isprintable():
                samples.append(("redis_key_size", {"db": database, "key": key}, sizes.get(each, 0.0)))
        return lines(samples, {"namespace": self.namespace, "job": "redis", "instance": "redis"}, self.now)

    def _apply_all(self, manifests: Sequence[Any]) -> None:
        self.cluster.kubectl("apply", "-n", self.namespace, "-f", "-", input="---\n".join(map(dumped, manifests)))


def _gate(runs: Requests, in_flight: float, generation: int) -> Iterator[Sample]:
    yield "agent_requests_total", {"status": "success"}, runs.count
    yield from timed("agent_request_duration_seconds", {"status": "success"}, runs, LONG_BOUNDS)
    yield from timed("agent_queue_wait_seconds", {}, Requests("", "", 0, 0.0, runs.count), LONG_BOUNDS)
    yield "agent_inflight_requests", {}, in_flight
    yield "agent_queue_depth", {}, 0
    yield "agent_worker_limit", {}, NO_LIMIT
    yield "agent_tuning_applied_generation", {}, generation


@asynccontextmanager
async def adoption_stage(
    cluster: ControlPlane, namespace: str, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[AdoptionStage]:
    """Run a stage with its own Prometheus. `adopt` uses its clock, and a pass waits for its side queries."""
    for module in (discovery, wrong_framework):
        monkeypatch.setattr(module, "PATIENCE_SECONDS", 120.0)
    with Prometheus(program=tools.OLDER["prometheus"]) as prometheus, scaled_objects_served(cluster):
        stage = AdoptionStage(cluster, namespace, prometheus)
        monkeypatch.setattr(adopt_live, "time", SimpleNamespace(time=lambda: stage.now))
        try:
            yield stage
        finally:
            await stage.loop._observer.close()
            stage.close()
            for collector in stage.collectors:
                await collector.close()
            await abort_closing_connections()
