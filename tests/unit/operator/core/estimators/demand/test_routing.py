"""Headroom for the routing that exists, and clients that stay with some pods."""

from __future__ import annotations

import random
from dataclasses import replace
from typing import Any

import pytest

from agentscaler.api.conditions import ConditionType, Reason
from agentscaler.core.estimators.demand.routing import SEPARATE_QUEUES
from agentscaler.core.model.load import Routing
from agentscaler.core.model.observation import Health
from agentscaler.core.model.policy import ReplicaPolicy, WorkerPolicy
from tests.support.core.closed_loop import HOUR, Agent, Service, least_loaded
from tests.support.core.worlds import POLICY, TARGET, Loop, condition, without_stabilization

pytestmark = pytest.mark.slow

SPEC = {"tuning": {"replicas": {"max": 20}}}


@pytest.mark.full
def test_long_runs_get_more_headroom_behind_random_routing() -> None:
    agent = Agent(seconds=300, per_run=60, timeout=1e9, grace=7200)
    at_random, balanced = (
        Service(agent, SPEC, rate=lambda _: 50 / 300, pods=7, step=5, route=route).run(6 * HOUR)
        for route in (None, least_loaded)
    )
    assert at_random.figures(2 * HOUR).late_percent <= 1.5
    assert at_random.share(ConditionType.UNEVEN_LOAD) == 0
    assert balanced.figures(2 * HOUR).pods < 0.75 * at_random.figures(2 * HOUR).pods


def test_pinned_clients_are_reported_and_get_no_useless_pods() -> None:
    choose = random.Random(3).choice
    service = Service(Agent(per_run=30), SPEC, rate=lambda at: 4 if at < 600 else 12, route=lambda p: choose(p[:2]))
    uneven = condition(service.run(1500).last, ConditionType.UNEVEN_LOAD)
    assert (uneven.status, uneven.reason) == (True, Reason.PINNED_CLIENTS)
    assert service.share(ConditionType.UNEVEN_LOAD, 1100) == 1
    assert service.figures(1100).max_pods <= 4

    service.route = choose
    assert condition(service.run(300).last, ConditionType.UNEVEN_LOAD).status is False
    assert service.figures(1700).failed_percent == 0


def test_the_queue_that_a_scale_out_leaves_behind_is_not_uneven_load() -> None:
    service = Service(Agent(per_run=30), SPEC, rate=lambda at: 3 if at < 600 else 15).run(1500)
    assert service.share(ConditionType.UNEVEN_LOAD) == 0


@pytest.mark.parametrize(("breaker_state", "separate"), [(0.0, True), (2.0, False)])
def test_pods_idle_behind_an_open_breaker_are_no_evidence_of_routing(breaker_state: float, separate: bool) -> None:
    loop = Loop(replace(POLICY, replicas=ReplicaPolicy(min=4, max=4), workers=WorkerPolicy(min=4, max=4)))
    for queued in range(12):
        loop.tick(in_flight=6.0, in_flight_max=4.0, queue_depth=queued, breaker_state=breaker_state)
    assert (loop.state.routing.stranded_share >= SEPARATE_QUEUES) is separate


@pytest.mark.parametrize(("spare", "uneven"), [(0.0, True), (4.0, False)])
def test_the_spare_workers_of_fair_queues_are_no_evidence_of_routing(spare: float, uneven: bool) -> None:
    loop = Loop(replace(POLICY, replicas=ReplicaPolicy(min=4, max=4), workers=WorkerPolicy(min=4, max=4)))
    for queued in range(20, 60):
        loop.tick(in_flight=12.0, in_flight_max=3.0, queue_depth=queued, spare_workers=spare)
    assert (loop.state.routing.stranded_share >= SEPARATE_QUEUES, loop.state.routing.uneven) == (uneven, uneven)


SHARING: dict[str, Any] = {"peer_links": 12.0, "shared_run_rate": 0.5, "sessions": 0.0}
"""Four gates that all reach each other."""


def four_pods(stranded: float = 0.0) -> Loop:
    policy = replace(POLICY, replicas=ReplicaPolicy(min=4, max=4), workers=WorkerPolicy(min=4, max=4))
    loop = Loop(policy, replace(TARGET, replicas=4, ready_replicas=4))
    loop.ticks(2)
    loop.state = replace(loop.state, routing=Routing(stranded))
    return loop


def is_separate(loop: Loop) -> bool:
    return loop.state.routing.stranded_share >= SEPARATE_QUEUES


def test_failing_sharing_adds_headroom_before_any_run_waits() -> None:
    def replicas(links: float) -> int:
        policy = replace(
            without_stabilization(), replicas=ReplicaPolicy(min=4, max=20), workers=WorkerPolicy(min=4, max=4)
        )
        loop = Loop(policy, replace(TARGET, replicas=4, ready_replicas=4))
        load = {"in_flight": 9.0, "in_flight_max": 3.0, "service_time": 60.0, "request_rate_60": 0.15}
        loop.ticks(5, **load, **SHARING)
        return loop.ticks(4, **load, **SHARING | {"peer_links": links}).settings.replicas

    assert replicas(links=12.0) == 4
    assert replicas(links=0.0) > 4


def test_a_brief_gap_in_the_links_changes_nothing() -> None:
    loop = four_pods()
    loop.ticks(2, **SHARING | {"peer_links": 0.0})
    assert not is_separate(loop)


def test_gates_of_starting_pods_are_not_missing_links() -> None:
    loop = four_pods()
    loop.ticks(20, **SHARING, pods_reporting=8.0)
    assert not is_separate(loop)


@pytest.mark.parametrize(
    ("changes", "separate"),
    [
        ({}, False),
        ({"shared_run_rate": 0.0}, True),
        ({"sessions": 3.0}, True),
        ({"peer_links": 6.0}, True),
        ({"peer_links": Health.ERROR}, True),
    ],
)
def test_headroom_for_separate_queues_is_released_only_while_sharing_works(
    changes: dict[str, float | Health], separate: bool
) -> None:
    loop = four_pods(stranded=0.6)
    loop.ticks(40, **SHARING | changes)
    assert is_separate(loop) is separate


def test_runs_that_wait_despite_sharing_count_as_separate_queues() -> None:
    loop = four_pods()
    for queued in range(6):
        loop.tick(in_flight=6.0, in_flight_max=4.0, queue_depth=queued, **SHARING)
    assert is_separate(loop)
