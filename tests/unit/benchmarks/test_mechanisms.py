"""The ablation: switching mechanisms off, and judging the difference."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from agentscaler.core.estimators.slo import lateness
from agentscaler.core.sizing import headroom
from agentscaler_cli.simulate.engine.model import Routing, Variant
from agentscaler_cli.simulate.run import prepare, simulate
from agentscaler_cli.simulate.score import Row
from benchmarks.control import mechanisms
from benchmarks.control.ablations import ABLATIONS, Ablation
from benchmarks.control.effects import Verdict, differences, verdict
from benchmarks.control.exercises import Exercise
from benchmarks.control.overrides import Argument, Returns, With, applied, patches
from benchmarks.control.profiles import Profile, steady

pytestmark = [pytest.mark.slow, pytest.mark.simulator]

ALL = [ablation for section in ABLATIONS.values() for ablation in section]
ROW = Row("t", "p", 0, "free", "typical", "fixed", False, 15.0, 0, 0, None, None, 1, 0, 0, 0, 0, 0, 0)


def pods(*counts: float) -> list[Row]:
    return [replace(ROW, mean_pods=count) for count in counts]


def test_pairing_removes_the_variation_between_agents() -> None:
    found = differences(pods(1, 10, 100), pods(1.04, 10.5, 106))[0]
    assert str(found) == "**+5.0 ± 2.5**"


def test_twice_the_pods_for_one_agent_and_half_for_another_are_no_difference() -> None:
    assert differences(pods(1, 100), pods(2, 50))[0].mean == pytest.approx(0)


@pytest.mark.parametrize(
    ("without", "expected"),
    [
        ((104, 105, 106), Verdict.HELPS),
        ((90, 100, 110), Verdict.UNCLEAR),
        ((101.0, 101.1, 101.2), Verdict.NO_BENEFIT),
        ((94, 95, 96), Verdict.NO_BENEFIT),
        ((100, 100, 100), Verdict.NO_EFFECT),
    ],
)
def test_no_benefit_needs_an_interval_below_the_margin(without: tuple[float, ...], expected: Verdict) -> None:
    assert verdict(differences(pods(100, 100, 100), pods(*without))) is expected


def test_a_clear_harm_on_any_load_makes_a_benefit_a_trade_off() -> None:
    full = pods(100, 100, 100)
    benefit, harm, noise = (differences(full, pods(*each)) for each in ((104, 105, 106), (94, 95, 96), (80, 95, 110)))
    assert verdict(benefit + harm) is Verdict.TRADE_OFF
    assert verdict(benefit + noise) is Verdict.HELPS


@pytest.mark.parametrize("synthetic", [False, True])
def test_every_mechanism_is_also_judged_on_random_agents_of_all_kinds(*, synthetic: bool) -> None:
    found = mechanisms.selected(ALL, (), synthetic=synthetic)
    assert [each.exercises[-1].name for each in found] == ["random-untold"] * len(ALL)


def test_one_seed_supports_no_verdict() -> None:
    assert verdict(differences(pods(100), pods(200))) is Verdict.UNCLEAR


def test_an_override_reaches_importers_and_is_undone_after_an_exception() -> None:
    stub, shipped = Argument(0), lateness.lateness_ratio
    inside = []

    def fail() -> None:
        inside.extend([vars(headroom)["lateness_ratio"], lateness.lateness_ratio])
        raise KeyError

    with pytest.raises(KeyError), applied(patches({"estimators.slo.lateness.lateness_ratio": stub})):
        fail()
    assert inside == [stub, stub]
    assert vars(headroom)["lateness_ratio"] is lateness.lateness_ratio is shipped


def test_every_ablation_changes_something_that_the_core_has() -> None:
    assert len({ablation.mechanism for ablation in ALL}) == len(ALL)
    for ablation in ALL:
        operator = With(**ablation.values)
        changes = patches({name: value for name, value in ablation.values.items() if "." in name})
        assert all(getattr(module, name) != value for module, name, value in changes), ablation.mechanism
        assert changes or vars(operator) != vars(With()), ablation.mechanism


@pytest.mark.full
def test_an_override_does_not_share_memoized_results_with_the_full_core() -> None:
    variant = Variant(routing=Routing.RANDOM).with_workers(1)
    case = prepare(Profile(steady(0.2, 900), 30).trace(0), variant, 0, reference=False)
    full, changed, again = (
        simulate(case, With(**values)).mean_pods
        for values in ({}, {"estimators.demand.safe_load.MIN_UTILIZATION": 0.05}, {})
    )
    assert full == again < changed


@pytest.mark.full
def test_an_ablation_is_compared_with_the_full_core(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    load = Exercise("steady", "8 runs/s", Profile(steady(8, 300)), Variant())
    large = Ablation("a small reserve", {"sizing.headroom._with_reserve": Returns(400.0)}, (load,))
    same = Ablation("nothing", {"sizing.headroom.SPARE_DEVIATIONS": headroom.SPARE_DEVIATIONS}, (load,))
    results = mechanisms.run([large, same], [load], range(3), processes=1)
    assert [results.verdict(large), results.verdict(same)] == [Verdict.HELPS, Verdict.NO_EFFECT]
    assert "| a small reserve | helps | steady | **+" in results.table([large, same])
