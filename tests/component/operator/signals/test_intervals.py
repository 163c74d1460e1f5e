"""Detection of the scrape interval, with a real Prometheus whose jobs have different intervals."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import Final

import pytest
from aiohttp import web

from agentscaler.api.conditions import ConditionType, Reason
from agentscaler.api.spec import AgentDeploymentSpec
from agentscaler.catalog.metrics import Metric, MetricKind
from agentscaler.controller.resolve import REQUIRED
from agentscaler.core.decide import decide
from agentscaler.core.model.observation import Health, Observation, SignalName
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Target
from agentscaler.frameworks.registry import PRESETS
from agentscaler.policy.resolve import resolve
from agentscaler.signals import intervals
from agentscaler.signals.collector import Collector
from agentscaler.signals.query.request import Override, SignalRequest
from harness.prometheus import backfilled
from tests.support.effort import sampled
from tests.support.signals.fake import Clock
from tests.support.signals.proxies import VictoriaMetrics, in_front_of
from tests.support.signals.stage import NOW, PAST_SECONDS, StagedSeries, pod_name, request, server

pytestmark = [pytest.mark.varies, pytest.mark.xdist_group("servers")]

INTERVALS: Final = (5, 10, 15, 20, 30, 60, 120)
AT: Final = NOW - 1
"""The evaluation time: just before a scrape, when samples are oldest."""
BURST: Final = (300, 540)
"""Start and end of the high load of the workloads `burst-*`, in seconds since the start of their series."""


def labels(workload: str, number: int = 0) -> dict[str, str]:
    name = pod_name(workload, number=number)
    return {"namespace": "agents", "pod": name, "job": "agents", "instance": name}


def stage_burst(stage: StagedSeries, workload: str) -> None:
    """Stage two pods with 1 run each, and 20 each during the burst. A run takes 5 s."""

    def running(offset: float) -> float:
        return 20.0 if BURST[0] <= offset < BURST[1] else 1.0

    def ended(offset: float) -> float:
        return (offset + 19 * min(max(offset - BURST[0], 0), BURST[1] - BURST[0])) / 5

    for number in range(2):
        at = labels(workload, number)
        long = {"last": -1800.0}
        stage.gauge("up", 1, at, **long)
        stage.gauge("agent_queue_depth", 0, at, **long)
        stage.series("agent_inflight_requests", at, running, **long)
        stage.series("agent_requests_total", {**at, "status": "success"}, ended, **long)


def staged() -> StagedSeries:
    stage = StagedSeries()
    for seconds in (*INTERVALS, 240):
        stage.step_seconds = seconds
        stage.agent(pod_name(f"every-{seconds}"))
    for stage.step_seconds in (30, 60):
        stage_burst(stage, f"burst-{stage.step_seconds}")
    stage.step_seconds = 60
    stage.agent(pod_name("young"), first=90)
    stage.agent(pod_name("stopped"), last=240)
    stage.agent(pod_name("meshed"))
    stage.histogram("pushed_seconds", 2.0, {10.0: 1.0}, 5.0, labels("pushed"))
    for replica, last in (("a", 0), ("b", 20)):
        stage.agent(pod_name("paired"), extra={"prometheus_replica": replica}, first=PAST_SECONDS + last, last=last)
    kubelet = {**labels("every-15"), "job": "kubelet", "container": "agent"}
    stage.gauge("container_memory_working_set_bytes", 3e8, kubelet, first=PAST_SECONDS + 15, last=15 - 60)
    stage.gauge("container_memory_working_set_bytes", 3e8, {**kubelet, **labels("every-10"), "job": "kubelet"}, last=60)
    stage.counter("container_cpu_usage_seconds_total", 0.5, kubelet)
    stage.step_seconds = 15
    for number in range(9):
        forged = {**labels("every-15", number), "namespace": "other", "container": "agent"}
        stage.gauge("container_memory_working_set_bytes", 1, forged)
    stage.gauge("up", 1, {**labels("meshed"), "job": "sidecars"})
    stage.agent(pod_name("interrupted"), last=240)
    stage.agent(pod_name("interrupted"), first=45)
    return stage


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    with backfilled(staged().text) as prometheus:
        yield prometheus.url


@asynccontextmanager
async def detecting(url: str, clock: Clock | None = None, seconds: int | None = None) -> AsyncIterator[Collector]:
    """Create a collector for a server without a configured scrape interval, unless `seconds` is given."""
    main = server(url, scrape_interval_seconds=seconds)
    signals = Collector({"main": main}, PRESETS, clock=clock or Clock())
    try:
        yield signals
    finally:
        await signals.close()


def request_for(workload: str, **fields: object) -> SignalRequest:
    return request(workload, required=REQUIRED, **fields)


async def observe(signals: Collector, workload: str, at: float = AT, **fields: object) -> Observation:
    return (await signals.collect([request_for(workload, **fields)], at))[f"agents/{workload}"]


def window(observation: Observation) -> int:
    """Return the window of the shortest rate, which its detail names if it is not 60 s."""
    detail = observation.signal(SignalName.REQUEST_RATE_60).detail
    seconds = int(detail.split()[1]) if detail else 60
    assert observation.rate_seconds == seconds
    return seconds


def is_detection(form: Mapping[str, str]) -> bool:
    return "idelta" in form["query"]


async def test_each_job_gets_the_windows_of_its_own_interval(url: str) -> None:
    async with detecting(url) as signals:
        seen = await signals.collect([request_for(f"every-{seconds}") for seconds in INTERVALS], AT)
    assert [window(each) for each in (seen[f"agents/every-{n}"] for n in INTERVALS)] == [60, 60, 60, 120, 120, 300, 600]
    for uid, observation in seen.items():
        assert observation.problems == (), uid
        assert observation.value(SignalName.IN_FLIGHT) == 6, uid
        assert observation.value(SignalName.REQUEST_RATE_60) == pytest.approx(2), uid
        assert observation.value(SignalName.QUEUE_WAIT) is not None, uid
        assert observation.value(SignalName.TARGETS_UP) == 1, uid


@pytest.mark.parametrize(
    ("workload", "expected"),
    [("young", 300), ("meshed", 300), ("paired", 300), ("interrupted", 60)],
    ids=["two samples", "a faster job for a sidecar", "two replicas out of phase", "a gap in the scrapes"],
)
async def test_detection_is_not_misled(url: str, workload: str, expected: int) -> None:
    async with detecting(url) as signals:
        observation = await observe(signals, workload)
    assert (window(observation), observation.problems) == (expected, ())


async def test_pushed_metrics_without_up_are_measured(url: str) -> None:
    pushed = Metric("pushed_seconds", MetricKind.HISTOGRAM)
    async with detecting(url) as signals:
        overrides = (Override("duration", pushed), Override("requests", pushed))
        observation = await observe(signals, "pushed", overrides=overrides)
    assert observation.value(SignalName.IN_FLIGHT) == pytest.approx(10)


async def test_a_slower_kubelet_job_does_not_hide_memory_and_cpu(url: str) -> None:
    async with detecting(url) as signals:
        seen = await signals.collect([request_for("every-15"), request_for("every-10")], NOW + 10)
    assert window(seen["agents/every-15"]) == 60
    assert seen["agents/every-15"].value(SignalName.CPU_CORES) == pytest.approx(0.5)
    assert seen["agents/every-10"].value(SignalName.MEMORY_MAX_BYTES) == 3e8, "its newest sample is 70 s old"


async def test_series_of_another_namespace_do_not_change_the_interval_of_the_kubelet(url: str) -> None:
    async with detecting(url) as signals:
        seen = await signals.collect([request_for("every-10"), request_for("every-15", namespace="other")], NOW + 10)
    assert seen["agents/every-10"].value(SignalName.MEMORY_MAX_BYTES) == 3e8, "its newest sample is 70 s old"


async def test_history_and_pod_load_use_the_detected_interval(url: str) -> None:
    async with detecting(url) as signals:
        past = (await signals.history([request_for("every-60")], AT))["agents/every-60"]
        pods = await signals.pods_in_flight("main", "generic", "agents", "every-60", AT)
    assert {(each.value(SignalName.IN_FLIGHT), each.rate_seconds) for each in past} == {(6, 300)}
    assert all(each.value(SignalName.REQUEST_RATE_60) == pytest.approx(2) for each in past)
    assert pods == {pod_name("every-60"): 6}


@pytest.mark.parametrize("seconds", [30, 60])
async def test_a_service_scales_out_and_in_with_default_settings(url: str, seconds: int) -> None:
    template = {"spec": {"containers": [{"name": "agent", "image": "agent:1"}]}}
    tuning = {"replicas": {"max": 30}, "workers": {"mode": "Off", "initial": 4}}
    policy = resolve(AgentDeploymentSpec.model_validate({"replicas": 2, "template": template, "tuning": tuning})).policy
    clock, memory, target, sizes = Clock(), ControllerState(), Target(2, 2), {}
    async with detecting(url, clock) as signals:
        for clock.seconds in range(BURST[0] - 59, BURST[1] + 900, 45):
            now = NOW - PAST_SECONDS + clock.seconds
            decision = decide(policy, target, await observe(signals, f"burst-{seconds}", now), memory, now)
            available = next(each for each in decision.conditions if each.type is ConditionType.METRICS_AVAILABLE)
            assert available.status, (clock.seconds, available.message)
            memory, sizes[clock.seconds] = decision.state, decision.settings.replicas
            # Only two pods are staged, so only two are ready while the burst lasts.
            target = replace(target, replicas=decision.settings.replicas, ready_replicas=min(2, sizes[clock.seconds]))
    assert max(size for at, size in sizes.items() if at < BURST[0] + 2 * seconds) >= 4
    assert max(sizes.values()) >= 10
    assert target.replicas <= 3


async def test_a_configured_interval_takes_precedence_and_the_message_names_it(url: str) -> None:
    async with in_front_of(url, lambda _, __: None) as proxy, detecting(proxy.url, seconds=15) as signals:
        stale, sparse = [await observe(signals, "every-60", at) for at in (AT, NOW + 1)]
    assert not any(is_detection(form) for _, form, _ in proxy.seen)
    for observation, reason in ((stale, Reason.SIGNALS_STALE), (sparse, Reason.SIGNALS_EMPTY)):
        message = dict(observation.problems)[reason]
        assert "a scrape interval of 15 s (prometheus.main.scrapeIntervalSeconds)" in message
        assert "labels" not in message


async def test_scrapes_that_stop_are_stale_and_not_a_longer_interval(url: str) -> None:
    async with detecting(url) as signals:
        observation = await observe(signals, "stopped")
    assert observation.signal(SignalName.IN_FLIGHT).health is Health.STALE
    assert "The detected scrape interval is 60 s or less." in dict(observation.problems)[Reason.SIGNALS_STALE]


async def test_an_interval_above_the_maximum_is_named(url: str) -> None:
    async with detecting(url) as signals:
        await observe(signals, "every-240")
        observation = await observe(signals, "every-240", NOW + 230)
        assert observation.value(SignalName.IN_FLIGHT) == 6
        one_sample = await observe(signals, "every-240", NOW - PAST_SECONDS + 10)
        expired = await observe(signals, "every-240", NOW + 400)
    assert "longer than the supported maximum of 120 s" in one_sample.problems[0][1]
    assert "scrapes the pods at least every 2 minutes" in expired.problems[0][1]


@pytest.mark.parametrize("status", [422, 500])
async def test_failed_detection_keeps_the_last_known_interval(url: str, status: int) -> None:
    clock, failing = Clock(), [True]

    def rule(_: Mapping[str, str], form: dict[str, str]) -> web.Response | None:
        return web.Response(status=status) if failing and is_detection(form) else None

    async with in_front_of(url, rule) as proxy, detecting(proxy.url, clock) as signals:
        unknown = await signals.collect([request_for("every-15"), request_for("every-60")], AT)
        failing.clear()
        clock.seconds += intervals.RETRY_SECONDS
        detected = await observe(signals, "every-60")
        failing.append(True)
        clock.seconds += intervals.REFRESH_SECONDS
        proxy.seen.clear()
        kept = await observe(signals, "every-60")
    assert unknown["agents/every-15"].problems == ()
    assert all(unknown["agents/every-60"].value(name) is None for name in REQUIRED)
    assert "has not been detected yet, so the operator assumes 15 s" in unknown["agents/every-60"].problems[0][1]
    assert status in {code for _, form, code in proxy.seen if is_detection(form)}
    assert (window(detected), window(kept), kept.problems) == (300, 300, ())


@pytest.mark.full
async def test_detection_costs_two_queries_in_five_minutes_for_any_number_of_objects(url: str) -> None:
    clock = Clock()
    everyone = [
        request_for("every-15"),
        request_for("every-60"),
        *(request_for(f"no-pods-{number}") for number in range(1000)),
    ]
    async with in_front_of(url, lambda _, __: None) as proxy, detecting(proxy.url, clock) as signals:
        sent = []
        for clock.seconds in (0, 15, intervals.REFRESH_SECONDS - 1, intervals.REFRESH_SECONDS):
            proxy.seen.clear()
            await signals.collect(everyone, AT)
            sent.append(sum(is_detection(form) for _, form, _ in proxy.seen))
    assert sent == [2, 0, 0, 2]


@pytest.mark.parametrize("preset", sampled(sorted(PRESETS)))
async def test_the_query_of_every_preset_fits_the_limits_of_victoriametrics(url: str, preset: str) -> None:
    async with in_front_of(url, VictoriaMetrics()) as proxy, detecting(proxy.url) as signals:
        await signals.collect([request_for("every-60", preset=preset)], AT)
    assert [status for _, form, status in proxy.seen if is_detection(form)] == [200, 200]
