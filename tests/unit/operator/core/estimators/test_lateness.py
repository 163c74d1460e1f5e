"""The count of late runs, which determines headroom and the stabilization window."""

from __future__ import annotations

from dataclasses import replace

import pytest

from agentscaler.core.learn import build_context
from agentscaler.core.model.observation import Health
from agentscaler.core.model.policy import Objectives, Policy, QuantileObjective
from agentscaler.core.model.run_counts import Lateness
from agentscaler.core.model.state import ControllerState
from tests.support.core.worlds import START, TARGET, observe

PROMISED = Policy(interval_seconds=60, objectives=Objectives(queue_wait=QuantileObjective(0.99, 1.0)))
HOUR = 3600.0


def after_a_minute(before: Lateness, policy: Policy = PROMISED, **values: float | Health) -> Lateness:
    memory = ControllerState(lateness=before)
    return build_context(policy, TARGET, observe(START, **values), memory, START).state.lateness


def late_share(**values: float | Health) -> float:
    counted = after_a_minute(Lateness(), PROMISED, **values)
    return counted.late / counted.runs


@pytest.mark.parametrize(("wait", "share"), [(0.0, 0.0), (1.0, 0.0), (2.0, 0.04), (1000.0, 0.5)])
def test_late_share_is_estimated_from_the_quantile(wait: float, share: float) -> None:
    assert late_share(queue_wait=wait) == pytest.approx(share)


def test_measured_late_share_takes_precedence() -> None:
    """A backlog of four seconds can delay half of a minute's runs, which a power-law tail would not predict."""
    assert late_share(queue_wait=4.0, late_ratio=0.5) == 0.5
    assert late_share(queue_wait=4.0, late_ratio=Health.EMPTY) == pytest.approx(0.16)


def test_lateness_is_unchanged_without_metrics_or_an_objective() -> None:
    before = Lateness(runs=1000.0, late=100.0, seconds=HOUR)
    assert after_a_minute(before, queue_wait=9.0) != before
    assert after_a_minute(before, queue_wait=Health.STALE) == before
    assert after_a_minute(before, queue_wait=9.0, request_rate_60=Health.ERROR) == before
    assert after_a_minute(before, replace(PROMISED, objectives=Objectives()), queue_wait=9.0) == before


def test_lateness_sums_are_bounded() -> None:
    assert after_a_minute(Lateness(1e6, 0.0, 48 * HOUR), queue_wait=0.1).seconds < 48 * HOUR
