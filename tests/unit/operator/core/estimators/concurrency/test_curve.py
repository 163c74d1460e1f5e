"""The concurrency curve and the gathering of cohorts, on cohorts that are written by hand."""

import random
from dataclasses import replace
from math import exp, inf, log

import pytest

from agentscaler.core.estimators.concurrency.run_times import curve, proof, proof_evidence
from agentscaler.core.model.capacity import Capacity
from agentscaler.core.model.cohort import LEVELS, Cohort, Level
from agentscaler.core.model.state import ControllerState
from tests.support.core.worlds import POLICY, START, Loop, observe

HORIZON = 20.0


def cohort(rng, levels, pool=inf, seconds=5.0, runs=10):
    found, squares = [], 0.0
    for level in levels:
        durations = [seconds * max(level / pool, 1) * rng.lognormvariate(0, 0.5) for _ in range(runs)]
        speeds = [log(max(HORIZON / each, 1.0)) for each in durations]
        found.append(Level(level, runs, sum(speeds)))
        squares += sum(speed * speed for speed in speeds)
    return Cohort(0.0, 15.0, tuple(found), squares)


def learn(cohorts, ceiling=None):
    learned, ceilings = curve.from_results(1, ceiling), []
    for each in cohorts:
        learned = curve.update(learned, each)
        ceilings.append(ceiling := curve.ceiling(learned, ceiling))
    return learned, ceilings


@pytest.mark.parametrize("pool", [1, 2, 4, 8])
def test_the_bend_of_the_curve_is_the_ceiling(pool):
    levels = [level for level in LEVELS if level <= 3 * pool]
    for rng in map(random.Random, range(10)):
        assert learn(cohort(rng, levels, pool) for _ in range(20))[1][-1] == pool


def test_runs_that_are_slow_whenever_pods_are_full_show_no_ceiling_if_the_provider_is_the_cause():
    for rng in map(random.Random, range(10)):
        moments = [((1, 2, 3, 4), 2.0), ((8, 10, 12, 16), 8.0)] * 15
        cohorts = [cohort(rng, levels, seconds=seconds) for levels, seconds in moments]
        assert set(learn(cohorts)[1]) == {None}


def prove(cohorts, **options):
    scores, recent, proven = (), (), 1.0
    for each in cohorts:
        scores = proof_evidence.update(scores, recent, each, 0.25, **options)
        recent = proof_evidence.recent_runs_after(recent, each)
        proven = proof.proven_concurrency(scores, proven)
    return proven


def test_a_provider_that_is_slow_at_times_only_delays_the_proof():
    for rng in map(random.Random, range(10)):
        moments = [*[((1, 2, 3, 4), 2.0)] * 10, *[((8, 10, 12, 16), 8.0)] * 30]
        assert prove(cohort(rng, levels, seconds=seconds) for levels, seconds in moments) >= 12


def test_runs_that_slow_down_together_prove_nothing_although_each_cohort_is_flat():
    moments = [((3, 4, 5), 3.0)] * 5 + [((8, 10, 12), 6.0), ((12, 16, 20), 9.0), ((20, 24, 32), 14.0)]
    for rng in map(random.Random, range(10)):
        assert prove(cohort(rng, levels, seconds=seconds) for levels, seconds in moments) <= 5


def test_quick_calls_that_a_full_pod_delays_do_not_pass_for_fast_long_runs():
    moments = [((3, 4, 5), 8.0)] * 5 + [((20, 24, 32), 2.0)] * 2
    for rng in map(random.Random, range(10)):
        cohorts = [cohort(rng, levels, seconds=seconds) for levels, seconds in moments]
        assert prove(cohorts, has_quick=True) <= 5 < prove(cohorts)


def test_delayed_quick_calls_prove_nothing_however_long_they_last():
    moments = [((3, 4, 5), 8.0)] * 5 + [((20, 24, 32), 2.0)] * 20
    for rng in map(random.Random, range(10)):
        assert prove((cohort(rng, levels, seconds=seconds) for levels, seconds in moments), has_quick=True) <= 5


def test_runs_that_are_as_fast_as_earlier_ones_prove_their_concurrency_without_contrast_in_a_cohort():
    for rng in map(random.Random, range(10)):
        assert prove(cohort(rng, (level,), runs=30) for level in (4, 4, 4, 16, 16, 16)) >= 10


