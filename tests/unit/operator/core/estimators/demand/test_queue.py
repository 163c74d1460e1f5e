"""Queue workers: scaling on the totals of a broker, and on an in-flight gauge without a request counter."""

from __future__ import annotations

from dataclasses import dataclass, field, replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agentscaler.api.conditions import ConditionType, Reason
from agentscaler.api.grace import GATE_GRACE_SECONDS, KUBERNETES_GRACE_SECONDS
from agentscaler.core.model.decision import Decision, Diagnosis
from agentscaler.core.model.observation import Health, Observation, Signal
from agentscaler.core.model.policy import (
    Behavior,
    Fallback,
    JobPolicy,
    PodMetrics,
    Policy,
    ReplicaPolicy,
    RunningJobs,
    ScalingRules,
    Schedule,
)
from agentscaler.core.model.settings import Breaker, Cache, Settings
from agentscaler.core.model.target import Pod, Target
from agentscaler.stored import stored_state
from tests.support.core.queue_worker import FINISHES, SETTLED, SLOTS, run, seen, worker
from tests.support.core.worlds import BUSY, POLICY, START, Loop, condition, workers
from tests.support.effort import examples

pytestmark = pytest.mark.varies


def started(policy: Policy, replicas: int = 4) -> Loop:
    loop = Loop(policy, Target(1, 1))
    assert run(loop, seen(replicas * SLOTS), 2).settings.replicas == replicas
    return loop


def state(decision: Decision, kind: ConditionType) -> tuple[bool | None, Reason]:
    found = condition(decision, kind)
    return found.status, found.reason


def test_queue_alone_scales_both_ways() -> None:
    loop = Loop(worker(), Target(1, 1))
    out = loop.tick(seen(10, 4))
    assert (out.settings.replicas, out.reason, out.from_queue) == (4, Reason.EXTERNAL_DEMAND, True)
    assert "(10 waiting, 4 running) needs 4 replicas" in out.summary
    assert state(out, ConditionType.METRICS_AVAILABLE) == (True, Reason.SIGNALS_FRESH)
    assert state(out, ConditionType.SCALING_ACTIVE) == (True, Reason.SIGNALS_FRESH)
    assert run(loop, seen(0), 30).reason is Reason.STABILIZED
    quiet = run(loop, seen(0))
    assert (quiet.settings.replicas, quiet.diagnosis) == (1, Diagnosis.IDLE)


@pytest.mark.parametrize("jobs", [JobPolicy(), FINISHES])
def test_drained_backlog_keeps_busy_workers(jobs: JobPolicy) -> None:
    assert run(started(worker(jobs)), seen(0, 14), 200).settings.replicas == 4


def test_scale_in_waits_until_nothing_runs() -> None:
    loop = started(worker())
    kept = run(loop, seen(0, 1), 200)
    assert kept.settings.replicas == 4
    assert state(kept, ConditionType.SCALING_LIMITED) == (True, Reason.DRAINING)
    assert "spec.jobs.finishOnSigterm" in condition(kept, ConditionType.SCALING_LIMITED).message
    assert loop.tick(seen(0, 0)).settings.replicas == 1


def test_pods_that_never_started_are_removed_while_jobs_run() -> None:
    loop = started(worker())
    run(loop, seen(0, 1))
    loop.target = Target(4, 2, pods=(Pod("a", START, START), Pod("b", START, START), Pod("c", START), Pod("d", START)))
    assert loop.tick(seen(0, 1)).settings.replicas == 2


def test_stateful_set_keeps_a_pending_pod_while_a_higher_ordinal_may_be_busy() -> None:
    loop = started(worker())
    run(loop, seen(0, 1))
    pods = (Pod("w-0", START, START), Pod("w-1", START), Pod("w-2", START), Pod("w-3", START, START))
    loop.target = Target(4, 2, pods=pods, ignores_readiness=True)
    assert loop.tick(seen(0, 1)).settings.replicas == 4
    assert loop.tick(seen(0, 0)).settings.replicas == 1


def test_workers_that_finish_their_jobs_are_removed_while_jobs_run() -> None:
    decision = run(started(worker(FINISHES)), seen(0, 5))
    assert decision.settings.replicas == 2
    assert state(decision, ConditionType.GRACE_PERIOD_TOO_SHORT) == (False, Reason.JOBS_FIT_GRACE_PERIOD)


