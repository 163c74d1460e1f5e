"""An overloaded service, then a throttled one, shows in the gauge that the per-service alerts use."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from harness.cluster import ControlPlane
from tests.support.process.stage import RunningOperator, staged


@pytest.fixture(scope="module")
def stage(cluster: ControlPlane) -> Iterator[RunningOperator]:
    yield from staged(cluster)


@pytest.mark.full
def test_overload_and_rate_limits_are_exported(stage: RunningOperator) -> None:
    service = stage.service(
        "capped",
        objectives={"queueWait": {"quantile": "0.95", "targetMilliseconds": 100}},
        signals={"windowSeconds": 60},
        tuning={"intervalSeconds": 5, "replicas": {"min": 1, "max": 1}, "workers": {"min": 1, "max": 1}},
    )
    service.until_serving()
    service.until(lambda: not service.problems, "no problem")
    service.load(4)
    try:
        overloaded = {("AtMaximum", "BoundedMax"), ("ObjectiveMissed", "queueWait")}
        service.until(lambda: overloaded <= service.problems, "the problems of an overload")
        stage.upstream.mode(mode="rate_limited", requests_per_second=0.1)
        service.until(lambda: ("Throttled", "RateLimited") in service.problems, "the provider's rate limit")
    finally:
        service.load(0)
