"""Latency, errors and memory decide the replicas of a service without a gate, and status says how they stand."""

from __future__ import annotations

from dataclasses import replace
from math import inf
from statistics import fmean

import pytest

from agentscaler.api.conditions import ConditionType, Reason
from agentscaler.core.decide import decide
from agentscaler.core.model.decision import Diagnosis
from agentscaler.core.model.leak import Leak
from agentscaler.core.model.observation import Health, Signal, SignalName
from agentscaler.core.model.policy import QuantileObjective
from agentscaler.core.model.search import Sign, Verdict
from agentscaler.core.model.target import Pod, Target
from agentscaler.stored import stored_state
from agentscaler.stored.live_migrations import with_latency_limit_as_rate
from tests.support.core.closed_loop import Agent, Service
from tests.support.core.threads import Threaded
from tests.support.core.ungated import Ungated
from tests.support.core.worlds import observe
from tests.support.effort import SEED, costly_cases

pytestmark = pytest.mark.slow
with_and_without_gauge = pytest.mark.parametrize("gauge", [True, False], ids=["gauge", "histogram only"])


def objectives(decision):
    return next(each for each in decision.conditions if each.type is ConditionType.OBJECTIVES_MET)


def reasons(service):
    return {decision.reason for _, decision in service.decisions}


def timing_out(**more):
    return Ungated(Agent(seconds=10, pool=4, pool_timeout=5), 2, pods=4, **more)


def lose(service, name, health):
    observe = service._observe
    service._observe = lambda: replace(seen := observe(), signals={**seen.signals, name: Signal(None, health)})
    return service


@with_and_without_gauge
def test_a_pool_that_times_out_gets_pods_within_a_quarter_of_an_hour(gauge):
    service = timing_out(gauge=gauge).run(1300)
    assert service.figures(60, 200).failed_percent > 5
    assert service.figures(900).failed_percent < 2.5
    assert Reason.ERROR_OBJECTIVE in reasons(service)


def test_a_stricter_latency_target_adds_pods():
    service = Ungated(Agent(seconds=5, sigma=0.2, pool=2), 3, latency=120, pods=9).run(900)
    stricter = replace(service.policy.objectives, latency=QuantileObjective(0.95, 12.0))
    service.policy = replace(service.policy, objectives=stricter)
    assert service.run(1200).figures(1800).p95 <= 14 < service.figures(600, 900).p95
    assert Reason.LATENCY_OBJECTIVE in reasons(service)


@pytest.mark.parametrize("kind", [Ungated, Service])
@pytest.mark.full
def test_errors_that_pods_do_not_cure_keep_no_pods_after_a_peak(kind):
    failing, twin = (
        kind(Agent(seconds=10, error_ratio=ratio), rate=lambda at: 4 if at < 300 else 1, pods=6).run(2400)
        for ratio in (0.1, 0.0)
    )
    assert failing.last.settings.replicas <= twin.last.settings.replicas + 1


def test_a_miss_that_pods_do_not_cure_is_reported_and_then_stays_at_rest():
    service = Ungated(Agent(seconds=10, sigma=0.1), 2, latency=5, gauge=False, pods=4).run(1800)
    late = [decision for at, decision in service.decisions if at > 1200]
    (condition,) = {objectives(each) for each in late}
    assert (condition.status, condition.reason) == (False, Reason.OBJECTIVE_MISSED)
    assert condition.message.startswith("latency is missed. More pods did not help.")
    assert {each.diagnosis for each in late} == {Diagnosis.DEGRADED}
    assert Reason.STEADY not in {each.reason for each in late}
    assert service.share(ConditionType.OBJECTIVE_UNREACHABLE, 1200) == 1
    (unreachable,) = (each for each in late[-1].conditions if each.type is ConditionType.OBJECTIVE_UNREACHABLE)
    assert unreachable.message.startswith("The operator added pods, and the latency objective was still missed")


@pytest.mark.parametrize(("seconds", "is_tested"), [(20, False), (240, True)])
@pytest.mark.full
def test_a_recovery_is_not_credited_to_pods_for_long(seconds, is_tested):
    service = Ungated(Agent(seconds=10), 2, gauge=False, pods=4).run(420)
    service.agent.error_ratio = 0.3
    service.run(seconds).agent.error_ratio = 0.0
    assert service.run(2400).last.settings.replicas <= service.figures(0, 300).max_pods + 1
    assert (Reason.ERROR_OBJECTIVE in reasons(service)) is is_tested


