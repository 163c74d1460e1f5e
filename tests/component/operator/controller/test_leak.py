"""The replacement of a leaking pod, with the real API server, ReplicaSet controller and Prometheus."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable

import pytest

from agentscaler.core.decide import decide
from agentscaler.core.model.leak import Leak
from agentscaler.core.model.observation import Health, SignalName
from agentscaler.core.model.state import ControllerState
from agentscaler.frameworks.registry import PRESETS
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, DEPLOYMENTS
from agentscaler.kube.manifests.owned_objects import DELETION_COST
from agentscaler.signals.collector import Collector
from agentscaler.stored import stored_state
from agentscaler.stored.decision_records import from_json
from harness.prometheus import Prometheus
from tests.support.controller.stage import MEBIBYTE, Stage
from tests.support.signals import stage as signals_stage

LEAK_BYTES_PER_SECOND = 0.02 * 1024 * MEBIBYTE / 60
SCRAPE_SECONDS = 5


class Service:
    """Two pods, of which the busy one leaks. Their samples follow the stage's clock."""

    def __init__(self, stage: Stage, prometheus: Prometheus) -> None:
        self.stage, self._prometheus = stage, prometheus
        self.leaking = ""
        self._began = self._written = stage.now
        self.collector = Collector({"default": signals_stage.server(prometheus.url, name="default")}, PRESETS)
        self.restart()

    def restart(self) -> None:
        self.stage.agents = self.collector
        self.stage.start()

    def names(self) -> set[str]:
        return {pod["metadata"]["name"] for pod in self.stage.pods()}

    def ready(self) -> set[str]:
        return {
            pod["metadata"]["name"]
            for pod in self.stage.pods()
            if any(each["type"] == "Ready" and each["status"] == "True" for each in pod["status"].get("conditions", ()))
        }

    def scrape(self) -> bool:
        """Write the samples of the ready pods up to the time of the next pass."""
        lines, pods = [], self.ready()
        while self._written <= self.stage.now:
            lines += [line for pod in pods for line in self._samples(pod, self._written)]
            self._written += SCRAPE_SECONDS
        if lines:
            self._prometheus.backfill("\n".join([*lines, "# EOF", ""]))
        return True

    def _samples(self, pod: str, at: float) -> list[str]:
        age, leaks = at - self._began, pod == self.leaking
        labels = f'namespace="{self.stage.namespace}",pod="{pod}",job="agents",instance="{pod}"'
        memory = "container_memory_working_set_bytes{" + labels + ',image="a",container='
        values = {
            f"up{{{labels}}}": 1,
            f"agent_inflight_requests{{{labels}}}": 2 if leaks else 0,
            f"agent_queue_depth{{{labels}}}": 0,
            f'agent_requests_total{{{labels},status="success"}}': age,
            memory + '"agent"}': 300 * MEBIBYTE + (LEAK_BYTES_PER_SECOND * age if leaks else 0),
            memory + '"proxy"}': (100 if leaks else 2000) * MEBIBYTE,
        }
        return [f"{series} {value} {at}" for series, value in values.items()]

    async def run_until(self, condition: Callable[[], object], seconds: int) -> None:
        """Run one decision every 30 s of the stage's clock."""
        for _ in range(seconds // 30):
            await self.stage.wait_for_cluster()
            self.stage.now += 25
            self.scrape()
            await self.stage.tick()
            if condition():
                return
        pytest.fail(f"status is {self.stage.status()}")


@pytest.fixture
async def service(stage: Stage, shared_prometheus: Prometheus) -> AsyncIterator[Service]:
    stage.now -= 3600  # The clock starts early, so that no sample is from the future.
    service = Service(stage, shared_prometheus)
    yield service
    await service.collector.close()


@pytest.mark.full
async def test_leaking_pod_is_reported_and_then_replaced_across_restarts(service: Service) -> None:
    stage = service.stage
    tuning = {"replicas": {"min": 2, "max": 3}, "workers": {"mode": "Off"}}
    stage.apply(tuning=tuning)
    await stage.until(lambda: len(service.ready()) == 2, "two ready pods")
    service.leaking, healthy = sorted(service.names())

    def replicas() -> int:
        return int(stage.get(DEPLOYMENTS.path(stage.namespace, "one"))["spec"]["replicas"])

    await service.run_until(lambda: stage.condition("MemoryLeak"), 1500)
    assert "within 30 minutes. Set spec.replaceLeakingPods" in stage.condition("MemoryLeak")["message"]
    assert replicas() == 2

    stage.apply(tuning=tuning, replaceLeakingPods=True)
    await service.run_until(lambda: replicas() == 3, 600)
    assert stage.status()["lastDecision"]["reason"] == "MemoryLeak"
    service.restart()
    await stage.wait_for_cluster()
    assert len(service.ready()) == 3
    (new,) = service.names() - {service.leaking, healthy}

    await stage.until(lambda: service.scrape() and replicas() == 2, "the scale-in")
    service.restart()
    await stage.until(lambda: service.scrape() and len(service.names()) == 2, "the removal")
    assert service.names() == {healthy, new}, "an ordinary scale-in would have removed an idle pod"

    ended = stage.now + 300
    await service.run_until(lambda: stage.now > ended or replicas() != 2, 600)
    assert (replicas(), service.names()) == (2, {healthy, new})
    assert not any(DELETION_COST in pod["metadata"].get("annotations", {}) for pod in stage.pods())
    notes = [note for reason, note in stage.events() if reason == "MemoryLeak"]
    assert sum(f"pod {service.leaking} leaks memory" in note for note in notes) == 2
    assert not [key for api in stage.apis for key in api.requests if key[0] == "delete" and key[1] == "pods"]
    record = from_json(next(each for each in stage.records.of(stage.namespace, "one") if each["target"]["pod_memory"]))
    assert decide(*record.inputs()) == record.decision


async def test_the_pod_that_is_kept_is_removed_without_metrics_after_a_restart(
    stage: Stage, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def no_memory(*_: object) -> dict[str, float]:
        return {}

    tuning = {"replicas": {"min": 2, "max": 5}, "workers": {"mode": "Off"}}
    stage.apply(tuning=tuning, replaceLeakingPods=True)
    await stage.until(lambda: stage.status().get("readyReplicas") == 2, "two ready pods")
    kept = min(pod["metadata"]["name"] for pod in stage.pods())
    leak = Leak(LEAK_BYTES_PER_SECOND, 1200, stage.now, "agent:1", kept_pod=kept, kept_until=stage.now + 60)
    path, memory = AGENT_DEPLOYMENTS.path(stage.namespace, "one"), stored_state.encode(ControllerState(leak=leak))
    stage.merge(f"{path}/status", {"status": {"memory": {"core": memory}}})
    stage.merge(path, {"spec": {"tuning": {"replicas": {"min": 1}}}})
    stage.agents.values = dict.fromkeys(stage.agents.values, Health.ERROR)
    monkeypatch.setattr(stage.agents, "memory_by_pod", no_memory, raising=False)
    stage.start()
    await stage.until(lambda: len(stage.pods()) == 1, "the removal")
    assert stage.now >= leak.kept_until
    assert stage.pods()[0]["metadata"]["name"] != kept


async def test_each_pod_is_followed_while_a_large_one_could_hide_a_leak(
    stage: Stage, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def memory(*_: object) -> dict[str, float]:
        return {"large": 850.0 * MEBIBYTE, "small": 300.0 * MEBIBYTE}

    def followed() -> list[str]:
        record = from_json(max(stage.records.of(stage.namespace, "one"), key=lambda each: each["now"]))
        return [pod.name for pod in record.decision.state.climb.pods or ()]

    monkeypatch.setattr(stage.agents, "memory_by_pod", memory, raising=False)
    stage.agents.values[SignalName.MEMORY_MAX_BYTES] = 850.0 * MEBIBYTE
    tuning = {"replicas": {"min": 2, "max": 5}, "workers": {"mode": "Off"}}
    stage.apply(tuning=tuning, replaceLeakingPods=True, signals={"windowSeconds": 60})
    await stage.until(lambda: stage.status().get("readyReplicas") == 2, "two ready pods")
    await stage.until(lambda: followed() == ["large", "small"], "the memory of each pod")
