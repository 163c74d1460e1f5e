"""Concurrency ceilings, the latency objective and shared bottlenecks, in closed loops with default settings."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from itertools import pairwise
from math import inf
from typing import Any

import pytest

from agentscaler.api.conditions import ConditionType, Reason
from agentscaler.core.estimators.trials import ceiling_of, judge
from agentscaler.core.learn import build_context
from agentscaler.core.model.measurement import Measurement
from agentscaler.core.model.state import Capacity, ControllerState, Trial
from agentscaler.stored import stored_memory
from tests.closed_loop import Agent, Service
from tests.worlds import POLICY, TARGET, Loop, condition, observe

POOL = Agent(pool=4, timeout=60)


def spec(latency_ms: int | None = None, **tuning: Any) -> dict[str, Any]:
    objectives = {"latency": {"quantile": "0.95", "targetMilliseconds": latency_ms}} if latency_ms else {}
    return {"tuning": {"replicas": {"max": 20}, **tuning}, "objectives": objectives}


def steady(agent: Agent, rate: float, given: dict[str, Any] | None = None, **options: Any) -> Service:
    return Service(replace(agent), given or spec(), rate=lambda _: rate, **options)


def capacities(service: Service, since: float = 0.0) -> list[Capacity]:
    return [decision.state.capacity for at, decision in service.decisions if at >= since]


@pytest.mark.parametrize(
    ("agent", "rate", "ceiling"),
    [(POOL, 4, 4), (Agent(pool=10, timeout=60), 8, 10), (Agent(cpu=0.2, cores=1, timeout=60), 5, 5)],
    ids=["pool of 4", "pool of 10", "one core"],
)
def test_consolidation_finds_the_ceiling_without_overloading_the_service(agent: Agent, rate: int, ceiling: int) -> None:
    service = steady(agent, rate, pods=7).run(2400)
    by_hand = steady(agent, rate, spec(workers={"max": ceiling}), pods=7).run(2400).figures(300)
    assert service.state.capacity.ceiling == pytest.approx(ceiling, rel=0.25)
    assert service.figures().failed_percent <= 0.5
    assert service.figures(1200).p95 <= 1.3 * by_hand.p95


@pytest.mark.parametrize(("rate", "timeout"), [(4, 60), (3, 20)])
def test_a_service_that_starts_overloaded_stops_timing_out_within_ten_minutes(rate: int, timeout: int) -> None:
    service = steady(replace(POOL, sigma=0.2, timeout=timeout), rate, pods=1).run(1200)
    assert service.figures(0, 600).failed_percent > 0
    assert service.figures(600).failed_percent <= 0.1
    assert service.state.capacity.ceiling in {3, 4, 5, 6}


@pytest.mark.parametrize("scrape", [30, 60])
def test_infrequent_scrapes_delay_the_ceiling_but_fail_no_run(scrape: int) -> None:
    consolidated = steady(POOL, 4, pods=7, scrape=scrape).run(2700)
    assert consolidated.state.capacity.ceiling in {4, 5, 6}
    assert consolidated.figures(600).failed_percent == 0
    overloaded = steady(POOL, 4, pods=1, scrape=scrape).run(1800)
    assert overloaded.figures(0, 600).failed_percent > 0
    assert overloaded.figures(600).failed_percent == 0


class NewService(Service):
    """A service whose series are younger than the windows of its rates, which Prometheus then reports too low."""

    def _rate(self, name: Any, window: float) -> float:
        return super()._rate(name, window) * min(self.now / window, 1.0)


@pytest.mark.parametrize("seed", range(3))
def test_a_service_that_starts_overloaded_gets_a_trial_with_the_default_grace_period(seed: int) -> None:
    """So few runs seem to have ended that they look too long for a scale-in, but they take only seconds."""
    agent = Agent(pool=4, seconds=3, grace=30)
    service = NewService(agent, rate=lambda _: 3.5, pods=1, seed=seed).run(600)
    assert any(each.trial for each in capacities(service)[:10])
    assert service.state.capacity.ceiling in {3, 4, 5, 6}


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize(
    ("agent", "rate"),
    [(Agent(pool=4, seconds=3, timeout=30, cancels=False), 3.5), (Agent(pool=8, timeout=60, cancels=False), 6)],
    ids=["4 sync workers", "8 sync workers"],
)
def test_the_backlog_of_the_first_pod_does_not_distort_the_ceiling(agent: Agent, rate: float, seed: int) -> None:
    """A light load rises at once. The first pod works through abandoned runs long after the added pods keep up."""
    light = 0.5 * agent.pool / agent.seconds
    service = NewService(replace(agent, grace=30), rate=lambda at: light if at < 150 else rate, pods=1, seed=seed)
    assert 0.8 * agent.pool <= (service.run(900).state.capacity.ceiling or 0) <= 1.5 * agent.pool
    assert service.figures(600).failed_percent == 0


def test_a_trial_adds_the_pods_that_the_arriving_runs_need() -> None:
    """All 64 workers are free when the load rises fivefold, so no queue asks for pods."""
    agent = Agent(pool=4, seconds=3, timeout=30, grace=30, cancels=False)
    service = Service(agent, rate=lambda at: 0.7 if at < 400 else 3.5, pods=1).run(520)
    assert next(each.trial for each in capacities(service, 400) if each.trial).replicas == 4


@pytest.mark.parametrize("seed", range(1, 4))
def test_a_baseline_from_the_onset_of_an_overload_is_tested_again(seed: int) -> None:
    """Three pods barely keep up. Runs are as slow as when the first pod filled up, which does not make that normal."""
    service = Service(Agent(pool=4, seconds=3, grace=30), spec(), rate=lambda _: 3.6, pods=3, seed=seed).run(150)
    onset = Measurement(service.epoch, 80.0, pods=1.7, running=11.0, queued=5.0, throughput=0.8, growth=0.9)
    trial = Trial(onset, replicas=3, started_at=service.epoch, replicas_before=3)
    service.state = replace(service.state, capacity=Capacity(baseline_seconds=onset.run_seconds, trial=trial))
    assert service.run(750).figures().min_pods == 3
    assert service.state.capacity.ceiling in {4, 5, 6}
    assert service.state.capacity.baseline_seconds < 4


def test_a_small_ceiling_is_retested_early() -> None:
    """The surge adds so many pods that most are never slow, and their throughput suggests a ceiling of 3."""
    agent = Agent(pool=4, seconds=3, sigma=0.47, timeout=30, grace=30, cancels=False)
    service = NewService(agent, rate=lambda at: 0 if at < 28 else 3.5, pods=1, seed=23)
    service.start_up = 14
    assert service.run(400).state.capacity.ceiling == 3
    assert service.run(1100).last.settings.replicas <= 6
    assert service.figures(400).failed_percent == 0


def test_clients_that_wait_for_their_response_get_pods_without_a_latency_objective() -> None:
    service = Service(Agent(pool=4), spec(), clients=40, pods=1).run(1500)
    assert service.figures(900).p50 < 6


def test_replicas_are_sized_for_the_ceiling_when_workers_are_not_tuned() -> None:
    service = steady(POOL, 4, spec(workers={"mode": "Off", "initial": 32}), pods=1).run(1200)
    assert service.workers == 32
    assert service.figures(700).failed_percent == 0
    assert service.figures(700).min_pods >= 6


def test_a_healthy_service_is_consolidated_in_steps_and_without_a_trial() -> None:
    service = steady(Agent(), 4, pods=8).run(1800)
    sizes = [decision.settings.replicas for _, decision in service.decisions]
    assert sizes[-1] == 1
    assert all(after >= min(0.65 * before, before - 1) for before, after in pairwise(sizes))
    assert not any(each.trial or each.ceiling for each in capacities(service))


def test_recommendations_do_not_wait_for_steps_that_are_never_taken() -> None:
    service = steady(Agent(), 2, spec(replicas={"mode": "Recommend"}), pods=8).run(600)
    assert (service.last.settings.replicas, service.last.recommended.replicas) == (8, 1)


def test_a_slow_provider_causes_no_ceiling_and_the_trial_is_undone() -> None:
    service = steady(Agent(), 2, pods=1).run(600)
    service.agent.seconds = 12.5
    service.run(900)
    assert any(each.trial for each in capacities(service))
    assert not any(each.ceiling or each.bottleneck for each in capacities(service))
    assert (service.last.settings.replicas, service.workers) == (1, 64)


@pytest.mark.parametrize("seconds", [90, 150])
def test_a_provider_that_recovers_during_a_trial_leaves_no_ceiling(seconds: int) -> None:
    service = steady(Agent(), 6, pods=1).run(1500)
    service.agent.seconds = 12
    service.run(seconds).agent.seconds = 5
    service.run(1200)
    assert any(each.trial for each in capacities(service, 1500))
    assert not any(each.ceiling for each in capacities(service))


@pytest.mark.parametrize(("seed", "failed_percent"), [(0, 0), (11, 0), (12, 0), (28, 0), (18, 0.5)])
def test_a_pool_that_only_fills_when_the_provider_slows_down_is_found(seed: int, failed_percent: float) -> None:
    """The first trials see a shared bottleneck. The run time of its draining backlog must not become the baseline."""
    service = steady(Agent(pool=8), 1, seed=seed).run(900)
    service.agent.seconds = 20
    assert service.run(1800).figures(1800).failed_percent <= failed_percent
    assert service.state.capacity.baseline_seconds == pytest.approx(20, rel=0.15)
    assert service.figures(2400).p50 < 22


@pytest.mark.parametrize(("period", "seed"), [(300, 1), (300, 5), (300, 9), (300, 10), (420, 2)])
def test_bursts_of_uneven_runs_cause_no_ceiling(period: int, seed: int) -> None:
    """The longest runs outlast each burst, so runs seem to be slow after it, and to get faster during a trial."""
    burst, quiet_rate = (90, 1) if period == 300 else (150, 0.3)
    service = Service(
        Agent(seconds=10, sigma=1.2, per_run=30),
        spec(replicas={"max": 60}),
        rate=lambda at: 10 if at % period < burst else quiet_rate,
        seed=seed,
        step=1.0,
    )
    assert not any(each.ceiling for each in capacities(service.run(2400)))


def test_an_unconfirmed_ceiling_is_retested_at_once_when_it_starves_a_service_at_its_maximum() -> None:
    service = Service(Agent(), spec(replicas={"max": 4}), rate=lambda at: 2 if at < 600 else 12).run(600)
    service.state = replace(service.state, capacity=replace(service.state.capacity, ceiling=5, retest_at=inf))
    assert service.run(900).state.capacity.ceiling is None
    assert service.figures(1100).late_percent == 0


@pytest.mark.parametrize("latency_ms", [None, 5000])
def test_errors_that_pods_do_not_cause_keep_no_pods_of_a_trial(latency_ms: int | None) -> None:
    service = steady(Agent(error_ratio=0.06), 4, spec(latency_ms), pods=4).run(3000)
    assert service.figures().max_pods <= 8
    assert service.last.settings.replicas == 4
    assert not any(each.ceiling or each.bottleneck for each in capacities(service))


def test_clients_that_stay_with_a_saturated_pod_are_queued_at_its_gate_and_reported() -> None:
    """A gate with a queue closes connections. These clients return to the same pod, so the condition has to say so."""
    service = Service(Agent(pool=4), spec(), clients=2, pods=1, route=lambda pods: pods[0]).run(600)
    service.clients = 24
    assert condition(service.run(1200).last, ConditionType.UNEVEN_LOAD).status
    assert service.state.capacity.baseline_seconds < 7


def test_a_bottleneck_that_cannot_be_confirmed_expires() -> None:
    service = steady(Agent(), 0).run(300)
    service.state = replace(service.state, capacity=Capacity(bottleneck=2, trial_at=service.epoch + 300))
    assert service.run(120).state.capacity.bottleneck == 2
    assert service.run(300).state.capacity.bottleneck is None


def test_consolidation_stays_stepwise_after_the_clock_moved_backwards() -> None:
    service = steady(POOL, 4, pods=12).run(400)
    service.epoch -= 7200
    assert service.run(1500).figures().failed_percent == 0
    assert service.figures().min_pods >= 5


def test_a_shared_bottleneck_stops_scale_out_and_is_reported() -> None:
    service = steady(Agent(), 6, pods=1, seed=1).run(900)
    before = service.last.settings.replicas
    service.agent.shared = 15
    limited = condition(service.run(600).last, ConditionType.SCALING_LIMITED)
    assert (limited.status, limited.reason) == (True, Reason.SHARED_BOTTLENECK)
    assert service.last.settings.replicas <= 4 * before + 1
    service.agent.shared = inf
    service.run(600)
    assert service.state.capacity.bottleneck is None
    assert not any(each.ceiling for each in capacities(service))


def test_the_ceiling_survives_a_restart() -> None:
    service = steady(POOL, 4, pods=1).run(700)
    ceiling = service.state.capacity.ceiling
    service.state = stored_memory.decode(stored_memory.encode(service.state))
    assert ceiling is not None
    assert service.run(200).figures(700).max_workers == ceiling


def test_a_retest_restores_a_true_ceiling_and_backs_off() -> None:
    service = steady(POOL, 4, pods=1).run(4200)
    assert any(each.retesting for each in capacities(service))
    assert (service.state.capacity.retesting, service.state.capacity.retest_interval) == (False, 7200)
    assert service.workers <= 5
    assert service.figures(600).failed_percent == 0


def test_a_new_image_is_retested_at_once_and_loses_a_ceiling_that_it_does_not_have() -> None:
    service = steady(POOL, 4, pods=1).run(700)
    service.agent.pool, service.agent.image = inf, "agent:2"
    assert service.run(30).state.capacity.retesting
    assert service.run(2400).state.capacity.ceiling is None
    assert service.last.settings.replicas <= 2


@pytest.mark.parametrize("blocked", [{"paused": True}, {"tuning": {"replicas": {"min": 2, "max": 2}}}])
def test_no_trial_adds_pods_against_the_users_settings(blocked: dict[str, Any]) -> None:
    service = steady(POOL, 4, spec(8000) | blocked, pods=2).run(600)
    assert service.figures().max_pods == 2
    unreachable = condition(service.last, ConditionType.OBJECTIVE_UNREACHABLE)
    assert (unreachable.status, unreachable.reason) == (None, Reason.NOT_TESTED)


def test_a_missed_latency_objective_adds_pods_that_help() -> None:
    agent, options = Agent(seconds=2, sigma=0.2), {"pods": 6, "step": 0.25}
    without = steady(agent, 10, spec(workers={"max": 4}), **options).run(1500).figures(600)
    service = steady(agent, 10, spec(3000, workers={"max": 4}), **options).run(1500)
    assert service.figures(600).p95 <= 3 < without.p95
    assert service.share(ConditionType.OBJECTIVE_UNREACHABLE) == 0


def test_a_latency_objective_is_unreachable_only_after_more_pods_did_not_help() -> None:
    service = steady(Agent(), 2, spec(5000), pods=1).run(1200)
    reported = next(at for at, each in service.decisions if condition(each, ConditionType.OBJECTIVE_UNREACHABLE).status)
    assert service.figures(0, reported).max_pods > 1
    assert service.last.settings.replicas == 1
    assert condition(service.last, ConditionType.OBJECTIVE_UNREACHABLE).reason is Reason.SERVICE_TIME


def test_a_retest_removes_pods_in_steps_although_they_have_been_full_before() -> None:
    service = steady(POOL, 4, pods=1).run(1200)
    due = replace(service.state.capacity, proven_concurrency=5.0, retest_at=0.0)
    service.state, before = replace(service.state, capacity=due), service.last.settings.replicas
    assert service.run(90).figures(1200).min_pods >= 0.6 * before


def test_an_overloaded_service_is_not_diagnosed_as_oversized_during_a_trial() -> None:
    service = steady(POOL, 4, pods=1).run(400)
    assert {decision.diagnosis for _, decision in service.decisions if decision.state.capacity.trial} == {"Slow"}


def test_a_trial_releases_its_pods_when_the_load_leaves() -> None:
    service = Service(replace(POOL), spec(), rate=lambda at: 4 if at < 100 else 0, pods=1).run(100)
    assert service.state.capacity.trial is not None
    assert service.run(200).state.capacity.trial is None


def test_timeouts_at_one_pod_do_not_lower_the_ceiling_of_all() -> None:
    """Four gunicorn pods with four workers each, of which the first still works through runs that timed out."""
    measured = Measurement(0.0, 75.0, pods=4.0, running=60.0, queued=0.0, throughput=3.6, error_ratio=0.25)
    assert ceiling_of(measured, baseline_seconds=3.2, best_goodput=0.0) == 4


def test_pods_added_during_a_measurement_do_not_lower_the_ceiling() -> None:
    """Two pods with a pool of 3 are full until a surge adds two more, which halves the throughput per pod."""
    service = Service(Agent(seconds=3, pool=3), spec(replicas={"min": 2, "max": 2}), rate=lambda t: 0.5 + 2 * (t > 300))
    samples = [d.memory.measurement for _, d in service.run(420).decisions if d.memory.measurement]
    assert 0.7 < max(each.peak_pod_goodput for each in samples) <= 1.0, "a pod completes at most 1 run per second"

    full = Measurement(0.0, 60.0, pods=2.0, running=30.0, queued=0.0, throughput=2.0, peak_pod_goodput=0.91)
    relieved = Measurement(0.0, 60.0, pods=4.0, running=12.0, queued=0.0, throughput=2.2, peak_pod_goodput=0.5)
    both = full.extended(relieved, 90.0)
    assert ceiling_of(both, baseline_seconds=3.0, best_goodput=0.0) == 2
    assert ceiling_of(both, baseline_seconds=3.0, best_goodput=both.peak_pod_goodput) == 3


def after_a_peak(load: Callable[[float], float], seed: int) -> Service:
    """Return two pods that served a peak at full speed, and whose `load` now starts at time 0."""
    service = Service(
        Agent(),
        spec(replicas={"min": 2, "max": 20}),
        rate=lambda at: min(1 + at / 100, 8) if at < 1200 else load(at - 1200),
        seed=seed,
    )
    assert service.run(1500).state.capacity.proven_concurrency > 20
    return service


@pytest.mark.parametrize("seed", range(4))
def test_a_ceiling_that_appears_below_the_proven_concurrency_is_found(seed: int) -> None:
    """The pool shrinks without a new image, and the load rises so slowly that each slowdown is small."""
    service = after_a_peak(lambda at: 1 + at / 1500, seed)
    service.agent.pool = 4
    assert service.run(2400).state.capacity.ceiling in {4, 5}
    assert service.figures(1500).p95 < 30, "it is 10 s without the pool"


@pytest.mark.parametrize("seed", range(3))
def test_a_provider_that_slows_down_in_steps_and_recovers_leaves_no_ceiling(seed: int) -> None:
    service = after_a_peak(lambda _: 3, seed)
    service.agent.seconds = 8
    assert not any(each.trial for each in capacities(service.run(400), 1500)), "the pods have served this concurrency"
    service.agent.seconds = 12
    service.run(200).agent.seconds = 5
    assert not any(each.ceiling for each in capacities(service.run(900)))


def with_baseline(proven: float, pods: int) -> Loop:
    """Return a fixed number of pods whose runs usually take 0.5 s."""
    policy = replace(POLICY, replicas=replace(POLICY.replicas, min=pods, max=10 * pods))
    capacity = Capacity(baseline_seconds=0.5, proven_concurrency=proven)
    return Loop(policy, replace(TARGET, replicas=pods, ready_replicas=pods), ControllerState(capacity=capacity))


@pytest.mark.parametrize(("ended_seconds", "has_trial"), [(0.5, False), (0.7, True)])
def test_a_doubled_run_time_starts_a_trial_only_if_ended_runs_are_slow(ended_seconds: float, has_trial: bool) -> None:
    loop = with_baseline(proven=10.0, pods=2)
    capacity = loop.ticks(20, in_flight=6.0, request_rate_60=4.0, service_time=ended_seconds).state.capacity
    assert (capacity.trial is not None, capacity.baseline_seconds) == (has_trial, pytest.approx(0.5, rel=0.05))


def test_a_moderate_slowdown_of_mostly_idle_pods_starts_no_trial() -> None:
    loop = with_baseline(proven=0.2, pods=50)
    capacity = loop.ticks(20, in_flight=20.0, request_rate_60=25.0, service_time=0.8).state.capacity
    assert (capacity.trial, capacity.baseline_seconds) == (None, pytest.approx(0.8))


def test_the_tail_of_a_burst_starts_no_trial() -> None:
    loop = with_baseline(proven=1.0, pods=2)
    for tick in range(20):
        loop.tick(in_flight=40.0 - 1.5 * tick, request_rate_60=12.0, service_time=0.7)
    assert not any(each.state.capacity.trial for each in loop.decisions)


def test_the_start_of_a_burst_does_not_lower_the_baseline() -> None:
    loop = with_baseline(proven=100.0, pods=2)
    for tick in range(20):
        loop.tick(in_flight=10.0 + 1.5 * tick, request_rate_60=100.0, service_time=0.3)
    capacity = loop.state.capacity
    assert (capacity.verified_at > 0, capacity.baseline_seconds) == (True, 0.5)


@pytest.mark.parametrize(("running_before", "has_ceiling"), [(16.0, True), (3.0, False)])
def test_runs_that_are_faster_in_fuller_pods_show_no_ceiling(running_before: float, has_ceiling: bool) -> None:
    loop = with_baseline(proven=1.0, pods=4)
    before = Measurement(loop.now - 75, 75, pods=2, running=running_before, queued=0, throughput=running_before / 1.5)
    trial = Trial(before, replicas=4, started_at=loop.now, replicas_before=2)
    loop.state = replace(loop.state, capacity=replace(loop.state.capacity, trial=trial))
    loop.ticks(30, in_flight=16.0, request_rate_60=32.0, service_time=0.5)
    assert loop.state.capacity.trial != trial
    assert (loop.state.capacity.ceiling is not None) is has_ceiling


def ceiling_after_trial(after: Measurement, median_seconds: float, error_ratio: float = 0.0) -> int | None:
    """Judge a trial that doubled 14 pods in which runs took 450 s, against a baseline of 60 s and a mean of 300 s."""
    loop = with_baseline(proven=1.0, pods=28)
    buckets = ((2 * median_seconds, 1.0),)
    observation = replace(observe(in_flight=after.running, service_time=300.0), service_buckets=buckets)
    ctx = build_context(loop.policy, loop.target, observation, loop.state, loop.now)
    before = Measurement(loop.now - 900, 400, pods=14, running=45, queued=0, throughput=0.1, error_ratio=error_ratio)
    trial = Trial(before, replicas=28, started_at=loop.now - 500, replicas_before=14)
    judged = judge(ctx, Capacity(baseline_seconds=60.0, proven_concurrency=1.0, trial=trial), trial, after)
    assert judged is not None
    return judged.ceiling


def test_a_new_burst_of_uneven_runs_during_a_trial_shows_no_small_ceiling() -> None:
    steady_load = Measurement(0.0, 400, pods=28, running=30, queued=0, throughput=0.3)
    burst = replace(steady_load, throughput=0.2, growth=0.1)
    assert ceiling_after_trial(burst, median_seconds=80) is None
    assert ceiling_after_trial(steady_load, median_seconds=80) is not None
    assert ceiling_after_trial(burst, median_seconds=280) is not None
    assert ceiling_after_trial(burst, median_seconds=80, error_ratio=0.1) is not None


@pytest.mark.parametrize(
    ("agent", "rate", "pods", "seed", "p95"),
    [
        (Agent(pool=1, seconds=20, sigma=1.0, timeout=180), lambda _: 0.12, 8, 0, 130),
        (
            Agent(pool=4, seconds=60, sigma=1.6, timeout=1200, grace=3600),
            lambda at: 0.8 if at % 1200 < 300 else 0.15,
            4,
            1,
            400,
        ),
    ],
    ids=["light load", "bursts"],
)
def test_uneven_runs_do_not_hide_a_ceiling(
    agent: Agent, rate: Callable[[float], float], pods: int, seed: int, p95: int
) -> None:
    service = Service(agent, spec(replicas={"max": 60}), rate=rate, pods=pods, seed=seed, step=1.5).run(5400)
    assert service.state.capacity.ceiling is not None
    assert service.figures().failed_percent < 1
    assert service.figures().p95 < p95


class LateDecisions(Service):
    """A service whose operator is too busy to keep the interval of 15 s."""

    def _decide(self) -> None:
        super()._decide()
        self._next_decision = self.now + 40


def test_the_ceiling_is_found_although_decisions_are_late() -> None:
    service = LateDecisions(replace(POOL), spec(), rate=lambda _: 4, pods=1)
    assert service.run(1200).state.capacity.ceiling in {3, 4, 5, 6}


def test_the_minute_in_which_an_outage_ended_is_not_measured() -> None:
    """Its rate includes the outage, but its runs in flight do not, so runs would seem to be three times slower."""
    loop = Loop()
    loop.ticks(30)
    loop.ticks(12, in_flight=0.0, request_rate_60=1.0, upstream_5xx_rate=4.0)
    for seconds in range(0, 65, 5):
        loop.tick(in_flight=4.0, request_rate_60=max(8.0 * seconds / 60, 1.0))
    loop.ticks(12, in_flight=4.0, request_rate_60=8.0)
    assert max(each.state.capacity.baseline_seconds for each in loop.decisions) < 0.55


@pytest.mark.parametrize("interval", [5, 15, 120])
def test_the_noise_of_a_measurement_follows_the_number_of_samples(interval: int) -> None:
    loop = Loop(replace(POLICY, interval_seconds=interval))
    decisions = [loop.tick(seconds=interval) for _ in range(20)]
    first = next(each.state.measurement for each in decisions if each.state.measurement)
    assert first.variance == pytest.approx(1 / (4 * 60) + 1 / (2 * 60 / interval))
