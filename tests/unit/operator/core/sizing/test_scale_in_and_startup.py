"""Startup time, Pending pods and long sessions, in the closed loop and in single decisions."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from agentscaler.api.conditions import ConditionType, Reason
from agentscaler.core.estimators.removal.drain import idle_pods
from agentscaler.core.learn import build_context
from agentscaler.core.model.decision import Decision
from agentscaler.core.model.target import Pod
from tests.support.core.closed_loop import HOUR, Agent, Service, least_loaded
from tests.support.core.worlds import FLOOD, POLICY, START, TARGET, Loop, condition, observe, without_stabilization
from tests.support.effort import seed_cases

pytestmark = pytest.mark.slow

UP_TO_20 = {"tuning": {"replicas": {"max": 20}}}


def seconds_until_at_most(service: Service, replicas: int) -> float:
    since = service.now
    while service.last.settings.replicas > replicas:
        assert service.run(15).now - since < HOUR
    return service.now - since


def after_a_burst(*, failed_probes: bool) -> Service:
    service = Service(Agent(per_run=30), UP_TO_20, rate=lambda at: 15 if 120 <= at < 840 else 2, step=1).run(640)
    for pod in service.pods[-2:]:
        assert pod.created > 0
        if failed_probes:
            pod.ready, pod.was_ready = service.now + 20, True
        service.run(100)
    return service


def test_failed_readiness_probes_do_not_count_as_startup_time() -> None:
    flapping, steady = after_a_burst(failed_probes=True), after_a_burst(failed_probes=False)
    assert flapping.state.startup.seconds == pytest.approx(30)
    assert seconds_until_at_most(flapping, 2) <= seconds_until_at_most(steady, 2) + 60


def test_probe_failure_between_two_decisions_does_not_count_as_startup_time() -> None:
    loop = Loop()
    pending = Pod("b", START)
    for ready_at in (START + 30, START + 400):
        loop.now = ready_at
        loop.target = replace(TARGET, ready_replicas=1, pods=(Pod("a", START, ready_at), pending))
        assert loop.tick().state.startup.seconds == 30


@pytest.mark.parametrize(
    ("batch", "learned"),
    [((30, 30, 400), 30), ((30, 400, 400), 307.5), ((400,), 215)],
    ids=["one pod", "most pods", "the only pod"],
)
def test_a_long_wait_counts_as_startup_time_only_if_most_of_the_batch_waited(
    batch: tuple[int, ...], learned: float
) -> None:
    loop = Loop()
    for seconds in (0, 30, 400):
        loop.now = START + seconds
        ready = [START + took + number / 1000 if took <= seconds else None for number, took in enumerate(batch)]
        loop.target = replace(TARGET, pods=tuple(Pod(str(number), START, at) for number, at in enumerate(ready)))
        loop.tick()
    assert loop.state.startup.seconds == pytest.approx(learned, abs=0.1)


def test_slow_startup_is_learned_over_many_decisions() -> None:
    service = Service(Agent(per_run=30), UP_TO_20, rate=lambda _: 10, pods=1, step=1)
    service.start_up = 100
    assert 65 <= service.run(240).state.startup.seconds <= 100


def test_pending_pods_are_removed_regardless_of_the_grace_period() -> None:
    def seconds_until_none_is_pending(grace: float) -> float:
        # The minimum gives both services the same pods before the burst.
        spec = {"tuning": {"replicas": {"min": 3, "max": 20}, "workers": {"max": 8}}}
        agent = Agent(seconds=120, grace=grace, timeout=300)
        service = Service(agent, spec, rate=lambda at: 7 if 300 <= at < 360 else 0.1, pods=3, step=3, node_capacity=4)
        service.route = least_loaded  # random routing would need the Pending pods as headroom
        assert service.run(420).last.settings.replicas >= 8
        seconds = seconds_until_at_most(service, 4)
        assert not [run for run in service.run(60).ended if run.outcome == "cut"]
        return seconds

    assert seconds_until_none_is_pending(30) <= seconds_until_none_is_pending(HOUR)


@pytest.mark.parametrize(("was_ready", "idle"), [(False, 3), (True, 2)])
def test_only_pods_that_were_never_ready_count_as_idle(was_ready: bool, idle: int) -> None:
    """Of five replicas two are busy, one is not ready, one is Pending and one could not be created."""
    pods = (Pod("a", 0, 30), Pod("b", 0, 30), Pod("c", 0, was_ready=was_ready), Pod("d", 0, problem="Unschedulable"))
    loop = Loop(target=replace(TARGET, replicas=5, pods=pods))
    assert idle_pods(build_context(POLICY, loop.target, observe(in_flight=8.0), loop.state, START)) == idle


def with_two_of_six_stuck(problem: str, seconds: float) -> Decision:
    created = START - seconds
    ready = [Pod(f"ready-{number}", created, created + 30) for number in range(4)]
    stuck = [Pod(f"stuck-{number}", created, problem=f"{problem}: why", problem_kind=problem) for number in range(2)]
    loop = Loop(target=replace(TARGET, replicas=6, ready_replicas=4, pods=(*ready, *stuck)))
    return loop.tick(**FLOOD | {"queue_depth": 2000.0})


def test_minority_of_unschedulable_pods_is_reported_and_blocks_scale_out() -> None:
    decision = with_two_of_six_stuck("Unschedulable", 310)
    stalled = condition(decision, ConditionType.STALLED)
    assert (stalled.status, stalled.reason) == (True, Reason.PODS_NOT_COMING)
    assert "Unschedulable" in stalled.message
    assert decision.settings.replicas == 6


@pytest.mark.parametrize(("problem", "seconds"), [("Unschedulable", 60), ("CrashLoopBackOff", 300)])
def test_minority_of_new_or_broken_pods_does_not_block_scale_out(problem: str, seconds: float) -> None:
    assert with_two_of_six_stuck(problem, seconds).settings.replicas > 6


def test_open_sessions_keep_their_pods_when_only_short_ones_have_ended() -> None:
    """25 sessions are open. The only two that ended in the last ten minutes took a minute each."""
    loop = Loop(without_stabilization(), replace(TARGET, replicas=3, ready_replicas=3, grace_seconds=600.0))
    loop.policy = replace(loop.policy, workers=replace(POLICY.workers, min=32, initial=32))
    rates: dict[str, Any] = {f"request_rate_{window}": 2 / 600 for window in (60, 300, 600)}
    seen = observe(in_flight=25.0, service_time=60.0, worker_limit=32.0, pods_reporting=3.0, **rates)
    for _ in range(30):
        decision = loop.tick(replace(seen, service_buckets=((30.0, 0.0), (120.0, 1.0), (600.0, 1.0))))
    assert (decision.needed, decision.settings.replicas, decision.binding_constraints[0].limit) == (
        1,
        3,
        "running-runs",
    )
    assert "might interrupt runs, because too few have ended" in decision.binding_constraints[0].message


def test_interrupted_runs_are_counted_if_measured_durations_exceed_the_grace_period() -> None:
    loop = Loop(without_stabilization(), replace(TARGET, replicas=3, ready_replicas=3, grace_seconds=30.0))
    loop.policy = replace(loop.policy, workers=replace(POLICY.workers, min=32, initial=32))
    rates: dict[str, Any] = {f"request_rate_{window}": 24 / 60 for window in (60, 300, 600)}
    for _ in range(30):
        decision = loop.tick(observe(in_flight=24.0, service_time=60.0, worker_limit=32.0, pods_reporting=3.0, **rates))
    # The least busy pod has 8 - sqrt(8) runs, and exp(-30 / 60) of them outlast the grace period.
    assert "would interrupt 3.1 runs on average" in decision.binding_constraints[0].message


@pytest.mark.parametrize("seed", seed_cases(3))
@pytest.mark.full
def test_long_sessions_are_not_cut_when_the_load_falls(seed: int) -> None:
    agent = Agent(seconds=1800, sigma=1, per_run=0.5, timeout=1e9, grace=600)
    spec = {"tuning": {"replicas": {"max": 20}, "intervalSeconds": 60}}
    service = Service(agent, spec, rate=lambda at: (300 if at < 2 * HOUR else 15) / 1800, pods=6, step=15, seed=seed)
    service.run(14 * HOUR)
    assert sum(run.outcome == "cut" for run in service.ended) <= 2
    assert service.last.settings.replicas < service.figures().max_pods
