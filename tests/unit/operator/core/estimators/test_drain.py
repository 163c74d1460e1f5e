"""Scale-in protects runs that outlast the grace period of their pod."""

from __future__ import annotations

from dataclasses import replace
from math import inf, log
from statistics import NormalDist
from typing import Any

import pytest

from agentscaler.api.conditions import Reason
from agentscaler.core.estimators.removal.drain import CUT_SHARE, cut_runs
from agentscaler.core.estimators.removal.outlasting import outlasting_share
from agentscaler.core.learn import build_context
from agentscaler.core.model.policy import ReplicaPolicy
from agentscaler.core.model.settings import SettingName
from agentscaler.core.model.target import Target
from tests.support.core.worlds import POLICY, TARGET, Loop, observe, without_stabilization

pytestmark = pytest.mark.slow

HOUR = 3600.0
EIGHT = replace(TARGET, replicas=8, ready_replicas=8)
WIDE = replace(without_stabilization(), replicas=replace(without_stabilization().replicas, max=20))


def work(runs: float, service_seconds: float) -> dict[str, Any]:
    rate = runs / service_seconds
    rates = dict.fromkeys((f"request_rate_{window}" for window in (60, 120, 300, 600)), rate)
    return {"in_flight": runs, "in_flight_max": 4.0, "service_time": service_seconds, **rates}


def settled(target: Target = EIGHT) -> Loop:
    """Return eight pods with an empty budget for interrupted runs."""
    return Loop(WIDE, target)


def seconds_until_smaller(loop: Loop, runs: float, service_seconds: float, pace: float = 30.0) -> float:
    size, since = loop.target.replicas, loop.now
    while loop.tick(**work(runs, service_seconds), seconds=pace).settings.replicas >= size:
        assert loop.now - since < 24 * HOUR, "never"
    return loop.now - since


def test_runs_within_the_grace_period_do_not_delay_scale_in() -> None:
    assert seconds_until_smaller(settled(), 12.0, 1.0, pace=5.0) <= WIDE.window_seconds + 10


def test_a_pod_that_passes_its_runs_to_a_peer_is_not_idle() -> None:
    long_runs = work(3.0, 1200.0)
    assert settled().ticks(60, **long_runs).settings.replicas == 3
    assert settled().ticks(60, **long_runs, shared_run_rate=long_runs["request_rate_300"]).settings.replicas == 6


def test_runs_that_outlive_the_grace_period_keep_their_pods() -> None:
    loop = settled()
    decision = loop.ticks(60, **work(12.0, 1200.0))
    assert decision.settings.replicas == 8
    assert Reason.DRAINING in {step.reason for step in decision.steps if step.setting is SettingName.REPLICAS}


@pytest.mark.full
def test_longer_grace_period_allows_earlier_scale_in() -> None:
    patient = replace(EIGHT, grace_seconds=1800.0)
    assert seconds_until_smaller(settled(patient), 12.0, 600.0) < seconds_until_smaller(settled(), 12.0, 600.0)


@pytest.mark.full
def test_scale_in_eventually_happens_within_the_budget() -> None:
    loop = settled()
    took = seconds_until_smaller(loop, 12.0, 1200.0)
    assert took < 24 * HOUR
    ended = took * 12.0 / 1200.0
    assert 8 - loop.target.replicas <= max(2 * CUT_SHARE * ended, 1)


@pytest.mark.full
def test_endless_runs_block_scale_in_for_at_most_a_day() -> None:
    hung = work(12.0, 1200.0) | dict.fromkeys((f"request_rate_{window}" for window in (60, 120, 300, 600)), 0.0)
    loop = settled()
    since = loop.now
    while loop.tick(**hung, seconds=30.0).settings.replicas >= 8:
        assert loop.now - since < 24 * HOUR


def test_one_long_run_keeps_only_one_pod() -> None:
    loop = settled()
    assert loop.ticks(60, **work(1.0, 1200.0)).settings.replicas == 1


def test_drain_budget_is_capped() -> None:
    loop = Loop(replace(POLICY, replicas=ReplicaPolicy(min=2, max=2)))
    for _ in range(200):
        loop.tick(seconds=60.0, **work(8.0, 20.0))
    saved = loop.state.cut_budget_runs
    for _ in range(600):
        loop.tick(seconds=60.0, **work(8.0, 20.0))
    assert loop.state.cut_budget_runs <= saved + 1e-6


def test_user_bounds_override_the_drain_budget() -> None:
    loop = settled()
    loop.ticks(20, **work(12.0, 1200.0))
    loop.policy = replace(WIDE, replicas=replace(WIDE.replicas, max=5))
    assert loop.tick(**work(12.0, 1200.0)).settings.replicas == 5


def test_duration_histogram_determines_interrupted_runs() -> None:
    """The mean is always a minute. Durations are equal, exponential (no histogram), or have a long tail."""
    alike = ((55.0, 0.0), (65.0, 1.0), (1000.0, 1.0))
    tail = ((1.0, 0.0), (10.0, 0.93), (600.0, 0.93), (1000.0, 1.0))

    def cut(buckets: tuple[tuple[float, float], ...]) -> float:
        loop = settled(replace(EIGHT, grace_seconds=65.0))
        seen = replace(observe(loop.now + 5, **work(24.0, 60.0)), service_buckets=buckets)
        return cut_runs(build_context(WIDE, loop.target, seen, loop.state, loop.now + 5))

    assert cut(alike) < 0.05 < cut(()) < cut(tail)


@pytest.mark.parametrize(
    "bounds", [(1, 2.5, 5, 10), (1, 2.5, 5, 10, inf), (1, 2.5, 5, 10, 15, 30, 60, 120, 300)], ids=str
)
def test_runs_above_the_last_bucket_are_protected(bounds: tuple[float, ...]) -> None:
    """Lognormal runs of 24 s spend 16 % of their time more than 30 s before their end."""
    logarithm = NormalDist(log(24) - 0.18, 0.6)
    buckets = tuple((bound, logarithm.cdf(log(bound))) for bound in bounds)
    loop = settled(replace(EIGHT, grace_seconds=30.0))
    seen = replace(observe(loop.now + 5, **work(36.0, 24.0)), service_buckets=buckets)
    share = outlasting_share(build_context(WIDE, loop.target, seen, loop.state, loop.now + 5))
    assert share == pytest.approx(0.16, abs=0.03)


def test_negligible_load_keeps_no_pod() -> None:
    loop = settled()
    loop.state = replace(loop.state, cut_budget_runs=1.0, has_seen_run=True)
    assert loop.ticks(60, **work(1e-310, 1200.0)).settings.replicas == WIDE.replicas.min
