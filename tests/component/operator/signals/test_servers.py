"""PromQL servers that differ from a current Prometheus, and proxies in front of them."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping

import pytest
from aiohttp import web

from agentscaler.api.conditions import Reason
from agentscaler.catalog.metrics import Metric, MetricKind
from agentscaler.core.model.observation import Health, SignalName
from agentscaler.frameworks.registry import PRESETS
from agentscaler.signals import endpoint
from agentscaler.signals.collector import Collector
from agentscaler.signals.query.request import Override
from harness.prometheus import Prometheus, backfilled
from tests.support.signals.expected import EXPECTED, PODS
from tests.support.signals.fake import Clock
from tests.support.signals.proxies import VictoriaMetrics, in_front_of, tenancy
from tests.support.signals.stage import StagedSeries, collector, request, server

pytestmark = [pytest.mark.varies, pytest.mark.xdist_group("servers")]

UID = "agents/researcher"
OF_HISTOGRAMS = (SignalName.QUEUE_WAIT, SignalName.LATE_RATIO, SignalName.LATENCY, SignalName.SERVICE_TIME)


@pytest.fixture(scope="module")
def began() -> float:
    return time.time()


@pytest.fixture(scope="module")
def upstream(began: float) -> Iterator[str]:
    """A Prometheus whose series end at the start of these tests, so that a server's evaluation delay matters."""
    stage = StagedSeries(began)
    stage.agent(PODS[0], rate=2.0, errors=0.1, in_flight=6)
    stage.agent(PODS[1], rate=1.0, errors=0.4, in_flight=4)
    with backfilled(stage.text) as prometheus:
        yield prometheus.url


async def test_victoriametrics_works_without_configuration(upstream: str) -> None:
    now = time.time()
    async with in_front_of(upstream, VictoriaMetrics()) as victoria:
        signals = collector(victoria.url, scrape_interval_seconds=60)
        seen = (await signals.collect([request()], now))[UID]
        failures = signals.failures
        await signals.close()
    assert failures == 0
    assert seen.problems == ()
    assert seen.service_buckets
    for name in OF_HISTOGRAMS:
        assert seen.value(name) == pytest.approx(EXPECTED[name], rel=0.05), name
    asked = [form for _, form, status in victoria.seen if status == 200 and "agent_inflight_requests" in form["query"]]
    assert asked
    assert all(form["nocache"] == "1" and float(form["time"]) == pytest.approx(now, abs=0.001) for form in asked)


@pytest.mark.full
async def test_prometheus_needs_one_capability_query_and_no_extra_parameters(upstream: str) -> None:
    async with in_front_of(upstream, lambda _, __: None) as plain:
        signals = collector(plain.url)
        await signals.collect([request()], time.time())
        sent = signals.queries
        await signals.close()
    assert len(plain.seen) == sent + 1
    assert not any("nocache" in form for _, form, _ in plain.seen)


async def test_fifty_namespaces_do_not_make_a_query_too_long(upstream: str) -> None:
    async with in_front_of(upstream, VictoriaMetrics()) as victoria:
        signals = collector(victoria.url, scrape_interval_seconds=60)
        everyone = [request(), *(request("x", f"a-team-with-a-long-name-{number}") for number in range(60))]
        seen = (await signals.collect(everyone, time.time()))[UID]
        failures = signals.failures
        await signals.close()
    assert failures == 0
    assert seen.value(SignalName.IN_FLIGHT) == 10
    assert max(len(form["query"]) for _, form, status in victoria.seen if status == 200) <= VictoriaMetrics.longest


@pytest.mark.full
async def test_capabilities_are_detected_again_within_a_minute(upstream: str) -> None:
    clock = Clock()
    rules = [VictoriaMetrics()]
    async with in_front_of(upstream, lambda url, form: rules[0](url, form) if rules else None) as proxy:
        signals = Collector({"main": server(proxy.url, scrape_interval_seconds=60)}, PRESETS, clock=clock)

        async def native() -> bool:
            clock.seconds += endpoint.LEARN_SECONDS
            proxy.seen.clear()
            seen = (await signals.collect([request()], time.time()))[UID]
            assert seen.value(SignalName.QUEUE_WAIT) is not None
            return any("histogram_sum" in form["query"] for _, form, _ in proxy.seen)

        assert not await native()
        rules.clear()
        assert await native()
        rules.append(VictoriaMetrics())
        assert not await native()
        await signals.close()


