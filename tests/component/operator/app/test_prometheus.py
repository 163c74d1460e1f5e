"""With a slow, rejecting, failing or corrupt Prometheus, the operator keeps capacity and later recovers."""

from __future__ import annotations

import time
from collections.abc import Iterator
from itertools import cycle

import pytest

from harness.cluster import ControlPlane
from tests.support.process.proxy import Fault
from tests.support.process.service import Service
from tests.support.process.stage import RunningOperator, growing, staged

pytestmark = [
    pytest.mark.full,  # each fault has to last for more than a minute
    pytest.mark.xdist_group("prometheus-faults"),
]

REASONS = {
    Fault.SLOW: "QueryFailed",
    Fault.REFUSING: "QueryRefused",
    Fault.FAILING: "QueryFailed",
    Fault.GARBAGE: "QueryFailed",
}
LAST_TICK_SECONDS = 10.0


@pytest.fixture(scope="module")
def stage(cluster: ControlPlane) -> Iterator[RunningOperator]:
    yield from staged(cluster)


@pytest.fixture
def services(stage: RunningOperator) -> Iterator[dict[Fault, Service]]:
    """One service for each fault, with more pods and workers than its minimum."""
    found = {fault: growing(stage, fault.value, prometheus=fault, replicas=2) for fault in REASONS}
    for service in found.values():
        service.until_condition("MetricsAvailable", "True")
        service.until_size(2)
        service.load(2, memory_factor=0.01)
    for service in found.values():
        service.until(lambda each=service: each.tuning["workers"]["maxConcurrent"] > 2, "more workers")
    yield found
    for service in found.values():
        service.delete()


def decided_by_memory(stage: RunningOperator, service: Service, since: float) -> Iterator[int]:
    """Yield the workers of each decision that was limited by fresh memory metrics."""
    for record in stage.records(service.name):
        decision, signals = record["decision"], record["observation"]["signals"]
        fresh = all(signals.get(name, {}).get("health") == "Fresh" for name in ("memoryMeanBytes", "inFlight"))
        if record["now"] > since and fresh and any(step["rule"] == "memory" for step in decision["steps"]):
            yield decision["settings"]["workers"]


def test_prometheus_faults_keep_capacity_until_they_end(stage: RunningOperator, services: dict[Fault, Service]) -> None:
    before = {fault: service.seen()[-1] for fault, service in services.items()}
    since = time.time()
    stage.proxy.break_all()
    try:
        for service in services.values():
            service.load(0)
        for fault, service in services.items():
            message = service.until_condition("MetricsAvailable", "False", REASONS[fault])["message"]
            assert message
            service.until_condition("ScalingActive", "False", "HoldingUnknown")
        for fault, service in services.items():
            for each in service.seen(since):
                assert each.replicas >= before[fault].replicas, fault
            # The load has just changed, so the last response before the fault may have shown larger runs.
            minimum = min([before[fault].workers, *decided_by_memory(stage, service, since - LAST_TICK_SECONDS)])
            assert all(each.workers >= minimum for each in service.seen(since)), fault
        growing(stage, "unaffected").until_condition("MetricsAvailable", "True")
    finally:
        stage.proxy.restore()
    for service in services.values():
        service.until_condition("MetricsAvailable", "True")
    stage.operator.check()


def test_only_a_lasting_failure_of_one_query_changes_ready(stage: RunningOperator) -> None:
    service = growing(stage, "flaky", prometheus=Fault.CHOSEN)
    ready = service.until_condition("Ready", "True")
    load = '"inFlightMax"'
    faults = [Fault.REFUSING, None, Fault.SLOW, None, Fault.FAILING, None, None]  # A retry follows each.
    of_load, of_others = iter(faults), cycle([*[None] * 6, Fault.REFUSING, *[None] * 6, Fault.GARBAGE])
    sent: list[str] = []

    def now_and_then(query: str) -> Fault | None:
        if load not in query:
            return next(of_others)
        sent.append(query)
        return next(of_load, None)

    def in_flight() -> str:
        return stage.records(service.name)[-1]["observation"]["signals"]["inFlight"]["health"]

    try:
        stage.proxy.choose = now_and_then
        service.until(lambda: len(sent) >= len(faults), "all faults")
        stage.proxy.choose = lambda query: Fault.REFUSING if load in query else None
        service.until(lambda: in_flight() == "Partial", "a pass with the previous value")
        assert service.condition("Ready") == ready
        service.until_condition("Ready", "False", "QueryRefused", seconds=180)
    finally:
        stage.proxy.choose = lambda _: None
    service.until_condition("Ready", "True")