def test_overload_is_not_taken_for_a_provider_outage():
    service = Ungated(
        Agent(seconds=10, pool=15, pool_timeout=30), lambda at: 0.3 if at < 300 else 8, gauge=False, pods=1
    )
    assert service.run(900).figures(700).failed_percent < 1
    assert Reason.HOLDING_DEPENDENCY not in reasons(service)


def test_an_outage_in_which_runs_fail_at_once_keeps_the_pods_for_the_recovery():
    service = Ungated(Agent(seconds=10), 2, pods=4).run(300)
    before, service.agent.seconds, service.agent.error_ratio = service.last.settings.replicas, 0.5, 1.0
    assert service.run(900).figures(300).min_pods >= before - 1


def test_a_failed_error_query_takes_no_step_back():
    service = timing_out().run(600)
    before = service.state.search.limit
    lose(service, SignalName.ERROR_RATIO, Health.ERROR).run(1200)
    assert service.state.search.limit == before > 0
    assert objectives(service.last).reason is Reason.NO_DATA


def test_a_restart_keeps_the_pods_that_help():
    service = timing_out().run(900)
    before, service.state = service.last.settings.replicas, stored_state.decode(stored_state.encode(service.state))
    assert service.run(400).figures(900).min_pods >= 0.7 * before


def test_the_latency_limit_of_an_earlier_version_keeps_its_pods():
    service = Ungated(Agent(seconds=10), 3, latency=60, pods=15).run(100)
    old = stored_state.decode({"version": 5, "latency_limit": {"concurrency": 2.0}})
    assert with_latency_limit_as_rate(old, observe(service_time=Health.EMPTY)) == old, "it waits for a run time"
    service.state = with_latency_limit_as_rate(old, observe(service_time=10.0))
    assert service.run(300).last.settings.replicas >= 10
    assert service.state.latency_limit is None


def test_pods_with_state_are_not_added_for_a_test():
    service = timing_out()
    service.policy = replace(service.policy, state_in_memory=True)
    assert Reason.ERROR_OBJECTIVE not in reasons(service.run(600))
    assert "keep state in memory" in objectives(service.last).message


def test_an_objective_without_a_metric_names_the_remedy():
    service = lose(Ungated(Agent(), 1, latency=30), SignalName.LATENCY, Health.EMPTY).run(120)
    condition = objectives(service.last)
    assert (condition.status, condition.reason) == (None, Reason.NO_DATA)
    assert "spec.signals.overrides.latency" in condition.message


@with_and_without_gauge
def test_runs_that_need_memory_get_the_pods_for_it(gauge):
    figures = Ungated(Agent(seconds=10, per_run=80), 3, gauge=gauge, pods=12).run(1500).figures(600)
    assert figures.min_pods >= 10  # the load alone needs 6
    assert figures.kills <= 2


@with_and_without_gauge
@pytest.mark.parametrize("heap", [lambda _: 880, lambda pod: min(600 + pod.served, 900)], ids=["fixed", "growing"])
@pytest.mark.full
def test_a_heap_that_does_not_follow_the_runs_adds_no_pods(heap, gauge):
    full, twin = (Ungated(Agent(seconds=10, memory=each), 2, gauge=gauge, pods=4).run(1200) for each in (heap, None))
    assert full.figures().max_pods == twin.figures().max_pods
    assert "Raise the memory limit" in objectives(full.last).message


def test_pods_that_keep_being_killed_by_their_load_get_help():
    service = Ungated(Agent(seconds=10, per_run=80), 3, gauge=False, pods=1).run(1200)
    assert service.figures(0, 60).failed_percent > 50
    assert service.figures(600).failed_percent < 2


def test_a_memory_target_far_below_the_limit_adds_pods():
    service = Ungated(Agent(seconds=10, per_run=80, limit=4096), 3, pods=6)
    service.policy = replace(service.policy, objectives=replace(service.policy.objectives, memory_ratio=0.2))
    assert service.run(1200).last.settings.replicas >= 10


def test_an_incident_on_top_of_usual_errors_about_doubles_the_pods_for_a_while():
    service = Ungated(Agent(seconds=10, error_ratio=0.06), 3, gauge=False, pods=6).run(1200)
    before, service.agent.error_ratio = service.last.settings.replicas, 0.4
    service.run(360).agent.error_ratio = 0.06
    assert before < service.run(900).figures(1200).max_pods <= 2 * before
    assert service.run(1500).last.settings.replicas <= before


def test_one_lucky_window_does_not_end_a_miss():
    service = Ungated(Agent(seconds=10, error_ratio=0.1), 1, pods=3).run(900)
    service.agent.error_ratio = 0.0
    service.run(135).agent.error_ratio = 0.1
    service.run(300).agent.error_ratio = 0.0
    assert {objectives(each).status for at, each in service.decisions if at > 600} == {False}
    assert objectives(service.run(300).last).status is True


