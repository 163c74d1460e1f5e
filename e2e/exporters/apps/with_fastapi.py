"""FastAPI with prometheus-fastapi-instrumentator or OpenTelemetry. The variable EXPORTER selects one."""

import asyncio
import json
import os

import uvicorn
from fastapi import FastAPI, Response

OPTIONS = json.loads(os.environ["OPTIONS"])
app = FastAPI()


@app.post("/run")
async def run(seconds: float, status: str) -> Response:
    await asyncio.sleep(seconds)
    return Response(status_code=int(status))


@app.get("/health")
async def health() -> None:
    pass


def use_instrumentator() -> None:
    from prometheus_fastapi_instrumentator import Instrumentator, metrics

    instrumentator = Instrumentator(**OPTIONS.get("instrumentator", {}))
    if "latency" in OPTIONS:
        instrumentator.add(metrics.latency(**OPTIONS["latency"]))
    instrumentator.instrument(app, **OPTIONS.get("instrument", {})).expose(app)


def use_opentelemetry() -> None:
    from opentelemetry.exporter.otlp.proto.http.metric_exporter import OTLPMetricExporter
    from opentelemetry.exporter.prometheus import PrometheusMetricReader
    from opentelemetry.instrumentation.fastapi import FastAPIInstrumentor
    from opentelemetry.sdk.metrics import MeterProvider
    from opentelemetry.sdk.metrics.export import PeriodicExportingMetricReader
    from opentelemetry.sdk.metrics.view import ExplicitBucketHistogramAggregation, View
    from prometheus_client import CONTENT_TYPE_LATEST, generate_latest

    if OPTIONS.get("push"):
        exporter = OTLPMetricExporter(os.environ["OTLP_URL"])
        reader = PeriodicExportingMetricReader(exporter, export_interval_millis=5000)
    else:
        reader = PrometheusMetricReader()
        app.get("/metrics")(lambda: Response(generate_latest(), media_type=CONTENT_TYPE_LATEST))
    views = []
    if buckets := OPTIONS.get("buckets"):
        views.append(View(instrument_name="*.duration", aggregation=ExplicitBucketHistogramAggregation(buckets)))
    FastAPIInstrumentor.instrument_app(app, meter_provider=MeterProvider([reader], views=views))


{"instrumentator": use_instrumentator, "opentelemetry": use_opentelemetry}[os.environ["EXPORTER"]]()
uvicorn.run(app, host="127.0.0.1", port=int(os.environ["PORT"]), log_level="critical")