def test_short_grace_period_warns_and_keeps_busy_workers() -> None:
    decision = run(started(worker(replace(FINISHES, max_seconds=31))), seen(0, 5))
    assert decision.settings.replicas == 4
    found = condition(decision, ConditionType.GRACE_PERIOD_TOO_SHORT)
    assert found.status is True
    assert "up to 31 s" in found.message
    assert "after 30 s" in found.message


def test_measured_jobs_that_outlast_the_grace_period_warn() -> None:
    assert state(Loop(worker()).tick(external_demand=0, service_time=45.0), ConditionType.GRACE_PERIOD_TOO_SHORT)[0]


@pytest.mark.parametrize(
    ("grace_seconds", "has_gate", "removes_busy_pods"),
    [
        (10, False, False),
        (KUBERNETES_GRACE_SECONDS, False, False),
        (GATE_GRACE_SECONDS, True, False),
        (GATE_GRACE_SECONDS, False, True),
        (120, True, True),
    ],
)
def test_jobs_of_unknown_duration_finish_only_in_a_chosen_grace_period(
    grace_seconds: int, has_gate: bool, removes_busy_pods: bool
) -> None:
    loop = started(worker(JobPolicy(finish_on_sigterm=True)))
    loop.target = replace(loop.target, grace_seconds=grace_seconds, worker_gate=has_gate)
    decision = run(loop, seen(0, 5))
    assert decision.settings.replicas == (2 if removes_busy_pods else 4)
    assert state(decision, ConditionType.GRACE_PERIOD_TOO_SHORT) == (None, Reason.JOB_DURATION_UNKNOWN)
    assert ("has no effect" in condition(decision, ConditionType.GRACE_PERIOD_TOO_SHORT).message) != removes_busy_pods
    assert run(loop, seen(0, 0)).settings.replicas == 1


def test_backlog_alone_names_what_scale_in_needs() -> None:
    loop = started(worker(running=RunningJobs.UNKNOWN))
    kept = run(loop, seen(0, Health.EMPTY))
    assert kept.settings.replicas == 4
    assert state(kept, ConditionType.METRICS_AVAILABLE)[0]
    assert "runningTemplate" in condition(kept, ConditionType.SCALING_LIMITED).message
    loop.policy = worker(FINISHES, running=RunningJobs.UNKNOWN)
    assert loop.tick(seen(0, Health.EMPTY)).settings.replicas == 1


@pytest.mark.parametrize(
    ("jobs", "replicas"), [(JobPolicy(), 4), (JobPolicy(finish_on_sigterm=True), 4), (FINISHES, 0)]
)
def test_unconfirmed_zero_removes_only_pods_that_finish_their_jobs(jobs: JobPolicy, replicas: int) -> None:
    assert run(started(worker(jobs, 0, is_running_unconfirmed=True)), seen(0, 0)).settings.replicas == replicas


def test_unconfirmed_running_jobs_are_demand() -> None:
    loop = started(worker(FINISHES, 0, is_running_unconfirmed=True))
    assert run(loop, seen(0, 10)).settings.replicas == 3


def test_demand_that_includes_running_jobs_counts_them_once() -> None:
    loop = started(worker(running=RunningJobs.INCLUDED))
    assert run(loop, seen(1, Health.EMPTY)).settings.replicas == 4
    assert loop.tick(seen(0, Health.EMPTY)).settings.replicas == 1


@pytest.mark.parametrize("health", [Health.EMPTY, Health.ERROR, Health.INVALID, Health.STALE])
@pytest.mark.parametrize("running", [False, True])
def test_unknown_query_never_scales_in(health: Health, running: bool) -> None:
    loop = started(worker(FINISHES, 0))
    decision = run(loop, seen(0, health) if running else seen(health, 0), 200)
    assert decision.settings.replicas == 4
    assert state(decision, ConditionType.METRICS_AVAILABLE)[0] is False
    assert loop.tick(seen(0)).settings.replicas == 4, "a full window of metrics comes first"


def test_unknown_queue_is_reported_instead_of_the_pods_metric_names() -> None:
    problems = ((Reason.WRONG_FRAMEWORK.value, "pods"), (Reason.SIGNALS_EMPTY.value, "queue"))
    decision = started(worker()).tick(replace(seen(Health.EMPTY), problems=problems))
    assert condition(decision, ConditionType.METRICS_AVAILABLE).message == "queue"


