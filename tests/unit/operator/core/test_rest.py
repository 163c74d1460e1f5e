"""A rest saves decisions and changes none. Each test runs the same service with and without rests."""

from __future__ import annotations

import dataclasses
import random
from datetime import UTC, datetime
from math import inf

import pytest

from agentscaler.api.conditions import ConditionType
from agentscaler.core.model.observation import Health, Signal, SignalName
from agentscaler.core.model.policy import QueuePolicy, ReplicaPolicy, Schedule
from agentscaler.signals.evaluation.silence import as_idle
from tests.support.core.closed_loop import Agent, Service
from tests.support.core.resting import RestingDecider
from tests.support.core.ungated import Ungated
from tests.support.core.worlds import FLOOD, MEBIBYTE, POLICY, START, TARGET, Loop, blind
from tests.support.effort import seed_cases

IDLE = dict.fromkeys(("in_flight", "in_flight_max", "request_rate_60", "request_rate_300", "upstream_call_rate"), 0.0)
EVERY_15_SECONDS = dataclasses.replace(POLICY, interval_seconds=15, window_seconds=120)
ONE_POD = dataclasses.replace(TARGET, replicas=1, ready_replicas=1)


class WithoutSeries(Ungated):
    """Its exporter has no gauge, and no series of runs while the service is unused."""

    def _observe(self):
        seen = super()._observe()
        if seen.value(SignalName.REQUEST_RATE_600):
            return seen
        kept = ("memory", "targets")
        absent = Signal(None, Health.EMPTY)
        signals = {name: each if name.startswith(kept) else absent for name, each in seen.signals.items()}
        return as_idle(dataclasses.replace(seen, signals=signals))


SERVICES = {
    "gate": lambda agent, **more: Service(agent, step=1.0, memory_lag=15.0, **more),
    "shared queue": lambda agent, **more: Service(agent, {"gate": {"shareQueue": True}}, step=1.0, **more),
    "gauge": Ungated,
    "no gauge": lambda agent, **more: Ungated(agent, gauge=False, latency=4 * agent.seconds, **more),
    "no series": lambda agent, **more: WithoutSeries(agent, gauge=False, **more),
}


def service_with_burst(kind, seed):
    """Return a service that may have served runs long ago, and the time of its next burst."""
    chance = random.Random(seed)
    agent = Agent(
        seconds=chance.choice([2, 5, 50]),
        per_run=chance.choice([2, 20, 60]),
        pool=chance.choice([inf, 4]),
        cpu=chance.choice([0.01, 0.1]),
        cpu_limit=chance.choice([None, 0.5]),
    )
    used_until = 200 * (seed % 2)
    burst_at = chance.uniform(300, 1300) + 9 * used_until
    burst_rate = chance.uniform(3, 20) / agent.seconds

    def rate(now):
        return 1 / agent.seconds if now < used_until else burst_rate * (now > burst_at)

    return SERVICES[kind](agent, rate=rate, pods=1, seed=seed), burst_at


def leaves(value, path=""):
    """Yield the plain values in a controller state, with their paths."""
    if dataclasses.is_dataclass(value):
        for field in dataclasses.fields(value):
            yield from leaves(getattr(value, field.name), f"{path}.{field.name}")
    elif isinstance(value, tuple):
        for index, each in enumerate(value):
            yield from leaves(each, f"{path}[{index}]")
    elif not (path.startswith(".climb.marks") and path.endswith(".samples")):  # unused once a window is complete
        yield path, value


def effects(decision):
    conditions = [(each.type, each.status, each.reason) for each in decision.conditions]
    return decision.settings, decision.recommended, conditions


@pytest.mark.slow
@pytest.mark.parametrize("seed", seed_cases(8))
@pytest.mark.parametrize("kind", SERVICES)
def test_a_first_burst_gets_the_same_decisions_after_a_rest(kind, seed):
    plain, burst_at = service_with_burst(kind, seed)
    rested, _ = service_with_burst(kind, seed)
    decider = RestingDecider()
    rested.decide = decider.decide
    for service in (plain, rested):
        service.run(burst_at + 200)
    assert decider.repeats >= 5
    assert [effects(each) for _, each in rested.decisions] == [effects(each) for _, each in plain.decisions]
    # This fails for an estimator that counts a rest as one sample, even if no decision above depends on it.
    learned, expected = (dict(leaves(each.state)) for each in (rested, plain))
    assert learned == pytest.approx(expected, rel=1e-9, abs=1e-3)