async def test_failed_capability_detection_keeps_the_previous_result(upstream: str) -> None:
    clock = Clock()
    victoria = VictoriaMetrics()
    async with in_front_of(upstream, victoria) as proxy:
        signals = Collector({"main": server(proxy.url, scrape_interval_seconds=60)}, PRESETS, clock=clock)
        await signals.collect([request()], time.time())

        def silent(url: Mapping[str, str], form: dict[str, str]) -> web.Response | None:
            return web.Response(status=500) if "vector(time())" in form["query"] else victoria(url, form)

        proxy.rule = silent
        clock.seconds += endpoint.LEARN_SECONDS
        seen = (await signals.collect([request()], time.time()))[UID]
        await signals.close()
    assert seen.problems == ()
    assert seen.value(SignalName.QUEUE_WAIT) is not None


async def test_tenancy_port_gets_the_namespace_in_the_url(upstream: str) -> None:
    async with in_front_of(upstream, tenancy) as proxy:
        for parameters, value in (((("namespace", "agents"),), 10), ((), None)):
            signals = collector(proxy.url, scrape_interval_seconds=60, parameters=parameters)
            seen = (await signals.collect([request()], time.time()))[UID]
            await signals.close()
            assert seen.value(SignalName.IN_FLIGHT) == value
    message = dict(seen.problems)[Reason.QUERY_REFUSED]
    assert "HTTP 400: Bad Request. The request or configuration is malformed." in message


async def test_unsupported_override_name_is_reported_on_its_object(upstream: str) -> None:
    dotted = Override("in_flight", Metric("gen_ai.runs.active", MetricKind.GAUGE, (("k8s.pod.name", "x"),)))
    async with in_front_of(upstream, VictoriaMetrics()) as old:
        signals = collector(old.url, scrape_interval_seconds=60)
        seen = await signals.collect([request(), request("other", overrides=(dotted,))], time.time())
        assert signals.failures == 0
        await signals.close()
    assert seen[UID].problems == ()
    other = seen["agents/other"]
    assert other.signal(SignalName.IN_FLIGHT).health is Health.ERROR
    assert (
        "'gen_ai.runs.active': this server does not support names with characters other than"
        in dict(other.problems)[Reason.QUERY_REFUSED]
    )


async def test_unsupported_server_label_is_a_configuration_error(upstream: str) -> None:
    async with in_front_of(upstream, VictoriaMetrics()) as old:
        signals = collector(old.url, pod_label="k8s.pod.name")
        for _ in range(2):
            seen = (await signals.collect([request()], time.time()))[UID]
        lacking = signals.lacking()
        await signals.close()
    assert lacking.startswith("prometheus.main: label k8s.pod.name: this server does not support names")
    assert "k8s.pod.name" in dict(seen.problems)[Reason.SERVER_NOT_CONFIGURED]


@pytest.mark.full
async def test_dotted_opentelemetry_names_are_read_unchanged(prometheus: Prometheus) -> None:
    now = time.time()
    at = {"k8s.namespace.name": "agents", "k8s.pod.name": PODS[0], "job": "agents", "service.instance.id": "a"}

    def quoted(name: str, value: float, **labels: str) -> str:
        pairs = ",".join(f'"{label}"="{text}"' for label, text in {**at, **labels}.items())
        return "\n".join(f'{{"{name}",{pairs}}} {value * offset!r} {now - 600 + offset}' for offset in range(0, 601, 5))

    lines = [quoted("gen_ai.runs.active", 0.01)]
    lines += [quoted("gen_ai.wait_bucket", rate, le=le) for le, rate in (("1e+06", 1.5), ("5e+06", 1.9), ("+Inf", 2.0))]
    lines += [quoted("gen_ai.wait_count", 2.0), quoted("gen_ai.wait_sum", 2.0)]
    prometheus.backfill("\n".join([*lines, "# EOF", ""]))
    labels = {"namespace_label": "k8s.namespace.name", "pod_label": "k8s.pod.name"}
    signals = collector(prometheus.url, **labels, target_labels=("job", "service.instance.id"))
    overrides = (
        Override("in_flight", Metric("gen_ai.runs.active", MetricKind.GAUGE, (("service.instance.id", "a"),))),
        Override("queue_wait", Metric("gen_ai.wait", MetricKind.HISTOGRAM, (), 1e-6)),
    )
    asked = request(overrides=overrides, queue_wait_quantile=0.75, queue_wait_target_seconds=1.0)
    seen = (await signals.collect([asked], now))[UID]
    assert signals.failures == 0
    await signals.close()
    assert seen.value(SignalName.IN_FLIGHT) == pytest.approx(6)
    assert seen.value(SignalName.QUEUE_WAIT) == pytest.approx(1)
    assert seen.value(SignalName.LATE_RATIO) == pytest.approx(0.25)
