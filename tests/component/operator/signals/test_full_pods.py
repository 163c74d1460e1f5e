"""The signals that show full pods without a gate, from staged series in a real Prometheus."""

from __future__ import annotations

from collections.abc import Callable, Iterator

import pytest

from agentscaler.catalog.metrics import histogram
from agentscaler.core.model.observation import Health, Observation
from agentscaler.core.model.observation import SignalName as S
from agentscaler.signals.query.request import Override
from harness.prometheus import backfilled
from tests.support.signals.expected import WITHOUT_GATE
from tests.support.signals.stage import NOW, PAST_SECONDS, StagedSeries, collector, pod_name, request

pytestmark = pytest.mark.xdist_group("servers")


def labels(workload: str, number: int = 0, job: str = "agents") -> dict[str, str]:
    pod = pod_name(workload, number=number)
    return {"namespace": "agents", "pod": pod, "job": job, "instance": f"{job}-{pod}"}


def changed(before: float, after: float, seconds_ago: float = 200) -> Callable[[float], float]:
    return lambda offset: before if offset < PAST_SECONDS - seconds_ago else after


def add_waiting_pods(stage: StagedSeries) -> None:
    """Add pods whose scrapes wait 2 s and 0 s, with a quick sidecar each, and a pod that is gone."""
    for number, (rate, seconds) in enumerate(((2.0, changed(0.5, 2.5)), (1.0, changed(0.1, 0.1)))):
        for job in ("agents", "again"):
            stage.agent(pod_name("waits", number=number), rate=rate, job=job)
            stage.series("scrape_duration_seconds", labels("waits", number, job), seconds)
        stage.gauge("up", 1, labels("waits", number, "sidecar"))
        stage.gauge("scrape_duration_seconds", 0.001, labels("waits", number, "sidecar"))
    stage.gauge("up", 1, labels("waits", 2), last=60)
    stage.series("scrape_duration_seconds", labels("waits", 2), changed(0, 9), last=60)


def add_failing_scrapes(stage: StagedSeries) -> None:
    targets = [
        (labels("silent", 0), changed(1, 0), changed(0, 10)),
        (labels("silent", 1), changed(0, 0), changed(10, 10)),
        (labels("silent", 2), changed(1, 0), changed(0, 0)),  # The connection is refused.
        (labels("meshed"), changed(1, 0), changed(0, 10)),
        (labels("meshed", job="sidecar"), changed(1, 1), changed(0, 0)),
        (labels("blocked"), changed(1, 1), changed(0, 0)),
        (labels("blocked", job="sidecar"), changed(0, 0), changed(10, 10)),
    ]
    for target, up, seconds in targets:
        stage.series("up", target, up)
        stage.series("scrape_duration_seconds", target, seconds)


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    stage = StagedSeries()
    add_waiting_pods(stage)
    add_failing_scrapes(stage)
    stage.agent(pod_name("untimed"))
    stage.agent(pod_name("losing"))
    stage.series("up", labels("losing", 1), changed(1, 0))
    for number, rate in enumerate((0.5, 0.25)):
        stage.gauge("up", 1, labels("mapped", number))
        stage.histogram("run_milliseconds", rate, {10_000: 1.0}, 8_000, labels("mapped", number))
    with backfilled(stage.text) as prometheus:
        yield prometheus.url


async def observe(url: str, workload: str, **fields: object) -> Observation:
    signals = collector(url)
    seen = await signals.collect([request(workload, **fields)], NOW)
    await signals.close()
    return seen[f"agents/{workload}"]


async def test_the_scrape_wait_is_the_mean_excess_of_the_current_pods(url: str) -> None:
    seen = await observe(url, "waits")
    assert seen.value(S.SCRAPE_WAIT) == pytest.approx((2.0 + 0.0) / 2)
    assert seen.value(S.TARGETS_TIMED_OUT) == 0


async def test_timeouts_are_measured_although_every_scrape_fails(url: str) -> None:
    seen = await observe(url, "silent")
    assert seen.value(S.TARGETS_UP) == 0
    assert seen.value(S.TARGETS_TIMED_OUT) == 2
    assert seen.value(S.SCRAPE_WAIT) == pytest.approx(10 / 3)


@pytest.mark.parametrize(("workload", "pods"), [("meshed", 1), ("blocked", 0)])
async def test_beside_a_working_job_only_a_target_that_has_worked_times_out(url: str, workload: str, pods: int) -> None:
    assert (await observe(url, workload)).value(S.TARGETS_TIMED_OUT) == pods


async def test_a_server_without_scrape_durations_causes_no_problem(url: str) -> None:
    seen = await observe(url, "untimed")
    assert seen.signal(S.SCRAPE_WAIT).health is Health.EMPTY
    assert seen.signal(S.TARGETS_TIMED_OUT).health is Health.EMPTY
    assert seen.problems == ()


@pytest.mark.parametrize("name", [S.BUSIEST_POD_LOAD_60, S.BUSIEST_POD_LOAD_300], ids=str)
async def test_the_load_of_the_busiest_pod_follows_the_duration_metric(url: str, name: S) -> None:
    assert (await observe(url, "waits")).value(name) == pytest.approx(2.0 * 12)
    overrides = (Override("duration", histogram("run_milliseconds", scale=0.001)),)
    assert (await observe(url, "mapped", overrides=overrides)).value(name) == pytest.approx(0.5 * 8)
    assert (await observe(url, "losing")).signal(name).health is Health.PARTIAL


async def test_the_recent_run_time_follows_the_duration_metric(url: str) -> None:
    assert (await observe(url, "waits")).value(S.SERVICE_TIME_120) == pytest.approx(
        (await observe(url, "waits")).value(S.SERVICE_TIME)
    )
    overrides = (Override("duration", histogram("run_milliseconds", scale=0.001)),)
    assert (await observe(url, "mapped", overrides=overrides)).value(S.SERVICE_TIME_120) == pytest.approx(8)


async def test_an_object_with_a_gate_has_none_of_these_signals(url: str) -> None:
    assert not WITHOUT_GATE & (await observe(url, "waits", gated=True)).signals.keys()
