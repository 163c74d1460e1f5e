"""Bottlenecks that all pods share, and the slowdowns that resemble them, in closed loops."""

from dataclasses import replace
from math import inf
from statistics import median

import pytest

from agentscaler.api.conditions import ConditionType
from agentscaler.core.estimators.bottleneck.bounds import replica_cap
from agentscaler.core.learn import build_context
from agentscaler.core.model.load import Backlog
from agentscaler.core.model.observation import Observation
from agentscaler.core.model.policy import WorkerPolicy
from agentscaler.core.model.target import Target
from agentscaler.stored import stored_state
from tests.support.core import closed_loop
from tests.support.core.closed_loop import Agent, Service
from tests.support.core.queue_worker import SLOTS, worker
from tests.support.core.worlds import POLICY, Loop, blind, observe
from tests.support.effort import SEED, seed_cases

pytestmark = pytest.mark.slow

START = 600
every_seed = pytest.mark.parametrize("seed", seed_cases(3))
both_queues = pytest.mark.parametrize("shares", [False, True], ids=["own queues", "shared queue"])


def warmed_up(agent, rate, seed=SEED, *, shares=False, bursts=(), **tuning):
    """Return a service after ten minutes at `rate`. A burst is its start, its seconds and its rate."""

    def load(at):
        return next((high for begin, seconds, high in bursts if 0 <= at - begin < seconds), rate)

    spec = {"gate": {"shareQueue": shares}, "tuning": {"replicas": {"max": 20}, **tuning}}
    return Service(agent, spec, rate=load, seed=seed, step=1.0).run(START)


def thrashing(seed=SEED, *, shares=False, starts=(START,), **tuning):
    """Return a service that uses 70 % of a model server, and 150 % for two minutes."""
    agent = Agent(seconds=20, shared=40, shared_loss=0.5, timeout=300)
    return warmed_up(agent, 1.4, seed, shares=shares, bursts=[(at, 120, 3) for at in starts], **tuning)


def slow_database(seed=SEED, *, shares=False, timeout=60, **tuning):
    """Return a service whose database has just begun to serve half of its runs."""
    service = warmed_up(Agent(timeout=timeout), 6, seed, shares=shares, **tuning)
    service.agent.shared = 15
    return service


def backlogs(service):
    return [each.state.backlog for _, each in service.decisions if each.state.backlog]


def was_limited(service):
    return any(each.limit for each in backlogs(service))


@every_seed
@both_queues
def test_a_server_that_loses_throughput_recovers_from_a_burst(seed, shares):
    service = thrashing(seed, shares=shares).run(1800)
    assert service.figures(START).failed_percent < 15, "half of the runs fail without the limit"
    after = service.figures(START + 1500)
    assert (after.failed_percent, service.state.backlog) == (0, None)
    assert after.p50 < 30


@pytest.mark.parametrize("seed", [0, 5, 9, 20])
@pytest.mark.full
def test_neither_one_full_pod_nor_a_suspected_ceiling_delays_the_limit_until_runs_time_out(seed):
    """With these seeds, the first pod stays far fuller than the others, or the onset looks like a ceiling."""
    assert was_limited(thrashing(seed).run(240))


@pytest.mark.full
@every_seed
def test_a_second_burst_is_limited_by_the_run_time_from_before_the_first(seed):
    service = thrashing(seed, starts=(START, START + 900)).run(2400)
    assert service.figures(START).failed_percent < 15
    assert max(each.usual_seconds for each in backlogs(service) if each.limit) < 30


@every_seed
@both_queues
@pytest.mark.full
def test_a_slow_database_gets_few_pods_and_its_throughput_is_not_wasted(seed, shares):
    service = slow_database(seed, shares=shares).run(900)
    assert service.share(ConditionType.SCALING_LIMITED, START) > 0.5
    assert service.figures(START).max_pods <= 8
    assert service.figures(START + 400).pods <= 3
    assert service.figures(START + 500, START + 800).failed_percent < 58  # the database serves half of the runs

    service.agent.shared = inf
    recovered = service.run(360).figures(START + 1140)
    assert (recovered.failed_percent, recovered.late_percent, service.state.backlog) == (0, 0, None)
    assert recovered.min_workers > 32
    assert service.state.capacity.ceiling is None


