"""Scaling from OpenTelemetry and LangGraph server metrics, on a real Prometheus.

The metric names and labels were observed in the output of those packages.
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from agentscaler.api.spec import parse_spec
from agentscaler.catalog.metrics import Metric, MetricKind
from agentscaler.core.decide import decide
from agentscaler.core.model.observation import Health, Observation, SignalName
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Target
from agentscaler.policy.resolve import resolve
from agentscaler.signals.query.request import Override
from harness.prometheus import Prometheus, backfilled
from tests.support.api.corpus import owned
from tests.support.signals.stage import NOW, StagedSeries, collector, pod_name, request

pytestmark = [pytest.mark.varies, pytest.mark.xdist_group("servers")]

SHARES = {1.0: 0.1, 10.0: 0.8}
"""OpenTelemetry's buckets end at 10 s."""
NEW, OLD = "http_request_method", "http_method"


def at(workload: str, number: int = 0, **more: str) -> dict[str, str]:
    pod = pod_name(workload, number=number)
    return {"namespace": "agents", "pod": pod, "job": "agents", "instance": pod, **more}


def http(
    stage: StagedSeries, workload: str, *, old: bool, unit: str, active: str = "http_server_active_requests"
) -> None:
    """Add two pods with 2 runs/s in total, 6 s per run and 10 % errors, and their health probes."""
    method, code = (OLD, "http_status_code") if old else (NEW, "http_response_status_code")
    name = f"http_server_duration_{unit}" if old else f"http_server_request_duration_{unit}"
    scale = 1000.0 if unit in {"ms", "milliseconds"} else 1.0
    shares = {bound * scale: share for bound, share in SHARES.items()}
    for number in (0, 1):
        here = at(workload, number)
        stage.gauge("up", 1, here)
        for status, rate in (("200", 0.9), ("500", 0.1)):
            stage.histogram(name, rate, shares, 6.0 * scale, {**here, method: "POST", code: status})
        stage.histogram(name, 5.0, dict.fromkeys(shares, 1.0), 0.001 * scale, {**here, method: "GET", code: "200"})
        stage.gauge(active, 1, {**here, method: "GET"})
    stage.gauge(active, 13, {**at(workload), method: "POST"})  # the other pod has not served a run yet


def node(stage: StagedSeries, workload: str, *, old: bool) -> None:
    """One pod with JavaScript's Prometheus exporter, which adds no unit: 2 runs a second that take 6 s each."""
    method, code = (OLD, "http_status_code") if old else (NEW, "http_response_status_code")
    name, scale = ("http_server_duration", 1000.0) if old else ("http_server_request_duration", 1.0)
    shares = {bound * scale: share for bound, share in SHARES.items()}
    stage.gauge("up", 1, at(workload))
    stage.histogram(name, 2.0, shares, 6.0 * scale, {**at(workload), method: "POST", code: "200"})


def agents(stage: StagedSeries, workload: str, unit: str, *, workflow: bool) -> None:
    """Add a workflow of two agents, or a single agent, with 0.5 runs/s of 40 s each."""
    here = at(workload)
    stage.gauge("up", 1, here)
    names = ("first", "second", "root") if workflow else ("root",)
    for name in names:
        stage.histogram(f"gen_ai_invoke_agent_duration_{unit}", 0.5, SHARES, 40.0, {**here, "gen_ai_agent_name": name})
    if workflow:
        flow = {**here, "gen_ai_operation_name": "invoke_workflow", "gen_ai_workflow_name": "root"}
        stage.histogram(f"gen_ai_invoke_workflow_duration_{unit}", 0.4, SHARES, 40.0, flow)
        stage.histogram(
            f"gen_ai_invoke_workflow_duration_{unit}", 0.1, SHARES, 40.0, {**flow, "error_type": "ValueError"}
        )
    for error, rate in (
        ("", 2.0),
        ("RateLimitError", 0.002),
        ("APITimeoutError", 0.001),
        ("InternalServerError", 0.003),
    ):
        call = {**here, "gen_ai_operation_name": "chat", **({"error_type": error} if error else {})}
        stage.histogram(f"gen_ai_client_operation_duration_{unit}", rate, SHARES, 5.0, call)


