"""Leak detection and the replacement of leaking pods, in the closed loop."""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from itertools import groupby
from math import exp, inf
from typing import Any

import pytest

from agentscaler.api.conditions import ConditionType, Reason
from agentscaler.core.model.decision import Decision
from agentscaler.core.model.observation import Health, Observation, Signal, SignalName
from agentscaler.core.model.target import Target
from agentscaler.stored import stored_state
from tests.support.core import closed_loop
from tests.support.core.closed_loop import HOUR, MIB, Agent, Replica, Service
from tests.support.core.leaking import BASE_MIB, LIFETIME_SECONDS, LIMIT_MIB, REPLACING, aging, leak
from tests.support.effort import seed_cases

pytestmark = pytest.mark.slow

SEEDS = seed_cases(4)
Memory = Callable[[float], float]


def message(decision: Decision) -> str:
    return next((each.message for each in decision.conditions if each.type is ConditionType.MEMORY_LEAK), "")


def replaced(service: Service) -> list[str]:
    return [pod for _, decision in service.decisions for pod in decision.leaving_pods]


def until(service: Service, condition: Callable[[Decision], object]) -> Service:
    while not condition(service.run(service.policy.interval_seconds).last):
        assert service.now < HOUR
    return service


def begun(spec: dict[str, Any] = REPLACING) -> Service:
    """Return a service of two pods that has just requested a replacement."""
    return until(aging(leak, spec).run(60), lambda decision: decision.state.replacement)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize(("pods", "rate"), [(1, 0.2), (2, 2.0), (8, 2.0)])
@pytest.mark.full
def test_leaking_agent_runs_three_lifetimes_without_a_kill_or_a_failed_run(pods: int, rate: float, seed: int) -> None:
    service = aging(leak, seed=seed, pods=pods, rate=lambda _: rate)
    while service.now < 3 * LIFETIME_SECONDS:
        service.run(15)
        assert sum(pod.ready <= service.now and not pod.terminating for pod in service.pods) >= pods
    assert service.kills == []
    assert {run.outcome for run in service.ended} == {"ok"}
    assert len(set(replaced(service))) == len(replaced(service)) >= 3 * pods
    assert len(replaced(service)) <= 6 * service.figures().pods, "a pod lives for at least half of its lifetime"


def test_without_the_opt_in_the_condition_predicts_the_kill() -> None:
    service = aging(leak, {}).run(LIFETIME_SECONDS + 60)
    at, first = next((at, decision) for at, decision in service.decisions if message(decision))
    assert "within 30 minutes. Set spec.replaceLeakingPods" in message(first)
    assert 600 < service.kills[0] - at <= 1800
    assert replaced(service) == []
    texts = [
        text for text, _ in groupby(message(decision) for at, decision in service.decisions if at < service.kills[0])
    ]
    assert len(texts) <= 4, "each change of the message is a status write"


@pytest.mark.parametrize("seed", SEEDS)
def test_leak_beneath_garbage_collection_is_replaced(seed: int) -> None:
    period = random.Random(seed).uniform(20, 110)
    service = aging(lambda age: leak(age) + 120 * (age / period % 1), seed=seed, step=2.5).run(HOUR)
    assert service.kills == []


@pytest.mark.parametrize("seed", seed_cases(10))
@pytest.mark.full
def test_leak_is_found_although_a_busy_service_moves_runs_away_from_full_pods(seed: int) -> None:
    assert aging(leak, seed=seed, rate=lambda _: 8.0, step=2.5).run(1.1 * LIFETIME_SECONDS).kills == []


@pytest.mark.full
def test_slow_leak_is_found_and_replaced() -> None:
    service = aging(lambda age: leak(age / 6), rate=lambda _: 0.2, pods=1, step=5.0).run(4.5 * HOUR)
    assert (service.kills, len(replaced(service))) == ([], 1)


def warming(chance: random.Random) -> Memory:
    size, seconds = chance.uniform(300, 550), chance.uniform(120, 1200)
    return lambda age: BASE_MIB + size * (1 - exp(-age / seconds))


def filling(chance: random.Random) -> Memory:
    size, seconds = chance.uniform(200, 350), chance.uniform(300, 2400)
    return lambda age: BASE_MIB + size * min(age / seconds, 1)


def fixed_heap(chance: random.Random) -> Memory:
    size, seconds = chance.uniform(650, 850), chance.uniform(10, 240)
    return lambda age: BASE_MIB + (size - BASE_MIB) * min(age / seconds, 1)


