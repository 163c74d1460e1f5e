"""Simulated agents with a concurrency ceiling, memory that runs do not cause, or a slow backend."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import numpy as np
import pytest

from agentscaler.core.model.observation import Health, SignalName
from agentscaler.core.model.settings import Breaker
from agentscaler_cli.simulate import operator_policy
from agentscaler_cli.simulate.engine import state as layout
from agentscaler_cli.simulate.engine.model import (
    Dependency,
    Growth,
    MemoryDistribution,
    Routing,
    ServiceModel,
    Slowdown,
    Variant,
    Workers,
)
from agentscaler_cli.simulate.engine.workload import draw
from agentscaler_cli.simulate.engine.world import Orders, World
from agentscaler_cli.simulate.policies import Static
from agentscaler_cli.simulate.run import play, prepare, simulate
from agentscaler_cli.simulate.traces.recording import Trace
from tests.support.core.simulated import poisson_workload, workload, world

pytestmark = [pytest.mark.slow, pytest.mark.simulator]

LIGHT = ServiceModel().with_memory(200, 10)


def agent(**changes: Any) -> Variant:
    return Variant(memory_limit_bytes=10**9, model=replace(LIGHT, **changes))


def gauge_at(w: World, seconds: float, name: str) -> float | None:
    """Return the gauge of the scrape at this time, which a policy sees one interval later."""
    w.advance(seconds + w.variant.scrape_seconds)
    return w.view().gauge(name)


def test_runs_beyond_the_pool_wait_inside_the_agent() -> None:
    w = world(workload([0.0, 1.0, 2.0, 3.0], 20.0, peak=10.0), 1, agent(pool_size=2))
    assert gauge_at(w, 15.0, "in_flight") == 4
    assert w.view().gauge("queue_depth") == 0
    w.advance(100.0)
    assert list(w.state.wait) == [0.0] * 4
    assert list(w.state.latency) == pytest.approx([20.0, 20.0, 38.0, 38.0])
    assert w.state.counters[0, layout.CPU_SECONDS] == pytest.approx(4 * 20 * 0.1)


@pytest.mark.full
def test_a_pool_has_the_latency_of_an_erlang_c_queue() -> None:
    w = world(poisson_workload(100_000, rate=2.4, mean=1.0, peak=10.0), 1, agent(pool_size=4, workers=64))
    w.advance(w.workload.duration_seconds + 100)
    assert w.state.wait.max() == 0.0
    assert float(w.state.latency.mean()) == pytest.approx(1.0 + 0.1794, rel=0.02)


@pytest.mark.full
def test_one_core_has_the_latency_of_processor_sharing() -> None:
    given = poisson_workload(100_000, rate=0.7, mean=1.0, peak=10.0, cores=1.0)
    w = world(given, 1, agent(usable_cores=1, workers=64))
    w.advance(given.duration_seconds + 100)
    assert float(w.state.latency.mean()) == pytest.approx(1 / (1 - 0.7), rel=0.05)


@pytest.mark.full
def test_more_pods_do_not_speed_up_a_shared_dependency() -> None:
    given = poisson_workload(50_000, rate=0.7, mean=1.0, peak=10.0)
    latencies = []
    for pods in (1, 6):
        w = world(given, pods, replace(agent(workers=64), dependency=Dependency(1)))
        w.advance(given.duration_seconds + 100)
        latencies.append(w.state.latency)
    assert float(latencies[0].mean()) == pytest.approx(1 / (1 - 0.7), rel=0.07)
    assert np.allclose(latencies[0], latencies[1], rtol=1e-4, atol=1e-4)


def test_a_dependency_is_limited_only_in_its_period() -> None:
    given = workload([0.0] * 4 + [100.0] * 4 + [200.0] * 4, 10.0, peak=10.0)
    w = world(given, 2, replace(agent(), dependency=Dependency(2, 90.0, 150.0)))
    w.advance(300.0)
    assert list(w.state.latency) == pytest.approx([10.0] * 4 + [20.0] * 4 + [10.0] * 4)


def test_a_slow_provider_stretches_the_runs_of_its_period() -> None:
    trace = Trace("three", np.array([0.0, 100.0, 200.0]), 300.0, service_seconds=np.full(3, 4.0))
    drawn = draw(trace, Variant(slowdown=Slowdown(2.5, 50.0, 150.0)), 0)
    assert list(drawn.requests["service"]) == [4.0, 10.0, 4.0]


def test_clients_time_out_on_total_latency() -> None:
    # The pool has one place. The second run would end 34 s after it arrived, and the third one too.
    w = world(workload([0.0, 1.0, 2.0], [20.0, 15.0, 5.0], peak=10.0), 1, agent(pool_size=1, timeout_seconds=30))
    w.advance(100.0)
    assert list(w.state.fate) == [layout.DONE, layout.ABANDONED, layout.ABANDONED]
    assert (w.state.counters[0, layout.COMPLETED], w.state.counters[0, layout.ERRORS]) == (3, 2)
    assert w.state.counters[0, layout.DURATION_SUM] == pytest.approx(20.0 + 30.0 + 30.0)
    assert w.state.ints[layout.VIOLATIONS] == 2


def test_an_abandoned_trial_call_does_not_block_the_breaker() -> None:
    breaker = Breaker(failure_rate_threshold_percent=50, permitted_calls_in_half_open_state=1)
    w = world(workload([1.0, 20.0], [100.0, 1.0], peak=10.0), 1, agent(timeout_seconds=10), breaker=breaker)
    w.state.pod_ints[0, layout.BREAKER] = layout.OPEN
    w.advance(30.0)
    assert list(w.state.fate) == [layout.ABANDONED, layout.DONE]


def test_a_fixed_heap_does_not_follow_runs() -> None:
    variant = Variant(memory=MemoryDistribution.HEAVY, model=replace(LIGHT.with_memory(850.5, 0), memory_noise_mb=3))
    trace = Trace("burst", np.full(8, 300.0), 900.0, service_seconds=np.full(8, 300.0))
    w = world(draw(trace, variant, 0), 1, variant)
    samples = np.array([gauge_at(w, at, "memory_max") for at in range(15, 900, 15)])
    assert 2.5 < np.abs(samples - 850.5).max() <= 3


def test_page_cache_fills_and_is_reclaimed_before_an_oom_kill() -> None:
    arrivals = [*np.arange(100.0), *[200.0] * 7]
    variant = agent(page_cache_mb_per_run=10, run_mb=100)
    w = world(workload(arrivals, [0.5] * 100 + [50.0] * 7, peak=100.0), 1, variant)
    assert gauge_at(w, 15.0, "memory_max") == pytest.approx(200 + 15 * 10)
    assert gauge_at(w, 150.0, "memory_max") == pytest.approx(950 - 100 + 10)  # The last run freed 100 MB.
    assert gauge_at(w, 210.0, "memory_max") == pytest.approx(950)
    assert w.state.pods[0, layout.PAGE_CACHE_MB] == pytest.approx(950 - 200 - 7 * 100)
    assert w.state.ints[layout.OOM_KILLS] == 0


def test_retained_memory_stays_at_its_peak_until_a_restart() -> None:
    given = workload([1.0] * 5 + [100.0] * 9, 20.0, peak=100.0)
    w = world(given, 1, agent(retains_memory=True, run_mb=100, workers=9))
    assert gauge_at(w, 60.0, "memory_max") == 700
    assert gauge_at(w, 150.0, "memory_max") == 200
    assert w.state.ints[layout.OOM_KILLS] == 1


def test_runs_grow_over_their_period() -> None:
    variant = replace(agent(), growth=Growth(3.0, 100.0, 300.0))
    trace = Trace("three", np.array([50.0, 200.0, 400.0]), 500.0, service_seconds=np.full(3, 20.0))
    w = world(draw(trace, variant, 0), 1, variant)
    held = []
    for at in (50.0, 200.0, 400.0):
        w.advance(at - 1e-6)
        for later in (1.0, 19.99):  # Before and after the run's peak.
            w.advance(at + later)
            held.append(w.state.pods[0, layout.MEM])
    assert held == pytest.approx([210, 210, 220, 220, 230, 230], abs=0.2)


def test_memory_samples_lag_behind_the_gauges() -> None:
    # One run starts each second and none ends, so a sample's deficit in megabytes is its age in seconds.
    variant = replace(agent(workers=64, run_mb=1), memory_sample_seconds=15.0, scrape_seconds=1.0)
    ages = []
    for seed in range(20):
        w = world(replace(workload(list(np.arange(60.0) + 0.5), 1000.0, peak=1.0), seed=seed), 1, variant)
        ages += [200 + at - (gauge_at(w, at, "memory_max") or 0.0) for at in range(20, 59)]
    assert 0 <= min(ages) <= 1
    assert 15 < max(ages) <= 20
    # The mean age in a renewal process is E[X^2] / 2 E[X], which is 7.8 s for intervals of 10 to 20 s.
    assert np.mean(ages) == pytest.approx(7.8, abs=0.6)


def test_results_leave_out_the_warm_up() -> None:
    # One run every 100 s. The first four and one of the last twenty exceed the timeout.
    service = np.array([90.0] * 4 + [*range(1, 20), 90.0])
    trace = Trace("slow-start", 100.0 * np.arange(24), 2400.0, service_seconds=service)
    variant = replace(agent(timeout_seconds=60), warm_up_seconds=400)
    row = simulate(prepare(trace, variant, 0, reference=False), Static(3))
    assert (row.abandoned, row.failed_percent) == (5, 5.0)
    assert (row.p50_seconds, row.p95_seconds) == pytest.approx((10.0, 18.1))
    assert row.mean_pods == pytest.approx(3.0)


@pytest.mark.parametrize("routing", Routing)
def test_every_request_ends_once_with_all_mechanisms_together(routing: Routing) -> None:
    variant = replace(
        agent(pool_size=3, usable_cores=0.4, timeout_seconds=40, run_mb=40, retains_memory=True, grace_seconds=10),
        routing=routing,
        close_when_queued=True,
        dependency=Dependency(6, 200, 600),
    )
    given = poisson_workload(3000, rate=3.0, mean=4.0, peak=40.0)
    w, rng = world(given, 2, variant), np.random.default_rng(1)
    for now in range(0, 1100, 20):
        w.advance(float(now))
        w.order(Orders(int(rng.integers(1, 7)), int(rng.integers(1, 30))))
    w.advance(2000.0)
    ints = w.state.ints
    ended = [
        ints[n]
        for n in (
            layout.DONE_N,
            layout.TIMED_OUT_N,
            layout.FAILED_N,
            layout.KILLED_N,
            layout.REFUSED_N,
            layout.ABANDONED_N,
        )
    ]
    assert list(np.bincount(w.state.fate, minlength=8)) == [0, 0, *ended]
    assert min(ints[layout.DONE_N], ints[layout.KILLED_N], ints[layout.ABANDONED_N]) > 0
    assert ints[layout.RUNNING_N] == ints[layout.QUEUED_N] == ints[layout.ACTIVE_N] == 0
    assert np.nanmax(w.state.latency) <= 40


def test_the_operator_gets_a_latency_objective_and_a_worker_maximum(monkeypatch: pytest.MonkeyPatch) -> None:
    seen, decide = [], operator_policy.decide

    def recording(policy: Any, target: Any, observation: Any, *rest: Any) -> Any:
        seen.append(observation.signal(SignalName.LATENCY))
        return decide(policy, target, observation, *rest)

    monkeypatch.setattr(operator_policy, "decide", recording)
    trace = Trace("steady", np.arange(600.0), 600.0, service_seconds=np.full(600, 2.0))
    operator = operator_policy.Agentscaler(workers_max=4, latency_seconds=17.5, keep=True)
    play(prepare(trace, replace(agent(), workers=Workers.FREE), 0, reference=False), operator)
    assert {decision.settings.workers for decision in operator.decisions} == {4}
    # All runs fall into the bucket from 1.75 to 3 s, inside which Prometheus interpolates.
    assert (seen[-1].health, seen[-1].value) == (Health.FRESH, pytest.approx(1.75 + 0.95 * 1.25))
