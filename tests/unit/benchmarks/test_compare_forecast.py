"""The range of `agentscaler compare`, on a few of the agents of its benchmark."""

from __future__ import annotations

import pytest

from benchmarks.compare.forecast import summary, with_gate
from benchmarks.control.population import TUNING_SEEDS

pytestmark = [pytest.mark.slow, pytest.mark.full]


def test_the_range_contains_most_outcomes_of_mode_auto() -> None:
    outcomes = [with_gate(seed) for seed in TUNING_SEEDS[3:7]]
    assert all(each.record.compared_seconds > 0.9 * each.record.seconds for each in outcomes)
    assert sum(each.is_contained for each in outcomes) >= 3, summary(outcomes)
    assert sum(each.is_overpromised for each in outcomes) <= 1, summary(outcomes)
    assert any(each.predicted.highest < 0.9 * each.record.actual_pod_hours for each in outcomes), "it promises nothing"
