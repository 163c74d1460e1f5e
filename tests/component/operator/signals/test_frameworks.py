"""Framework presets on a real Prometheus: the pitfalls of their metrics, and the precedence of the agent contract."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

import pytest

from agentscaler.api.conditions import Reason
from agentscaler.catalog.metrics import Metric, MetricKind
from agentscaler.core.model.observation import Health, Observation, SignalName
from agentscaler.frameworks.registry import PRESETS
from agentscaler.signals.query.plan import MAX_QUERIES, plan
from agentscaler.signals.query.request import Override
from harness.prometheus import Prometheus, backfilled
from tests.support.signals.stage import NOW, StagedSeries, collector, request, server

pytestmark = [pytest.mark.varies, pytest.mark.xdist_group("servers")]

AIECS_SHARES = {0.5: 0.2, 1.0: 0.5, 2.5: 0.9, 10.0: 1.0}


def labels(workload: str, **more: str) -> dict[str, str]:
    return {"namespace": "agents", "pod": f"{workload}-5d9c7b-bcdfg", "job": "agents", "instance": workload, **more}


def client_metrics(stage: StagedSeries, at: Mapping[str, str]) -> None:
    """Add the metrics that a client library exports in addition to the framework's."""
    stage.gauge("up", 1, at)
    stage.gauge("agent_inflight_requests", 5, at)
    stage.gauge("agent_tuning_applied_generation", 3, at)


def aiecs(stage: StagedSeries, workload: str, *, client: bool = True) -> None:
    at = labels(workload)
    if client:
        client_metrics(stage, at)
    else:
        stage.gauge("up", 1, at)
    for task, rate in (("chat", 3.0), ("search", 1.0)):
        stage.histogram("execute_latency_seconds", rate, AIECS_SHARES, 1.5, {**at, "task_type": task})
    stage.counter("execute_success_total", 2.4, {**at, "task_type": "chat"})
    stage.counter("execute_success_total", 0.8, {**at, "task_type": "search"})


def agentflow(stage: StagedSeries, workload: str) -> None:
    at = labels(workload)
    client_metrics(stage, at)
    for status, rate in (("success", 1.98), ("error", 0.02)):
        named = {**at, "agent_name": "planner", "status": status}
        stage.counter("agent_requests_total", rate, named)
        stage.histogram("agent_request_duration_seconds", rate, {0.1: 0.5, 0.5: 0.9, 2.0: 1.0}, 0.3, named)
    for tool in ("a", "b"):
        stage.counter("mcp_cache_hits_total", 1.5, {**at, "cache_type": "memory", "tool_name": tool})
        stage.counter("mcp_cache_misses_total", 0.5, {**at, "cache_type": "memory", "tool_name": tool})
        stage.gauge("mcp_cache_size_items", 100, {**at, "tool_name": tool})
        stage.gauge("mcp_cache_memory_usage_bytes", 5e6, {**at, "tool_name": tool})
        stage.gauge("mcp_circuit_breaker_state", 1 if tool == "b" else 0, {**at, "server_id": "s", "tool_name": tool})


@pytest.fixture(scope="module")
def prometheus_of_frameworks() -> Iterator[Prometheus]:
    stage = StagedSeries()
    aiecs(stage, "librarian")
    aiecs(stage, "bare", client=False)
    stage.gauge("up", 1, labels("silent"))
    aiecs(stage, "failing")
    aiecs(stage, "both", client=False)
    stage.agent(labels("both")["pod"])
    agentflow(stage, "planner")
    at = labels("graph")
    client_metrics(stage, at)
    stage.histogram("agent_response_time_ms", 2.0, {500.0: 0.5, 2000.0: 0.9, 8000.0: 1.0}, 900.0, {**at, "agent": "x"})
    at = labels("dotnet")
    client_metrics(stage, at)
    stage.counter("agent_execution_duration_count", 2.0, at)
    stage.counter("agent_execution_duration_sum", 2.0 * 1500, at)
    stage.counter("agent_execution_success", 1.5, at)
    stage.counter("agent_execution_failure", 0.5, at)
    at = labels("sharp")
    stage.gauge("up", 1, at)
    for name, value in (
        ("RequestsPerSecond", 4),
        ("ResponseTime", 1200),
        ("SuccessRate", 0.9),
        ("ConcurrentRequests", 6),
    ):
        stage.gauge(name, value, at)
    with backfilled(stage.text) as prometheus:
        yield prometheus


