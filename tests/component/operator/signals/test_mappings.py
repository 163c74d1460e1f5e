"""Overrides for existing metrics, on a real Prometheus.

The series are staged, with the names and labels that each library exports.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from copy import deepcopy
from typing import Any

import pytest
import yaml

from agentscaler.api.conditions import Reason
from agentscaler.api.spec import parse_spec
from agentscaler.controller.resolve import REQUIRED
from agentscaler.core.model.observation import Health, Observation, SignalName
from agentscaler.signals.query.request import overrides_of
from harness.prometheus import Prometheus, backfilled
from tests.support import ROOT
from tests.support.api.corpus import owned
from tests.support.signals.stage import NOW, StagedSeries, collector, pod_name, request

pytestmark = [pytest.mark.varies, pytest.mark.xdist_group("servers")]

SPECS = yaml.safe_load((ROOT / "tests/support/data/overrides.yaml").read_text())
SPECS["otel"] = {"framework": "opentelemetry"}
USUAL, SLOW = {10.0: 0.0, 30.0: 1.0, 60.0: 1.0}, {10.0: 0.0, 30.0: 0.0, 60.0: 0.1}


def export(
    stage: StagedSeries,
    library: str,
    at: Mapping[str, str],
    rates: Mapping[str, float],
    mean: float,
    *,
    grouped: bool = True,
) -> None:
    """Add a pod's runs, with a rate for each status code, and other requests that must not count."""
    runs, quick = USUAL if mean < 30 else SLOW, dict.fromkeys(USUAL, 1.0)
    traffic = [("POST", code, rate, runs, mean) for code, rate in rates.items()]
    for method, code, rate, shares, seconds in (*traffic, *(("GET", each, 3, quick, 0.01) for each in ("200", "503"))):
        if library == "fastapi":
            status = f"{code[0]}xx" if grouped else code
            stage.counter("http_requests_total", rate, {**at, "method": method, "status": status})
        elif library == "flask":
            labels = {**at, "method": method, "status": code}
            stage.counter("flask_http_request_total", rate, labels)
            stage.histogram("flask_http_request_duration_seconds", rate, shares, seconds, labels)
        elif library == "spring":
            labels = {**at, "method": method, "status": code}
            stage.histogram("http_server_requests_seconds", rate, shares, seconds, labels)
        elif library == "aspnet":
            labels = {**at, "method": method, "code": code}
            stage.counter("http_requests_received_total", rate, labels)
            stage.histogram("http_request_duration_seconds", rate, shares, seconds, labels)
        elif library == "istio":
            labels = {**at, "reporter": "destination" if method == "POST" else "source", "response_code": code}
            stage.counter("istio_requests_total", rate, labels)
            scaled = {1000 * bound: share for bound, share in shares.items()}
            stage.histogram("istio_request_duration_milliseconds", rate, scaled, 1000 * seconds, labels)
        else:
            labels = {**at, "http_request_method": method, "http_response_status_code": code}
            stage.histogram("http_server_request_duration_seconds", rate, shares, seconds, labels)
    total = sum(rates.values())
    if library == "fastapi":
        stage.histogram("http_request_duration_seconds", total, {1.0: 0.0}, mean, {**at, "method": "POST"})
        stage.histogram("http_request_duration_seconds", 6, {1.0: 1.0}, 0.01, {**at, "method": "GET"})
        stage.histogram("http_request_duration_highr_seconds", total, runs, mean, at)
    elif library == "aspnet":
        stage.gauge("http_requests_in_progress", total * mean, {**at, "method": "POST"})
        stage.gauge("http_requests_in_progress", 1, {**at, "method": "GET"})


@pytest.fixture(scope="module")
def services() -> Iterator[Prometheus]:
    stage = StagedSeries()
    stage.step_seconds = 15
    for library in SPECS:
        for case, mean in (("healthy", 20.0), ("failing", 20.0), ("slow", 100.0)):
            for number in (0, 1):
                pod = pod_name(f"{library}-{case}", number=number)
                at = {"namespace": "agents", "pod": pod, "job": "agents", "instance": pod}
                rates = {"200": 0.8, "500": 0.2} if case == "failing" and number else {"200": 1.0}
                export(stage, library, at, rates, mean)
                stage.gauge("up", 1, at)
                stage.gauge("container_memory_working_set_bytes", 3e8, {**at, "job": "kubelet", "container": "agent"})
        pod = pod_name(f"{library}-refusing")
        at = {"namespace": "agents", "pod": pod, "job": "agents", "instance": pod}
        failures = ("503", "408", "429", "499", "0" if library in {"istio", "otel"} else "504")
        export(stage, library, at, {"200": 0.4, "404": 0.1} | dict.fromkeys(failures, 0.1), 20.0, grouped=False)
        stage.gauge("up", 1, at)
    with backfilled(stage.text) as prometheus:
        yield prometheus


async def seen(
    prometheus: Prometheus, workload: str, spec: dict[str, Any], target_seconds: float = 30.0, at: float = NOW
) -> Observation:
    wanted = request(
        workload,
        preset=spec["framework"],
        overrides=overrides_of(parse_spec(owned(**spec)).signals),
        latency_target_seconds=target_seconds,
        required=REQUIRED,
    )
    signals = collector(prometheus.url, scrape_interval_seconds=15)
    observation = (await signals.collect([wanted], at))[wanted.uid]
    await signals.close()
    return observation


