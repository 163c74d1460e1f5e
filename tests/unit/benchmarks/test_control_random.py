"""The random agents of the control benchmark: how they are drawn, run and judged."""

from __future__ import annotations

import sys
from dataclasses import replace
from math import inf
from pathlib import Path

import pytest

from agentscaler_cli.simulate.engine.model import Routing
from agentscaler_cli.simulate.score import Row
from benchmarks.control import __main__ as control
from benchmarks.control import burst, contest_report, exercises, mechanisms
from benchmarks.control.ablations import Ablation
from benchmarks.control.cells import PRODUCT, case_of
from benchmarks.control.contest import Arm, Contest, Figures, contest, group
from benchmarks.control.overrides import Returns
from benchmarks.control.population import REPORT_SEEDS, TUNING_SEEDS, Agent, Kind, agent
from benchmarks.control.profiles import Profile, steady

pytestmark = [pytest.mark.slow, pytest.mark.simulator]

AGENTS = [agent(seed) for seed in TUNING_SEEDS[:1000]]
ROW = Row("t", "p", 0, "free", "typical", "fixed", False, 15.0, 0, 0, None, None, 1, 0, 0, 0, 0, 0, 0)
HPA = Figures(p95_seconds=40, quick_p95_seconds=0.2, failed_percent=1, pods=4)


@pytest.fixture(autouse=True)
def _own_cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("benchmarks.control.cells._store", lambda: tmp_path)


def first(kind: Kind) -> Agent:
    return next(each for each in AGENTS if each.kind is kind and each.variant.rollout is None)


def small() -> Agent:
    """Return a pool of 3 under a short load of 4 concurrent runs."""
    pool = first(Kind.POOL)
    model = replace(pool.variant.model, pool_size=3, timeout_seconds=200)
    variant = replace(pool.variant, model=model, warm_up_seconds=120)
    return replace(pool, capacities=(3,), variant=variant, load=Profile(steady(0.2, 300), 20))


def test_the_report_and_tuning_share_no_agent() -> None:
    assert len(REPORT_SEEDS) == 200
    assert not set(REPORT_SEEDS) & set(TUNING_SEEDS)


def test_a_seed_determines_the_agent() -> None:
    assert agent(TUNING_SEEDS[0]) == AGENTS[0] != AGENTS[1]


def test_the_population_has_the_documented_shares() -> None:
    found = [(x.kind is Kind.ASYNC, x.variant.has_peers, x.variant.model.has_probe) for x in AGENTS]
    assert [sum(column) / 1000 for column in zip(*found, strict=True)] == pytest.approx([0.4, 2 / 3, 0.5], abs=0.05)
    assert {each.kind for each in AGENTS} == set(Kind)


def test_every_load_fits_twelve_pods() -> None:
    for each in AGENTS:
        peak = max(rate for _, rate in each.load.points) * each.load.run_seconds
        assert peak / min(each.targets) < 12.001, each


def test_only_the_told_operator_knows_the_capacity() -> None:
    pool, healthy = first(Kind.POOL), first(Kind.ASYNC)
    untold, told = (pool.operator(told=told)[1].workers for told in (False, True))
    assert (untold.initial, told.initial, told.max) == (None, *pool.capacities * 2)
    workers = healthy.operator(told=True)[1].workers
    assert (workers.initial, workers.max, healthy.targets) == (43, untold.max, (30,))


def test_all_arms_get_the_same_requests_and_the_hpa_has_no_gate() -> None:
    cases = [case_of(group(small(), arm, 1)) for arm in Arm]
    assert (
        len({(x.workload.requests["arrival"].tobytes(), x.workload.requests["service"].tobytes()) for x in cases}) == 1
    )
    bare = cases[-1].variant
    assert (bare.routing, bare.model.queue_size, bare.model.workers) == (Routing.RANDOM, inf, 512)
    assert [case.variant.model.lane_places for case in cases] == [4, 4, 0]


@pytest.mark.parametrize(
    ("changes", "reasons"),
    [
        ({"p95_seconds": 50, "quick_p95_seconds": 1.2, "failed_percent": 1.1, "pods": 5}, ()),
        ({"p95_seconds": 51, "failed_percent": 1.2}, ("failed", "p95")),
        ({"quick_p95_seconds": 1.3}, ("quick",)),
        ({"pods": 5.1}, ("cost",)),
        ({"pods": 9, "p95_seconds": 37}, ()),
        ({"pods": 9, "failed_percent": 0.4}, ()),
    ],
)
def test_what_counts_as_a_loss(changes: dict[str, float], reasons: tuple[str, ...]) -> None:
    assert replace(HPA, **changes).losses(HPA) == reasons