def loaded_late(chance: random.Random) -> Memory:
    size, at = chance.uniform(400, 600), chance.uniform(600, 2400)
    return lambda age: BASE_MIB + size * (age > at)


def sawtooth(chance: random.Random) -> Memory:
    floor, top, period = chance.uniform(200, 650), chance.uniform(750, 880), chance.uniform(20, 540)
    return lambda age: floor + (top - floor) * (age / period % 1)


@pytest.mark.parametrize("seed", seed_cases(17))
@pytest.mark.parametrize("shape", [warming, filling, fixed_heap, loaded_late, sawtooth])
@pytest.mark.full
def test_growth_that_ends_is_not_a_leak(shape: Callable[[random.Random], Memory], seed: int) -> None:
    service = aging(shape(random.Random(seed)), seed=seed, step=2.5).run(2700)
    assert service.share(ConditionType.MEMORY_LEAK) == 0


@pytest.mark.parametrize(("floor", "period", "seed"), [(630, 49, 2), (302, 86, 8)])
def test_garbage_above_the_memory_objective_does_not_multiply_the_pods(floor: int, period: int, seed: int) -> None:
    service = aging(lambda age: floor + (874 - floor) * (age / period % 1), seed=seed, step=2.5).run(1800)
    assert service.figures(900).pods < 5, "two pods serve the load, and one worker each would need twenty"


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("is_returned", [True, False])
def test_rising_load_is_not_a_leak(is_returned: bool, seed: int) -> None:
    fixed = {"tuning": {"replicas": {"min": 1, "max": 1}, "workers": {"mode": "Off", "initial": 40}}}
    service = aging(lambda _: BASE_MIB, fixed, seed=seed, pods=1, rate=lambda at: 0.2 + at / 400)
    service.agent.memory = lambda pod: BASE_MIB + 20 * (len(pod.running) if is_returned else pod.peak_runs)
    service.run(2700)
    assert max(each.held_bytes for each in service.state.climb.marks) > 0.6 * LIMIT_MIB * MIB
    assert service.share(ConditionType.MEMORY_LEAK) == 0


@pytest.mark.full
def test_page_cache_that_stops_at_the_limit_withdraws_the_condition() -> None:
    service = aging(lambda age: min(leak(age), 900.0), {}).run(1.2 * HOUR)
    assert service.share(ConditionType.MEMORY_LEAK) > 0
    assert message(service.last) == ""


def test_new_image_withdraws_the_condition() -> None:
    service = until(aging(leak, {}).run(60), message)
    service.agent.image, service.agent.memory, fixed_at = "agent:2", None, service.now
    assert service.run(600).share(ConditionType.MEMORY_LEAK, since=fixed_at) == 0


@pytest.mark.parametrize(
    ("spec", "why"),
    [
        ({"statefulness": "inMemory"}, "keep state in memory"),
        ({"pausedScaleIn": True}, "paused"),
        ({"tuning": {"replicas": {"mode": "Recommend"}}}, "mode is Auto"),
        ({"tuning": {"replicas": {"min": 2, "max": 2}}}, "Raise spec.tuning.replicas.max"),
    ],
)
@pytest.mark.full
def test_condition_says_why_pods_are_not_replaced(spec: dict[str, Any], why: str) -> None:
    service = aging(leak, REPLACING | spec).run(0.85 * LIFETIME_SECONDS)
    assert why in message(service.last)
    assert not any(decision.state.replacement for _, decision in service.decisions)


def test_old_pod_stays_while_its_replacement_is_pending() -> None:
    service = aging(leak)
    service.node_capacity = 2
    until(service.run(60), lambda decision: decision.state.replacement).run(400)
    assert [pod.ready == inf for pod in service.pods if not pod.terminating] == [False, False, True]
    assert replaced(service) == []


@pytest.mark.parametrize("seed", SEEDS)
def test_old_pod_stays_if_the_load_has_come_to_need_its_replacement_too(seed: int) -> None:
    rate, spec = 1.0, REPLACING | {"tuning": {"workers": {"mode": "Off", "initial": 8}}}
    service = aging(leak, spec, seed=seed, rate=lambda _: rate)
    until(service.run(60), lambda decision: decision.state.replacement)
    rate = 1.9
    drained = until(service, lambda decision: decision.leaving_pod).last
    assert drained.settings.replicas >= (drained.needed or 0)