def test_backlog_scales_out_while_running_jobs_are_unknown() -> None:
    assert started(worker()).tick(seen(24, Health.ERROR)).settings.replicas == 6


def test_partial_demand_keeps_the_pods_and_is_reported_only_if_it_lasts() -> None:
    loop, partial = started(worker(FINISHES, 0)), seen(Signal(0.0, Health.PARTIAL))
    assert state(run(loop, partial, 3), ConditionType.METRICS_AVAILABLE)[0]
    lasting = run(loop, partial, 200)
    assert lasting.settings.replicas == 4
    assert state(lasting, ConditionType.METRICS_AVAILABLE) == (False, Reason.SIGNALS_PARTIAL)


def test_fallback_applies_while_the_queue_is_unknown() -> None:
    policy = worker()
    loop = Loop(replace(policy, replicas=replace(policy.replicas, fallback=Fallback(3, 5))), Target(1, 1))
    assert run(loop, seen(0), 5).settings.replicas == 1
    assert run(loop, seen(Health.ERROR), 3).settings.replicas == 5


def test_lost_pod_metrics_are_not_replaced_by_the_queue_even_after_a_restart() -> None:
    loop = started(worker(FINISHES))
    loop.tick(external_demand=16, external_running=0)
    loop.state = stored_state.decode(stored_state.encode(loop.state))
    lost = run(loop, seen(0), 200)
    assert lost.settings.replicas == 4
    assert state(lost, ConditionType.METRICS_AVAILABLE)[0] is False
    loop.target = replace(loop.target, image="without-metrics")
    assert run(loop, seen(0)).settings.replicas == 1


def test_required_pod_metrics_are_not_replaced_by_the_queue() -> None:
    assert run(started(worker(FINISHES, pod_metrics=PodMetrics.REQUIRED)), seen(0), 200).settings.replicas == 4


def test_idle_gauge_of_a_gate_does_not_show_that_nothing_runs() -> None:
    loop = started(worker(pod_metrics=PodMetrics.IGNORED))
    assert run(loop, seen(0, 1, in_flight=0, request_rate_60=0), 200).settings.replicas == 4


def test_idle_service_is_woken_by_a_message() -> None:
    policy = worker(minimum=0)
    slow = Behavior(ScalingRules(stabilization_window_seconds=600), ScalingRules(stabilization_window_seconds=60))
    loop = started(policy)
    assert run(loop, seen(0, 1)).settings.replicas == 4
    last = loop.tick(seen(0))
    assert last.settings.replicas == 1, "the last job was seen within the stabilization window"
    idle = run(loop, seen(0))
    assert (idle.settings.replicas, idle.reason, idle.diagnosis) == (0, Reason.IDLE, Diagnosis.IDLE)
    assert state(idle, ConditionType.SCALING_ACTIVE) == (True, Reason.IDLE)
    assert not idle.state.stopped
    assert state(loop.tick(seen(Health.ERROR)), ConditionType.SCALING_ACTIVE) == (False, Reason.HOLDING_UNKNOWN)
    loop.policy = replace(policy, replicas=replace(policy.replicas, behavior=slow))
    assert loop.tick(seen(1)).settings.replicas == 1


def test_stopped_service_is_not_woken() -> None:
    policy = worker(minimum=0)
    loop = started(policy)
    loop.policy = replace(policy, replicas=replace(policy.replicas, manual=0))
    stopped = run(loop, seen(50), 3)
    assert stopped.settings.replicas == 0
    assert state(stopped, ConditionType.SCALING_ACTIVE) == (False, Reason.SCALED_TO_ZERO)


def test_schedule_that_stops_the_service_is_not_called_idle() -> None:
    policy, closed = worker(minimum=0), Schedule("closed", tuple(range(7)), 0, 24 * 60, "UTC", max=0)
    decision = run(Loop(replace(policy, replicas=replace(policy.replicas, schedules=(closed,)))), seen(0), 3)
    assert state(decision, ConditionType.SCALING_ACTIVE) == (False, Reason.SCALED_TO_ZERO)