async def seen(prometheus: Prometheus, workload: str, preset: str, **fields: object) -> Observation:
    signals = collector(prometheus.url)
    wanted = request(workload, preset=preset, **fields)  # type: ignore[arg-type]  # fields of the test's choice
    observation = (await signals.collect([wanted], NOW))[wanted.uid]
    assert sum(signals.last_tick_queries.values()) <= MAX_QUERIES
    await signals.close()
    return observation


async def test_aiecs_errors_are_requests_minus_successes(
    prometheus_of_frameworks: Prometheus,
) -> None:
    observed = await seen(prometheus_of_frameworks, "librarian", "aiecs")
    assert observed.value(SignalName.REQUEST_RATE_60) == pytest.approx(4)
    assert observed.value(SignalName.ERROR_RATIO) == pytest.approx(0.2)
    assert observed.value(SignalName.SERVICE_TIME) == pytest.approx(1.5)
    assert observed.value(SignalName.LATENCY) == pytest.approx(6.25)
    assert observed.value(SignalName.IN_FLIGHT) == 5, "from the client library, under the contract's name"
    assert observed.value(SignalName.APPLIED_GENERATION) == 3
    bound, share = observed.service_buckets[0]
    assert (bound, round(share, 6)) == (0.5, 0.2)


async def test_durations_alone_give_derived_concurrency(prometheus_of_frameworks: Prometheus) -> None:
    observed = await seen(prometheus_of_frameworks, "bare", "aiecs", required=frozenset({SignalName.IN_FLIGHT}))
    work = observed.signal(SignalName.IN_FLIGHT)
    assert (work.health, work.derived) == (Health.FRESH, True)
    assert work.value == pytest.approx(4 * 1.5), "4 runs/s of 1.5 s each"
    assert SignalName.QUEUE_DEPTH not in observed.signals, "an absent queue is omitted, not unknown"
    assert observed.problems == ()


async def test_uninstrumented_aiecs_gets_a_message_with_the_remedy(
    prometheus_of_frameworks: Prometheus,
) -> None:
    observed = await seen(prometheus_of_frameworks, "silent", "aiecs", required=frozenset({SignalName.IN_FLIGHT}))
    assert observed.signal(SignalName.IN_FLIGHT).health is Health.EMPTY
    (problem,) = observed.problems
    assert problem[0] == Reason.SIGNALS_EMPTY
    assert "inFlight" in problem[1]
    assert "Add spec.gate, or export agent_inflight_requests" in problem[1]


async def test_contract_metrics_take_precedence_over_framework_metrics(prometheus_of_frameworks: Prometheus) -> None:
    observed = await seen(prometheus_of_frameworks, "both", "aiecs")
    assert observed.value(SignalName.REQUEST_RATE_60) == pytest.approx(2), (
        "neither the framework's rate (4) nor the sum (6)"
    )
    assert observed.value(SignalName.ERROR_RATIO) == pytest.approx(0.1)
    assert observed.value(SignalName.SERVICE_TIME) == pytest.approx(10)
    assert {bound for bound, _ in observed.service_buckets} == {1.0, 10.0, 30.0, 60.0}, (
        "the two histograms are not mixed"
    )


async def test_agentflow_requests_and_tool_cache_are_read(prometheus_of_frameworks: Prometheus) -> None:
    observed = await seen(prometheus_of_frameworks, "planner", "agentflow")
    assert observed.value(SignalName.REQUEST_RATE_60) == pytest.approx(2)
    assert observed.value(SignalName.ERROR_RATIO) == pytest.approx(0.01)
    assert observed.value(SignalName.CACHE_HIT_RATIO) == pytest.approx(0.75)
    assert observed.value(SignalName.CACHE_BYTES) == pytest.approx(1e7)
    assert observed.value(SignalName.CACHE_ENTRIES) == 200
    assert observed.signal(SignalName.BREAKER_STATE).health is Health.EMPTY, (
        "not used, because 1 means open in AgentFlow but half-open in the contract"
    )


