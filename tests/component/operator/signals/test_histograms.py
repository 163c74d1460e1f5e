"""Quantiles of classic, converted and exponential histograms, and of saturated ones."""

from __future__ import annotations

import asyncio
import itertools
import time
from collections.abc import AsyncIterator, Callable
from dataclasses import replace

import pytest
import pytest_asyncio
import yaml
from aiohttp import web

from agentscaler.api.conditions import Reason
from agentscaler.catalog.metrics import Metric, MetricKind
from agentscaler.core.model.observation import Health, Observation, SignalName
from agentscaler.signals.query.request import Override, SignalRequest
from harness.process import WAIT_TIMEOUT_SECONDS
from harness.prometheus import Prometheus
from tests.support.signals.stage import NOW, StagedSeries, collector, request

pytestmark = [pytest.mark.varies, pytest.mark.xdist_group("servers")]

LABELS = {"namespace": "agents", "pod": "researcher-5d9c7b-bcdfg", "job": "agents", "instance": "a"}
GUIDE_BUCKETS = {1.0: 0.1, 10.0: 0.5}

Condition = Callable[[Observation], bool]


async def observed(signals_url: str, wanted: SignalRequest, condition: Condition, interval: int = 1) -> Observation:
    """Collect once a second until the condition holds."""
    end = time.monotonic() + WAIT_TIMEOUT_SECONDS
    while True:
        # A new collector each time, so that nothing is cached.
        signals = collector(signals_url, scrape_interval_seconds=interval)
        observation = (await signals.collect([wanted], time.time()))[wanted.uid]
        await signals.close()
        if condition(observation):
            return observation
        assert time.monotonic() < end, observation
        await asyncio.sleep(0.5)


def saturated(labels: dict[str, str]) -> StagedSeries:
    stage = StagedSeries()
    stage.gauge("agent_inflight_requests", 1, labels)
    stage.counter("agent_requests_total", 1.0, {**labels, "status": "success"})
    stage.histogram("agent_request_duration_seconds", 1.0, GUIDE_BUCKETS, 47.0, {**labels, "status": "success"})
    return stage


@pytest.mark.parametrize(
    ("quantile", "target", "value"),
    [
        (0.95, 10.0, 47.0),
        (0.95, 30.0, (47.0 - 0.1) / 0.9),  # a tenth of the requests are quick, and take at most 1 s
        (0.95, 60.0, None),
        (0.6, 5.0, 10.0),
        (0.6, 30.0, None),
    ],
)
async def test_above_the_highest_bucket_a_latency_is_only_a_lower_bound(
    prometheus: Prometheus, quantile: float, target: float, value: float | None
) -> None:
    prometheus.backfill(saturated(LABELS).text)
    signals = collector(prometheus.url)
    wanted = request(latency_quantile=quantile, latency_target_seconds=target)
    observation = (await signals.collect([wanted], NOW))[wanted.uid]
    await signals.close()
    latency = observation.signal(SignalName.LATENCY)
    assert latency.health is (Health.FRESH if value else Health.INVALID)
    assert latency.value == pytest.approx(value)
    assert Reason.HISTOGRAM_SATURATED in dict(observation.problems)
    assert "10 s" in dict(observation.problems)[Reason.HISTOGRAM_SATURATED]


async def test_a_quantile_inside_the_buckets_is_not_saturated(prometheus: Prometheus) -> None:
    prometheus.backfill(saturated(LABELS).text)
    signals = collector(prometheus.url)
    observation = (await signals.collect([request(latency_quantile=0.3)], NOW))["agents/researcher"]
    await signals.close()
    assert observation.value(SignalName.LATENCY) == pytest.approx(1 + 9 * (0.3 - 0.1) / 0.4)
    assert Reason.HISTOGRAM_SATURATED not in dict(observation.problems)


async def latency_of(prometheus: Prometheus, shares: dict[float, float], target_seconds: float) -> Observation:
    stage = StagedSeries()
    stage.gauge("agent_inflight_requests", 1, LABELS)
    stage.counter("agent_requests_total", 1.0, {**LABELS, "status": "success"})
    stage.histogram("agent_request_duration_seconds", 1.0, shares, 2.0, {**LABELS, "status": "success"})
    prometheus.backfill(stage.text)
    signals = collector(prometheus.url)
    wanted = request(latency_target_seconds=target_seconds, queue_wait_quantile=None, required=frozenset())
    observation = (await signals.collect([wanted], NOW))["agents/researcher"]
    await signals.close()
    return observation


@pytest.mark.parametrize(("share", "met"), [(0.94, False), (0.95, True), (0.96, True)])
async def test_objective_on_a_bucket_bound_is_evaluated_exactly(
    prometheus: Prometheus, share: float, met: bool
) -> None:
    observation = await latency_of(prometheus, {1.0: 0.2, 10.0: share, 60.0: 1.0}, 10.0)
    latency = observation.value(SignalName.LATENCY)
    assert latency is not None
    assert (latency <= 10.0 + 1e-6) is met
    assert not observation.problems


