"""The agents without a gate in the control benchmark: what they export, and how they are judged."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from agentscaler.core.model.observation import Health, Observation
from agentscaler.core.model.observation import SignalName as S
from agentscaler_cli.simulate.engine.targets import SCRAPE_TIMEOUT_SECONDS
from agentscaler_cli.simulate.run import play, prepare
from benchmarks.control import __main__ as control
from benchmarks.control.cells import PRODUCT
from benchmarks.control.objectives import report, rules
from benchmarks.control.objectives.ablations import RULES
from benchmarks.control.objectives.agents import FIRST_TOKEN_SECONDS, MAX_REPLICAS, PlainAgent, PlainKind, plain_agent
from benchmarks.control.objectives.arms import HPA, Comparison, Figures, Result, compare, fixed, measure, smallest_count
from benchmarks.control.objectives.clients import WINDOW_PASSES, ClientTimeline, Ended, clear_misses
from benchmarks.control.objectives.days import Incident, Varying
from benchmarks.control.objectives.scale_in import ScaleIn
from benchmarks.control.objectives.scalers import PlainOperator
from benchmarks.control.objectives.sections import OUTAGE, SCALE_IN, STEADY, VARYING, Outcome, Section
from benchmarks.control.objectives.series import increase
from benchmarks.control.objectives.targets import findings
from benchmarks.control.overrides import patches
from benchmarks.control.population import TUNING_SEEDS
from benchmarks.control.profiles import Profile, steady

pytestmark = [pytest.mark.slow, pytest.mark.simulator]


@pytest.fixture(autouse=True)
def _own_cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("benchmarks.control.cells._store", lambda: tmp_path)


def small(**model: Any) -> PlainAgent:
    """Return an agent with three concurrent runs of 12 s."""
    healthy = next(each for each in map(plain_agent, TUNING_SEEDS) if each.kind is PlainKind.HEALTHY)
    variant = replace(healthy.variant, first_replicas=1, model=replace(healthy.variant.model, **model))
    load = Profile(steady(0.25), 12, sigma=0.1)
    return replace(healthy, load=load, variant=variant, latency_seconds=20, buckets="fine")


def observed(agent: PlainAgent) -> Observation:
    operator = PlainOperator(agent, agent.policy)
    play(prepare(replace(agent.load, points=steady(1, 180)).trace(0), agent.variant, 0, reference=False), operator)
    return operator.observations[-1]


@pytest.mark.parametrize("has_gauge", [True, False])
def test_the_operator_sees_only_what_an_http_server_exports(has_gauge: bool) -> None:
    seen = observed(replace(small(), has_gauge=has_gauge))
    assert S.QUEUE_DEPTH not in seen.signals
    assert {seen.value(name) for name in (S.WORKER_LIMIT, S.UPSTREAM_CALL_RATE, S.QUEUE_WAIT)} == {None}
    assert seen.signal(S.IN_FLIGHT).derived is (seen.value(S.IN_FLIGHT_MAX) is None) is not has_gauge
    assert seen.value(S.SERVICE_TIME) == pytest.approx(12, rel=0.1)
    assert (seen.value(S.ERROR_RATIO), seen.signal(S.LATENCY).health) == (0, Health.FRESH)


@pytest.mark.parametrize(("buckets", "reason"), [("coarse", "HistogramCoarse"), ("short", "HistogramSaturated")])
def test_buckets_can_hide_the_latency(buckets: str, reason: str) -> None:
    seen = observed(replace(small(), buckets=buckets))
    assert seen.signal(S.LATENCY).health is Health.INVALID
    assert reason in dict(seen.problems)


@pytest.mark.full
@pytest.mark.parametrize(
    ("model", "missed"),
    [
        ({}, ()),
        ({"pool_size": 3, "timeout_seconds": 1000}, ("latency",)),
        ({"pool_size": 3, "pool_timeout_seconds": 2}, ("errors",)),
        ({"error_share": 0.1}, ("errors",)),
        ({"base_mb": 900}, ("memory",)),
    ],
)
def test_each_fault_misses_its_objective(model: dict[str, float], missed: tuple[str, ...]) -> None:
    agent = small(**model)
    assert fixed(agent, 1).missed(agent) == missed


@pytest.mark.full
def test_the_reference_is_the_smallest_count_that_meets_the_objectives() -> None:
    agent = small(pool_size=3, pool_timeout_seconds=2)
    count = int(compare(agent).arms[PRODUCT].reference_pods)
    assert (fixed(agent, count - 1).missed(agent), fixed(agent, count).missed(agent)) == (("errors",), ())


@pytest.mark.full
def test_errors_that_no_pod_cures_drive_the_hpa_to_its_maximum() -> None:
    found = compare(small(error_share=0.3))
    assert (found.incurable, found.missed(HPA)) == (("errors",), ())
    assert found.arms[HPA].pods_ratio == pytest.approx(MAX_REPLICAS)


def test_the_targets_separate_curable_from_incurable_agents() -> None:
    good, failing, hpa = Figures(0, 15, 0.5, 4, 0), Figures(0.05, 15, 0.5, 4, 0), Figures(0, 15, 0.5, 8, 0)
    found = [
        Comparison(small(), incurable, {PRODUCT: Result(ours, pods), HPA: Result(hpa, pods), "old": Result(failing, 4)})
        for incurable, ours, pods in (((), good, 4), ((), failing, 4), (("errors",), failing, 2))
    ]
    assert [(line.measured, line.met) for line in report.judge(found)] == [
        ("50.0 % (1 of 2)", False),
        ("1 against 0", True),
        ("1.00 x", True),
        ("0.50 x", True),
        ("2.00 x", False),
    ]
    assert "| all | 2 | 1 (errors 1) | 2.5 % | 1.00 |" in report.markdown(found)


def threaded(rate: float, *, scrapes_queue: bool, pods: int = 1) -> PlainAgent:
    """Return an agent with a gauge, two threads in each pod, and runs of 4 s. Its first scrape finds it idle."""
    agent = small(pool_size=2, hides_wait=True, timeout_seconds=60).starting_with(pods)
    variant = replace(agent.variant, warm_up_seconds=0)
    load = Profile(((0, 0), (15, 0), (16, rate), (420, rate)), 4, sigma=0.1)
    return replace(agent, load=load, variant=variant, has_gauge=True, scrapes_queue=scrapes_queue, latency_seconds=6)


def held(agent: PlainAgent) -> PlainOperator:
    """Return an operator that must keep the agent's first count."""
    pods = agent.variant.first_replicas
    return PlainOperator(agent, replace(agent.policy, replicas=replace(agent.policy.replicas, min=pods, max=pods)))


