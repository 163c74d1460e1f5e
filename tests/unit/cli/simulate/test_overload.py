"""Simulated agents under overload, and what their gates report."""

from __future__ import annotations

from dataclasses import replace
from math import inf, log
from typing import Any

import numpy as np
import pytest

from agentscaler.core.decide import decide
from agentscaler.core.model.decision import Decision
from agentscaler.core.model.observation import Observation, SignalName
from agentscaler.core.model.target import Target
from agentscaler_cli.simulate import operator_policy
from agentscaler_cli.simulate.engine import state as layout
from agentscaler_cli.simulate.engine.model import Dependency, Refusal, Resource, Rollout, Routing, ServiceModel, Variant
from agentscaler_cli.simulate.engine.world import Orders, World
from agentscaler_cli.simulate.run import play, prepare, simulate
from agentscaler_cli.simulate.traces.recording import Trace
from tests.support.core.simulated import workload, world

pytestmark = [pytest.mark.slow, pytest.mark.simulator]

PEERS = Variant(peers=True)


def agent(**properties: Any) -> Variant:
    return Variant(model=ServiceModel(**properties))


def played(variant: Variant, arrivals: list[float], service: Any, until: float, pods: int = 1, **draws: Any) -> World:
    w = world(workload(arrivals, service, cores=0.0, **draws), pods, variant)
    w.advance(until)
    return w


def started(w: World) -> list[int]:
    return [int(w.state.counters[p, layout.STARTED]) for p in w.state.live[: w.state.ints[layout.LIVE]]]


@pytest.mark.parametrize(("share", "runs", "seconds"), [(0.5, 1, 10), (0.5, 2, 12.5), (0.5, 8, 40), (1.0, 3, 30)])
def test_runs_that_share_a_resource_slow_down_gradually(share: float, runs: int, seconds: float) -> None:
    # With two runs that each hold it half of the time, the states 0, 1 and 2 have the weights 1, 2 and 2.
    w = played(agent(resource_share=share), [1.0] * runs, 10.0, 100.0)
    assert list(w.state.latency) == pytest.approx([seconds] * runs, rel=1e-4)


@pytest.mark.parametrize(
    ("resource", "limit", "cores", "slow_share"),
    [
        (Resource.CPU, 0.5, 0.4, 0.8),
        (Resource.CPU, inf, 0.8, 0.8),
        (Resource.LOOP, 1, 0, 0.8),
        (Resource.LOCK, 1, 0, 0),
    ],
)
def test_what_shows_a_busy_resource(resource: Resource, limit: float, cores: float, slow_share: float) -> None:
    variant = agent(resource=resource, resource_share=0.5, cpu_limit_cores=limit, has_probe=True)
    w = played(variant, [0.0, 0.0], 9000.0, 3001.0)
    counters = w.state.counters[0]
    assert w.view().rate("cpu", 60) == pytest.approx(cores)
    assert counters[layout.PROBES] == 300
    assert counters[layout.SLOW_PROBES] / 300 == pytest.approx(slow_share, abs=0.07)


@pytest.mark.parametrize(("shares_pool", "slow"), [(True, 5), (False, 0)])
def test_a_full_pool_delays_the_probes_that_need_it(shares_pool: bool, slow: int) -> None:
    w = played(agent(pool_size=2, has_probe=True, probes_use_pool=shares_pool), [1.0, 1.0], [55.0, 99.0], 121.0)
    assert list(w.state.counters[0, [layout.PROBES, layout.SLOW_PROBES]]) == [12, slow]


@pytest.mark.parametrize(("status", "errors", "speed"), [(Refusal(429), 0, 1000), (Refusal(503), 1, 1)])
def test_a_refusal_fails_the_run_but_only_503_is_an_error(status: Refusal, errors: int, speed: int) -> None:
    w = played(agent(pool_size=1, refusal=status), [1.0, 2.0], 10.0, 100.0)
    assert (w.state.ints[layout.DONE_N], w.state.ints[layout.FAILED_N]) == (1, 1)
    assert list(w.state.counters[0, [layout.COMPLETED, layout.ERRORS]]) == [2, errors]
    assert w.view().cohort_counters()[1, :2] == pytest.approx([1, log(speed)])


def test_the_gate_reports_the_pool_after_four_separate_refusals_and_forgets_it() -> None:
    w = played(agent(pool_size=2, refusal=Refusal(429)), [at for at in (1, 61, 121, 181) for _ in range(7)], 5.0, 180)
    found = []
    for at in (180.0, 220.0, 780.0, 820.0):
        w.advance(at)
        found.append(w.view().gauge("accepted_concurrency"))
    assert found == [0, 2, 2, 0]


