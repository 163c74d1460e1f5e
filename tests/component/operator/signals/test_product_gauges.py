"""The load of LiteLLM and LibreChat, as it is recognized. Prometheus is real, and the series are modelled."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from agentscaler.core.model.observation import Health
from agentscaler.core.model.observation import SignalName as S
from agentscaler.signals.evaluation.cross_checks import LEAKING_GAUGE
from harness.prometheus import backfilled
from tests.support.signals.recognized import observe_recognized
from tests.support.signals.stage import NOW, StagedSeries, pod_name

pytestmark = pytest.mark.xdist_group("servers")

SECONDS, RUN_SECONDS, RUNS = 660, 10, 20
RATE = RUNS / RUN_SECONDS
OPEN_CALLS, CALLS = "litellm_in_flight_requests", "litellm_proxy_total_requests_metric_total"


class Pod:
    """Adds the series of a workload's only pod."""

    def __init__(self, stage: StagedSeries, workload: str) -> None:
        self.stage = stage
        self.labels = {"namespace": "agents", "pod": pod_name(workload), "job": "agents", "instance": workload}
        self.gauge("up", 1)

    def gauge(self, name: str, value: float, **labels: str) -> None:
        self.stage.gauge(name, value, self.labels | labels, first=SECONDS)

    def timer(self, name: str, rate: float, **labels: str) -> None:
        shares = {5.0: 0.0, 15.0: 1.0, 60.0: 1.0}
        self.stage.histogram(name, rate, shares, RUN_SECONDS, self.labels | labels, first=SECONDS)

    def calls(self, rate: float) -> None:
        self.stage.counter(CALLS, rate, self.labels | {"status_code": "200"}, first=SECONDS)
        self.timer("litellm_request_total_latency_metric", rate)

    def refusals(self, rate: float) -> None:
        self.stage.counter(CALLS, rate, self.labels | {"status_code": "429"}, first=SECONDS)

    def single_calls(self, count: int) -> None:
        """Add keys that have each made one call, so that no rate counts them."""
        for key in range(count):
            labels = self.labels | {"hashed_api_key": str(key)}
            self.stage.gauge(CALLS, 1, labels | {"status_code": "200"}, first=60)
            self.stage.gauge("litellm_request_total_latency_metric_count", 1, labels, first=60)


def add_litellm(stage: StagedSeries) -> None:
    for workload, gauge in (("limited", RUNS + 1), ("old", None), ("leaking", 5 * RUNS)):
        pod = Pod(stage, workload)
        pod.calls(RATE)
        pod.refusals(10)
        if gauge:
            pod.gauge(OPEN_CALLS, gauge)
    pod = Pod(stage, "keys")
    pod.calls(RATE / 4)
    pod.single_calls(round(600 * RATE * 3 / 4))
    pod.gauge(OPEN_CALLS, RUNS + 1)
    pod = Pod(stage, "idle")
    pod.calls(0)
    pod.gauge(OPEN_CALLS, 1)
    pod = Pod(stage, "port")
    pod.calls(0.01)
    stage.series(OPEN_CALLS, pod.labels, lambda offset: float(offset > SECONDS / 2), first=SECONDS)


def add_librechat(stage: StagedSeries) -> None:
    for workload, jobs, method in (("web", RUNS, "GET"), ("api", RUNS, "POST"), ("assistants", 0, "POST")):
        pod = Pod(stage, workload)
        pod.gauge("generation_jobs_in_flight", jobs, store="redis")
        pod.gauge("http_requests_in_flight", 1, method="GET", path="/metrics")
        for path in ("/first", "/second"):
            pod.gauge("http_requests_in_flight", RUNS / 2, method=method, path=path)
        pod.timer("sse_stream_duration_seconds", RATE, method=method, status="200")


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    stage = StagedSeries()
    stage.step_seconds = 15
    add_litellm(stage)
    add_librechat(stage)
    with backfilled(stage.text) as prometheus:
        yield prometheus.url


@pytest.mark.parametrize(
    "workload",
    [
        pytest.param("limited", id="LiteLLM with a key at its rate limit"),
        pytest.param("keys", id="LiteLLM with many keys"),
        pytest.param("web", id="the web interface of LibreChat"),
        pytest.param("api", id="calls of LibreChat that are also jobs"),
        pytest.param("assistants", id="calls of LibreChat that are no jobs"),
    ],
)
async def test_each_open_run_counts_once(url: str, workload: str) -> None:
    seen, runs_by_pod = await observe_recognized(url, workload, NOW)
    assert (seen.value(S.IN_FLIGHT), seen.signal(S.IN_FLIGHT).derived) == (RUNS, False)
    assert runs_by_pod == {pod_name(workload): RUNS}
    assert (seen.value(S.ERROR_RATIO), seen.value(S.LATENCY)) == pytest.approx((0, 14.5))
    assert seen.problems == ()


async def test_a_litellm_without_the_gauge_has_a_derived_load_without_its_refusals(url: str) -> None:
    seen, _ = await observe_recognized(url, "old", NOW)
    assert (seen.value(S.IN_FLIGHT), seen.signal(S.IN_FLIGHT).derived) == (pytest.approx(RUNS), True)
    assert (seen.value(S.ERROR_RATIO), seen.problems) == (0, ())


async def test_a_litellm_that_only_answers_scrapes_is_idle(url: str) -> None:
    seen, _ = await observe_recognized(url, "idle", NOW)
    assert (seen.value(S.IN_FLIGHT), seen.signal(S.LATENCY).health, seen.problems) == (0, Health.IDLE, ())


async def test_with_a_port_for_metrics_the_only_call_of_litellm_is_not_taken_for_the_scrape(url: str) -> None:
    seen, _ = await observe_recognized(url, "port", NOW)
    assert seen.value(S.IN_FLIGHT) == 1


async def test_idle_streams_in_the_gauge_of_litellm_are_still_reported(url: str) -> None:
    seen, _ = await observe_recognized(url, "leaking", NOW)
    assert seen.problems[0][1] == LEAKING_GAUGE
    assert seen.signal(S.IN_FLIGHT).value == pytest.approx(RUNS)
