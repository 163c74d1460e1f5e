"""Concurrency ceilings, bursts and the latency objective, in closed loops with default settings."""

from dataclasses import replace
from math import inf
from statistics import fmean, median

import pytest

from agentscaler.api.conditions import ConditionType, Reason
from agentscaler.core.model.capacity import Capacity
from agentscaler.stored import stored_state
from tests.support.core.closed_loop import Agent, Service, least_loaded
from tests.support.core.worlds import condition
from tests.support.effort import SEED, seed_cases

pytestmark = pytest.mark.slow

POOL = Agent(pool=4, timeout=60)
SEEDS = seed_cases(3)


def spec(latency_ms=None, **tuning):
    objectives = {"latency": {"quantile": "0.95", "targetMilliseconds": latency_ms}} if latency_ms else {}
    return {"tuning": {"replicas": {"max": 20}, **tuning}, "objectives": objectives}


def steady(agent, rate, given=None, **options):
    return Service(replace(agent), given or spec(), rate=lambda _: rate, **options)


def ceilings(service):
    return {decision.state.capacity.ceiling for _, decision in service.decisions}


def found_bottleneck(service):
    return any(each.state.backlog and each.state.backlog.is_shared for _, each in service.decisions)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize(
    ("agent", "rate", "ceiling", "route"),
    [
        (POOL, 4, 4, None),
        (POOL, 4, 4, least_loaded),
        (Agent(pool=10, timeout=60), 8, 10, None),
        (Agent(cpu=0.2, cores=1, timeout=60), 5, 5, None),
    ],
    ids=["pool of 4", "least-loaded routing", "pool of 10", "one core"],
)
@pytest.mark.full
def test_scale_in_finds_the_ceiling_without_overloading_the_service(agent, rate, ceiling, route, seed):
    service = steady(agent, rate, pods=7, seed=seed, route=route).run(1200)
    assert service.state.capacity.ceiling == pytest.approx(ceiling, rel=0.25)
    assert service.figures().failed_percent <= 0.5
    assert service.figures(800).p95 <= 13, "it is 10 s without any wait"


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("cancels", [True, False], ids=["cancels", "works on abandoned runs"])
def test_a_service_that_starts_overloaded_stops_timing_out_within_five_minutes(cancels, seed):
    service = steady(Agent(pool=4, seconds=3, timeout=30, grace=30, cancels=cancels), 3.5, pods=1, seed=seed).run(700)
    assert service.figures(0, 300).failed_percent > 0
    assert service.figures(300).failed_percent == 0
    assert service.state.capacity.ceiling == pytest.approx(4, rel=0.25)
    assert not found_bottleneck(service)


@pytest.mark.parametrize("scrape", [30, 60])
@pytest.mark.full
def test_infrequent_scrapes_delay_the_ceiling_but_fail_no_run(scrape):
    service = steady(POOL, 4, pods=1, scrape=scrape).run(1200)
    assert service.state.capacity.ceiling in {4, 5}
    assert service.figures(600).failed_percent == 0


class LateDecisions(Service):
    """A service whose operator is too busy to keep the interval of 15 s."""

    def _decide(self):
        super()._decide()
        self._next_decision = self.now + 40


def test_the_ceiling_is_found_although_decisions_are_late():
    assert LateDecisions(replace(POOL), spec(), rate=lambda _: 4, pods=1).run(600).state.capacity.ceiling in {4, 5}


def test_clients_that_wait_for_their_response_get_pods_without_a_latency_objective():
    assert Service(Agent(pool=4), spec(), clients=40, pods=1).run(900).figures(600).p50 < 6


def test_replicas_are_sized_for_the_ceiling_when_workers_are_not_tuned():
    service = steady(POOL, 4, spec(workers={"mode": "Off", "initial": 32}), pods=1).run(900)
    assert service.workers == 32
    assert service.figures(600).failed_percent == 0
    assert service.figures(600).min_pods >= 6


@pytest.mark.full
def test_few_and_uneven_runs_do_not_hide_a_ceiling():
    agent = Agent(pool=1, seconds=20, sigma=1.0, timeout=180)
    services = [steady(agent, 0.12, pods=8, seed=seed, step=2.5).run(3600) for seed in range(SEED, SEED + 5)]
    assert [service.last.preferred_runs for service in services] == [1] * 5
    assert fmean(service.figures().failed_percent for service in services) < 2