async def test_agentgraph_durations_are_converted_from_milliseconds(prometheus_of_frameworks: Prometheus) -> None:
    observed = await seen(prometheus_of_frameworks, "graph", "agentgraph")
    assert observed.value(SignalName.REQUEST_RATE_60) == pytest.approx(2)
    assert observed.value(SignalName.SERVICE_TIME) == pytest.approx(0.9)
    assert observed.value(SignalName.LATENCY) == pytest.approx(5)
    assert observed.signal(SignalName.ERROR_RATIO).health is Health.EMPTY


async def test_genericagents_has_sums_and_counts_and_no_buckets(prometheus_of_frameworks: Prometheus) -> None:
    observed = await seen(prometheus_of_frameworks, "dotnet", "genericagents")
    assert observed.value(SignalName.REQUEST_RATE_60) == pytest.approx(2)
    assert observed.value(SignalName.SERVICE_TIME) == pytest.approx(1.5)
    assert observed.value(SignalName.ERROR_RATIO) == pytest.approx(0.25)
    latency = observed.signal(SignalName.LATENCY)
    assert latency.health is Health.EMPTY
    assert "has no buckets" in latency.detail


async def test_aiagentsharp_has_means_only(prometheus_of_frameworks: Prometheus) -> None:
    observed = await seen(prometheus_of_frameworks, "sharp", "aiagentsharp")
    assert observed.value(SignalName.REQUEST_RATE_60) == pytest.approx(4)
    assert observed.value(SignalName.IN_FLIGHT) == 6
    assert observed.value(SignalName.SERVICE_TIME) == pytest.approx(1.2)
    assert observed.value(SignalName.ERROR_RATIO) == pytest.approx(0.1)
    assert observed.signal(SignalName.LATENCY).health is Health.EMPTY


async def test_per_pod_runs_are_read_for_every_preset(prometheus_of_frameworks: Prometheus) -> None:
    signals = collector(prometheus_of_frameworks.url)
    await signals.collect([request()], NOW)  # detects the server's capabilities
    sharp = await signals.pods_in_flight("main", "aiagentsharp", "agents", "sharp", NOW)
    planner = await signals.pods_in_flight("main", "agentflow", "agents", "planner", NOW)
    bare = await signals.pods_in_flight("main", "aiecs", "agents", "bare", NOW)
    await signals.close()
    assert sharp == {"sharp-5d9c7b-bcdfg": 6}
    assert planner == {"planner-5d9c7b-bcdfg": 5}
    assert bare == {"bare-5d9c7b-bcdfg": pytest.approx(4 * 1.5)}, "derived from completed runs"


async def test_override_takes_precedence_over_all_preset_names(prometheus_of_frameworks: Prometheus) -> None:
    override = Override("requests", Metric("execute_success_total", MetricKind.COUNTER))
    observed = await seen(prometheus_of_frameworks, "both", "aiecs", overrides=(override,))
    assert observed.value(SignalName.REQUEST_RATE_60) == pytest.approx(3.2)
    assert observed.value(SignalName.ERROR_RATIO) is None, (
        "the preset's error metrics do not apply to an overridden total"
    )


@pytest.mark.parametrize("preset", PRESETS)
async def test_preset_stays_within_the_query_budget(preset: str) -> None:
    observed = plan(server("http://127.0.0.1"), PRESETS[preset].metrics, [request(preset=preset)])
    assert len(observed.quick) + 1 <= MAX_QUERIES
    assert len(observed.quick) <= len(plan(server("http://127.0.0.1"), PRESETS["generic"].metrics, [request()]).quick)


async def test_metric_names_of_an_agent_are_listed(prometheus_of_frameworks: Prometheus) -> None:
    signals = collector(prometheus_of_frameworks.url)
    names = await signals.agent_names(request("planner"), NOW)
    unknown = await signals.agent_names(request("nobody"), NOW)
    await signals.close()
    assert names is not None
    assert {"mcp_cache_hits_total", "agent_requests_total"} <= names
    assert "up" not in names
    assert not [name for name in names if name.startswith("execute_")], "metrics of other objects are excluded"
    assert unknown == frozenset()