def compared(script, policy=EVERY_15_SECONDS, target=ONE_POD):
    """Run a script with and without rests. Return the decisions, which must be the same, and the number of repeats."""
    decider = RestingDecider()
    plain, rested = Loop(policy, target), Loop(policy, target, decide=decider.decide)
    script(plain)
    script(rested)
    assert [effects(each) for each in rested.decisions] == [effects(each) for each in plain.decisions]
    return rested.decisions, decider.repeats


def idle(loop, decisions, **values):
    loop.ticks(decisions, seconds=15.0, **(IDLE | values))


def test_an_unused_service_is_decided_once_in_ten_minutes():
    decisions, repeats = compared(lambda loop: idle(loop, 240))
    assert len(decisions) - repeats <= 12


def test_noise_in_memory_and_cpu_does_not_end_a_rest():
    def script(loop):
        chance = random.Random(0)
        for _ in range(100):
            noise = {
                "memory_max_bytes": chance.uniform(200, 201) * MEBIBYTE,
                "cpu_cores": chance.uniform(0.0, 0.01),
                "gate_throttled_ratio": chance.uniform(0.0, 0.01),
            }
            idle(loop, 1, **noise)

    assert compared(script)[1] > 85


@pytest.mark.parametrize("idle_decisions", [20, 44, 45, 46])
def test_the_first_load_adds_pods_at_once(idle_decisions):
    def script(loop):
        idle(loop, idle_decisions)
        loop.tick(seconds=15.0, **FLOOD)

    decisions, repeats = compared(script)
    assert repeats
    assert decisions[-1].settings.replicas > 1


def test_a_breaker_is_reset_on_time():
    def script(loop):
        loop.ticks(4, seconds=15.0, upstream_5xx_rate=2.0, in_flight=1.0)
        idle(loop, 100)

    decisions, repeats = compared(script)
    assert repeats
    assert decisions[20].settings.breaker != decisions[-1].settings.breaker


def test_a_schedule_that_is_shorter_than_a_rest_applies():
    start = datetime.fromtimestamp(START, UTC)
    minute = 60 * start.hour + start.minute + 6
    schedule = Schedule(
        name="short", days=tuple(range(7)), start_minute=minute, end_minute=minute + 1, time_zone="UTC", min=3
    )
    policy = dataclasses.replace(EVERY_15_SECONDS, replicas=ReplicaPolicy(min=1, max=10, schedules=(schedule,)))
    decisions, repeats = compared(lambda loop: idle(loop, 30), policy)
    assert repeats
    assert max(each.settings.replicas for each in decisions) == 3


def test_a_job_in_an_external_queue_starts_a_pod_at_once():
    def script(loop):
        for demand in [0.0] * 30 + [3.0]:
            seen = blind()
            loop.tick(
                dataclasses.replace(
                    seen, signals={**seen.signals, SignalName.EXTERNAL_DEMAND: Signal(demand, Health.FRESH, loop.now)}
                ),
                seconds=15.0,
            )

    policy = dataclasses.replace(
        EVERY_15_SECONDS, replicas=ReplicaPolicy(min=0, max=10, external_target=1.0, queue=QueuePolicy())
    )
    decisions, repeats = compared(script, policy, dataclasses.replace(TARGET, replicas=0, ready_replicas=0))
    assert repeats
    assert [each.settings.replicas > 0 for each in decisions[-2:]] == [False, True]


def test_a_service_without_metrics_does_not_rest():
    def script(loop):
        for _ in range(30):
            loop.tick(blind(health=Health.ERROR), seconds=15.0)

    assert compared(script)[1] == 0


@pytest.mark.slow
def test_a_leak_in_an_unused_service_is_found():
    decider = RestingDecider()
    found_after = []
    for loop in (Loop(EVERY_15_SECONDS, ONE_POD), Loop(EVERY_15_SECONDS, ONE_POD, decide=decider.decide)):
        while not any(
            each.type is ConditionType.MEMORY_LEAK and each.status
            for last in loop.decisions[-1:]
            for each in last.conditions
        ):
            used = (300 + 0.4 * len(loop.decisions)) * MEBIBYTE
            assert used < 700 * MEBIBYTE
            idle(loop, 1, memory_max_bytes=used, memory_mean_bytes=used)
        found_after.append(len(loop.decisions))
    assert decider.repeats
    assert 0 <= found_after[1] - found_after[0] <= 1  # A leak that is found in a rest is reported by the next decision.