def test_next_replacement_waits_for_the_drain() -> None:
    service = aging(leak, pods=4, rate=lambda _: 0.2)
    service.agent.seconds, service.agent.timeout = 90.0, inf
    while service.now < LIFETIME_SECONDS:
        before, draining = len(replaced(service)), {pod.name for pod in service.pods if pod.terminating}
        service.run(1)
        assert len(replaced(service)) == before or not draining & set(replaced(service))
    assert len(replaced(service)) >= 2
    assert all(pod.created > 0 for pod in service.pods)  # a scale-in may have removed the other first pods
    assert service.kills == []


def test_pod_that_stays_terminating_delays_the_next_replacement_only(monkeypatch: pytest.MonkeyPatch) -> None:
    service = begun()
    service.agent.grace = 60
    monkeypatch.setattr(service, "_drain", lambda _: None)
    assert len(replaced(service.run(120))) == 1
    assert len(replaced(service.run(300))) == 2


@pytest.mark.parametrize("missing", [SignalName.IN_FLIGHT, None])
def test_no_pod_is_removed_on_unknown_data(missing: SignalName | None, monkeypatch: pytest.MonkeyPatch) -> None:
    service = begun()
    observe, pods = service._observe, service._pod_memory
    with monkeypatch.context() as patch:
        if missing is None:
            patch.setattr(service, "_pod_memory", lambda: tuple(replace(pod, held_bytes=None) for pod in pods() or ()))
        else:
            failed = {missing: Signal(None, Health.ERROR)}
            patch.setattr(service, "_observe", lambda: replace(observe(), signals={**observe().signals, **failed}))
        assert service.run(240).last.settings.replicas == 3
        assert replaced(service) == []
    assert len(replaced(service.run(30))) == 1


@pytest.mark.parametrize("is_recorded", [True, False])
@pytest.mark.parametrize("seconds", [0, 15, 30, 45, 60])
@pytest.mark.full
def test_restart_at_any_step_loses_no_capacity_and_leaves_no_extra_pod(seconds: int, is_recorded: bool) -> None:
    service = begun().run(seconds)
    stored = service.state if is_recorded else service.decisions[-2][1].state
    service.state = stored_state.decode(stored_state.encode(stored))
    restarted_at = service.now
    service.run(900)
    assert sorted(replaced(service)) == ["pod-0", "pod-1"]
    figures = service.figures(restarted_at)
    assert (figures.min_pods, figures.kills, figures.failed_percent, service.last.settings.replicas) == (2, 0, 0, 2)


def test_decisions_name_the_pod() -> None:
    service = begun()
    assert service.last.state.replacement is not None
    pod = service.last.state.replacement.pod
    assert service.last.reason is Reason.MEMORY_LEAK
    assert f"pod {pod} leaks memory, so its replacement starts" in service.last.summary
    assert service.last.basis.rule == "leak-replacement"
    assert until(service, lambda decision: decision.leaving_pod).last.summary.startswith("replicas 3 -> 2")
    assert (service.last.reason, service.last.leaving_pod) == (Reason.MEMORY_LEAK, pod)


def in_step(seed: int) -> Service:
    """Return 12 pods with long runs, which are all full after an hour."""
    spec = REPLACING | {"tuning": {"replicas": {"min": 12, "max": 30}}}
    service = aging(lambda age: 200 + 14 * age / 60, spec, seed=seed, pods=12, rate=lambda _: 0.15, step=5.0)
    service.agent.seconds, service.agent.timeout = 180.0, inf
    return service


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.full
def test_pods_that_fill_up_together_are_replaced_together(seed: int) -> None:
    service = in_step(seed).run(1.5 * HOUR)
    assert service.kills == []
    assert max(len(decision.leaving_pods) for _, decision in service.decisions) > 1


def test_as_many_pods_are_replaced_as_the_nodes_have_room_for() -> None:
    service = until(in_step(0).run(60), lambda decision: decision.state.leak)
    service.node_capacity = len(service.pods) + 1
    until(service, lambda decision: decision.state.replacement and decision.state.replacement.others)
    before = len(replaced(service))
    assert len(replaced(until(service, lambda decision: decision.leaving_pod))) == before + 1
    assert all(pod.ready < inf for pod in service.run(5).pods if not pod.terminating)


def test_condition_says_that_a_quota_refuses_the_replacement(monkeypatch: pytest.MonkeyPatch) -> None:
    service = begun()
    assert "The operator replaces pods" in message(service.last)
    monkeypatch.setattr(closed_loop, "Target", partial(Target, cannot_create_pods=True))
    assert "while new pods do not start" in message(service.run(20).last)