@pytest.mark.parametrize("seed", SEEDS)
def test_a_ceiling_that_appears_below_the_proven_concurrency_is_found(seed):
    service = steady(Agent(timeout=60), 4, seed=seed).run(600)
    assert service.state.capacity.proven_concurrency >= 16
    service.agent.pool = 4
    assert service.run(700).state.capacity.ceiling in {4, 5}
    assert service.figures(1000).failed_percent == 0


def test_timeouts_under_a_new_ceiling_are_not_taken_for_a_shared_bottleneck():
    service = steady(Agent(timeout=60), 4, seed=SEED + 2).run(600)
    service.agent.pool = 4
    assert not found_bottleneck(service.run(400))


def test_a_healthy_service_is_never_planned_for_much_more_than_it_has_served():
    service = steady(Agent(), 4, pods=8, step=1.0).run(900)
    assert service.last.settings.replicas == 1
    assert ceilings(service) == {None}
    for _, each in service.decisions:
        assert each.work.sustained_load <= each.settings.replicas * (1.5 * each.state.capacity.proven_concurrency + 2.5)


def test_a_service_that_keeps_up_when_it_is_adopted_keeps_its_pods():
    service = steady(Agent(), 12, step=1.0)
    service.workers = 64
    assert service.run(300).figures().max_pods <= 3


@pytest.mark.parametrize("seed", SEEDS)
def test_a_provider_whose_speed_alternates_causes_no_ceiling_and_few_pods(seed):
    service = steady(Agent(timeout=90), 3, pods=1, seed=seed, step=1.0)
    for seconds in (5, 5, *(15, 5) * 4):
        service.agent.seconds = seconds
        service.run(150)
    assert ceilings(service) == {None}
    assert not found_bottleneck(service)
    assert service.figures(300).pods < 2.5, "a peak of 50 runs needs two pods until that concurrency is proven"


@pytest.mark.parametrize("seed", SEEDS)
def test_batches_of_long_runs_cause_no_ceiling(seed):
    service = Service(Agent(timeout=600), spec(), rate=lambda at: 2 + 3 * (at % 300 >= 290), seed=seed, step=1.0)
    for duration, seconds in ((290, 4), (10, 40)) * 5:
        service.agent.seconds = seconds
        service.run(duration)
    assert ceilings(service) == {None}


@pytest.mark.parametrize("seed", SEEDS)
def test_bursts_of_uneven_runs_cause_no_ceiling(seed):
    agent, given = Agent(seconds=10, sigma=1.2, per_run=30), spec(replicas={"max": 60})
    service = Service(agent, given, rate=lambda at: 10 if at % 300 < 90 else 1, seed=seed, step=1.5)
    assert ceilings(service.run(1500)) == {None}


def test_the_ceiling_survives_a_restart():
    service = steady(POOL, 4, pods=1).run(400)
    service.state = stored_state.decode(stored_state.encode(service.state))
    assert service.run(200).figures(400).max_workers == 7


@pytest.mark.parametrize("shared", [False, True], ids=["random routing", "shared queue"])
@pytest.mark.full
def test_evidence_removes_a_false_ceiling_from_an_earlier_version(shared):
    service = steady(Agent(), 4, spec() | {"gate": {"shareQueue": shared}}, pods=8, step=1.0)
    service.state = replace(service.state, capacity=Capacity(proven_concurrency=2.5, ceiling=3))
    assert service.run(10).run(10).state.capacity.ceiling == 3
    assert service.run(1800).state.capacity.ceiling is None
    assert service.last.settings.replicas <= 2


def seconds_to_lose_the_ceiling(seed):
    service = steady(POOL, 4, pods=1, seed=seed).run(400)
    if not service.state.capacity.ceiling:  # Finding it takes two to seven minutes, depending on the seed.
        service.run(60)
    ceiling = service.state.capacity.ceiling
    started_at = service.now + 15
    service.agent.pool, service.agent.image = inf, "agent:2"
    assert service.run(15).state.capacity.ceiling == ceiling == pytest.approx(4, rel=0.25)
    while service.state.capacity.ceiling and service.now < 2000:
        service.run(15)
    return service.now - started_at


