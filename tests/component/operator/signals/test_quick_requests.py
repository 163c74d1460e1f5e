"""Quick requests dilute neither the latency nor the error rate. Prometheus is real."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from agentscaler.catalog.metrics import counter, histogram
from agentscaler.core.model.observation import SignalName as S
from agentscaler.signals.query.request import Override
from harness.prometheus import backfilled
from tests.support.signals.stage import NOW, StagedSeries, collector, pod_name, request

pytestmark = pytest.mark.xdist_group("servers")

BOUNDS = (0.1, 0.35, 1, 10, 30, 60)
QUICK = ("success", 10.0, 0.08)
SERVICES = {
    "slow": [QUICK, ("success", 0.3, 40.0)],
    "failing": [QUICK, ("success", 0.255, 8.0), ("error", 0.045, 8.0)],
    "refusing": [QUICK, ("error", 0.3, 0.05)],
    "quick": [QUICK, ("error", 0.01, 0.05)],
    "fast": [QUICK, ("success", 0.3, 0.3)],
    "saturated": [QUICK, ("success", 0.3, 70.0)],
    "plain": [("success", 0.3, 8.0), ("error", 0.1, 0.05)],
}
"""The status, the rate and the duration of each kind of request."""


def add(stage, name, labels, kinds, unit=1):
    rate = sum(each for _, each, _ in kinds)
    shares = {unit * bound: sum(each for _, each, seconds in kinds if seconds <= bound) / rate for bound in BOUNDS}
    mean = unit * sum(each * seconds for _, each, seconds in kinds) / rate
    stage.histogram(name, rate, shares, mean, labels, first=660)


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    stage = StagedSeries()
    stage.step_seconds = 15
    for workload, kinds in SERVICES.items():
        pod = pod_name(workload)
        target = {"namespace": "agents", "pod": pod, "job": "agents", "instance": pod}
        stage.gauge("up", 1, target, first=660)
        stage.gauge("agent_inflight_requests", 1, target, first=660)
        add(stage, "without_status_seconds", target, kinds)
        for status in {each[0] for each in kinds}:
            own = [each for each in kinds if each[0] == status]
            stage.counter("agent_requests_total", sum(each[1] for each in own), target | {"status": status}, first=660)
            add(stage, "agent_request_duration_seconds", target | {"status": status}, own)
        old_labels = target | {"http_method": "POST", "http_status_code": "200"}
        add(stage, "http_server_duration_milliseconds", old_labels, kinds, unit=1000)
    with backfilled(stage.text) as prometheus:
        yield prometheus.url


WITHOUT_STATUS = (
    Override("duration", histogram("without_status_seconds")),
    Override("failed_requests", counter("agent_requests_total", ("status", "error"))),
    Override("requests", counter("agent_requests_total")),
    Override("successful_duration", histogram("without_status_seconds")),
)
SOURCES = {"gate": {"gated": True}, "a histogram without status": {"overrides": WITHOUT_STATUS}}
every_source = pytest.mark.parametrize("source", SOURCES.values(), ids=SOURCES)


async def observe(url, workload, **fields):
    wanted = request(workload, **{"queue_wait_quantile": None, "latency_target_seconds": 30.0} | fields)
    signals = collector(url, scrape_interval_seconds=15)
    observed = await signals.collect([wanted], NOW)
    await signals.close()
    return observed[wanted.uid]


@pytest.mark.parametrize("source", [*SOURCES.values(), {"preset": "opentelemetry"}], ids=[*SOURCES, "milliseconds"])
async def test_the_latency_is_that_of_the_runs(url, source):
    observed = await observe(url, "slow", **source)
    assert observed.value(S.LATENCY) == pytest.approx(30 + 0.95 * 30)
    assert observed.signal(S.LATENCY).detail == "n = 36"
    assert observed.value(S.RUN_SHARE) == pytest.approx(0.3 / 10.3)
    assert observed.value(S.REQUEST_RATE_60) == pytest.approx(10.3), "quick requests are still load"


@every_source
@pytest.mark.parametrize(("workload", "ratio"), [("failing", 0.15), ("refusing", 1.0), ("quick", 0.01 / 10.01)])
async def test_the_error_ratio_is_a_share_of_the_runs(url, source, workload, ratio):
    assert (await observe(url, workload, **source)).value(S.ERROR_RATIO) == pytest.approx(ratio)


async def test_a_quick_failure_is_a_run(url):
    assert (await observe(url, "plain", gated=True)).value(S.ERROR_RATIO) == pytest.approx(0.25)


@pytest.mark.parametrize(("target", "latency"), [(30.0, 0.95 * 0.1 * 10.3 / 10), (3.0, 0.1 + 0.95 * 0.25)])
async def test_a_tight_target_makes_shorter_requests_runs(url, target, latency):
    observed = await observe(url, "fast", latency_target_seconds=target)
    assert observed.value(S.LATENCY) == pytest.approx(latency)


async def test_above_the_highest_bucket_the_mean_of_the_runs_is_a_lower_bound(url):
    assert 65 < (await observe(url, "saturated", latency_target_seconds=65.0)).value(S.LATENCY) <= 70


async def test_without_a_latency_objective_every_request_is_a_run(url):
    observed = await observe(url, "failing", latency_quantile=None, latency_target_seconds=None)
    assert observed.value(S.ERROR_RATIO) == pytest.approx(0.045 / 10.3)