def langgraph(stage: StagedSeries, workload: str, *, internal: bool, pending: bool = True) -> None:
    """Add two pods of 10 workers. If `pending`, both report the same shared queue of 7 runs."""
    for number in (0, 1):
        here = at(workload, number, otel_scope_name="lsd_langgraph_api")
        stage.gauge("up", 1, here)
        stage.gauge("lg_api_workers_max", 10, here)
        stage.gauge("lg_api_workers_active", 9, here)
        if pending:
            stage.gauge("lg_api_num_pending_runs", 7, here)
        stage.histogram("lg_api_run_queue_wait_time_1st_attempt", 0.45, {1000.0: 0.5, 10_000.0: 1.0}, 2000.0, here)
        for status, rate in (("success", 0.4), ("error", 0.05)) if internal else ():
            stage.histogram("lg_api_run_execution_latency", rate, {1000.0: 0.1}, 20_000.0, {**here, "status": status})


@pytest.fixture(scope="module")
def instrumented() -> Iterator[Prometheus]:
    stage = StagedSeries()
    http(stage, "stable", old=False, unit="seconds")
    http(stage, "usual", old=True, unit="milliseconds")
    http(stage, "short", old=False, unit="s", active="http_server_active_requests__request_")
    http(stage, "shortest", old=True, unit="ms", active="http_server_active_requests__request_")
    node(stage, "node-stable", old=False)
    node(stage, "node-old", old=True)
    agents(stage, "flow", "seconds", workflow=True)
    agents(stage, "single", "s", workflow=False)
    langgraph(stage, "graph", internal=True)
    langgraph(stage, "plain", internal=False)
    langgraph(stage, "queue-workers", internal=True, pending=False)
    stage.gauge("up", 1, at("mine"))
    stage.histogram("my_run_seconds", 0.5, SHARES, 40.0, at("mine"))
    with backfilled(stage.text) as prometheus:
        yield prometheus


async def seen(prometheus: Prometheus, workload: str, preset: str, *overrides: Override) -> Observation:
    signals = collector(prometheus.url)
    wanted = request(workload, preset=preset, overrides=overrides)
    observation = (await signals.collect([wanted], NOW))[wanted.uid]
    await signals.close()
    return observation


def first_replicas(observation: Observation, framework: str, pods: int) -> int:
    """Return the replica count of the first decision."""
    policy = resolve(parse_spec(owned(framework=framework))).policy
    return decide(
        policy, Target(replicas=pods, ready_replicas=pods), observation, ControllerState(), NOW
    ).settings.replicas


@pytest.mark.parametrize("workload", ["stable", "usual", "short", "shortest"])
async def test_http_posts_are_runs_under_every_metric_name(instrumented: Prometheus, workload: str) -> None:
    observed = await seen(instrumented, workload, "opentelemetry")
    assert observed.value(SignalName.REQUEST_RATE_60) == pytest.approx(2)
    assert observed.value(SignalName.ERROR_RATIO) == pytest.approx(0.1)
    assert observed.value(SignalName.SERVICE_TIME) == pytest.approx(6)
    assert observed.value(SignalName.IN_FLIGHT) == 13
    assert not observed.signal(SignalName.IN_FLIGHT).derived
    assert observed.value(SignalName.PODS_REPORTING) == 2, "a pod that has not served a run still counts as reporting"
    assert SignalName.QUEUE_DEPTH not in observed.signals
    assert first_replicas(observed, "opentelemetry", pods=1) > 1, "a pod is assumed to have 8 workers"


