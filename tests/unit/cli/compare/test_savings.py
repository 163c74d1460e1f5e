"""What a switch has saved, and what the totals of many services contain."""

from __future__ import annotations

from pathlib import Path

import pytest

from agentscaler_cli.compare.fleet import DryRun, Failure, Fleet, Prospect, Switched
from agentscaler_cli.compare.readiness import Missing, Need
from agentscaler_cli.compare.readings import Reading
from agentscaler_cli.compare.switch import Change, Load, Totals, switched_at, totals
from agentscaler_cli.compare.usage import GIBIBYTE, Usage
from agentscaler_cli.subcommands.comparison.fleet_report import write_report
from tests.support.cli.readings import OWN, readings

BEFORE = Reading(0, OWN, 10, objectives_met=1, pod_cores=2, pod_bytes=GIBIBYTE, runs_per_second=5)
AFTER = BEFORE._replace(replicas=6)


def period(*parts: tuple[int, Reading | None]) -> Totals:
    found = totals(readings(*parts), 0, 60 * sum(minutes for minutes, _ in parts), 30)
    assert found is not None
    return found


def test_neither_a_gap_nor_a_shorter_period_is_a_saving() -> None:
    change = Change(0, period((600, BEFORE)), period((60, AFTER), (60, None), (60, AFTER)))
    assert change.saved == pytest.approx((8, 16, 8))
    assert change.after.per_thousand_runs == pytest.approx((1 / 3, 2 / 3, 1 / 3))


def test_fewer_but_larger_pods_save_no_cores() -> None:
    change = Change(0, period((60, BEFORE)), period((60, AFTER._replace(pod_cores=4))))
    assert change.saved == pytest.approx((4, -4, 4))


@pytest.mark.parametrize(
    ("rate", "load"), [(4.2, "similar"), (3.9, "different"), (6.5, "different"), (None, "unknown")]
)
def test_the_loads_are_compared(rate: float | None, load: str) -> None:
    assert Change(0, period((60, BEFORE)), period((120, AFTER._replace(runs_per_second=rate)))).load is Load(load)


def test_unjudged_time_is_neither_met_nor_missed() -> None:
    found = period((30, AFTER), (10, AFTER._replace(objectives_met=0)), (60, AFTER._replace(objectives_met=None)))
    assert found.objectives_met_share == pytest.approx(0.75)


@pytest.mark.parametrize(
    ("modes", "index"),
    [
        ("Recommend Conflict Auto Conflict Auto", 2),
        ("Auto Recommend Auto", 2),
        ("Auto Auto", 0),
        ("Auto Recommend Conflict", None),
    ],
)
def test_the_switch_is_when_the_operator_takes_over(modes: str, index: int | None) -> None:
    assert switched_at(list(enumerate(modes.split()))) == index


def test_the_totals_have_only_what_one_can_rely_on(tmp_path: Path) -> None:
    prospect = Prospect(Usage(100, 50, 10), Usage(10, 5, 1), Usage(20, 10, 2), Usage(15, 7, 1))
    dry_runs = [
        DryRun("a/ready", 1, prospect, (), has_hidden_saving=True),
        DryRun("a/blind", 1, prospect, [Missing(Need.METRICS, "")], has_hidden_saving=False),
    ]
    before = period((60, BEFORE))
    switched = [
        Switched("a/similar", Change(0, before, period((60, AFTER)))),
        Switched("a/quieter", Change(0, before, period((60, AFTER._replace(runs_per_second=1))))),
        Switched("a/new", Change(0, None, period((60, AFTER)))),
    ]
    fleet = Fleet(0, 3600, dry_runs, switched, [Failure("<script>", "http://internal")])
    assert fleet.prospect == prospect
    assert fleet.achievement is not None
    assert fleet.achievement.saved == pytest.approx((4, 8, 4))
    write_report(tmp_path / "report.html", fleet)
    page = (tmp_path / "report.html").read_text()
    for words in (
        "<b>40 %</b>",
        "<b>about 15 %</b>",
        "10 to 20 %",
        "minimum hides a saving",
        "load differs",
        "no earlier record",
    ):
        assert words in page
    assert "<script>" not in page
    assert "internal" not in page