def test_a_quota_refuses_runs_at_any_load_and_shows_no_limit() -> None:
    w = played(agent(pool_size=4, quota_share=0.2), list(np.arange(12.0) * 9), 5.0, 150.0, fail_draw=[0.9, 0.5] * 6)
    assert list(w.state.fate) == [layout.DECLINED, layout.DONE] * 6
    assert w.view().gauge("accepted_concurrency") == 0


@pytest.mark.parametrize(("in_pool", "seconds"), [(False, 0.1), (True, 9.1)])
def test_a_quick_call_waits_only_if_it_needs_the_pool(in_pool: bool, seconds: float) -> None:
    variant = agent(pool_size=1, quick_seconds=0.2, quick_calls_use_pool=in_pool)
    w = played(variant, [1.0, 2.0, 2.05], [10.0, 0.1, 10.0], 100.0)
    assert list(w.state.latency) == pytest.approx([10, seconds, 19.05 if in_pool else 18.95])
    assert w.view().cohort_counters(quick=True)[:, 0].sum() == (not in_pool)
    assert w.view().cohort_counters()[:, 0].sum() == 3


def test_a_share_of_the_pods_is_slow() -> None:
    w = played(agent(slow_pod_share=0.3, slow_pod_speed=0.5), [1.0] * 100, 5.0, 12.0, pods=100)
    assert set(w.state.latency) == {5, 10}
    assert (w.state.latency == 10).mean() == pytest.approx(0.3, abs=0.1)


def test_a_new_pod_is_slow_until_it_is_warm() -> None:
    w = world(workload([40.0, 40.0, 80.0, 80.0], 10.0), 1, agent(cold_seconds=20, cold_speed=0.25))
    w.order(Orders(2))
    w.advance(100.0)
    assert list(w.state.latency) == pytest.approx([10, 17.5, 10, 10])


@pytest.mark.parametrize(("collapse", "seconds"), [(0.0, 20), (1.0, 40)])
def test_a_shared_server_can_lose_throughput(collapse: float, seconds: float) -> None:
    w = played(Variant(dependency=Dependency(2, collapse=collapse)), [1.0] * 4, 10.0, 100.0, pods=2)
    assert list(w.state.latency) == pytest.approx([seconds] * 4)


@pytest.mark.parametrize(("routing", "pods"), [(Routing.RANDOM, 1), (Routing.SHARED, 2)])
def test_a_full_queue_rejects_runs(routing: Routing, pods: int) -> None:
    w = played(replace(agent(workers=1, queue_size=3), routing=routing), [1.0] * 10, 5.0, 100.0, pods=pods)
    assert w.state.ints[layout.DONE_N] == 4 * pods
    assert w.state.queue_counters[layout.REJECTED] == w.state.ints[layout.REFUSED_N] == 10 - 4 * pods


def test_the_queue_grows_to_the_runs_that_have_just_started() -> None:
    arrivals = [*(1.0 + each / 10 for each in range(100)), *[12.0] * 50]
    w = played(agent(workers=1, queue_size=3), arrivals, 0.05, 100.0)
    assert w.state.ints[layout.REFUSED_N] == 50 - 1 - 30


def test_a_pod_can_have_256_workers() -> None:
    w = world(workload([5.0] * 260, 500.0, cores=0.0, peak=1.0), 1, Variant(model=ServiceModel().with_memory(100, 1)))
    w.order(Orders(1, workers=256))
    w.advance(100.0)
    assert (w.state.wait == 0).sum() == 256
    assert w.view().cohort_counters()[-1, 0] == 256 - 96


def test_a_rollout_replaces_the_pods_within_its_limits() -> None:
    w = world(workload([1.0] * 16 + [400.0] * 16, 10.0), 8, Variant(rollout=Rollout(100.0, pool_size=1)))
    course = []
    for at in (99.0, 101.0, 131.0, 161.0):
        w.advance(at)
        view = w.view()
        course.append((view.old_ready_replicas, view.ready_replicas, len(view.pods)))
    assert course == [(0, 8, 8), (6, 0, 4), (2, 4, 8), (0, 8, 8)]
    w.advance(500.0)
    assert list(w.state.latency) == [10] * 24 + [20] * 8


def test_the_scout_takes_new_runs_first_and_changes_with_the_horizon() -> None:
    w = world(workload([10.0 + 60 * turn for turn in range(12) for _ in range(5)], 5.0), 4, PEERS)
    w.order(Orders(4, trial_runs=5))
    w.advance(20.0)
    assert sorted(started(w)) == [0, 0, 0, 5]
    w.advance(800.0)
    assert list(w.state.met) == [1, 2, 3, 4, 5] * 12
    assert max(started(w)) < 60