@pytest.mark.parametrize(
    ("target", "value"),
    [
        (5.0, None),  # the runs may all have taken 2 s, or 9 s
        (0.5, 1 + 9 * (0.95 - 0.1) / 0.9),  # certainly above the objective
        (30.0, 1 + 9 * 0.95),  # certainly below the objective, and the requests of up to 1 s are no runs
    ],
)
async def test_objective_inside_a_wide_bucket_cannot_be_evaluated(
    prometheus: Prometheus, target: float, value: float | None
) -> None:
    observation = await latency_of(prometheus, {0.25: 0.05, 0.5: 0.06, 1.0: 0.1, 10.0: 1.0, 60.0: 1.0}, target)
    latency = observation.signal(SignalName.LATENCY)
    assert latency.health is (Health.INVALID if value is None else Health.FRESH)
    assert latency.value == (value if value is None else pytest.approx(value))
    advice = dict(observation.problems).get(Reason.HISTOGRAM_COARSE, "")
    assert ("from 1 to 10 s" in advice) is (target == 5.0)
    assert ("from 10 to 60 s" in advice) is (target == 30.0)


async def test_objective_inside_a_narrow_bucket_is_evaluated(prometheus: Prometheus) -> None:
    observation = await latency_of(prometheus, {2.5: 0.1, 5.0: 0.5, 10.0: 1.0, 20.0: 1.0}, 8.0)
    assert observation.value(SignalName.LATENCY) == pytest.approx(5 + 5 * (0.95 - 0.5) / 0.5)
    assert not observation.problems


@pytest.mark.parametrize(
    ("target", "late"),
    [
        (5.0, 0.2),
        (0.25, 0.9),
        (60.0, 0.0),
        (7.0, None),  # no bucket ends there
    ],
)
async def test_the_share_of_late_runs_is_exact_where_a_bucket_ends_at_the_objective(
    prometheus: Prometheus, target: float, late: float | None
) -> None:
    stage = StagedSeries()
    for pod, rate in (("bcdfg", 1.0), ("fghjk", 3.0)):
        labels = {**LABELS, "pod": f"researcher-5d9c7b-{pod}", "instance": pod}
        stage.gauge("agent_inflight_requests", 1, labels)
        stage.histogram("agent_queue_wait_seconds", rate, {0.25: 0.1, 5.0: 0.8, 60.0: 1.0}, 2.0, labels)
    prometheus.backfill(stage.text)
    signals = collector(prometheus.url)
    wanted = request(queue_wait_target_seconds=target, latency_quantile=None)
    observation = (await signals.collect([wanted], NOW))["agents/researcher"]
    await signals.close()
    assert observation.value(SignalName.LATE_RATIO) == (late if late is None else pytest.approx(late, abs=1e-9))
    assert observation.value(SignalName.QUEUE_WAIT) is not None


SHARES = {0.5: 0.25, 2.0: 0.75, 8.0: 0.95}


@pytest_asyncio.fixture
async def exporter() -> AsyncIterator[str]:
    """An agent whose histograms grow by the same shares with every scrape."""
    scrapes = itertools.count(1)

    async def metrics(_: web.Request) -> web.Response:
        count = next(scrapes) * 100
        lines = ["# TYPE agent_inflight_requests gauge", "agent_inflight_requests 5"]
        lines += ["# TYPE agent_requests_total counter", f'agent_requests_total{{status="success"}} {count}']
        histograms = (("agent_request_duration_seconds", 'status="success",'), ("agent_queue_wait_seconds", ""))
        for name, labels in histograms:
            lines.append(f"# TYPE {name} histogram")
            lines += [f'{name}_bucket{{{labels}le="{bound}"}} {count * share:g}' for bound, share in SHARES.items()]
            lines.append(f'{name}_bucket{{{labels}le="+Inf"}} {count}')
            scale = 3 if labels else 1
            lines += [f"{name}_sum{{{labels}}} {count * scale}", f"{name}_count{{{labels}}} {count}"]
        return web.Response(text="\n".join(lines) + "\n")

    application = web.Application()
    application.router.add_get("/metrics", metrics)
    runner = web.AppRunner(application)
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0)
    await site.start()
    yield f"127.0.0.1:{runner.addresses[0][1]}"
    await runner.cleanup()


