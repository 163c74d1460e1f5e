"""Each recognized exporter yields the right signals. Prometheus is real, and the series are modelled."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace

import pytest

from agentscaler.api.signals import Override
from agentscaler.api.spec import parse_spec
from agentscaler.catalog.exporters import SHAPE
from agentscaler.core.model.observation import SignalName as S
from agentscaler.frameworks.recognition import Recognition, recognize
from agentscaler.frameworks.unmatched import unmatched
from agentscaler.policy.mapping import FoundMetrics, with_metrics
from agentscaler.signals.query.plan import MAX_QUERIES
from agentscaler.signals.query.request import metric_of, overrides_of
from harness.prometheus import backfilled
from tests.support.api.corpus import owned
from tests.support.signals import exporters
from tests.support.signals.exporters import Requests
from tests.support.signals.recognized import TARGET_SECONDS, mapped
from tests.support.signals.stage import NOW, collector, pod_name, request

pytestmark = [pytest.mark.varies, pytest.mark.xdist_group("servers")]

SCRAPE_SECONDS = 15
TRAFFIC = (
    Requests("POST", "/run", 200, 4.0, 1.6),
    Requests("POST", "/run", 503, 8.0, 0.2),
    Requests("POST", "/run", 429, 8.0, 0.2),
    Requests("GET", "/health", 200, 0.001, 1.0),
    Requests("GET", "/metrics", 200, 0.001, 1.0),
)
"""The counts are per second. A fifth of the two runs fail, and 9.6 are in flight on average."""
GAUGE = 11.0
OF_SUCCESSES, OF_ALL_RUNS = 4.875, 8.75
"""The p95 that the buckets give."""


@dataclass(frozen=True)
class Case:
    model: exporters.Model
    exporter: str
    warnings: tuple[str, ...] = ()
    rate: float = 2.0
    errors: float = 0.2
    latency: float | None = OF_SUCCESSES
    in_flight: float = 9.6


UNKNOWN_LIBRARY, STOPS_EARLY = "which library records them", "when the view returns"
CASES = {
    "otel": Case(exporters.opentelemetry, "opentelemetry", in_flight=GAUGE),
    "old-otel": Case(exporters.old_opentelemetry, "opentelemetry", ("end at 10 s, below the latency target of 30 s",)),
    "genai": Case(exporters.generative_ai, "opentelemetry"),
    "fastapi": Case(
        exporters.fastapi,
        "prometheus-fastapi-instrumentator",
        ("should_group_status_codes=False", "inprogress_labels=True"),
        errors=0.1,
        latency=7.5,
    ),
    "flask": Case(exporters.flask, "prometheus-flask-exporter", (STOPS_EARLY,)),
    "django": Case(exporters.django, "django-prometheus", (STOPS_EARLY,), latency=OF_ALL_RUNS),
    "express": Case(exporters.express(), SHAPE, (UNKNOWN_LIBRARY,), 4.0, 0.1, latency=4.71875),
    "express-path": Case(exporters.express("path"), SHAPE, (UNKNOWN_LIBRARY,)),
    "express-method": Case(exporters.express("method", "path"), SHAPE, (UNKNOWN_LIBRARY,)),
    "spring": Case(exporters.micrometer, "micrometer", ("has no buckets",), latency=None, in_flight=GAUGE),
    "aspnet": Case(
        exporters.prometheus_net, "prometheus-net", ("exception as status 200",), latency=3.9936, in_flight=GAUGE
    ),
    "go": Case(exporters.promhttp, SHAPE, ("until it has been 0", UNKNOWN_LIBRARY), latency=OF_ALL_RUNS),
    "go-middleware": Case(
        exporters.go_middleware, SHAPE, ("until it has been 0", UNKNOWN_LIBRARY), latency=OF_ALL_RUNS
    ),
    "starlette": Case(exporters.starlette, SHAPE, (UNKNOWN_LIBRARY,)),
    "litellm": Case(exporters.litellm, "litellm", ("that its client abandons",), 1.8, 1 / 9, in_flight=GAUGE),
    "librechat": Case(exporters.librechat, "librechat", ("failed answer",), errors=0, latency=8.75, in_flight=GAUGE),
    "istio": Case(exporters.istio, "istio"),
    "linkerd": Case(exporters.linkerd, "linkerd", ("only until its headers",)),
    "flask-in-istio": Case(
        exporters.together(exporters.istio, exporters.flask), "prometheus-flask-exporter", (STOPS_EARLY,)
    ),
}
OVER_GET = {f"{name}-over-get": exporters.over_get(CASES[name].model) for name in ("otel", "flask", "spring")}


def return_channel(requests, in_flight):
    """Quick tools, and a stream on the same route that stays open for the client's session, as in MCP."""
    calls = [replace(each, seconds=0.05) for each in requests if each.method == "POST"]
    streams = [replace(each, method="GET", seconds=20.0) for each in calls]
    return exporters.flask([*calls, *streams], in_flight)


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    text: list[str] = []
    for seconds in range(0, 601, SCRAPE_SECONDS):
        completed = [replace(each, count=each.count * (seconds + 100)) for each in TRAFFIC]
        for name, model in (
            {name: case.model for name, case in CASES.items()} | OVER_GET | {"mcp": return_channel}
        ).items():
            target = {"namespace": "agents", "pod": pod_name(name), "job": "agents", "instance": name}
            text += exporters.lines(model(completed, GAUGE), target, NOW - 600 + seconds)
    with backfilled("\n".join([*text, "# EOF", ""])) as prometheus:
        yield prometheus.url