def test_a_service_whose_agent_crashes_is_not_steady_between_the_crashes():
    service = Ungated(Agent(seconds=10), 1, pods=2).run(600)
    now = service.state.decided_at + 1
    target = Target(2, 1, pods=(Pod("pod-1", 0.0, restarted=True, was_ready=True, ended_at=now - 5),))
    service.state = decide(service.policy, target, service._observe(), service.state, now).state
    assert service.run(120).last.diagnosis is Diagnosis.DEGRADED
    assert objectives(service.last).status is None
    assert "kubectl logs --previous" in objectives(service.last).message
    assert objectives(service.run(180).last).status is True


def test_the_pods_of_the_last_release_stay_after_an_upgrade():
    service = Ungated(Agent(seconds=10), 3, latency=60, pods=15).run(100)
    experiment = {"pods_per_rate": 5.0, "subject": f"{service.state.search.version} 0.01 60"}
    service.state = stored_state.decode(
        {"version": 5, "decided_at": service.state.decided_at, "experiment": experiment}
    )
    assert service.run(1500).figures(100).min_pods >= 14


@pytest.mark.parametrize("seed", costly_cases(range(4)))
def test_a_few_percent_of_errors_at_any_load_keep_no_pods(seed):
    service = Threaded(2.5, threads=inf, pods=5, error_ratio=0.03, seed=SEED + seed).run(3300)
    assert max(service.replicas()) > 5
    assert fmean(service.replicas(since=2400)) < 10


def pods_of_a_small_service_with_errors(seed):
    """The load rises during the search, and few runs fail in one window."""
    service = Threaded(0.6, threads=inf, pods=2, error_ratio=0.04, seed=seed)
    service.policy = replace(service.policy, replicas=replace(service.policy.replicas, max=10))
    service.run(1100)
    service.rate = 1.0
    service.run(1900)
    assert max(service.replicas()) > 3
    return fmean(service.replicas(since=2400))


def test_errors_that_pods_do_not_cure_rarely_leave_a_small_service_near_its_maximum():
    """With so few failures, about one search in 16 credits the pods with a chance improvement."""
    assert fmean(map(pods_of_a_small_service_with_errors, range(4))) < 5


class OnBusyNode(Threaded):
    delay_seconds = 0.0

    def _scrape_seconds(self, pod):
        return self.delay_seconds + super()._scrape_seconds(pod)

    def run_until(self, is_reached):
        while not is_reached(self.state.search):
            assert self.now < 2400
            self.run(15)
        return self


@pytest.mark.parametrize("seed", costly_cases(range(8)))
def test_slow_scrapes_on_a_busy_node_do_not_keep_the_pods_of_a_futile_test(seed):
    """The service is judged right after the verdict, because a chance dip of its errors may later start a new test."""
    service = OnBusyNode(2.0, threads=inf, pods=4, error_ratio=0.2, workers={"initial": 8}, seed=SEED + seed)
    service.run_until(lambda search: search.episode).delay_seconds = 1.5
    assert service.run(540).state.search.tolerated is None, "the slow scrapes postpone the verdict"
    service.delay_seconds = 0.0
    search = service.run_until(lambda search: search.tolerated).state.search
    assert (search.tolerated.verdict, search.limit) == (Verdict.NO_EFFECT, 0)
    verdict_at = service.now
    assert min(service.run(600).replicas(since=verdict_at)) <= 6


def test_full_pods_with_errors_of_their_own_keep_the_pods_that_end_their_waits():
    service = Threaded(1.5, threads=2, pods=4, error_ratio=0.1, scrapes_queue=True).run(2400)
    assert service.p95(since=1200) < service.latency_target


def test_errors_within_the_objective_get_no_test():
    service = Threaded(20.0, threads=inf, pods=30, seconds=5.0, error_ratio=0.005, workers={"initial": 8}).run(1200)
    assert Reason.ERROR_OBJECTIVE not in reasons(service)


class FirstToken(Threaded):
    """The latency is the time to the first token: the wait for a slot, and half a second."""

    def _exported(self, answering):
        runs = [run for pod in self._pods for run in pod.ended_after(self.now - 120)]
        waits = sorted(run.started - run.arrived for run in runs)
        latency = 0.5 + waits[int(0.95 * len(waits))] if waits else None
        return super()._exported(answering) | {SignalName.LATENCY: latency}


