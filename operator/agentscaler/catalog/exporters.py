"""The exporters of request metrics that the operator recognizes. To add one, add a row to `EXPORTERS`.

A row names a library only if a metric name proves it. Many libraries share the usual names, and are all `SHAPE`.

Ingress proxies have no row, because their metrics can go silent in an overload. If streams hang until their clients
give up, Traefik 3.7 shows no load and no errors, and a simulated service then shrank from 5 busy pods to 1.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Final

from agentscaler.catalog.metrics import NEGATED, Metric, gauge

FAILED_STATUS: Final = "5..|0|408|429|499"
"""The status codes of runs that failed for their client: server errors, no response, timeouts and refusals for load."""
PATH_LABELS: Final = (
    "handler",
    "path",
    "route",
    "http_route",
    "http.route",
    "http_target",
    "http.target",
    "uri",
    "url_rule",
    "view",
    "exported_endpoint",
    "endpoint",
)
"""The labels in which exporters record a request's path or route."""
SHAPE: Final = "request-histogram"
"""The name of an exporter whose series have the usual shape, and do not prove which library has written them."""
MAX_PREFIXES: Final = 5
"""Limit on the histograms with an unknown prefix that are read for one object. The pods choose these names."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Exporter:
    """The metrics of one library, product or proxy. Of a tuple of names, the first with series is used."""

    name: str
    histograms: tuple[str, ...]
    """The duration of requests."""
    counters: tuple[str, ...] = ()
    """Completed requests by status. Empty if the histogram counts them."""
    gauges: tuple[str, ...] = ()
    """Requests in flight."""
    plain_histogram: str = ""
    """A histogram without labels. It provides the latency if the buckets of the other end below the target."""
    scale: str | None = None
    """The factor that converts durations to seconds."""

    identified_by: tuple[str, ...] | None
    """The labels that the counted requests have. None if only the marker identifies the exporter."""
    marker: str = ""
    """A series that identifies the exporter before its first request."""
    is_sidecar: bool = False
    """Whether it is the proxy of a service mesh. An exporter in the service itself takes precedence."""
    is_guess: bool = False
    """Whether the histogram has an unknown prefix. It may time something else, so every other exporter goes first."""
    hides_shape: bool = False
    """Whether the same pods also have a histogram of the usual shape, which misses their work and must not be read."""

    status_label: str
    other_status_labels: tuple[str, ...] = ()
    """Alternatives, if the library is unknown. The status may then be in the histogram or in a counter."""
    failed: str = f"~{FAILED_STATUS}"
    succeeded: str = "~[23].."
    method_label: str = ""
    run_method: str = "POST"
    matchers: tuple[tuple[str, str], ...] = ()
    """What every input selects."""
    counter_matchers: tuple[tuple[str, str], ...] = ()
    """What only the counter selects. It then leaves out the requests that are no runs."""

    buckets_fix: str
    """How to add buckets. `{seconds}`, `{milliseconds}` and `{durations}` stand for bounds around the target."""
    gauge_fix: str = "Give it a label for the method, or keep /metrics out of it."
    """How to keep scrapes out of a gauge without labels."""
    status_fix: str = ""
    """How to record exact status codes instead of classes such as 4xx."""
    blind_spot: str = ""
    """What its series never show, and the fix."""


def _opentelemetry(*rows: Exporter) -> tuple[Exporter, ...]:
    """Return each row with underscores, and with the dots that Prometheus 3 can keep."""
    return tuple(spelled for row in rows for spelled in (_with_underscores(row), row))


def _with_underscores(row: Exporter) -> Exporter:
    def translated(names: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(name.replace(".", "_") for name in names)

    return replace(
        row,
        histograms=translated(row.histograms),
        gauges=translated(row.gauges),
        identified_by=translated(row.identified_by or ()),
        status_label=row.status_label.replace(".", "_"),
        method_label=row.method_label.replace(".", "_"),
    )


def _in_seconds(*names: str) -> tuple[str, ...]:
    """Add the unit suffixes of OpenTelemetry's exporters: the long form, the short form of older ones, and none."""
    return tuple(f"{name}{unit}" for name in names for unit in ("_seconds", "_s", ""))


