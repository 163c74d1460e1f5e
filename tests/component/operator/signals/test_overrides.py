"""Metric overrides: valid ones are read, invalid ones are rejected, and none can inject PromQL."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
import requests
from hypothesis import given
from hypothesis import strategies as st

from agentscaler.api.conditions import Reason
from agentscaler.catalog.metrics import Metric, MetricKind
from agentscaler.core.model.observation import Health, SignalName
from agentscaler.signals.client.errors import InvalidOverride
from agentscaler.signals.query.promql import Dialect
from agentscaler.signals.query.request import Override
from harness.process import REQUEST_SECONDS
from harness.prometheus import Prometheus, backfilled
from tests.support.effort import examples
from tests.support.signals.stage import NOW, StagedSeries, collector, request, server

pytestmark = [pytest.mark.varies, pytest.mark.xdist_group("servers")]

LABELS = {"namespace": "agents", "pod": "own-5d9c7b-bcdfg", "job": "agents", "instance": "a"}
IN_FLIGHT = Override("in_flight", Metric("my_busy", MetricKind.GAUGE, (("pool", 'a "quoted" \\ one'),)))
LATENCY = Override("successful_duration", Metric("my_milliseconds", MetricKind.HISTOGRAM, (), 0.001))
REFUSED = Override("in_flight", Metric("my_busy", MetricKind.GAUGE, (("pool", "~(?=x)y"),)))


@pytest.fixture(scope="module")
def prometheus_with_own_metrics() -> Iterator[Prometheus]:
    stage = StagedSeries()
    stage.agent("usual-5d9c7b-bcdfg")
    stage.agent("old-5d9c7b-bcdfg")
    stage.agent(LABELS["pod"])
    stage.gauge("my_busy", 3, {**LABELS, "pool": 'a \\"quoted\\" \\\\ one'})
    stage.gauge("my_busy", 40, {**LABELS, "pool": "another"})
    stage.histogram("my_milliseconds", 2.0, {100.0: 0.5, 1000.0: 1.0}, 300.0, LABELS)
    stage.counter("my_ended_total", 5.0, LABELS)
    stage.histogram(
        "old_milliseconds", 2.0, {100.0: 0.5, 1000.0: 1.0}, 300.0, {**LABELS, "pod": "old-5d9c7b-bcdfg"}, last=60
    )
    with backfilled(stage.text) as prometheus:
        yield prometheus


async def test_overrides_replace_single_metrics(prometheus_with_own_metrics: Prometheus) -> None:
    signals = collector(prometheus_with_own_metrics.url)
    wanted = [request("own", overrides=(IN_FLIGHT, LATENCY)), request("usual")]
    seen = await signals.collect(wanted, NOW)
    await signals.close()
    own = seen["agents/own"]
    assert own.value(SignalName.IN_FLIGHT) == 3
    assert own.value(SignalName.LATENCY) == pytest.approx(0.1 + 0.9 * 0.9)
    assert own.value(SignalName.QUEUE_DEPTH) == 3
    assert own.value(SignalName.QUEUE_WAIT) == pytest.approx(35)
    assert own.problems == ()
    assert seen["agents/usual"].value(SignalName.IN_FLIGHT) == 6


async def test_override_buckets_are_converted_to_seconds(
    prometheus_with_own_metrics: Prometheus,
) -> None:
    signals = collector(prometheus_with_own_metrics.url)
    overrides = (Override("duration", LATENCY.metric), LATENCY)
    wanted = request("own", overrides=overrides, latency_target_seconds=0.5)
    own = (await signals.collect([wanted], NOW))[wanted.uid]
    await signals.close()
    assert [bound for bound, _ in own.service_buckets] == pytest.approx([0.1, 1.0])
    assert "from 0.1 to 1 s" in dict(own.problems)[Reason.HISTOGRAM_COARSE]


async def test_overriding_requests_disables_the_error_ratio(prometheus_with_own_metrics: Prometheus) -> None:
    signals = collector(prometheus_with_own_metrics.url)
    overrides = (Override("requests", Metric("my_ended_total", MetricKind.COUNTER)),)
    own = (await signals.collect([request("own", overrides=overrides)], NOW))["agents/own"]
    await signals.close()
    assert own.value(SignalName.REQUEST_RATE_60) == pytest.approx(5)
    assert own.signal(SignalName.ERROR_RATIO).health is Health.EMPTY


async def test_a_stale_override_is_stale_although_the_pod_is_fresh(prometheus_with_own_metrics: Prometheus) -> None:
    signals = collector(prometheus_with_own_metrics.url)
    metric = Metric("old_milliseconds", MetricKind.HISTOGRAM, (), 0.001)
    wanted = request("old", overrides=(Override("successful_duration", metric),))
    seen = (await signals.collect([wanted], NOW))["agents/old"]
    await signals.close()
    latency = seen.signal(SignalName.LATENCY)
    assert (latency.health, latency.observed_at) == (Health.STALE, NOW - 60)
    assert seen.value(SignalName.IN_FLIGHT) == 6


async def test_rejected_override_affects_only_its_object(
    prometheus_with_own_metrics: Prometheus,
) -> None:
    signals = collector(prometheus_with_own_metrics.url)
    wanted = [request("own", overrides=(REFUSED,)), request("usual"), request("old", overrides=(LATENCY,))]
    for _ in range(2):
        seen = await signals.collect(wanted, NOW)
        own = seen["agents/own"]
        assert own.signal(SignalName.IN_FLIGHT).health is Health.ERROR
        assert own.value(SignalName.QUEUE_DEPTH) == 3
        problems = dict(own.problems)
        assert "invalid or unsupported Perl syntax" in problems[Reason.QUERY_REFUSED]
        assert "Correct spec.signals.overrides." in problems[Reason.QUERY_REFUSED]
        assert seen["agents/usual"].value(SignalName.IN_FLIGHT) == 6
        assert seen["agents/usual"].problems == ()
        assert seen["agents/old"].value(SignalName.IN_FLIGHT) == 6
    await signals.close()


@pytest.mark.parametrize(
    "override",
    [
        Override("in_flight", Metric("up} or vector(1", MetricKind.GAUGE)),
        Override("in_flight", Metric("up", MetricKind.GAUGE, (('a="b"} or up{c', "d"),))),
        Override("in_flight", Metric("up", MetricKind.GAUGE, (("__name__", "other"),))),
        Override("in_flight", Metric("up", MetricKind.COUNTER)),
        Override("queue_wait", Metric("up", MetricKind.GAUGE)),
        Override("no_such_signal", Metric("up", MetricKind.GAUGE)),
        Override("in_flight", Metric("up", MetricKind.GAUGE, (("a", "\ud800"),))),
    ],
)
async def test_invalid_override_is_never_sent(prometheus_with_own_metrics: Prometheus, override: Override) -> None:
    signals = collector(prometheus_with_own_metrics.url)
    seen = await signals.collect([request("own", overrides=(override,)), request("usual")], NOW)
    assert signals.failures == 0
    await signals.close()
    assert Reason.QUERY_REFUSED in dict(seen["agents/own"].problems)
    hit = {"in_flight": SignalName.IN_FLIGHT, "queue_wait": SignalName.QUEUE_WAIT}.get(override.field)
    assert hit is None or seen["agents/own"].signal(hit).health is Health.ERROR
    assert seen["agents/usual"].problems == ()


@pytest.mark.full
@examples(150)
@given(
    value=st.text(max_size=40).filter(lambda text: not text.startswith(("~", "!~"))),
    label=st.from_regex(r"[a-zA-Z_][a-zA-Z0-9_]{0,8}", fullmatch=True).filter(lambda name: not name.startswith("__")),
)
def test_user_input_always_yields_one_selector_with_that_value(
    prometheus_with_own_metrics: Prometheus, value: str, label: str
) -> None:
    dialect = Dialect(server("http://localhost", matchers=(("cluster", "here"),)), ("agents",))
    try:
        selector = dialect.select(Metric("up", MetricKind.GAUGE, ((label, value),)))
    except InvalidOverride:
        assert any(0xD800 <= ord(character) < 0xE000 for character in value)
        return
    parsed = parse(prometheus_with_own_metrics, selector)
    assert parsed["type"] == "vectorSelector"
    assert [(m["name"], m["type"], m["value"]) for m in parsed["matchers"]] == [
        (label, "=", value),
        ("cluster", "=", "here"),
        ("namespace", "=~", "agents"),
        ("__name__", "=", "up"),
    ]


@pytest.mark.full
@examples(50)
@given(names=st.lists(st.text(min_size=1, max_size=10), min_size=1, max_size=4, unique=True))
def test_namespaces_are_matched_literally(prometheus_with_own_metrics: Prometheus, names: list[str]) -> None:
    dialect = Dialect(server("http://localhost"), tuple(names))
    try:
        selector = dialect.select(Metric("up", MetricKind.GAUGE))
    except InvalidOverride:
        return
    assert parse(prometheus_with_own_metrics, selector)["matchers"][0]["type"] == "=~"


def parse(prometheus: Prometheus, selector: str) -> dict[str, Any]:
    response = requests.post(f"{prometheus.url}/api/v1/parse_query", data={"query": selector}, timeout=REQUEST_SECONDS)
    assert response.ok, response.text
    parsed: dict[str, Any] = response.json()["data"]
    return parsed