def observations(agent: PlainAgent) -> list[Observation]:
    operator = held(agent)
    measure(agent, operator, ClientTimeline())
    return operator.observations


def test_an_overloaded_pod_looks_healthy_if_its_scrapes_bypass_the_queue() -> None:
    seen = observations(threaded(1, scrapes_queue=False))[-1]
    assert (seen.value(S.ERROR_RATIO), seen.value(S.TARGETS_TIMED_OUT), seen.value(S.IN_FLIGHT)) == (0, 0, 2)
    assert seen.value(S.SERVICE_TIME) == pytest.approx(4, rel=0.05)
    assert seen.value(S.SCRAPE_WAIT) == pytest.approx(0, abs=0.02)
    assert seen.value(S.BUSIEST_POD_LOAD_60) == pytest.approx(2, rel=0.1)
    assert seen.value(S.BUSIEST_POD_LOAD_300) == pytest.approx(2, rel=0.03)


def test_overload_stops_scrapes_that_share_the_queue() -> None:
    seen = observations(threaded(1, scrapes_queue=True))[-1]
    assert [seen.value(name) for name in (S.TARGETS, S.TARGETS_UP, S.TARGETS_TIMED_OUT)] == [1, 0, 1]
    assert seen.value(S.SCRAPE_WAIT) == pytest.approx(SCRAPE_TIMEOUT_SECONDS, abs=0.1)
    assert (seen.value(S.IN_FLIGHT), seen.value(S.REQUEST_RATE_60)) == (None, None)
    assert seen.signal(S.MEMORY_MAX_BYTES).health is Health.FRESH
    assert "TargetsDown" in dict(seen.problems)