def test_worker_with_pod_metrics_goes_to_zero_and_back() -> None:
    loop = started(worker(minimum=0, pod_metrics=PodMetrics.REQUIRED))
    quiet = {"external_demand": 0, "external_running": 0, "in_flight": 0, "in_flight_max": 0}
    assert loop.ticks(200, **quiet, request_rate_60=0.1, pods_reporting=4).settings.replicas == 1
    assert loop.ticks(SETTLED, **quiet, request_rate_60=0).settings.replicas == 0
    assert state(loop.tick(seen(0)), ConditionType.METRICS_AVAILABLE)[0]
    assert loop.tick(seen(5)).settings.replicas == 2


def test_pods_of_a_waking_service_get_time_to_be_scraped() -> None:
    loop = Loop(worker(minimum=0, pod_metrics=PodMetrics.REQUIRED), Target(0, 0))
    assert state(run(loop, seen(5), 20), ConditionType.METRICS_AVAILABLE)[0]
    assert state(run(loop, seen(5), 10), ConditionType.METRICS_AVAILABLE) == (False, Reason.SIGNALS_EMPTY)


def test_workers_in_a_variable_change_only_when_a_restart_is_due() -> None:
    loop = Loop(target=Target(2, 2, memory_limit_bytes=2**30, restart_due_at=START + 600))
    loop.state = replace(loop.state, settings=Settings(2, workers=4))
    kept = loop.ticks(119, **BUSY)
    assert kept.settings.workers == 4
    assert "restart-interval" in {each.limit for each in kept.binding_constraints}
    assert workers(loop.tick(**BUSY)) > 4


def test_cache_and_breaker_get_values_only_once_a_pod_has_them() -> None:
    loop = started(worker())
    assert (loop.decisions[-1].settings.cache, loop.decisions[-1].settings.breaker) == (Cache(), Breaker())
    settings = loop.tick(seen(0, applied_generation=0)).settings
    assert settings.cache.max_bytes
    assert settings.breaker.failure_rate_threshold_percent
    assert loop.tick(seen(0)).settings.cache == settings.cache


def gauged(jobs: JobPolicy | None = None) -> Loop:
    """Return four pods that export a gauge and nothing else, and have no queue."""
    policy = replace(worker(jobs), replicas=ReplicaPolicy(), counts_runs=False)
    return Loop(policy, Target(4, 4, memory_limit_bytes=2**30))


def gauge(running: int, busiest: int) -> Observation:
    return seen(Health.EMPTY, Health.EMPTY, in_flight=running, in_flight_max=busiest)


def test_gauge_without_a_counter_scales_both_ways() -> None:
    loop = gauged()
    decision = run(loop, gauge(16, 4), 3)
    assert decision.settings.replicas > 4
    assert state(decision, ConditionType.METRICS_AVAILABLE) == (True, Reason.SIGNALS_FRESH)
    assert run(loop, gauge(0, 0), 100).settings.replicas == 1


@pytest.mark.parametrize(
    ("jobs", "busiest", "replicas"),
    [(None, 1, 3), (None, 2, 2), (FINISHES, 1, 2), (JobPolicy(finish_on_sigterm=True), 1, 3)],
)
def test_gauge_without_a_counter_removes_busy_pods_only_if_they_finish(
    jobs: JobPolicy | None, busiest: int, replicas: int
) -> None:
    assert run(gauged(jobs), gauge(3, busiest), 200).settings.replicas == replicas


def test_gauge_without_a_counter_earns_no_budget_for_interrupted_jobs() -> None:
    decision = run(gauged(), gauge(3, 1), 200)
    assert (decision.settings.replicas, decision.state.cut_budget_runs) == (3, 0.0)


@dataclass
class Broker:
    """A queue and its workers. A removed pod loses the jobs that outlast its grace period."""

    loop: Loop
    waiting: list[float] = field(default_factory=list)
    pods: list[list[float]] = field(default_factory=list)
    leaving: list[float] = field(default_factory=list)
    lost: int = 0

    def step(self, arrivals: list[float], blind: bool = False) -> None:
        now, before = self.loop.now, len(self.pods)
        self.waiting += arrivals
        self.leaving = [end for end in self.leaving if end > now]
        for pod in self.pods:
            pod[:] = [end for end in pod if end > now]
            while self.waiting and len(pod) < SLOTS:
                pod.append(now + self.waiting.pop(0))
        running = len(self.leaving) + sum(map(len, self.pods))
        replicas = self.loop.tick(seen(Health.ERROR if blind else len(self.waiting), running)).settings.replicas
        assert not blind or replicas >= before
        self.pods.sort(key=len)  # the worst case: the busiest pods are removed
        for end in (end for pod in self.pods[replicas:] for end in pod):
            if self.loop.policy.jobs.finish_on_sigterm and end <= now + self.loop.target.grace_seconds:
                self.leaving.append(end)
            else:
                self.lost += 1
        self.pods = self.pods[:replicas] + [[] for _ in range(replicas - before)]