def test_the_scout_takes_no_more_than_the_trial() -> None:
    w = world(workload([10.0] * 11, 5.0), 4, PEERS)
    w.order(Orders(4, preferred_runs=2, trial_runs=5))
    w.advance(20.0)
    assert sorted(started(w)) == [2, 2, 2, 5]


def steady(variant: Variant) -> Any:
    trace = Trace("steady", np.arange(600.0) / 2, 300.0, service_seconds=np.tile([8.0, 0.1], 300))
    return prepare(trace, replace(variant, first_replicas=2), 0, reference=False)


def inputs(monkeypatch: pytest.MonkeyPatch, variant: Variant) -> tuple[list[Target], Observation, World]:
    """Run a core that keeps 2 pods and asks for a trial. Return its targets, its last observation and the world."""
    seen = []

    def asking(policy: Any, target: Target, observation: Observation, *rest: Any) -> Decision:
        seen.append((target, observation))
        decision = decide(policy, target, observation, *rest)
        return replace(decision, settings=replace(decision.settings, replicas=2), trial_runs=6, horizon_seconds=60)

    monkeypatch.setattr(operator_policy, "decide", asking)
    w = play(steady(variant), operator_policy.Agentscaler())[0]
    return [target for target, _ in seen], seen[-1][1], w


def test_the_operator_sees_what_the_gates_report(monkeypatch: pytest.MonkeyPatch) -> None:
    variant = agent(pool_size=3, refusal=Refusal(503), quick_seconds=0.2, has_probe=True)
    _, seen, w = inputs(monkeypatch, replace(variant, peers=True))
    assert seen.value(SignalName.ACCEPTED_CONCURRENCY) == 3
    assert seen.value(SignalName.PROBE_RATE) == pytest.approx(0.2, abs=0.03)
    assert (seen.value(SignalName.SLOW_PROBE_RATE), seen.value(SignalName.PEER_LINKS)) == (0, 2)
    assert seen.value(SignalName.SHARED_RUN_RATE) > 0
    assert sum(level.runs for level in seen.cohort.quick) == 15
    assert w.state.ints[layout.TRIAL_RUNS] == 6


def test_a_plain_service_has_no_peers_and_no_scout(monkeypatch: pytest.MonkeyPatch) -> None:
    _, seen, w = inputs(monkeypatch, Variant(routing=Routing.RANDOM))
    names = (SignalName.PEER_LINKS, SignalName.SHARED_RUN_RATE, SignalName.ACCEPTED_CONCURRENCY)
    assert [seen.value(name) for name in names] == [None] * 3
    assert w.state.ints[layout.TRIAL_RUNS] == 0


def test_the_operator_sees_a_rollout(monkeypatch: pytest.MonkeyPatch) -> None:
    targets, _, _ = inputs(monkeypatch, Variant(rollout=Rollout(100.0)))
    course = dict.fromkeys((x.image, x.rolling_out, x.old_ready_replicas, x.ready_replicas) for x in targets)
    assert list(course) == [
        ("agent:1", False, 0, 2),
        ("agent:2", True, 2, 0),
        ("agent:2", True, 1, 1),
        ("agent:2", False, 0, 2),
    ]


def test_long_runs_and_quick_calls_are_judged_apart_and_failures_count_as_the_timeout() -> None:
    refusing = agent(pool_size=2, refusal=Refusal(429), quick_seconds=0.2, timeout_seconds=90)
    row = simulate(steady(refusing), "static", replicas=2)
    assert (row.long_p95_seconds, row.quick_p95_seconds) == pytest.approx((90, 0.1))
    assert row.long_failed_percent == pytest.approx(2 * row.failed_percent)


def test_refusals_for_a_quota_count_against_no_policy() -> None:
    row = simulate(steady(agent(quota_share=0.3)), "static", replicas=2)
    assert row.failed_percent == pytest.approx(30, abs=5)
    assert (row.long_p95_seconds, row.long_failed_percent, row.violation_percent) == (8, 0, 0)


def test_queued_runs_stay_counted_as_arrivals_if_a_scale_in_rejects_them() -> None:
    w = played(replace(agent(workers=1, queue_size=3), routing=Routing.RANDOM), [1.0] * 40, 50.0, 2.0, pods=2)
    w.scrape_load()
    w.order(Orders(1))
    w.advance(7.0)
    assert w.state.ints[layout.QUEUED_N] == 3
    assert w.scrape_load().arrival_rate(15.0) == 0
