"""The verdicts of the tuning benchmark."""

from benchmarks.tuning import report

FIXED = [(20, 30), (50, 30)]


def test_a_breaker_is_judged_against_the_best_fixed_value_of_each_row():
    rows = {"near": [(3, 9, 1), (2, 9, 1), (5, 9, 1)], "far": [(4, 9, 1), (5, 9, 1), (2, 9, 1)]}
    text = report.breakers("any", FIXED, rows)
    assert "| near | 3.0%" in text
    assert "| far | **4.0%" in text
    assert "As good as tuning: 20%, 30 s." in text


def test_a_cache_that_causes_an_oom_kill_does_not_count():
    text = report.caches("any", FIXED, {"load": [(50, 0, 80), (44, 0, 80), (90, 0, 101)]})
    assert "**" not in text
    assert "| load | **50.0%" in report.caches("any", FIXED, {"load": [(50, 0, 80), (44, 0, 80), (56, 0, 99)]})