@every_seed
def test_patient_clients_keep_their_place_during_a_mild_overload(seed):
    service = slow_database(seed, timeout=300)
    service.agent.shared = 25
    service.run(600).agent.shared = inf
    assert service.run(200).figures(START).failed_percent < 0.5
    assert not was_limited(service)


@every_seed
def test_a_burst_of_much_longer_runs_is_not_limited(seed):
    service = warmed_up(Agent(seconds=10, timeout=600), 2, seed, shares=True, bursts=[(START, 600, 5)])
    service.agent.seconds = 120
    assert not was_limited(service.run(400))


def test_workers_in_mode_off_are_not_limited():
    service = slow_database(workers={"mode": "Off", "initial": 32}).run(600)
    assert any(each.is_shared for each in backlogs(service))
    assert not was_limited(service)


def test_workers_that_need_a_restart_are_not_limited(monkeypatch):
    target = closed_loop.Target
    monkeypatch.setattr(closed_loop, "Target", lambda *args, **named: target(*args, **named, restart_delivery=True))
    service = slow_database().run(600)
    assert any(each.is_shared for each in backlogs(service))
    assert not was_limited(service)


def test_missing_metrics_shrink_nothing_and_end_the_limit_after_ten_minutes(monkeypatch):
    service = slow_database().run(480)
    before, limit = service.last.settings, service.state.backlog.limit
    monkeypatch.setattr(service, "_observe", lambda: Observation(service.epoch + service.now))
    assert service.run(300).last.settings == before
    assert service.state.backlog.limit == limit > 0
    assert service.run(360).last.settings.workers > before.workers
    assert service.figures(START + 480).min_pods == before.replicas


@every_seed
def test_a_limit_that_costs_throughput_is_undone(seed):
    service = slow_database(seed).run(480)
    assert service.state.backlog.limit
    service.agent.shared, service.agent.seconds, service.agent.timeout = inf, 25, 120
    assert service.run(600).figures(START + 900).failed_percent < 1
    assert not any(each.state.backlog and each.state.backlog.limit for at, each in service.decisions if at > 1320)


def test_a_limit_is_not_judged_by_the_throughput_from_before_it_took_effect():
    loop = Loop(replace(POLICY, workers=WorkerPolicy(min=1, max=64)))
    loop.tick()
    backlog = Backlog(loop.now, 150, 0.0, 8, 2.0, True, 440, usual_seconds=7, usual_goodput=3.2, limit=28, workers=64)
    loop.state = replace(loop.state, backlog=backlog, work=())

    def is_limited(running):
        timing_out = {"request_rate_60": 8, "request_rate_120": 8, "error_ratio": 0.95, "service_time": 7}
        return loop.tick(seconds=15, in_flight=running, queue_depth=450 - running, **timing_out).state.backlog.limit > 0

    assert all(is_limited(running) for running in (450, 450, 370, 280, 180, 60))
    assert not all(is_limited(60) for _ in range(4)), "the throughput has not recovered"


@every_seed
@pytest.mark.parametrize(("seconds", "timeout"), [(15, 60), (50, 300), (50, 60)])
@pytest.mark.full
def test_a_slower_provider_is_not_throttled(seed, seconds, timeout):
    service = warmed_up(Agent(timeout=timeout), 6, seed)
    service.agent.seconds = seconds
    assert not was_limited(service.run(600))
    assert service.figures(START + 400).late_percent < 5


@every_seed
def test_a_provider_that_slows_down_gradually_is_not_throttled(seed):
    service = warmed_up(Agent(timeout=300), 6, seed, shares=True)
    for _ in range(10):
        service.agent.seconds += 4.5
        service.run(30)
    assert not was_limited(service.run(300))
    assert service.figures(START + 400).p50 < 50  # the median run takes 44 s without waiting