_VIEW: Final = "Add a view to the MeterProvider that sets its bucket boundaries to"
_ACTIVE_REQUESTS: Final = ("http.server.active_requests", "http.server.active_requests__request_")
_STOPS_AT_RETURN: Final = (
    "stops its timer when the view returns, so a streamed run looks short. If the service streams, time the whole "
    "stream in a histogram of your own and name it in spec.signals.overrides, or add spec.gate."
)
_SHAPE: Final = Exporter(
    name=SHAPE,
    histograms=("http_request_duration_seconds", "request_duration_seconds"),
    counters=("http_requests_total", "api_requests_total"),
    gauges=(
        "http_requests_in_flight",
        "http_in_flight_requests",
        "in_flight_requests",
        "http_requests_in_progress",
        "http_requests_inprogress",
    ),
    identified_by=None,
    status_label="status",
    other_status_labels=(
        "code",
        "status_code",
        "http_status",
        "http_status_code",
        "response_code",
        "http_response_code",
    ),
    method_label="method",
    run_method="~post|POST",
    buckets_fix="Give that histogram the buckets {seconds}.",
    status_fix="Record the exact HTTP status code in that label.",
    blind_spot="The metrics do not show which library records them. Some libraries time a stream only until its "
    "headers, or omit a request that its client abandons. Check that yours records both in full, or add spec.gate.",
)
_PREFIXED: Final = re.compile(r"(([a-zA-Z_]\w{0,99}_)requests?_(?:duration|latency)_seconds)(?:_count)?", re.ASCII)
"""The series of a classic or native histogram of requests. The groups are the histogram and its prefix."""
_OF_CALLS: Final = re.compile(
    r"client|out(going|bound)|egress|(up|down)stream|external|remote|dependenc|fetch|httpx|provider|openai|anthropic"
    r"|(^|_)(llm|model|embeddings?|tools?|calls?|backend|db|database|sql|redis|s3)_"
)
"""Part of a prefix that suggests the calls that a service makes."""
LABELS_OF_CALLS: Final = ("provider", "model", "upstream", "peer", "server_address", "url")
"""The labels that suggest the same. They say where a request went."""

_OF_LITELLM: Final = replace(gauge("litellm_in_flight_requests"), counts_scrape=True)
# A job continues if its stream closes, or is on another pod. A call of the Assistants endpoint is no job, and before
# September 2026 neither was a call of the API. Each of those is a POST request that stays open.
_OF_LIBRECHAT: Final = replace(
    gauge("generation_jobs_in_flight"), at_least=gauge("http_requests_in_flight", ("method", "POST"))
)
PRODUCT_GAUGES: Final[Mapping[str, Metric]] = {each.name: each for each in (_OF_LITELLM, _OF_LIBRECHAT)}
"""How to read the gauges that only one product exports, by name. They need no label to keep scrapes out."""