def test_condition_says_that_the_replacement_does_not_start() -> None:
    service = aging(leak, step=5.0)
    service.node_capacity = 2
    until(service.run(60), lambda decision: decision.state.replacement).run(330)
    assert "while new pods do not start" in message(service.last)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.full
def test_leak_whose_garbage_grows_with_it_is_judged_by_its_peaks(seed: int) -> None:
    service = aging(lambda age: 50 + (100 + age / 20) * (1 + age / 97 % 1), seed=seed, rate=lambda _: 0.5, step=5.0)
    assert service.run(2.3 * HOUR).kills == []


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.full
def test_memory_that_levels_off_is_learned_once(seed: int) -> None:
    service = aging(lambda age: min(300 + 13 * age / 60, 820), seed=seed, rate=lambda _: 0.5, step=5.0).run(1.3 * HOUR)
    assert (len(replaced(service)), message(service.last)) == (1, "")
    service.state = stored_state.decode(stored_state.encode(service.state))
    restarted_at = service.now
    for pod in service.pods:
        pod.created = restarted_at
    assert service.run(HOUR).share(ConditionType.MEMORY_LEAK, since=restarted_at) == 0


def test_slow_leak_keeps_a_pod_close_to_its_limit_only_once() -> None:
    service = aging(lambda age: 300 + 13 * age / 60, pods=1, rate=lambda _: 0.2, step=5.0)
    created = {}
    while service.now < 1.7 * HOUR:
        created |= {pod.name: max(pod.created, 0.0) for pod in service.run(60).pods}
    used = [(300 + 13 * (at - created[x.leaving_pod]) / 60) * MIB for at, x in service.decisions if x.leaving_pod]
    assert service.kills == []
    assert used[0] > 0.85 * LIMIT_MIB * MIB > 0.75 * LIMIT_MIB * MIB > used[1]


@pytest.mark.full
def test_heap_that_ends_too_close_to_the_limit_is_replaced_until_the_limit_is_raised_as_advised() -> None:
    service = aging(lambda age: min(300 + 13 * age / 60, 960), pods=1, rate=lambda _: 0.2, step=5.0)
    until(service.run(60), lambda decision: decision.leaving_pod)
    assert "raise the memory limit to 1.5 times that size" in message(service.last)
    service.agent.limit = 1.5 * 960
    assert (len(replaced(service.run(HOUR))), service.kills) == (1, [])


@pytest.mark.parametrize("pause_at", [2400, 2650])
@pytest.mark.full
def test_leak_that_pauses_while_a_pod_is_kept_is_not_taken_for_a_plateau(pause_at: int) -> None:
    def memory(age: float) -> float:
        return 300 + 13 * (age - min(max(age - pause_at, 0), HOUR)) / 60

    service = aging(memory, pods=1, rate=lambda _: 0.2, step=5.0).run(pause_at + HOUR)
    assert (replaced(service), message(service.last)) == ([], "")
    assert service.state.usage.plateau_bytes > 0
    service.run(1200)
    assert (service.kills, len(replaced(service)), service.state.usage.plateau_bytes) == ([], 1, 0)