@pytest.mark.parametrize("workload", ["node-stable", "node-old"])
async def test_histograms_without_a_unit_suffix_are_read(instrumented: Prometheus, workload: str) -> None:
    made = await seen(instrumented, workload, "opentelemetry")
    assert made.value(SignalName.REQUEST_RATE_60) == pytest.approx(2)
    assert made.value(SignalName.SERVICE_TIME) == pytest.approx(6)
    assert made.value(SignalName.IN_FLIGHT) == pytest.approx(12)


@pytest.mark.parametrize("workload", ["flow", "single"])
async def test_agents_without_http_metrics_get_derived_concurrency(instrumented: Prometheus, workload: str) -> None:
    observed = await seen(instrumented, workload, "opentelemetry")
    assert observed.value(SignalName.REQUEST_RATE_60) == pytest.approx(0.5), (
        "nested agents do not count as separate runs"
    )
    work = observed.signal(SignalName.IN_FLIGHT)
    assert (work.derived, work.health) == (True, Health.FRESH)
    assert work.value == pytest.approx(20)
    assert observed.value(SignalName.UPSTREAM_CALL_RATE) == pytest.approx(2.006)
    assert observed.value(SignalName.UPSTREAM_429_RATE) == pytest.approx(0.002)
    assert observed.value(SignalName.UPSTREAM_TIMEOUT_RATE) == pytest.approx(0.001)
    assert observed.value(SignalName.UPSTREAM_5XX_RATE) == pytest.approx(0.003)
    assert first_replicas(observed, "opentelemetry", pods=1) >= 3


async def test_history_has_derived_concurrency(instrumented: Prometheus) -> None:
    signals = collector(instrumented.url)
    wanted = request("single", preset="opentelemetry")
    past = (await signals.history([wanted], NOW))[wanted.uid]
    await signals.close()
    assert past[-1].value(SignalName.IN_FLIGHT) == pytest.approx(20)
    assert past[-1].signal(SignalName.IN_FLIGHT).derived


async def test_workflow_errors_are_counted(instrumented: Prometheus) -> None:
    assert (await seen(instrumented, "flow", "opentelemetry")).value(SignalName.ERROR_RATIO) == pytest.approx(0.2)


@pytest.mark.parametrize("workload", ["graph", "plain"])
async def test_langgraph_reports_workers_and_one_shared_queue(instrumented: Prometheus, workload: str) -> None:
    observed = await seen(instrumented, workload, "langgraph")
    assert observed.value(SignalName.IN_FLIGHT) == 18
    assert observed.value(SignalName.WORKER_LIMIT) == 10
    assert observed.value(SignalName.QUEUE_DEPTH) == 7, "the shared queue is counted once"
    assert observed.value(SignalName.REQUEST_RATE_60) == pytest.approx(0.9)
    wait = observed.value(SignalName.QUEUE_WAIT)
    assert wait is not None
    assert 1 < wait < 10, "converted to seconds"
    took = observed.value(SignalName.SERVICE_TIME)
    assert took is None if workload == "plain" else took == pytest.approx(20)
    assert first_replicas(observed, "langgraph", pods=1) > 1


async def test_langgraph_queue_workers_have_no_queue_signal(instrumented: Prometheus) -> None:
    observed = await seen(instrumented, "queue-workers", "langgraph")
    assert observed.value(SignalName.IN_FLIGHT) == 18
    assert SignalName.QUEUE_DEPTH not in observed.signals, "an unknown queue depth would block scale-in forever"


async def test_custom_duration_histogram_is_sufficient(instrumented: Prometheus) -> None:
    custom = Metric("my_run_seconds", MetricKind.HISTOGRAM)
    observed = await seen(instrumented, "mine", "generic", Override("duration", custom), Override("requests", custom))
    work = observed.signal(SignalName.IN_FLIGHT)
    assert work.derived
    assert work.value == pytest.approx(20)
    assert first_replicas(observed, "generic", pods=1) >= 3