@given(
    bursts=st.lists(st.tuples(st.lists(st.floats(1, 400), max_size=30), st.integers(1, 60), st.booleans()), max_size=5),
    finishes=st.booleans(),
    grace=st.sampled_from([30.0, 400.0]),
)
@examples(25)
def test_no_job_is_lost_and_the_service_returns_to_zero(
    bursts: list[tuple[list[float], int, bool]], finishes: bool, grace: float
) -> None:
    broker = Broker(Loop(worker(JobPolicy(finishes, 400), 0), Target(0, 0, grace_seconds=grace)))
    for durations, decisions, blind in bursts:
        for number in range(decisions):
            broker.step([] if number else durations, blind)
    for _ in range(600):
        broker.step([])
        if not (broker.waiting or broker.pods):
            break
    assert (broker.lost, broker.waiting, broker.pods) == (0, [], [])


def idle(policy):
    loop = Loop(policy, Target(1, 1))
    assert run(loop, seen(0)).settings.replicas == 0
    return loop


@pytest.mark.parametrize("health", [Health.EMPTY, Health.ERROR, Health.INVALID])
@pytest.mark.parametrize("running", [False, True])
def test_idle_service_starts_one_pod_while_its_queue_is_unknown(health, running):
    loop, unknown = idle(worker(minimum=0)), seen(0, health) if running else seen(health)
    woken = loop.tick(unknown)
    assert (woken.settings.replicas, woken.reason) == (1, Reason.HOLDING_UNKNOWN)
    assert state(woken, ConditionType.METRICS_AVAILABLE)[0] is False
    assert run(loop, unknown, 200).settings.replicas == 1
    assert run(loop, seen(0)).settings.replicas == 0


def test_idle_service_outwaits_one_failed_query_but_not_a_lasting_lower_bound():
    loop, partial = idle(worker(minimum=0)), seen(Signal(0.0, Health.PARTIAL))
    assert run(loop, partial, 9).settings.replicas == 0
    assert run(loop, partial, 12).settings.replicas == 1


def test_fallback_applies_from_zero():
    policy = worker(minimum=0)
    loop = idle(replace(policy, replicas=replace(policy.replicas, fallback=Fallback(failure_threshold=2, replicas=3))))
    assert [loop.tick(seen(Health.EMPTY)).settings.replicas for _ in range(2)] == [1, 3]


def test_unknown_queue_is_reported_although_the_pods_report_their_own_load():
    loop = Loop(worker(), Target(1, 1))
    decision = run(loop, seen(Health.EMPTY, in_flight=1, request_rate_60=1))
    assert state(decision, ConditionType.METRICS_AVAILABLE) == (False, Reason.SIGNALS_EMPTY)


@pytest.mark.parametrize(
    ("policy", "has_autoscaler", "replicas"), [(worker(), False, 5), (POLICY, True, 1), (POLICY, False, 0)]
)
def test_a_workload_adopted_at_zero_starts_unless_only_a_user_can_have_stopped_it(policy, has_autoscaler, replicas):
    loop = Loop(policy, Target(0, 0, adopted=True, conflict=has_autoscaler))
    if has_autoscaler:
        assert loop.tick(seen(20)).settings.replicas == 0
        loop.target = replace(loop.target, conflict=False)
    assert loop.tick(seen(20)).settings.replicas == replicas


@pytest.mark.parametrize(("counts_reserved", "replicas"), [(True, 1), (False, 10)])
def test_tasks_with_a_countdown_keep_one_pod_and_add_none(counts_reserved, replicas):
    loop = idle(worker(minimum=0, counts_reserved=counts_reserved))
    assert run(loop, seen(0, 40), 200).settings.replicas == replicas
