"""The arrivals and the run time, from staged series in a real Prometheus."""

from __future__ import annotations

from collections.abc import Callable, Iterator

import pytest

from agentscaler.catalog.metrics import gauge
from agentscaler.core.model.observation import Health, Observation
from agentscaler.core.model.observation import SignalName as S
from agentscaler.signals.evaluation.health import LOAD_NOT_SCRAPED
from agentscaler.signals.query.request import Override
from harness.prometheus import backfilled
from tests.support.signals.stage import NOW, PAST_SECONDS, StagedSeries, collector, pod_name, request

pytestmark = pytest.mark.xdist_group("servers")

BURST_SECONDS = 15


def labels(workload: str, number: int = 0, job: str = "agents") -> dict[str, str]:
    pod = pod_name(workload, number=number)
    return {"namespace": "agents", "pod": pod, "job": job, "instance": f"agents-{pod}"}


def with_burst(usual: float, burst: float, seconds: float = BURST_SECONDS) -> Callable[[float], float]:
    """Return a counter whose rate has changed some seconds ago."""
    return lambda offset: usual * offset + (burst - usual) * max(offset - PAST_SECONDS + seconds, 0.0)


def add_counters(stage: StagedSeries, workload: str, other_seconds: int) -> None:
    """Add what the first job of the chart's PodMonitor stores of a gate."""
    stage.step_seconds = other_seconds
    at = labels(workload)
    stage.gauge("up", 1, at)
    stage.counter("agent_requests_total", 1, {**at, "status": "success"})
    stage.histogram("agent_request_duration_seconds", 1, {30.0: 1.0}, 12, {**at, "status": "success"})
    stage.counter("agent_run_seconds_total", 7, at)


def add_split_scrapes(stage: StagedSeries, workload: str, other_seconds: int) -> None:
    """Add a gate whose load has a quicker job of its own, as with the chart's PodMonitor."""
    add_counters(stage, workload, other_seconds)
    stage.step_seconds = 5
    at = labels(workload, job="agents-load")
    stage.gauge("up", 1, at)
    stage.gauge("agent_inflight_requests", 8, at)
    stage.gauge("agent_queue_depth", 2, at)
    stage.series("agent_arrivals_total", at, with_burst(1, 4))


def add_long_queue(stage: StagedSeries) -> None:
    """Add an old gate with runs of 10 s. In the last 15 s, runs that had waited for 9,000 s in all have started."""
    at = labels("queued")
    stage.gauge("up", 1, at)
    stage.gauge("agent_inflight_requests", 10, at)
    stage.counter("agent_requests_total", 1, {**at, "status": "success"})
    stage.histogram("agent_request_duration_seconds", 1, {30.0: 1.0}, 10, {**at, "status": "success"})
    stage.series("agent_queue_wait_seconds_sum", at, with_burst(0, 600))


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    stage = StagedSeries()
    add_counters(stage, "halved", 15)
    add_split_scrapes(stage, "split", 15)
    add_split_scrapes(stage, "rare", 60)
    add_long_queue(stage)
    for number in range(2):
        stage.agent(pod_name("mixed", number=number))
    stage.counter("agent_arrivals_total", 2, labels("mixed"))
    stage.counter("agent_run_seconds_total", 2 * 6, labels("mixed"))
    stage.step_seconds = 15
    stage.agent(pod_name("slow"))
    stage.series("agent_arrivals_total", labels("slow"), with_burst(1, 4))
    with backfilled(stage.text) as prometheus:
        yield prometheus.url


async def observe(url: str, workload: str, **fields: object) -> Observation:
    signals = collector(url, scrape_interval_seconds=None)
    asked = request(workload, **{"gated": True, "required": frozenset({S.IN_FLIGHT}), **fields})
    observation = (await signals.collect([asked], NOW))[asked.uid]
    await signals.close()
    return observation


@pytest.mark.parametrize("workload", ["split", "rare"])
async def test_the_load_can_have_a_quicker_job_than_the_other_series(url: str, workload: str) -> None:
    seen = await observe(url, workload)
    expected = {S.ARRIVAL_RATE: 4, S.IN_FLIGHT: 8, S.QUEUE_DEPTH: 2, S.REQUEST_RATE_60: 1, S.SERVICE_TIME: 7}
    expected |= {S.TARGETS: 1, S.TARGETS_UP: 1, S.PODS_REPORTING: 1}
    assert {name: seen.value(name) for name in expected} == pytest.approx(expected)
    assert 1 < seen.value(S.ARRIVAL_RATE_60) < 2
    assert not seen.problems


async def test_a_gate_whose_load_is_not_scraped_is_reported_and_its_load_is_not_derived(url: str) -> None:
    seen = await observe(url, "halved")
    assert seen.problems[0] == ("NotScraped", LOAD_NOT_SCRAPED)
    assert seen.signal(S.IN_FLIGHT).health is Health.EMPTY
    signals = collector(url)
    past = await signals.history([request("halved", gated=True)], NOW)
    await signals.close()
    assert {each.value(S.IN_FLIGHT) for each in past["agents/halved"]} == {None}


async def test_the_same_series_without_a_gate_give_a_derived_load(url: str) -> None:
    seen = await observe(url, "halved", gated=False)
    assert (seen.value(S.IN_FLIGHT), seen.problems) == (pytest.approx(7), ())


async def test_a_gate_without_any_series_is_not_said_to_lack_only_its_load(url: str) -> None:
    assert LOAD_NOT_SCRAPED not in dict((await observe(url, "absent")).problems).values()


async def test_the_recent_rate_needs_only_the_last_two_scrapes(url: str) -> None:
    assert (await observe(url, "slow")).value(S.ARRIVAL_RATE) == pytest.approx(4)


async def test_during_an_upgrade_the_arrivals_are_unknown_and_each_pod_gives_its_own_run_time(url: str) -> None:
    seen = await observe(url, "mixed")
    assert seen.signal(S.ARRIVAL_RATE).health is Health.EMPTY
    assert seen.value(S.SERVICE_TIME) == pytest.approx((6 + 10) / 2)


async def test_the_waits_of_runs_in_flight_do_not_shorten_the_run_time(url: str) -> None:
    assert (await observe(url, "queued")).value(S.SERVICE_TIME) == pytest.approx(10, rel=0.03)


async def test_the_arrivals_do_not_apply_to_an_overridden_gauge(url: str) -> None:
    seen = await observe(url, "split", overrides=(Override("in_flight", gauge("agent_queue_depth")),))
    assert (seen.value(S.IN_FLIGHT), seen.value(S.ARRIVAL_RATE)) == (2, None)


async def test_one_query_reads_the_arrivals_between_decisions(url: str) -> None:
    signals, rates = collector(url, scrape_interval_seconds=15), {}
    requests = [request(name, gated=True) for name in ("split", "slow", "queued", "rare")]
    await signals.collect(requests, NOW)
    before = signals.queries
    await signals.arrivals({each.uid for each in requests[:3]}, NOW, rates.__setitem__)
    await signals.close()
    assert rates == pytest.approx({"agents/split": 4, "agents/slow": 4})
    assert signals.queries == before + 1