def test_signals_are_partial_while_some_scrapes_time_out() -> None:
    passes = observations(threaded(1.6, scrapes_queue=True, pods=3))
    seen = next(each for each in passes if each.value(S.TARGETS_TIMED_OUT) == 1)
    assert seen.value(S.TARGETS_UP) == 2
    assert {seen.signal(name).health for name in (S.IN_FLIGHT, S.BUSIEST_POD_LOAD_60)} == {Health.PARTIAL}
    assert seen.signal(S.SCRAPE_WAIT).health is Health.FRESH
    assert max(each.at_least(S.IN_FLIGHT_MAX) or 0 for each in passes) == 1  # The scrape has the other thread.


@pytest.mark.parametrize(
    ("samples", "expected"),
    [
        ({15: 100, 30: 115, 45: 130, 60: 145}, 60),
        ({0: 0, 15: 100, 30: 115, 45: 130, 60: 145}, 60),  # The window is open on the left.
        ({15: 100, 60: 145}, 60),
        ({15: 100, 30: 115}, 37.5),  # The series ends half an interval after its last sample.
        ({45: 100, 60: 115}, 22.5),
        ({45: 2, 60: 17}, 17),  # The counter began at zero.
        ({60: 100}, None),
    ],
)
def test_rates_are_extrapolated_as_in_prometheus(samples: dict[float, float], expected: float | None) -> None:
    found = increase(list(samples), [np.array([value]) for value in samples.values()], end=60, window_seconds=60)
    assert (found if found is None else found.item()) == pytest.approx(expected)


@pytest.mark.parametrize(
    ("failed", "slow", "runs", "is_clear"),
    [
        (3, 0, 100, True),
        (2, 0, 50, False),
        (3, 0, 200, False),
        (0, 6, 100, True),
        (0, 4, 100, False),
        (0, 2, 20, False),
    ],
)
def test_a_clear_miss_needs_a_margin_and_several_runs(failed: int, slow: int, runs: int, is_clear: bool) -> None:
    latencies = np.array([13.0] * slow + [12.0] * (runs - slow - failed))
    assert Ended(failed, latencies).clearly_miss(latency_seconds=10) is is_clear


@pytest.mark.parametrize(("rate", "is_missed"), [(0.05, False), (1, True)])
def test_the_time_of_a_clear_miss_is_compared_with_the_status(rate: float, is_missed: bool) -> None:
    agent = threaded(rate, scrapes_queue=False)
    operator, timeline = held(agent), ClientTimeline()
    figures = measure(agent, operator, timeline)
    misses = clear_misses(timeline, agent.latency_seconds)
    assert (any(misses[:WINDOW_PASSES]), misses[-1], figures.failed_ratios[-1] > 0.3) == (False, is_missed, is_missed)
    assert figures.clear_miss_seconds == 15 * sum(misses)
    reported_as_met = [status for status, miss in zip(operator.objectives_met, misses, strict=True) if miss and status]
    assert figures.unreported_seconds == 15 * len(reported_as_met)


GOOD = Figures(0, 15, 0.5, 4, 0, replicas=4)


def verdicts(section: Section, *outcomes: Outcome) -> list[tuple[str, bool]]:
    return [(line.measured, line.met) for part in findings({section.name: outcomes}) for line in part.lines]


@pytest.mark.parametrize(
    ("first_scale_in", "at_first_count", "is_harmed"), [(100, 0.0, True), (100, 0.03, False), (400, 0.0, False)]
)
def test_only_failures_that_a_scale_in_causes_are_harm(
    first_scale_in: float, at_first_count: float, is_harmed: bool
) -> None:
    ours = replace(GOOD, failed_ratios=[0, 0.05, 0], first_scale_in_seconds=first_scale_in)
    found = ScaleIn(small(), ours, replace(GOOD, failed_ratios=[0, at_first_count, 0]), smallest_count=2)
    assert verdicts(SCALE_IN, found)[0] == (f"{int(is_harmed)} of 1", not is_harmed)


def test_the_status_is_judged_only_where_a_signal_shows_the_miss() -> None:
    found = [
        Incident(agent, replace(GOOD, clear_miss_seconds=100, unreported_seconds=unreported), GOOD)
        for agent, unreported in (
            (small(), 2),
            (threaded(1, scrapes_queue=True), 6),
            (threaded(1, scrapes_queue=False), 100),
        )
    ]
    assert verdicts(OUTAGE, *found)[0] == ("4.0 %", True)
    assert "| hidden wait, scrapes bypass | 1 | 23.8 % | 23.8 % | 100.0 % |" in findings({OUTAGE.name: found})[0].text