@pytest.mark.parametrize(
    "duration",
    [lambda rng, _: 0.01 if rng.random() < 0.6 else rng.uniform(4, 12), lambda _, level: 5 + 0.005 * level],
    ids=["cache hits among slow runs", "a tiny but exact slowdown"],
)
def test_durations_that_mislead_latency_based_limiters_show_no_ceiling(duration):
    def uneven(rng):
        speeds = {level: [log(min(HORIZON / duration(rng, level), 1000)) for _ in range(20)] for level in LEVELS[:10]}
        levels = tuple(Level(level, len(each), sum(each)) for level, each in speeds.items())
        return Cohort(0.0, 15.0, levels, sum(speed**2 for each in speeds.values() for speed in each))

    for rng in map(random.Random, range(5)):
        assert set(learn(uneven(rng) for _ in range(30))[1]) == {None}


def test_a_pod_whose_runs_all_outlast_the_horizon_shows_a_ceiling_beside_emptier_ones():
    levels = (Level(4, 8, 8 * 0.6), Level(8, 8, 8 * 0.6), Level(16, 6, 0.0))
    assert learn([Cohort(0.0, 15.0, levels, 16 * 0.6**2)] * 5)[1][-1] == 8


def test_one_cohort_sets_no_ceiling():
    assert learn([cohort(random.Random(0), LEVELS[:8], pool=2, runs=10_000)])[1] == [None]


def test_runs_that_outlast_the_horizon_do_not_prove_their_concurrency():
    rng = random.Random(0)
    assert prove(cohort(rng, (32, 40, 48, 64), pool=4) for _ in range(20)) <= 4


def test_a_ceiling_without_evidence_stays_until_evidence_removes_it():
    rng = random.Random(0)
    assert set(learn((cohort(rng, (1, 2, 3)) for _ in range(20)), ceiling=7)[1]) == {7}
    assert learn((cohort(rng, (6, 8, 10, 12)) for _ in range(10)), ceiling=7)[1][-1] is None


def test_points_show_the_slowdown_of_each_level():
    rng = random.Random(0)
    learned, _ = learn(cohort(rng, (2, 4, 8), pool=4, seconds=rng.uniform(1, 3), runs=50) for _ in range(20))
    slowdowns = {point.concurrency: exp(point.log_slowdown) for point in learned.points}
    assert slowdowns == pytest.approx({2: 1, 4: 1, 8: 2}, rel=0.1)


def counting():
    return Loop(
        replace(POLICY, interval_seconds=15), state=ControllerState(capacity=Capacity(has_cohort_counters=True))
    )


def report(loop, start, end):
    runs = replace(cohort(random.Random(0), (1, 2)), start=START + start, end=START + end)
    return loop.tick(replace(observe(loop.now), cohort=runs, counts_cohorts=True)).state.capacity.curve


def test_a_run_is_counted_once_although_windows_repeat_or_overlap():
    loop = counting()
    learned = report(loop, 0, 15)
    assert report(loop, 0, 15) == report(loop, 5, 20) == learned
    assert [point.runs for point in report(loop, 15, 30).points] == pytest.approx([20, 20], rel=0.01)


def test_short_windows_are_joined_but_not_across_a_gap():
    loop = counting()
    assert not report(loop, 0, 5).points
    assert not report(loop, 100, 105).points
    assert not report(loop, 105, 110).points
    assert [point.runs for point in report(loop, 110, 115).points] == [30, 30]


@pytest.mark.parametrize(("seconds", "horizon"), [(0.2, 15), (5, 40), (19, None), (45, 135), (100, 260), (1e6, 3840)])
def test_the_horizon_covers_several_runs(seconds, horizon):
    observation = replace(observe(service_time=seconds), counts_cohorts=True)
    assert counting().tick(observation).horizon_seconds == horizon


def test_a_failed_query_changes_neither_the_curve_nor_the_horizon():
    loop = counting()
    report(loop, 0, 15)
    before = loop.state.capacity
    assert loop.ticks(5).state.capacity == before


@pytest.mark.parametrize(
    ("signals", "ceiling"),
    [({}, 2), ({"upstream_429_rate": 0.8}, None), ({"upstream_5xx_rate": 0.8}, None)],
    ids=["healthy provider", "rate limit", "outage"],
)
def test_slower_runs_in_fuller_pods_show_a_ceiling_only_while_the_provider_is_healthy(signals, ceiling):
    loop = counting()
    rng = random.Random(0)
    for _ in range(20):
        runs = replace(cohort(rng, (1, 2, 4, 6), pool=2), start=loop.now, end=loop.now + 15)
        loop.tick(replace(observe(loop.now, **signals), cohort=runs, counts_cohorts=True), seconds=15)
    assert loop.state.capacity.ceiling == ceiling
