"""The longest run that a histogram shows, and the grace period that the commands recommend for it."""

from __future__ import annotations

import pytest

from agentscaler.signals.run_length import RunLength, from_histogram
from agentscaler_cli.inputs.grace import comparison


@pytest.mark.parametrize(
    ("buckets", "mean_seconds", "longest"),
    [
        ((), 0.0, None),
        (((1.0, 0.5), (10.0, 1.0), (60.0, 1.0)), 3.0, RunLength(10.0)),
        (((1.0, 0.0), (10.0, 0.5)), 100.0, RunLength(190.0, is_lower_bound=True)),
        (((1.0, 0.9), (10.0, 0.99)), 0.0, RunLength(10.0, is_lower_bound=True)),
    ],
)
def test_longest_run_of_a_histogram(buckets, mean_seconds, longest):
    assert from_histogram(buckets, mean_seconds) == longest


def test_a_period_is_recommended_only_if_the_present_one_may_abort_a_run():
    assert comparison(RunLength(10), 30).endswith("take up to 10 s, and the pod template has a grace period of 30 s.")
    assert comparison(RunLength(190, is_lower_bound=True), 200).endswith("in it to 420 or more.")
    assert comparison(RunLength(724), 600).endswith("in it to 1500 or more.")
    assert "set " not in comparison(RunLength(724), 930)
    assert "set " not in comparison(RunLength(10_000), 14_400)