async def recognized(url: str, *names: str) -> list[Recognition]:
    signals = collector(url, scrape_interval_seconds=SCRAPE_SECONDS)
    await signals.collect([request()], NOW)  # detects the server's capabilities
    requests = [request(name, pods=pod_name(name), latency_target_seconds=TARGET_SECONDS) for name in names]
    inventories = [await signals.inventory(each, NOW) for each in requests]
    await signals.close()
    return [recognize(each, TARGET_SECONDS) for each in inventories]


@pytest.mark.parametrize("name", CASES)
async def test_an_exporter_yields_the_right_signals_or_a_warning(url: str, name: str) -> None:
    case = CASES[name]
    (found,) = await recognized(url, name)
    assert (found.exporter.name, found.has_runs) == (case.exporter, True)
    for (_, warning), expected in zip(found.warnings, case.warnings, strict=True):
        assert expected in warning

    signals = collector(url, scrape_interval_seconds=SCRAPE_SECONDS)
    (seen,) = (await signals.collect([mapped(name, found)], NOW)).values()
    await signals.close()
    measured = [seen.value(each) for each in (S.REQUEST_RATE_60, S.ERROR_RATIO, S.LATENCY, S.IN_FLIGHT)]
    assert measured == pytest.approx([case.rate, case.errors, case.latency, case.in_flight], rel=0.01)
    assert seen.problems == ()


@pytest.mark.parametrize("name", OVER_GET)
async def test_streams_over_get_are_the_runs_if_post_has_none(url: str, name: str) -> None:
    (found,) = await recognized(url, name)
    assert (found.run_method, found.has_runs) == ("Any", True)

    written = with_metrics(parse_spec(owned()), FoundMetrics(found.exporter.name, found.inputs, run_method="Any"))
    signals = collector(url, scrape_interval_seconds=SCRAPE_SECONDS)
    asked = replace(mapped(name, found), overrides=overrides_of(written.signals))
    (seen,) = (await signals.collect([asked], NOW)).values()
    await signals.close()
    # The quick requests that start the streams count, and the probes do not.
    assert [seen.value(S.REQUEST_RATE_60), seen.value(S.IN_FLIGHT)] == pytest.approx([4.0, 9.7], rel=0.01)
    assert seen.problems == ()


async def test_a_stream_on_the_route_of_quick_posts_is_no_run(url: str) -> None:
    (found,) = await recognized(url, "mcp")
    assert (found.run_method, found.inputs["duration"].matchers) == (None, {"method": "POST"})


async def test_a_thousand_objects_need_no_more_queries_than_one_of_each_exporter(url: str) -> None:
    found = await recognized(url, *CASES)
    one_of_each = [mapped(name, each) for name, each in zip(CASES, found, strict=True)]
    others = [mapped(f"service-{number}", found[number % len(found)]) for number in range(1000 - len(found))]
    queries = []
    for requests in (one_of_each, one_of_each + others):
        signals = collector(url, scrape_interval_seconds=SCRAPE_SECONDS)
        observations = await signals.collect(requests, NOW)
        queries.append(sum(signals.last_tick_queries.values()))
        await signals.close()
        assert [observations[each.uid].problems for each in one_of_each] == [()] * len(CASES)
    assert queries[0] == queries[1] <= MAX_QUERIES + len(CASES)


@pytest.mark.parametrize(
    ("name", "override", "expected"),
    [
        ("requests", {"matchers": {"method": "POST"}}, ""),
        (
            "requests",
            {"matchers": {"method": "post"}},
            'the values of method in flask_http_request_total are "GET", "POST"',
        ),
        ("requests", {"matchers": {"verb": "POST"}}, "flask_http_request_total has no label verb"),
        ("requests", {"matchers": {"method": "GET", "status": "503"}}, "although each matcher alone does"),
        ("requests", {"metric": "flask_http_request"}, "Write metric: flask_http_request_total."),
        ("requests", {"kind": "Histogram"}, "the pods export no histogram flask_http_request_total"),
        ("failedRequests", {"matchers": {"status": "500"}}, ""),
        ("failedRequests", {"matchers": {"error_type": "~.+"}}, ""),
        ("failedRequests", {"metric": "errors_total"}, ""),
        ("failedRequests", {"matchers": {"code": "~5.."}}, "flask_http_request_total has no label code"),
    ],
)
async def test_an_override_that_matches_nothing_is_explained(
    url: str, name: str, override: dict, expected: str
) -> None:
    written = Override.model_validate({"metric": "flask_http_request_total", "kind": "Counter", **override})
    signals = collector(url, scrape_interval_seconds=SCRAPE_SECONDS)
    await signals.collect([request()], NOW)
    wanted = request("flask", pods=pod_name("flask"))
    selections = await signals.selections(wanted, {name: metric_of(name, written)}, NOW)
    await signals.close()
    message = unmatched(name, written, selections[name])
    assert expected in message
    assert bool(message) is bool(expected)
