"""A scale-in that deletes its pods first, to grant them a longer grace period. The gates are a model."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

from agentscaler.controller.apply.scale import Scaler
from agentscaler.controller.decide.grace_obstacles import RECHECK_SECONDS
from agentscaler.controller.sleep.gate_client import GateClient
from agentscaler.core.model.observation import Health, SignalName
from agentscaler.kube.client.paths import PODS
from agentscaler.kube.manifests.disruption_marks import SAFE_TO_EVICT
from agentscaler_cli.subcommands.inspection.explain import from_record
from agentscaler_gate.grace_messages import GraceReport
from harness.fleet.pod import DRAINED_ANNOTATION
from harness.kubelet_status import PROCESS_LABEL, STARTUP_ANNOTATION
from tests.support.chart.helm import Helm
from tests.support.chart.rbac import SYSTEM, grant
from tests.support.controller.gated import with_a_port
from tests.support.controller.stage import RATES, Stage

TEMPLATE_SECONDS = 60
RUN_SECONDS = 300
GRANTED = {9000, 14_400}
"""30 times the age of the runs, or the maximum while the service is young."""
RUNS = (2.0, 3.0, 4.0, 5.0)


class Service:
    """Four busy pods, whose runs would fit into fewer. A new pod becomes ready only when the test says so."""

    def __init__(self, stage: Stage) -> None:
        self.stage = stage
        self.oldest_seconds = RUN_SECONDS
        self.confirms = True
        self.offers: dict[str, int] = {}
        self.names: list[str] = []
        self.idle_addresses: set[str] = set()

    async def offer_grace(self, address: str, seconds: int) -> GraceReport | None:
        if seconds:
            self.offers[address] = seconds
        oldest_seconds = 0 if address in self.idle_addresses else self.oldest_seconds
        return GraceReport(max(seconds, TEMPLATE_SECONDS), oldest_seconds) if self.confirms else None

    def apply(self, minimum: int, maximum: int = 4) -> None:
        template = with_a_port(terminationGracePeriodSeconds=TEMPLATE_SECONDS)
        template["metadata"] = {"annotations": {STARTUP_ANNOTATION: "1000000"}}
        replicas = {"min": minimum, "max": maximum, "behavior": {"scaleDown": {"stabilizationWindowSeconds": 0}}}
        tuning = {"intervalSeconds": 5, "replicas": replicas, "workers": {"mode": "Off", "initial": 32}}
        self.stage.apply(template=template, gate={}, tuning=tuning, signals={"windowSeconds": 60}, **self.spec)

    async def create(self, run_seconds: int = RUN_SECONDS, **spec: Any) -> None:
        stage = self.stage
        self.spec = spec
        self.oldest_seconds = run_seconds
        stage.agents.values |= dict.fromkeys(RATES, sum(RUNS) / run_seconds) | {
            SignalName.IN_FLIGHT: sum(RUNS),
            SignalName.IN_FLIGHT_MAX: max(RUNS),
            SignalName.SERVICE_TIME: float(run_seconds),
            SignalName.WORKER_LIMIT: 32.0,
        }
        self.apply(4)
        await stage.until(lambda: len(stage.pods()) == 4, "four pods")
        self.names = [pod["metadata"]["name"] for pod in stage.pods()]
        self.start_pods()
        stage.agents.in_flight = dict(zip(self.names, RUNS, strict=True))
        await stage.settle()

    def start_pods(self) -> None:
        """Make the pods ready. Once deleted, they stay for their grace period."""
        metadata = {"annotations": {STARTUP_ANNOTATION: "0"}, "labels": {PROCESS_LABEL: "true"}}
        for pod in self.stage.pods():
            self.stage.merge(PODS.path(self.stage.namespace, pod["metadata"]["name"]), {"metadata": metadata})

    def replicas(self) -> int:
        return int(self.stage.deployment()["spec"]["replicas"])

    async def until_replicas(self, count: int) -> None:
        await self.stage.until(lambda: self.stage.report() or self.replicas() == count, f"{count} replicas")

    async def until_held(self) -> str:
        """Wait until the budget keeps the pods, and return what `explain` says about a scale-in."""

        def is_held() -> bool:
            self.stage.report()
            return any(each["limit"] == "running-runs" for each in self.record()["decision"]["kept"])

        await self.stage.until(is_held, "the budget of interrupted runs")
        assert (self.replicas(), self.periods(), self.offers) == (4, {}, {})
        return self.explained()[0]

    def terminating(self) -> list[dict[str, Any]]:
        pods = self.stage.get(PODS.path(self.stage.namespace))["items"]
        return [pod for pod in pods if "deletionTimestamp" in pod["metadata"]]

    def periods(self) -> dict[str, int]:
        return {pod["metadata"]["name"]: pod["metadata"]["deletionGracePeriodSeconds"] for pod in self.terminating()}

    def serving(self) -> set[str]:
        return {pod["metadata"]["name"] for pod in self.stage.pods()}

    def record(self) -> dict[str, Any]:
        return self.stage.records.of(self.stage.namespace, "one")[-1]

    def explained(self) -> tuple[str, ...]:
        return from_record(self.stage.object(), self.record()).removal


@pytest.fixture
def service(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> Service:
    made = Service(stage)
    monkeypatch.setattr(GateClient, "offer_grace", made.offer_grace)
    stage.start()
    return made


async def test_idlest_busy_pods_get_the_time_that_their_gates_were_told(service: Service, stage: Stage) -> None:
    await service.create()
    service.apply(2)
    await service.until_replicas(2)

    assert (service.periods().keys(), service.serving()) == ({*service.names[:2]}, {*service.names[2:]})
    assert set(service.periods().values()) <= GRANTED
    pods = service.terminating()
    assert service.offers == {pod["status"]["podIP"]: service.periods()[pod["metadata"]["name"]] for pod in pods}
    assert not any(SAFE_TO_EVICT in pod["metadata"]["annotations"] for pod in pods)

    stage.agents.oldest = {service.names[0]: 420.0}
    stage.agents.in_flight[service.names[1]] = 0.0
    await stage.until(lambda: "oldest" in str(service.explained()), "the work of the terminating pods")
    lines = {line.split()[1]: line for line in service.explained()[1:]}
    assert lines[service.names[0]].endswith("It is finishing 2 runs, and the oldest is 7m old.")
    assert "ignores SIGTERM" in lines[service.names[1]]


async def test_idle_pod_gets_the_longer_period_only_once_a_pod_has_exited(service: Service, stage: Stage) -> None:
    await service.create()
    idle, busy, later_idle, _ = service.names
    addresses = {pod["metadata"]["name"]: pod["status"]["podIP"] for pod in stage.pods()}
    service.idle_addresses = {addresses[idle]}
    stage.agents.in_flight[idle] = 0.0
    service.apply(2, 2)
    await service.until_replicas(2)
    await stage.wait_for_cluster()
    periods = service.periods()
    assert (periods[idle], periods[busy] in GRANTED, service.serving()) == (
        TEMPLATE_SECONDS,
        True,
        {*service.names[2:]},
    )

    # The stage's clock is ahead of the API server's, so only the long period is certain not to have ended.
    await stage.tick()
    stage.merge(PODS.path(stage.namespace, busy), {"metadata": {"annotations": {DRAINED_ANNOTATION: "true"}}})
    await stage.until(lambda: busy not in service.periods(), "the exit of the busy pod")
    service.idle_addresses = {addresses[later_idle]}
    stage.agents.in_flight[later_idle] = 0.0
    service.apply(1, 1)
    await service.until_replicas(1)
    assert service.periods()[later_idle] in GRANTED


async def test_short_runs_keep_the_period_of_the_template(service: Service) -> None:
    await service.create(run_seconds=2)
    service.apply(2, 2)
    await service.until_replicas(2)
    assert (service.periods(), service.offers) == (dict.fromkeys(service.names[:2], TEMPLATE_SECONDS), {})


async def test_disruption_protection_marks_the_deleted_pods(service: Service, stage: Stage) -> None:
    await service.create(run_seconds=30, disruptionProtection={})
    stage.agents.in_flight[service.names[0]] = 0.0  # It is not at risk, so only the scale-in marks it.
    await stage.tick(2)
    service.apply(3, 3)
    await service.until_replicas(3)
    (pod,) = service.terminating()
    assert (pod["metadata"]["name"], pod["metadata"]["annotations"][SAFE_TO_EVICT]) == (service.names[0], "false")


async def test_operator_that_dies_before_the_new_count_only_replaces_the_pods(
    service: Service, stage: Stage, monkeypatch: pytest.MonkeyPatch
) -> None:
    await service.create()

    async def die(*_: Any, **__: Any) -> bool:
        raise asyncio.CancelledError  # No later step of the pass runs.

    with monkeypatch.context() as patched:
        patched.setattr(Scaler, "_write", die)
        service.apply(2)
        await stage.until(service.periods, "the deletion")
    granted = service.periods()
    assert (service.replicas(), len(service.serving()), granted.keys()) == (4, 4, {*service.names[:2]})
    assert set(granted.values()) <= GRANTED

    stage.start()
    await service.until_replicas(2)
    assert (service.periods(), service.serving()) == (granted, {*service.names[2:]})


async def test_count_is_not_written_late_if_a_replacement_has_become_ready(
    service: Service, stage: Stage, monkeypatch: pytest.MonkeyPatch
) -> None:
    await service.create()
    write = Scaler._write

    async def write_late(*arguments: Any, **options: Any) -> bool:
        await stage.wait_for_cluster()
        service.start_pods()
        await stage.wait_for_cluster()
        return await write(*arguments, **options)

    monkeypatch.setattr(Scaler, "_write", write_late)
    service.apply(2)
    await stage.until(service.periods, "the deletion")
    assert (service.replicas(), service.periods().keys()) == (4, {*service.names[:2]})


async def test_without_the_permission_the_budget_applies(service: Service, stage: Stage, tmp_path: Path) -> None:
    stage.cluster.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": SYSTEM}})

    def allow(*, delete_pods: bool) -> None:
        values = {"namespaces": [stage.namespace], "rbac": {"deletePods": delete_pods}}
        objects = Helm("helm", tmp_path).template(values, namespace=SYSTEM)
        grant(stage.cluster, [each for each in objects if each["kind"] == "Role"], "no-deletion")

    allow(delete_pods=False)
    stage.start(stage.cluster.user_kubeconfig(SYSTEM, "no-deletion"))
    await service.create()
    service.apply(2)
    assert "rbac.deletePods" in await service.until_held()
    assert (stage.conditions()["Ready"], stage.api.failures["Forbidden"]) == ("True", 0)

    service.apply(2, 3)
    await service.until_replicas(3)
    assert service.periods() == {service.names[0]: TEMPLATE_SECONDS}

    allow(delete_pods=True)
    stage.now += RECHECK_SECONDS
    await service.until_replicas(2)
    assert service.periods()[service.names[1]] in GRANTED


async def test_budget_applies_to_old_gates_sessions_and_jobs_of_unknown_length(service: Service, stage: Stage) -> None:
    await service.create()
    service.confirms = False
    service.apply(2)
    assert "did not confirm" in await service.until_held()

    for name, value, words in (
        (SignalName.SESSIONS, 3.0, "sessions"),
        (SignalName.SESSIONS, Health.ERROR, "sessions"),
        (SignalName.EARLY_RESPONSE_RATE, 0.1, "spec.jobs.maxDurationSeconds"),
    ):
        stage.agents.values[name] = value
        await stage.tick(2)
        assert words in service.explained()[0]
        assert not service.record()["target"].get("can_extend_grace")
        del stage.agents.values[name]
