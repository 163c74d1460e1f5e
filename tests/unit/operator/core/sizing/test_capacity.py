"""Workers are the most runs that fit into a pod, and replicas follow the recent load."""

from __future__ import annotations

import random
from dataclasses import replace
from itertools import pairwise
from math import inf
from typing import Any

import pytest

from agentscaler.api.conditions import Reason
from agentscaler.api.quantity import format_size
from agentscaler.core.estimators.memory.footprint import fitted_line
from agentscaler.core.model.decision import Decision
from agentscaler.core.model.observation import Health, SignalName
from agentscaler.core.model.policy import Behavior, Mode, ScalingRules, WorkerPolicy
from agentscaler.core.model.run_counts import Lateness
from agentscaler.core.model.settings import Settings
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Pod
from agentscaler.core.restore import restore
from agentscaler.stored.stored_state import decode, encode
from tests.support.core.closed_loop import Agent, Service
from tests.support.core.flow import BASE_BYTES, RUN_BYTES, Flow
from tests.support.core.worlds import (
    BUSY,
    FOOTPRINT,
    HAS_SHOWN_RUNS,
    MEBIBYTE,
    POLICY,
    PROVEN,
    START,
    TARGET,
    Loop,
    cache_bytes,
    observe,
    without_stabilization,
    workers,
)
from tests.support.effort import seed_cases

pytestmark = pytest.mark.slow

WIDE = replace(POLICY, replicas=replace(POLICY.replicas, max=100))
KNOWN = replace(HAS_SHOWN_RUNS, footprint=FOOTPRINT)
"""A pod uses 150 MiB plus 20 MiB per run. The memory objective allows 819 MiB."""
FITS = 30
"""The runs that fit in addition to the minimum cache of 64 MiB."""