def test_the_report_counts_losses_by_kind_and_checks_the_targets() -> None:
    hpa = replace(ROW, long_p95_seconds=40, mean_pods=4)
    cheap, failing = replace(hpa, mean_pods=1), replace(hpa, long_failed_percent=3)
    contests = [
        Contest(first(Kind.ASYNC), {Arm.UNTOLD: [cheap], Arm.TOLD: [hpa], Arm.HPA: [hpa]}),
        Contest(first(Kind.POOL), {Arm.UNTOLD: [failing, hpa], Arm.TOLD: [hpa], Arm.HPA: [hpa]}),
    ]
    assert [(line.measured, line.met) for line in contest_report.judge(contests) if "seen" not in line.text] == [
        ("50.0 % (1 of 2)", False),
        ("0.0 % (0 of 2)", True),
        ("0 of 0", True),
        ("1.5 points", False),
        ("0.50 x", True),
    ]
    assert "| pool | 1 | 1 (failed 1) | 1.00 | 1.00 | 0 | 1.00 | 1.00 |" in contest_report.markdown(contests)
    [loss] = contest_report.losers(contests)
    assert loss.startswith(f"untold [failed] p95 40/40 s, failed 1.5/0.0 %, pods 4.0/4.0: {first(Kind.POOL).seed} pool")


def test_the_target_for_quick_calls_leaves_out_those_that_need_the_pool() -> None:
    hpa = replace(ROW, long_p95_seconds=40, quick_p95_seconds=0.2, mean_pods=4)
    rows = {Arm.UNTOLD: [hpa], Arm.TOLD: [replace(hpa, quick_p95_seconds=5)], Arm.HPA: [hpa]}
    agents = {(x.load.quick_calls > 0, x.variant.model.quick_calls_use_pool): x for x in AGENTS}.values()
    [line] = (x for x in contest_report.judge([Contest(each, rows) for each in agents]) if "quick" in x.text)
    assert (len(agents), line.measured, line.met) == (4, "1 of 1", False)


def test_every_arm_scales_a_new_service_out() -> None:
    found = contest(small(), range(1))
    assert [arm for arm in Arm if found.figures(arm).pods > 1] == list(Arm)
    assert found.figures(Arm.HPA).failed_percent == found.figures(Arm.TOLD).failed_percent == 0


@pytest.mark.full
def test_a_first_burst_that_stays_in_the_queue_helps_a_pool_and_spares_an_asynchronous_agent() -> None:
    ours, without, _ = burst.figures(burst.AGENTS["pool of 4"], range(5))
    assert ours.p95_seconds < 0.9 * without.p95_seconds
    assert burst.judge("asynchronous", range(5)).met


def test_the_decisions_of_one_agent_have_a_line_for_each_pass() -> None:
    head, *lines = contest_report.decisions(small(), Arm.TOLD, 0)
    assert len(lines) == 20
    assert {line.split()[head.split().index("workers")] for line in lines} == {"3"}


@pytest.mark.parametrize("arguments", [["--agent", "7"], ["--tuning", "0"], ["--kind", "pool"], ["--told"]])
def test_wrong_options_for_tuning_are_rejected(arguments: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "argv", ["benchmark", *arguments])
    with pytest.raises(SystemExit, match="2"):
        control.main()


def test_each_seed_of_an_exercise_has_other_agents() -> None:
    exercise = exercises.random_agents(Kind.POOL_429, count=2)
    cells = [cell for seed in (0, 1) for cell in exercise.groups(seed)]
    assert [cell.load for cell in cells] == [each.load for each in AGENTS if each.kind is Kind.POOL_429][:4]


def test_an_ablation_gets_one_row_per_random_agent(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(exercises, "agent", lambda _: small())
    exercise = exercises.random_agents(count=2, arm=Arm.TOLD)
    ablation = Ablation("lateness_ratio", {"estimators.slo.lateness.lateness_ratio": Returns(1.0)}, (exercise,))
    rows = mechanisms.run([ablation], [exercise], range(2), 1).rows
    alone = contest(small(), range(1)).figures(Arm.TOLD)
    assert [row.p95_seconds for row in rows[exercise.name, PRODUCT]] == pytest.approx([alone.p95_seconds] * 4)
    assert len(rows[exercise.name, "lateness_ratio"]) == 4


def test_agents_with_visible_calls_and_long_runs_have_their_own_targets() -> None:
    hpa = replace(ROW, long_p95_seconds=40, mean_pods=4)
    rows = {Arm.UNTOLD: [replace(hpa, mean_pods=8)], Arm.TOLD: [hpa], Arm.HPA: [hpa]}
    agents = {(bool(x.variant.calls), x.load.run_seconds >= 60): x for x in AGENTS}.values()
    lines = contest_report.judge([Contest(each, rows) for each in agents])
    assert [x.measured for x in lines if "seen" in x.text] == ["100.0 % (2 of 2)", "100.0 % (1 of 1)"]
