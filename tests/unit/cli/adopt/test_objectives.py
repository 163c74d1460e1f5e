"""`agentscaler adopt` turns Prometheus triggers on a latency quantile or an error ratio into objectives."""

from typing import Any

import pytest
from typer.testing import CliRunner

from agentscaler.files.yaml_files import documents, dumped
from agentscaler_cli.commands import app
from tests.support.adopt.manifests import REDIS, Body, scaled_object, trigger

SECONDS = 'rate(http_request_duration_seconds_bucket{job="web",path=~"/run|/a{2},(b)"}[5m])'
P95 = f"histogram_quantile(0.95, sum({SECONDS}) by (le))"
ALL = 'sum(rate(http_requests_total{job="web"}[5m]))'


def share(matcher: str) -> str:
    return f'sum(rate(http_requests_total{{job="web", {matcher}}}[5m]))'


FAILED = share('status=~"5.."')


def prometheus(query: str, threshold: Any, **options: str) -> Body:
    address = "http://user:hunter2@prometheus:9090"
    found = trigger("prometheus", serverAddress=address, query=query, threshold=threshold, **options)
    return found | {"metricType": "Value"}


def adopted(*triggers: Body, minimum: int = 1) -> tuple[Body, str, str]:
    """Return the spec, the comments as one line, and the warnings."""
    source = dumped(scaled_object(*triggers, minReplicaCount=minimum))
    result = CliRunner().invoke(app, ["adopt", "-f", "-"], input=source)
    assert result.exit_code == 0, " ".join(result.stderr.split())
    assert "hunter2" not in result.stdout
    comments = " ".join(line.lstrip("# ") for line in result.stdout.splitlines() if line.startswith("#"))
    return documents(result.stdout)[0]["spec"], comments, " ".join(result.stderr.split())


@pytest.mark.parametrize(
    ("query", "threshold", "quantile", "milliseconds"),
    [
        (P95, "30", "0.95", 30_000),
        (P95, 0.25, "0.95", 250),
        (f"histogram_quantile(\n  .990, # the SLO\n  sum by(le) ({SECONDS})\n)\n", "2.5", "0.99", 2500),
        (f"{P95} * 1000", "1500", "0.95", 1500),
        (f"(1e3 * ({P95})) or vector(0)", "1500", "0.95", 1500),
        (f"max(histogram_quantile(0.5, sum({SECONDS}) by (le, pod)))", "4", "0.5", 4000),
        ("histogram_quantile(0.9, sum(rate(native_duration_seconds[1m])))", "4", "0.9", 4000),
        ("histogram_quantile(0.9, sum(irate(istio_request_duration_milliseconds_bucket[1m])))", "800", "0.9", 800),
        ("histogram_quantile(0.9, sum(rate(response_latency_ms_bucket[1m])) by (le)) / 1000", "2", "0.9", 2000),
        ("histogram_quantile(0.9, rate(django_http_requests_latency_seconds_by_view_method[1m]))", "4", "0.9", 4000),
    ],
)
def test_quantile_becomes_the_latency_objective(query: str, threshold: Any, quantile: str, milliseconds: int) -> None:
    spec, _, warnings = adopted(prometheus(query, threshold))
    assert spec["objectives"] == {"latency": {"quantile": quantile, "targetMilliseconds": milliseconds}}
    assert "not carried over" not in warnings


@pytest.mark.parametrize(
    ("query", "threshold", "percent"),
    [
        (f"{FAILED} / {ALL}", "0.05", 5),
        (f"{FAILED} / {ALL}", "0.005", "0.5"),
        (f"100 * {FAILED} / {ALL}", "2", 2),
        (f"(({FAILED} or vector(0)) / clamp_min({ALL}, 0.001)) * 100", "2", 2),
        (share('code!~"2..|3.."') + f" / {ALL}", "0.01", 1),
        (share("status='5xx'") + f" / {ALL}", "0.01", 1),
        (f"sum(rate(run_errors_total[5m])) / {ALL}", "0.01", 1),
    ],
)
def test_error_ratio_becomes_the_error_objective(query: str, threshold: str, percent: Any) -> None:
    spec, _, warnings = adopted(prometheus(query, threshold))
    assert spec["objectives"] == {"errorRate": {"targetPercent": percent}}
    assert "not carried over" not in warnings


@pytest.mark.parametrize(
    ("query", "threshold", "why"),
    [
        (ALL, "10", "not a plain histogram_quantile"),
        (f"{P95} + 1", "10", "not a plain histogram_quantile"),
        (f"{P95} > 5", "10", "not a plain histogram_quantile"),
        (f"{P95} * {ALL}", "10", "not a plain histogram_quantile"),
        (f"1 / {P95}", "10", "not a plain histogram_quantile"),
        (f"{P95} / 0", "10", "not a plain histogram_quantile"),
        (f"1 - {FAILED} / {ALL}", "0.9", "not a plain histogram_quantile"),
        (P95[:-1], "10", "not a plain histogram_quantile"),
        ("(" * 240 + ")" * 240, "10", "not a plain histogram_quantile"),
        (share('status=~"2.."') + f" / {ALL}", "0.9", "does not seem to divide failed requests"),
        (share('status!~"5.."') + f" / {ALL}", "0.9", "does not seem to divide failed requests"),
        (share('status=~"("') + f" / {ALL}", "0.9", "does not seem to divide failed requests"),
        (f"sum(rate(duration_seconds_sum[5m])) / {ALL}", "0.5", "does not seem to divide failed requests"),
        ("histogram_quantile(0.9, rate(request_size_bytes_bucket[1m]))", "10", "contains no unit of time"),
        ("histogram_quantile(0.9, rate(gen_ai_client_operation_duration_seconds[1m]))", "4", "only a part of a"),
        ("histogram_quantile(0.9, rate(http_client_requests_seconds_bucket[1m]))", "4", "only a part of a request"),
        ("histogram_quantile(0.9, rate(vllm:time_to_first_token_seconds_bucket[1m]))", "1", "only a part of a request"),
        (P95, "{{ .Values.target }}", "threshold is not a positive number"),
        (P95.replace("0.95", "95"), "10", "quantile must be between 0 and 1"),
        (f"{FAILED} / {ALL}", "5", "must be above 0 and below 100"),
    ],
    ids=lambda each: each[:30],
)
def test_other_queries_are_named_and_set_no_objective(query: str, threshold: str, why: str) -> None:
    spec, _, warnings = adopted(prometheus(query, threshold))
    assert "objectives" not in spec
    assert why in warnings


def test_first_trigger_of_each_kind_is_kept() -> None:
    triggers = prometheus(P95, "30"), prometheus(f"{FAILED} / {ALL}", "0.02"), prometheus(P95, "60")
    spec, comments, warnings = adopted(*triggers)
    latency = {"quantile": "0.95", "targetMilliseconds": 30_000}
    assert spec["objectives"] == {"latency": latency, "errorRate": {"targetPercent": 2}}
    assert "The trigger reads http_request_duration_seconds, but" in warnings
    assert "spec.triggers[2] (prometheus): An AgentDeployment has one objectives.latency" in comments


def test_threshold_per_pod_and_unknown_options_are_pointed_out() -> None:
    source = prometheus(P95, "30", activationThreshold="1") | {"metricType": None}
    _, _, warnings = adopted(source)
    assert "metricType is AverageValue" in warnings
    assert "no equivalent: activationThreshold." in warnings


def test_objective_cannot_start_the_first_pod() -> None:
    spec, _, _ = adopted(prometheus(P95, "30"), REDIS, minimum=0)
    assert spec["tuning"]["replicas"]["min"] == 1
