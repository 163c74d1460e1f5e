"""The quick lane of a simulated gate."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import numpy as np
import pytest

from agentscaler_cli.simulate.engine import state as layout
from agentscaler_cli.simulate.engine.model import Routing, ServiceModel, Variant
from agentscaler_cli.simulate.engine.world import Orders, World
from tests.support.core.simulated import workload, world

pytestmark = [pytest.mark.slow, pytest.mark.simulator]

QUICK = 0.2
GATE = ServiceModel(workers=1, quick_seconds=QUICK, lane_places=4)
IN_POOL: dict[str, Any] = {"pool_size": 1, "quick_calls_use_pool": True}


def service(
    requests: list[tuple[float, float]], pods: int = 1, routing: Routing = Routing.RANDOM, **model: Any
) -> World:
    """Return a service that will receive requests, each given as its arrival and its duration."""
    variant = Variant(routing=routing, peers=True, model=replace(GATE, **model))
    return world(workload(*zip(*requests, strict=True), cores=0.0), pods, variant)


def finished(w: World) -> layout.State:
    w.advance(300.0)
    return w.state


def scraped_at_15(w: World) -> list[float | None]:
    w.advance(30.0)
    return [w.view().gauge(name) for name in ("in_flight", "queue_depth")]


@pytest.mark.parametrize("routing", list(Routing))
@pytest.mark.parametrize(("places", "wait"), [(4, 0), (0, 19)])
def test_a_quick_call_passes_the_runs_only_in_a_lane(routing: Routing, places: int, wait: float) -> None:
    s = finished(service([(1, 10), (1, 10), (2, QUICK)], routing=routing, lane_places=places))
    assert list(s.wait) == [0, 10, wait]


@pytest.mark.parametrize("routing", [Routing.RANDOM, Routing.SHARED])
def test_calls_wait_for_a_place_outside_the_queue_and_count_only_in_cohorts(routing: Routing) -> None:
    w = service([(10, 10)] * 2 + [(14.9, QUICK)] * 6, routing=routing, queue_size=1)
    assert scraped_at_15(w) == [1, 1]
    s = finished(w)
    assert list(s.wait[2:]) == pytest.approx([0] * 4 + [QUICK] * 2)
    assert list(s.counters[0, [layout.STARTED, layout.COMPLETED, layout.DURATION_SUM]]) == pytest.approx([2, 2, 30])
    assert s.queue_counters[layout.QUEUE_WAIT :].sum() == 2
    assert w.view().cohort_counters(quick=True)[:, layout.COHORT_RUNS].sum() == 6


def test_a_call_in_the_lane_uses_no_worker() -> None:
    assert list(finished(service([(1, 10), (2, QUICK), (2.1, 10)], workers=2)).wait) == [0, 0, 0]


def test_a_call_takes_a_free_worker_if_the_lane_is_full() -> None:
    s = finished(service([(1, 10)] + [(2, QUICK)] * 5, workers=2))
    assert (s.wait.max(), s.counters[0, layout.COMPLETED]) == (0, 2)


def test_without_long_runs_quick_calls_are_limited_and_counted() -> None:
    s = finished(service([(1, QUICK)] * 3, queue_size=1))
    assert list(s.fate) == [layout.DONE, layout.DONE, layout.REFUSED]
    assert (s.wait[1], s.counters[0, layout.COMPLETED]) == pytest.approx((QUICK, 2))


def test_a_quick_call_does_not_go_to_the_scout() -> None:
    w = service([(1, 50)] * 3 + [(10 + n, QUICK) for n in range(20)], 2, Routing.SHARED, workers=2)
    w.order(Orders(2, workers=8, preferred_runs=1, trial_runs=8))
    w.advance(9.0)
    shared = w.state.counters[:, layout.SHARED_RUNS].sum()
    assert finished(w).counters[:, layout.SHARED_RUNS].sum() == shared


@pytest.mark.parametrize(("arrival", "in_flight"), [(14.1, 1), (13.9, 2)])
def test_a_call_becomes_a_run_after_a_second(arrival: float, in_flight: int) -> None:
    w = service([(1, 20), (arrival, QUICK)], **IN_POOL)
    assert scraped_at_15(w) == [in_flight, 0]
    assert list(finished(w).counters[0, [layout.STARTED, layout.COMPLETED]]) == [2, 2]


@pytest.mark.parametrize(("gap", "passed"), [(0.0, 4), (1.1, 2)])
def test_overdue_calls_send_the_others_to_the_queue(gap: float, passed: int) -> None:
    w = service([(1, 20)] + [(2 + n * gap, QUICK) for n in range(10)], **IN_POOL)
    assert scraped_at_15(w) == [1 + passed, 10 - passed]


@pytest.mark.parametrize("quick_before", [0, 1])
def test_a_slow_kind_gets_one_place_if_it_has_been_quick(quick_before: int) -> None:
    history = [(0.5, QUICK)] * quick_before + [(1, 8), (2, QUICK)]
    w = service([*history, (10, 20)] + [(11, QUICK)] * 3, **IN_POOL)
    assert scraped_at_15(w) == [1 + quick_before, 3 - quick_before]


def test_a_call_that_gets_no_place_times_out() -> None:
    s = finished(service([(1, 10)] + [(2, QUICK)] * 3, lane_places=1, give_up_after_seconds=0.3))
    assert list(s.fate[1:]) == [layout.DONE, layout.DONE, layout.TIMED_OUT]


@pytest.mark.parametrize("routing", list(Routing))
@pytest.mark.parametrize("model", [{}, IN_POOL])
def test_every_request_ends_when_pods_leave(routing: Routing, model: dict[str, Any]) -> None:
    rng = np.random.default_rng(1)
    requests = list(zip(np.sort(rng.uniform(0, 3, 300)), rng.choice([QUICK, 3.0], 300, p=[0.9, 0.1]), strict=True))
    w = service(requests, 3, routing, grace_seconds=0.01, **model)
    w.advance(2.0)
    w.order(Orders(1))
    s = finished(w)
    assert (s.fate >= layout.DONE).all()
    assert s.ints[layout.QUEUED_N] == s.queue_length.sum() == s.pod_ints[:, layout.LANE_CALLS].sum() == 0
