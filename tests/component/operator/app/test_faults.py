"""The whole operator during failures of itself, the scrapes and Prometheus."""

from __future__ import annotations

import random
import time
from collections.abc import Iterator

import pytest

from harness.cluster import ControlPlane
from harness.process import wait_until
from tests.support.process.service import NAMESPACE
from tests.support.process.stage import BUSY, RunningOperator, growing, staged

pytestmark = [
    pytest.mark.full,  # `make test` covers restarts and outages on a simulated clock, in operator/controller
    pytest.mark.xdist_group("faults"),
]

KILLS = 5
MIN_LIFE_SECONDS, MAX_LIFE_SECONDS = 0.5, 3.0


@pytest.fixture(scope="module")
def stage(cluster: ControlPlane) -> Iterator[RunningOperator]:
    yield from staged(cluster)


def test_operator_killed_repeatedly_in_a_spike_never_reduces_capacity(stage: RunningOperator) -> None:
    service = growing(stage, "spiky")
    service.until_serving()
    since = time.time()
    moments = random.Random(since)
    service.load(BUSY)
    for _ in range(KILLS):
        killed_at = time.time() + moments.uniform(MIN_LIFE_SECONDS, MAX_LIFE_SECONDS)
        wait_until(lambda at=killed_at: time.time() >= at, MAX_LIFE_SECONDS + 1, "the moment of the kill")  # type: ignore[misc]  # mypy cannot infer lambdas with defaults
        stage.operator.kill()
        stage.operator.start()
    service.until_size(3)
    service.until_serving(3)
    seen = service.seen(since)
    sizes, capacities = [each.replicas for each in seen], [each.replicas * each.workers for each in seen]
    assert sizes[0] == 1
    assert sizes == sorted(sizes), f"seed {since}"
    assert capacities == sorted(capacities), f"seed {since}"
    service.until(
        lambda: service.metric("agent_tuning_applied_generation") == [service.tuning["generation"]] * 3,
        "one generation",
    )
    service.until(lambda: service.lowest("agent_worker_limit") > 2, "more workers applied")


def test_capacity_is_kept_without_series_or_prometheus_while_the_load_falls(stage: RunningOperator) -> None:
    service = growing(stage, "spiky")
    service.until_condition("Ready", "True")
    service.load(BUSY)
    service.until_size(3)
    service.until_serving(3)
    since = time.time()
    stage.fleet.hide(NAMESPACE, "spiky-")
    service.load(0)
    service.until_condition("MetricsAvailable", "False")
    service.until_condition("ScalingActive", "False", "HoldingUnknown")
    stage.prometheus.process.kill()
    try:
        service.until_condition("MetricsAvailable", "False", "QueryFailed")
    finally:
        stage.fleet.show()
        stage.prometheus.start()
    service.until_condition("MetricsAvailable", "True")
    service.until_condition("ScalingActive", "True")
    stage.operator.check()
    seen = service.seen(since)
    assert {each.replicas for each in seen} == {3}
    assert [each.workers for each in seen] == sorted(each.workers for each in seen)