def test_a_first_token_objective_gets_pods_within_minutes_at_a_low_rate():
    service = FirstToken(0.4, threads=4, pods=2, seconds=20.0, latency_target=2.0, has_gauge=False).run(1800)
    assert Reason.LATENCY_OBJECTIVE in reasons(service)
    assert service.replicas(since=900)[0] >= 5


def test_a_limit_ends_with_its_objective():
    service = Ungated(Agent(seconds=5, sigma=0.2, pool=2), 3, latency=12, pods=9).run(900)
    assert (service.state.search.limit > 0, service.state.search.sign) == (True, Sign.LATENCY)
    service.policy = replace(service.policy, objectives=replace(service.policy.objectives, latency=None))
    assert service.run(15).state.search.limit == 0


def test_a_clock_that_moves_back_ends_the_pauses_and_keeps_the_limit():
    service = timing_out().run(900)
    before = service.state.search
    earlier = service.state.decided_at - 86_400
    after = decide(service.policy, Target(8, 8), service._observe(), service.state, earlier).state.search
    assert before.pause.seconds > 0 == after.pause.seconds
    assert after.limit == before.limit > 0


def test_a_miss_at_the_maximum_is_not_called_futile_and_a_higher_maximum_gets_pods():
    service = timing_out()
    service.policy = replace(service.policy, replicas=replace(service.policy.replicas, min=4, max=4))
    assert "Raise spec.tuning.replicas.max" in objectives(service.run(900).last).message
    service.policy = replace(service.policy, replicas=replace(service.policy.replicas, max=40))
    assert service.run(1200).figures(1800).failed_percent < 2.5


def test_idle_pods_are_not_said_to_have_been_tested():
    service = Threaded(0.1, threads=inf, pods=1, seconds=1.0, error_ratio=0.3).run(1800)
    assert max(service.replicas()) <= 2
    assert "The pods are mostly idle" in objectives(service.decisions[-1][1]).message


def test_pods_that_never_start_are_not_said_to_have_been_tested():
    class Unschedulable(Threaded):
        def _ready(self):
            return [pod for pod in super()._ready() if pod.created < 0]

    service = Unschedulable(2.0, threads=inf, pods=4, error_ratio=0.2).run(1800)
    assert objectives(service.decisions[-1][1]).message.startswith("errorRate is missed. The operator is testing")
    assert max(service.replicas()) <= 8


def test_an_outage_that_was_tolerated_does_not_excuse_the_timeouts_of_a_pool():
    service = timing_out(gauge=False).run(1500)
    service.agent.error_ratio = 0.15
    service.run(1200).agent.error_ratio = 0.0
    assert service.state.search.tolerated is not None
    assert service.run(1800).figures(3300).failed_percent < 2.5


def test_the_kills_of_a_leak_are_no_harm():
    service = Ungated(Agent(seconds=10), 2, pods=4).run(600)
    now = service.state.decided_at + 15
    target = Target(4, 4, pods=(Pod("pod-1", 0.0, 30.0, restarted=True, killed_at=now - 5),), memory_limit_bytes=2**30)
    limits = [
        decide(service.policy, target, service._observe(), replace(service.state, leak=leak), now).state.search.limit
        for leak in (None, Leak(bytes_per_second=1e5, seconds=1200, seen_at=now))
    ]
    assert limits[0] > 0 == limits[1]


def test_runs_that_have_become_longer_for_good_do_not_keep_a_growing_service_at_its_first_pod_rate():
    def grown(first_seconds):
        service = Threaded(0.5, threads=inf, pods=3, seconds=first_seconds, latency_target=90).run(900)
        service.seconds = 10.0
        service.run(900).rate = 3.0
        return fmean(service.run(3000).replicas(since=4200))

    assert grown(first_seconds=4.0) < 1.3 * grown(first_seconds=10.0)


def test_a_latency_just_above_its_target_is_tested_within_minutes():
    class JustTooSlow(Threaded):
        def _exported(self, answering):
            return super()._exported(answering) | {SignalName.LATENCY: 1.06 * self.latency_target}

    assert Reason.LATENCY_OBJECTIVE in reasons(JustTooSlow(2.0, threads=inf, pods=5).run(600))


def test_errors_just_within_the_objective_cause_no_series_of_tests_after_an_incident():
    class AlwaysSomeErrors(Threaded):
        def _exported(self, answering):
            return super()._exported(answering) | {SignalName.ERROR_RATIO: self.error_ratio}

    service = AlwaysSomeErrors(2.0, threads=inf, pods=4, error_ratio=0.009).run(1500)
    service.error_ratio = 0.3
    service.run(300).error_ratio = 0.009
    service.run(7200)
    assert fmean(service.replicas(since=6000)) < 8
