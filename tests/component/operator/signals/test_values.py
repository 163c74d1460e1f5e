"""The exact value of every signal, from staged series in a real Prometheus."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
import pytest_asyncio

from agentscaler.core.model.observation import Health, Observation, SignalName
from agentscaler.signals.evaluation.derived import SESSION_RUNS
from harness.prometheus import backfilled
from tests.support.signals.expected import EXPECTED, PODS, WITHOUT_GATE
from tests.support.signals.stage import NOW, StagedSeries, collector, pod_name, request

pytestmark = [pytest.mark.varies, pytest.mark.xdist_group("servers")]

LIMITS = {"some": (12, None, 10), "none": (None, None, None)}
"""Workload -> the accepted concurrency of each pod. A gate exports it only while it knows one."""


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    stage = StagedSeries()
    stage.agent(PODS[0], rate=2.0, errors=0.1, in_flight=6)
    stage.agent(PODS[1], rate=1.0, errors=0.4, in_flight=4)
    for pod, size in zip(PODS, (4e8, 2e8), strict=True):
        at = {"namespace": "agents", "pod": pod, "job": "kubelet", "instance": "node"}
        stage.gauge("container_memory_working_set_bytes", size, {**at, "container": "agent"})
        stage.gauge("container_memory_working_set_bytes", 1e6, {**at, "container": "POD"})
        stage.gauge("container_memory_working_set_bytes", 2 * size, {**at, "container": ""})
        stage.counter("container_cpu_usage_seconds_total", 0.5, {**at, "container": "agent"})
        stage.counter("container_cpu_usage_seconds_total", 0.9, {**at, "container": ""})
        stage.counter("agent_arrivals_total", 2.5, at)
        stage.gauge("agent_bypassing_connections", 1, at)
        for provider in ("openai", "google"):
            stage.counter("agent_provider_calls_total", 0.5, {**at, "provider": provider, "outcome": "success"})
            stage.counter("agent_provider_tokens_total", 50, {**at, "provider": provider, "direction": "in"})
        stage.counter("agent_provider_wait_seconds_total", 0.5 * (pod == PODS[0]), at)
        stage.counter("agent_calls_outside_runs_total", 0.25, at)
        stage.gauge("agent_background_runs", 3, at)
        stage.counter("agent_early_responses_total", 0.125, at)
        for state, peers in (("ready", 1), ("unreachable", 3), ("incompatible", 4), ("pending", 5)):
            stage.gauge("agent_peers", peers, {**at, "state": state})
        stage.gauge("agent_peer_discovery_failing", 1, at)
        stage.gauge("agent_routing_peers", 3, at)
        for direction in ("sent", "received"):
            stage.counter("agent_peer_runs_total", 0.375, {**at, "direction": direction})
        stage.counter("agent_sessions_created_total", 0.75, at)
        stage.gauge("agent_idle_seconds", 40 if pod == PODS[0] else 70, at)
        stage.gauge("agent_longest_run_seconds", 900 if pod == PODS[0] else 5, at)
        stage.gauge("agent_accepted_concurrency", 12 if pod == PODS[0] else 10, at)
        stage.counter("agent_probes_total", 0.125, at)
        stage.counter("agent_slow_probes_total", 0.0625, at)
        stage.gauge("agent_spare_workers", 1, at)
        stage.gauge("agent_top_caller_queue_depth", 1.5, at)
        stage.counter("agent_gate_throttled_seconds_total", 0.5 if pod == PODS[0] else 0.125, at)
        stage.counter("agent_extra_runs_total", 0.25, at)
        stage.counter("agent_rejected_total", 0.375, {**at, "reason": "deadlock"})
        stage.gauge("agent_sessions", 2 * (pod == PODS[0]), at)
    stage.gauge("agent_background_work", 5, at)  # only the second pod has a gate that exports it
    stage.gauge("agent_oldest_run_seconds", 90, at)
    for workload, limits in LIMITS.items():
        for number, limit in enumerate(limits):
            pod = pod_name(workload, number=number)
            stage.agent(pod)
            if limit is not None:
                labels = {"namespace": "agents", "pod": pod, "job": "agents", "instance": f"agents-{pod}"}
                stage.gauge("agent_accepted_concurrency", limit, labels)
    with backfilled(stage.text) as prometheus:
        yield prometheus.url


@pytest_asyncio.fixture
async def seen(url: str) -> Observation:
    signals = collector(url)
    observation = (await signals.collect([request(gated=True)], NOW))["agents/researcher"]
    await signals.close()
    return observation


def test_every_signal_has_an_expected_value() -> None:
    # test_external.py covers the external demand, which needs a template. test_frameworks.py covers cache
    # entries, which only frameworks export.
    of_brokers = {SignalName.EXTERNAL_DEMAND, SignalName.EXTERNAL_RUNNING}
    of_quick_requests = {SignalName.RUN_SHARE}  # test_quick_requests.py covers it.
    assert set(EXPECTED) == set(SignalName) - of_brokers - of_quick_requests - {SignalName.CACHE_ENTRIES} - WITHOUT_GATE


@pytest.mark.parametrize("name", EXPECTED, ids=str)
def test_signal_has_the_exact_value(seen: Observation, name: SignalName) -> None:
    signal = seen.signal(name)
    assert signal.health is Health.FRESH, signal
    assert signal.value == pytest.approx(EXPECTED[name], rel=1e-9)
    assert signal.observed_at == NOW


def test_a_healthy_object_has_no_problems(seen: Observation) -> None:
    assert seen.problems == ()
    assert seen.evaluated_at == NOW


def test_the_distribution_of_run_durations_is_read(seen: Observation) -> None:
    assert [bound for bound, _ in seen.service_buckets] == [1, 10, 30, 60]
    assert [share for _, share in seen.service_buckets] == pytest.approx([0.2, 0.6, 0.9, 1.0])


async def test_pods_without_an_accepted_concurrency_affect_nothing_else(url: str) -> None:
    signals = collector(url)
    seen = await signals.collect([request(workload, gated=True) for workload in LIMITS], NOW)
    await signals.close()
    some, none = seen["agents/some"], seen["agents/none"]
    name = SignalName.ACCEPTED_CONCURRENCY
    assert (some.value(name), none.value(name), none.signal(name).health) == (10, None, Health.EMPTY)
    assert (some.problems, none.problems) == ((), ())
    assert some.signal(SignalName.QUEUE_DEPTH).health is Health.FRESH
    assert {**some.signals, name: None} == {**none.signals, name: None}


async def test_background_work_and_sessions_count_towards_the_load_of_a_pod(url: str) -> None:
    signals = collector(url)
    await signals.collect([request()], NOW)  # detects the server's capabilities
    load = await signals.pods_in_flight("main", "generic", "agents", "researcher", NOW)
    assert load == {PODS[0]: 6 + 2 * SESSION_RUNS, PODS[1]: 4 + 5}
    assert load[PODS[0]] > load[PODS[1]], "the pod with sessions is removed last, although it has less work"
    assert await signals.oldest_runs(request(), NOW) == {PODS[1]: 90}
    await signals.close()