def wave(seconds: float) -> float:
    """Return an arrival rate that alternates between 2 and 10 runs per second. Each run takes 2 s."""
    return 6.0 + 4.0 * (1 if int(seconds) // 1200 % 2 else -1)


def test_initial_workers_stay_until_memory_per_run_is_known() -> None:
    loop = Loop(WIDE)
    assert workers(loop.ticks(30)) == 4, "a steady load cannot separate the base from the runs"
    loop.policy = replace(WIDE, workers=WorkerPolicy(min=2, max=32, initial=None))
    loop.state = ControllerState()
    assert workers(loop.ticks(30, worker_limit=12.0)) == 12


def test_workers_grow_in_steps_to_the_fit_and_stay_when_idle() -> None:
    loop = Loop(WIDE, state=KNOWN)
    grown = [workers(steady(loop, 1, 2.0)) for _ in range(130)]
    assert all(after <= 2 * before for before, after in pairwise(grown))
    assert abs(grown[-1] - FITS) <= 2
    assert workers(steady(loop, 20, 0.0, request_rate_60=Health.IDLE)) == grown[-1]


def test_larger_runs_lower_workers_before_the_objective_is_exceeded() -> None:
    loop = Loop(WIDE, state=KNOWN)
    steady(loop, 130, 2.0)

    def with_runs_of(mebibytes: float) -> dict[str, Any]:
        used = (150 + 32 + 5 * mebibytes) * MEBIBYTE
        runs = {"in_flight": 5.0 * loop.target.replicas, "in_flight_max": 5.0}
        return runs | {"memory_mean_bytes": used, "memory_max_bytes": used}

    larger = loop.ticks(2, **with_runs_of(60))
    assert 5 <= workers(larger) <= (819 - 150 - 64) / 60
    assert workers(loop.tick(**with_runs_of(20))) < 1.5 * workers(larger), "one scrape with few runs is weak evidence"
    assert workers(loop.ticks(60, **with_runs_of(20))) >= 15, "workers recover when runs shrink"


def steady(loop: Loop, ticks: int, runs: float, rare_mebibytes: float = 0.0, **values: Any) -> Decision:
    """Make several decisions with evenly spread runs of 20 MiB. One run uses `rare_mebibytes` more."""
    for _ in range(ticks):
        pods, rare = loop.target.replicas, rare_mebibytes * MEBIBYTE
        used = BASE_BYTES + 32 * MEBIBYTE + RUN_BYTES * runs / pods
        seen: dict[str, Any] = {"memory_mean_bytes": used + rare / pods, "memory_max_bytes": used + rare}
        seen |= {"worker_limit": Health.EMPTY, "in_flight": runs, "in_flight_max": runs / pods}
        decision = loop.tick(**(seen | values))
    return decision


def test_memory_sampled_ahead_of_a_spike_does_not_lower_workers() -> None:
    loop = Loop(WIDE, state=KNOWN)
    for runs in (2.0, 10.0, 3.0):
        before = workers(steady(loop, 100, runs))
    used = (150 + 32 + 15 * 20) * MEBIBYTE
    early = observe(loop.now + 5, in_flight=3.0, pods_reporting=1.0, memory_mean_bytes=used, memory_max_bytes=used)
    decisions = [loop.tick(early), loop.tick(early), steady(loop, 1, 15.0)]
    assert min(map(workers, decisions)) >= before - 1


def test_grown_runs_count_at_once_above_the_objective() -> None:
    loop = Loop(WIDE, state=KNOWN)
    for runs in (2.0, 10.0, 5.0):
        steady(loop, 100, runs)
    assert workers(steady(loop, 1, 5.0, memory_mean_bytes=900 * MEBIBYTE, memory_max_bytes=900 * MEBIBYTE)) == 4


def full_pod(loop: Loop, runs: int, mebibytes: float, waiting: float = 8.0) -> int:
    """Report the runs and memory of the only pod, and return its new worker count."""
    used = mebibytes * MEBIBYTE
    seen: dict[str, Any] = {"memory_mean_bytes": used, "memory_max_bytes": used, "cache_bytes": 0.0}
    seen |= {"in_flight": runs, "in_flight_max": runs, "queue_depth": waiting, "worker_limit": Health.EMPTY}
    return workers(loop.tick(**seen))


def small_pod() -> Loop:
    """Return one pod of 256 MiB with an objective of 166 MiB. Its initial and maximum workers are 8."""
    policy = replace(
        POLICY,
        objectives=replace(POLICY.objectives, memory_ratio=0.65),
        replicas=replace(POLICY.replicas, max=1),
        workers=WorkerPolicy(min=1, max=8, initial=8),
    )
    target = replace(TARGET, replicas=1, ready_replicas=1, memory_limit_bytes=256 * MEBIBYTE)
    return Loop(replace(policy, cache=replace(POLICY.cache, mode=Mode.OFF)), target)


@pytest.mark.parametrize("ticks_a_step", [3, 8, 40])
@pytest.mark.parametrize("seed", seed_cases(3))
@pytest.mark.full
def test_lowering_workers_for_growing_runs_does_not_flatten_the_line(ticks_a_step: int, seed: int) -> None:
    """Falling workers keep memory level, so a pod uses as much with three runs as it did with eight."""
    loop, chance, limit = small_pod(), random.Random(seed), 8

    def tick(runs: int, size: float, waiting: float) -> int:
        used = 38 + sum(size * chance.uniform(0.75, 1.35) for _ in range(runs))
        assert used < 256, f"{runs} runs of {size:.0f} MiB cause an OOM kill"
        return full_pod(loop, runs, used, waiting)

    sizes = [6 * 1.23**step for step in range(9)]
    for _ in range(20):
        limit = tick(chance.randint(4, 8), sizes[0], 0)
    for size in (*sizes, *sizes[-1:] * 5):
        for _ in range(ticks_a_step):
            limit = tick(limit, size, 8)
    for _ in range(20):  # a lull, in which workers grow as far as the line allows
        limit = tick(chance.randint(0, 2), sizes[-1], 0)
    for _ in range(10):
        limit = tick(limit, sizes[-1], 8)
    assert 3 <= limit <= 4


def test_shrinking_and_regrowing_runs_do_not_flatten_the_line() -> None:
    loop = small_pod()
    loop.policy = replace(loop.policy, workers=WorkerPolicy(min=1, max=32, initial=3))
    for runs in (0, 1, 2) * 10:
        limit = full_pod(loop, runs, 38 + 30 * runs, 0)
    limits = []
    for step in range(-80, 81):
        size = 8 * (30 / 8) ** (abs(step) / 80)
        limit = full_pod(loop, limit, 38 + limit * size)
        limits.append(limit)
    assert max(limits) >= 10, "workers grew while runs were small"
    for runs in (0, 1, 2) * 7:
        limit = full_pod(loop, runs, 38 + 30 * runs, 0)
    assert 3 <= limit <= 5, "a burst fills all of them; 4 runs fit, and 8 are killed"


def test_adding_pods_for_growing_runs_does_not_flatten_the_line() -> None:
    loop, chance = small_pod(), random.Random(0)
    loop.policy = replace(loop.policy, replicas=replace(WIDE.replicas, max=20), workers=WIDE.workers)
    for step in range(360):
        pods, size = loop.target.replicas, 6 * 5 ** min(max(step - 60, 0) / 240, 1)
        runs = chance.uniform(25, 35) / pods
        used = (38 + size * runs) * MEBIBYTE
        seen: dict[str, Any] = {"memory_mean_bytes": used, "memory_max_bytes": used, "cache_bytes": 0.0}
        decision = loop.tick(seconds=15, in_flight=runs * pods, in_flight_max=runs, worker_limit=Health.EMPTY, **seen)
    assert 3 <= workers(decision) <= 5, "a burst fills all of them; 4 runs fit, and 8 are killed"


def test_workers_lowered_without_a_line_do_not_return_to_initial() -> None:
    loop = small_pod()
    assert [full_pod(loop, 8, 120), full_pod(loop, 8, 240), full_pod(loop, 5, 160)] == [8, 5, 5]
    assert full_pod(loop, 5, 160) == 5


def test_unconfirmed_growth_of_runs_keeps_workers_across_an_idle_scrape() -> None:
    policy = replace(WIDE, replicas=replace(WIDE.replicas, max=1), workers=WorkerPolicy(min=2, max=8, initial=8))
    loop = Loop(policy, state=KNOWN)
    for runs in (1.0, 8.0, 6.0):
        steady(loop, 100, runs)
    loop.policy, used = replace(policy, workers=WIDE.workers), (150 + 32 + 6 * 90) * MEBIBYTE
    large: dict[str, Any] = {"memory_mean_bytes": used, "memory_max_bytes": used, "queue_depth": 50.0}
    decisions = [steady(loop, 1, 6.0, **large), steady(loop, 1, 0.0), steady(loop, 1, 6.0, **large)]
    assert list(map(workers, decisions)) == [8, 8, 6]


def test_memory_lagging_behind_a_lull_removes_few_workers() -> None:
    loop = Loop(replace(WIDE, replicas=replace(WIDE.replicas, max=1)), state=KNOWN)
    for runs in (2.0, 15.0):
        before = workers(steady(loop, 100, runs))
    used = (150 + 32 + 15 * 20) * MEBIBYTE
    assert workers(steady(loop, 2, 3.0, memory_mean_bytes=used, memory_max_bytes=used)) >= 0.75 * before


@pytest.mark.full
def test_occasional_large_run_adds_pods_and_keeps_workers() -> None:
    loop = Loop(WIDE, state=KNOWN)
    before = steady(loop, 600, 36.0)
    after = steady(loop, 1, 36.0, rare_mebibytes=400.0)
    assert (workers(before), workers(after)) == (FITS, FITS - 1)  # the sample also shifts the memory model a little
    assert (before.settings.replicas, after.settings.replicas) == (2, 3)
    assert steady(loop, 60, 36.0).binding_constraints[0].reason is Reason.MEMORY_LIMITED


@pytest.mark.full
def test_new_service_reserves_memory_for_large_runs() -> None:
    loop = Loop(WIDE, state=KNOWN)
    young, old = steady(loop, 60, 100.0), steady(loop, 600, 100.0)
    assert workers(young) == workers(old)
    assert young.needed == old.needed
    assert young.settings.replicas > old.settings.replicas


FIXED = replace(WIDE, workers=WorkerPolicy(mode=Mode.OFF, initial=8))


@pytest.mark.parametrize(("peer_links", "needed"), [(Health.EMPTY, 18), (14.0, 15)])
def test_a_stated_pool_gets_a_reserve_only_without_a_shared_queue(peer_links: float | Health, needed: int) -> None:
    policy = replace(WIDE, workers=WorkerPolicy(initial=8, max=8))
    assert steady(Loop(policy), 70, 100.0, peer_links=peer_links).needed == needed


def test_full_service_scales_out_with_an_empty_queue_metric() -> None:
    loop = Loop(FIXED, replace(TARGET, replicas=40, ready_replicas=40))
    assert steady(loop, 3, 320.0, service_time=120.0, queue_depth=Health.EMPTY).settings.replicas > 40


def test_full_service_without_a_queue_metric_exceeds_the_behavior_tolerance() -> None:
    loop = Loop(without_stabilization(FIXED), replace(TARGET, replicas=40, ready_replicas=40))
    seen = observe(in_flight=320.0, service_time=600.0, worker_limit=8.0, pods_reporting=40.0)
    reported = dict(seen.signals)
    del reported[SignalName.QUEUE_DEPTH]
    assert loop.tick(replace(seen, signals=reported)).settings.replicas > 44


@pytest.mark.parametrize("health", [Health.EMPTY, Health.ERROR])
def test_one_missing_queue_sample_adds_no_pod(health: Health) -> None:
    loop = Loop(FIXED)
    size = steady(loop, 20, 400.0).settings.replicas
    assert steady(loop, 1, 400.0, queue_depth=health).settings.replicas == size


@pytest.mark.parametrize(("pods", "then"), [(2, 15), (12, 15), (13, 13), (16, 16), (40, 16)])
def test_needed_replicas_do_not_depend_on_current_replicas(pods: int, then: int) -> None:
    decision = steady(Loop(FIXED, replace(TARGET, replicas=pods, ready_replicas=pods)), 60, 100.0)
    assert (decision.needed, decision.settings.replicas) == (15, then)


def test_small_external_demand_does_not_remove_headroom() -> None:
    policy = replace(FIXED, replicas=replace(FIXED.replicas, external_target=100.0))
    loop = Loop(policy, replace(TARGET, replicas=40, ready_replicas=40))
    assert steady(loop, 60, 100.0, external_demand=1.0).settings.replicas == 16


def test_headroom_for_a_single_run_is_capped() -> None:
    state = replace(KNOWN, lateness=Lateness(runs=1e6, late=5e5, seconds=86400.0))
    policy = replace(FIXED, workers=WorkerPolicy(mode=Mode.OFF, initial=1))
    loop = Loop(policy, replace(TARGET, replicas=9, ready_replicas=9), state)
    assert steady(loop, 200, 1.0).settings.replicas == 2


@pytest.mark.parametrize(("ending", "needed"), [(40.0, 7), (10.0, 12), (0.0, 55)])
def test_queue_of_short_runs_needs_few_slots_unless_runs_hang(ending: float, needed: int) -> None:
    """Within the 30 s that a pod takes to start, a worker serves 30 runs of 1 s, or 7.5 of 4 s."""
    loop = Loop(replace(FIXED, replicas=replace(FIXED.replicas, min=5, max=5)))
    assert steady(loop, 20, 40.0, queue_depth=400.0, service_time=1.0, request_rate_60=ending).needed == needed


def test_burst_of_short_runs_does_not_get_one_slot_per_run() -> None:
    loop = Loop(FIXED, replace(TARGET, replicas=1, ready_replicas=1))
    steady(loop, 20, 0.0, request_rate_60=Health.IDLE)
    # Forty 1 s runs have ended since the last scrape, and forty are queued. That is load for two pods.
    first = steady(loop, 1, 8.0, queue_depth=40.0, request_rate_60=40 / 60, service_time=1.0)
    assert 2 <= first.settings.replicas <= 4


@pytest.mark.parametrize(("runs", "shrinks"), [(6.0, True), (1.0, False)])
@pytest.mark.full
def test_cache_shrinks_for_grown_runs_but_not_for_a_single_run(runs: float, shrinks: bool) -> None:
    policy = replace(WIDE, replicas=replace(WIDE.replicas, max=1), workers=WorkerPolicy(min=2, max=8, initial=8))
    loop = Loop(policy, state=KNOWN)
    before, used = cache_bytes(steady(loop, 400, runs)), (150 + 32 + runs * 100) * MEBIBYTE
    after = cache_bytes(steady(loop, 2, runs, memory_mean_bytes=used, memory_max_bytes=used))
    assert after < before / 2 if shrinks else after == before


def test_drained_queue_needs_no_pods() -> None:
    loop = Loop(FIXED)
    steady(loop, 1, 16.0, queue_depth=400.0)
    assert steady(loop, 1, 0.0).needed == 1


@pytest.mark.full
def test_replicas_are_stable_between_the_scale_out_and_scale_in_thresholds() -> None:
    loop = Loop(FIXED)
    sizes = [steady(loop, 400, runs).settings.replicas for runs in (100.0, 115.0, 92.0, 100.0, 118.0, 70.0)]
    assert sizes == [15, 15, 15, 15, 17, 13]


def test_behavior_converges_to_the_same_count_from_both_sides() -> None:
    rules = ScalingRules(tolerance=0.0)
    policy = replace(FIXED, replicas=replace(FIXED.replicas, behavior=Behavior(rules, rules)))
    for pods in (2, 40):
        loop = Loop(policy, replace(TARGET, replicas=pods, ready_replicas=pods))
        steady(loop, 60, 100.0)
        assert {decision.settings.replicas for decision in loop.decisions[20:]} == {15}


@pytest.mark.parametrize(("late", "pods"), [(0.0, 14), (0.007, 16), (0.5, 19)])
@pytest.mark.full
def test_late_runs_increase_headroom(late: float, pods: int) -> None:
    state = replace(KNOWN, lateness=Lateness(runs=1e6, late=late * 1e6, seconds=86400.0))
    loop = Loop(FIXED, replace(TARGET, replicas=40, ready_replicas=40), state)
    assert steady(loop, 200, 100.0).settings.replicas == pods


@pytest.mark.parametrize("pods", [0.0, 1e-300])
def test_memory_sample_from_less_than_one_pod_is_ignored(pods: float) -> None:
    assert Loop(WIDE, state=KNOWN).tick(pods_reporting=pods).state.footprint.moments == FOOTPRINT.moments


def test_unknown_cache_size_is_not_mistaken_for_grown_runs() -> None:
    loop = Loop(WIDE, state=KNOWN)
    before, used = workers(steady(loop, 60, 10.0)), 500.0 * MEBIBYTE
    after = steady(loop, 1, 10.0, cache_bytes=Health.EMPTY, memory_mean_bytes=used, memory_max_bytes=used)
    assert workers(after) >= before


def test_scale_in_keeps_headroom() -> None:
    loop = Loop(FIXED, replace(TARGET, replicas=5, ready_replicas=5))
    decision = steady(loop, 100, 25.0)
    assert (decision.needed, decision.settings.replicas) == (4, 5)
    assert decision.steps[-1].rule == "spare-slots"
    assert steady(loop, 100, 21.0).settings.replicas == 4


@pytest.mark.parametrize(
    ("run_seconds", "queued", "decisions"), [(0.5, 0.0, 0), (12, 0.0, 3), (600, 0.0, 13), (12, 200.0, 0)]
)
def test_workers_rise_one_run_time_after_a_change_or_at_once_in_a_surge(
    run_seconds: float, queued: float, decisions: int
) -> None:
    loop = Loop(WIDE, state=KNOWN)
    loop.state = replace(KNOWN, settings=Settings(2, 4), tuned_at=loop.now)
    seen = [workers(steady(loop, 1, 2.0, service_time=run_seconds, queue_depth=queued)) for _ in range(decisions + 1)]
    assert seen == [4] * decisions + [FITS]


def test_workers_shrink_without_a_line_when_mean_memory_exceeds_the_objective() -> None:
    loop = Loop(WIDE)
    loop.ticks(3)
    full: dict[str, Any] = {"memory_mean_bytes": 1000.0 * MEBIBYTE, "memory_max_bytes": 1000.0 * MEBIBYTE}
    assert workers(loop.tick(in_flight=4.0 * loop.target.replicas, in_flight_max=4.0, **full)) == 3


def test_cache_gets_the_memory_that_workers_leave() -> None:
    loop = Loop(WIDE, state=KNOWN)
    decision = steady(loop, 200, 2.0)
    line = fitted_line(decision.state.footprint)
    assert line is not None
    used = line[0] + workers(decision) * line[1] + cache_bytes(decision)
    assert 0.9 <= used / (0.8 * 1024 * MEBIBYTE) <= 1.01


def test_workers_without_a_memory_limit_grow_only_while_runs_are_queued() -> None:
    loop = Loop(WIDE, target=replace(TARGET, memory_limit_bytes=None), state=KNOWN)
    assert workers(loop.ticks(80)) == 4
    grown = workers(loop.ticks(20, queue_depth=20.0))
    assert grown > 4
    assert workers(loop.ticks(80)) == grown


def test_workers_grow_under_a_steady_load() -> None:
    """A steady load gives no memory line, but a run cannot use more than its whole pod."""
    loop = Loop(WIDE)
    steady = {"in_flight": 4.0, "in_flight_max": 2.0, "memory_mean_bytes": 200.0 * MEBIBYTE}
    decision = loop.ticks(240, **steady, memory_max_bytes=200.0 * MEBIBYTE)
    assert (decision.settings.replicas, workers(decision)) == (2, int(0.8 * 1024 / (200 / 2)))


@pytest.mark.parametrize(("mode", "times"), [(Mode.AUTO, 10.0), (Mode.OFF, 1.0)])
def test_replicas_follow_a_periodic_load_with_short_waits(mode: Mode, times: float) -> None:
    policy = replace(WIDE, interval_seconds=15, workers=replace(WIDE.workers, mode=mode))
    flow = Flow(lambda t: times * wave(t), policy=policy)
    flow.run(7200)
    sizes = [each.settings.replicas for each in flow.decisions]
    moves = [b - a for a, b in pairwise(sizes) if a != b]
    assert max(sizes[-160:]) > min(sizes[-160:])
    assert len(moves) <= 2 * 20
    assert sum(wait > 5.0 for wait in flow.waits) <= 0.05 * len(flow.waits)


@pytest.mark.full
def test_more_workers_need_fewer_pods() -> None:
    def size(mode: Mode) -> int:
        flow = Flow(lambda _: 12.0, policy=replace(WIDE, interval_seconds=15, workers=replace(WIDE.workers, mode=mode)))
        flow.state = replace(KNOWN, capacity=PROVEN)
        return flow.run(3600).settings.replicas

    assert size(Mode.AUTO) <= size(Mode.OFF) / 3
    assert BASE_BYTES + FITS * RUN_BYTES <= 0.8 * 1024 * MEBIBYTE


def test_scale_in_waits_for_stabilization() -> None:
    loop = Loop(WIDE)
    loop.ticks(20)
    size = loop.ticks(12, **BUSY).settings.replicas
    assert size > 4
    assert loop.ticks(20).settings.replicas == size
    assert loop.ticks(40).settings.replicas < size


@pytest.mark.full
def test_oom_kill_over_budget_lowers_workers_until_runs_complete() -> None:
    loop = Loop(WIDE, state=KNOWN)
    before = workers(loop.ticks(80, in_flight=20.0, in_flight_max=10.0))
    kill = Pod("a", START, START + 30, restarted=True, killed_at=loop.now)
    loop.target = replace(loop.target, pods=(kill,))
    after = workers(loop.ticks(2, in_flight=20.0, in_flight_max=10.0))
    assert after < before
    loop.state = decode(encode(loop.state))
    assert workers(loop.tick(in_flight=20.0, in_flight_max=10.0)) <= after + 1, "one kill counts once"
    assert workers(loop.ticks(2000, in_flight=20.0, in_flight_max=10.0, request_rate_60=40.0)) > after


def test_provider_outage_keeps_replicas() -> None:
    loop = Loop(WIDE)
    loop.ticks(30)
    size = loop.ticks(30, **BUSY).settings.replicas
    down = {"upstream_call_rate": 4.0, "upstream_5xx_rate": 4.0, "breaker_state": 2.0}
    hanging = BUSY | {"in_flight": 60.0, "queue_depth": 300.0} | down
    assert loop.ticks(10, **hanging).settings.replicas == size
    assert loop.ticks(100, in_flight=0.0, **down).settings.replicas == size
    assert loop.decisions[-1].reason is Reason.HOLDING_DEPENDENCY


def test_restart_under_load_keeps_replicas() -> None:
    flow = Flow(lambda t: 4.0 + t / 300, policy=replace(WIDE, interval_seconds=15))
    flow.run(2400)
    before = flow.decisions[-1]
    kept = decode(encode(flow.state))
    flow.state = restore(flow.policy, flow.target, tuple(flow.seen[-40:]), kept, applied=flow.state.settings)
    assert flow.run(15).settings.replicas >= before.settings.replicas


def test_a_pod_that_its_cpu_limit_saturates_gets_a_ceiling() -> None:
    """Five runs fill the limit of one core."""
    agent = Agent(cpu=0.2, cpu_limit=1, timeout=60)
    service = Service(agent, {"tuning": {"replicas": {"max": 20}}}, rate=lambda _: 5, pods=7).run(1500)
    assert service.state.capacity.ceiling in {4, 5, 6}
    assert service.figures().failed_percent == 0
    assert service.figures(900).p95 <= 13, "it is 10 s with workers.max: 5"


@pytest.mark.parametrize(("by_restart", "opened"), [(False, True), (True, False)])
def test_pods_are_not_rolled_for_a_few_more_workers(by_restart: bool, opened: bool) -> None:
    policy = replace(WIDE, workers=WorkerPolicy(min=2, max=32, initial=25))
    loop = Loop(policy, replace(TARGET, restart_delivery=by_restart), KNOWN)
    assert (workers(steady(loop, 60, 2.0)) > 25) is opened


@pytest.mark.full
def test_reserve_for_a_large_run_decays_within_a_day() -> None:
    footprint = replace(FOOTPRINT, excess_bytes=600.0 * MEBIBYTE)
    loop = Loop(WIDE, state=ControllerState(footprint=footprint))
    wary = steady(loop, 120, 60.0, seconds=60.0).settings.replicas
    assert steady(loop, 24 * 60, 60.0, seconds=60.0).settings.replicas < wary


def test_evicting_cache_grows_in_spaced_steps() -> None:
    loop = Loop(replace(WIDE, workers=WorkerPolicy(min=12, max=12, initial=12)), state=KNOWN)
    steady(loop, 1, 2.0)
    steady(loop, 600, 2.0, cache_eviction_rate=1.0, cache_miss_rate=2.0, cache_hit_ratio=0.3)
    moves = [5 * tick for tick, each in enumerate(loop.decisions) if each.settings.cache != each.current.cache]
    assert moves == [0, 420, 840], "what is left after two steps is less than a tenth more"


@pytest.mark.parametrize("evictions", [0.0, 1.0])
@pytest.mark.full
def test_computed_cache_sizes_are_readable_in_status(evictions: float) -> None:
    loop = Loop(WIDE, state=KNOWN)
    loop.tick(memory_mean_bytes=Health.EMPTY, memory_max_bytes=Health.EMPTY, in_flight=Health.EMPTY)
    steady(loop, 400, 2.0, cache_eviction_rate=evictions, cache_miss_rate=2.0, cache_hit_ratio=0.3)
    sizes = {format_size(cache_bytes(each)) for each in loop.decisions}
    assert len(sizes) > 1
    assert [size for size in sizes if not size.endswith(("Ki", "Mi", "Gi"))] == []


def adopted_with_six_runs(pool: float, seed: int) -> Service:
    """Run a gated service that is found with 3 pods and about 6 runs, and whose capacity is not stated."""
    agent = Agent(seconds=10, sigma=0.2, pool=pool)
    return Service(agent, {"tuning": {"replicas": {"min": 1, "max": 8}}}, rate=lambda _: 0.6, pods=3, seed=seed).run(
        900
    )


@pytest.mark.parametrize("seed", [3, 5])
def test_the_default_capacity_removes_no_pod_that_a_small_pool_needs(seed: int) -> None:
    """On these seeds, the default of 8 runs alone would leave one pod, with a p95 of 38 s or more."""
    figures = adopted_with_six_runs(pool=4, seed=seed).figures()
    assert figures.min_pods == 2
    assert figures.p95 < 20


def test_pods_without_a_pool_still_leave_once_that_is_measured() -> None:
    assert adopted_with_six_runs(pool=inf, seed=3).figures(since=600).max_pods == 1
