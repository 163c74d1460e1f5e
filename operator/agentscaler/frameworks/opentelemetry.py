"""OpenTelemetry: the HTTP server and generative AI metrics, which agents in any language export.

The names and labels were observed in the output of `PRESET.checked`.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from agentscaler.catalog.exporters import FAILED_STATUS
from agentscaler.catalog.metrics import Metric, Metrics, gauge, histogram
from agentscaler.catalog.signals import CONTRACT
from agentscaler.frameworks.defaults import spec_defaults
from agentscaler.frameworks.preset import Preset

_SECONDS: Final = ("_seconds", "_s", "")
_MILLISECONDS: Final = ("_milliseconds", "_ms", "")
"""Unit suffixes: the long form, the short form of older exporters, and none, as in JavaScript's Prometheus exporter."""
_POST: Final = ("http_request_method", "POST")
_OLD_POST: Final = ("http_method", "POST")
"""Runs are POST requests. Probes and page loads are not."""
_FAILED, _SUCCEEDED = ("error_type", "~.+"), ("error_type", "")
_IN_FLIGHT: Final = "http_server_active_requests|http_server_active_requests__request_"


def _timed(names: str, *matchers: tuple[str, str], units: tuple[str, ...] = _SECONDS) -> Metric:
    spellings = "|".join(f"{name}{unit}" for name in names.split("|") for unit in units)
    return histogram(spellings, *matchers, scale=1.0 if units is _SECONDS else 0.001)


def _runs(names: str) -> Metrics:
    """Describe runs that are measured by a duration histogram with an error label."""
    return Metrics(
        requests=_timed(names),
        failed_requests=_timed(names, _FAILED),
        duration=_timed(names),
        successful_duration=_timed(names, _SUCCEEDED),
    )


def _succeeded(label: str) -> tuple[tuple[str, str], ...]:
    """Return the matchers for the responses that are no failures. A request without a status code had no response."""
    return (label, "~[1-4].."), (label, f"!~{FAILED_STATUS}")


AGENTS: Final = _runs("gen_ai_invoke_agent_duration")
"""The last fallback, because every agent invocation counts as a run, including nested ones."""
WORKFLOWS: Final = replace(_runs("gen_ai_invoke_workflow_duration|gen_ai_workflow_duration"), otherwise=AGENTS)
"""The name that agents export, and the name in the semantic conventions."""
OLD_HTTP: Final = Metrics(
    requests=_timed("http_server_duration", _OLD_POST, units=_MILLISECONDS),
    failed_requests=_timed(
        "http_server_duration", _OLD_POST, ("http_status_code", f"~{FAILED_STATUS}"), units=_MILLISECONDS
    ),
    duration=_timed("http_server_duration", _OLD_POST, units=_MILLISECONDS),
    successful_duration=_timed("http_server_duration", _OLD_POST, *_succeeded("http_status_code"), units=_MILLISECONDS),
    in_flight=replace(gauge(_IN_FLIGHT, _OLD_POST), late=True),
    otherwise=WORKFLOWS,
)
"""The old HTTP conventions, which Python's instrumentation still uses by default."""
HTTP: Final = Metrics(
    requests=_timed("http_server_request_duration", _POST),
    failed_requests=_timed("http_server_request_duration", _POST, ("http_response_status_code", f"~{FAILED_STATUS}")),
    duration=_timed("http_server_request_duration", _POST),
    successful_duration=_timed("http_server_request_duration", _POST, *_succeeded("http_response_status_code")),
    in_flight=replace(gauge(_IN_FLIGHT, _POST), late=True),
    upstream_calls=_timed("gen_ai_client_operation_duration"),
    upstream_429=_timed("gen_ai_client_operation_duration", ("error_type", "~429|.*RateLimit.*")),
    upstream_5xx=_timed(
        "gen_ai_client_operation_duration", ("error_type", "~5..|.*(InternalServer|ServerError|APIConnection).*")
    ),
    upstream_timeout=_timed("gen_ai_client_operation_duration", ("error_type", "~(?i).*timeout.*")),
    memory=CONTRACT.memory,
    cpu=CONTRACT.cpu,
    otherwise=OLD_HTTP,
)

PRESET: Final = Preset(
    "opentelemetry",
    replace(
        HTTP,
        unavailable={
            "queueWait": (
                "OpenTelemetry defines no metric for queue wait. "
                "Add spec.gate, or export agent_queue_wait_seconds and name it in spec.signals.overrides."
            ),
        },
    ),
    spec_defaults(tuning={"workers": {"mode": "Off"}, "cache": {"mode": "Off"}, "circuitBreaker": {"mode": "Off"}}),
    title="OpenTelemetry",
    checked="opentelemetry-instrumentation-asgi 0.66b2 and 0.67b1, opentelemetry-util-genai 1.3b0, google-adk 2.16.1, "
    "with opentelemetry-exporter-prometheus 0.66b2 and 0.42b0",
)
