"""The arrivals, and the load that follows from them."""

from __future__ import annotations

from dataclasses import replace

import pytest

from agentscaler.core.estimators.demand.arrivals import is_decision_urgent
from agentscaler.core.model.policy import Objectives, QuantileObjective, ReplicaPolicy, WorkerPolicy
from agentscaler.core.model.state import Startup
from tests.support.core.worlds import HAS_SHOWN_RUNS, POLICY, TARGET, Loop

USUAL = {
    "in_flight": 20.0,
    "request_rate_60": 2.0,
    "request_rate_300": 2.0,
    "service_time": 10.0,
    "worker_limit": 10.0,
}
COUNTED = USUAL | {"arrival_rate": 2.0, "arrival_rate_60": 2.0}


def settled(values: dict[str, float], pods: int = 6) -> Loop:
    """Return a service with runs of 10 s, whose pods have 10 workers and start in 20 s."""
    policy = replace(
        POLICY,
        objectives=Objectives(queue_wait=QuantileObjective(0.99, 5.0)),
        replicas=ReplicaPolicy(min=pods, max=100),
        workers=WorkerPolicy(min=10, max=10, initial=10),
    )
    state = replace(HAS_SHOWN_RUNS, startup=Startup(seconds=20.0))
    loop = Loop(policy, replace(TARGET, replicas=pods, ready_replicas=pods, grace_seconds=600), state)
    loop.ticks(20, **values)
    return loop


def test_pods_that_are_starting_are_not_requested_again() -> None:
    loop, burst = settled(COUNTED), COUNTED | {"arrival_rate": 10.0, "in_flight": 60.0}
    requested = loop.tick(**burst, queue_depth=40.0).settings.replicas
    for queued in (60.0, 80.0, 100.0, 120.0):
        loop.target = replace(loop.target, ready_replicas=6)
        assert loop.tick(**burst, queue_depth=queued, pods_reporting=requested).settings.replicas == requested
    assert loop.tick(**burst | {"in_flight": 10.0 * requested}, queue_depth=120.0).settings.replicas > requested


def test_a_queue_that_grows_gets_more_pods_without_counted_arrivals_too() -> None:
    full = USUAL | {"in_flight": 60.0, "request_rate_60": 6.0, "request_rate_300": 6.0}
    standing = settled(full | {"queue_depth": 90.0}).tick(**full, queue_depth=90.0)
    growing = settled(full).tick(**full, queue_depth=90.0, seconds=15)
    assert standing.work.forecast_load == pytest.approx(60 + 90 / 2)
    assert growing.work.forecast_load == pytest.approx(120 + (90 + 6 * 20) / 2)


@pytest.mark.parametrize(("values", "is_jump"), [(COUNTED, False), (USUAL, True)], ids=["counted", "estimated"])
def test_only_counted_arrivals_tell_runs_that_hang_from_a_burst(values: dict[str, float], is_jump: bool) -> None:
    assert settled(values).tick(**values | {"in_flight": 50.0}, seconds=15).work.jumped is is_jump


def test_the_window_keeps_no_pods_for_a_prediction() -> None:
    loop = settled(COUNTED, pods=4)
    assert loop.tick(**COUNTED | {"arrival_rate": 8.0, "in_flight": 25.0}).settings.replicas >= 8
    assert loop.ticks(12, **COUNTED).settings.replicas == 4


def test_the_pods_for_a_queue_follow_runs_that_have_just_become_slow() -> None:
    """The mean of ten minutes still says 0.5 s, but 60 runs in flight complete only 6 per second."""
    slow = COUNTED | {"service_time": 0.5, "in_flight": 60.0, "request_rate_60": 6.0, "queue_depth": 100.0}
    assert settled(slow).tick(**slow).work.forecast_load == pytest.approx(60 + 100 * 10 / 20)


@pytest.mark.parametrize(("completions", "forecast"), [(0.0, 60 + 60 + 2 * 20), (1.0, 60 + 60), (2.0, 60 + 60 / 2)])
def test_each_queued_run_gets_a_worker_only_if_no_run_ends(completions: float, forecast: float) -> None:
    usual = COUNTED | {"request_rate_600": 2.0}
    slow = usual | {"in_flight": 60.0, "queue_depth": 60.0, "request_rate_60": completions}
    loop = settled(usual)
    loop.tick(**slow)
    assert loop.tick(**slow).work.forecast_load == pytest.approx(forecast)


def test_short_runs_that_a_full_queue_rejects_get_their_workers() -> None:
    rates = dict.fromkeys(("arrival_rate", "arrival_rate_60", "request_rate_60", "rejected_rate"), 60.0)
    full = COUNTED | rates | {"service_time": 1.0, "in_flight": 60.0, "queue_depth": 600.0}
    assert settled(full).tick(**full).work.forecast_load >= 120


def test_a_decision_is_urgent_from_a_rise_in_arrivals_until_the_minute_has_caught_up() -> None:
    loop = settled(COUNTED)
    assert [is_decision_urgent(loop.policy, loop.state, rate) for rate in (2.0, 3.0, 4.0)] == [False, False, True]
    assert not is_decision_urgent(replace(loop.policy, decides_early=False), loop.state, 40.0)
    loop.tick(**COUNTED | {"arrival_rate": 8.0})
    assert is_decision_urgent(loop.policy, loop.state, 2.0)
    loop.ticks(2, **COUNTED | {"arrival_rate": 8.0, "arrival_rate_60": 8.0})
    assert not is_decision_urgent(loop.policy, loop.state, 8.0)