@pytest.mark.full
def test_a_new_image_usually_loses_a_ceiling_that_it_does_not_have_within_five_minutes():
    """The evidence needs runs that exceed the ceiling in one pod, and random routing provides those by chance."""
    seconds = [seconds_to_lose_the_ceiling(seed) for seed in range(SEED, SEED + 7)]
    assert median(seconds) <= 300
    assert max(seconds) <= 900


def test_learning_continues_after_the_clock_moved_backwards():
    service = steady(Agent(timeout=60), 4, pods=7).run(100)
    service.epoch, service.agent.pool = service.epoch - 7200, 4
    assert service.run(600).state.capacity.ceiling in {4, 5}


@pytest.mark.parametrize("seed", SEEDS)
def test_an_agent_without_the_counters_is_not_overloaded(seed):
    service = steady(replace(POOL, counts_cohorts=False), 4, pods=7, seed=seed).run(1200)
    assert service.figures().failed_percent <= 0.1
    assert any(each.limit == "unmeasured" for _, decision in service.decisions for each in decision.binding_constraints)


def test_initial_workers_declare_the_capacity_of_an_agent_without_the_counters():
    service = steady(Agent(counts_cohorts=False), 4, spec(workers={"initial": 40}), pods=5, step=1.0)
    assert service.run(600).last.settings.replicas == 1


def burst(at):
    return 0.6 if at < 600 else 3.0 if at < 720 else 0.1


@pytest.mark.parametrize("seed", SEEDS)
def test_the_first_scrape_of_a_jump_in_arrivals_adds_pods_although_workers_are_idle(seed):
    service = Service(Agent(seconds=19, sigma=0.45), spec(), rate=burst, pods=1, seed=seed, step=1.0).run(605)
    before = service.last.settings.replicas
    assert service.run(15).last.settings.replicas > before
    assert service.last.work.running < service.workers


@pytest.mark.full
def test_a_steady_load_rarely_looks_like_a_jump():
    services = [steady(Agent(seconds=19), 2, seed=seed, step=2.5).run(1500) for seed in range(SEED, SEED + 3)]
    assert fmean(each.work.jumped for service in services for at, each in service.decisions if at > 120) < 0.02


@pytest.mark.parametrize("seed", SEEDS)
def test_the_pods_of_one_burst_with_late_runs_leave_within_minutes(seed):
    given = spec(workers={"initial": 23, "max": 24}) | {"gate": {"shareQueue": True}}
    service = Service(Agent(seconds=19), given, rate=burst, pods=1, seed=seed, step=1.0).run(1100)
    assert service.figures(600, 720).late_percent > 1, "the objective is missed"
    assert service.last.settings.replicas == 1


def test_pending_pods_stay_for_the_stabilization_window_while_a_node_may_come():
    service = Service(Agent(), spec(workers={"max": 16}), rate=lambda at: 12 if 300 <= at < 330 else 1, node_capacity=2)
    assert service.run(480).last.settings.replicas > 2
    assert service.run(300).last.settings.replicas <= 2


def test_pods_for_which_no_node_comes_go_before_the_stabilization_window_ends():
    service = Service(Agent(), spec(workers={"max": 16}), rate=lambda at: 12 if 300 <= at < 630 else 1, node_capacity=2)
    assert service.run(660).figures(300).max_pods > 2
    assert service.run(150).last.settings.replicas == 2
    assert any(step.rule == "pending-pods" for _, decision in service.decisions for step in decision.steps)


@pytest.mark.parametrize("seed", SEEDS)
def test_errors_that_pods_do_not_cause_show_neither_a_ceiling_nor_a_bottleneck(seed):
    service = steady(Agent(error_ratio=0.06), 4, spec(workers={"max": 16}), pods=4, seed=seed, step=1.0).run(600)
    service.agent.seconds = 25
    assert not found_bottleneck(service.run(600))
    assert ceilings(service) == {None}


def test_clients_that_stay_with_a_saturated_pod_are_queued_at_its_gate_and_reported():
    """A gate with a queue closes connections. These clients return to the same pod, so the condition has to say so."""
    service = Service(Agent(pool=4), spec(), rate=lambda at: 0.4 + at / 1200, pods=1, route=lambda pods: pods[0])
    assert service.run(1600).share(ConditionType.UNEVEN_LOAD, 1500) == 1


