"""Each exporter with its default settings, and with the fixes that the operator's warnings name."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Any

BUCKETS = [1, 3, 7.5, 15, 30, 60, 120]
"""What the warnings suggest for a target of 30 seconds."""
SPRING_BUCKETS = (
    "management.metrics.distribution.slo.http.server.requests=1000ms,3000ms,7500ms,15000ms,30000ms,60000ms,120000ms"
)
FASTAPI = "prometheus-fastapi-instrumentator"
SHAPE = "request-histogram"
ADD_BUCKETS = "Give that histogram the buckets 1, 3, 7.5, 15, 30, 60, 120."
UNKNOWN_LIBRARY = "do not show which library records them"
ABANDONED = "a request that its client abandons as status 200"
STOPS_EARLY = "stops its timer when the view returns"


@dataclass(frozen=True)
class Case:
    program: str
    exporter: str
    latency: tuple[float, float] | None
    """The bucket that must contain the p95, in seconds. None if the exporter has no buckets."""
    warnings: tuple[str, ...] = ()
    """A part of each expected warning."""
    options: dict[str, Any] = field(default_factory=dict)
    variables: dict[str, str] = field(default_factory=dict)
    arguments: tuple[str, ...] = ()
    has_gauge: bool = False
    is_native: bool = False
    """Whether Prometheus scrapes native histograms."""
    sees_429: bool = True
    counts_429_as_run: bool = True
    counts_probes: bool = False
    times_failures: bool = True
    metric: str = ""
    """The name of the latency histogram, if the case is about its spelling."""
    routes: tuple[str, ...] = ("POST /run",)
    """The requests of one run. `{number}` stands for the number of the run."""
    quick_rate: float = 0.0
    """The quick requests per second that the mapping selects in addition to the runs. Each takes 0.1 s."""
    hold: str = ""
    """A part of the expected message, if the mapped metrics omit most of the work."""


def opentelemetry(metric: str, *, is_stable: bool = True, **options: Any) -> Case:
    variables = {"EXPORTER": "opentelemetry", "OTEL_SEMCONV_STABILITY_OPT_IN": "http" if is_stable else ""}
    bounds = str(BUCKETS if is_stable else [round(1000 * bound) for bound in BUCKETS])
    fix = f"Add a view to the MeterProvider that sets its bucket boundaries to {bounds}"
    warnings = (f"end at 10 s, below the latency target of 30 s. {fix}",)
    is_fixed = "buckets" in options
    return Case(
        "fastapi",
        "opentelemetry",
        (1, 3) if is_fixed else (1, 2.5),
        () if is_fixed else warnings,
        options,
        variables,
        has_gauge=True,
        metric=metric,
    )


def instrumentator(latency: tuple[float, float], *warnings: str, **more: Any) -> Case:
    return Case("fastapi", FASTAPI, latency, warnings, variables={"EXPORTER": "instrumentator"}, **more)


def shape(program: str, latency: tuple[float, float], *warnings: str, **more: Any) -> Case:
    return Case(program, SHAPE, latency, (*warnings, UNKNOWN_LIBRARY), **more)


LITELLM = Case(
    "litellm",
    "litellm",
    (1, 2),
    (ABANDONED,),
    has_gauge=True,
    sees_429=False,
    counts_429_as_run=False,
    times_failures=False,
)
CASES = {
    "opentelemetry": opentelemetry("http_server_request_duration_seconds"),
    "opentelemetry-old": opentelemetry("http_server_duration_milliseconds", is_stable=False),
    "opentelemetry-dots-fixed": opentelemetry("http.server.request.duration_seconds", push=True, buckets=BUCKETS),
    # The histograms of FastAPI and Django have no status, so their p95 is that of the slower, failed runs.
    "fastapi": instrumentator(
        (3, 4),
        "Pass should_group_status_codes=False",
        "Pass inprogress_labels=True",
        options={"instrumentator": {"should_instrument_requests_inprogress": True}},
        sees_429=False,
    ),
    "fastapi-fixed": instrumentator(
        (3, 4),
        options={
            "instrumentator": {
                "excluded_handlers": ["/health", "/metrics"],
                "should_group_status_codes": False,
                "should_instrument_requests_inprogress": True,
                "inprogress_labels": True,
            }
        },
        has_gauge=True,
    ),
    "fastapi-buckets": instrumentator(
        (3, 7.5),
        options={
            "instrumentator": {"should_group_status_codes": False},
            "instrument": {"latency_lowr_buckets": BUCKETS},
        },
        metric="http_request_duration_seconds",
    ),
    "fastapi-histogram-only": shape(
        "fastapi",
        (1, 3),
        options={"instrumentator": {"should_group_status_codes": False}, "latency": {"buckets": BUCKETS}},
        variables={"EXPORTER": "instrumentator"},
    ),
    "flask": Case("flask", "prometheus-flask-exporter", (1, 2.5), (f"Pass buckets={BUCKETS} to", STOPS_EARLY)),
    "flask-fixed": Case("flask", "prometheus-flask-exporter", (1, 3), (STOPS_EARLY,), {"buckets": BUCKETS}),
    "django": Case("django", "django-prometheus", (2.5, 5), (STOPS_EARLY,)),
    "django-buckets": Case(
        "django", "django-prometheus", (3, 7.5), (STOPS_EARLY,), {"PROMETHEUS_LATENCY_BUCKETS": BUCKETS}
    ),
    "litellm": LITELLM,
    "litellm-streams": replace(LITELLM, routes=("POST /stream",)),
    "express": shape("express", (0.3, 1.5), ADD_BUCKETS, counts_probes=True),
    "express-paths": shape("express", (1, 3), options={"includePath": True, "buckets": BUCKETS}),
    "express-fixed": shape("express", (1, 3), options={"includeMethod": True, "buckets": BUCKETS}),
    "express-streams": shape(
        "express",
        (1, 3),
        options={"includeMethod": True, "includePath": True, "buckets": BUCKETS},
        routes=("POST /start", "GET /run"),
        quick_rate=2.0,
    ),
    "express-ids": Case(
        "express",
        SHAPE,
        None,
        options={"includeMethod": True, "includePath": True, "buckets": BUCKETS},
        routes=("POST /threads/thread_x{number}/run",),
        hold="The path label probably contains IDs",
    ),
    "go": shape("go", (1, 2.5), ADD_BUCKETS, has_gauge=True),
    "go-fixed": shape("go", (1, 3), options={"Buckets": BUCKETS}, has_gauge=True),
    "go-native": shape("go", (1.1, 1.4), options={"NativeHistogramBucketFactor": 1.1}, has_gauge=True, is_native=True),
    "go-by-hand": shape(
        "go", (3, 7.5), options={"Buckets": BUCKETS}, variables={"STATUS_LABEL": "status"}, has_gauge=True
    ),
    "spring": Case(
        "spring",
        "micrometer",
        None,
        (f"has no buckets, so the latency is unknown. Set {SPRING_BUCKETS}",),
        has_gauge=True,
    ),
    "spring-fixed": Case("spring", "micrometer", (1, 3), arguments=(f"--{SPRING_BUCKETS}",), has_gauge=True),
}