EXPORTERS: Final[tuple[Exporter, ...]] = (
    *_opentelemetry(
        Exporter(
            name="opentelemetry",
            histograms=_in_seconds("http.server.request.duration"),
            gauges=_ACTIVE_REQUESTS,
            identified_by=("http.request.method",),
            status_label="http.response.status_code",
            method_label="http.request.method",
            buckets_fix=f"{_VIEW} [{{seconds}}].",
        ),
        Exporter(
            name="opentelemetry",
            histograms=("http.server.duration_milliseconds", "http.server.duration_ms", "http.server.duration"),
            gauges=_ACTIVE_REQUESTS,
            scale="0.001",
            identified_by=("http.method",),
            status_label="http.status_code",
            method_label="http.method",
            buckets_fix=f"{_VIEW} [{{milliseconds}}].",
        ),
    ),
    Exporter(
        name="prometheus-fastapi-instrumentator",
        histograms=("http_request_duration_seconds",),
        counters=("http_requests_total",),
        gauges=("http_requests_inprogress",),
        plain_histogram="http_request_duration_highr_seconds",
        identified_by=None,
        marker="http_request_duration_highr_seconds_count",
        status_label="status",
        method_label="method",
        buckets_fix="Pass latency_lowr_buckets=[{seconds}] to instrument().",
        gauge_fix="Pass inprogress_labels=True to Instrumentator().",
        status_fix="Pass should_group_status_codes=False to Instrumentator().",
    ),
    Exporter(
        name="prometheus-flask-exporter",
        histograms=("flask_http_request_duration_seconds",),
        counters=("flask_http_request_total",),
        identified_by=("status",),
        marker="flask_exporter_info",
        status_label="status",
        method_label="method",
        buckets_fix="Pass buckets=[{seconds}] to PrometheusMetrics().",
        blind_spot=f"prometheus-flask-exporter {_STOPS_AT_RETURN}",
    ),
    Exporter(
        name="django-prometheus",
        histograms=("django_http_requests_latency_seconds_by_view_method",),
        counters=("django_http_responses_total_by_status_view_method_total",),
        identified_by=("status",),
        marker="django_http_requests_before_middlewares_total",
        status_label="status",
        method_label="method",
        buckets_fix="Set PROMETHEUS_LATENCY_BUCKETS = [{seconds}] in the settings.",
        blind_spot=f"django-prometheus {_STOPS_AT_RETURN}",
    ),
    Exporter(
        name="micrometer",
        histograms=("http_server_requests_seconds",),
        gauges=(
            "http_server_requests_active_seconds_gcount",
            "http_server_requests_active_seconds_active_count",
            "http_server_requests_active_seconds_count",
        ),
        identified_by=("status",),
        status_label="status",
        failed=f"~{FAILED_STATUS}|UNKNOWN",  # Spring WebFlux records that if the client has disconnected.
        method_label="method",
        buckets_fix="Set management.metrics.distribution.slo.http.server.requests={durations}.",
    ),
    Exporter(
        name="prometheus-net",
        histograms=("http_request_duration_seconds",),
        counters=("http_requests_received_total",),
        gauges=("http_requests_in_progress",),
        identified_by=("code",),
        status_label="code",
        method_label="method",
        buckets_fix="In UseHttpMetrics(), set RequestDuration.Histogram to a histogram with the name "
        "http_request_duration_seconds, the labels code and method, and the buckets {seconds}.",
        blind_spot="prometheus-net records an unhandled exception as status 200, so the error rate can be too low. "
        "Call app.UseExceptionHandler() after app.UseHttpMetrics(), unless the service already does.",
    ),
    Exporter(
        name="litellm",
        histograms=("litellm_request_total_latency_metric",),
        counters=("litellm_proxy_total_requests_metric_total",),
        identified_by=("status_code",),
        gauges=(_OF_LITELLM.name,),
        marker=_OF_LITELLM.name,
        status_label="status_code",
        failed="~5..|0|408|499|None",  # LiteLLM records the last for an exception without a status.
        # The rate limit of a key or of a provider refuses a call at once, however many pods there are.
        counter_matchers=(("status_code", f"{NEGATED}429"),),
        buckets_fix="Set litellm_settings.prometheus_latency_buckets to [{seconds}].",
        blind_spot="LiteLLM records a request that its client abandons as status 200, so the error rate can be too "
        "low. To count such requests as failures, add spec.gate. Calls that a rate limit refuses are not counted.",
    ),
    Exporter(
        name="librechat",
        histograms=("sse_stream_duration_seconds",),
        gauges=(_OF_LIBRECHAT.name,),
        identified_by=None,
        marker=_OF_LIBRECHAT.name,
        hides_shape=True,
        status_label="status",
        failed="~5..",  # 499 only means that a user has left the page.
        buckets_fix="LibreChat's buckets are fixed, so choose a lower target.",
        blind_spot="LibreChat records a failed answer as status 200, so the error rate can be too low. The latency "
        "covers only streams, so it omits the calls of its API that do not stream.",
    ),
    _SHAPE,
    *_opentelemetry(
        *(
            Exporter(
                name="opentelemetry",
                histograms=histograms,
                identified_by=(),
                status_label="error.type",
                failed="~.+",
                succeeded="",
                buckets_fix=f"{_VIEW} [{{seconds}}].",
            )
            for histograms in (
                _in_seconds("gen_ai.invoke_workflow.duration", "gen_ai.workflow.duration"),
                _in_seconds("gen_ai.invoke_agent.duration"),
            )
        )
    ),
    Exporter(
        name="istio",
        histograms=("istio_request_duration_milliseconds",),
        counters=("istio_requests_total",),
        scale="0.001",
        identified_by=("response_code",),
        is_sidecar=True,
        status_label="response_code",
        matchers=(("reporter", "destination"),),
        buckets_fix="Set the pod annotation sidecar.istio.io/statsHistogramBuckets to "
        '{{"istiocustom": [{milliseconds}]}}.',
    ),
    Exporter(
        name="linkerd",
        histograms=("response_latency_ms",),
        counters=("response_total",),
        scale="0.001",
        identified_by=("direction", "status_code"),
        is_sidecar=True,
        status_label="status_code",
        # 4191 is the port on which the proxy serves its own metrics and probes.
        matchers=(("direction", "inbound"), ("route_name", "!~probe"), ("target_port", "!~4191")),
        buckets_fix="Linkerd's buckets are fixed, so add an exporter to the service, or add spec.gate.",
        blind_spot="Linkerd times a response only until its headers, so a streamed run looks short. If the service "
        "streams, add an exporter to it, or add spec.gate.",
    ),
)
"""In order of precedence. Generative AI metrics follow those of HTTP servers, because they count nested runs."""


def with_prefixes(names: Iterable[str]) -> list[Exporter]:
    """Return a row for each histogram of requests among some metric names that is not in the table."""
    known = {name for each in EXPORTERS for name in each.histograms}
    prefixes = {found[1]: found[2] for found in map(_PREFIXED.fullmatch, names) if found}
    unknown = [name for name in sorted(prefixes.keys() - known) if not _OF_CALLS.search(prefixes[name])]
    return [
        replace(
            _SHAPE,
            histograms=(name,),
            counters=(f"{prefixes[name]}requests_total",),
            gauges=(f"{prefixes[name]}requests_in_flight", f"{prefixes[name]}requests_in_progress"),
            is_guess=True,
        )
        for name in unknown[:MAX_PREFIXES]
    ]