@pytest.mark.parametrize(
    ("agent", "given"),
    [(Agent(seconds=2, sigma=0.2), {"workers": {"max": 4}}), (Agent(seconds=2, sigma=0.25, pool=4), {})],
    ids=["waiting at the gate", "waiting in the agent"],
)
def test_a_missed_latency_objective_adds_pods_that_help(agent, given):
    without = steady(agent, 10, spec(**given), pods=6, step=0.25).run(1200).figures(600)
    service = steady(agent, 10, spec(3000, **given), pods=6, step=0.25).run(1200)
    assert service.figures(600).p95 <= 3 < without.p95
    assert service.share(ConditionType.OBJECTIVE_UNREACHABLE) == 0


def test_runs_that_waited_before_a_scale_out_do_not_make_a_latency_objective_unreachable():
    for seed in range(SEED, SEED + 4):
        service = steady(Agent(seconds=2, sigma=0.25, pool=4), 10, spec(3000), pods=5, seed=seed, step=0.25).run(240)
        assert service.share(ConditionType.OBJECTIVE_UNREACHABLE) == 0


def test_a_latency_objective_that_runs_miss_without_waiting_is_unreachable_and_keeps_no_pods():
    service = steady(Agent(), 2, spec(5000), pods=1, step=1.0).run(900)
    assert service.last.settings.replicas == 1
    assert condition(service.last, ConditionType.OBJECTIVE_UNREACHABLE).reason is Reason.SERVICE_TIME


def test_without_the_counters_a_missed_latency_objective_is_not_called_unreachable():
    service = steady(Agent(counts_cohorts=False), 2, spec(5000), step=1.0).run(300)
    unreachable = condition(service.last, ConditionType.OBJECTIVE_UNREACHABLE)
    assert (unreachable.status, unreachable.reason) == (None, Reason.NOT_TESTED)


@pytest.mark.full
def test_a_ceiling_does_not_make_an_unreachable_latency_objective_add_pods():
    with_objective, without = (steady(POOL, 3, spec(target), pods=7).run(1500) for target in (8000, None))
    assert with_objective.figures(600).pods <= 1.3 * without.figures(600).pods


def test_one_batch_adds_no_pods_that_could_never_be_removed():
    service = Service(Agent(seconds=60), rate=lambda at: 2 if 1500 <= at < 1510 else 0.02, pods=1, step=2.5)
    service.policy = replace(service.policy, state_in_memory=True)
    assert all(each.work.sustained_load == each.work.measured_load for _, each in service.run(1700).decisions)


def test_sessions_that_outlast_every_horizon_are_planned_as_without_the_counters():
    agent = Agent(seconds=40_000, sigma=0.1, timeout=inf, grace=inf)
    service = Service(agent, spec(), rate=lambda at: 0.05 if at < 800 else 0, pods=1, step=5.0).run(1200)
    assert service.last.settings.replicas <= service.last.work.running / 8 + 2


def test_a_new_image_without_the_counters_loses_its_ceiling():
    service = steady(Agent(counts_cohorts=False), 1, step=1.0)
    service.state = replace(service.state, capacity=Capacity(ceiling=2))
    assert service.run(60).state.capacity.ceiling == 2
    service.agent.image = "agent:2"
    assert service.run(30).state.capacity.ceiling is None


@pytest.mark.parametrize(
    "edited",
    [
        {"search": {"limit": 0, "sign": "latency"}},
        {"capacity": {"curve": {"scores": [-5.0] * 18}}},
        {"capacity": {"curve": {"scores": [0.0] * 18, "freedom": -9.0}}},
        {"capacity": {"proof": [1e300, -1e300], "assumed_concurrency": -3, "pause": {"at": 0, "value": -1}}},
        {"capacity": {"accepted": {"at": 1.8e9, "value": 0}, "cpu": {"full_at": -1}, "probes": {"full_at": 0}}},
        {"backlog": {"at": 0, "load": 0, "usual_errors": -1, "pods": -1}},
        {"backlog": {"at": 1.8e9, "load": 0, "usual_errors": 0, "limit": 0.001, "workers": -1, "usual_seconds": -1}},
    ],
)
def test_edited_state_does_not_stop_decisions(edited):
    service = steady(Agent(), 1, spec(20_000), step=1.0)
    service.state = stored_state.decode({"version": 5, **edited})
    assert service.run(200).last.settings.replicas >= 1