@pytest.mark.parametrize("delay", ["no metrics", "no node", "load at the maximum"])
@pytest.mark.full
def test_the_pod_that_is_kept_goes_in_time_although_no_replacement_could_start(
    delay: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    rate, spec = 0.2, REPLACING | {"tuning": {"replicas": {"min": 1, "max": 2}, "workers": {"max": 4}}}
    service = aging(lambda age: 300 + 13 * age / 60, spec, pods=1, rate=lambda _: rate, per_run=1.0, step=5.0)
    until(service.run(60), lambda decision: decision.state.leak and decision.state.leak.kept_pod).run(300)
    assert (len(service.pods), replaced(service)) == (2, [])
    if delay == "no metrics":
        monkeypatch.setattr(service, "_observe", lambda: Observation(service.epoch + service.now))
        pods = service._pod_memory
        monkeypatch.setattr(service, "_pod_memory", lambda: tuple(replace(x, held_bytes=None) for x in pods() or ()))
    elif delay == "no node":
        service.node_capacity = 1
    else:
        rate = 5.0
    service.run(HOUR - service.now)
    assert (service.kills, replaced(service)) == ([], ["pod-0"])


def test_the_pod_that_is_kept_outlasts_a_short_pause_at_its_deadline() -> None:
    service = aging(lambda age: 300 + 13 * age / 60, pods=1, rate=lambda _: 0.6, per_run=1.0, step=5.0)
    until(service.run(60), lambda decision: decision.state.leak and decision.state.leak.kept_pod).run(60)
    policy = service.policy
    service.policy = replace(policy, paused_scale_in=True, paused_scale_out=True)
    until(service, lambda decision: decision.state.leak.kept_until + 120 <= decision.state.decided_at)
    assert replaced(service) == []
    service.policy = policy
    assert (replaced(service.run(120)), service.kills) == (["pod-0"], [])


def test_the_pod_that_is_kept_does_not_take_the_replica_that_the_others_need() -> None:
    spec = REPLACING | {"tuning": {"replicas": {"min": 3, "max": 4}}}
    service = aging(lambda age: 300 + 13 * age / 60, spec, pods=3, rate=lambda _: 0.2, step=5.0).run(2400)
    assert sorted(replaced(service)) == ["pod-0", "pod-1", "pod-2"]


@pytest.mark.parametrize(("seed", "mode"), [(1, "Auto"), (2, "Auto"), (0, "Off")])
@pytest.mark.full
def test_a_burst_does_not_kill_the_pod_that_is_kept(seed: int, mode: str) -> None:
    def used(pod: Replica) -> float:
        return 400 + 4.5 * (service.now - max(pod.created, pod.killed or 0.0, 0.0)) / 60 + 20 * len(pod.running)

    def rate(now: float) -> float:
        return 1.5 if 95 * 60 < now < 100 * 60 else 0.1

    spec = {
        **REPLACING,
        "tuning": {"intervalSeconds": 30, "replicas": {"min": 2, "max": 10}, "workers": {"mode": mode}},
    }
    service = Service(Agent(memory=used, seconds=10.0), spec, rate=rate, seed=seed, step=5.0, memory_lag=15.0)
    assert (max(map(used, service.run(95 * 60).pods)) > 0.8 * LIMIT_MIB) == (mode == "Auto")
    figures = service.run(15 * 60).figures()
    assert (figures.kills, figures.failed_percent) == (0, 0.0)
    assert mode == "Off" or figures.min_workers >= 6, "three pods have the 16 workers that two had initially"


def beside_a_large_pod(large: float, memory: Memory, seed: int) -> Service:
    service = aging(memory, seed=seed, rate=lambda _: 0.2, per_run=4.0, step=5.0)
    usual = service.agent.memory
    assert usual is not None
    service.agent.memory = lambda pod: large if pod.name == "pod-0" else usual(pod)
    return service


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("large", [700, 850, 960])
@pytest.mark.full
def test_a_large_pod_does_not_hide_the_leak_of_another(large: float, seed: int) -> None:
    service = beside_a_large_pod(large, lambda age: 300 + 13 * age / 60, seed).run(2 * HOUR)
    assert service.kills == []
    assert len(replaced(service)) >= 2
    assert "pod-0" not in replaced(service)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.full
def test_a_pod_that_grows_to_the_size_of_an_older_one_does_not_leak(seed: int) -> None:
    service = beside_a_large_pod(850, lambda age: min(300 + 13 * age / 60, 850), seed).run(1.2 * HOUR)
    assert service.share(ConditionType.MEMORY_LEAK) == 0


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize(("per_run", "workers"), [(4, 8), (12, 5)])
@pytest.mark.full
def test_workers_return_after_the_kept_pod_has_gone_although_another_pod_stays_large(
    per_run: int, workers: int, seed: int
) -> None:
    """While the large pod has 5 runs of 12 MiB, it has room for (973 - 890) / 12 / 1.25 = 5.5 workers."""

    def served(spec: dict[str, Any]) -> Service:
        def used(pod: Replica) -> float:
            age = service.now - max(pod.created, pod.killed or 0.0, 0.0)
            return (830 if pod.name == "pod-0" else 300 + 13 * age / 60) + per_run * len(pod.running)

        def rate(now: float) -> float:
            return 6.0 if 3700 < now < 4100 else 0.3

        spec = {**spec, "tuning": {"replicas": {"min": 2, "max": 5}}}
        service = Service(Agent(memory=used, seconds=10.0), spec, rate=rate, seed=seed, step=5.0, memory_lag=15.0)
        return service.run(4500)

    replacing, plain = served(REPLACING), served({})
    assert replacing.kills == []
    assert replacing.figures(3900, 4100).min_workers >= workers
    assert replacing.figures().failed_percent <= plain.figures().failed_percent + 1
