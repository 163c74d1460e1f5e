"""Simulated pods count cohorts and prefer a concurrency as the agent contract says."""

from __future__ import annotations

from dataclasses import replace
from itertools import pairwise
from math import log
from typing import Any

import numpy as np
import pytest

from agentscaler.core.decide import decide
from agentscaler.core.model.cohort import LEVELS
from agentscaler.core.model.decision import Decision
from agentscaler.core.model.observation import Observation
from agentscaler_cli.simulate import operator_policy
from agentscaler_cli.simulate.engine import state as layout
from agentscaler_cli.simulate.engine.model import ServiceModel, Variant
from agentscaler_cli.simulate.engine.world import Orders, World
from agentscaler_cli.simulate.run import play, prepare
from agentscaler_cli.simulate.traces.recording import Trace
from tests.support.core.simulated import poisson_workload, workload, world

pytestmark = [pytest.mark.slow, pytest.mark.simulator]

PEERS = Variant(peers=True)


def counted(w: World, seconds: float) -> dict[int, list[float]]:
    """Return the runs, the sum of logarithms and the sum of squares of each level that has runs at this time."""
    w.advance(seconds)
    rows = w.view().cohort_counters().tolist()
    return {level: row for level, row in zip(LEVELS, rows, strict=False) if row[0]}


def runs(*speeds: float) -> Any:
    return pytest.approx([len(speeds), sum(map(log, speeds)), sum(log(speed) ** 2 for speed in speeds)])


def test_a_run_counts_one_horizon_after_its_admission() -> None:
    # The second run waits 10 s for the only worker, which does not count as duration.
    w = world(workload([1.0, 1.0], [10.0, 20.0]), 1, Variant(scrape_seconds=1.0).with_workers(1))
    assert counted(w, 60.5) == {}
    assert counted(w, 70.5) == {1: runs(6)}
    assert counted(w, 72.0) == {1: runs(6, 3)}


def test_the_level_is_the_smallest_that_holds_the_runs_of_the_pod() -> None:
    w = world(workload([1.0] * 11, 30.0), 1, Variant().with_workers(20))
    assert counted(w, 90.0) == {**{n: runs(2) for n in range(1, 7)}, 8: runs(2, 2), 10: runs(2, 2), 12: runs(2)}


def test_failed_abandoned_and_long_runs_have_the_speed_one() -> None:
    given = workload([1.0, 100.0, 200.0, 300.0], [5.0, 70.0, 500.0, 0.05], outages=[(0.0, 2.0, 1.0)])
    w = world(given, 1, Variant(model=ServiceModel(timeout_seconds=80)))
    assert counted(w, 400.0) == {1: runs(1, 1, 1, 1000)}
    assert list(w.state.fate) == [layout.FAILED, layout.DONE, layout.ABANDONED, layout.DONE]


def test_a_run_that_has_queued_for_long_is_not_counted() -> None:
    w = world(workload([1.0, 1.0, 1.0], 10.0), 1, Variant().with_workers(1))
    assert counted(w, 200.0) == {1: runs(6, 6)}


def test_a_removed_pod_takes_its_uncounted_runs_with_it() -> None:
    w = world(workload([1.0, 80.0, 200.0], [6.0, 5.0, 3.0]), 1)
    w.advance(100.0)
    w.order(Orders(0))
    w.order(Orders(1))
    assert counted(w, 300.0) == {1: runs(10, 20)}


def test_a_killed_pod_takes_its_uncounted_runs_with_it() -> None:
    w = world(workload([1.0, 20.0, 200.0], [6.0, 5.0, 3.0], peak=[210.0, 9000.0, 210.0]), 1)
    assert counted(w, 300.0) == {1: runs(20)}
    assert w.state.ints[layout.OOM_KILLS] == 1


def test_a_new_horizon_applies_to_the_runs_admitted_after_its_delivery() -> None:
    w = world(workload([1.0, 102.0, 104.0], [6.0, 1.0, 4.0]), 1)
    w.advance(100.0)
    w.order(Orders(1, horizon_seconds=20))
    assert counted(w, 150.0) == {1: runs(10, 5)}


def test_each_pod_is_scraped_at_its_own_offset() -> None:
    w = world(workload([10.0] * 10, 6.0), 10)
    assert 0 < counted(w, 75.0)[1][0] < 10
    assert counted(w, 90.0)[1][0] == 10


def most_met(variant: Variant, preferred_runs: int | None) -> int:
    """Return the highest concurrency that a run met in 8 pods, which together never have more than 24 runs."""
    w = world(workload(list(10 + np.arange(2000) / 2), 11.9), 8, variant)
    w.order(Orders(8, preferred_runs=preferred_runs))
    w.advance(1100.0)
    assert w.state.wait.max() == 0
    return int(w.state.met.max())


def test_a_pod_with_its_preferred_runs_hands_new_ones_to_a_peer() -> None:
    assert [most_met(PEERS, preferred) for preferred in (None, 5, 3)] == [8, 5, 3]
    assert most_met(Variant(), 3) == 3


def test_a_pod_exceeds_its_preferred_runs_if_no_peer_has_fewer() -> None:
    w = world(poisson_workload(500, rate=5.0, mean=4.0), 2, PEERS)
    w.order(Orders(2, preferred_runs=2))
    w.advance(500.0)
    assert w.state.met.max() == 8
    assert (w.state.fate == layout.DONE).all()


def test_a_pool_limits_the_agent_only_in_its_period() -> None:
    given = workload([0.0] * 3 + [100.0] * 3 + [195.0] * 3, 10.0)
    w = world(given, 1, Variant(model=ServiceModel(pool_size=1, pool_period_seconds=(50.0, 200.0))))
    w.advance(300.0)
    assert list(w.state.latency) == pytest.approx([10, 10, 10, 10, 20, 30, 10, 20, 20])


def observed(monkeypatch: pytest.MonkeyPatch, operator: operator_policy.Agentscaler) -> tuple[list[Observation], World]:
    """Run 200 runs of 2 s with a core that asks for a horizon of 16 s and 3 preferred runs, and keeps its pod."""
    seen = []

    def asking(policy: Any, target: Any, observation: Observation, *rest: Any) -> Decision:
        seen.append(observation)
        return replace(decide(policy, target, observation, *rest), horizon_seconds=16, preferred_runs=3)

    monkeypatch.setattr(operator_policy, "decide", asking)
    trace = Trace("steady", 30 + 3 * np.arange(200.0), 700.0, service_seconds=np.full(200, 2.0))
    return seen, play(prepare(trace, Variant(), 0, reference=False), operator)[0]


def test_the_operator_sees_each_run_in_one_cohort(monkeypatch: pytest.MonkeyPatch) -> None:
    seen, w = observed(monkeypatch, operator_policy.Agentscaler())
    cohorts = [each.cohort for each in seen if each.cohort is not None]
    assert all(before.end == after.start for before, after in pairwise(cohorts))
    levels = [level for cohort in cohorts for level in cohort.levels]
    sums = [sum(x.runs for x in levels), sum(x.log_speed for x in levels), sum(x.squares for x in cohorts)]
    assert sums == runs(*[8] * 200)
    assert {level.concurrency for level in levels} == {1}
    assert (seen[-1].counts_cohorts, w.state.ints[layout.PREFERRED_RUNS]) == (True, 3)


def test_an_agent_without_the_counters_has_no_cohorts(monkeypatch: pytest.MonkeyPatch) -> None:
    seen, _ = observed(monkeypatch, operator_policy.Agentscaler(counts_cohorts=False))
    assert {each.cohort for each in seen} == {None}
    assert seen[-1].counts_cohorts is False