@pytest.mark.parametrize("library", SPECS)
@pytest.mark.parametrize(("case", "errors"), [("healthy", 0.0), ("failing", 0.1)])
async def test_every_objective_has_data_although_pods_lack_a_5xx_series(
    services: Prometheus, library: str, case: str, errors: float
) -> None:
    observed = await seen(services, f"{library}-{case}", SPECS[library])
    expected = {
        SignalName.LATENCY: 29,
        SignalName.ERROR_RATIO: errors,
        SignalName.MEMORY_MAX_BYTES: 3e8,
        SignalName.REQUEST_RATE_60: 2,
        SignalName.IN_FLIGHT: 40,
    }
    assert {name: observed.value(name) for name in expected} == pytest.approx(expected)
    assert {observed.signal(name).health for name in expected} == {Health.FRESH}
    assert observed.problems == ()


@pytest.mark.parametrize("library", SPECS)
async def test_timeouts_and_refusals_are_failures_and_occupy_the_pod(services: Prometheus, library: str) -> None:
    observed = await seen(services, f"{library}-refusing", SPECS[library])
    assert observed.value(SignalName.ERROR_RATIO) == pytest.approx(0.5)
    assert observed.value(SignalName.BUSIEST_POD_LOAD_60) == pytest.approx(20)


async def test_the_latency_of_the_preset_covers_no_failed_run(services: Prometheus) -> None:
    observed = await seen(services, "otel-refusing", SPECS["otel"])
    assert observed.signal(SignalName.LATENCY).detail == "n = 60"


@pytest.mark.parametrize(
    ("workload", "matchers", "errors", "detail"),
    [
        ("spring-failing", {"status": "!~2.."}, 0.1, ""),
        ("spring-healthy", {"status": "!~2.."}, 0.0, ""),
        ("spring-healthy", {"error_type": "!~"}, 0.0, ""),
        ("spring-healthy", {"code": "!~2.."}, None, "with the label code;"),
        ("spring-failing", {"status": "!200"}, None, "a negated matcher starts with !~"),
    ],
)
async def test_a_negated_matcher_selects_the_other_values_of_an_existing_label(
    services: Prometheus, workload: str, matchers: dict[str, str], errors: float | None, detail: str
) -> None:
    spec = deepcopy(SPECS["spring"])
    spec["signals"]["overrides"]["failedRequests"]["matchers"] = {"method": "POST", **matchers}
    signal = (await seen(services, workload, spec)).signal(SignalName.ERROR_RATIO)
    assert signal.value == pytest.approx(errors)
    assert detail in signal.detail


async def test_unmapped_errors_are_unknown(services: Prometheus) -> None:
    overrides = {name: each for name, each in SPECS["spring"]["signals"]["overrides"].items() if "failed" not in name}
    observed = await seen(services, "spring-failing", SPECS["spring"] | {"signals": {"overrides": overrides}})
    assert observed.signal(SignalName.ERROR_RATIO).health is Health.EMPTY


@pytest.mark.parametrize(("matchers", "errors"), [({"code": "~5.."}, None), ({"error_type": "~.+"}, 0.0)])
async def test_errors_are_unknown_if_no_request_has_the_status_label(
    services: Prometheus, matchers: dict[str, str], errors: float | None
) -> None:
    spec = deepcopy(SPECS["spring"])
    spec["signals"]["overrides"]["failedRequests"]["matchers"] = {"method": "POST", **matchers}
    signal = (await seen(services, "spring-healthy", spec)).signal(SignalName.ERROR_RATIO)
    assert (signal.value, signal.health) == (errors, Health.EMPTY if errors is None else Health.FRESH)
    assert ("with the label code;" in signal.detail) is (errors is None)


async def test_an_error_rate_of_zero_is_stale_when_the_requests_are(services: Prometheus) -> None:
    observed = await seen(services, "fastapi-healthy", SPECS["fastapi"], at=NOW + 80)
    assert observed.signal(SignalName.ERROR_RATIO).health is Health.STALE


@pytest.mark.parametrize("library", SPECS)
async def test_the_mean_shows_a_plain_miss_above_the_highest_bucket(services: Prometheus, library: str) -> None:
    observed = await seen(services, f"{library}-slow", SPECS[library], target_seconds=70)
    assert observed.value(SignalName.LATENCY) == pytest.approx(100)
    assert Reason.HISTOGRAM_SATURATED in dict(observed.problems)


@pytest.mark.parametrize(("target_seconds", "latency"), [(15.0, 20.0), (25.0, None)])
async def test_a_wide_bucket_shows_only_a_plain_miss(
    services: Prometheus, target_seconds: float, latency: float | None
) -> None:
    observed = await seen(services, "fastapi-healthy", SPECS["fastapi"], target_seconds)
    assert observed.value(SignalName.LATENCY) == pytest.approx(latency)
    assert "from 10 to 30 s" in dict(observed.problems)[Reason.HISTOGRAM_COARSE]
