"""The tables, targets, scenarios and cache of the control benchmark."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import Any
from xml.etree import ElementTree as ET

import pytest

from agentscaler.api.grace import GATE_GRACE_SECONDS
from agentscaler_cli.simulate.engine.model import Routing, ServiceModel, Variant, Workers
from agentscaler_cli.simulate.policies import Static, make
from agentscaler_cli.simulate.run import simulate
from agentscaler_cli.simulate.score import Row
from agentscaler_cli.terminal.manifest import policy_of
from benchmarks.control import bars, cells, plot, scenario_report, table
from benchmarks.control.bars import Bar
from benchmarks.control.bench import Only
from benchmarks.control.defaults import as_deployed
from benchmarks.control.plan import FREE, HPA, MORE, OURS, PARTS
from benchmarks.control.profiles import Profile, steady
from benchmarks.control.scenario_report import Outcome
from benchmarks.control.scenarios import SCENARIOS
from benchmarks.control.table import Results
from benchmarks.control.tuning import Search, tuned

pytestmark = [pytest.mark.slow, pytest.mark.simulator]


def row(trace: str, policy: str, seed: int, cost: float, late: float = 0.0, **values: float) -> Row:
    plain: dict[str, Any] = {
        "actions_per_hour": 5.0,
        "reversals_per_hour": 0.0,
        "worker_changes_per_hour": 0.0,
        "oom_kills": 0,
        "lost_percent": 0.0,
        "wasted_calls_percent": 0.0,
    }
    fixed: dict[str, Any] = {
        "workers": "frozen",
        "memory": "typical",
        "startup": "fixed",
        "outages": False,
        "scrape_seconds": 15.0,
    }
    common: dict[str, Any] = {
        "trace": trace,
        "policy": policy,
        "seed": seed,
        "late_percent": late,
        "violation_percent": late,
        "cost_ratio": cost,
        "cost_ratio_hindsight": None,
        "replica_hours": 10.0 * cost,
    }
    return Row(**(fixed | common | plain | values))


def results(rows: Iterable[Row]) -> Results:
    return Results("variant", tuple(rows))


def met(lines: list[bars.Line]) -> dict[str, bool]:
    return {line.text.removeprefix("variant: "): line.met for line in lines}


def test_costs_are_geometric_means_over_traces_of_means_over_seeds() -> None:
    found = results(
        row(trace, "agentscaler", seed, cost)
        for trace, costs in {"a": (1.0, 3.0), "b": (8.0, 8.0)}.items()
        for seed, cost in enumerate(costs)
    )
    estimate = found.geometric("agentscaler")
    assert estimate.value == pytest.approx(4.0)
    assert estimate.low == pytest.approx(8.0**0.5)
    assert estimate.high == pytest.approx(24.0**0.5)


def test_a_cost_that_misses_the_slo_is_struck_out() -> None:
    text = table.markdown(results([row("a", "x", 0, 1.2, late=0.5), row("a", "y", 0, 0.9, late=2.5)]))
    assert "| a | 1.20 @0.50 /5 | ~~0.90~~ @2.50 /5 |" in text
    assert "| traces above 1 % | 0 | 1 |" in text


def test_violations_on_one_trace_are_not_averaged_away() -> None:
    found = results([row("a", "agentscaler", 0, 1.0, late=1.8), row("b", "agentscaler", 0, 1.0)])
    lines = bars.judge(found, Bar(cost=1.25, target=0.9))
    assert met(lines) == {
        "violations at most 1 % on every trace": False,
        "cost at most 1.25 x clairvoyant": True,
        "stretch target for cost of 0.9 x clairvoyant": False,
        "at most 20 replica changes per hour": True,
    }
    assert "a 1.80 %" in lines[0].measured


def test_ramp_has_a_higher_violation_allowance() -> None:
    ramp = results([row(bars.RAMP, "agentscaler", 0, 1.0, late=1.4)])
    other = results([row("a", "agentscaler", 0, 1.0, late=1.4)])
    assert bars.judge(ramp, Bar(ramp_percent=1.5))[0].met
    assert not bars.judge(ramp, Bar())[0].met
    assert not bars.judge(other, Bar(ramp_percent=1.5))[0].met


def test_fixed_pair_is_compared_only_on_traces_that_have_one() -> None:
    found = results(
        [
            row("a", "agentscaler", 0, 1.0, cost_ratio_hindsight=0.8),
            row("b", "agentscaler", 0, 1.0, cost_ratio_hindsight=1.1),
            row("c", "agentscaler", 0, 1.0),
        ]
    )
    lines = [line for line in bars.judge(found, Bar(pair=1.0, each_pair=True)) if "pair" in line.text]
    assert [line.met for line in lines] == [True, False]
    assert "no pair stays within 1 % on c" in lines[0].text
    assert "b 1.100" in lines[1].measured


def test_breakers_are_judged_by_all_wasted_calls_together() -> None:
    found = results(
        [
            row("a", "agentscaler", 0, 1.0, wasted_calls=5, healthy_refusals=1),
            row("b", "agentscaler", 0, 1.0, wasted_calls=20),
            row("a", "fixed", 0, 1.0, wasted_calls=100),
            row("b", "fixed", 0, 1.0, wasted_calls=200),
        ]
    )
    lines = bars.judge_outages(found, "fixed")
    assert (lines[0].met, lines[-1].met) == (True, False)
    assert "91.7 % fewer" in lines[0].measured


def test_summary_table_lists_the_late_traces_of_each_policy() -> None:
    ours = [row("a", "new", 0, 1.0, cost_ratio_hindsight=1.1), row("b", "new", 0, 4.0, reversals_per_hour=3.0)]
    text = table.headline([results([*ours, row("a", "old", 0, 3.0, late=1.2), row("b", "old", 0, 3.0)])])
    assert "| variant | new | 2.000 | 1.100 | none | 5.0 | 3.0 |" in text
    assert "| variant | old | 3.000 | - | a 1.20 | 5.0 | 0.0 |" in text


def test_plot_has_a_point_for_each_policy_and_trace() -> None:
    found = results([row("a", "x", 0, 1.2), row("b", "x", 0, 1.3, late=3.0), row("a", "y & z", 0, 1.5)])
    picture = ET.fromstring(plot.pareto(found))
    assert len(picture.findall("{http://www.w3.org/2000/svg}circle")) == 3 + 2


def test_a_target_can_allow_late_traces() -> None:
    found = results(row(trace, "agentscaler", 0, 1.0, late=2.0) for trace in "ab")
    assert [bars.judge(found, Bar(late_traces=allowed))[0].met for allowed in (1, 2)] == [False, True]


@pytest.mark.parametrize(("our_late", "rival", "cheaper"), [(2.0, "medium", False), (0.0, "safe", True)])
def test_rival_is_the_cheapest_baseline_with_no_more_late_traces(our_late: float, rival: str, cheaper: bool) -> None:
    # "safe" is late on one trace. In the second case, it is the rival only because all others are late on more.
    policies = {"agentscaler": (1.5, (our_late, our_late, 0.0)), "risky": (1.0, (2.0, 2.0, 2.0))}
    policies |= {"medium": (1.4, (2.0, 2.0, 0.0)), "safe": (2.0, (2.0, 0.0, 0.0))}
    found = results(
        row(trace, name, 0, cost, late)
        for name, (cost, lates) in policies.items()
        for trace, late in zip("abc", lates, strict=True)
    )
    line = bars.judge(found, Bar(rivals=("risky", "medium", "safe")))[1]
    assert (f"; {rival}:" in line.measured, line.met) == (True, cheaper)


def test_scenario_targets_are_relative_to_the_reference() -> None:
    ours = [row("t", "p", 0, 1.0, p95_seconds=p95, mean_pods=12.0, failed_percent=0.4) for p95 in (11.0, 14.0)]
    by_hand = [row("t", "p", 0, 1.0, p95_seconds=10.0, mean_pods=10.0)]
    lines = scenario_report.judge(Outcome(SCENARIOS["pool-of-4"], ours, by_hand))
    assert [(line.measured[:6], line.met) for line in lines] == [("0.40 %", True), ("1.25 x", True), ("1.20 x", False)]


def ceilings(name: str, *found: tuple[float | None, int | None]) -> Outcome:
    """Return the outcome with one seed for each (time of the first ceiling, last ceiling)."""
    plain = row(name, "p", 0, 1.0, p95_seconds=10.0)
    return Outcome(SCENARIOS[name], [replace(plain, first_ceiling_seconds=at, last_ceiling=last) for at, last in found])


def test_a_false_ceiling_counts_even_if_it_is_removed_again() -> None:
    outcomes = [ceilings("healthy", (None, None), (90.0, None)), ceilings("page-cache", (90.0, 4))]
    [line] = scenario_report.judge_ceilings(outcomes)
    assert (line.measured, line.met) == ("1 of 2 (misses: healthy 1)", False)


def test_the_last_ceiling_has_to_be_within_a_quarter_of_the_truth() -> None:
    right = [ceilings("pool-of-40", (60.0, 30), (60.0, 50)), ceilings("pool-removed", (60.0, None))]
    wrong = [ceilings("pool-of-1", (60.0, 2), (None, None)), ceilings("pool-removed", (60.0, 4))]
    assert scenario_report.judge_ceilings(right)[0].met
    [line] = scenario_report.judge_ceilings([*right, *wrong])
    assert (line.measured, line.met) == ("3 of 6 (misses: pool-of-1 2, pool-removed 1)", False)
    assert "| 1, after 60 s | none (1), 2 (1) |" in scenario_report.markdown(wrong)


def test_a_profile_changes_the_run_time_of_later_arrivals() -> None:
    trace = Profile(steady(10), 4, changes=((1800, 12),)).trace(0)
    assert trace.service_seconds is not None
    late = trace.arrivals_seconds >= 1800
    assert [trace.service_seconds[part].mean() for part in (~late, late)] == pytest.approx([4, 12], rel=0.02)


@pytest.mark.parametrize(("name", "pods"), [("pool-of-4", 5), ("pool-of-10", 4), ("one-core", 5)])
@pytest.mark.full
def test_ceiling_scenarios_saturate_where_littles_law_says(name: str, pods: int) -> None:
    case = SCENARIOS[name].case(0)
    assert simulate(case, Static(pods - 1, 64)).failed_percent > 15
    ample = simulate(case, Static(4 * pods, 64))
    assert ample.failed_percent == 0
    assert ample.p95_seconds == pytest.approx(10.0, rel=0.04)  # The 95th percentile of the run durations.


def test_operator_and_baseline_cells_partition_a_part() -> None:
    for part in PARTS:
        ours, theirs = (only.select(part) for only in Only)
        assert (ours.entries, ours.tuned) == ((OURS,), ())
        assert ((OURS, *theirs.entries), theirs.tuned) == (part.entries, part.tuned)


def test_the_operator_has_the_defaults_of_a_manifest_and_starts_with_the_pods_of_the_baselines() -> None:
    container = {"name": "agent", "image": "agent:1", "ports": [{"name": "http", "containerPort": 8000}]}
    stated = policy_of({"spec": {"gate": {}, "template": {"spec": {"containers": [container]}}}})
    entry = as_deployed(OURS, FREE)
    assert dict(entry.parameters)["policy"].workers == stated.workers
    common = cells.case_of(cells.Group(Profile(steady(4, 300), 10), FREE, 0, (), clairvoyant=False))
    gated = cells.case_for(entry, common).variant
    assert (gated.model.workers, gated.has_peers) == (64, True)
    assert gated.first_replicas == common.workload.first_replicas(FREE.model) > 1
    assert as_deployed(HPA, FREE) == HPA


def test_every_part_has_the_default_grace_period_and_only_free_workers_start_at_64() -> None:
    for part in (*PARTS, *MORE):
        assert part.variant.model.grace_seconds == GATE_GRACE_SECONDS
        for entry in Only.OPERATOR.select(part).entries:
            deployed = as_deployed(entry, part.variant)
            assert deployed.variant is not None
            assert deployed.variant.model.workers == (64 if part.variant.workers is Workers.FREE else 8)
            assert deployed.variant.has_peers is (part.variant.routing is Routing.SHARED)
            assert make(deployed.policy, **dict(deployed.parameters)).name == entry.policy


def test_the_hpa_that_cuts_no_run_pays_for_its_terminating_pods(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cells, "_store", lambda: tmp_path)
    # The load ends early, so the HPA scales in while the longest runs still have more than the grace period to go.
    load = Profile(((0, 0.2), (300, 0.2), (301, 0), (2400, 0)), 400, sigma=0.8)
    variant = Variant(workers=Workers.FREE, model=ServiceModel().with_memory(150, 20))
    uncut = tuned(Search(load, variant, "uncut"))
    assert uncut is not None
    cutting = replace(uncut, label="default grace period", variant=None)
    waits, cuts = cells.rows_of(cells.Group(load, variant, 0, (uncut, cutting)))
    assert waits.lost == 0 < cuts.lost
    assert waits.replica_hours > cuts.replica_hours


def test_the_cache_key_ignores_comments_but_not_code(tmp_path: Path) -> None:
    keys = []
    for source in ('"""A."""\nX = 1\n', '"""B."""\nX = 1  # Why.\n"""What."""\n', '"""A."""\nX = 2\n'):
        (tmp_path / "module.py").write_text(source)
        keys.append(cells.code_of(tmp_path / "module.py"))
    assert keys[0] == keys[1] != keys[2]
