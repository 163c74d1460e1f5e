"""The verdicts of the tuning benchmark."""

from benchmarks.tuning import report
from benchmarks.tuning.outcomes import Case, Measure, Part
from tests.support import ROOT

MEASURES = (Measure("{:.0f} % queue", margin=5), Measure("{:.0f} % miss", margin=5))


def cache(*cases):
    return Part("Cache", MEASURES, "small", cases)


def test_a_value_with_more_hits_is_not_as_good_as_tuning_if_it_queues_a_burst():
    case = Case("skewed", tuned=(5, 38), fixed={"small": (0, 62), "large": (70, 34), "fitting": (8, 40)})
    assert cache(case).as_good_as_tuning() == ["fitting"]


def test_a_value_must_match_tuning_on_every_load():
    cases = (Case("one", (0, 10), {"small": (0, 10)}), Case("other", (0, 10), {"small": (0, 50)}))
    assert cache(*cases).as_good_as_tuning() == []


def test_a_later_measure_decides_only_the_ties_of_an_earlier_one():
    case = Case("skewed", (0, 0), {"small": (0, 62), "medium": (4, 50), "large": (70, 34)})
    assert cache(case).best(case) == "medium"


def test_the_summary_picks_the_best_value_for_each_load_and_marks_a_loss_of_tuning():
    one = Case("one", (0, 30), {"small": (0, 10), "large": (50, 0)})
    other = Case("other", (0, 30), {"small": (0, 90), "large": (0, 20)})
    row = "| Cache | small: 0 % queue, 50 % miss | **0 % queue, 15 % miss** | 0 % queue, 30 % miss |"
    assert row in report.summary([cache(one, other)])


def test_the_manual_repeats_the_summary_of_the_report():
    table = (ROOT / "benchmarks/tuning.md").read_text().partition("## Summary\n\n")[2].partition("\n\n")[0]
    assert "| Replicas |" in table
    assert table in (ROOT / "docs/results.md").read_text()