@every_seed
def test_a_burst_of_longer_runs_is_not_limited(seed):
    service = warmed_up(Agent(timeout=900), 1, seed, shares=True, bursts=[(START, 300, 3)])
    service.agent.seconds = 100
    assert not was_limited(service.run(600))


@every_seed
@both_queues
@pytest.mark.parametrize(
    ("agent", "rate", "most"),
    [
        (Agent(pool=4, timeout=60), 10, 20),
        (Agent(pool=4, timeout=300), 8, 5),
        (Agent(cpu=0.1, cores=1, seconds=20, timeout=180), 5, 20),
    ],
    ids=["pool", "pool at the maximum", "CPU"],
)
@pytest.mark.full
def test_a_burst_gets_the_pods_that_help(seed, shares, agent, rate, most):
    service = warmed_up(replace(agent), 1, seed, shares=shares, bursts=[(START, 300, rate)], replicas={"max": most})
    assert service.run(400).figures(START).max_pods >= min(most, 12)
    assert not any(each.is_shared or each.limit for each in backlogs(service))


@pytest.mark.full
def test_an_agent_that_loses_its_proven_capacity_usually_gets_pods_before_its_workers_fill():
    """Over 10 % of the runs can fail if the service had a single pod, because its first steps add few pods."""
    given = {"gate": {"shareQueue": True}, "tuning": {"replicas": {"min": 1, "max": 30}}}
    overall, later = [], []
    for seed in range(SEED, SEED + 7):
        service = Service(Agent(seconds=20, timeout=180), given, rate=lambda _: 2, pods=3, seed=seed, step=1.0)
        assert service.run(1500).state.capacity.proven_concurrency >= 32
        service.agent.pool = 4
        overall.append(service.run(1200).figures(1500).failed_percent)
        later.append(service.figures(1900).failed_percent)
    assert median(overall) < 10, "a quarter of the runs fail without those pods"
    assert median(later) == 0
    assert max(overall) < 22
    assert max(later) < 12


@pytest.mark.parametrize("before", [0, 0.3], ids=["first load", "step"])
def test_a_load_that_has_just_begun_is_not_taken_for_slow_runs(before):
    def load(at):
        return 3 if at > 125 else before

    for seed in range(SEED, SEED + 10):
        service = Service(Agent(seconds=3), rate=load, pods=1, seed=seed, scrape=5).run(180)
        assert not [each.summary for _, each in service.decisions if "longer than usual" in each.summary]


@every_seed
def test_runs_that_all_hang_get_no_more_pods_once_they_have_failed_to_help(seed):
    given = {"gate": {"shareQueue": True}, "tuning": {"replicas": {"min": 1, "max": 30}}}
    service = Service(Agent(seconds=20, timeout=180), given, rate=lambda _: 2, pods=3, seed=seed, step=1.0).run(1500)
    service.agent.seconds = 600
    service.run(300).agent.seconds = 20
    tried = [each.settings.replicas for _, each in service.run(200).decisions if "tests whether" in each.summary]
    assert max(tried, default=0) <= 12


def with_threads(seed, *, timeout):
    """Return a service with 20 runs, whose manifest states that a pod has 8 threads."""
    tuning = {"replicas": {"max": 40}, "workers": {"initial": 8, "max": 8}}
    return warmed_up(Agent(seconds=10, pool=8, timeout=timeout), 2, seed, shares=True, **tuning)


@every_seed
@pytest.mark.parametrize("timeout", [120, 3600], ids=["runs time out", "patient clients"])
def test_a_hang_gets_at_most_three_times_the_pods_and_they_leave_after_it(seed, timeout):
    service = with_threads(seed, timeout=timeout)
    before = service.figures(START - 120).max_pods
    service.agent.shared = 0.01
    assert service.run(420).figures(START).max_pods <= 3 * before
    service.agent.shared = inf
    assert service.run(300).last.settings.replicas <= 2 * before


@every_seed
def test_a_provider_that_is_two_and_a_half_times_slower_gets_its_pods_without_a_test(seed):
    service = with_threads(seed, timeout=120)
    service.agent.seconds = 25
    assert service.run(120).last.settings.replicas >= 7, "50 runs need 7 pods"
    assert service.run(300).figures(START).failed_percent < 0.5
    assert service.figures(START).p95 < 1.3 * 50  # the p95 without any wait