@pytest.mark.parametrize("always_classic", [False, True], ids=["native only", "both"])
@pytest.mark.full
async def test_classic_histograms_stored_as_native_ones_give_the_same_quantiles(
    exporter: str, always_classic: bool
) -> None:
    labels = {"namespace": "agents", "pod": LABELS["pod"], "job": "agents"}
    prometheus = Prometheus(scrape_interval_seconds=1, static_targets=[(exporter, labels)], native_histograms=True)
    configuration = yaml.safe_load(prometheus.config.read_text())
    configuration["global"]["always_scrape_classic_histograms"] = always_classic
    prometheus.config.write_text(yaml.safe_dump(configuration))
    wanted = request(queue_wait_quantile=0.9, queue_wait_target_seconds=2.0, latency_quantile=0.5, window_seconds=60)

    def measured(observation: Observation) -> bool:
        names = (SignalName.QUEUE_WAIT, SignalName.LATENCY, SignalName.SERVICE_TIME)
        return all(observation.signal(name).health is Health.FRESH for name in names) and bool(
            observation.service_buckets
        )

    await asyncio.to_thread(prometheus.start)
    try:
        observation = await observed(prometheus.url, wanted, measured)
        without_quick = await observed(prometheus.url, replace(wanted, latency_target_seconds=15.0), measured)
        bucket_series = prometheus.query("agent_queue_wait_seconds_bucket")
        signals = collector(prometheus.url, scrape_interval_seconds=1)
        of_release = await signals.release_runs(replace(wanted, pods=LABELS["pod"]), 0.0, time.time())
        await signals.close()
    finally:
        await asyncio.to_thread(prometheus.stop)
    assert bool(bucket_series) is always_classic
    assert observation.value(SignalName.QUEUE_WAIT) == pytest.approx(2 + 6 * (0.9 - 0.75) / 0.2)
    assert observation.value(SignalName.LATE_RATIO) == pytest.approx(0.25)
    assert observation.value(SignalName.LATENCY) == pytest.approx(0.5 + 1.5 * (0.5 - 0.25) / 0.5)
    assert observation.value(SignalName.SERVICE_TIME) == pytest.approx(2)
    assert without_quick.value(SignalName.LATENCY) == pytest.approx(0.5 + 1.5 * (0.5 * 0.75) / 0.5)
    assert without_quick.value(SignalName.RUN_SHARE) == pytest.approx(0.75, rel=0.05)
    assert [bound for bound, _ in observation.service_buckets] == [0.5, 2, 8]
    assert [share for _, share in observation.service_buckets] == pytest.approx([0.25, 0.75, 0.95])
    assert dict(of_release.buckets) == pytest.approx(dict(observation.service_buckets))


@pytest.mark.full
async def test_a_native_histogram_above_its_highest_bucket_is_saturated(exporter: str) -> None:
    labels = {"namespace": "agents", "pod": LABELS["pod"], "job": "agents"}
    prometheus = Prometheus(scrape_interval_seconds=1, static_targets=[(exporter, labels)], native_histograms=True)
    configuration = yaml.safe_load(prometheus.config.read_text())
    configuration["global"]["always_scrape_classic_histograms"] = False
    prometheus.config.write_text(yaml.safe_dump(configuration))
    wanted = request(queue_wait_quantile=None, latency_quantile=0.99, window_seconds=60, required=frozenset())
    await asyncio.to_thread(prometheus.start)
    try:
        # On a busy machine, a failed scrape can briefly add another problem.
        observation = await observed(
            prometheus.url, wanted, lambda o: [reason for reason, _ in o.problems] == [Reason.HISTOGRAM_SATURATED]
        )
    finally:
        await asyncio.to_thread(prometheus.stop)
    assert observation.value(SignalName.LATENCY) == 8


@pytest.mark.full
async def test_exponential_native_histograms_are_read(prometheus: Prometheus) -> None:
    """Prometheus exports native histograms itself, so it is scraped as if it were an agent."""
    address = prometheus.url.removeprefix("http://")
    configuration = yaml.safe_load(prometheus.config.read_text())
    configuration["global"]["scrape_native_histograms"] = True
    configuration["scrape_configs"] = [
        {
            "job_name": "self",
            "static_configs": [{"targets": [address], "labels": {"namespace": "agents", "pod": LABELS["pod"]}}],
        }
    ]
    prometheus.config.write_text(yaml.safe_dump(configuration))
    prometheus.reload()
    metric = Metric("prometheus_http_request_duration_seconds", MetricKind.HISTOGRAM, (("handler", "/api/v1/query"),))
    gauge = Metric("prometheus_engine_queries", MetricKind.GAUGE)
    overrides = (Override("duration", metric), Override("in_flight", gauge), Override("queue_wait", metric))
    wanted = request(queue_wait_quantile=0.9, latency_quantile=None, window_seconds=60, overrides=overrides)
    signals = collector(prometheus.url, scrape_interval_seconds=1)
    end = time.monotonic() + WAIT_TIMEOUT_SECONDS
    name, selector = metric.name, '{handler="/api/v1/query",namespace="agents"}'
    while True:
        now = time.time()
        observation = (await signals.collect([wanted], now))[wanted.uid]
        signal = observation.signal(SignalName.QUEUE_WAIT)
        expected = prometheus.query(f"histogram_quantile(0.9, sum(rate({name}{selector}[60s])))", now)
        # The values differ if a scrape that started before `now` finished between the two queries.
        if signal.health is Health.FRESH and expected and signal.value == pytest.approx(float(expected[0]["value"][1])):
            break
        assert time.monotonic() < end, (observation, expected)
        await asyncio.sleep(0.5)
    await signals.close()
    assert not prometheus.query(f"{name}_bucket{selector}", now), "the histogram must have no classic series"
