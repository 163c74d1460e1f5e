"""The exporters of request metrics that the operator recognizes. To add one, add a row to `EXPORTERS`."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final

FAILED_STATUS: Final = "5..|0|408|429|499"
"""The status codes of runs that failed for their client: server errors, no response, timeouts and refusals for load."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Exporter:
    """The metrics of one library or proxy. A tuple of names lists alternatives, and the first with series is used."""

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

    identified_by: tuple[str, ...]
    """The labels that the counted requests have. They tell apart the exporters that share a metric name."""
    marker: str = ""
    """A series that identifies the exporter before its first request."""
    is_sidecar: bool = False
    """Whether it is the proxy of a service mesh. An exporter in the service itself takes precedence."""

    status_label: str
    failed: str = f"~{FAILED_STATUS}"
    succeeded: str = "~[23].."
    method_label: str = ""
    run_method: str = "POST"
    path_label: str = ""
    """It separates probes from runs if the series have no method label."""
    matchers: tuple[tuple[str, str], ...] = ()
    """What every input selects."""

    buckets_fix: str
    """How to add buckets. `{seconds}`, `{milliseconds}` and `{durations}` stand for bounds around the target."""
    probes_fix: str = ""
    """How to keep probes out of a histogram without labels. Empty if the exporter records no probes."""
    gauge_fix: str = ""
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
        identified_by=translated(row.identified_by),
        status_label=row.status_label.replace(".", "_"),
        method_label=row.method_label.replace(".", "_"),
    )


def _in_seconds(*names: str) -> tuple[str, ...]:
    """Add the unit suffixes of OpenTelemetry's exporters: the long form, the short form of older ones, and none."""
    return tuple(f"{name}{unit}" for name in names for unit in ("_seconds", "_s", ""))


_VIEW: Final = "Add a view to the MeterProvider that sets its bucket boundaries to"
_ACTIVE_REQUESTS: Final = ("http.server.active_requests", "http.server.active_requests__request_")
_PROMHTTP: Final = Exporter(
    name="promhttp",
    histograms=("http_request_duration_seconds", "request_duration_seconds"),
    gauges=("http_requests_in_flight", "http_in_flight_requests", "in_flight_requests"),
    identified_by=("code",),
    status_label="code",
    method_label="method",
    run_method="~post|POST",
    path_label="handler",
    buckets_fix="Set Buckets: []float64{{{seconds}}} in its HistogramOpts.",
    probes_fix='Add the label "method" to it, or instrument only the handler of runs.',
    gauge_fix="Wrap only the handler of runs in InstrumentHandlerInFlight.",
)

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
        identified_by=("handler", "status"),
        marker="http_request_duration_highr_seconds_count",
        status_label="status",
        method_label="method",
        path_label="handler",
        buckets_fix="Pass latency_lowr_buckets=[{seconds}] to instrument().",
        probes_fix='Pass excluded_handlers=["/health", "/metrics"] to Instrumentator(), with the paths of your probes.',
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
    ),
    Exporter(
        name="express-prom-bundle",
        histograms=("http_request_duration_seconds",),
        identified_by=("status_code",),
        status_label="status_code",
        method_label="method",
        path_label="path",
        buckets_fix="Pass buckets: [{seconds}] to promBundle().",
        probes_fix="Pass includeMethod: true to promBundle().",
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
        buckets_fix="In UseHttpMetrics(), set RequestDuration.Histogram to a histogram with the buckets {seconds}.",
        blind_spot="prometheus-net records an unhandled exception as status 200, so the error rate can be too low. "
        "Call app.UseExceptionHandler() after app.UseHttpMetrics(), unless the service already does.",
    ),
    _PROMHTTP,
    replace(_PROMHTTP, counters=("http_requests_total", "api_requests_total")),
    *(  # Handwritten middleware has the same names, but rarely promhttp's labels.
        replace(
            _PROMHTTP, counters=("http_requests_total",), identified_by=(label,), status_label=label, path_label="path"
        )
        for label in ("status", "status_code")
    ),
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