def test_pods_are_compared_with_the_calm_hour_and_with_the_tuned_hpa() -> None:
    after = [Incident(small(), replace(GOOD, replicas=replicas), GOOD) for replicas in (4, 5, 6)]
    assert verdicts(OUTAGE, *after)[-1] == ("1 of 3", False)
    days = [Varying(small(), replace(GOOD, replicas=5), hpa) for hpa in (GOOD, None)]
    assert verdicts(VARYING, *days)[-1] == ("1.25 x; 1 of 1 meet their objectives", False)


def test_curable_agents_include_those_with_a_hidden_wait() -> None:
    found = [
        Comparison(agent, (), {PRODUCT: Result(GOOD, 4), HPA: Result(GOOD, 4)})
        for agent in (small(), threaded(1, scrapes_queue=True))
    ]
    assert verdicts(STEADY, *found)[0] == ("50.0 % (1 of 2)", False)


def test_the_hidden_agents_have_all_combinations_of_signals_equally_often() -> None:
    agents = STEADY.agents(block=0)
    assert [each.seed for each in agents if not each.hides_wait] == list(range(100))
    assert set(Counter((each.scrapes_queue, each.has_gauge) for each in agents if each.hides_wait).values()) == {15}


@pytest.mark.full
def test_an_agent_with_spare_pods_meets_its_objectives_at_its_first_count() -> None:
    for agent in SCALE_IN.agents(TUNING_SEEDS[0], most=2):
        first = agent.variant.first_replicas
        assert first is not None
        assert first >= 1.5 * smallest_count(agent)
        assert fixed(agent, first).missed(agent) == ()


@pytest.mark.full
def test_the_command_writes_a_report_only_with_all_sections(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    few = {name: replace(section, visible=1, hidden=1) for name, section in control.SECTIONS.items()}
    monkeypatch.setattr(control, "SECTIONS", few)
    command = ["control", "--part", "objectives", "--processes", "1", "--out", str(tmp_path)]
    monkeypatch.setattr("sys.argv", [*command, "--section", "outage"])
    control.main()
    assert "The hour after an outage" in capsys.readouterr().out
    assert not (tmp_path / "objectives.md").exists()
    monkeypatch.setattr("sys.argv", command)
    control.main()
    targets = (tmp_path / "objectives.md").read_text().partition("## Targets")[2]
    for target in ("Spare pods", "including hidden waits", "Clear misses", "a slowdown", "an outage", "Varying load"):
        assert target in targets
    assert "First token" in targets


def test_an_objective_for_the_first_token_sees_the_wait_and_not_the_run() -> None:
    roomy, full = (replace(small(pool_size=places), times_first_token=True, latency_seconds=3) for places in (50, 4))
    assert fixed(roomy, 1).p95_seconds == pytest.approx(FIRST_TOKEN_SECONDS, abs=0.1)
    assert fixed(full, 1).missed(full) == ("latency",)
    seen = observed(roomy)
    assert seen.value(S.LATENCY) < 1
    assert seen.value(S.SERVICE_TIME) == pytest.approx(12, rel=0.1)


def test_every_rule_names_a_function_of_the_core() -> None:
    for name, rule in RULES.items():
        assert patches(dict([rule])), name


@pytest.mark.full
def test_only_a_rule_that_acts_on_an_agent_gets_a_result() -> None:
    agent = small().starting_with(8)
    agent = replace(agent, load=replace(agent.load, points=steady(0.25, 900)))
    agent = replace(agent, variant=replace(agent.variant, warm_up_seconds=300))
    steps, kills = "scale-in by small steps", "more pods after OOM kills"
    found = rules.changes_of(agent, {name: RULES[name] for name in (steps, kills)})
    assert list(found) == [steps]
    assert found[steps].without_rule.pods < found[steps].with_rule.pods
    assert f"| {steps} | 1 | +0 / -0 | +0 / -0 | +0 | 0." in rules.table([steps, kills], [found])