@every_seed
def test_a_provider_that_is_six_times_slower_gets_its_pods_in_steps(seed):
    service = with_threads(seed, timeout=900)
    service.agent.seconds = 60
    assert service.run(900).figures(START).failed_percent == 0
    assert service.figures(START + 600).late_percent < 5


@every_seed
def test_the_bound_outlasts_the_mean_run_time_from_before_a_slow_database(seed):
    service = slow_database(seed, timeout=300)
    before = service.last.settings.replicas
    service.agent.shared = 25
    assert service.run(660).figures(START).max_pods <= 5 * before


SHARED = {"pods": 6, "goodput": 0.0, "is_shared": True, "running": 48, "usual_seconds": 10, "usual_pods": 3}
HANGING = {"in_flight": 48, "request_rate_60": 0, "arrival_rate": 2, "arrival_rate_60": 2, "service_time": 10}


def hanging(policy=POLICY):
    """Return 6 pods whose runs hang, and for which a step has just failed. Their arrivals justify 7 pods."""
    policy = replace(policy, replicas=replace(policy.replicas, max=40), workers=WorkerPolicy(max=8, initial=8))
    loop = Loop(policy, Target(6, 6))
    loop.tick(worker_limit=8)
    loop.state = replace(loop.state, backlog=Backlog(loop.now, 50, 0.0, **SHARED), work=())
    return loop


def replicas_after(loop, **signals):
    return loop.ticks(3, worker_limit=8, **(HANGING | signals)).settings.replicas


@pytest.mark.parametrize("queued", [100, 10_000])
def test_the_length_of_the_queue_justifies_no_pod(queued):
    assert replicas_after(hanging(), queue_depth=queued) == 7


def test_a_limit_removes_the_added_pods_but_not_the_usual_ones():
    loop = hanging()
    signals = HANGING | {"queue_depth": 36, "in_flight": 6, "request_rate_60": 0.3, "worker_limit": 8}
    ctx = build_context(loop.policy, loop.target, observe(loop.now, **signals), loop.state, loop.now)
    limiting = replace(loop.state.backlog, limit=6, workers=8, usual_goodput=0.3, patience_seconds=120)
    assert replica_cap(replace(ctx, state=replace(ctx.state, backlog=limiting))) == SHARED["usual_pods"]


def test_more_arrivals_get_their_pods_during_a_backlog():
    assert replicas_after(hanging(), queue_depth=500, arrival_rate=8, arrival_rate_60=8) == 25


@pytest.mark.parametrize(("completed_runs", "replicas"), [(2, 7), (30, 9)])
def test_only_more_completions_than_chance_explains_allow_a_step(completed_runs, replicas):
    loop = hanging()
    loop.tick(worker_limit=8, queue_depth=100, **(HANGING | {"request_rate_60": completed_runs / 60}))
    assert loop.target.replicas == replicas


@pytest.mark.parametrize(("seconds", "is_kept"), [(60, True), (400, False)])
def test_only_a_long_gap_in_the_metrics_ends_a_backlog(seconds, is_kept):
    loop = hanging()
    replicas_after(loop, queue_depth=100)
    assert (loop.tick(blind(), seconds=seconds).state.backlog is not None) == is_kept


def test_jobs_that_wait_in_a_broker_get_their_pods_at_once():
    jobs = {"external_demand": 40, "external_running": 6 * SLOTS}
    assert replicas_after(hanging(worker()), queue_depth=100, **jobs) == 6 + 40 / SLOTS


def test_a_stored_backlog_without_the_limit_keeps_its_meaning():
    stored = {"at": 5.0, "load": 90, "usual_errors": 0.01, "pods": 3, "goodput": 2.5, "is_shared": True}
    assert stored_state.decode({"version": 5, "backlog": stored}).backlog == Backlog(5.0, 90, 0.01, 3, 2.5, True)
