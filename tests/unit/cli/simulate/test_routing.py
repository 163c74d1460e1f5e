"""Routing in the simulator, checked against queueing theory."""

from __future__ import annotations

from dataclasses import replace

import numpy as np
import pytest

from agentscaler_cli.simulate.engine import state as layout
from agentscaler_cli.simulate.engine.model import RESILIENCE4J, Routing, Variant
from agentscaler_cli.simulate.engine.world import Orders, World
from tests.support.core.simulated import poisson_workload, workload, world
from tests.support.effort import scaled

pytestmark = [pytest.mark.slow, pytest.mark.simulator]

PINNED = Variant(routing=Routing.PINNED).with_workers(2)


def started(w: World) -> list[int]:
    return [int(w.state.counters[p, layout.STARTED]) for p in w.state.live[: w.state.ints[layout.LIVE]]]


def mean_wait(routing: Routing) -> float:
    w = world(poisson_workload(100_000, rate=2.4, mean=1.0), 4, Variant(routing=routing).with_workers(1))
    w.advance(w.workload.duration_seconds + 100)
    return float(w.state.wait.mean())


@pytest.mark.full
def test_mean_wait_matches_queueing_theory() -> None:
    waits = {routing: mean_wait(routing) for routing in Routing}
    # Random routing splits the arrivals into four M/M/1 queues at 60 % load: the mean wait is 0.6 / (1 - 0.6).
    assert waits[Routing.RANDOM] == pytest.approx(1.5, rel=0.06)
    # One queue is M/M/4: Erlang C gives a probability of waiting of 0.2870, and the mean wait is that / (4 - 2.4).
    assert waits[Routing.SHARED] == pytest.approx(0.1794, rel=0.06)
    assert waits[Routing.SHARED] < waits[Routing.LEAST_LOADED] < waits[Routing.RANDOM] < waits[Routing.PINNED]


def test_random_routing_uses_only_ready_pods() -> None:
    w = world(poisson_workload(4000, rate=10.0, mean=0.1), 2, Variant(routing=Routing.RANDOM))
    w.order(Orders(4))
    w.advance(29.0)
    assert started(w)[2:] == [0, 0]
    before = np.array(started(w))
    w.advance(330.0)
    assert list(started(w) - before) == pytest.approx([750] * 4, rel=0.12)


@pytest.mark.parametrize(("routing", "rejects"), [(Routing.RANDOM, 0.5), (Routing.LEAST_LOADED, 0.0)])
def test_a_service_does_not_avoid_an_open_breaker(routing: Routing, rejects: float) -> None:
    w = world(workload(list(np.arange(1000.0)), 0.5), 2, Variant(routing=routing), breaker=RESILIENCE4J)
    w.state.pod_ints[0, layout.BREAKER], w.state.pods[0, layout.OPEN_UNTIL] = layout.OPEN, np.inf
    w.advance(1001.0)
    assert w.state.ints[layout.REFUSED_N] / 1000 == pytest.approx(rejects, abs=0.05)


def scaled_out(variant: Variant, seconds: float = 1800.0) -> World:
    """Overload one pod with 4 concurrent runs for 5 minutes, then run 4 pods for this time."""
    w = world(poisson_workload(9000, rate=4.0, mean=1.0), 1, variant)
    w.advance(300.0)
    w.order(Orders(4))
    w.advance(300.0 + seconds)
    return w


def test_pinned_clients_ignore_new_pods() -> None:
    assert started(scaled_out(PINNED, scaled(1800)))[1:] == [0, 0, 0]


def test_connection_close_spreads_pinned_clients() -> None:
    w = scaled_out(replace(PINNED, close_when_queued=True))
    assert started(w)[1:] == pytest.approx([1800] * 3, rel=0.25)
    assert not (w.state.fate[w.state.arrival > 600] == layout.TIMED_OUT).any()


def test_connections_stay_open_without_a_queue() -> None:
    roomy = replace(PINNED, close_when_queued=True).with_workers(24)
    assert started(scaled_out(roomy, scaled(1800)))[1:] == [0, 0, 0]


def test_pinned_clients_reconnect_when_their_pod_is_removed() -> None:
    w = world(poisson_workload(4000, rate=4.0, mean=0.1), 2, PINNED)
    w.advance(300.0)
    assert set(w.state.connections) == {0, 1}
    w.order(Orders(1))
    w.advance(1200.0)
    assert len(set(w.state.connections)) == 1
    assert (w.state.fate == layout.DONE).all()
